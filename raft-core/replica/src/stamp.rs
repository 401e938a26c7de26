//! The metadata that the leader adds to each entry. It gives all members the same time and random numbers, which keeps `apply`
//! deterministic.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::encoding::encode;

/// The entry metadata that a leader adds to a request when it proposes it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamp {
    /// The time of the cluster, from a [`Clock`].
    pub time: Duration,
    /// A random number.
    pub seed: u64,
    /// The highest version that all members support, from [`Replica::known_to`](crate::Replica::known_to).
    pub version: u32,
}

impl Stamp {
    /// Combines this metadata and a request into the content of a log entry.
    pub fn entry(&self, request: &[u8]) -> Vec<u8> {
        // `concat` allocates no spare capacity, which matters because the log keeps this buffer.
        [&encode(self), request].concat()
    }
}

/// The leader's source of cluster time. It continues from the time in the log, at the rate of the local monotonic clock. Create a new one
/// whenever this node becomes leader.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    time: Duration,
    read: Duration,
}

impl Clock {
    /// Creates a clock that continues from the time of the last entry. `now` is the time of a monotonic clock.
    pub fn new(now: Duration) -> Self {
        Clock {
            time: Duration::ZERO,
            read: now,
        }
    }

    /// The time for the next entry. `applied` is the current [`Replica::time`](crate::Replica::time). It is needed on every call, because
    /// entries of earlier leaders may still be waiting to be applied.
    pub fn time(&mut self, applied: Duration, now: Duration) -> Duration {
        self.time = (self.time + now.saturating_sub(self.read)).max(applied);
        self.read = self.read.max(now);
        self.time
    }
}
