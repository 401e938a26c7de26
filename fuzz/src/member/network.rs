//! The packets in flight. Datagrams may be lost and reordered. The other channels keep their order
//! until their connection breaks.

use raft_replica::member::{Channel, Packet};

use super::node::NODES;

/// The first byte of the header of a datagram.
pub(super) const HEADER_WITH_PROCESS: u8 = 0xf6;
/// The oldest datagram is lost when more than these are in flight.
const MAX_DATAGRAMS: usize = 64;

#[derive(Clone, PartialEq)]
pub(super) enum Payload {
    Packet(Packet),
    /// A request for send credit, which is granted when everything before it has arrived.
    Connect(Channel),
}

#[derive(Clone, PartialEq)]
pub(super) struct Transit {
    pub(super) from: usize,
    pub(super) to: usize,
    pub(super) payload: Payload,
}

impl Transit {
    pub(super) fn channel(&self) -> Channel {
        match &self.payload {
            Payload::Packet(packet) => packet.channel(),
            Payload::Connect(channel) => *channel,
        }
    }

    pub(super) fn is_datagram(&self) -> bool {
        self.channel() == Channel::Datagram
    }
}

#[derive(Default)]
pub(super) struct Network {
    /// Oldest first.
    pub(super) in_flight: Vec<Transit>,
    /// A bit for each node on one side of the partition.
    pub(super) partition: u8,
    /// The process in the header of each node's latest datagram.
    pub(super) processes: [[u8; 8]; NODES],
}

impl Network {
    pub(super) fn is_cut(&self, transit: &Transit) -> bool {
        (self.partition >> transit.from ^ self.partition >> transit.to) & 1 == 1
    }

    /// A partition drops new datagrams, and delays everything else.
    pub(super) fn send(&mut self, transit: Transit) {
        if let Payload::Packet(Packet::Datagram(bytes)) = &transit.payload
            && bytes.first() == Some(&HEADER_WITH_PROCESS)
        {
            self.processes[transit.from].copy_from_slice(&bytes[17..25]);
        }
        match transit.payload {
            Payload::Connect(_) if self.in_flight.contains(&transit) => return,
            Payload::Packet(_) if transit.is_datagram() && self.is_cut(&transit) => return,
            _ => self.in_flight.push(transit),
        }
        if self.in_flight.len() > MAX_DATAGRAMS
            && let Some(oldest) = self.in_flight.iter().position(Transit::is_datagram)
        {
            self.in_flight.remove(oldest);
        }
    }

    /// The position of the packet that a byte selects. For an ordered channel, that is the
    /// channel's first packet.
    pub(super) fn select(&self, choice: u8) -> Option<usize> {
        let position = usize::from(choice).checked_rem(self.in_flight.len())?;
        let route = |transit: &Transit| (transit.from, transit.to, transit.channel());
        match &self.in_flight[position] {
            chosen if chosen.is_datagram() => Some(position),
            chosen => self
                .in_flight
                .iter()
                .position(|transit| route(transit) == route(chosen)),
        }
    }

    /// Drops what the connection between two nodes carries.
    pub(super) fn disconnect(&mut self, a: usize, b: usize) {
        self.in_flight.retain(|transit| {
            transit.is_datagram() || ![(a, b), (b, a)].contains(&(transit.from, transit.to))
        });
    }
}
