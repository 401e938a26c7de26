//! The entrance of the state machine: a node is restored, and each event goes to its handler.

use alloc::boxed::Box;

use rand_core::Rng;

use crate::action::Actions;
use crate::config::{Config, Protocol};
use crate::event::{Event, Timer};
use crate::log::Log;
use crate::log_error::LogError;
use crate::membership::{Change, ChangeRefusal, Membership};
use crate::message::{AppendEntries, Heartbeat, Message, MessageKind};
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
    append_entries, changes, election, removed, replication, rounds, snapshots, transfer, votes,
};

/// The highest term that a driver can ask for. Elections must not run out of terms, and drivers take the upper half of all
/// terms for damage.
const MAX_RAISED_TERM: Term = Term(u64::MAX / 4);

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
            commit,
        } = log;
        let (log, no_tail) = (Some(Box::new(log)), LogPosition::default());
        let (mut raft, mut actions) = Self::start(config, hard_state, members, log, no_tail, rng)?;
        if let Some((position, members)) = snapshot {
            snapshots::snapshot_received(&mut raft, position, members, &mut actions);
        }
        crate::commit::restore(&mut raft, commit, &mut actions);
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
        self.handle(event, actions);
    }

    /// The reason why [`Event::Propose`](crate::Event::Propose) would be refused now, if there is one.
    pub fn proposal_refusal(&self) -> Option<ProposalRefusal> {
        replication::proposal_refusal(self)
    }

    /// Whether [`Event::ChangeMembers`](crate::Event::ChangeMembers) would be accepted now. It changes nothing.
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

    /// The successor that [`Event::TransferLeadership`](crate::Event::TransferLeadership) with this `to` would choose
    /// now. A host asks this before it stops its work. It changes nothing.
    ///
    /// # Errors
    ///
    /// The reason why the event would be refused.
    pub fn transfer_target(&self, to: Option<NodeId>) -> Result<NodeId, TransferRefusal> {
        transfer::transfer_target(self, to)
    }

    /// Raises the term to `at_least`, unless it is that high already. Use it when a cluster continues the work of an earlier
    /// cluster, whose terms were fencing tokens. A term above `u64::MAX / 4` counts as that term.
    ///
    /// The node acts and reports as if a message had carried the term, so leases do not overlap: a leader steps down and
    /// refuses votes for T, and a follower keeps its promise. Call it on every member, because a majority that has not heard
    /// of the term can still elect a leader below it.
    pub fn raise_term(&mut self, at_least: Term) -> Actions {
        let mut actions = Actions::default();
        self.raise_term_onto(at_least, &mut actions);
        actions
    }

    pub(crate) fn raise_term_onto(&mut self, at_least: Term, actions: &mut Actions) {
        let term = at_least.min(MAX_RAISED_TERM);
        if term > self.state.hard.current_term {
            self.learn_term(term, actions);
        }
        debug_assert_eq!(self.state.check(&self.config), Ok(()));
    }

    /// Adds the actions of a message to the list.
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

    /// Adds the actions of a step to the list. Only the handler of a heartbeat is inlined, so that it takes few instructions.
    #[inline(always)]
    pub(crate) fn handle(&mut self, event: Event, actions: &mut Actions) {
        if let Event::Receive { from, message } = &event {
            if let Some(request) = self.expected_heartbeat(*from, message) {
                rounds::on_heartbeat(self, *from, request, actions);
                debug_assert_eq!(self.state.check(&self.config), Ok(()));
                return;
            }
        }
        self.handle_other(event, actions);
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
        }
    }

    #[inline(never)]
    fn receive_entries(&mut self, from: NodeId, request: &AppendEntries, actions: &mut Actions) {
        // With a log, the sender may be a member that this node has not learnt of yet.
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
        // With a log, the sender of a request may be a member that this node has not learnt of yet.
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

    /// Repeats requests without an answer every half heartbeat interval: to voters, or to the successor of a transfer.
    pub(crate) fn repeat(&mut self, actions: &mut Actions) {
        match &self.state.role {
            Role::PreCandidate(_) | Role::Candidate(_) => election::request_votes(self, actions),
            Role::Leader(_) => transfer::ask_successor(self, actions),
            Role::Follower(_) => {}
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
            // Section 5.2: "When this happens, each candidate will time out and start a new election".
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
}
