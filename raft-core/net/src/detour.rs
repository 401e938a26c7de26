//! Reaches a peer that has moved, while its configured address is silent.
//!
//! A restarted pod has a new IP address, and DNS caches keep the old one for a while. Its datagrams
//! show where it is, but a source address proves nothing: the datagram may be a replay, or come
//! through a NAT that passes no responses. So the source first gets a *trial* challenge, which is
//! sent nowhere else. Only if a fresh frame from that address echoes it does the node send there.
//!
//! The sender may also be a clone. Only the member can tell, so a detour exists only while the
//! member says that the peer [may move](raft_replica::member::Peer::may_move), and the member
//! learns which handshakes came through it. The invariant is that a frame outside a detour is fresh
//! only if its sender receives at the configured address. So all challenges expire when a detour
//! ends.
//!
//! A source gets its trial after one election timeout of stale frames. The detour ends after two
//! minutes, or when the peer falls silent or sends no handshake. It also ends when the name
//! resolves to the new address, and only then do the challenges stay valid.

use std::net::SocketAddr;
use std::time::Duration;

use crate::search::is_same;

/// For how many election timeouts a trial keeps other addresses waiting, and an address waits after
/// its turn.
const TRIAL_TIMEOUTS: u32 = 1;
const REFUSAL_TIMEOUTS: u32 = 8;
/// Within how many election timeouts a detour must deliver a handshake. A member sends one at least
/// in every five.
pub(crate) const HANDSHAKE_TIMEOUTS: u32 = 6;
/// How many refused addresses of a peer are remembered.
const MAX_REFUSED: usize = 8;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Detour {
    #[default]
    None,
    /// The current trial challenge was sent to this address.
    Trying(SocketAddr),
    /// The peer has responded at this address.
    Using(SocketAddr),
}

impl Detour {
    pub(crate) fn address(self) -> Option<SocketAddr> {
        match self {
            Detour::Using(address) => Some(address),
            Detour::None | Detour::Trying(_) => None,
        }
    }

    /// The state after a fresh frame. One from another source ends a detour, so that a clone yields
    /// to the node at the configured address.
    pub(crate) fn after_fresh_frame(self, source: SocketAddr, echoes_trial: bool) -> Detour {
        match self {
            Detour::Trying(address) if is_same(address, source) && echoes_trial => {
                Detour::Using(address)
            }
            Detour::Using(address) if !is_same(address, source) => Detour::None,
            unchanged => unchanged,
        }
    }
}

/// Lets the addresses that claim to be one peer take turns at a trial, so that other hosts cannot
/// take every turn from the peer.
#[derive(Debug, Default)]
pub(crate) struct Turns {
    trial_began: Duration,
    /// The latest addresses whose trial has failed or whose detour the member has ended, and when.
    refused: Vec<(SocketAddr, Duration)>,
}

impl Turns {
    pub(crate) fn refuse(&mut self, address: SocketAddr, now: Duration) {
        self.refused.truncate(MAX_REFUSED - 1);
        self.refused.insert(0, (address, now));
    }

    pub(crate) fn begin_trial(&mut self, previous: Detour, now: Duration) {
        if let Detour::Trying(other) = previous {
            self.refuse(other, now);
        }
        self.trial_began = now;
    }

    /// `timeout` is the election timeout.
    pub(crate) fn allows(
        &self,
        current: Detour,
        address: SocketAddr,
        timeout: Duration,
        now: Duration,
    ) -> bool {
        let waits = |(refused, at): &(SocketAddr, Duration)| {
            is_same(*refused, address) && now < *at + timeout * REFUSAL_TIMEOUTS
        };
        let is_busy = matches!(current, Detour::Trying(other) if !is_same(other, address))
            && now < self.trial_began + timeout * TRIAL_TIMEOUTS;
        !is_busy && !self.refused.iter().any(waits)
    }
}
