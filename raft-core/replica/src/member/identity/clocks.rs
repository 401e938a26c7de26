//! Warns if the wall clocks of the members differ.
//!
//! Raft and the leases use only monotonic clocks. But the member that receives an absolute expiry
//! time converts it to a duration with its own wall clock, so a key lives too long or too briefly
//! by that clock's error. Each handshake therefore carries its sender's time.

use std::time::Duration;

use raft_core::NodeId;
use tracing::{info, warn};

use crate::member::context::Context;
use crate::member::node_map::NodeMap;
use crate::member::times;

#[derive(Default)]
pub(crate) struct Clocks {
    /// The peers whose clocks differ.
    skewed: NodeMap<Skew>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Skew {
    Suspected { since: Duration },
    Reported,
}

impl Clocks {
    pub(crate) fn reported(&self) -> Vec<u64> {
        let reported = self
            .skewed
            .iter()
            .filter(|(_, skew)| **skew == Skew::Reported);
        reported.map(|(id, _)| id.0).collect()
    }

    /// Compares the time in a handshake that has just arrived with this member's.
    pub(super) fn compare(&mut self, cx: &Context, from: NodeId, theirs: Option<u64>) {
        let (Some(own), Some(theirs)) = (cx.wall_clock.millis(cx.now), theirs) else {
            return;
        };
        let node = cx.id.0;
        let peer = from.0;
        let timeout = cx.election_timeout();
        let difference = Duration::from_millis(theirs.abs_diff(own));
        // The handshake's travel time makes the peer seem behind. On a link that works, it is less
        // than an election timeout.
        let (skew, peer_is) = if theirs > own {
            (difference, "ahead")
        } else {
            (difference.saturating_sub(timeout), "behind")
        };
        let skewed = &mut self.skewed;
        skewed.retain(|id, _| cx.handshakes.contains_key(id));
        let state = match skewed.remove(&from) {
            Some(Skew::Reported) if skew > times::MAX_RECOVERED_SKEW => Skew::Reported,
            Some(Skew::Reported) => return info!(event = "clocks_agree", node, peer),
            _ if skew <= times::MAX_SKEW => return,
            None => Skew::Suspected { since: cx.now },
            Some(Skew::Suspected { since })
                if cx.now < since + timeout * times::LASTING_TIMEOUTS =>
            {
                Skew::Suspected { since }
            }
            Some(Skew::Suspected { .. }) => {
                let seconds = difference.as_secs_f64();
                let remedy = "synchronize the clocks of the hosts, for example with NTP. Until then, absolute and restored expiry times \
                          are wrong by this much on the host whose clock is off, and so are those in its backups";
                warn!(
                    event = "clocks_differ",
                    node, peer, peer_is, seconds, remedy
                );
                Skew::Reported
            }
        };
        skewed.insert(from, state);
    }
}
