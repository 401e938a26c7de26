//! Drops or delays individual packets, and records which links carry packets, so that a search
//! knows which ones it can disturb.

use core::time::Duration;
use std::collections::BTreeSet;

use raft_core::NodeId;
use raft_replica::member::{Channel, Packet};

use super::hosts::Hosts;
use super::transport::Wires;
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
    /// A stream of the model cannot lose a single packet, so its connection breaks.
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

impl Wires {
    /// Records a packet on a flow, and returns the fault that is waiting for it.
    pub(super) fn fault_of(&mut self, flow: Flow) -> Option<PacketFault> {
        let Traffic {
            used,
            packet_faults,
        } = &mut self.traffic;
        if let Some(used) = used
            && !self
                .network
                .is_cut(flow.from.0 as usize, flow.to.0 as usize)
        {
            used.insert(flow);
        }
        let index = packet_faults.iter().position(|entry| entry.0 == flow)?;
        Some(packet_faults.remove(index).1)
    }
}

impl Hosts<'_> {
    pub(super) fn transmit(&mut self, from: NodeId, to: NodeId, packet: Packet) {
        let a = from.0 as usize;
        let b = to.0 as usize;
        let is_stream = packet.channel() != Channel::Datagram;
        let limit = self
            .host(from)
            .largest_packet
            .min(self.host(to).largest_packet);
        if matches!(packet, Packet::Frame(_)) && packet.size() > limit {
            self.host_mut(from).oversized_packet_at = Some(self.now());
            return self.disconnect(from, to);
        }
        // The real transport gets these faults in its own datagrams.
        let flow = (!self.transport.is_real()).then_some(Flow {
            from,
            to,
            is_stream,
        });
        match flow.and_then(|flow| self.wires.fault_of(flow)) {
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
