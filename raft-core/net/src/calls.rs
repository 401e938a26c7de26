//! Deduplicates and limits incoming calls.
//!
//! A *call* is a datagram in which a node announces its address to a node that may not know it yet.
//! A call is authenticated but could be a replay, so this module bounds how many of them reach the
//! member.
//!
//! A silent peer is called every two election timeouts. The call names the address on which its
//! sender listens or, if that is a wildcard, its address in the log. The receiver checks the key,
//! the initial members and the timing settings, and sends one empty frame there, which starts the
//! exchange of challenges. The caller gets only responses until it sends a fresh frame.

use std::time::Duration;

use raft_core::NodeId;

use crate::address::PeerAddress;

/// The number of distinct calls that are remembered. Further calls are ignored until an entry
/// expires.
const MAX_CALLS: usize = 64;
/// For how many election timeouts a call is remembered. The member must add the caller to its peers
/// within this time.
const REMEMBERED_TIMEOUTS: u32 = 4;

#[derive(Debug)]
pub(crate) struct Calls {
    /// The election timeout.
    election_timeout: Duration,
    /// The sender and address of each call, and when it was last passed to the member.
    recent: Vec<(NodeId, PeerAddress, Duration)>,
}

impl Calls {
    pub(crate) fn new(election_timeout: Duration) -> Calls {
        Calls {
            election_timeout,
            recent: Vec::new(),
        }
    }

    /// Records a call, and returns whether to pass it to the member. The same call is passed at
    /// most once per election timeout. The limit applies to each announced address separately, so
    /// that replaying a node's old call cannot block its current one.
    pub(crate) fn admit(&mut self, now: Duration, from: NodeId, address: &PeerAddress) -> bool {
        self.recent.retain(|(id, name, at)| {
            let is_repeated = (*id, name) == (from, address);
            now < *at + self.election_timeout * if is_repeated { 1 } else { REMEMBERED_TIMEOUTS }
        });
        let is_admitted = self.recent.len() < MAX_CALLS && !self.has(now, from, address);
        if is_admitted {
            self.recent.push((from, address.clone(), now));
        }
        is_admitted
    }

    /// Whether any call was passed to the member within the last election timeout.
    pub(crate) fn is_recent(&self, now: Duration) -> bool {
        let mut times = self.recent.iter().map(|(_, _, at)| *at);
        times.any(|at| now < at + self.election_timeout)
    }

    pub(crate) fn has(&self, now: Duration, from: NodeId, address: &PeerAddress) -> bool {
        self.recent.iter().any(|(id, name, at)| {
            (*id, name) == (from, address)
                && now < *at + self.election_timeout * REMEMBERED_TIMEOUTS
        })
    }
}
