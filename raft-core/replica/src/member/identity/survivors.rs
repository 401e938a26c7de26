//! Delays a bootstrap while an [extra node](crate::member::membership::scaling) may still have the data.
//!
//! The bootstrap nodes do not list the extra nodes, so they cannot ask them. If all of them lost their disks, they would serve an empty
//! state beside nodes that have the real one, and even beside a cluster that was recovered from such a node. So they first listen for
//! calls. A survivor that is down or cut off meanwhile keeps its files, but does not prevent the bootstrap.

use std::time::Duration;

use raft_core::NodeId;

use super::handshake::configured_ids;
use crate::files::disk_identity::DiskStatus;
use crate::member::context::Context;

/// A transport calls a peer after at most six election timeouts of silence.
const LISTEN_TIMEOUTS: u32 = 8;

/// A node that is not listed, and had data at its latest handshake. It still counts after it has stopped, as it must for a recovery.
pub(super) fn find(cx: &Context) -> Option<NodeId> {
    let listed = cx.settings.auto_scale.and(configured_ids(&cx.settings))?;
    let (id, _) = cx.handshakes.iter().find(|(id, (it, _))| {
        !listed.contains(id) && it.disk_identity.status != DiskStatus::Empty
    })?;
    Some(*id)
}

/// Since when all listed nodes have been ready to bootstrap.
#[derive(Default)]
pub(super) struct BootstrapDelay(Option<Duration>);

impl BootstrapDelay {
    /// Whether a bootstrap that `is_agreed` must still wait.
    pub(super) fn holds_back(&mut self, cx: &Context, is_agreed: bool) -> bool {
        self.0 = is_agreed.then(|| self.0.unwrap_or(cx.now));
        let is_early = |since| cx.since(since) < LISTEN_TIMEOUTS * cx.election_timeout();
        cx.settings.auto_scale.is_some()
            && self
                .0
                .is_some_and(|since| is_early(since) || find(cx).is_some())
    }
}
