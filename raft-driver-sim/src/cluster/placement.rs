//! Moves, replaces and clones hosts, and keeps the invariants of those that no configuration names.
//!
//! The machine with a node's id is always the host that the operator means by it. A host that loses
//! this role moves, with its address, its disk and its settings, to one of the machines that are
//! reserved for *strays*.

use core::time::Duration;
use std::collections::BTreeSet;

use raft_core::{Config, NodeId};
use raft_replica::member::{Admin, Member, MemberChange};

use super::addresses::name;
use super::host::Crash;
use super::hosts::Hosts;

/// What the configuration of the cluster says about a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Placement {
    /// It is the host of a node id, or its twin.
    Configured,
    /// Another host has its node id, but some nodes may still have its address.
    Replaced,
    /// No node has its address. It may keep this disk id, but must neither lead nor be admitted
    /// with another one.
    Stray { disk: u64 },
    /// The cluster was recovered without it. It has a history and leases of its own.
    FormerSite,
    /// The same for a cluster that the operator has recovered by mistake, and which must not affect
    /// the real one.
    Mistaken,
    /// It is the host of a node id, but has been given another data directory, which must not
    /// affect the cluster either.
    WrongDirectory,
}

impl Placement {
    /// Whether its votes and acknowledgements may count.
    pub(super) fn may_count(self) -> bool {
        matches!(self, Placement::Configured | Placement::Replaced)
    }

    /// Whether it belongs to another cluster than the one that is checked.
    pub(super) fn has_own_history(self) -> bool {
        matches!(
            self,
            Placement::FormerSite | Placement::Mistaken | Placement::WrongDirectory
        )
    }

    /// A stray may keep a disk that belonged to the cluster when its process started.
    pub(super) fn started(&mut self, member: &Member) {
        if let Placement::Stray { disk } = self {
            let was_member = member.identity().is_some() || member.view().term.0 > 0;
            *disk = member.disk().filter(|_| was_member).unwrap_or_default();
        }
    }

    /// `admitted` collects the disks of configured hosts. A clone that was made during the
    /// bootstrap may learn that its disk is one.
    pub(super) fn check(
        self,
        machine: NodeId,
        member: &Member,
        admitted: &mut BTreeSet<u64>,
    ) -> Result<(), String> {
        let own = member.identity().and(member.disk());
        let Placement::Stray { disk } = self else {
            admitted.extend(own);
            return Ok(());
        };
        let deed = if member.view().tenure.is_some() {
            "leads"
        } else if own.is_some_and(|own| own != disk && !admitted.contains(&own)) {
            "was admitted"
        } else {
            return Ok(());
        };
        let id = member.settings().config.id();
        Err(format!(
            "machine {machine} {deed} as node {id} at an address that nobody has configured"
        ))
    }
}

impl Hosts<'_> {
    /// What the operator writes for a node: its name, or its current IP address.
    pub(super) fn address_of(&self, node: NodeId) -> String {
        if self.setup.has_names {
            name(node)
        } else {
            self.wires.addresses.of(node).to_string()
        }
    }

    pub(super) fn stray_machines(&self) -> impl Iterator<Item = NodeId> + use<> {
        self.node_ids().skip(self.setup.nodes() - self.setup.strays)
    }

    /// Kills the process of a node, and gives its machine a new IP address. `cache_time` says how
    /// long each machine resolves the old one.
    pub(super) fn move_host(&mut self, node: NodeId, mut cache_time: impl FnMut() -> Duration) {
        self.crash(node, Crash::Kill);
        for machine in self.node_ids() {
            if self.host(machine).placement != Placement::FormerSite {
                let now = self.now();
                let time = Some(cache_time());
                self.wires.addresses.cache(machine, node, now, time);
            }
        }
        self.wires.addresses.renew(node);
        self.settings_mut(node).address = Some(self.address_of(node));
    }

    /// Writes the current addresses of its peers into a node's settings. Returns the request that
    /// makes its process reload them.
    pub(super) fn update_addresses(&mut self, node: NodeId) -> Admin {
        let mut peers = self.host(node).settings.peers.clone();
        for (id, address) in &mut peers {
            *address = self.address_of(*id);
        }
        self.settings_mut(node).peers.clone_from(&peers);
        Admin::SetAddresses(peers)
    }

    /// Gives a stray machine the settings of a node, an empty disk and a new address.
    pub(super) fn copy_settings(&mut self, node: NodeId, machine: NodeId) {
        self.wipe(machine);
        self.heal(machine);
        let addresses = &mut self.wires.addresses;
        addresses.renew(machine);
        addresses.unreachable.remove(&machine);
        addresses.clear_cache_of(machine);
        let (settings, drops_handshakes) = {
            let original = self.host(node);
            (original.settings.clone(), original.drops_handshakes)
        };
        let host = self.host_mut(machine);
        host.settings = settings;
        host.drops_handshakes = drops_handshakes;
        host.placement = Placement::Stray { disk: 0 };
    }

    /// The same with a copy of the node's disk, as when a virtual machine is cloned.
    pub(super) fn clone_host(&mut self, node: NodeId, machine: NodeId) {
        self.copy_settings(node, machine);
        self.swap_disk(machine, self.disk(node).copy());
    }

    /// Gives the first machine a copy of a node's disk, and the second an empty disk and its own
    /// node id. They list only each other. Returns the request that adds the second one, once the
    /// first has been recovered.
    pub(super) fn set_up_rehearsal(&mut self, node: NodeId, [first, second]: [NodeId; 2]) -> Admin {
        self.clone_host(node, first);
        self.copy_settings(node, second);
        let address = |machine| self.wires.addresses.of(machine).to_string();
        let survivor = (node, address(first));
        let added = (second, address(second));
        for (machine, (id, address), peer) in
            [(first, &survivor, &added), (second, &added, &survivor)]
        {
            let options = self.setup.options;
            let host = self.host_mut(machine);
            host.placement = Placement::Mistaken;
            host.settings.config = Config::new(*id, options).expect("the options are valid");
            host.settings.address = Some(address.clone());
            host.settings.peers = [peer.clone()].into();
            host.settings.learners.clear();
        }
        Admin::ChangeMembers(MemberChange::Add(added.0, added.1))
    }

    /// Hands the address, the disk and the settings of a node to a stray machine. The node has an
    /// empty disk, and must be [moved](Self::move_host) next.
    pub(super) fn set_host_aside(&mut self, node: NodeId, machine: NodeId, placement: Placement) {
        self.copy_settings(node, machine);
        let disk = self.wipe(node);
        let address = self.wires.addresses.of(node);
        self.swap_disk(machine, disk);
        self.wires.addresses.set(machine, address);
        self.host_mut(machine).placement = placement;
    }

    /// Makes these hosts an unreachable site with its own DNS, as far as there are stray machines.
    /// All of the nodes get new hosts.
    pub(super) fn lose_site(&mut self, nodes: &[NodeId]) {
        for (node, machine) in nodes.iter().zip(self.stray_machines()) {
            self.set_host_aside(*node, machine, Placement::FormerSite);
            let now = self.now();
            self.wires.addresses.unreachable.insert(machine);
            for id in self.node_ids() {
                self.wires.addresses.cache(machine, id, now, None);
            }
        }
        for node in nodes {
            self.move_host(*node, || Duration::ZERO);
        }
    }

    /// The hosts of a former site that are still running.
    pub(super) fn former_hosts(&self) -> impl Iterator<Item = NodeId> {
        self.stray_machines().filter(|id| {
            self.host(*id).placement == Placement::FormerSite && self.view(*id).is_some()
        })
    }
}
