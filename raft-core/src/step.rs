//! The entry points of the state machine: restoring a node from disk, and dispatching each event to
//! its handler.

use alloc::boxed::Box;

use rand_core::Rng;

use crate::action::Actions;
use crate::config::{Config, Protocol};
use crate::event::{Event, Timer};
use crate::facts;
use crate::log::Log;
use crate::log_error::LogError;
use crate::membership::{Change, ChangeRefusal, Membership};
use crate::message::{AppendEntries, Heartbeat, Message, MessageKind, TimeoutNow};
use crate::raft::Raft;
use crate::report::{
    DropReason, LostReason, ProposalRefusal, Report, TransferRefusal, TransitionReason,
};
use crate::role::{Follower, Part, Role};
use crate::state::State;
use crate::stored_log::{RestoreError, StoredLog, check_hard_state};
use crate::timers::Timers;
use crate::types::{HardState, LogIndex, LogPosition, NodeId, Round, Term};
use crate::{
    append_entries, changes, commit, election, removed, replication, rounds, snapshots, succession,
    transfer, votes,
};

impl<R: Rng> Raft<R> {
    /// Creates a node from its stored state, at its first start and after every restart. Use
    /// [`HardState::first_boot`] only for a first start that an operator has requested.
    ///
    /// This node only elects leaders. Use [`restore_with_log`](Raft::restore_with_log) for a node
    /// that replicates a log.
    ///
    /// - `membership` must be the same on every node, and never changes.
    /// - `last_log` is the last entry of a log that the application replicates by other means, or
    ///   [`LogPosition::default`] if there is none.
    /// - `rng` needs a fresh seed for every node and every restart. Use fixed seeds only in
    ///   simulations.
    ///
    /// The node starts as a follower and refuses votes for one election timeout, because a leader's
    /// lease may depend on a heartbeat that it acknowledged before the restart. In term 0 it has
    /// acknowledged none, and does not wait.
    ///
    /// # Errors
    ///
    /// [`RestoreError`] if this node is not in `membership`, or if `hard_state` is invalid for this
    /// configuration.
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

    /// Creates a node that replicates a log, from its stored state, the metadata of its log, and
    /// its newest complete snapshot ([`StoredLog::with_snapshot`]). See [`restore`](Raft::restore)
    /// for the other arguments.
    ///
    /// # Errors
    ///
    /// [`RestoreError`] if the stored state and log are inconsistent, or invalid for this
    /// configuration.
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
            commit,
        } = log;
        let log = Some(Box::new(log));
        let no_tail = LogPosition::default();
        let (mut raft, mut actions) = Self::start(config, hard_state, members, log, no_tail, rng)?;
        if let Some((position, members)) = snapshot {
            snapshots::snapshot_received(&mut raft, position, members, &mut actions);
        }
        commit::restore(&mut raft, commit, &mut actions);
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
            // A 16-bit nonce keeps messages short. A pre-vote is not binding, so a collision is
            // harmless.
            pre_vote_nonce: rng.next_u64() >> 48,
            role: Role::Follower(Follower {
                part: Part::LeaderLost,
            }),
            paused: false,
            is_unleased: false,
        };
        let mut raft = Raft {
            config,
            state,
            timers: Timers::default(),
            random_part: None,
            awaits_turn: false,
            sync_rounds: 0,
            rng,
        };
        let mut actions = Actions::default();
        if raft.config.protocol == Protocol::Standard
            && hard_state.election_timeout < raft.config.election_timeout
        {
            raft.state.hard.election_timeout = raft.config.election_timeout;
            actions.persist(raft.state.hard);
        }
        // Term 0 has no leader, so a node in that term has promised nothing.
        let part = match hard_state.current_term {
            Term(0) => Part::LeaderLost,
            _ => Part::LeaderAlive,
        };
        raft.become_follower(part, &mut actions);
        Ok((raft, actions))
    }

    /// Handles an event, and returns the actions that the driver must execute, in order.
    ///
    /// It accepts events in any order, from any sender and with any field values. It never panics,
    /// blocks or fails.
    pub fn step(&mut self, event: Event) -> Actions {
        let mut actions = Actions::default();
        self.step_into(event, &mut actions);
        actions
    }

    /// Like [`step`](Raft::step), but clears and reuses the caller's list. Once the list has grown,
    /// most steps do not allocate.
    pub fn step_into(&mut self, event: Event, actions: &mut Actions) {
        actions.clear();
        self.handle(event, actions);
    }

    /// The reason why [`Event::Propose`](crate::Event::Propose) would be refused now, if there is
    /// one.
    pub fn proposal_refusal(&self) -> Option<ProposalRefusal> {
        replication::proposal_refusal(self)
    }

    /// Whether [`Event::ChangeMembers`](crate::Event::ChangeMembers) would be accepted now. It
    /// changes nothing.
    ///
    /// # Errors
    ///
    /// The reason why the event would be refused.
    pub fn check_change(
        &self,
        change: Change,
        since: Option<LogPosition>,
    ) -> Result<(), ChangeRefusal> {
        changes::check_change(self, change, since)
    }

    /// The successor that [`Event::TransferLeadership`](crate::Event::TransferLeadership) with this
    /// `to` would choose now. Call it before you stop the leader's work, to check that a transfer
    /// is possible. It changes nothing.
    ///
    /// # Errors
    ///
    /// The reason why the event would be refused.
    pub fn transfer_target(&self, to: Option<NodeId>) -> Result<NodeId, TransferRefusal> {
        transfer::transfer_target(self, to)
    }

    /// Prepares a leadership transfer for the case that this leader's process dies. Returns the
    /// successor and the message for it, which another process sends in this node's name. `to` and
    /// `stopped` are those of [`Event::TransferLeadership`]. It changes nothing.
    ///
    /// The message lets the successor override the lease, so **send it only after this process has
    /// exited**. Unless `stopped` is true, wait for T - L after that. It may then arrive late,
    /// twice, or after this node has restarted.
    ///
    /// # Errors
    ///
    /// The reason why that event would be refused.
    pub fn prepare_transfer(
        &self,
        to: Option<NodeId>,
        stopped: bool,
    ) -> Result<(NodeId, Message), TransferRefusal> {
        let successor = transfer::transfer_target(self, to)?;
        let term = self.state.hard.current_term;
        Ok((successor, Message::TimeoutNow(TimeoutNow { term, stopped })))
    }

    /// Handles a message, and appends the resulting actions to the list.
    ///
    /// This calls the same handlers as [`Event::Receive`], which would cost a `Node` over 2 % more
    /// instructions.
    pub(crate) fn receive_onto(&mut self, from: NodeId, message: &Message, actions: &mut Actions) {
        if let Some(request) = self.expected_heartbeat(from, message) {
            rounds::on_heartbeat(self, from, request, actions);
        } else if let Message::AppendEntries(request) = message {
            self.receive_entries(from, request, actions);
        } else {
            self.receive(from, message, actions);
        }
        debug_assert_eq!(self.state.check(&self.config), Ok(()));
    }

    /// Handles an event, and appends the resulting actions to the list. Only the heartbeat handler
    /// is inlined, to keep that path short.
    #[inline(always)]
    pub(crate) fn handle(&mut self, event: Event, actions: &mut Actions) {
        if let Event::Receive { from, message } = &event
            && let Some(request) = self.expected_heartbeat(*from, message)
        {
            rounds::on_heartbeat(self, *from, request, actions);
            debug_assert_eq!(self.state.check(&self.config), Ok(()));
            return;
        }
        self.handle_other(event, actions);
        debug_assert_eq!(self.state.check(&self.config), Ok(()));
    }

    /// Returns the message if it is a heartbeat from the leader that this node follows.
    #[inline(always)]
    fn expected_heartbeat<'a>(&self, from: NodeId, message: &'a Message) -> Option<&'a Heartbeat> {
        let Message::Heartbeat(request) = message else {
            return None;
        };
        self.follows(from, request.term).then_some(request)
    }

    #[inline(never)]
    fn handle_other(&mut self, event: Event, actions: &mut Actions) {
        match event {
            Event::Receive { from, message } => self.receive(from, &message, actions),
            Event::TimerFired { timer, number } => {
                if self.timers.fire(timer, number) {
                    self.timer_fired(timer, actions);
                }
            }
            Event::TransferLeadership { to, stopped } => {
                transfer::transfer_leadership(self, to, stopped, actions)
            }
            Event::Propose { count } => {
                if let Err(reason) = replication::propose(self, count, actions) {
                    actions.report(Report::ProposalRefused { reason });
                }
            }
            Event::ChangeMembers { change, since } => {
                changes::change_members(self, change, since, actions)
            }
            Event::Compacted { through } => snapshots::compact(self, through),
            Event::SnapshotReceived { position, members } => {
                snapshots::snapshot_received(self, position, *members, actions);
            }
            Event::LogTailMoved(last_log) => self.state.foreign_tail = last_log,
            Event::Pause => election::pause(self, actions),
            Event::Resume => election::resume(self, actions),
            Event::RaiseTerm { at_least } => facts::raise_term(self, at_least, actions),
            Event::LearnCommit { position, term } => {
                facts::learn_commit(self, position, term, actions)
            }
            Event::Suspect { peer } => succession::suspect(self, peer, actions),
            Event::NotifyCommit { follower } => commit::notify(self, follower, actions),
            Event::ForgetProgress { follower } => replication::forget_progress(self, follower),
            Event::ExpectSyncTime { time } => self.expect_sync_time(time),
        }
    }

    #[inline(never)]
    fn receive_entries(&mut self, from: NodeId, request: &AppendEntries, actions: &mut Actions) {
        // With a log, the sender may have been added by an entry that this node has not received
        // yet.
        let known = self.state.log.is_some() || self.state.membership.slot_of(from).is_some();
        let result = if known && from != self.config.id {
            append_entries::on_append_entries(self, from, request, actions)
        } else {
            Err(DropReason::UnknownSender)
        };
        if let Err(reason) = result {
            actions.drop_message(from, MessageKind::AppendEntries, reason);
        }
    }

    #[inline(never)]
    fn receive(&mut self, from: NodeId, message: &Message, actions: &mut Actions) {
        // With a log, a request may come from a member that was added by an entry that this node
        // has not received yet.
        let open = self.state.log.is_some() && message.kind().is_request();
        let slot = if open {
            None
        } else {
            self.state.membership.slot_of(from)
        };
        if (slot.is_none() && !open) || from == self.config.id {
            if let Err(reason) = removed::on_response_from_non_member(self, from, message, actions)
            {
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
                replication::on_append_entries_response(self, from, slot, response, actions)
            }
            Message::Heartbeat(request) => rounds::on_first_heartbeat(self, from, request, actions),
            Message::HeartbeatResponse(response) => {
                rounds::on_heartbeat_response(self, slot, *response, actions)
            }
            Message::RequestVote(request) => votes::on_request_vote(self, from, *request, actions),
            Message::RequestVoteResponse(response) => {
                election::on_request_vote_response(self, slot, *response, actions)
            }
            Message::RequestPreVote(request) => {
                votes::on_request_pre_vote(self, from, *request, actions)
            }
            Message::RequestPreVoteResponse(response) => {
                election::on_request_pre_vote_response(self, from, slot, *response, actions)
            }
            Message::TimeoutNow(request) => election::on_timeout_now(self, from, *request, actions),
        };
        if let Err(reason) = handled {
            actions.drop_message(from, message.kind(), reason);
        }
    }

    #[inline(never)]
    fn timer_fired(&mut self, timer: Timer, actions: &mut Actions) {
        match timer {
            Timer::Election => self.election_timer_fired(actions),
            Timer::Heartbeat => rounds::begin_round(self, actions),
            Timer::Repeat => self.repeat(actions),
        }
    }

    /// Retries vote requests, the `TimeoutNow` of a leadership transfer, or the probe of a silent
    /// leader. Runs every half heartbeat interval.
    pub(crate) fn repeat(&mut self, actions: &mut Actions) {
        match &self.state.role {
            Role::PreCandidate(_) | Role::Candidate(_) => election::request_votes(self, actions),
            Role::Leader(_) => transfer::ask_successor(self, actions),
            Role::Follower(_) => succession::probe_leader(self, actions),
        }
    }

    fn election_timer_fired(&mut self, actions: &mut Actions) {
        match &self.state.role {
            Role::Follower(follower) => match follower.part {
                Part::LeaderAlive => self.presume_leader_lost(actions),
                Part::LeaderLost => {
                    election::campaign(self, TransitionReason::ElectionTimeout, actions)
                }
            },
            // Section 5.2: "When this happens, each candidate will time out and start a new
            // election".
            Role::PreCandidate(_) | Role::Candidate(_) => {
                election::campaign(self, TransitionReason::NoMajority, actions);
            }
            Role::Leader(leader) => {
                let reason = if leader.transfer.is_some() {
                    TransitionReason::TransferTimedOut
                } else {
                    TransitionReason::QuorumLost
                };
                self.lose_leadership(LostReason::QuorumLost, actions);
                // Keep the term and the vote. If the vote were cleared, this node could vote twice
                // in one term.
                self.become_follower(Part::LeaderLost, actions);
                self.transition(reason, actions);
            }
        }
    }

    /// Moves to `Part::LeaderLost`. All promises not to vote have expired at this point, so a
    /// shorter configured election timeout can safely replace the stored one.
    fn presume_leader_lost(&mut self, actions: &mut Actions) {
        let election_timeout = self.config.election_timeout;
        if self.state.hard.election_timeout > election_timeout {
            self.state.hard.election_timeout = election_timeout;
            actions.persist(self.state.hard);
        }
        succession::await_turn(self, self.state.leader, None, actions);
        self.transition(TransitionReason::LeaderSilent, actions);
    }
}
