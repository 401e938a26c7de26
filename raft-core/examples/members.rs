//! A cluster grows from one node to three, and the first node dies. The new nodes begin with a snapshot, because the log no
//! longer has the first entries.
//!
//! `cargo run -p raft-core --example members`
#![allow(clippy::disallowed_methods, reason = "this is a driver")]

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread;
use std::time::Duration;

use boot_time::Instant;
use getrandom::SysRng;
use raft_core::{
    Action, Change, Config, Event, HardState, Leadership, LogAction, LogPosition, Membership,
    MemoryLog, Message, Next, Node, NodeId, Options,
};
use rand_core::{Rng, UnwrapErr};

const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

type Commands = Vec<Option<u32>>;

/// The snapshots that the node was told of, and may still install.
type Received = BTreeMap<LogPosition, (State, Membership)>;

/// The state machine: a set of numbers. A command adds one.
#[derive(Clone, Default)]
struct State {
    applied: LogPosition,
    numbers: BTreeSet<u32>,
}

#[derive(Clone)]
enum Input {
    Message(NodeId, Message, Commands),
    FetchSnapshot(NodeId),
    Snapshot(State, Membership),
    Propose(Commands),
    Change(Change),
    Kill,
}

/// A node with everything that it keeps in memory. `examples/tokio.rs` keeps its log in a file.
struct Host {
    id: NodeId,
    log: MemoryLog<u32>,
    state: State,
    /// The state as of an entry, and the members as of this entry. None until the node has joined.
    snapshot: Option<(State, Membership)>,
    outboxes: BTreeMap<NodeId, Sender<Input>>,
}

impl Host {
    fn send(&self, to: NodeId, input: Input) {
        // A message to a killed node is lost.
        let _ = self.outboxes[&to].send(input);
    }

    fn carry_out(
        &mut self,
        change: LogAction,
        node: &mut Node<impl Rng, Instant, Commands>,
        received: &mut Received,
    ) {
        match change {
            LogAction::Commit { through } => {
                let commands = self.log.commands(self.state.applied.index, through.index);
                self.state.numbers.extend(commands);
                self.state.applied = through;
                let members = node.raft().state().members_at(through.index).cloned();
                // A larger state deserves a longer log.
                if let Some(members) = members.filter(|_| self.log.entries().count() > 10) {
                    self.snapshot = Some((self.state.clone(), members.clone()));
                    let through = through.index;
                    node.step(Event::Compacted { through });
                    self.log.delete(self.state.applied, members);
                }
            }
            LogAction::FetchSnapshot { from, .. } => {
                self.send(from, Input::FetchSnapshot(self.id));
            }
            LogAction::InstallSnapshot { position } => {
                // Not the latest to arrive: others, older or newer, may have come since the node chose this one.
                let (state, members) = received.remove(&position).expect("it was received");
                self.snapshot = Some((state.clone(), members.clone()));
                self.log = MemoryLog::behind(position, members);
                self.state = state;
            }
            // `Next::Write` has it, with the commands.
            LogAction::Append(_) => {}
        }
        received.retain(|position, _| *position > self.state.applied);
    }

    /// Runs the node until it is killed. A leader reports with each round of heartbeats.
    fn run(mut self, inbox: &Receiver<Input>, reports: &Sender<(NodeId, State, Membership)>) {
        let config = Config::new(self.id, Options::default()).expect("the defaults are valid");
        let log = self.log.stored().expect("it is empty");
        let state = HardState::first_boot();
        let mut node = Node::restore_with_log(config, state, log, UnwrapErr(SysRng))
            .expect("nothing is stored");
        let mut received = Received::new();
        loop {
            match node.next(Instant::now) {
                Next::Write(append, commands) => self.log.write(&append, commands),
                Next::Sync => node.synced(),
                Next::CarryOut(Action::Log(change)) => {
                    self.carry_out(change, &mut node, &mut received)
                }
                Next::CarryOut(Action::Send { to, message }) => {
                    if let Some(commands) = self.log.read(&message) {
                        self.send(to, Input::Message(self.id, message, commands));
                    }
                }
                Next::CarryOut(Action::Leadership(Leadership::Confirmed { .. })) => {
                    let members = node.raft().state().membership().clone();
                    let _ = reports.send((self.id, self.state.clone(), members));
                }
                Next::CarryOut(_) => {}
                Next::Wait(timeout) => match inbox.recv_timeout(timeout) {
                    Ok(Input::Message(from, message, commands)) => {
                        node.receive(from, message, commands);
                    }
                    Ok(Input::FetchSnapshot(to)) => {
                        if let Some((state, members)) = self.snapshot.clone() {
                            self.send(to, Input::Snapshot(state, members));
                        }
                    }
                    Ok(Input::Snapshot(state, members)) => {
                        let position = state.applied;
                        received.insert(position, (state, members.clone()));
                        let members = Box::new(members);
                        node.step(Event::SnapshotReceived { position, members });
                    }
                    Ok(Input::Propose(commands)) => drop(node.propose(commands)),
                    Ok(Input::Change(change)) => {
                        let since = None;
                        node.step(Event::ChangeMembers { change, since });
                    }
                    Ok(Input::Kill) => return,
                    Err(_) => {}
                },
            }
        }
    }
}

pub(crate) fn main() -> Result<(), Box<dyn Error>> {
    let (announce, reports) = mpsc::channel();
    let (outboxes, inboxes): (Vec<_>, Vec<_>) = NODES.iter().map(|_| mpsc::channel()).unzip();
    let outboxes: BTreeMap<_, _> = NODES.into_iter().zip(outboxes).collect();
    for (id, inbox) in NODES.into_iter().zip(inboxes) {
        // The first node founds the cluster alone.
        let members = Membership::new(&NODES[..1])?;
        let founds = id == NODES[0];
        let log = if founds {
            MemoryLog::new(members.clone())
        } else {
            MemoryLog::joining()
        };
        let host = Host {
            id,
            log,
            state: State::default(),
            snapshot: founds.then(|| (State::default(), members)),
            outboxes: outboxes.clone(),
        };
        let announce = announce.clone();
        thread::spawn(move || host.run(&inbox, &announce));
    }

    // Asks the leader until it has this many numbers, and this member or voter.
    let ask = |input: Input, numbers: usize, done: &dyn Fn(&Membership) -> bool| loop {
        let (leader, state, members) = reports.recv_timeout(Duration::from_secs(60))?;
        if state.numbers.len() == numbers && done(&members) {
            let voters: Vec<u64> = members.voters().map(|id| id.0).collect();
            println!("node {leader} leads {voters:?} and has {numbers} numbers");
            return Ok::<_, Box<dyn Error>>(());
        }
        outboxes[&leader].send(input.clone())?;
    };
    ask(Input::Propose((1..=100).map(Some).collect()), 100, &|_| {
        true
    })?;
    for id in [NodeId(2), NodeId(3)] {
        let (join, promote) = (Change::AddLearner(id), Change::Promote(id));
        ask(Input::Change(join), 100, &|members| {
            members.iter().any(|it| it == id)
        })?;
        // Refused until the learner has caught up.
        ask(Input::Change(promote), 100, &|members| {
            members.voters().any(|it| it == id)
        })?;
    }
    outboxes[&NodeId(1)].send(Input::Kill)?;
    println!("node 1 is killed");
    ask(Input::Propose(vec![Some(101)]), 101, &|_| true)
}

#[test]
fn snapshots_that_arrive_together_are_installed_by_their_position() {
    use raft_core::{LogIndex, Term};
    for order in [[120, 100], [100, 120]] {
        let (id, members) = (NODES[1], Membership::new(&NODES).unwrap());
        let mut host = Host {
            id,
            log: MemoryLog::new(members.clone()),
            state: State::default(),
            snapshot: None,
            outboxes: BTreeMap::new(),
        };
        let (config, log) = (
            Config::new(id, Options::default()).unwrap(),
            host.log.stored().unwrap(),
        );
        let mut node =
            Node::restore_with_log(config, HardState::first_boot(), log, UnwrapErr(SysRng))
                .unwrap();
        let mut received = Received::new();
        for last in order {
            let position = LogPosition {
                term: Term(1),
                index: LogIndex(last.into()),
            };
            let state = State {
                applied: position,
                numbers: (1..=last).collect(),
            };
            received.insert(position, (state, members.clone()));
            let members = Box::new(members.clone());
            node.step(Event::SnapshotReceived { position, members });
        }
        loop {
            match node.next(Instant::now) {
                Next::CarryOut(Action::Log(change)) => {
                    host.carry_out(change, &mut node, &mut received)
                }
                Next::Wait(_) => break,
                _ => {}
            }
            assert_eq!(host.state.applied, host.log.base());
        }
        assert_eq!((host.state.numbers.len(), received.len()), (120, 0));
    }
}
