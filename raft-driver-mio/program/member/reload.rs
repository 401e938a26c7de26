//! Reloads the secrets and the peers' addresses on SIGHUP.

use std::collections::BTreeSet;
use std::sync::Weak;

use raft_core::{NodeId, Term};
use raft_driver_mio::Handle;
use raft_driver_mio::kv::Server;
use tracing::{error, info, warn};

use super::config::{self, RawOptions};
use super::options::Options;
use super::peers::Peer;
use super::systemd;

/// Reloads `node`, which was started with the options in `raw_options`. On an error, it logs the error and changes nothing.
pub(crate) fn reload(node: &Handle, server: &Weak<Server>, raw_options: &RawOptions) {
    let id = node.id().0;
    systemd::reloading(|| match try_reload(node, server, raw_options) {
        Ok(()) => info!(event = "reloaded", node = id),
        Err(error) => error!(event = "reload_failed", node = id, error),
    });
}

fn try_reload(node: &Handle, server: &Weak<Server>, before: &RawOptions) -> Result<(), String> {
    let (options, now) = config::read::<Options>(None)?;
    for ((name, before), now) in before.iter().zip(now.values()) {
        let same = match name.as_str() {
            "peer" | "kv-address" => true,
            "key-file" | "kv-password-file" | "kv-tls-cert-file" | "kv-tls-key-file" => {
                before.is_some() == now.is_some()
            }
            _ => before == now,
        };
        if !same {
            let [before, now] = [before, now].map(|text| text.as_deref().unwrap_or("not set"));
            return Err(format!(
                "{name}: changed from {before} to {now}, but only the keys, password, certificate and peer addresses can be \
                 reloaded: undo the change, or restart the node"
            ));
        }
    }
    let settings = options.settings()?;
    if settings.id != node.id() {
        return Err(format!(
            "peer: the new list would change this node's id to {}: undo the change",
            settings.id
        ));
    }
    let access = options.store.access(options.kv)?;
    // Replace the addresses first, because the node may reject them.
    let replaced = node.replace_addresses(settings.peers.clone());
    replaced.map_err(|error| error.to_string())?;
    warn_if_members_differ(node, &settings.peers);
    if let Some(server) = server.upgrade() {
        server
            .replace_access(access)
            .map_err(|error| error.to_string())?;
    }
    match settings.keys {
        Some(keys) => node.replace_keys(keys).map_err(|error| error.to_string()),
        None => Ok(()),
    }
}

/// Warns if --peer differs from the membership. The log determines the membership, but an operator may assume that --peer does.
pub(super) fn warn_if_members_differ(node: &Handle, peers: &[Peer]) {
    let log = node.latest().log.unwrap_or_default();
    let mut named: BTreeSet<NodeId> = peers.iter().map(|(id, _)| *id).collect();
    named.insert(node.id());
    // A read replica need not be listed.
    let members = log
        .members
        .iter()
        .filter(|it| !it.learner || named.contains(&it.id));
    let members: BTreeSet<NodeId> = members.map(|member| member.id).collect();
    // A joining node does not know the membership yet, and --peer is optional after the first start.
    if !members.is_empty() && !peers.is_empty() && members != named {
        let list = |ids: &BTreeSet<NodeId>| {
            let ids: Vec<_> = ids.iter().map(NodeId::to_string).collect();
            ids.join(",")
        };
        let (members, named) = (list(&members), list(&named));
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
