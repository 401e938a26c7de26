//! The outputs of an endpoint.

use std::net::SocketAddr;
use std::time::Duration;

use raft_core::NodeId;
use raft_replica::member::{Input, LinkEvent, Packet};
use serde::{Deserialize, Serialize};

use crate::drops::Drops;

/// Something that the driver must handle.
#[derive(Debug)]
pub enum Event {
    /// Pass this packet or link event to the member.
    Input(Input),
    /// Resolve a host name, and pass the result to [`resolved`](crate::Endpoint::resolved).
    Resolve(Lookup),
    /// This peer requests a [status report](crate::Endpoint::send_report). Ignoring the request
    /// affects only what operators see.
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

/// A request to resolve the host name of a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lookup {
    pub(crate) id: NodeId,
    pub(crate) began: Duration,
    /// The host name.
    pub host: String,
    /// The peer's port.
    pub port: u16,
}

/// The protocol by which a node sends to a peer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Carrier {
    /// UDP, which applies whenever TCP does not.
    #[default]
    Udp,
    /// The peer has greeted this node on a TCP connection.
    Tcp,
}

/// Identifies a TCP connection. An endpoint never uses a value twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Connection(pub(crate) u64);

/// One datagram, or several consecutive datagrams for the same destination, as used by segmentation
/// offload (GSO).
#[derive(Clone, Copy, Debug)]
pub struct Transmit<'a> {
    /// The destination.
    pub to: SocketAddr,
    /// The bytes of all datagrams.
    pub bytes: &'a [u8],
    /// The length of each datagram, if there are [several](Sink::max_joined). The last one may be
    /// shorter.
    pub length: Option<usize>,
}

impl<'a> Transmit<'a> {
    /// Iterates over the individual datagrams.
    pub fn datagrams(self) -> impl Iterator<Item = &'a [u8]> {
        self.bytes.chunks(self.length.unwrap_or(usize::MAX).max(1))
    }
}

/// The destination of outgoing datagrams, such as a socket or a `Vec`. It borrows them from the
/// endpoint's buffers, which avoids a copy.
pub trait Sink {
    /// Sends the datagrams, or counts them in `drops` if they cannot be sent. Returns false if the
    /// sink is full, in which case the next flush offers them again.
    fn send(&mut self, transmit: Transmit<'_>, drops: &mut Drops) -> bool;

    /// The maximum number of datagrams in one [`Transmit`].
    fn max_joined(&self) -> usize {
        1
    }

    /// Starts to open a TCP connection, without waiting. If that fails, call
    /// [`closed`](crate::Endpoint::closed) after the flush. This and the next two methods are
    /// called only with [`Settings::tcp`](crate::Settings::tcp).
    ///
    /// `max_segment` is the value for `TCP_MAXSEG`. Ignoring it matters only on a path that
    /// silently drops large packets.
    fn connect(&mut self, _connection: Connection, _to: SocketAddr, _max_segment: Option<u16>) {}

    /// Writes to a connection without waiting or delaying (`TCP_NODELAY`), and returns the number
    /// of bytes written. That is 0 while the connection is being opened. If bytes remain, flush
    /// again once it is writable.
    fn write(&mut self, _connection: Connection, _bytes: &[u8]) -> usize {
        0
    }

    /// Closes a connection, unless it is closed already.
    fn close(&mut self, _connection: Connection) {}
}

impl Sink for Vec<(SocketAddr, Vec<u8>)> {
    fn send(&mut self, transmit: Transmit<'_>, _: &mut Drops) -> bool {
        self.extend(
            transmit
                .datagrams()
                .map(|datagram| (transmit.to, datagram.to_vec())),
        );
        true
    }
}
