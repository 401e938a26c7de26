//! The instructions that an [`Engine`](crate::engine::Engine) gives its driver.

use core::time::Duration;

use crate::action::{Action, Append};

/// What a driver must do next. `E` holds the content of entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[must_use = "execute every action, in order"]
pub enum Next<E = ()> {
    /// Execute this action completely before you call [`next`](crate::engine::Engine::next) again.
    /// A [`Persist`](Action::Persist) is complete when the state is durable; if it fails, drop the
    /// node. Do not cancel an action halfway, because the node assumes that it was completed. The
    /// node has already applied timer and leadership actions to its own deadlines and lease.
    CarryOut(Action),
    /// Delete all log entries after [`Append::after`], then append these. They need not be durable
    /// yet, but they must be readable, because the next actions may send them.
    /// [`MemoryLog::write`](crate::engine::MemoryLog::write) does this in memory.
    Write(Append, E),
    /// Make everything written so far durable, then call [`synced`](crate::engine::Engine::synced).
    /// If the sync fails, drop the node. A driver that syncs on another thread can continue its
    /// loop meanwhile.
    Sync,
    /// Wait for a message for at most this long. If one arrives, pass it to
    /// [`step`](crate::engine::Engine::step) or [`receive`](crate::engine::Engine::receive). Then
    /// call [`next`](crate::engine::Engine::next) again.
    ///
    /// The duration includes one extra millisecond, so a runtime can round it down to milliseconds
    /// without waking early or reaching zero, which some runtimes treat as "no timeout". Because of
    /// this margin, use an election timeout of at least 10 ms with this loop.
    Wait(Duration),
}
