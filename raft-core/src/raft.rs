//! The state machine: a node is restored and then takes events.

use alloc::boxed::Box;
use core::time::Duration;

use rand_core::Rng;

use crate::action::{Action, Actions, Leadership};
use crate::config::{Config, Protocol, Turn};
use crate::event::{Event, Timer};
use crate::log::Log;
use crate::log_error::LogError;
use crate::membership::Membership;
use crate::message::{AppendEntries, Heartbeat, Message, MessageKind};
use crate::report::{DropReason, LostReason, Report, TransitionReason};
use crate::role::{Follower, Part, Role};
use crate::state::State;
use crate::stored_log::{RestoreError, StoredLog, check_hard_state};
use crate::timers::Timers;
use crate::types::{HardState, LogIndex, LogPosition, NodeId, Round, Term};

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
    random_part: Option<Duration>,
    rng: R,
}

impl<R: Rng> Raft<R> {
    /// Makes a node from the content of its disk, after every crash and at its first start. Only a first start that
    /// an operator asked for may use [`HardState::first_boot`].
    ///
    /// This node only elects leaders; [`restore_with_log`](Raft::restore_with_log) makes a node that replicates a log.
    /// `membership` must be the same on every node, and never changes. `last_log` is the last entry of a log that the
    /// embedder replicates by other means, or [`LogPosition::default`] without one. Seed `rng` anew at every restore and differently on each node. Fixed
    /// seeds are for simulation.
    ///
    /// The node starts as a follower in part one of its timeout, so that it keeps the promises of its previous run.
    ///
    /// # Errors
    ///
    /// [`RestoreError`] if `membership` lacks this node, or if no node can have written `hard_state` under
    /// this configuration.
    pub fn restore(
        config: Config,
        membership: Membership,
        hard_state: HardState,
        last_log: LogPosition,
        rng: R,
    ) -> Result<(Self, Actions), RestoreError> {
        if membership.slot_of(config.id).is_none() {
            return Err(RestoreError::NotAVoter { id: config.id });
        }
        Self::start(config, hard_state, membership, None, last_log, rng)
    }

    /// Makes a node that replicates a log, from the content of its disk: the state, the positions of the log, and the newest
    /// whole snapshot ([`StoredLog::with_snapshot`]). [`restore`](Raft::restore) tells the rest.
    ///
    /// # Errors
    ///
    /// [`RestoreError`] if no node can have written this under this configuration.
    pub fn restore_with_log(
        config: Config,
        hard_state: HardState,
        log: StoredLog,
        rng: R,
    ) -> Result<(Self, Actions), RestoreError> {
        let last = log.last();
        if last.term > hard_state.current_term {
            return Err(RestoreError::LogAhead { last });
        }
        if last.index == LogIndex(u64::MAX) {
            return Err(RestoreError::Log(LogError::TooLong));
        }
        let StoredLog {
            log,
            members,
            snapshot,
        } = log;
        let (log, no_tail) = (Some(Box::new(log)), LogPosition::default());
        let (mut raft, mut actions) = Self::start(config, hard_state, members, log, no_tail, rng)?;
        if let Some((position, members)) = snapshot {
            raft.snapshot_received(position, members, &mut actions);
        }
        Ok((raft, actions))
    }

    fn start(
        config: Config,
        hard_state: HardState,
        membership: Membership,
        log: Option<Box<Log>>,
        foreign_tail: LogPosition,
        mut rng: R,
    ) -> Result<(Self, Actions), RestoreError> {
        check_hard_state(&config, &hard_state)?;
        let state = State {
            hard: hard_state,
            membership,
            log,
            foreign_tail,
            leader: None,
            round: Round(0),
            // Few bits, which take few bytes in a message. A pre-vote promises nothing, so a repeated number is harmless.
            pre_vote_nonce: rng.next_u64() >> 48,
            role: Role::Follower(Follower {
                part: Part::LeaderLost,
            }),
            paused: false,
        };
        let mut raft = Raft {
            config,
            state,
            timers: Timers::default(),
            random_part: None,
            rng,
        };
        let mut actions = Actions::default();
        if raft.config.protocol == Protocol::Standard
            && hard_state.election_timeout < raft.config.election_timeout
        {
            raft.state.hard.election_timeout = raft.config.election_timeout;
            actions.persist(raft.state.hard);
        }
        raft.become_follower(Part::LeaderAlive, &mut actions);
        Ok((raft, actions))
    }

    /// Takes an event and returns the actions to carry out, in order.
    ///
    /// It accepts any event in any order, from any sender and with any numbers. It never panics, blocks or fails.
    pub fn step(&mut self, event: Event) -> Actions {
        let mut actions = Actions::default();
        self.step_into(event, &mut actions);
        actions
    }

    /// Like [`step`](Raft::step), but replaces the content of a list that the caller keeps. Once the list has grown, most
    /// steps allocate nothing.
    pub fn step_into(&mut self, event: Event, actions: &mut Actions) {
        actions.clear();
        self.take(event, actions);
    }

    /// Adds the actions of a message to the list.
    pub(crate) fn receive_onto(&mut self, from: NodeId, message: &Message, actions: &mut Actions) {
        if let Some(request) = self.expected_heartbeat(from, message) {
            self.on_heartbeat(from, request, actions);
        } else if let Message::AppendEntries(request) = message {
            self.receive_entries(from, request, actions);
        } else {
            self.receive(from, message, actions);
        }
        debug_assert_eq!(self.state.check(&self.config), Ok(()));
    }

    /// The state of the node.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// The configuration.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// The current number of a timer, or `None` if the timer is not set. An explorer that fires timers at any time uses
    /// it for [`Event::TimerFired`]. A driver uses the number in the action instead.
    pub fn armed(&self, timer: Timer) -> Option<u64> {
        self.timers.armed(timer)
    }
}

/// One step. The handlers are in `election`, `rounds`, `replication` and others. Only the handler of a heartbeat is inlined,
/// so that a heartbeat takes few instructions.
impl<R: Rng> Raft<R> {
    /// Adds the actions of a step to the list.
    #[inline(always)]
    pub(crate) fn take(&mut self, event: Event, actions: &mut Actions) {
        if let Event::Receive { from, message } = &event {
            if let Some(request) = self.expected_heartbeat(*from, message) {
                self.on_heartbeat(*from, request, actions);
                debug_assert_eq!(self.state.check(&self.config), Ok(()));
                return;
            }
        }
        self.take_other(event, actions);
        debug_assert_eq!(self.state.check(&self.config), Ok(()));
    }

    /// The heartbeat in a message of the leader that this node follows.
    #[inline(always)]
    fn expected_heartbeat<'a>(&self, from: NodeId, message: &'a Message) -> Option<&'a Heartbeat> {
        let Message::Heartbeat(request) = message else {
            return None;
        };
        self.follows(from, request.term).then_some(request)
    }

    #[inline(never)]
    fn take_other(&mut self, event: Event, actions: &mut Actions) {
        match event {
            Event::Receive { from, message } => self.receive(from, &message, actions),
            Event::TimerFired { timer, number } => {
                if self.timers.fire(timer, number) {
                    self.timer_fired(timer, actions);
                }
            }
            Event::TransferLeadership { to, stopped } => {
                self.transfer_leadership(to, stopped, actions)
            }
            Event::Propose { count } => {
                if let Err(reason) = self.propose(count, actions) {
                    actions.report(Report::ProposalRefused { reason });
                }
            }
            Event::ChangeMembers { change, since } => self.change_members(change, since, actions),
            Event::Compacted { through } => self.compact(through),
            Event::SnapshotReceived { position, members } => {
                self.snapshot_received(position, *members, actions);
            }
            Event::LogTailMoved(last_log) => self.state.foreign_tail = last_log,
            Event::Pause => self.pause(actions),
            Event::Resume => self.resume(actions),
        }
    }

    #[inline(never)]
    fn receive_entries(&mut self, from: NodeId, request: &AppendEntries, actions: &mut Actions) {
        // With a log, the sender may be a member that this node has not learnt of yet.
        let known = self.state.log.is_some() || self.state.membership.slot_of(from).is_some();
        let result = if known && from != self.config.id {
            self.on_append_entries(from, request, actions)
        } else {
            Err(DropReason::UnknownSender)
        };
        if let Err(reason) = result {
            actions.drop_message(from, MessageKind::AppendEntries, reason);
        }
    }

    #[inline(never)]
    fn receive(&mut self, from: NodeId, message: &Message, actions: &mut Actions) {
        // With a log, the sender of a request may be a member that this node has not learnt of yet.
        let open = self.state.log.is_some() && message.kind().is_request();
        let slot = if open {
            None
        } else {
            self.state.membership.slot_of(from)
        };
        if (slot.is_none() && !open) || from == self.config.id {
            if let Err(reason) = self.on_answer_of_stranger(from, message, actions) {
                actions.drop_message(from, message.kind(), reason);
            }
            return;
        }
        let slot = slot.unwrap_or(Membership::MAX_MEMBERS);
        let handled = match message {
            Message::AppendEntries(request) => {
                return self.receive_entries(from, request, actions);
            }
            Message::AppendEntriesResponse(response) => {
                self.on_append_entries_response(from, slot, response, actions)
            }
            Message::Heartbeat(request) => self.on_first_heartbeat(from, request, actions),
            Message::HeartbeatResponse(response) => {
                self.on_heartbeat_response(slot, *response, actions)
            }
            Message::RequestVote(request) => self.on_request_vote(from, *request, actions),
            Message::RequestVoteResponse(response) => {
                self.on_request_vote_response(slot, *response, actions)
            }
            Message::RequestPreVote(request) => self.on_request_pre_vote(from, *request, actions),
            Message::RequestPreVoteResponse(response) => {
                self.on_request_pre_vote_response(from, slot, *response, actions)
            }
            Message::TimeoutNow(request) => self.on_timeout_now(from, *request, actions),
        };
        if let Err(reason) = handled {
            actions.drop_message(from, message.kind(), reason);
        }
    }

    #[inline(never)]
    fn timer_fired(&mut self, timer: Timer, actions: &mut Actions) {
        match timer {
            Timer::Election => self.election_timer_fired(actions),
            Timer::Heartbeat => self.begin_round(actions),
            Timer::Repeat => self.repeat(actions),
        }
    }

    fn election_timer_fired(&mut self, actions: &mut Actions) {
        match &self.state.role {
            Role::Follower(follower) => match follower.part {
                Part::LeaderAlive => self.presume_leader_lost(actions),
                Part::LeaderLost => self.campaign(TransitionReason::ElectionTimeout, actions),
            },
            // Section 5.2: "When this happens, each candidate will time out and start a new election".
            Role::PreCandidate(_) | Role::Candidate(_) => {
                self.campaign(TransitionReason::NoMajority, actions);
            }
            Role::Leader(leader) => {
                let reason = if leader.transfer.is_some() {
                    TransitionReason::TransferTimedOut
                } else {
                    TransitionReason::QuorumLost
                };
                self.lose_leadership(LostReason::QuorumLost, actions);
                // The term stays, and so does its vote: cleared, it could be given twice in a term.
                self.become_follower(Part::LeaderLost, actions);
                self.transition(reason, actions);
            }
        }
    }

    /// Ends part one, and with it all promises so far. A shorter election timeout may now replace the stored one.
    fn presume_leader_lost(&mut self, actions: &mut Actions) {
        let election_timeout = self.config.election_timeout;
        if self.state.hard.election_timeout > election_timeout {
            self.state.hard.election_timeout = election_timeout;
            actions.persist(self.state.hard);
        }
        self.become_follower(Part::LeaderLost, actions);
        self.transition(TransitionReason::LeaderSilent, actions);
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
}
