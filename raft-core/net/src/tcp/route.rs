//! When a connection to a peer is opened again.
//!
//! A proxy that restarts is back within moments, and a round of heartbeats must be acknowledged
//! before the lease ends. So after the loss of a working connection, attempts follow each other
//! quickly at first, and the new connection repeats the frames that have missed it.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use raft_core::NodeId;

use crate::rate::RateLimit;

/// The first pause is this fraction of the lease.
const FIRST_PAUSES_PER_LEASE: u32 = 32;
/// Each pause is longer than the previous one by this fraction, up to the election timeout.
const GROWTH_DIVISOR: u32 = 4;
/// How many frames a new connection repeats, unless they are older than the lease.
pub(super) const MAX_MISSED: usize = 16;

/// The way to one peer.
#[derive(Debug)]
pub(super) struct Route {
    pub(super) peer: NodeId,
    pub(super) address: Option<SocketAddr>,
    pub(super) wanted_until: Duration,
    /// For each lane.
    pub(super) attempts: [Attempts; 2],
    /// Limits how often a greeting, which may be a replay, restarts the attempts.
    pub(super) restarts: RateLimit,
    /// Whether the streams have stalled while frames passed. The path may drop large packets
    /// without a word, which TCP does not survive.
    pub(super) needs_small_segments: bool,
    /// The latest frames since their connection was lost, each with its time.
    pub(super) missed: VecDeque<(Duration, Vec<u8>)>,
}

#[derive(Debug, Default)]
pub(super) struct Attempts {
    pub(super) next: Duration,
    /// The pause after the next attempt, while it is shorter than the election timeout.
    pause: Option<Duration>,
}

impl Attempts {
    /// A connection that was opened at `began` has worked, and is now closed.
    pub(super) fn hurry(&mut self, began: Duration, lease: Duration) {
        let pause = lease / FIRST_PAUSES_PER_LEASE;
        self.next = began + pause;
        self.pause = Some(pause);
    }

    pub(super) fn begin(&mut self, now: Duration, timeout: Duration) {
        self.next = now + self.pause.unwrap_or(timeout);
        let longer = self.pause.map(|pause| pause + pause / GROWTH_DIVISOR);
        self.pause = longer.filter(|pause| *pause < timeout);
    }
}

impl Route {
    pub(super) fn new(peer: NodeId, address: Option<SocketAddr>) -> Route {
        Route {
            peer,
            address,
            wanted_until: Duration::ZERO,
            attempts: Default::default(),
            restarts: RateLimit::default(),
            needs_small_segments: false,
            missed: VecDeque::new(),
        }
    }

    /// Notes a frame that has found no connection.
    pub(super) fn miss(&mut self, now: Duration, frame: &[u8]) {
        let [frames, _] = &self.attempts;
        if frames.pause.is_some() {
            if self.missed.len() == MAX_MISSED {
                self.missed.pop_front();
            }
            self.missed.push_back((now, frame.to_vec()));
        }
    }
}
