//! Which machine answers to a number. Each has its own, unless it is a twin of another one.

use std::collections::BTreeMap;

use raft_core::NodeId;
use raft_replica::member::{Input, LinkEvent, LinkOrder};

use super::transport::address;

#[derive(Default)]
pub(super) struct Names {
    /// The number under which each twin runs.
    pub(super) twins: BTreeMap<NodeId, NodeId>,
    /// Where a sender's packets for a number go. Everybody hears both machines of that number.
    pub(super) routes: BTreeMap<(NodeId, NodeId), NodeId>,
}

impl Names {
    pub(super) fn number(&self, machine: NodeId) -> NodeId {
        self.twins.get(&machine).copied().unwrap_or(machine)
    }

    pub(super) fn machine(&self, sender: NodeId, number: NodeId) -> NodeId {
        self.routes
            .get(&(sender, number))
            .copied()
            .unwrap_or(number)
    }

    /// A member's order, for a transport that knows only machines. It knows all that `may_be_twins`.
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
                        (twin.id, twin.address, twin.is_former) =
                            (machine, address(machine), false);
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
                from: self.number(from),
                packet,
            },
            Input::Link {
                peer,
                event: LinkEvent::Called(_),
            } => Input::Link {
                peer: self.number(peer),
                event: LinkEvent::Called(Some(address(self.number(peer)))),
            },
            Input::Link { peer, event } => Input::Link {
                peer: self.number(peer),
                event,
            },
            other => other,
        }
    }
}
