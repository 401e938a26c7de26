//! The contract between a member and its transport.

use bytes::Bytes;
use raft_core::{Message, NodeId, wire};

use super::cause::Cause;
use super::recovery::Recovery;
use super::trailer;

/// How a packet travels.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Channel {
    /// Votes, heartbeats, responses and handshakes. They may be lost, repeated or reordered, but
    /// must not wait behind the other channels.
    Datagram,
    /// Entries and requests, in order, until the link [breaks](LinkEvent::Broken).
    Ordered,
    /// A snapshot, in order too. It may share a connection with `Ordered`.
    Bulk,
}

/// Data for another member. A transport needs only [`channel`](Packet::channel),
/// [`to_bytes`](Packet::to_bytes) and [`from_bytes`](Packet::from_bytes). New features of the
/// member are new frames, so they change no transport.
///
/// A transport must carry packets of up to
/// [`Limits::largest_packet`](crate::member::Limits::largest_packet) bytes. If it cannot, it must
/// report the link as [broken](LinkEvent::Broken), and the status then says that [nothing
/// commits](crate::member::LogStatus::cannot_commit).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Packet {
    /// A message of the core without entries.
    Message(Message),
    /// A header that names the cluster, followed by such a message and perhaps a trailer, or by a
    /// probe that measures the round trip. It has at most [`MAX_DATAGRAM`](Packet::MAX_DATAGRAM)
    /// bytes.
    Datagram(Bytes),
    /// A handshake, in at most [`MAX_HELLO`](Packet::MAX_HELLO) bytes and usually in under 400.
    #[doc(alias = "handshake")]
    Hello(Bytes),
    /// A frame, in consecutive parts so that large entries are not copied. It may arrive as one
    /// part.
    Frame(Vec<Bytes>),
    /// A transfer with this header begins, and replaces an unfinished one.
    BulkBegan(Bytes),
    /// The next bytes of the transfer. They may arrive in other pieces.
    Bulk(Bytes),
    /// The transfer has ended.
    BulkEnded {
        /// Whether the sender has sent all of it.
        complete: bool,
    },
}

impl Packet {
    /// The longest content of a [`Packet::Datagram`], in bytes.
    pub const MAX_DATAGRAM: usize = 128;
    /// The longest content of a [`Packet::Hello`], in bytes.
    pub const MAX_HELLO: usize = 4 << 10;

    /// The message of the core in this packet, for a driver that traces or inspects traffic.
    pub fn message(&self) -> Option<Message> {
        match self {
            Packet::Message(message) => Some(*message),
            Packet::Datagram(bytes) => Some(trailer::decode(bytes)?.0),
            _ => None,
        }
    }

    /// How the packet travels.
    pub fn channel(&self) -> Channel {
        match self {
            Packet::Message(_) | Packet::Datagram(_) | Packet::Hello(_) => Channel::Datagram,
            Packet::Frame(_) => Channel::Ordered,
            Packet::BulkBegan(_) | Packet::Bulk(_) | Packet::BulkEnded { .. } => Channel::Bulk,
        }
    }

    /// How much send credit the packet uses, in bytes.
    pub fn size(&self) -> usize {
        match self {
            Packet::Message(_) => wire::MAX_LEN,
            Packet::Frame(parts) => parts.iter().map(Bytes::len).sum(),
            Packet::Datagram(bytes)
            | Packet::Hello(bytes)
            | Packet::BulkBegan(bytes)
            | Packet::Bulk(bytes) => bytes.len(),
            Packet::BulkEnded { .. } => 1,
        }
    }

    /// A byte for the kind of the packet, and its content.
    pub fn to_bytes(&self) -> Vec<u8> {
        match self {
            Packet::Message(message) => {
                [&[0], wire::encode(message, &mut [0; wire::MAX_LEN])].concat()
            }
            Packet::Frame(parts) => {
                let mut bytes = vec![1];
                parts.iter().for_each(|part| bytes.extend_from_slice(part));
                bytes
            }
            Packet::BulkBegan(header) => [&[2], &**header].concat(),
            Packet::Bulk(bytes) => [&[3], &**bytes].concat(),
            Packet::BulkEnded { complete } => vec![4, u8::from(*complete)],
            Packet::Datagram(bytes) => [&[5], &**bytes].concat(),
            Packet::Hello(bytes) => [&[6], &**bytes].concat(),
        }
    }

    /// Reads the result of [`to_bytes`](Packet::to_bytes). `None` for other bytes.
    pub fn from_bytes(bytes: impl Into<Bytes>) -> Option<Packet> {
        let bytes = bytes.into();
        Some(match *bytes {
            [0, ref message @ ..] => Packet::Message(wire::decode(message).ok()?),
            [1, ..] => Packet::Frame(vec![bytes.slice(1..)]),
            [2, ..] => Packet::BulkBegan(bytes.slice(1..)),
            [3, ..] => Packet::Bulk(bytes.slice(1..)),
            [4, complete @ 0..=1] => Packet::BulkEnded {
                complete: complete == 1,
            },
            [5, ref rest @ ..] if rest.len() <= Packet::MAX_DATAGRAM => {
                Packet::Datagram(bytes.slice(1..))
            }
            [6, ref rest @ ..] if rest.len() <= Packet::MAX_HELLO => {
                Packet::Hello(bytes.slice(1..))
            }
            _ => return None,
        })
    }
}

/// An order for the transport.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LinkOrder {
    /// These are all peers from now on.
    Peers(Vec<Peer>),
    /// Connect to the peer if necessary, and report [`LinkEvent::Room`] once, as soon as the
    /// channel has send credit. The member repeats this each election timeout.
    Connect(NodeId, Channel),
    /// Drop the queued packets for this peer, and close the streams on which you send to it. The
    /// next packet or [`Connect`](Self::Connect) opens a new one. You need not report
    /// [`LinkEvent::Broken`] for this.
    ///
    /// The member orders this when it loses its leader or its leadership. That often follows a
    /// partition, which may have killed the streams without any error. A transport that keeps them
    /// then delivers nothing until it notices.
    Reset(NodeId),
}

/// Another node, and where to reach it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Peer {
    /// The node.
    pub id: NodeId,
    /// Its address.
    pub address: String,
    /// Whether it was removed. Its address may belong to another node by now, so wait for it to
    /// connect.
    pub is_former: bool,
    /// Whether it has just restarted in order, so that its name may still resolve to its former
    /// host. Only then may a transport reach it anywhere else, and must report its handshakes as
    /// [`LinkEvent::Detoured`]. A transport may ignore this.
    pub may_move: bool,
    /// After a recovery, a host of the other cluster may run under this node id at another address.
    /// A transport that drops the handshakes from there should respond to them with this, and
    /// report [`LinkEvent::OtherCluster`].
    pub recovery: Option<Recovery>,
}

/// An event of the transport that concerns one peer.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LinkEvent {
    /// The send credit that [`LinkOrder::Connect`] asked for: the member may send this many bytes,
    /// and one packet more, before it asks again.
    #[doc(alias = "credit")]
    Room(Channel, usize),
    /// The connection to the peer has ended, and packets may be lost.
    ///
    /// Also close a stream and report this if the peer has not acknowledged its bytes for several
    /// election timeouts. A write to a dead TCP connection succeeds while the buffer has space, so
    /// a timeout on the write does not show that.
    Broken,
    /// More bytes of an unfinished frame have arrived from the peer. Without this event, a frame
    /// that takes longer than two election timeouts causes an election.
    Receiving,
    /// The peer's datagrams arrive, but the other channels do not work, for this reason. `None`
    /// ends that state. The event is optional, and serves only the
    /// [status](crate::member::LogStatus::cannot_commit).
    Blocked(Option<Cause>),
    /// A node that is not one of the peers has sent a packet. With an address, it has proved that
    /// it belongs to the cluster.
    Called(Option<String>),
    /// The content of a [`Packet::Hello`] from a peer that [may move](Peer::may_move), and is not
    /// at its address.
    Detoured(Bytes),
    /// The transport has sent a [`Recovery::response`] to another host with this peer's id. The
    /// event is optional, and serves only the [status](crate::member::LogStatus::other_cluster).
    OtherCluster,
}
