//! Keeps the program of `raft exec` stopped while a backup is restored. This is for the `raft`
//! binary and the simulator, and is not a stable interface.
//!
//! A program that reads the store before the last key is restored works from the wrong data, and
//! then overwrites the restored keys. So a restore first sets a *mark*, and waits until the leader
//! confirms that no instance runs. The mark is an ordinary key, which every release replicates and
//! stores, and which an operator can delete. Its value is a phase and a request id that is never
//! reused:
//!
//! | value | written by | meaning |
//! |---|---|---|
//! | `requested ID` | the restore | Stop the program. The key expires unless it is renewed, or was permanent before. |
//! | `stopping ID SECONDS` | the leader | An instance may still run, normally for at most this long. Ask again. |
//! | `stopped ID NODES` | the leader | No instance runs. The listed voters may ignore the mark. |
//! | `restoring ID` | the restore | Keys are being written. The key is permanent, so it outlasts an interruption. |
//!
//! The invariant is that no instance runs from `stopped` until the key is gone. The instances of
//! earlier leaders are dead, because a leader confirms only when it could start its own. That
//! leader has seen the mark, and each later one applies its predecessors' entries before it starts
//! the program. So this needs no lease, which a paused leader would not have. A response replaces
//! only the request that it belongs to, so a late one has no effect.

mod gate;
mod request;

pub use gate::{ProgramGate, Response};
pub use request::{Outcome, Request};

use super::bytes::{Bytes, Key};
use super::command::{Command, Set, Write};
use super::store::{KEY_OVERHEAD, Store};

/// The key of the mark.
pub const MARK: &str = "__raft_restore__";

/// How many bytes of the mark do not count towards the store's memory limit.
pub const MAX_MARK_BYTES: u64 = 256;

/// Ends the id of a request whose response may have `SECONDS`.
const ACCEPTS_SECONDS: char = '+';

fn key() -> Key {
    Bytes::from(MARK).into()
}

fn size(value: &Bytes) -> u64 {
    KEY_OVERHEAD + (MARK.len() + value.len()) as u64
}

pub(crate) fn is_mark(set: &Set) -> bool {
    **set.key.name() == *MARK.as_bytes() && size(&set.value) <= MAX_MARK_BYTES
}

/// Whether a command does nothing but set the mark, which even a full store accepts.
pub(crate) fn sets_mark(command: &Command) -> bool {
    matches!(&command.writes[..], [Write::Set(set)] if is_mark(set))
}

/// By how much the store may exceed its memory limit. Without this, the backup of a full store
/// would not fit beside the mark.
pub(crate) fn allowance(store: &Store) -> u64 {
    store.value(&key()).map_or(0, size).min(MAX_MARK_BYTES)
}
