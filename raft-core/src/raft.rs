//! A node, and the rules that all handlers share: terms, the timeout of a follower, and the messages of a leader.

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
use crate::timers::Timers;
use crate::types::{LogPosition, NodeId, Round, Term};

/// A Raft node as a pure state machine, without a clock, a socket or a disk. [`step`](Raft::step) takes an event and returns
/// the actions for the driver.
///
/// Clone a node only to explore what it might do. Two running nodes with one id vote twice.
#[derive(Clone, Debug)]
pub struct Raft<R> {
    pub(crate) config: Config,
    pub(crate) state: State,
    /// Not in the state, because the numbers grow and a model checker would see ever new states.
    pub(crate) timers: Timers,
    /// The random part of this node's timeout as a follower in the current term, once it was drawn.
    pub(crate) random_part: Option<Duration>,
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

    /// The current number of a timer, or `None` if the timer is not set. An explorer that fires timers at any time uses
    /// it for [`Event::TimerFired`](crate::Event::TimerFired). A driver uses the number in the action instead.
    pub fn armed(&self, timer: Timer) -> Option<u64> {
        self.timers.armed(timer)
    }

    /// Section 5.1: "If one server's current term is smaller than the other's, then it updates its current
    /// term to the larger value. If a candidate or leader discovers that its term is out of date, it
    /// immediately reverts to follower state."
    ///
    /// The timeout of a follower continues, because only a leader or a granted vote postpones an election. A former
    /// leader starts with part one, a former candidate with part two.
    pub(crate) fn learn_term(&mut self, term: Term, actions: &mut Actions) {
        self.enter_term(term, None, actions);
        match self.state.role {
            Role::Follower(_) => {}
            Role::PreCandidate(_) | Role::Candidate(_) => {
                self.become_follower(Part::LeaderLost, actions);
            }
            // This node is part of the majority for its latest round and keeps the same promise. So no successor leads
            // within T after that round started, and work of this node has as much time to stop as at the end of a lease.
            Role::Leader(_) => self.become_follower(Part::LeaderAlive, actions),
        }
        self.transition(TransitionReason::HigherTerm, actions);
    }

    /// Moves to a higher term, with the vote that this step gives in it. This is the only place where the term grows. It
    /// clears everything that belongs to the old term.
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
        self.random_part = None;
        if let Some(log) = &mut self.state.log {
            log.enter_term();
        }
        actions.persist(self.state.hard);
    }

    /// Reports the end of the leadership as the first action of the step, unless a transfer has reported it before.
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
        if let Role::Follower(follower) = &mut self.state.role {
            follower.part = part;
        } else {
            self.state.role = Role::Follower(Follower { part });
            self.timers.cancel(Timer::Heartbeat, actions);
            self.timers.cancel(Timer::Repeat, actions);
        }
        self.timers.set(Timer::Election, after, actions);
    }

    pub(crate) fn transition(&self, reason: TransitionReason, actions: &mut Actions) {
        actions.report(Report::Transition {
            role: self.state.role.kind(),
            term: self.state.hard.current_term,
            leader: self.state.leader,
            reason,
        });
    }

    /// The random part of a follower's timeout, drawn once a term. With a new draw after each lost heartbeat, the
    /// shortest of many draws would end the leadership.
    fn random_part(&mut self) -> Duration {
        if let Some(drawn) = self.random_part {
            return drawn;
        }
        let drawn = self.draw();
        self.random_part = Some(drawn);
        drawn
    }

    /// A duration that is uniform in the node's range of [0, T). The random generator decides only these durations and the
    /// number of the first pre-vote request.
    pub(crate) fn draw(&mut self) -> Duration {
        // T has fewer than 2^47 nanoseconds, and there are at most 64 ranges.
        let range = u64::try_from(self.config.election_timeout.as_nanos()).unwrap_or(u64::MAX);
        let drawn = (u128::from(self.rng.next_u64()) * u128::from(range)) >> 64;
        let drawn = u64::try_from(drawn).unwrap_or(u64::MAX);
        let Turn { index, of } = self.config.turn;
        let nanos = drawn.saturating_add(range.saturating_mul(index.into())) / u64::from(of.max(1));
        Duration::from_nanos(nanos)
    }

    /// Whether this node follows `leader` in `term` and is in part one. Then a heartbeat needs no further checks.
    #[inline]
    pub(crate) fn follows(&self, leader: NodeId, term: Term) -> bool {
        let state = &self.state;
        term == state.hard.current_term && state.leader == Some(leader) && state.in_part_one()
    }

    /// The round that began an election timeout ago. Who has answered it is probably alive.
    pub(crate) fn recent_round(&self) -> Round {
        let timeout = u64::from(self.config.rounds_in_timeout);
        Round(self.state.round.0.saturating_sub(timeout).max(1))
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

    /// A message without entries, to be completed.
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

    /// The lease that this leader takes, if it takes one.
    #[inline]
    pub(crate) fn announced_lease(&self) -> Duration {
        if matches!(&self.state.role, Role::Leader(leader) if !leader.takes_lease) {
            Duration::ZERO
        } else {
            self.config.lease
        }
    }
}
