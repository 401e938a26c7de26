//! The bounds on memory and disk space that follow from a plan.

use super::plan::{ENTRY_OVERHEAD, MAX_PENDING_COMMANDS, Plan, QUEUED_REQUESTS, State};

impl Plan {
    fn largest_request(&self) -> u64 {
        MAX_PENDING_COMMANDS as u64 * (self.value() + ENTRY_OVERHEAD) + self.large_write()
    }

    /// The bytes in a member's queues. Each may exceed its limit by one request.
    fn queues(&self) -> u64 {
        let limits = self.limits();
        let excess = QUEUED_REQUESTS * self.largest_request();
        (4 * limits.backlog + 2 * limits.uncommitted) as u64 + excess
    }

    /// The bound on a member's memory, if no snapshot is larger than this. A leader's full queue
    /// still has a place for a request of each member.
    pub(super) fn memory(&self, snapshot: u64, members: u64) -> u64 {
        2 * self.limits().log_after(snapshot) + self.queues() + members * self.largest_request()
    }

    /// The most that a leader keeps on disk for a follower: two and a half intervals between
    /// snapshots, and their headers.
    pub(super) fn retained_log(&self, snapshot: u64) -> u64 {
        self.limits().log_after(snapshot) * 5 / 2 * 4 / 3
    }

    /// The bound on a member's disk use. An additional third covers the headers of small entries.
    pub(super) fn disk(&self, snapshot: u64, members: u64) -> u64 {
        let limits = self.limits();
        (limits.log_after(snapshot) * 7 / 2 + self.queues()) * 4 / 3
            + limits.segment()
            + (1 + members + u64::from(self.state != State::InMemory)) * snapshot
    }
}
