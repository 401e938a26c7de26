//! A deterministic simulation of a cluster of [`raft_core`] nodes, with its network, disks and clocks.
//!
//! The same seed gives the same run on any machine, so a seed repeats a rare failure. The network delays, loses,
//! duplicates and reorders messages, and links can be cut in one direction. Disks lose unsynced writes, clocks drift
//! and stop, and nodes crash between any two actions. A [checker](Invariant) looks at every step.
//!
//! ```
//! use std::time::Duration;
//! use raft_driver_sim::{Settings, World};
//!
//! let mut world = World::new(&Settings::default(), 42)?;
//! world.run_for(Duration::from_secs(2))?;
//! let (leader, term) = world.leader().expect("a leader");
//!
//! // The leader crashes between two actions, and another takes over.
//! world.crash_after_actions(leader, 3);
//! world.run_for(Duration::from_secs(2))?;
//! let (successor, later) = world.leader().expect("a leader: two of three nodes are a majority");
//! assert!(successor != leader && later > term);
//!
//! // The old leader restarts from its disk, and follows.
//! world.restart(leader);
//! world.run_for(Duration::from_secs(1))?;
//! assert_eq!(world.agreed_leader(), Some(successor));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! An [`Observer`], such as [`Trace`], sees every event and action. A [`cluster`] runs whole members, with their files, snapshots
//! and clients. [`check`] tests a replicated state machine of your own in one under random faults, and [`check_every_fault`] under
//! each single fault in turn.

mod checker;
pub mod cluster;
pub mod explore;
mod former;
pub mod lab;
mod linearizable;
mod random;
mod replicated;
pub mod scenario;
pub mod scorecard;
mod settings;
pub mod swarm;
mod time;
pub mod timeline;
mod world;

pub use raft_core;

pub use checker::{Invariant, Violation};
pub use cluster::search::check_every_fault;
pub use former::*;
pub use linearizable::{NotLinearizable, Operation, linearizable};
pub use random::{Chance, Random, Stream};
pub use replicated::{CheckFailure, check, check_on_disk};
pub use settings::{Conditions, DiskOptions, LogOptions, Settings, Syncing};
pub use time::{LocalTime, Time};
pub use world::{ClockRate, Entry, Observation, ObservedFault, Observer, Stats, Trace, World};
