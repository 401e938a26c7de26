//! The counters of dropped datagrams.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use raft_core::NodeId;
use tracing::warn;

/// The minimum interval between two warnings with the same reason.
const WARNING_INTERVAL: Duration = Duration::from_secs(1);

/// Counts dropped datagrams and messages by reason. Warnings are rate-limited, so that a flood of
/// datagrams cannot flood the log.
#[derive(Debug)]
pub struct Drops {
    node: NodeId,
    by_reason: BTreeMap<&'static str, Dropped>,
    key_remedy: Option<String>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Dropped {
    count: u64,
    /// The number of drops since the last warning.
    unreported: u64,
    warned: Option<Duration>,
}

impl Drops {
    /// Creates the counters. `node` is the id of this node, which appears in warnings.
    pub fn new(node: NodeId) -> Drops {
        Drops {
            node,
            by_reason: BTreeMap::new(),
            key_remedy: None,
        }
    }

    /// Replaces the remedy in the warnings about senders with another key, for a driver that has
    /// chosen the key itself. Not a stable interface.
    #[doc(hidden)]
    pub fn set_key_remedy(&mut self, remedy: Option<String>) {
        self.key_remedy = remedy;
    }

    /// Whether the sender of a datagram that was dropped for this reason lacks this node's key.
    /// Not a stable interface.
    #[doc(hidden)]
    pub fn is_about_key(reason: &str) -> bool {
        matches!(reason, "unsealed" | "unknown_key" | "unauthentic")
    }

    /// Counts a drop without a warning. Use this for drops that also happen in healthy networks.
    pub fn count(&mut self, reason: &'static str) {
        self.by_reason.entry(reason).or_default().count += 1;
    }

    /// Counts a drop, and logs a warning at most once per second for each reason. A warning that
    /// covers several drops has the details of the last one.
    pub fn warn(
        &mut self,
        now: Duration,
        reason: &'static str,
        peer: Option<NodeId>,
        address: Option<SocketAddr>,
        error: Option<&io::Error>,
    ) {
        self.count(reason);
        let drops = self.by_reason.entry(reason).or_default();
        drops.unreported += 1;
        let is_due = |warned| now.saturating_sub(warned) >= WARNING_INTERVAL;
        if drops.warned.is_none_or(is_due) {
            let remedy = match &self.key_remedy {
                Some(key_remedy) if Drops::is_about_key(reason) => key_remedy,
                _ => remedy(reason),
            };
            warn!(
                event = "dropped",
                node = self.node.0,
                reason,
                count = drops.unreported,
                peer = peer.map(|peer| peer.0),
                address = address.map(display),
                error = error.map(display),
                remedy
            );
            drops.unreported = 0;
            drops.warned = Some(now);
        }
    }

    /// The number of drops for each reason.
    pub fn counts(&self) -> BTreeMap<String, u64> {
        let drops = self.by_reason.iter();
        drops
            .map(|(reason, drops)| ((*reason).to_owned(), drops.count))
            .collect()
    }
}

/// The advice to the operator that accompanies the warning.
fn remedy(reason: &str) -> &'static str {
    match reason {
        "malformed" => {
            "another program is sending to this port: stop it, or choose another port. A TCP proxy must not use the PROXY protocol"
        }
        "version" => "run the same release on all nodes",
        "unsealed" => "give the sender the key file of this node",
        "sealed" => "give this node the key file of the sender",
        "other_cluster" => "give all nodes the same cluster name, or each cluster its own ports",
        "other_node" => {
            "the sender expects another node id at this address: correct the id of this node or its address at the sender, or finish Handle::replace_member"
        }
        "unknown_peer" | "message_unknown_sender" => {
            "no action is needed if the sender is a new member (Handle::add_voter); otherwise add it to the peers of this node, or stop it"
        }
        "unknown_key" | "unauthentic" => {
            "copy the same key file to all nodes and reload them, unless the sender is a rehearsal, which must keep its own key"
        }
        "other_timing" => "give all nodes the same heartbeat, election timeout and kill delay",
        "other_voters" => {
            "name the same voters on all nodes (each node plus its peers), because different lists can elect two leaders. If a node \
             with the wrong list is still in term 0, move its state directory away and start it with Start::Found again; in a later term it \
             may hold writes, so correct the other nodes instead"
        }
        "stale" => {
            "this peer does not hear this node: check its address, and the firewall or proxy on the way. If only TCP passes, set Settings::tcp on all nodes"
        }
        "stale_elsewhere" => {
            "the sender does not hear this node. If it is a copy or a rehearsal, stop it; if this peer has moved, correct its address; if UDP \
             does not reach it, as after the restart of a container with a published port, set Settings::tcp on all nodes; otherwise two \
             nodes use its id: start one of them with a new id and state"
        }
        "cloned_id" => {
            "if the sender is a copy or a rehearsal, stop it; if this peer has moved, correct its address; otherwise two nodes use its \
             id: start one of them with a new id and state"
        }
        "unconfigured_address" => {
            "another host uses the id of this peer: stop that host. If the peer has moved, it is reached when its name resolves there"
        }
        "implausible_term" => {
            "the state of the sender is corrupt: start it with a new id and state"
        }
        "no_streams" => "build raft-net with the feature `quic`",
        "lease_too_long" => "give all nodes the same election timeout",
        "message_impossible" | "stream_malformed" => {
            "run the same release on all nodes, and check that no node has been cloned"
        }
        "accept_failed" => "raise the limit on open files",
        "send_failed" | "receive_failed" => "check the network and the firewall of this host",
        _ => "compare the versions and the options of all nodes",
    }
}
