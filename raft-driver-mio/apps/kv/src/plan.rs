//! Divides a member's memory between the keys and everything else, so that writes are refused
//! before the memory runs out.

use super::limits::Limits;

const MIB: u64 = 1 << 20;

/// The memory that does not shrink with the limit: the program, the change history that a snapshot
/// contains (16 MiB), the applied entries that the log keeps (4 MiB), and the copies of a large
/// entry on its way from the network to the disk.
const FIXED_MEMORY: u64 = 48 * MIB;

/// The fixed part of [`MemoryPlan::capacity_for_large_store`].
const LARGE_STORE_BASE: u64 = 50_000_000;

/// How many bytes of the limit allow one connection. It needs a tenth of that, including its socket
/// in the kernel.
const MEMORY_PER_CONNECTION: u64 = 64 << 10;

/// The limits with which a member of a store stays within a given amount of memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemoryPlan {
    /// The memory for keys and values, as [`Limits::memory`] counts it. Every member stores all
    /// keys, so a member must also [announce](super::Store::announcement) this to the others.
    pub capacity: u64,
    /// For [`Limits::clients`].
    pub clients: usize,
    /// For [`Limits::request`].
    pub request: usize,
    /// For the number of connections.
    pub connections: usize,
    /// For the member's [`backlog`](raft_replica::member::Limits::backlog).
    pub backlog: usize,
}

impl MemoryPlan {
    /// The [capacity](MemoryPlan::capacity) of a machine with `total` bytes whose store already
    /// [exceeds](super::Store::exceeds) the planned one at its start, and would otherwise refuse
    /// every new key. It assumes that a node needs 1.6 times its data plus 50 MB.
    pub fn capacity_for_large_store(total: u64) -> u64 {
        (total.saturating_sub(LARGE_STORE_BASE).div_ceil(8) * 5).max(total / 8)
    }

    /// The plan for a process that may use `total` bytes. It fits from 128 MiB on. No size exceeds
    /// its default, except for the capacity and the connections.
    pub fn new(total: u64) -> MemoryPlan {
        let share = |parts: u64, default: usize| (total / parts).min(default as u64) as usize;
        let defaults = Limits::default();
        // A quarter is for the clients and for the entries on their way to the state machine.
        let rest = (total - total / 4).saturating_sub(FIXED_MEMORY);
        MemoryPlan {
            // The keys may need twice their size: a snapshot keeps overwritten values, the
            // allocator rounds up, and the replies of `RAFT ONCE` and the recent changes each get a
            // quarter on top.
            capacity: (rest / 2).max(total / 8),
            // A command is copied several times before it is committed.
            clients: share(16, defaults.clients),
            // A request with many tiny keys needs up to 60 times its size while it runs.
            request: share(128, defaults.request),
            connections: share(MEMORY_PER_CONNECTION, usize::MAX),
            backlog: share(64, raft_replica::member::Limits::default().backlog),
        }
    }
}
