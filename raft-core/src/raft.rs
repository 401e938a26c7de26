//! The [`Raft`] type, and the rules that all handlers share: term changes, the follower's election
//! timeout, and the common fields of a leader's messages.

use core::time::Duration;

use rand_core::Rng;

use crate::action::{Action, Actions, Leadership};
use crate::config::{Config, Protocol, Turn};
use crate::event::Timer;
use crate::log::Entries;
use crate::message::{AppendEntries, Heartbeat};
use crate::report::{LostReason, Report, TransitionReason};
use crate::role::{Follower, Part, Role};
use crate::state::State;
use crate::succession;
use crate::timers::Timers;
use crate::types::{LogPosition, NodeId, Round, Term};

/// A Raft node as a pure state machine, without a clock, a socket or a disk. [`step`](Raft::step)
/// accepts an event and returns the actions for the driver to execute. [`Node`](crate::Node) is
/// built on it, and adds the log, snapshots, reads and timers.
///
/// Clone a node only for testing or model checking. Two running nodes with the same id could vote
/// twice in a term.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Raft<R> {
    pub(crate) config: Config,
    pub(crate) state: State,
    /// Kept outside `state`: timer numbers only grow, so a model checker would never see the same
    /// state twice.
    pub(crate) timers: Timers,
    /// The random part of the follower's election timeout, once it has been drawn for the current
    /// term.
    pub(crate) random_part: Option<Duration>,
    /// Whether this node waits for its turn to ask for pre-votes, and may still give it up for a
    /// rival. Like `random_part`, this affects only when timers fire.
    pub(crate) awaits_turn: bool,
    /// How many rounds the driver currently expects a sync to take. Waits that include a sync are
    /// extended by this.
    pub(crate) sync_rounds: u32,
    pub(crate) rng: R,
}

impl<R: Rng> Raft<R> {
    /// The state of the node.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// The configuration.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// The current number of a timer, or `None` if the timer is not set. A model checker uses it to
    /// build an [`Event::TimerFired`](crate::Event::TimerFired) at any moment. A driver uses the
    /// number in the timer action instead.
    pub fn armed(&self, timer: Timer) -> Option<u64> {
        self.timers.armed(timer)
    }

    /// Section 5.1: "If one server's current term is smaller than the other's, then it updates its
    /// current term to the larger value. If a candidate or leader discovers that its term is out of
    /// date, it immediately reverts to follower state."
    ///
    /// A follower's timeout keeps running, because only a leader's message or a granted vote may
    /// postpone an election. A former leader starts in `Part::LeaderAlive`, and a former candidate
    /// in `Part::LeaderLost`.
    pub(crate) fn learn_term(&mut self, term: Term, actions: &mut Actions) {
        self.enter_term(term, None, actions);
        match self.state.role {
            // It no longer knows a leader that it could probe.
            Role::Follower(_) => self.timers.cancel(Timer::Repeat, actions),
            Role::PreCandidate(_) | Role::Candidate(_) => {
                self.become_follower(Part::LeaderLost, actions);
            }
            // The leader counted itself in the majority for its latest round, so it must refuse
            // votes for T like any follower. This keeps a successor from being elected within T of
            // that round, and gives this node's work as much time to stop as when a lease expires.
            Role::Leader(_) => self.become_follower(Part::LeaderAlive, actions),
        }
        self.transition(TransitionReason::HigherTerm, actions);
    }

    /// Moves to a higher term, together with the vote that this step casts in it, and clears all
    /// state of the old term. This is the only place where the term changes.
    pub(crate) fn enter_term(
        &mut self,
        term: Term,
        voted_for: Option<NodeId>,
        actions: &mut Actions,
    ) {
        self.lose_leadership(LostReason::HigherTerm, actions);
        self.state.hard.current_term = term;
        self.state.hard.voted_for = voted_for;
        self.state.leader = None;
        self.state.round = Round(0);
        self.state.is_unleased = self.config.waives_lease();
        self.random_part = None;
        if let Some(log) = &mut self.state.log {
            log.enter_term();
        }
        actions.persist(self.state.hard);
    }

    /// Emits `Leadership::Lost`, unless a leadership transfer has already done so. This must be the
    /// first action of the step, so that the lease is given up before the driver waits for the
    /// disk.
    pub(crate) fn lose_leadership(&self, reason: LostReason, actions: &mut Actions) {
        let Role::Leader(leader) = &self.state.role else {
            return;
        };
        if leader.transfer.is_none() {
            let term = self.state.hard.current_term;
            actions.push(Action::Leadership(Leadership::Lost { term, reason }));
        }
    }

    /// Becomes or stays a follower, and starts its timeout with `part`.
    pub(crate) fn become_follower(&mut self, part: Part, actions: &mut Actions) {
        if let (Part::LeaderAlive, Some(log)) = (part, &mut self.state.log) {
            log.stands_in = false;
        }
        let (part, after) = match (self.config.protocol, part) {
            (Protocol::Standard, Part::LeaderAlive) => (part, self.state.hard.election_timeout),
            (Protocol::Standard, Part::LeaderLost) => (part, self.random_part()),
            // Section 5.2: "election timeouts are chosen randomly from a fixed interval".
            (Protocol::Plain, _) => {
                let timeout = self.config.election_timeout + self.random_part();
                (Part::LeaderLost, timeout)
            }
        };
        self.follow_for(part, after, actions);
    }

    /// Becomes or stays a follower, in a part of its timeout that ends `after` this time.
    pub(crate) fn follow_for(&mut self, part: Part, after: Duration, actions: &mut Actions) {
        if let Role::Follower(follower) = &mut self.state.role {
            follower.part = part;
        } else {
            self.state.role = Role::Follower(Follower { part });
            self.timers.cancel(Timer::Heartbeat, actions);
        }
        self.awaits_turn = false;
        let knows_leader = self.state.leader.is_some_and(|id| id != self.config.id);
        if part == Part::LeaderAlive && knows_leader {
            succession::expect_heartbeat(self, actions);
        } else {
            self.timers.cancel(Timer::Repeat, actions);
        }
        self.timers.set(Timer::Election, after, actions);
    }

    /// Called before this node acknowledges a leader whose leases have this length. Returns whether
    /// it may: the acknowledgement is a promise not to vote for T, which must outlast the lease.
    #[inline(always)]
    pub(crate) fn promise(&mut self, lease: Duration) -> bool {
        // A node whose own lease is not zero is never unleased.
        if lease == self.config.lease {
            return true;
        }
        self.state.is_unleased = false;
        self.config.outlasts(lease)
    }

    pub(crate) fn transition(&self, reason: TransitionReason, actions: &mut Actions) {
        actions.report(Report::Transition {
            role: self.state.role.kind(),
            term: self.state.hard.current_term,
            leader: self.state.leader,
            reason,
        });
    }

    /// The random part of a follower's timeout, drawn once per term. If it were redrawn after each
    /// missed heartbeat, the shortest of many draws would decide when the leader is challenged.
    fn random_part(&mut self) -> Duration {
        if let Some(drawn) = self.random_part {
            return drawn;
        }
        let drawn = self.draw();
        self.random_part = Some(drawn);
        drawn
    }

    /// Draws a uniformly random duration from the part of [0, T) that the node's election priority
    /// selects. The random generator affects only these durations and the first pre-vote nonce.
    pub(crate) fn draw(&mut self) -> Duration {
        // T has fewer than 2^47 nanoseconds, and there are at most 64 ranges.
        let range = u64::try_from(self.config.election_timeout.as_nanos()).unwrap_or(u64::MAX);
        let drawn = (u128::from(self.rng.next_u64()) * u128::from(range)) >> 64;
        let drawn = u64::try_from(drawn).unwrap_or(u64::MAX);
        let Turn { index, of } = self.config.turn;
        let nanos = drawn.saturating_add(range.saturating_mul(index.into())) / u64::from(of.max(1));
        Duration::from_nanos(nanos)
    }

    /// Whether this node follows `leader` in `term` and still presumes it alive. Its heartbeats
    /// then need no further checks.
    #[inline]
    pub(crate) fn follows(&self, leader: NodeId, term: Term) -> bool {
        let state = &self.state;
        term == state.hard.current_term && state.leader == Some(leader) && state.in_part_one()
    }

    /// The round that started one election timeout ago. A member that has acknowledged it is
    /// probably alive.
    pub(crate) fn recent_round(&self) -> Round {
        let timeout = u64::from(self.config.rounds_in_timeout);
        Round(self.state.round.0.saturating_sub(timeout).max(1))
    }

    /// How many rounds a healthy follower may need to store the entries that it was sent.
    pub(crate) fn catch_up_rounds(&self) -> u64 {
        u64::from(self.config.rounds_in_timeout) + u64::from(self.sync_rounds)
    }

    pub(crate) fn expect_sync_time(&mut self, time: Duration) {
        let rounds = time.as_nanos() / self.config.heartbeat_interval.as_nanos().max(1);
        self.sync_rounds = u32::try_from(rounds).unwrap_or(u32::MAX);
    }

    /// The slot of a member other than this node.
    pub(crate) fn slot_of_peer(&self, id: NodeId) -> Option<usize> {
        let slot = self.state.membership.slot_of(id);
        slot.filter(|_| id != self.config.id)
    }

    /// The heartbeat of the newest round.
    #[inline]
    pub(crate) fn heartbeat(&self) -> Heartbeat {
        Heartbeat {
            term: self.state.hard.current_term,
            round: self.state.round,
            lease: self.announced_lease(),
        }
    }

    /// An empty `AppendEntries`, for the caller to fill in.
    #[inline]
    pub(crate) fn append_entries(&self) -> AppendEntries {
        AppendEntries {
            term: self.state.hard.current_term,
            round: self.state.round,
            lease: self.announced_lease(),
            prev_log: LogPosition::default(),
            entries: Entries {
                term: Term(0),
                count: 0,
            },
            change: None,
            leader_commit: self.state.commit(),
            compacted: false,
        }
    }

    /// The lease length that this leader announces, or zero if it does not use a lease.
    #[inline]
    pub(crate) fn announced_lease(&self) -> Duration {
        if matches!(&self.state.role, Role::Leader(leader) if !leader.takes_lease) {
            Duration::ZERO
        } else {
            self.config.lease
        }
    }
}
