//! The leader's side: what it adds to the requests of a session.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::encoding::encode;

/// What a leader adds to a request when it proposes it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamp {
    /// The time of the cluster, from a [`Clock`].
    pub time: Duration,
    /// A random number.
    pub seed: u64,
    /// The version that all members know, from [`Replica::known_to`](crate::Replica::known_to).
    pub version: u32,
}

impl Stamp {
    /// The content of a log entry.
    pub fn entry(&self, request: &[u8]) -> Vec<u8> {
        // Without spare room, because the log keeps it.
        [&encode(self), request].concat()
    }
}

/// The time of the cluster, as a leader continues it. Begin a new clock whenever this node begins to lead.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    time: Duration,
    read: Duration,
}

impl Clock {
    /// Begins at the time of the last entry. `now` is the time of a monotonic clock.
    pub fn new(now: Duration) -> Self {
        Clock {
            time: Duration::ZERO,
            read: now,
        }
    }

    /// The time for the next entry. `applied` is the present [`Replica::time`](crate::Replica::time): entries of earlier leaders may
    /// still be on their way to the replica.
    pub fn time(&mut self, applied: Duration, now: Duration) -> Duration {
        self.time = (self.time + now.saturating_sub(self.read)).max(applied);
        self.read = self.read.max(now);
        self.time
    }
}
