//! Three nodes, each on its own thread, replicate a small map. The example kills the leader after each write, and shows that the next
//! leader has everything that was committed.
//!
//! `cargo run -p raft-core --example threads`
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "this is a driver"
)]

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread;
use std::time::Duration;

use boot_time::Instant;
use getrandom::SysRng;
use raft_core::{
    Action, Config, HardState, Leadership, LogAction, LogIndex, Membership, MemoryLog, Message,
    Next, Node, NodeId, Options,
};
use rand_core::UnwrapErr;

const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

/// A key and its new value.
type Command = (&'static str, u32);
/// The content of entries. A leader's no-op entry and membership changes have no command.
type Commands = Vec<Option<Command>>;
type Map = BTreeMap<&'static str, u32>;

enum Input {
    Message(NodeId, Message, Commands),
    Propose(Command),
    Kill,
}

/// What survives when the node is killed. A real driver writes `state` and `log` to files and syncs them.
struct Host {
    id: NodeId,
    state: HardState,
    log: MemoryLog<Command>,
    inbox: Receiver<Input>,
}

type Outboxes = BTreeMap<NodeId, Sender<Input>>;

/// Runs a node until it is killed. A leader reports its map whenever a majority acknowledges a round of heartbeats.
fn run(mut host: Host, outboxes: &Outboxes, leaders: &Sender<(NodeId, Map)>) -> Host {
    let config = Config::new(host.id, Options::default()).expect("the defaults are valid");
    let log = host.log.stored().expect("a node wrote this log");
    let mut node = Node::restore_with_log(config, host.state, log, UnwrapErr(SysRng))
        .expect("a node wrote this state");
    let (mut map, mut applied) = (Map::new(), LogIndex(0));
    loop {
        match node.next(Instant::now) {
            Next::CarryOut(Action::Persist(state)) => host.state = state,
            Next::Write(append, commands) => host.log.write(&append, commands),
            Next::Sync => node.synced(),
            Next::CarryOut(Action::Log(LogAction::Commit { through })) => {
                map.extend(host.log.commands(applied, through.index).copied());
                applied = through.index;
            }
            Next::CarryOut(Action::Send { to, message }) => {
                if let Some(commands) = host.log.read(&message) {
                    // A message to a killed node is lost.
                    let _ = outboxes[&to].send(Input::Message(host.id, message, commands));
                }
            }
            Next::CarryOut(Action::Leadership(Leadership::Confirmed { .. })) => {
                let _ = leaders.send((host.id, map.clone()));
            }
            Next::CarryOut(_) => {}
            Next::Wait(timeout) => match host.inbox.recv_timeout(timeout) {
                Ok(Input::Message(from, message, commands)) => {
                    node.receive(from, message, commands);
                }
                // Only the leader accepts proposals. The client in `main` retries until its write is applied.
                Ok(Input::Propose(command)) => drop(node.propose(vec![Some(command)])),
                Ok(Input::Kill) => return host,
                Err(_) => {}
            },
        }
    }
}

pub(crate) fn main() -> Result<(), Box<dyn Error>> {
    let (report_sender, leaders) = mpsc::channel();
    let (outboxes, inboxes): (Vec<_>, Vec<_>) = NODES.iter().map(|_| mpsc::channel()).unzip();
    let outboxes: Outboxes = NODES.into_iter().zip(outboxes).collect();
    let start = |host| {
        let (outboxes, report_sender) = (outboxes.clone(), report_sender.clone());
        thread::spawn(move || run(host, &outboxes, &report_sender))
    };
    let mut running = BTreeMap::new();
    for (id, inbox) in NODES.into_iter().zip(inboxes) {
        // Use `first_boot` only for a node's first start. A restart must use the stored state and log.
        let (state, log) = (
            HardState::first_boot(),
            MemoryLog::new(Membership::new(&NODES)?),
        );
        #[rustfmt::skip]
        running.insert(id, start(Host { id, state, log, inbox }));
    }

    let mut committed = Map::new();
    let mut killed: Option<Host> = None;
    for (key, value) in [("red", 1), ("green", 2), ("blue", 3)] {
        committed.insert(key, value);
        let leader = loop {
            let (leader, map) = leaders.recv_timeout(Duration::from_secs(60))?;
            if map == committed {
                break leader;
            }
            outboxes[&leader].send(Input::Propose((key, value)))?;
        };
        println!("node {leader} leads and has {committed:?}");
        if let Some(host) = killed.take() {
            println!("node {} restarts from its disk", host.id);
            running.insert(host.id, start(host));
        }
        outboxes[&leader].send(Input::Kill)?;
        let thread = running.remove(&leader).ok_or("the leader is not running")?;
        killed = Some(thread.join().map_err(|_| "a node panicked")?);
        println!("node {leader} is killed");
    }
    Ok(())
}
