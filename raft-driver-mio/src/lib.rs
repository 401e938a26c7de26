//! [`raft_core`] over UDP: a node on its own thread, with sealed datagrams, durable state and a lease.
//!
//! [`start`] a node and keep its [`Handle`]. With `default-features = false` this crate has only the dependencies of
//! the library, not those of the program `raft`.
//!
//! ```no_run
//! use std::net::SocketAddr;
//! use std::time::Duration;
//! use raft_driver_mio::raft_core::NodeId;
//! use raft_driver_mio::{Keyring, Settings, start};
//!
//! # fn do_one_piece_of_work(fencing_token: u64) {}
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let listen: SocketAddr = "10.0.0.1:7400".parse()?;
//! let mut settings = Settings::new("billing", NodeId(1), listen, "/var/lib/billing/raft");
//! settings.peers = vec![
//!     (NodeId(2), "10.0.0.2:7400".parse()?),
//!     (NodeId(3), "host3.example:7400".parse()?),
//! ];
//! settings.keys = Some(Keyring::read("/etc/billing/key".as_ref())?);
//! settings.first_start = std::env::args().any(|argument| argument == "--init");
//! let node = start(settings)?;
//!
//! let mut states = node.subscribe();
//! while let Some(state) = states.wait_for(Duration::MAX, |state| state.leadership.is_some()) {
//!     println!("elected in term {}", state.term);
//!     // Ask before each piece of work. The term is the fencing token: the resource that the work changes
//!     // should refuse a term lower than the highest it has seen.
//!     while node.leadership().is_some() {
//!         match node.active() {
//!             Some((term, _)) => do_one_piece_of_work(term.0),
//!             None => std::thread::sleep(Duration::from_millis(1)),
//!         }
//!     }
//! }
//! // The node has stopped. If it did so by itself, `join` says why.
//! node.join()?;
//! # Ok(())
//! # }
//! ```
//!
//! [`Handle::shutdown`] hands the leadership over, and tells the successor whether all [`Work`] has ended. If you
//! drop the last [`Handle`] instead, the other nodes wait for the election timeout, as after a crash.
//!
//! # Who leads, and who may act
//!
//! [`Handle::subscribe`] reports elections, confirmations and losses. [`Handle::active`] tells whether this node may
//! act, at the moment of the call and by the clock of the caller. The lease ends by itself, so a node that is
//! partitioned, waits for its disk or slept with its machine finds it over without any message. A pause between
//! asking and acting remains, as does a virtual machine that is stopped or rolled back. Against these, only the
//! fencing token helps.
//!
//! # Work that must end first
//!
//! A host whose work takes time to end sets [`Settings::stop_timeout`]. When an operator requests a transfer,
//! [`Status::handing_over`] shows it, and the node goes on leading. The host ends its work and calls
//! [`Handle::hand_over`], and the successor may start at once. A leader whose predecessor was lost waits until
//! [`Leadership::may_start`] if work may outlive its lease for longer than [`kill_budget`]. [`Handle::wait_lease`] is
//! for another process that must end with the lease. `raft exec` uses all of this; `docs/exec.md` of this crate
//! proves its promise.
//!
//! # Files, addresses and voters
//!
//! The state directory holds the node's state and a lock ([`Store`]) and the control socket ([`control`]). It belongs
//! to one node for good. A node that lost its state needs a new id, because it may have forgotten a vote.
//!
//! Datagrams go to the configured addresses only, sealed with a key that all nodes share ([`Keyring`],
//! [`Transport`]). A node without a key must listen on loopback, unless [`Settings::insecure`] is set. All nodes need
//! the same timing and voters; datagrams of others are dropped and counted ([`Status::dropped`]).

mod address;
mod clock;
mod command;
#[cfg(feature = "config-file")]
#[doc(hidden)]
#[deprecated = "it lacks the keys of the store; `raft check-config` checks a whole file"]
pub mod config_file;
pub mod control;
#[cfg(feature = "config-file")]
pub mod duration;
mod error;
mod former;
mod handle;
mod keys;
#[cfg(feature = "kv")]
pub mod kv;
mod node;
#[cfg(feature = "replication")]
mod replicate;
mod settings;
mod shared;
mod start;
mod status;
mod store;
mod trace;
mod transport;
mod turns;
mod worker;

pub use raft_core;
pub use raft_net;
pub use raft_replica;

pub use address::{Listen, PeerAddress, PeerAddressError};
pub use clock::Instant;
pub use error::{NodeError, ReplaceError, SettingsError, StartError, Stopped};
pub use former::*;
pub use handle::{Handle, Subscription};
pub use keys::{KeyError, Keyring};
pub use raft_net::{DropReason, MAX_DATAGRAM, TimingDigest};
pub use raft_replica::files::{Identity, MAX_TERM, StoreError};
pub use raft_replica::member::{
    Cause, Elections, LogStatus, MemberStatus as Member, TIMING_BOUNDS, Timings, TransferError,
    Work, kill_budget, takeover_wait,
};
#[cfg(feature = "replication")]
pub use raft_replica::member::{MemberChange, Step, Survivor};
#[cfg(feature = "replication")]
pub use replicate::{BackupError, MAX_COMMAND, Proposal, Replicated, recover, replicate, restore};
pub use settings::{MAX_CLUSTER_NAME, Settings};
pub use start::start;
pub use status::{Leadership, Lost, PeerStatus, ProgramEnd, ProgramStatus, STATUS_SCHEMA, Status};
pub use store::Store;
pub use transport::{Opened, Transport};

/// Compiles the code on the repository's front page.
#[cfg(all(doctest, feature = "replication"))]
#[doc = include_str!("../../README.md")]
struct Readme;
