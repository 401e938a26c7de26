//! The invariants of a node, which hold after every step.

use core::fmt;

use crate::config::{Config, Protocol};
use crate::log::Log;
use crate::membership::{MemberSet, Membership};
use crate::role::{Leader, Progress, Role};
use crate::state::State;
use crate::types::Term;

/// A violated invariant. It always indicates a bug in this crate, not in the application or in a
/// peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Violation {
    /// A candidate or leader has not voted for itself.
    NoVoteForItself,
    /// The node has a vote, a leader or a candidacy in term 0.
    ActiveInTermZero,
    /// The votes of a candidate or pre-candidate omit its own vote, include an unknown voter, or
    /// already form a majority.
    Votes,
    /// The node has seen a round of heartbeats but knows no leader, or the reverse.
    RoundWithoutLeader,
    /// The recorded leader of the term contradicts the node's role or vote.
    Leader,
    /// A leader's started, acknowledged and confirmed rounds are inconsistent.
    Rounds,
    /// A node that runs plain Raft has lease state: it has promised not to vote, is in
    /// [`Part::LeaderAlive`](crate::state::Part::LeaderAlive), or has confirmed a round.
    PromiseInPlainRaft,
    /// The stored [`HardState::election_timeout`](crate::HardState::election_timeout) is shorter
    /// than the configured one.
    PromiseTooShort,
    /// The log's indexes and terms are inconsistent with each other, with the membership or with
    /// the current term.
    Log,
    /// A leader's replication progress is inconsistent with its log.
    Replication,
    /// A witness or a paused node campaigns.
    CampaignsPaused,
    /// A node that takes leases would act on a hint.
    UnleasedWithLease,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

impl core::error::Error for Violation {}

impl State {
    /// Checks the invariants of a node with this configuration. Debug builds do so after every
    /// step, and the simulator does so in every build.
    ///
    /// # Errors
    ///
    /// The first [`Violation`] found.
    pub fn check(&self, config: &Config) -> Result<(), Violation> {
        let me = Some(config.id);
        let leads = matches!(self.role, Role::Leader(_));
        let in_term_zero = self.hard.current_term == Term(0)
            && (self.hard.voted_for.is_some() || self.leader.is_some());
        ensure(!in_term_zero, Violation::ActiveInTermZero)?;
        ensure(
            self.leader.is_some() == (self.round.0 > 0),
            Violation::RoundWithoutLeader,
        )?;
        self.check_promise(config)?;
        ensure(
            !self.is_unleased || config.waives_lease(),
            Violation::UnleasedWithLease,
        )?;
        if let Some(log) = &self.log {
            let in_term = log.last().term <= self.hard.current_term;
            ensure(in_term && log.is_sound(&self.membership), Violation::Log)?;
        }
        match &self.role {
            Role::Follower(_) => {}
            Role::PreCandidate(pre_candidate) => self.check_votes(config, pre_candidate.granted)?,
            Role::Candidate(candidate) => {
                ensure(self.hard.voted_for == me, Violation::NoVoteForItself)?;
                ensure(self.leader.is_none(), Violation::Leader)?;
                self.check_votes(config, candidate.granted)?;
            }
            Role::Leader(leader) => {
                ensure(self.hard.voted_for == me, Violation::NoVoteForItself)?;
                ensure(self.leader == me, Violation::Leader)?;
                self.check_rounds(config, leader)?;
                if let Some(log) = &self.log {
                    let known = self.knows_followers(config, leader, log);
                    ensure(known, Violation::Replication)?;
                }
            }
        }
        // A leader that stepped down without a new term is still recorded as the leader of that
        // term.
        let led = self.leader != me || self.hard.voted_for == me;
        ensure(leads || led, Violation::Leader)
    }

    fn check_promise(&self, config: &Config) -> Result<(), Violation> {
        let promise = self.hard.election_timeout;
        match config.protocol {
            Protocol::Standard => ensure(
                promise >= config.election_timeout,
                Violation::PromiseTooShort,
            ),
            Protocol::Plain => ensure(
                promise.is_zero() && !self.in_part_one(),
                Violation::PromiseInPlainRaft,
            ),
        }
    }

    fn check_votes(&self, config: &Config, granted: MemberSet) -> Result<(), Violation> {
        let idle = (config.witness || self.paused) && !self.stands_in();
        ensure(!idle, Violation::CampaignsPaused)?;
        let has_unknown_voter =
            (self.membership.slots()..Membership::MAX_MEMBERS).any(|slot| granted.contains(slot));
        let own = self.membership.slot_of(config.id);
        let own = own.is_some_and(|slot| granted.contains(slot));
        ensure(
            own && !has_unknown_voter && !self.membership.is_majority(granted),
            Violation::Votes,
        )
    }

    fn check_rounds(&self, config: &Config, leader: &Leader) -> Result<(), Violation> {
        let answered = &leader.answered;
        let own = self.membership.slot_of(config.id);
        let own = own.and_then(|slot| answered.get(slot));
        let round_of = |slot: usize| answered.get(slot).copied().unwrap_or_default();
        let consistent = answered.len() == self.membership.slots()
            && own == Some(&self.round)
            && answered.iter().all(|round| *round <= self.round)
            && leader.armed_at <= self.round
            && (self.log.is_some() || leader.confirmed <= self.membership.reached(round_of));
        ensure(consistent, Violation::Rounds)?;
        let plain = config.protocol == Protocol::Plain;
        ensure(
            !plain || leader.confirmed.0 == 0,
            Violation::PromiseInPlainRaft,
        )
    }

    fn knows_followers(&self, config: &Config, leader: &Leader, log: &Log) -> bool {
        let Some(replication) = &leader.replication else {
            return false;
        };
        let members = &self.membership;
        let progress = &replication.progress;
        let last = log.last().index;
        let own = members
            .slot_of(config.id)
            .filter(|slot| members.is_voter(*slot));
        // A leader that has run out of log indexes could not append its no-op entry.
        let own = own.and_then(|slot| progress.get(slot));
        let counts_itself =
            own.is_some_and(|progress| progress.matched == last || replication.first > last);
        let in_log = |progress: &Progress| {
            progress.matched < progress.next
                && progress.next > log.base().index
                && progress.next.previous() <= last
        };
        counts_itself && progress.len() == members.slots() && progress.iter().all(in_log)
    }
}

fn ensure(holds: bool, violation: Violation) -> Result<(), Violation> {
    if holds { Ok(()) } else { Err(violation) }
}
