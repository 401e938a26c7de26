//! The Raft consensus algorithm as a pure state machine: `step(event) -> actions`.
//!
//! A [`Raft`] takes [`Event`]s and returns [`Action`]s. It has no clock, socket, disk, thread or global randomness, so
//! it runs in any runtime, on a microcontroller and in a browser. The tests simulate, fuzz and explore the same code
//! that ships. It elects leaders, replicates a log with snapshots, and changes the members. It knows the positions of
//! entries; their content stays with the driver.
//!
//! # The contract: one rule
//!
//! **Carry out the actions in order, step after step. A [`Persist`](Action::Persist), an [`Append`](LogAction::Append)
//! or an [`InstallSnapshot`](LogAction::InstallSnapshot) is on stable storage before any later action is carried out.**
//!
//! So a vote is durable before it is sent, an entry before it counts, and a crash between any two actions is safe. A
//! leader with a stalled disk falls silent, and another is elected. [`Node`] relaxes the rule where this is safe: many
//! appends share one sync, and neither heartbeats nor the commits of earlier entries wait for it. It also merges
//! proposals in a row, and the messages that wait for one follower.
//!
//! - If a write fails, drop the node and restore it from the disk. Sync the files that you read before you use them,
//!   because a crash may have left them in a cache.
//! - The network may lose, repeat, reorder, delay and replay messages. The driver authenticates the sender of each
//!   message ([`Event::Receive`]).
//! - A timer may fire late or twice, but never early. Drop the [`Deadlines`] together with the node.
//! - All founding members start with the same list ([`Membership::new`]). The core cannot check this.
//! - A node that lost its state or its log comes back with a new [`NodeId`], because it may have forgotten a vote. Only
//!   a first start that an operator asked for begins with [`HardState::first_boot`].
//! - Seed the random generator anew at every restore and differently on each node. `make_rng` of crate `rand` does
//!   this.
//!
//! For the log:
//!
//! - Store the term and the change of members with each entry ([`Entry`]). A crash may tear an append at any entry.
//! - Read the entries of a message when you send it. If they are gone or have another term by then, the message counts
//!   as lost.
//! - Entries up to a [`Commit`](LogAction::Commit) are applied in order. After a restart, everything behind the
//!   snapshot is committed again.
//! - Before you delete entries, have a snapshot on stable storage and step [`Event::Compacted`].
//!
//! # The loop
//!
//! This is a whole driver, except for the functions that write files, send and receive.
//!
//! ```
//! use std::{io, time::Duration};
//! use boot_time::Instant; // std's Instant stops while a Linux machine sleeps
//! use raft_core::{Action, LogAction, LogIndex, MemoryLog, Next, Node};
//! # use raft_core::{Append, HardState, Message, NodeId};
//! # type Commands = Vec<Option<String>>;
//! # enum Input { Message(NodeId, Message, Commands), Propose(String) }
//! # fn save(_: &HardState) -> io::Result<()> { Ok(()) }
//! # fn write(_: &Append, _: &Commands) -> io::Result<()> { Ok(()) }
//! # fn sync() -> io::Result<()> { Ok(()) }
//! # fn send(_: NodeId, _: &Message, _: Commands) {}
//! # fn receive(_: Duration) -> Option<Input> { None }
//!
//! fn run<R: rand_core::Rng>(mut node: Node<R, Instant, Commands>, mut log: MemoryLog<String>) -> io::Result<()> {
//!     let mut applied = LogIndex(0);
//!     loop {
//!         match node.next(Instant::now) {
//!             Next::CarryOut(Action::Persist(state)) => save(&state)?,
//!             Next::Write(append, commands) => { write(&append, &commands)?; log.write(&append, commands) }
//!             Next::Sync => { sync()?; node.synced() }
//!             Next::CarryOut(Action::Send { to, message }) => {
//!                 if let Some(commands) = log.read(&message) { send(to, &message, commands) }
//!             }
//!             Next::CarryOut(Action::Log(LogAction::Commit { through })) => {
//!                 for command in log.commands(applied, through.index) { println!("apply {command}") }
//!                 applied = through.index;
//!             }
//!             Next::CarryOut(_) => {} // leadership, timers, reports, snapshots
//!             Next::Wait(timeout) => match receive(timeout) {
//!                 Some(Input::Message(from, message, commands)) => { node.receive(from, message, commands); }
//!                 Some(Input::Propose(command)) => { let _ = node.propose(vec![Some(command)]); }
//!                 None => {}
//!             }
//!         }
//!     }
//! }
//! ```
//!
//! [`Node`] keeps the actions in order, sets the timers and computes the lease. It serves due timers before messages,
//! so a flood of messages cannot stop heartbeats. `docs/embedding.md` has whole programs, and the loop of a node that
//! only elects.
//!
//! # Time without a clock
//!
//! The core never reads the time. It asks for a timer and gets an event when the timer fires. So a test of years takes
//! only as long as its events.
//!
//! The election timeout of a follower is uniform in [T, 2T) and has two parts. In part one, which lasts T, the leader
//! may be alive, and the node refuses votes and pre-votes ([`Part::LeaderAlive`]). In part two the leader is presumed
//! lost, and the node grants votes; at its end the node campaigns ([`Part::LeaderLost`]). A restarted node starts with
//! part one, so that it keeps the promises of its previous run.
//!
//! ```
//! use core::time::Duration;
//! use raft_core::{
//!     Action, Config, Event, HardState, LogPosition, Membership, NodeId, Options, Raft, RoleKind, Timer, TimerAction,
//! };
//! # struct Zero;
//! # impl rand_core::TryRng for Zero {
//! #     type Error = core::convert::Infallible;
//! #     fn try_next_u32(&mut self) -> Result<u32, Self::Error> { Ok(0) }
//! #     fn try_next_u64(&mut self) -> Result<u64, Self::Error> { Ok(0) }
//! #     fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Self::Error> { Ok(bytes.fill(0)) }
//! # }
//! # let generator = Zero;
//!
//! let election_timer = |actions: &[Action]| {
//!     actions.iter().find_map(|action| match *action {
//!         Action::Timer(TimerAction::Set { timer: Timer::Election, number, after }) => Some((number, after)),
//!         _ => None,
//!     })
//! };
//! let fired = |number| Event::TimerFired { timer: Timer::Election, number };
//! let config = Config::new(NodeId(1), Options::default())?;
//! let members = Membership::new(&[1, 2, 3].map(NodeId))?;
//! let (mut node, actions) = Raft::restore(config, members, HardState::first_boot(), LogPosition::default(), generator)?;
//!
//! // Part one lasts T.
//! let (number, after) = election_timer(&actions).expect("a follower waits for its leader");
//! assert_eq!(after, Duration::from_millis(500));
//! // Part two is a draw from [0, T).
//! let (number, after) = election_timer(&node.step(fired(number))).expect("part two");
//! assert!(after < Duration::from_millis(500));
//! // The node asks the others whether they would elect it.
//! let requests = node.step(fired(number));
//! assert!(requests.iter().any(|action| matches!(action, Action::Send { .. })));
//! assert_eq!(node.state().role().kind(), RoleKind::PreCandidate);
//! // A repeated event has an old number and does nothing.
//! assert!(node.step(fired(number)).is_empty());
//! # Ok::<(), Box<dyn core::error::Error>>(())
//! ```
//!
//! # Leadership and leases
//!
//! A partitioned leader is replaced without being told. So [`Leadership::Gained`] alone does not allow a node to act as
//! the leader: it needs a [`Lease`]. A leader numbers its rounds of heartbeats. When a majority has answered a round,
//! the lease lasts for L = 0.8 T from the start of that round, while the majority refuses other votes for T. The
//! difference covers clocks that drift by up to 1 % and gives work the time to stop.
//!
//! Ask [`Lease::valid_at`] with a fresh clock reading at the moment of acting. The clock must count the time in which
//! the machine is suspended. A pause between this question and the action is beyond any lease. Against it, pass the
//! term as a fencing token to the service that you write to, and let the service refuse lower terms. `docs/lease.md`
//! has the proof.
//!
//! # Bad networks
//!
//! Pre-vote (thesis section 9.6), leader stickiness (4.2.3) and check-quorum (6.2) are on by default and belong
//! together ([`Protocol::Standard`]). `docs/bad-networks.md` goes through the known bad networks: what happens, and by
//! which rule.
//!
//! # Limits
//!
//! - Members change one at a time, and there are at most 64.
//! - An embedder with a replication of its own keeps it: [`Raft::restore`] makes a node that only elects. Report the
//!   end of the log with [`Event::LogTailMoved`], and the most up-to-date voter is elected.
//! - Byzantine faults are not covered: whoever has the identity of a voter can vote twice.
//!
//! # Features
//!
//! - `serde`: `Serialize` and `Deserialize` for events, actions, messages, options and states.
//! - `wire`: the codec of messages, in the module `wire`.
//!
//! # Reading order
//!
//! `types`, `message`, `event`, `action`, `report`, `config`; `membership`, `log`, `state`, `role`; `raft`, `step`, then
//! the handlers `election`, `votes`, `rounds`; `replication`, `append_entries`, `commit`; `snapshots`, `changes`, `transfer`;
//! `invariants`; `driver/` for drivers.
//! `docs/figure2.md` leads from each rule of the paper to its function and its tests. `docs/architecture.md` explains
//! the whole project.
//!
//! "The paper" is Ongaro and Ousterhout, *In Search of an Understandable Consensus Algorithm* (extended version). "The
//! thesis" is Ongaro, *Consensus: Bridging Theory and Practice*.
#![no_std]
#![cfg_attr(
    not(test),
    deny(
        clippy::unwrap_used,
        clippy::expect_used,
        clippy::panic,
        clippy::indexing_slicing
    )
)]
#![deny(clippy::wildcard_enum_match_arm)]

extern crate alloc;

mod action;
mod append_entries;
mod changes;
mod commit;
mod config;
mod driver;
mod election;
mod event;
mod former;
mod invariants;
mod log;
mod log_error;
mod membership;
mod message;
mod notices;
mod progress;
mod raft;
mod removed;
mod replication;
mod report;
mod role;
mod rounds;
mod snapshots;
mod state;
mod step;
mod stored_log;
mod timers;
mod transfer;
mod types;
mod votes;
mod words;

pub use action::{Action, Actions, Append, Leadership, LogAction, TimerAction};
pub use config::{Config, ConfigError, Options, Protocol, Turn};
#[cfg(feature = "serde")]
pub use driver::trace;
#[cfg(feature = "wire")]
pub use driver::wire;
pub use driver::{Deadlines, Entry, LeadershipLost, Lease, MemoryLog, Next, Node, Payload, Read};
pub use event::{Event, Timer};
pub use former::*;
pub use invariants::Violation;
pub use log::{Entries, Log};
pub use log_error::LogError;
pub use membership::{Change, ChangeRefusal, MemberSet, Membership};
pub use message::{
    AppendEntries, AppendEntriesResponse, AppendResult, Heartbeat, HeartbeatResponse, Message,
    MessageKind, RequestPreVote, RequestPreVoteResponse, RequestVote, RequestVoteResponse,
    TimeoutNow,
};
pub use raft::Raft;
pub use report::{
    DropReason, LostReason, NoCampaignReason, ProposalRefusal, RefusalReason, Report,
    TransferRefusal, TransitionReason,
};
pub use role::{
    Candidate, Cause, Follower, Leader, Part, PreCandidate, Progress, Replication, Role, RoleKind,
    SendMode, Transfer,
};
pub use state::State;
pub use stored_log::{RestoreError, StoredLog};
pub use types::{HardState, LogIndex, LogPosition, NodeId, Round, Term};

/// The guide's code compiles. It uses Linux's clock.
#[cfg(all(doctest, feature = "serde", target_os = "linux"))]
#[doc = include_str!("../docs/embedding.md")]
struct Embedding;
