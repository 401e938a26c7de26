//! The checker of invariants. It sees every step and every action of every node.
//!
//! It keeps the votes and leaders of all terms. "No two nodes ever led in one term" finds bugs that "no two nodes lead
//! in one term now" misses.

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
mod transfer;
#[cfg(test)]
mod transfer_tests;
pub(crate) mod transitions;

use core::fmt;
use core::time::Duration;
use std::collections::BTreeMap;

use raft_core::{HardState, NodeId, Options, RestoreError, RoleKind, Round, State, Term};

use self::rounds::Rounds;
pub(crate) use self::single_step::check_alone;
pub(crate) use self::step::Step;
use self::transfer::Transfer;
use crate::settings::Settings;
use crate::time::{LocalTime, Time};

/// A property that holds in every world, whatever its faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Invariant {
    /// At most one node ever leads, and sends heartbeats, in a term.
    OneLeaderPerTerm,
    /// A voter votes for at most one candidate in a term.
    VoteOncePerTerm,
    /// A majority of distinct voters voted for a leader in its term, and answered each round that it confirms.
    QuorumBacked,
    /// The term of a node never falls, not even across a restart. No message carries a higher term than its sender has
    /// reached.
    TermMonotone,
    /// The disk of a sender holds everything on which its message depends. A restarted node has the state of its disk.
    Durability,
    /// A vote never changes within a term.
    VoteImmutable,
    /// The log of a candidate is at least as up-to-date as the logs of its voters (section 5.4.1).
    UpToDateGrant,
    /// A pre-vote changes no term, vote, role or election timer.
    PreVotePure,
    /// Roles and terms change only as in the paper and the thesis.
    Transitions,
    /// The core's own check of a state passes ([`State::check`]).
    State,
    /// While its leader may be alive, a node ignores candidates, except in a leadership transfer.
    Stickiness,
    /// A leader steps down when no majority has answered for
    /// [`Config::quorum_window`](raft_core::Config::quorum_window) of its clock.
    CheckQuorum,
    /// Timers have the durations of the protocol, and only the events that the protocol names postpone an election.
    Timers,
    /// A node gains leadership after the `Persist` of a step and loses it before. Each gain is followed by one loss.
    LeadershipOrder,
    /// Two logs with an equal entry are equal up to it (Figure 3).
    LogMatching,
    /// No two nodes apply different entries at one index (Figure 3).
    StateMachineSafety,
    /// A leader has all entries that were committed in earlier terms (Figure 3).
    LeaderCompleteness,
    /// No heartbeat waits for the disk of the log.
    PromptHeartbeats,
    /// A read shows everything that was committed before it began (section 8).
    LinearizableReads,
    /// No two nodes hold a valid lease at once, and no node leads before the work of an earlier leader had time to
    /// stop. That is T, less the drift of clocks, after its last confirmed round began, or T - L after it began a
    /// transfer without `stopped`.
    OneLease,
}

/// An invariant that does not hold: a bug in the core or in the code around it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The world's time.
    pub time: Time,
    /// The node that broke the invariant.
    pub node: NodeId,
    /// The invariant.
    pub invariant: Invariant,
    /// The observation.
    pub explanation: String,
    /// The world's seed.
    pub seed: u64,
    /// The command that repeats the run ([`Settings::replay`]).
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

/// The state of a node after its last step, and its history.
#[derive(Clone, Copy, Debug)]
struct Seen {
    term: Term,
    voted_for: Option<NodeId>,
    kind: RoleKind,
    in_part_one: bool,
    paused: bool,
    /// When this follower last promised not to vote: it heard its leader, granted a vote, or started.
    contact: Option<LocalTime>,
    /// The newest round of its term that reached this node.
    heard: Round,
    /// The newest round of this leader when its check-quorum timer was last set.
    armed_at: Round,
    /// When the check-quorum timer of this leader was last set.
    quorum_since: LocalTime,
    /// The term that it leads, by the actions carried out.
    leading: Option<Term>,
    /// The newest round for which this leader read its clock.
    round: Round,
    round_term: Term,
    /// Until when, on its own clock, no other node may lead because this one led in that term. A crash does not end it,
    /// because the work of the leader may go on.
    undisturbed: Option<(Term, LocalTime)>,
    /// The newest round that it answered as a follower, with its term. A crash does not change it.
    answered: (Term, Round),
    /// Whether it has decided to answer a heartbeat, and the answer has not left yet.
    owes_answer: bool,
}

impl Default for Seen {
    fn default() -> Self {
        Seen {
            term: Term(0),
            voted_for: None,
            kind: RoleKind::Follower,
            in_part_one: false,
            paused: false,
            contact: None,
            heard: Round(0),
            armed_at: Round(0),
            quorum_since: LocalTime::default(),
            leading: None,
            round: Round(0),
            round_term: Term(0),
            undisturbed: None,
            answered: (Term(0), Round(0)),
            owes_answer: false,
        }
    }
}

/// The checker of one world.
#[derive(Clone, Debug)]
pub(crate) struct Checker {
    seen: Vec<Seen>,
    rounds: Vec<Rounds>,
    /// The leader of each term.
    leaders: BTreeMap<Term, usize>,
    /// The vote of each voter in each term, by the messages that it sent.
    votes: BTreeMap<(Term, usize), NodeId>,
    /// The leadership transfer of each term.
    transfers: BTreeMap<Term, Transfer>,
    violation: Option<Violation>,
    logs: logs::Logs,
    /// The configuration of each node.
    options: Vec<Options>,
    /// The shortest election timeout of all nodes.
    shortest_timeout: Duration,
    check_leases: bool,
    seed: u64,
    replay: Option<String>,
}

impl Checker {
    pub(crate) fn new(settings: &Settings, seed: u64) -> Self {
        let options: Vec<Options> = settings.all_options().collect();
        Checker {
            seen: vec![Seen::default(); settings.nodes],
            rounds: vec![Rounds::new(); settings.nodes],
            leaders: BTreeMap::new(),
            votes: BTreeMap::new(),
            transfers: BTreeMap::new(),
            violation: None,
            logs: logs::Logs::default(),
            shortest_timeout: options
                .iter()
                .map(|options| options.election_timeout)
                .min()
                .unwrap_or_default(),
            options,
            check_leases: true,
            seed,
            replay: settings.replay.clone(),
        }
    }

    pub(crate) fn violation(&self) -> Option<&Violation> {
        self.violation.as_ref()
    }

    /// Stops checking leases, because a clock drifts more than leases allow for.
    pub(crate) fn ignore_leases(&mut self) {
        self.check_leases = false;
    }

    /// A node was restored from its disk.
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
        *seen = Seen {
            term: state.current_term(),
            voted_for: state.voted_for(),
            in_part_one: state.in_part_one(),
            contact: Some(local),
            undisturbed: seen.undisturbed,
            answered: seen.answered,
            ..Seen::default()
        };
    }

    pub(crate) fn refused_restore(&mut self, time: Time, index: usize, error: &RestoreError) {
        self.violate(time, index, Invariant::Durability, || {
            format!("the node refuses the state of its own disk: {error}")
        });
    }

    /// Records the first violation. Later ones are its consequences.
    #[cold]
    fn violate(
        &mut self,
        time: Time,
        index: usize,
        invariant: Invariant,
        explanation: impl FnOnce() -> String,
    ) {
        if self.violation.is_none() {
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
