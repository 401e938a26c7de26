//! A complete driver for leader election: the bare `step`, a mio socket, and a state file.
//!
//! Run `cargo run --example udp -- 1` in one terminal, and the same with 2 and 3 in two others.
//! Kill the leader, and the others elect a new one. Start it again, and it follows. Node N listens
//! on port 7440 + N of 127.0.0.1, and keeps its state in the directory `udp-PORT`. To use other
//! ports, pass another base than 7440 as a second argument.
//!
//! A real driver adds:
//!
//! - **Authentication.** This one trusts the source address of a datagram, so anyone who can forge
//!   it can vote, and even random bytes from a peer's port may pass for a message. Keep it on
//!   loopback.
//! - **An explicit first start.** This one takes a missing directory for a first start. But a node
//!   that has lost its directory has forgotten its vote, and could vote twice in a term. So delete
//!   the directories only all together, while all nodes are stopped.
//! - **A `Lease`**, if the leader does any work, because a partitioned leader learns late that it
//!   was replaced.
//! - **A log**, to replicate commands. `threads.rs` shows one.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "this is a driver"
)]

use std::error::Error;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use boot_time::Instant; // Unlike std's, it keeps counting while Linux is suspended.
use mio::{Events, Interest, Poll, Token, net::UdpSocket};
use raft_core::{Action, Config, Deadlines, Event, HardState, Leadership, LogPosition};
use raft_core::{Membership, NodeId, Options, Raft, Report, TransitionReason, wire};

/// The size of the cluster. After you change it, stop all nodes and delete their directories.
const NODES: u16 = 3;

pub(crate) fn main() {
    if let Err(error) = run() {
        eprintln!("error: {error}");
        std::process::exit(1);
    }
}

fn run() -> Result<(), Box<dyn Error>> {
    let usage = format!("usage: udp ID [BASE_PORT], where ID is from 1 to {NODES}");
    let (id, base) = arguments().ok_or(usage)?;
    let ids = Vec::from_iter((1..=NODES).map(|id| NodeId(id.into())));
    let address = |id: NodeId| SocketAddr::from(([127, 0, 0, 1], base + id.0 as u16));

    // The socket comes first, because its port also keeps a second process out of the directory.
    let own = address(id);
    let mut socket =
        UdpSocket::bind(own).map_err(|error| format!("cannot listen on {own}: {error}"))?;
    let mut poll = Poll::new()?;
    let mut ready = Events::with_capacity(1);
    let registry = poll.registry();
    registry.register(&mut socket, Token(0), Interest::READABLE)?;
    let dir = PathBuf::from(format!("udp-{}", own.port()));
    let state = load(&dir).map_err(|error| format!("cannot use {}: {error}", dir.display()))?;
    println!("node {id} starts in term {}", state.current_term);

    let (mut raft, mut actions) = Raft::restore(
        Config::new(id, Options::default())?,
        Membership::new(&ids)?,
        state,
        LogPosition::default(),
        rand_core::UnwrapErr(getrandom::SysRng),
    )?;
    let mut timers = Deadlines::new();
    let mut datagram = [0; 65_536];
    loop {
        // Execute the actions in order. If a write fails, the process exits before it can send a
        // vote that is not on disk.
        for action in actions {
            match action {
                Action::Persist(state) => save(&dir, &state)?,
                Action::Send { to, message } => {
                    // A failed send is a lost message, which Raft tolerates.
                    let mut buffer = [0; wire::MAX_LEN];
                    let _ = socket.send_to(wire::encode(&message, &mut buffer), address(to));
                }
                Action::Timer(timer) => timers.carry_out(&timer, Instant::now()),
                Action::Leadership(_) | Action::Report(_) => announce(id, action),
                Action::Log(_) => unreachable!("a node from `Raft::restore` has no log"),
            }
        }

        // Wait for the next event. Timers come first, so that a flood of datagrams cannot stop the
        // heartbeats.
        let event = loop {
            let now = Instant::now();
            if let Some(event) = timers.expire(now) {
                break event;
            }
            let result = match socket.recv_from(&mut datagram) {
                Ok((length, source)) => {
                    let from = ids.iter().find(|id| address(**id) == source);
                    match (from, wire::decode(&datagram[..length])) {
                        (Some(&from), Ok(message)) => break Event::Receive { from, message },
                        _ => continue, // Drop it: the sender is unknown, or it is not a message.
                    }
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    poll.poll(&mut ready, timers.earliest().map(|due| due - now))
                }
                Err(error) => Err(error),
            };
            // Windows reports a reset when an earlier datagram went to a node that is down.
            match result.as_ref().map_err(io::Error::kind) {
                Err(ErrorKind::Interrupted | ErrorKind::ConnectionReset) => {}
                _ => result?,
            }
        };
        actions = raft.step(event);
    }
}

/// Prints the changes of leadership.
fn announce(id: NodeId, action: Action) {
    match action {
        Action::Leadership(Leadership::Gained { term, .. }) => {
            println!("node {id} leads in term {term}");
        }
        Action::Leadership(Leadership::Lost { .. }) => println!("node {id} steps down"),
        Action::Report(Report::Transition {
            reason: TransitionReason::Heartbeat,
            leader: Some(leader),
            term,
            ..
        }) => println!("node {id} follows node {leader} in term {term}"),
        _ => {}
    }
}

/// The id of this node and the base port, if both are valid.
fn arguments() -> Option<(NodeId, u16)> {
    let mut numbers = std::env::args()
        .skip(1)
        .map(|argument| argument.parse::<u16>().ok());
    let id = numbers.next()?.filter(|id| (1..=NODES).contains(id))?;
    let base = numbers.next().unwrap_or(Some(7440))?;
    base.checked_add(NODES).map(|_| (NodeId(id.into()), base))
}

/// Reads the stored state, or creates the directory. If the directory exists, a missing or damaged
/// file is an error.
fn load(dir: &Path) -> Result<HardState, Box<dyn Error>> {
    let state = match fs::create_dir(dir) {
        Ok(()) => HardState::first_boot(),
        Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error.into()),
        Err(_) => {
            let remedy =
                "This node may have voted, so stop all nodes and delete all their directories";
            let file = fs::read(dir.join("state"));
            let file =
                file.map_err(|error| format!("its state is unreadable: {error}. {remedy}"))?;
            match file.split_last_chunk() {
                Some((bytes @ [_, ..], sum)) if *sum == checksum(bytes) => {
                    postcard::from_bytes(bytes)?
                }
                _ => return Err(format!("its state is damaged. {remedy}").into()),
            }
        }
    };
    // A restart needs these syncs too, because a killed process may have left its last writes only
    // in the page cache.
    save(dir, &state)?;
    sync_directory(Path::new("."))?;
    Ok(state)
}

/// Makes the state durable. A crash at any point leaves either the old file or the new one.
fn save(dir: &Path, state: &HardState) -> Result<(), Box<dyn Error>> {
    let mut buffer = [0; 64];
    let bytes = &*postcard::to_slice(state, &mut buffer)?;
    let mut file = File::create(dir.join("state.new"))?;
    file.write_all(&[bytes, &checksum(bytes)].concat())?;
    file.sync_all()?;
    fs::rename(dir.join("state.new"), dir.join("state"))?;
    Ok(sync_directory(dir)?)
}

fn checksum(bytes: &[u8]) -> [u8; 4] {
    crc32fast::hash(bytes).to_le_bytes()
}

/// A new or renamed entry survives a power cut only after its directory is synced.
fn sync_directory(dir: &Path) -> io::Result<()> {
    let mut options = File::options();
    // Windows opens a directory only with FILE_FLAG_BACKUP_SEMANTICS, and syncs it only with write
    // access.
    #[cfg(windows)]
    std::os::windows::fs::OpenOptionsExt::custom_flags(options.write(true), 0x0200_0000);
    options.read(true).open(dir)?.sync_all()
}
