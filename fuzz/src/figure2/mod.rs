//! Compares nodes that run plain Raft with a model of the paper's Figure 2. Both receive the same
//! events. They must send the same messages and reach the same state: terms, votes, leaders, logs
//! and committed entries.
//!
//! Each message may arrive at any time, repeatedly or never. Timers fire in any order. Nodes crash
//! after any of their actions, and a write may tear.
//!
//! The code and the model differ on purpose in four points:
//! - The code chooses other values of nextIndex, so it sends AppendEntries at other times. Each of
//!   these messages must be one that the model could send, and the follower's response must be the
//!   model's.
//! - A follower in the code remembers how far it has verified its log against this leader's. It may
//!   acknowledge a later entry than the last one in the request, and may know of more committed
//!   entries. All of them must be the leader's.
//! - A follower does not respond to a message that only advances its commit index.
//! - A leader steps down if no majority acknowledges its entries.

mod compare;
mod model;

use core::time::Duration;
use std::collections::BTreeMap;

use arbitrary::Arbitrary;
use raft_core::config::Protocol;
use raft_core::log::{Entries, LogAction, StoredLog};
use raft_core::message::AppendResult;
use raft_core::{
    Action, Actions, Config, Event, HardState, Leadership, LogIndex, Membership, Message, NodeId,
    Options, Raft, Term, Timer,
};

use raft_driver_sim::timeline::Header;
use raft_driver_sim::{Observation, ObservedFault, Observer, Random, Stream};

use self::model::{Entry, Id, Is, Rpc, Server};
use crate::number::{Operations, Rare};
use crate::picture::{self, Scene};

/// The time between two events in a picture. Otherwise this target has no time.
const EVENT_INTERVAL: Duration = Duration::from_millis(1);

/// The size of a cluster, and what happens to it.
#[derive(Debug, Arbitrary)]
pub struct Run {
    nodes: u8,
    /// The maximum number of unacknowledged entries in flight to a follower.
    window: u8,
    operations: Operations<Operation>,
}

#[derive(Clone, Copy, Debug, Arbitrary)]
enum Operation {
    /// The next messages arrive in order. After the last one the receiver may crash.
    Next { count: u8, crash: Rare<u8> },
    /// An earlier message arrives, counted from the latest.
    Deliver { age: u16, crash: Rare<u8> },
    Fire {
        node: u8,
        timer: u8,
        crash: Rare<u8>,
    },
    /// A client asks a node, which names the leader.
    Propose {
        node: u8,
        count: u8,
        crash: Rare<u8>,
    },
}

/// A node and its model.
struct Pair {
    raft: Raft<Random>,
    disk: Disk,
    model: Server,
}

struct Disk {
    state: HardState,
    log: Vec<Entry>,
}

/// A message and the entries that accompany it.
struct Sent {
    from: Id,
    to: Id,
    message: Message,
    entries: Vec<Entry>,
}

struct Cluster<O> {
    pairs: Vec<Pair>,
    options: Options,
    sent: Vec<Sent>,
    /// How many of `sent` arrived in order.
    arrived: usize,
    /// The leader of each term, and its log.
    leaders: BTreeMap<u64, (Id, Vec<Entry>)>,
    /// All committed entries.
    committed: Vec<Entry>,
    /// For each term, the longest prefix that a node in that term has committed.
    commits: BTreeMap<u64, usize>,
    commands: u64,
    now: Duration,
    observer: O,
}

impl Run {
    fn nodes(&self) -> u64 {
        u64::from(self.nodes % 5) + 1
    }

    fn options(&self) -> Options {
        Options {
            protocol: Protocol::Plain,
            window: u32::from(self.window % 8) + 1,
            ..Options::default()
        }
    }
}

impl Scene for Run {
    fn header(&self) -> Option<Header> {
        let members = members(self.nodes());
        Some(Header::of_config(
            &config(1, self.options()),
            members.voters(),
        ))
    }

    fn run<O: Observer>(&self, observer: O) -> Result<(), String> {
        let mut cluster = Cluster::new(self.nodes(), self.options(), observer);
        for operation in &self.operations.0 {
            cluster.apply(*operation);
        }
        Ok(())
    }
}

impl<O: Observer> Cluster<O> {
    fn new(nodes: u64, options: Options, observer: O) -> Self {
        let pair = |id| {
            let disk = Disk {
                state: HardState::first_boot(),
                log: Vec::new(),
            };
            let (raft, _) = restore(id, nodes, options, &disk);
            let model = Server::new(id, nodes);
            Pair { raft, disk, model }
        };
        let mut cluster = Cluster {
            pairs: (1..=nodes).map(pair).collect(),
            options,
            sent: Vec::new(),
            arrived: 0,
            leaders: BTreeMap::new(),
            committed: Vec::new(),
            commits: BTreeMap::new(),
            commands: 0,
            now: Duration::ZERO,
            observer,
        };
        for index in 0..cluster.pairs.len() {
            cluster.observe_state(index);
        }
        cluster
    }

    fn observe(&mut self, index: usize, observation: Observation<'_>) {
        let id = NodeId(self.pairs[index].model.id);
        self.observer
            .observe(picture::time(self.now), id, observation);
    }

    fn observe_state(&mut self, index: usize) {
        let Pair { raft, model, .. } = &self.pairs[index];
        let state = Observation::State(raft.state());
        self.observer
            .observe(picture::time(self.now), NodeId(model.id), state);
    }

    fn restart(&mut self, index: usize) {
        self.now += EVENT_INTERVAL / 4;
        self.observe(index, Observation::Fault(ObservedFault::Crash));
        self.pairs[index].restart(self.options);
        self.now += EVENT_INTERVAL / 4;
        self.observe(index, Observation::Fault(ObservedFault::Restart));
        self.observe_state(index);
        self.pairs[index].compare_states(&"a restart");
    }

    fn apply(&mut self, operation: Operation) {
        let nodes = self.pairs.len();
        let place = |node: u8| usize::from(node) % nodes;
        match operation {
            Operation::Next { count, crash } => {
                for left in (0..=count % 16).rev() {
                    if self.arrived < self.sent.len() {
                        self.arrived += 1;
                        self.deliver(self.arrived - 1, Rare(crash.0.filter(|_| left == 0)));
                    }
                }
            }
            Operation::Deliver { age, crash } => {
                let count = self.sent.len();
                if count > 0 {
                    self.deliver(count - 1 - usize::from(age) % count, crash);
                }
            }
            Operation::Fire { node, timer, crash } => {
                let index = place(node);
                let raft = &self.pairs[index].raft;
                let armed = Timer::ALL
                    .into_iter()
                    .filter(|timer| raft.armed(*timer).is_some());
                let armed: Vec<Timer> = armed.collect();
                let timer = armed[usize::from(timer) % armed.len()];
                if let Some(number) = raft.armed(timer) {
                    self.step(index, Event::TimerFired { timer, number }, &[], crash);
                }
            }
            Operation::Propose { node, count, crash } => {
                let leader = self.pairs[place(node)].raft.state().leader();
                let index = leader.map_or(place(node), |id| id.0 as usize - 1);
                let count = count % 4;
                let term = self.pairs[index].model.current_term;
                let first = self.commands + 1;
                self.commands += u64::from(count);
                let entry = |command| Entry { term, command };
                let entries: Vec<Entry> = (first..=self.commands).map(entry).collect();
                let count = count.into();
                self.step(index, Event::Propose { count }, &entries, crash);
            }
        }
    }

    fn deliver(&mut self, place: usize, crash: Rare<u8>) {
        let Sent {
            from,
            to,
            message,
            ref entries,
        } = self.sent[place];
        let event = Event::Receive {
            from: NodeId(from),
            message,
        };
        let entries = entries.clone();
        self.step(to as usize - 1, event, &entries, crash);
    }

    /// Steps the node and its model with an event and compares them. Then the node may crash.
    fn step(&mut self, index: usize, event: Event, entries: &[Entry], crash: Rare<u8>) {
        self.now += EVENT_INTERVAL;
        self.observe(index, Observation::Event(&event));
        let actions = self.pairs[index].raft.step(event.clone());
        let crash = crash.0;
        let carried_out = crash.map_or(usize::MAX, |actions| usize::from(actions % 8));
        self.observe_state(index);
        for action in actions.iter().take(carried_out) {
            self.observe(index, Observation::Action(action));
        }
        let pair = &mut self.pairs[index];
        let expected = pair.step_model(&event, entries, &actions);
        pair.compare(&event, &actions, &expected);
        self.note_leader(index);
        for action in actions.iter().take(carried_out) {
            self.carry_out(index, action);
        }
        if let Some(Action::Log(LogAction::Append(append))) = actions.get(carried_out) {
            // Some of the entries reach the disk.
            let torn = append.entries.count * u32::from(crash.unwrap_or(0) / 8) / 32;
            self.pairs[index].write(append, torn);
        }
        if crash.is_some() {
            self.restart(index);
        } else {
            self.check_applied(index);
        }
    }

    fn carry_out(&mut self, index: usize, action: &Action) {
        let pair = &mut self.pairs[index];
        match *action {
            Action::Persist(state) => pair.disk.state = state,
            Action::Log(LogAction::Append(append)) => pair.write(&append, append.entries.count),
            Action::Log(LogAction::Commit { through }) => {
                let committed = pair.disk.log.get(..through.index.0 as usize);
                let committed = committed.expect("a committed entry is not on the disk");
                // "No other server will ever apply a different log entry for the same index."
                let known = committed.len().min(self.committed.len());
                assert!(committed[..known] == self.committed[..known]);
                self.committed.extend_from_slice(&committed[known..]);
                let longest = self.commits.entry(pair.model.current_term).or_default();
                *longest = committed.len().max(*longest);
                self.check_leader_completeness();
            }
            Action::Send { to, message } => self.send(index, to.0, message),
            Action::Leadership(Leadership::Gained { term, .. }) => {
                let id = pair.model.id;
                let log = pair.model.log.clone();
                let earlier = self.leaders.insert(term.0, (id, log));
                assert_eq!(earlier, None, "two leaders in term {term}");
                self.check_leader_completeness();
            }
            _ => {}
        }
    }

    /// "If a log entry is committed in a given term, then that entry will be present in the logs of
    /// the leaders for all higher-numbered terms." A late vote can still elect the leader of a
    /// lower term, which need not have it.
    fn check_leader_completeness(&self) {
        for (term, (id, log)) in &self.leaders {
            let lengths = self.commits.range(..term).map(|(_, length)| *length);
            let committed = &self.committed[..lengths.max().unwrap_or(0)];
            assert!(log.starts_with(committed), "{id} is missing an entry");
        }
    }

    fn send(&mut self, index: usize, to: Id, message: Message) {
        let Pair { model, disk, .. } = &self.pairs[index];
        let durable = (
            disk.state.current_term.0,
            disk.state.voted_for.map(|id| id.0),
        );
        // "Updated on stable storage before responding to RPCs."
        assert_eq!(durable, (model.current_term, model.voted_for));
        let entries = entries_of(model, &message);
        if let Message::AppendEntriesResponse(response) = &message
            && let AppendResult::Matched { through } = response.result
        {
            assert!(disk.log == model.log, "the log is not durable");
            let (_, leaders) = &self.leaders[&response.term.0];
            let through = through.0 as usize;
            let equal =
                through <= leaders.len() && model.log.get(..through) == leaders.get(..through);
            assert!(equal, "entry {through} is not the leader's");
        }
        self.sent.push(Sent {
            from: model.id,
            to,
            message,
            entries,
        });
    }

    /// Remembers the log of a leader, which only appends.
    fn note_leader(&mut self, index: usize) {
        let model = &self.pairs[index].model;
        if model.is == Is::Leader
            && let Some((id, log)) = self.leaders.get_mut(&model.current_term)
            && *id == model.id
        {
            assert!(model.log.starts_with(log));
            log.extend_from_slice(&model.log[log.len()..]);
        }
    }

    /// After all actions, the disk holds the model's state, and the model applies what is
    /// committed.
    fn check_applied(&mut self, index: usize) {
        let Pair { disk, model, .. } = &mut self.pairs[index];
        let state = (
            disk.state.current_term.0,
            disk.state.voted_for.map(|id| id.0),
        );
        assert_eq!(state, (model.current_term, model.voted_for));
        assert!(disk.log == model.log, "another log than in Figure 2");
        while let Some((index, entry)) = model.apply() {
            assert_eq!(self.committed.get(index as usize - 1), Some(&entry));
        }
    }
}

fn config(id: Id, options: Options) -> Config {
    Config::new(NodeId(id), options).expect("valid options")
}

fn members(nodes: u64) -> Membership {
    let voters: Vec<NodeId> = (1..=nodes).map(NodeId).collect();
    Membership::new(&voters).expect("five voters at most")
}

fn restore(id: Id, nodes: u64, options: Options, disk: &Disk) -> (Raft<Random>, Actions) {
    let mut log = StoredLog::new(members(nodes));
    for entry in &disk.log {
        let term = Term(entry.term);
        let count = 1;
        let read = log.append(Entries { term, count }, None);
        read.expect("a node reads the log that it wrote");
    }
    let random = Random::new(id, Stream::Script);
    Raft::restore_with_log(config(id, options), disk.state, log, random)
        .expect("a node reads the state that it wrote")
}

/// The entries beside a message of this server.
fn entries_of(model: &Server, message: &Message) -> Vec<Entry> {
    let Message::AppendEntries(request) = message else {
        return Vec::new();
    };
    let first = request.prev_log.index.0 as usize;
    let entries = model.log.get(first..first + request.entries.count as usize);
    let entries = entries.expect("a leader has the entries that it sends");
    let same_term = |entry: &Entry| entry.term == request.entries.term.0;
    assert!(entries.iter().all(same_term), "another term: {request:?}");
    entries.to_vec()
}

/// Translates a message to the RPC of Figure 2.
fn translate(message: &Message, entries: &[Entry]) -> Option<Rpc> {
    match *message {
        Message::RequestVote(request) => Some(Rpc::RequestVote {
            term: request.term.0,
            last_log_index: request.last_log.index.0,
            last_log_term: request.last_log.term.0,
        }),
        Message::RequestVoteResponse(response) => Some(Rpc::RequestVoteResult {
            term: response.term.0,
            vote_granted: response.vote_granted,
        }),
        Message::Heartbeat(request) => Some(Rpc::Heartbeat {
            term: request.term.0,
        }),
        Message::HeartbeatResponse(response) => Some(Rpc::HeartbeatResult {
            term: response.term.0,
        }),
        Message::AppendEntries(request) => Some(Rpc::AppendEntries {
            term: request.term.0,
            prev_log_index: request.prev_log.index.0,
            prev_log_term: request.prev_log.term.0,
            entries: entries.to_vec(),
            leader_commit: request.leader_commit.0,
        }),
        Message::AppendEntriesResponse(response) => {
            let (success, through) = match response.result {
                AppendResult::Matched { through } => (true, through),
                AppendResult::Refused { .. } | AppendResult::NoBase => (false, LogIndex(0)),
            };
            Some(Rpc::AppendEntriesResult {
                term: response.term.0,
                success,
                match_index: through.0,
            })
        }
        Message::RequestPreVote(_)
        | Message::RequestPreVoteResponse(_)
        | Message::TimeoutNow(_) => None,
    }
}
