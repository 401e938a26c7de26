//! Faults that last for a while, and the rules for ending them.
//!
//! A scenario's own outage and an injected one may together affect a majority. So every outage ends
//! when the scenario has been stuck for a while, and only a scenario that is stuck without any
//! outage is a failure.

use raft_core::NodeId;
use raft_replica::member::Lane;

use super::fault::Nodes;
use super::scenario::T;
use crate::cluster::database::ExportError;
use crate::cluster::{Crash, Hosts};
use crate::time::Time;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outage {
    /// The process is killed, and is not restarted.
    Down(NodeId),
    Paused(NodeId),
    /// Another process has filled the disk.
    Full(NodeId),
    Quota(NodeId),
    NoInodes(NodeId),
    BadExports(NodeId, ExportError),
    /// These nodes are cut off from the rest.
    Split(Nodes),
    /// The link from the first node to the second is cut.
    Cut(NodeId, NodeId),
    Stalled(NodeId, Lane),
    /// Each sync of these nodes takes longer than an election timeout.
    SlowDisks(Nodes),
    /// The round trips of this node are too long for a lease.
    SlowLink(NodeId),
    /// The node has restarted with a new IP address, and its name still resolves to the old one.
    Moved(NodeId),
}

/// When an outage ends. A stuck scenario ends them in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Until {
    Time(Time),
    Stuck,
    /// A step of the scenario ends it.
    Step,
}

#[derive(Default)]
pub(super) struct Outages(Vec<(Until, Outage)>);

impl Outages {
    pub(super) fn contains(&self, outage: Outage) -> bool {
        self.0.iter().any(|entry| entry.1 == outage)
    }

    pub(super) fn begin(&mut self, hosts: &mut Hosts<'_>, outage: Outage, until: Until) {
        self.0.push((until, outage));
        self.apply(hosts, outage);
    }

    pub(super) fn end_if(&mut self, hosts: &mut Hosts<'_>, ends: impl Fn(Until, Outage) -> bool) {
        let ended: Vec<_> = self
            .0
            .extract_if(.., |entry| ends(entry.0, entry.1))
            .collect();
        for (_, outage) in ended {
            self.apply(hosts, outage);
        }
    }

    /// Ends the outages that come first in the order of [`Until`]. Returns whether there were any.
    pub(super) fn end_first(&mut self, hosts: &mut Hosts<'_>) -> bool {
        let first = self.0.iter().map(|entry| entry.0).min();
        self.end_if(hosts, |until, _| Some(until) == first);
        first.is_some()
    }

    /// Updates the machines to match the list, after this outage has begun or ended.
    fn apply(&self, hosts: &mut Hosts<'_>, outage: Outage) {
        let lasts = self.contains(outage);
        match outage {
            Outage::Down(node) if lasts => hosts.crash(node, Crash::Kill),
            Outage::Down(_) => {}
            Outage::Moved(node) if lasts => hosts.move_host(node, || 1_000 * T),
            Outage::Moved(_) => hosts.wires.addresses.flush(),
            Outage::Paused(node) => hosts.set_paused(node, lasts),
            Outage::Full(node) if lasts => hosts.disk(node).fill(0),
            Outage::Quota(node) if lasts => hosts.disk(node).use_up_quota(0),
            Outage::NoInodes(node) if lasts => hosts.disk(node).use_up_inodes(0),
            Outage::BadExports(node, error) if lasts => hosts.disk(node).fail_exports(error),
            Outage::BadExports(node, _)
            | Outage::Full(node)
            | Outage::Quota(node)
            | Outage::NoInodes(node) => hosts.disk(node).end_faults(),
            Outage::Stalled(node, lane) => hosts.set_stalled(node, lane, lasts),
            Outage::SlowDisks(nodes) => {
                for node in nodes.iter() {
                    hosts.host_mut(node).sync_time = lasts.then_some(T * 11 / 10..=T * 12 / 10);
                }
            }
            Outage::SlowLink(node) => hosts.set_link_delay(node, T * 2 / 5 * u32::from(lasts)),
            Outage::Split(_) | Outage::Cut(..) => {
                for from in hosts.node_ids() {
                    for to in hosts.node_ids() {
                        hosts.set_cut(from, to, self.separates(from, to));
                    }
                }
            }
        }
    }

    fn separates(&self, a: NodeId, b: NodeId) -> bool {
        let separates =
            |outage| matches!(outage, Outage::Split(side) if side.contains(a) != side.contains(b));
        self.0.iter().any(|entry| separates(entry.1)) || self.contains(Outage::Cut(a, b))
    }
}
