//! The send buffer of a host's socket, which all its peers share.
//!
//! A datagram normally leaves the buffer at once. But if nobody has its destination address, Linux
//! holds it while it asks for that neighbour with ARP, and enough of these block the socket for all
//! destinations.

use core::net::{IpAddr, SocketAddr};
use core::time::Duration;
use std::collections::BTreeMap;

use raft_net::{Connection, Drops, Sink, Transmit};

use super::tcp::Connections;
use crate::time::Time;

/// What the kernel charges for a datagram in addition to its length.
const DATAGRAM_COST: usize = 704;
/// The limit of one neighbour's queue, `unres_qlen_bytes`.
const NEIGHBOUR_BYTES: usize = 212_992;
/// After this time without a response to ARP, the neighbour's queue is dropped.
const ARP_TIMEOUT: Duration = Duration::from_secs(3);
/// For how long the address of a neighbour that has disappeared stays cached. Its datagrams are
/// lost on the wire meanwhile.
const CACHE_TIME: Duration = Duration::from_secs(15);

pub(super) struct SendBuffer {
    capacity: usize,
    neighbours: BTreeMap<IpAddr, Neighbour>,
}

#[derive(Clone, Copy)]
enum Neighbour {
    /// It was present at this time.
    Seen(Time),
    Unresolved {
        until: Time,
        held: usize,
    },
}

impl SendBuffer {
    pub(super) fn new(capacity: usize) -> SendBuffer {
        SendBuffer {
            capacity,
            neighbours: BTreeMap::new(),
        }
    }

    /// The bytes that each unresolved neighbour holds, and until when.
    fn queues(&self, now: Time) -> impl Iterator<Item = (Time, usize)> {
        self.neighbours
            .values()
            .filter_map(move |neighbour| match *neighbour {
                Neighbour::Unresolved { until, held } if now < until => Some((until, held)),
                _ => None,
            })
    }

    /// If the buffer is full, returns when it next has more space.
    pub(super) fn full_until(&self, now: Time) -> Option<Time> {
        let held: usize = self.queues(now).map(|(_, held)| held).sum();
        let first = self.queues(now).map(|(until, _)| until).min();
        first.filter(|_| held >= self.capacity)
    }

    /// Returns whether the datagram leaves the host.
    fn passes(&mut self, now: Time, to: IpAddr, bytes: usize, is_present: bool) -> bool {
        let (until, held) = match self.neighbours.get(&to) {
            _ if is_present => {
                self.neighbours.insert(to, Neighbour::Seen(now));
                return true;
            }
            Some(&Neighbour::Seen(at)) if now < at + CACHE_TIME => return true,
            Some(&Neighbour::Unresolved { until, held }) if now < until => (until, held),
            _ => (now + ARP_TIMEOUT, 0),
        };
        let held = NEIGHBOUR_BYTES.min(held + bytes + DATAGRAM_COST);
        self.neighbours
            .insert(to, Neighbour::Unresolved { until, held });
        false
    }
}

/// The sink of one flush.
pub(super) struct Socket<'a> {
    pub(super) now: Time,
    /// `None` if the hosts are not neighbours, so that a router absorbs the datagrams for an absent
    /// one.
    pub(super) buffer: Option<&'a mut SendBuffer>,
    pub(super) is_present: &'a dyn Fn(SocketAddr) -> bool,
    pub(super) sent: &'a mut Vec<(SocketAddr, Vec<u8>)>,
    pub(super) machine: usize,
    pub(super) connections: &'a mut Connections,
}

impl Sink for Socket<'_> {
    fn send(&mut self, transmit: Transmit<'_>, drops: &mut Drops) -> bool {
        let Transmit { to, bytes, .. } = transmit;
        if let Some(buffer) = &mut self.buffer {
            if buffer.full_until(self.now).is_some() {
                return false;
            }
            if !buffer.passes(self.now, to.ip(), bytes.len(), (self.is_present)(to)) {
                return true;
            }
        }
        self.sent.send(transmit, drops)
    }

    fn connect(&mut self, connection: Connection, to: SocketAddr, _: Option<u16>) {
        self.connections.connect(self.machine, connection, to);
    }

    fn write(&mut self, connection: Connection, bytes: &[u8]) -> usize {
        self.connections.write(self.machine, connection, bytes)
    }

    fn close(&mut self, connection: Connection) {
        self.connections.close(self.machine, connection);
    }
}
