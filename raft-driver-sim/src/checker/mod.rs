//! The invariant checker. It observes every step and every action of every node, and stops the run
//! at the first violation.
//!
//! It remembers the votes and leaders of all past terms. Checking that no term ever had two leaders
//! finds bugs that a check of only the current leaders would miss.

pub(crate) mod history;
pub(crate) mod leases;
pub(crate) mod logs;
pub(crate) mod rounds;
mod single_step;
mod step;
#[cfg(test)]
mod step_tests;
#[cfg(test)]
mod tests;
mod timers;
pub(crate) mod transfer;
#[cfg(test)]
mod transfer_tests;
pub(crate) mod transitions;

use core::fmt;
use core::time::Duration;
use std::collections::BTreeMap;

use raft_core::message::Round;
use raft_core::state::{RestoreError, RoleKind, State};
use raft_core::{HardState, NodeId, Options, Term};

use self::rounds::Rounds;
pub(crate) use self::single_step::check_alone;
pub(crate) use self::step::Step;
use self::transfer::Transfer;
use crate::conformance::{Checked, Conformance};
use crate::settings::Settings;
use crate::time::{LocalTime, Time};

/// A property that must hold in every run, whatever faults are injected.
///
/// T is the minimum election timeout, and L is the duration of a lease. Sections and figures are
/// those of the Raft paper.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Invariant {
    /// At most one node ever becomes leader, or sends heartbeats, in a given term.
    OneLeaderPerTerm,
    /// A voter votes for at most one candidate in a term.
    VoteOncePerTerm,
    /// A majority of distinct voters elected each leader, and acknowledged each heartbeat round
    /// that the leader treats as confirmed.
    QuorumBacked,
    /// A node's term never decreases, even across a restart. No message carries a higher term than
    /// its sender has reached.
    TermMonotone,
    /// Everything that a message depends on is durable before it is sent. A restarted node has
    /// exactly the state that is on its disk.
    Durability,
    /// A vote never changes within a term.
    VoteImmutable,
    /// The log of a candidate is at least as up-to-date as the logs of its voters (section 5.4.1).
    UpToDateGrant,
    /// Handling a pre-vote request does not change the receiver's term, vote or role. It postpones
    /// a campaign at most once.
    PreVotePure,
    /// Roles and terms change only in the ways that the Raft paper and thesis allow.
    Transitions,
    /// The core's own consistency check, [`State::check`], passes.
    State,
    /// A node ignores candidates while its leader may still be alive, except during a leadership
    /// transfer.
    Stickiness,
    /// A leader steps down when no majority has responded for
    /// [`Config::quorum_window`](raft_core::Config::quorum_window) on its clock.
    CheckQuorum,
    /// Timers are set to the durations that the protocol specifies, and only the specified events
    /// reset the election timer.
    Timers,
    /// Within a step, leadership is gained after the `Persist` action and given up before it. Gains
    /// and losses alternate.
    LeadershipOrder,
    /// If two logs have an entry with the same index and term, they are identical up to that entry
    /// (Figure 3).
    LogMatching,
    /// No two nodes apply different entries at one index (Figure 3).
    StateMachineSafety,
    /// A leader has all entries that were committed in earlier terms (Figure 3).
    LeaderCompleteness,
    /// A heartbeat response never waits for a log write.
    PromptHeartbeats,
    /// A read observes everything that was committed before it began (section 8).
    LinearizableReads,
    /// No two nodes hold a valid lease at the same time, and no node becomes leader before an
    /// earlier leader's application has had time to stop. That time ends T, less clock drift, after
    /// the start of the earlier leader's last confirmed round, or T - L after it started a transfer
    /// without `stopped`.
    OneLease,
    /// Each step of a node with a log, and each action that its driver executes, is allowed by the
    /// specification whose safety is proved.
    Specification,
}

/// A violated invariant, which indicates a bug in the core or in the code that drives it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The simulated time of the violation.
    pub time: Time,
    /// The node that violated the invariant.
    pub node: NodeId,
    /// The invariant that was violated.
    pub invariant: Invariant,
    /// What the checker observed.
    pub explanation: String,
    /// The seed of the run.
    pub seed: u64,
    /// The command that reproduces the run, from [`Settings::replay`].
    pub replay: Option<String>,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:?} is violated at {} s by node {}: {} (seed {})",
            self.invariant, self.time, self.node, self.explanation, self.seed
        )?;
        match &self.replay {
            Some(command) => write!(f, "; to repeat it: {command}"),
            None => Ok(()),
        }
    }
}

impl core::error::Error for Violation {}

/// What the checker remembers about one node: its state after the last step, and the relevant parts
/// of its history.
#[derive(Clone, Copy, Debug)]
struct NodeRecord {
    term: Term,
    voted_for: Option<NodeId>,
    kind: RoleKind,
    in_part_one: bool,
    paused: bool,
    /// When this follower last began to refuse votes, because it heard from its leader, granted a
    /// vote or started.
    contact: Option<LocalTime>,
    /// The newest round that this node has received in its current term.
    heard: Round,
    /// The latest term in which it has received a round with a lease. This survives a crash.
    leased_in: Term,
    /// Whether its election timer has not been set since part one ended.
    may_yield: bool,
    /// The newest round of this leader when its check-quorum timer was last set.
    armed_at: Round,
    /// When the check-quorum timer of this leader was last set.
    quorum_since: LocalTime,
    /// The term in which it is leader, according to the actions executed so far.
    leading: Option<Term>,
    /// The newest round for which this leader read its clock.
    round: Round,
    round_term: Term,
    /// A term that this node led, and the time on its clock until which no other node may lead.
    /// This survives a crash, because the leader's application may keep running.
    exclusive_until: Option<(Term, LocalTime)>,
    /// The term and number of the newest round that it acknowledged as a follower. This survives a
    /// crash.
    acknowledged: (Term, Round),
    /// Whether it has produced a heartbeat response that has not been sent yet.
    owes_response: bool,
}

impl Default for NodeRecord {
    fn default() -> Self {
        NodeRecord {
            term: Term(0),
            voted_for: None,
            kind: RoleKind::Follower,
            in_part_one: false,
            paused: false,
            contact: None,
            heard: Round(0),
            leased_in: Term(0),
            may_yield: false,
            armed_at: Round(0),
            quorum_since: LocalTime::default(),
            leading: None,
            round: Round(0),
            round_term: Term(0),
            exclusive_until: None,
            acknowledged: (Term(0), Round(0)),
            owes_response: false,
        }
    }
}

/// The checker of one world.
#[derive(Clone, Debug)]
pub(crate) struct Checker {
    seen: Vec<NodeRecord>,
    rounds: Vec<Rounds>,
    /// The leader of each term.
    leaders: BTreeMap<Term, usize>,
    /// The vote of each voter in each term, according to the messages that it sent.
    votes: BTreeMap<(Term, usize), NodeId>,
    /// The leadership transfer of each term.
    transfers: BTreeMap<Term, Transfer>,
    violation: Option<Violation>,
    logs: logs::Logs,
    /// `None` if the nodes have no log.
    pub(crate) conformance: Option<Conformance>,
    /// The configuration of each node.
    options: Vec<Options>,
    /// The shortest election timeout of all nodes.
    shortest_timeout: Duration,
    check_leases: bool,
    /// If set, the violations of all other invariants are ignored.
    pub(crate) only: Option<Invariant>,
    seed: u64,
    replay: Option<String>,
}

impl Checker {
    pub(crate) fn new(settings: &Settings, seed: u64) -> Self {
        let options: Vec<Options> = settings.all_options().collect();
        Checker {
            seen: vec![NodeRecord::default(); settings.nodes],
            rounds: vec![Rounds::new(); settings.nodes],
            leaders: BTreeMap::new(),
            votes: BTreeMap::new(),
            transfers: BTreeMap::new(),
            violation: None,
            logs: logs::Logs::default(),
            conformance: None,
            shortest_timeout: options
                .iter()
                .map(|options| options.election_timeout)
                .min()
                .unwrap_or_default(),
            options,
            check_leases: true,
            only: None,
            seed,
            replay: settings.replay.clone(),
        }
    }

    pub(crate) fn violation(&self) -> Option<&Violation> {
        self.violation.as_ref()
    }

    /// Tells the checker of the specification what a node has done. After a violation, its state
    /// means nothing.
    pub(crate) fn conform(
        &mut self,
        time: Time,
        index: usize,
        check: impl FnOnce(&mut Conformance, NodeId) -> Checked,
    ) {
        if let (Some(conformance), None) = (&mut self.conformance, &self.violation)
            && let Err(mismatch) = check(conformance, NodeId(index as u64))
        {
            self.violate(time, index, Invariant::Specification, || {
                mismatch.to_string()
            });
        }
    }

    /// Stops checking leases, because a clock has drifted more than leases tolerate.
    pub(crate) fn ignore_leases(&mut self) {
        self.check_leases = false;
    }

    /// Checks that a restarted node has the term and vote that are on its disk, and resets what the
    /// checker knows of its volatile state.
    pub(crate) fn restored(
        &mut self,
        time: Time,
        index: usize,
        local: LocalTime,
        state: &State,
        durable: &HardState,
    ) {
        if (state.current_term(), state.voted_for()) != (durable.current_term, durable.voted_for) {
            self.violate(time, index, Invariant::Durability, || {
                format!("the disk holds {durable:?}, the restarted node {state:?}")
            });
        }
        let seen = &mut self.seen[index];
        *seen = NodeRecord {
            term: state.current_term(),
            voted_for: state.voted_for(),
            in_part_one: state.in_part_one(),
            // No leader can depend on a node in term 0.
            contact: (durable.current_term > Term(0)).then_some(local),
            leased_in: seen.leased_in,
            exclusive_until: seen.exclusive_until,
            acknowledged: seen.acknowledged,
            ..NodeRecord::default()
        };
    }

    pub(crate) fn refused_restore(&mut self, time: Time, index: usize, error: &RestoreError) {
        self.violate(time, index, Invariant::Durability, || {
            format!("the node refuses the state of its own disk: {error}")
        });
    }

    /// Records the first violation only, because later ones are usually its consequences.
    #[cold]
    fn violate(
        &mut self,
        time: Time,
        index: usize,
        invariant: Invariant,
        explanation: impl FnOnce() -> String,
    ) {
        if self.violation.is_none() && self.only.is_none_or(|only| only == invariant) {
            self.violation = Some(Violation {
                time,
                node: NodeId(index as u64),
                invariant,
                explanation: explanation(),
                seed: self.seed,
                replay: self.replay.clone(),
            });
        }
    }
}
