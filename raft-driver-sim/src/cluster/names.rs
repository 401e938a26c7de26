//! Maps between machines and node ids. They are the same, except that a twin runs under the node id
//! of another machine.

use std::collections::BTreeMap;

use raft_core::NodeId;
use raft_replica::member::{Input, LinkEvent, LinkOrder};

use super::transport::address;

#[derive(Default)]
pub(super) struct Names {
    /// The node id under which each twin runs.
    pub(super) twins: BTreeMap<NodeId, NodeId>,
    /// For a sender and a node id, the machine that receives the packets. Every node receives from
    /// both machines with that id.
    pub(super) routes: BTreeMap<(NodeId, NodeId), NodeId>,
}

impl Names {
    pub(super) fn node_id(&self, machine: NodeId) -> NodeId {
        self.twins.get(&machine).copied().unwrap_or(machine)
    }

    pub(super) fn machine(&self, sender: NodeId, node_id: NodeId) -> NodeId {
        self.routes
            .get(&(sender, node_id))
            .copied()
            .unwrap_or(node_id)
    }

    /// Translates a member's link order from node ids to machines. All of `may_be_twins` are added
    /// as peers, so their packets arrive.
    pub(super) fn order(
        &self,
        sender: NodeId,
        order: LinkOrder,
        may_be_twins: impl Iterator<Item = NodeId>,
    ) -> LinkOrder {
        match order {
            LinkOrder::Connect(to, channel) => {
                LinkOrder::Connect(self.machine(sender, to), channel)
            }
            LinkOrder::Reset(to) => LinkOrder::Reset(self.machine(sender, to)),
            LinkOrder::Peers(mut peers) => {
                for machine in may_be_twins {
                    if let Some(mut twin) = peers.first().cloned() {
                        twin.id = machine;
                        twin.address = address(machine);
                        twin.is_former = false;
                        peers.push(twin);
                    }
                }
                LinkOrder::Peers(peers)
            }
        }
    }

    pub(super) fn input(&self, input: Input) -> Input {
        match input {
            _ if self.twins.is_empty() => input,
            Input::Packet { from, packet } => Input::Packet {
                from: self.node_id(from),
                packet,
            },
            Input::Link {
                peer,
                event: LinkEvent::Called(_),
            } => Input::Link {
                peer: self.node_id(peer),
                event: LinkEvent::Called(Some(address(self.node_id(peer)))),
            },
            Input::Link { peer, event } => Input::Link {
                peer: self.node_id(peer),
                event,
            },
            other => other,
        }
    }
}
