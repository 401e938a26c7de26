//! One node: any configuration, any stored state and log, any events from any sender and any facts
//! in any order, and crashes between any two actions.
//!
//! A bare state machine receives the same events as the [`Node`]. Both must agree after every
//! action.

mod disk;
mod expected;
mod input;
mod setup;

use core::time::Duration;
use std::collections::BTreeMap;

use arbitrary::Arbitrary;
use raft_core::engine::{Engine, Next};
use raft_core::log::{Append, LogAction};
use raft_core::message::AppendResult;
use raft_core::report::ProposalRefusal;
use raft_core::state::{RestoreError, Role};
use raft_core::{
    Action, Config, Event, Leadership, LogIndex, Membership, Message, NodeId, Term, Timer,
};
use raft_driver_sim::timeline::Header;
use raft_driver_sim::{Observation, ObservedFault, Observer, Random, Stream};

use self::disk::{Disk, LogFiles};
use self::expected::Expected;
use self::input::{Operation, node};
use self::setup::{Setup, named};
use crate::message::position;
use crate::number::Operations;
use crate::picture::{self, Scene};

/// The longest text of a state without a log, and what an operation may add. Few entries need a run
/// of their own, or a list of members.
const TEXT: (usize, usize) = (30_000, 5_000);

/// A node and what happens to it.
#[derive(Debug, Arbitrary)]
pub struct Run {
    setup: Setup,
    seed: u16,
    /// Whether the input ends each sync. Otherwise it ends at once.
    syncs_last: bool,
    operations: Operations<Operation>,
}

impl Scene for Run {
    fn header(&self) -> Option<Header> {
        let (config, members) = self.setup.config()?;
        let others = members.voters().filter(|voter| *voter != config.id());
        Some(Header::of_config(
            &config,
            [config.id()].into_iter().chain(others),
        ))
    }

    fn run<O: Observer>(&self, observer: O) -> Result<(), String> {
        let Some((config, members)) = self.setup.config() else {
            return Ok(());
        };
        let disk = self.setup.disk(&members);
        let (node, expected) = match restore(&config, &members, &disk, self.seed) {
            Ok(restored) => restored,
            Err(error) => {
                named(&error);
                return Ok(());
            }
        };
        let mut world = World {
            config,
            members,
            disk,
            syncs_last: self.syncs_last,
            node,
            expected,
            votes: BTreeMap::new(),
            now: Duration::ZERO,
            observer,
        };
        world.observe_state();
        for operation in &self.operations.0 {
            world.apply(*operation);
        }
        world.carry_out_all();
        let size = format!("{:?}", world.node.raft().state()).len();
        let most = TEXT.0 + TEXT.1 * self.operations.0.len();
        assert!(size < most, "the state takes {size} bytes");
        Ok(())
    }
}

type TestedNode = Engine<Random, Duration, u32>;

/// Restores the node and the state machine beside it.
fn restore(
    config: &Config,
    members: &Membership,
    disk: &Disk,
    seed: u16,
) -> Result<(TestedNode, Expected), RestoreError> {
    let random = || Random::new(seed.into(), Stream::Script);
    let config = config.clone();
    let members = members.clone();
    let expected = Expected::restore(config.clone(), members.clone(), disk, random())?;
    let node = match &disk.log {
        Some(log) => Engine::restore_with_log(config, disk.state, log.durable.found(), random())?,
        None => {
            let node = Engine::restore(config, members, disk.state, disk.last_log, random())?;
            Engine::without_log(node)
        }
    };
    Ok((node, expected))
}

struct World<O> {
    config: Config,
    members: Membership,
    disk: Disk,
    syncs_last: bool,
    node: TestedNode,
    expected: Expected,
    /// The candidate that this node voted for in each term.
    votes: BTreeMap<Term, NodeId>,
    now: Duration,
    observer: O,
}

impl<O: Observer> World<O> {
    fn apply(&mut self, operation: Operation) {
        let state = self.node.raft().state();
        match operation {
            Operation::Lead => self.lead(),
            Operation::CarryOut(most) => _ = (0..most).find_map(|_| self.next()),
            Operation::Wait => {
                let wait = self.carry_out_all();
                self.now += wait;
            }
            Operation::Oversleep(ms) => {
                self.carry_out_all();
                self.now += Duration::from_millis(ms.into());
            }
            Operation::Receive {
                from,
                term,
                number,
                fields,
            } => {
                let event = fields.event(state, from, term, number);
                self.step(event);
            }
            Operation::ReceiveLog {
                from,
                term,
                round,
                fields,
                torn,
            } => {
                let event = fields.event(state, from, term, round);
                self.receive(event, torn.0.is_some());
            }
            Operation::Fire { timer, number } => {
                let timer = Timer::ALL[usize::from(timer) % 3];
                if let Some(number) = number.0.or(self.node.raft().armed(timer)) {
                    self.step(Event::TimerFired { timer, number });
                }
            }
            Operation::Transfer { to, stopped } => {
                let to = to.map(|to| node(state, to));
                self.step(Event::TransferLeadership { to, stopped });
            }
            Operation::LogTail { term, index } => {
                self.disk.last_log = position((term % 4).into(), (index % 4).into());
                self.step(Event::LogTailMoved(self.disk.last_log));
            }
            Operation::Propose(count) => self.propose(count.0),
            Operation::ChangeMembers { kind, id, since } => {
                let event = input::change_members(state, kind, id, since);
                self.step(event);
            }
            Operation::Compact(place) => {
                let through = place.index(state);
                self.compact(through);
            }
            Operation::Snapshot {
                term,
                index,
                voters,
            } => {
                let event = input::snapshot(state, term, index, voters);
                self.take_snapshot(event);
            }
            Operation::Synced => self.synced(),
            Operation::Pause => self.step(Event::Pause),
            Operation::Resume => self.step(Event::Resume),
            Operation::Crash { seed } => self.crash(seed),
            Operation::RaiseTerm(term) => {
                let at_least = Term(term.near(state.current_term().0));
                self.step(Event::RaiseTerm { at_least });
            }
            Operation::LearnCommit {
                index,
                entry_term,
                term,
            } => self.step(input::committed(state, index, entry_term, term)),
        }
    }

    fn step(&mut self, event: Event) {
        self.observe(Observation::Event(&event));
        self.node.step(event.clone());
        self.expected.step(event);
        self.observe_state();
    }

    /// The election timeout passes, and all voters support the node. A follower needs two timers
    /// and two majorities.
    fn lead(&mut self) {
        for _ in 0..4 {
            let raft = self.node.raft();
            if let Some(message) = input::support(raft.state()) {
                let voters: Vec<NodeId> = raft.state().membership().voters().collect();
                for from in voters {
                    self.step(Event::Receive { from, message });
                }
            } else if let (Role::Follower(_), Some(number)) =
                (raft.state().role(), raft.armed(Timer::Election))
            {
                let timer = Timer::Election;
                self.step(Event::TimerFired { timer, number });
            }
        }
    }

    /// Steps a message with its entries. If some are missing, the message counts as lost.
    fn receive(&mut self, event: Event, torn: bool) {
        let Event::Receive { from, message } = event else {
            return;
        };
        let entries = match &message {
            Message::AppendEntries(request) => request.entries.count,
            _ => 0,
        };
        if torn && entries > 0 {
            assert!(self.node.receive(from, message, entries / 2).is_empty());
            return;
        }
        self.observe(Observation::Event(&event));
        self.node.receive(from, message, entries);
        self.expected.step(event);
        self.observe_state();
    }

    fn propose(&mut self, count: u32) {
        let event = Event::Propose { count };
        let refusal = self.expected.raft.proposal_refusal();
        match self.node.propose(count) {
            Ok(position) => {
                assert_eq!(refusal, None);
                self.observe(Observation::Event(&event));
                self.expected.step(event);
                assert_eq!(position, self.expected.raft.state().last_log());
                self.observe_state();
            }
            // Only a step shows that the log is full, and that step reports it.
            Err((reason, entries)) => {
                assert_eq!(
                    (reason, entries),
                    (refusal.unwrap_or(ProposalRefusal::LogFull), count)
                );
                if refusal.is_none() {
                    self.observe(Observation::Event(&event));
                    self.expected.step(event);
                    self.observe_state();
                }
            }
        }
    }

    /// Looks up the membership, notifies the node, then deletes the entries.
    fn compact(&mut self, through: LogIndex) {
        let state = self.node.raft().state();
        let members = state.members_at(through).cloned();
        self.step(Event::Compacted { through });
        if let (Some(log), Some(members)) = (&mut self.disk.log, members)
            && through <= self.expected.committed()
        {
            let term = log.durable.term_at(through).expect("a committed entry");
            log.compact(position(term.0, through.0), &members);
        }
    }

    fn take_snapshot(&mut self, event: Event) {
        if let (Event::SnapshotReceived { position, members }, Some(log)) =
            (&event, &mut self.disk.log)
        {
            // A driver keeps the snapshot that the node is about to install.
            if self.expected.installs() {
                return;
            }
            log.snapshot = Some((*position, (**members).clone()));
        }
        self.step(event);
    }

    fn synced(&mut self) {
        self.node.synced();
        if self.disk.log.as_mut().is_some_and(LogFiles::synced) {
            self.expected.synced();
        }
    }

    fn crash(&mut self, seed: u16) {
        self.observe(Observation::Fault(ObservedFault::Crash));
        self.now += Duration::from_millis(1);
        if let Some(log) = &mut self.disk.log {
            log.crash(seed.is_multiple_of(2));
        }
        let restored = restore(&self.config, &self.members, &self.disk, seed);
        (self.node, self.expected) = restored.expect("a node reads the state that it wrote");
        self.observe(Observation::Fault(ObservedFault::Restart));
        self.observe_state();
        let snapshot = self.disk.log.as_ref().and_then(|log| log.snapshot.clone());
        if let Some((position, members)) = snapshot {
            let members = Box::new(members);
            self.step(Event::SnapshotReceived { position, members });
        }
    }

    /// Executes all actions and returns how long to wait then.
    fn carry_out_all(&mut self) -> Duration {
        loop {
            if let Some(wait) = self.next() {
                return wait;
            }
        }
    }

    /// Executes the next action, or returns how long to wait.
    fn next(&mut self) -> Option<Duration> {
        let action = self.node.next_action(|| self.now);
        let next = action.unwrap_or_else(|| {
            if !self.node.is_stalled(self.now) {
                self.expire();
            }
            self.node.next(|| self.now)
        });
        let wait = match next {
            Next::CarryOut(action) => {
                self.expected.take(&action);
                self.observe(Observation::Action(&action));
                self.expected.carry_out(&action, self.now);
                self.carry_out(&action);
                None
            }
            Next::Write(append, entries) => {
                self.write(append, entries);
                None
            }
            Next::Sync => {
                self.disk.log.as_mut().expect("a log").begin_sync();
                self.expected.begin_sync();
                if !self.syncs_last {
                    self.synced();
                }
                None
            }
            Next::Wait(time) if self.node.is_stalled(self.now) => {
                assert_eq!(time, self.config.election_timeout());
                Some(time)
            }
            Next::Wait(time) => {
                self.expected.check_wait();
                let end = self.now + time;
                if let Some(due) = self.expected.timers.values().map(|(due, _)| *due).min() {
                    let late = end.checked_sub(due).expect("it wakes up too early");
                    assert!(
                        late <= Duration::from_millis(1),
                        "it wakes up {late:?} late"
                    );
                }
                Some(time)
            }
        };
        let node = &self.node;
        let expected = &self.expected;
        assert_eq!(node.raft().state(), expected.raft.state());
        assert_eq!(node.lease().valid_at(self.now), expected.lease_at(self.now));
        assert_eq!(node.lease().ends(), expected.lease_end);
        wait
    }

    /// The node serves due timers when no action is left. Some lead to no action.
    fn expire(&mut self) {
        while let Some(event) = self.expected.expire(self.now) {
            self.observe(Observation::Event(&event));
            let acts = self.expected.step(event);
            self.observe_state();
            if acts {
                return;
            }
        }
    }

    fn write(&mut self, append: Append, entries: u32) {
        let action = Action::Log(LogAction::Append(append));
        self.expected.take_write(append);
        self.observe(Observation::Action(&action));
        assert_eq!(entries, append.entries.count);
        self.disk.log.as_mut().expect("a log").write(&append);
    }

    fn carry_out(&mut self, action: &Action) {
        match *action {
            Action::Persist(state) => {
                assert!(state.current_term >= self.disk.state.current_term);
                self.disk.state = state;
            }
            Action::Send { to, message } => self.check_send(to, &message),
            Action::Leadership(Leadership::Gained { term, .. }) => {
                let vote = (self.disk.state.current_term, self.disk.state.voted_for);
                assert_eq!(vote, (term, Some(self.config.id())));
            }
            Action::Log(LogAction::InstallSnapshot { position }) => {
                self.disk.log.as_mut().expect("a log").install(position);
            }
            Action::Log(LogAction::Commit { through }) => {
                let log = &self.disk.log.as_ref().expect("a log").durable;
                assert_eq!(log.term_at(through.index), Some(through.term));
            }
            _ => {}
        }
    }

    /// An entry that was acknowledged survives a crash.
    fn check_matched(&self, result: AppendResult) {
        if let AppendResult::Matched { through } = result {
            let log = &self.disk.log.as_ref().expect("a log").durable;
            assert!(through <= log.last(), "{through:?} is not durable");
        }
    }

    /// "Updated on stable storage before responding to RPCs", and one vote in a term.
    fn check_send(&mut self, to: NodeId, message: &Message) {
        let id = self.config.id();
        let disk = self.disk.state;
        assert_ne!(to, id, "a message to itself");
        let (term, candidate) = match message {
            Message::RequestVote(request) => (request.term, id),
            Message::RequestVoteResponse(response) if response.vote_granted => (response.term, to),
            Message::RequestPreVote(_) => return,
            Message::AppendEntriesResponse(response) if response.term == disk.current_term => {
                return self.check_matched(response.result);
            }
            _ => {
                return assert!(
                    message.term() <= disk.current_term,
                    "the term is not durable"
                );
            }
        };
        let durable = (disk.current_term, disk.voted_for);
        assert_eq!(durable, (term, Some(candidate)), "the vote is not durable");
        let first = *self.votes.entry(term).or_insert(candidate);
        assert_eq!(first, candidate, "two votes in term {term}");
    }

    fn observe(&mut self, observation: Observation<'_>) {
        let time = picture::time(self.now);
        self.observer.observe(time, self.config.id(), observation);
    }

    fn observe_state(&mut self) {
        let time = picture::time(self.now);
        let state = Observation::State(self.expected.raft.state());
        self.observer.observe(time, self.config.id(), state);
    }
}
