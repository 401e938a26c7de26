//! Complete [members](raft_replica::member) on simulated machines. They run the same code as under
//! a real driver, and write the same bytes to their files.
//!
//! Each job runs after a random delay, so different seeds explore the races between lanes. Packets
//! travel only between members that know each other's address. Every step checks the
//! [invariants](Promise) `OneLeader`, `Durable`, `EqualStates`, `Runs` and `ReportsHealth`. The The
//! swarm and the [`search`] check more.
//!
//! [`Cluster::new`] takes your own state machine, for example to test a timer without waiting for
//! it. The guide "Test your application" shows that.
//!
//! ```
//! use std::time::Duration;
//! use raft_core::NodeId;
//! use raft_driver_sim::cluster::{Crash, Ledger, Setup, Write};
//!
//! let mut cluster = Ledger::cluster(&Setup::default(), 42)?;
//! let within = Duration::from_secs(5);
//! cluster.call(NodeId(0), &Write::put(7, 100), within)??;
//!
//! // The write survives a power cut of all machines.
//! for node in (0..3).map(NodeId) {
//!     cluster.crash(node, Crash::PowerCut);
//!     cluster.start(node);
//! }
//! assert_eq!(cluster.read(NodeId(2), within)?.bytes(), 100);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

#[cfg_attr(
    not(feature = "wire"),
    allow(dead_code, reason = "only the real transport routes by address")
)]
mod addresses;
mod agreement;
mod any_ledger;
mod applied;
mod checks;
mod claims;
mod clients;
mod content;
mod database;
mod dir;
mod divergence;
mod exemptions;
mod exits;
mod failure;
mod faults;
mod file_copies;
mod health;
mod host;
mod hosts;
mod ledger;
mod members;
mod names;
mod packets;
mod placement;
mod programs;
mod releases;
mod replays;
mod rollout;
mod safety;
pub mod search;
mod senders;
mod setup;
mod shelf;
#[cfg(feature = "campaign")]
pub mod swarm;
mod traffic;
mod transport;
mod verdicts;
mod versions;
#[cfg(feature = "wire")]
mod wire;

pub use dir::SimDir;
pub use failure::{Failure, Promise};
pub use host::{Counts, Crash, Moment};
pub use hosts::Hosts;
pub use ledger::{Ledger, Receipt, Write};
pub use members::Cluster;
#[doc(hidden)]
pub use programs::Instances;
pub use setup::Setup;
pub use transport::address;

pub(crate) use applied::{AppliedCommands, encode_result};
pub(crate) use clients::Clients;
pub(crate) use members::{hash, image_of};
pub(crate) use transport::Agenda;
