//! Prevents a bootstrap while another node may still have the data.
//!
//! Read replicas, extra nodes and added voters need not be on the list of the nodes that bootstrap.
//! If all listed nodes lost their disks, they would serve an empty state beside a *survivor* with
//! the real one. So an empty node that has heard any node with data starts no cluster until it is
//! restarted. It must remember that, because the survivor stops for its recovery.
//!
//! A survivor that is down or cut off all the time keeps its files, but does not prevent the
//! bootstrap.

use std::collections::BTreeSet;
use std::time::Duration;

use raft_core::{LogIndex, NodeId};

use crate::files::disk_identity::DiskStatus;
use crate::member::context::Context;
use crate::member::times;
use crate::member::wire::handshake::Handshake;

#[derive(Default)]
pub(super) struct Survivors {
    /// The latest node with data that this one has heard while it was empty.
    pub(super) heard: Option<NodeId>,
    /// Since when all listed nodes have been ready to bootstrap.
    agreed: Option<Duration>,
}

/// A node that has only just bootstrapped or joined has nothing to lose. A damaged one may have.
fn has_data(handshake: &Handshake) -> bool {
    let disk = &handshake.disk_identity;
    let is_new = disk.is_admitted()
        && disk.former_cluster_ids.is_empty()
        && handshake
            .history
            .as_ref()
            .is_some_and(|history| history.commit == LogIndex(0));
    disk.status != DiskStatus::Empty && !is_new
}

impl Survivors {
    /// Sees each handshake while this disk is empty.
    pub(super) fn received(&mut self, from: NodeId, handshake: &Handshake) {
        if has_data(handshake) {
            self.heard = Some(from);
        }
    }

    /// A survivor, and the node that has heard it. The other listed nodes wait too, because they
    /// would be a majority without that one.
    pub(super) fn find(&self, cx: &Context, listed: &BTreeSet<NodeId>) -> Option<(NodeId, NodeId)> {
        let reported = |id| Some((cx.handshakes.get(&id)?.0.process.as_ref()?.survivor?, id));
        let current = cx
            .handshakes
            .iter()
            .find(|(_, (handshake, _))| has_data(handshake));
        let own = self
            .heard
            .map(|heard| (current.map_or(heard, |(id, _)| *id), cx.id));
        own.or_else(|| listed.iter().copied().find_map(reported))
    }

    /// Whether a bootstrap that `is_agreed` must still wait. If the settings suggest further nodes,
    /// it first listens for them.
    pub(super) fn hold_back(
        &mut self,
        cx: &Context,
        listed: &BTreeSet<NodeId>,
        is_agreed: bool,
    ) -> bool {
        self.agreed = is_agreed.then(|| self.agreed.unwrap_or(cx.now));
        let mut replicas = cx.settings.learners.iter();
        let listens =
            cx.settings.auto_scale.is_some() || replicas.any(|id| !cx.handshakes.contains_key(id));
        let is_early =
            |since| listens && cx.since(since) < times::LISTEN_TIMEOUTS * cx.election_timeout();
        self.agreed
            .is_some_and(|since| is_early(since) || self.find(cx, listed).is_some())
    }
}
