//! The duties of a driver.

use core::time::Duration;

use crate::action::{Action, Append};

/// What a driver does next. `E` holds the bytes of entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[must_use = "carry out every action, in order"]
pub enum Next<E = ()> {
    /// Carry this action out completely before the next call. A [`Persist`](Action::Persist) is complete when the
    /// state is on stable storage. If it fails, drop the node. Do not cancel an action half-way: the node takes it as done.
    /// The node itself has already updated the timers and the lease.
    CarryOut(Action),
    /// Delete all entries of the log behind [`Append::after`], then add these. They need not be on stable storage yet, but
    /// must be readable: the next actions may send them. [`MemoryLog::write`](crate::MemoryLog::write) does it in memory.
    Write(Append, E),
    /// Bring everything written so far to stable storage, then call [`synced`](crate::Node::synced). If that fails, drop the node. A
    /// driver that syncs on another thread continues its loop meanwhile.
    Sync,
    /// Wait for a message, but no longer than this. Then [`step`](crate::Node::step) the message, if one came, and call
    /// [`next`](crate::Node::next) again. The time is a millisecond longer than necessary, so a runtime may round it down to
    /// milliseconds. It never becomes zero, which some runtimes take for "no timeout".
    /// So use an election timeout of at least 10 ms with this loop.
    Wait(Duration),
}
