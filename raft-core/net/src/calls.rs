//! The recent calls of nodes that are no peers.

use std::time::Duration;

use raft_core::NodeId;

use crate::address::PeerAddress;

/// How many calls are remembered. Further ones are ignored.
const MAX_CALLS: usize = 64;
/// The member has this many election timeouts to name a caller as a peer.
const KEPT_INTERVALS: u32 = 4;

#[derive(Debug)]
pub(crate) struct Calls {
    /// The election timeout.
    interval: Duration,
    /// When each call was last passed on.
    recent: Vec<(NodeId, PeerAddress, Duration)>,
}

impl Calls {
    pub(crate) fn new(interval: Duration) -> Calls {
        Calls {
            interval,
            recent: Vec::new(),
        }
    }

    /// Records a call, and returns whether to pass it on. Each address of a caller has its own limit, so that a recording
    /// does not displace a living caller.
    pub(crate) fn admit(&mut self, now: Duration, from: NodeId, address: &PeerAddress) -> bool {
        self.recent.retain(|(id, name, at)| {
            let is_repeated = (*id, name) == (from, address);
            now < *at + self.interval * if is_repeated { 1 } else { KEPT_INTERVALS }
        });
        let is_admitted = self.recent.len() < MAX_CALLS && !self.has(now, from, address);
        if is_admitted {
            self.recent.push((from, address.clone(), now));
        }
        is_admitted
    }

    pub(crate) fn has(&self, now: Duration, from: NodeId, address: &PeerAddress) -> bool {
        self.recent.iter().any(|(id, name, at)| {
            (*id, name) == (from, address) && now < *at + self.interval * KEPT_INTERVALS
        })
    }
}
