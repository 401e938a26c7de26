//! The outputs of an endpoint.

use std::net::SocketAddr;
use std::time::Duration;

use raft_core::NodeId;
use raft_replica::member::{Input, LinkEvent, Packet};

use crate::drops::Drops;

/// A duty of the host.
#[derive(Debug)]
pub enum Event {
    /// Give this packet or link event to the member.
    Input(Input),
    /// Look up a name, and give the result to [`resolved`](crate::Endpoint::resolved).
    Resolve(Lookup),
    /// This peer asks for a [report](crate::Endpoint::send_report). Only operators miss an answer.
    ReportRequest(NodeId),
}

impl Event {
    pub(crate) fn packet(from: NodeId, packet: Packet) -> Event {
        Event::Input(Input::Packet { from, packet })
    }

    pub(crate) fn link(peer: NodeId, event: LinkEvent) -> Event {
        Event::Input(Input::Link { peer, event })
    }
}

/// The name of a peer, to be looked up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lookup {
    pub(crate) id: NodeId,
    pub(crate) began: Duration,
    /// The name of its host.
    pub host: String,
    /// Its UDP port.
    pub port: u16,
}

/// One datagram, or several in a row.
#[derive(Clone, Copy, Debug)]
pub struct Transmit<'a> {
    /// The receiver.
    pub to: SocketAddr,
    /// The bytes of all datagrams.
    pub bytes: &'a [u8],
    /// The length of each, if there are [several](Sink::max_joined). The last one may be shorter.
    pub length: Option<usize>,
}

impl<'a> Transmit<'a> {
    /// The single datagrams.
    pub fn datagrams(self) -> impl Iterator<Item = &'a [u8]> {
        self.bytes.chunks(self.length.unwrap_or(usize::MAX).max(1))
    }
}

/// Takes outgoing datagrams, straight from the buffers of the endpoint: a socket, or a list.
pub trait Sink {
    /// Takes the datagrams, or counts their loss. False if the sink is full: the next flush offers them again.
    fn send(&mut self, transmit: Transmit<'_>, drops: &mut Drops) -> bool;

    /// How many datagrams one call may bring.
    fn max_joined(&self) -> usize {
        1
    }
}

impl Sink for Vec<(SocketAddr, Vec<u8>)> {
    fn send(&mut self, transmit: Transmit<'_>, _: &mut Drops) -> bool {
        self.extend(transmit.datagrams().map(|it| (transmit.to, it.to_vec())));
        true
    }
}
