//! Membership changes and snapshots: a cluster grows from one node to three, and then the first node is killed. The new nodes start from a
//! snapshot, because the first log entries have been compacted.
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

pub(crate) const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

type Commands = Vec<Option<u32>>;

/// The snapshots that were passed to the node with `Event::SnapshotReceived`, and that it may still install.
pub(crate) type Received = BTreeMap<LogPosition, (State, Membership)>;

/// The state machine: a set of numbers. A command adds one.
#[derive(Clone, Default)]
pub(crate) struct State {
    pub(crate) applied: LogPosition,
    pub(crate) numbers: BTreeSet<u32>,
}

#[derive(Clone)]
pub(crate) enum Input {
    Message(NodeId, Message, Commands),
    FetchSnapshot(NodeId),
    Snapshot(State, Membership),
    Propose(Commands),
    Change(Change),
    Kill,
}

/// A node's storage and network. This example keeps everything in memory, whereas a real driver must make its state, log and snapshots
/// durable.
pub(crate) struct Host {
    pub(crate) id: NodeId,
    pub(crate) log: MemoryLog<u32>,
    pub(crate) state: State,
    /// The latest snapshot: the state and the membership as of its last entry. `None` until the node has joined.
    pub(crate) snapshot: Option<(State, Membership)>,
    pub(crate) outboxes: BTreeMap<NodeId, Sender<Input>>,
}

impl Host {
    fn send(&self, to: NodeId, input: Input) {
        // A message to a killed node is lost.
        let _ = self.outboxes[&to].send(input);
    }

    pub(crate) fn carry_out(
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
                // Take a snapshot and compact the log. With a larger state, do this less often.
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
                // Look the snapshot up by position. Older or newer ones may have arrived since the node chose this one.
                let (state, members) = received
                    .remove(&position)
                    .expect("the snapshot was received");
                self.snapshot = Some((state.clone(), members.clone()));
                self.log = MemoryLog::behind(position, members);
                self.state = state;
            }
            // `Node` returns appends as `Next::Write` instead, together with their commands.
            LogAction::Append(_) => {}
        }
        received.retain(|position, _| *position > self.state.applied);
    }

    /// Runs the node until it is killed. A leader reports its state whenever a majority acknowledges a round of heartbeats.
    fn run(mut self, inbox: &Receiver<Input>, reports: &Sender<(NodeId, State, Membership)>) {
        let config = Config::new(self.id, Options::default()).expect("the defaults are valid");
        let log = self.log.stored().expect("an empty log is valid");
        let state = HardState::first_boot();
        let mut node = Node::restore_with_log(config, state, log, UnwrapErr(SysRng))
            .expect("the initial state is valid");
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
    let (report_sender, reports) = mpsc::channel();
    let (outboxes, inboxes): (Vec<_>, Vec<_>) = NODES.iter().map(|_| mpsc::channel()).unzip();
    let outboxes: BTreeMap<_, _> = NODES.into_iter().zip(outboxes).collect();
    for (id, inbox) in NODES.into_iter().zip(inboxes) {
        // The first node bootstraps the cluster alone, and the others join it.
        let members = Membership::new(&NODES[..1])?;
        let bootstraps = id == NODES[0];
        let log = if bootstraps {
            MemoryLog::new(members.clone())
        } else {
            MemoryLog::joining()
        };
        let host = Host {
            id,
            log,
            state: State::default(),
            snapshot: bootstraps.then(|| (State::default(), members)),
            outboxes: outboxes.clone(),
        };
        let report_sender = report_sender.clone();
        thread::spawn(move || host.run(&inbox, &report_sender));
    }

    // Sends `input` to the leader repeatedly, until it reports this many numbers and a membership that satisfies `done`.
    let retry_until = |input: Input, numbers: usize, done: &dyn Fn(&Membership) -> bool| loop {
        let (leader, state, members) = reports.recv_timeout(Duration::from_secs(60))?;
        if state.numbers.len() == numbers && done(&members) {
            let voters: Vec<u64> = members.voters().map(|id| id.0).collect();
            println!("node {leader} leads {voters:?} and has {numbers} numbers");
            return Ok::<_, Box<dyn Error>>(());
        }
        outboxes[&leader].send(input.clone())?;
    };
    retry_until(Input::Propose((1..=100).map(Some).collect()), 100, &|_| {
        true
    })?;
    for id in [NodeId(2), NodeId(3)] {
        let (join, promote) = (Change::AddLearner(id), Change::Promote(id));
        retry_until(Input::Change(join), 100, &|members| {
            members.iter().any(|it| it == id)
        })?;
        // The leader refuses the promotion until the learner has caught up.
        retry_until(Input::Change(promote), 100, &|members| {
            members.voters().any(|it| it == id)
        })?;
    }
    outboxes[&NodeId(1)].send(Input::Kill)?;
    println!("node 1 is killed");
    retry_until(Input::Propose(vec![Some(101)]), 101, &|_| true)
}
