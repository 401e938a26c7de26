//! What one node sends to another. The order of the variants and fields is part of the encoding.

use alloc::boxed::Box;

use super::data::{Batch, Data};
use super::identity::Identity;
use super::log::{ClusterId, Header};
use crate::message::Message;
use crate::types::{LogIndex, LogPosition, NodeId, Term};

/// Everything that one [`Node`](crate::Node) sends to another: votes, heartbeats, commands, parts
/// of snapshots, and the messages of reads.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Packet {
    /// `None` if the sender has not joined a cluster yet.
    pub(super) cluster: Option<ClusterId>,
    pub(super) identity: Identity,
    pub(super) body: Body,
}

/// Identifies a round of reads or a snapshot, also across restarts and after a new node has taken
/// over an address. Otherwise a delayed response could confirm a new read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "wire", derive(serde::Serialize, serde::Deserialize))]
pub(super) struct Nonce {
    pub(super) node: NodeId,
    /// The number of the first record since the node started.
    pub(super) start: u64,
    pub(super) count: u64,
}

/// A part of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "wire", derive(serde::Serialize, serde::Deserialize))]
pub(super) struct Chunk {
    pub(super) snapshot: Nonce,
    /// Present if the offset is zero.
    pub(super) header: Option<Header>,
    pub(super) offset: u64,
    pub(super) is_last: bool,
    pub(super) bytes: Data,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "wire", derive(serde::Serialize, serde::Deserialize))]
pub(super) enum Body {
    /// A message with the content of its entries.
    Raft(Message, Batch),
    /// A heartbeat or a request for a vote, with the sender's address. A receiver that lags may not
    /// have that address in its log.
    Introduced(Message, Data),
    /// Asks for a snapshot, or for its bytes from an offset on.
    RequestChunk(Option<(Nonce, u64)>),
    Chunk(Box<Chunk>),
    /// A leader asks a voter for its term, to confirm reads.
    RequestTerm(Nonce),
    Term(Nonce, Term),
    /// A follower asks the leader which entry its reads must wait for.
    RequestReadIndex(Nonce),
    ReadIndex(Nonce, LogIndex),
    /// A leader asks whether a member can store the changes that 0.2.0 lacks. This variant and the
    /// following ones travel as earlier variants, which `encoding.rs` describes.
    #[cfg_attr(feature = "wire", serde(skip))]
    RequestSupport(u64),
    #[cfg_attr(feature = "wire", serde(skip))]
    Support {
        request: u64,
        is_current: bool,
    },
    /// A leader tells a follower that no member needs the entries up to this one any more.
    #[cfg_attr(feature = "wire", serde(skip))]
    Acknowledged(LogIndex),
    /// A member tells a node that asks for a pre-vote, but is not a member, that it lacks this
    /// committed entry.
    #[cfg_attr(feature = "wire", serde(skip))]
    Committed(LogPosition),
}

impl Packet {
    /// Whether the packet carries entries or a part of a snapshot. Such packets should reach a node
    /// in order, or they are sent again. If they can fill the link, send the other packets
    /// separately, so that heartbeats do not wait behind them.
    pub fn is_bulk(&self) -> bool {
        matches!(
            self.body,
            Body::Raft(Message::AppendEntries(_), _) | Body::Chunk(_)
        )
    }

    /// The Raft message in the packet, for metrics and tests.
    pub fn message(&self) -> Option<&Message> {
        let (Body::Raft(message, _) | Body::Introduced(message, _)) = &self.body else {
            return None;
        };
        Some(message)
    }

    /// The state, if the packet holds a whole snapshot. If that state only stands for a file or a
    /// database, fetch a copy from the sender before you pass the packet to
    /// [`receive`](crate::Node::receive).
    pub fn state(&self) -> Option<&[u8]> {
        let Body::Chunk(chunk) = &self.body else {
            return None;
        };
        (chunk.offset == 0 && chunk.is_last).then_some(&chunk.bytes)
    }
}
