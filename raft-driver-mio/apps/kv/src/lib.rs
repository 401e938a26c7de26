//! A replicated key/value store that speaks the Redis protocol.
//!
//! Pass a [`Store`] to `raft_driver_mio::replicate`, and then call `serve` on each member. The
//! `raft` binary does that with its option `--kv`. The repository's
//! `raft-driver-mio/docs/reference/kv.md` describes the commands and their guarantees.
//!
//! Only the server performs I/O. It is the default feature `server`, and exists only on Unix.
//! Everything else is pure, so the simulator and your own runtime can run it. [`Store`] is the
//! state machine, and a [`Service`] serves it to all clients of a member, with a [`Connection`] for
//! each.
//!
//! # Log events
//!
//! The `tracing` targets of the store begin with `raft_replica::kv`, and those of its server with
//! `raft_driver_mio::kv`. They do not follow the paths of the modules, because users' filters name
//! them.

pub mod backup;
mod budget;
mod bytes;
mod call;
mod command;
mod connection;
mod contact;
mod cursor;
mod encoding;
mod interest;
mod limits;
mod map;
mod now;
mod parse;
mod plan;
mod pressure;
mod reply;
mod request;
pub mod restore;
mod screen;
mod scripts;
#[cfg(all(feature = "server", unix))]
#[allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "this is the only module that performs I/O"
)]
mod server;
mod service;
mod shared;
mod store;
mod table;

pub use bytes::Bytes;
pub use command::Command;
pub use connection::{Connection, Next, Settings, Stall};
pub use contact::Contact;
pub use limits::Limits;
pub use now::{Leader, Members, Now};
pub use plan::MemoryPlan;
pub use pressure::MemoryGuard;
pub use reply::Reply;
pub use scripts::RefusedScript;
#[cfg(all(feature = "server", unix))]
pub use server::{Access, CONNECTIONS, Server, serve, serve_at_most, serve_with};
pub use service::{Host, Service};
pub use shared::Shared;
pub use store::Store;
