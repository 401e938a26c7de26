//! Compares `--peer` with the membership.

use std::collections::BTreeSet;

use raft_core::{NodeId, Term};
use raft_driver_mio::Handle;
use tracing::warn;

use super::peers::Peer;

/// Warns if --peer differs from the membership. The log determines the membership, but an operator
/// may assume that --peer does.
pub(super) fn warn_if_members_differ(node: &Handle, peers: &[Peer]) {
    let log = node.latest().log.unwrap_or_default();
    let mut named: BTreeSet<NodeId> = peers.iter().map(|(id, _)| *id).collect();
    named.insert(node.id());
    // A read replica or an extra node need not be listed.
    let members = log
        .members
        .iter()
        .filter(|status| !(status.learner || status.extra) || named.contains(&status.id));
    let members: BTreeSet<NodeId> = members.map(|member| member.id).collect();
    // A joining node does not know the membership yet, and --peer is optional after the first
    // start.
    if !members.is_empty() && !peers.is_empty() && members != named {
        let list = |ids: &BTreeSet<NodeId>| {
            let ids: Vec<_> = ids.iter().map(NodeId::to_string).collect();
            ids.join(",")
        };
        let members = list(&members);
        let named = list(&named);
        let remedy = match node.latest().term {
            Term(0) => {
                "correct --peer; if the cluster was bootstrapped with a wrong list, remove the data directory and start with --init \
                 again"
            }
            _ => {
                "none while members rejoin with --auto, as they do after raft recover. Otherwise change the membership with raft add, \
                 remove or replace, or correct --peer, which only supplies addresses (see raft members)"
            }
        };
        warn!(
            event = "other_members",
            node = node.id().0,
            members,
            named,
            remedy
        );
    }
}
