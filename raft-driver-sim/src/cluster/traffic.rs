//! Drops or delays individual packets, and records which links carry packets, so that a search knows which ones it can disturb.

use core::time::Duration;
use std::collections::BTreeSet;

use raft_core::NodeId;
use raft_replica::member::{Channel, Packet};

use super::hosts::Hosts;
use crate::settings::Conditions;

/// The datagrams, or the packets in streams, from one machine to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Flow {
    pub(super) from: NodeId,
    pub(super) to: NodeId,
    pub(super) is_stream: bool,
}

/// What happens to the next packet of a flow.
#[derive(Clone, Copy)]
pub(super) enum PacketFault {
    /// A stream cannot lose a single packet, so its connection breaks.
    Drop,
    /// In a stream, later packets wait behind it.
    Delay(Duration),
}

#[derive(Default)]
pub(super) struct Traffic {
    /// The flows that have carried a packet, while a search records them.
    pub(super) used: Option<BTreeSet<Flow>>,
    pub(super) packet_faults: Vec<(Flow, PacketFault)>,
}

impl Hosts<'_> {
    pub(super) fn transmit(&mut self, from: NodeId, to: NodeId, packet: Packet) {
        let (a, b) = (from.0 as usize, to.0 as usize);
        let is_stream = packet.channel() != Channel::Datagram;
        let flow = Flow {
            from,
            to,
            is_stream,
        };
        if let Some(used) = &mut self.traffic.used
            && !self.wires.network.is_cut(a, b)
        {
            used.insert(flow);
        }
        let limit = self
            .host(from)
            .largest_packet
            .min(self.host(to).largest_packet);
        if matches!(packet, Packet::Frame(_)) && packet.size() > limit {
            return self.disconnect(from, to);
        }
        let index = self
            .traffic
            .packet_faults
            .iter()
            .position(|it| it.0 == flow);
        match index.map(|index| self.traffic.packet_faults.remove(index).1) {
            None => self.transport.send(&mut self.wires, a, b, packet),
            Some(PacketFault::Drop) if is_stream => self.disconnect(from, to),
            Some(PacketFault::Drop) => {}
            Some(PacketFault::Delay(delay)) => {
                let slow = Conditions::delay(delay..=delay);
                self.wires.network.set_conditions(a, b, Some(slow));
                self.transport.send(&mut self.wires, a, b, packet);
                self.wires.network.set_conditions(a, b, None);
            }
        }
    }
}
