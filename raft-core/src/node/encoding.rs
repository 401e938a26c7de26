//! The encoding of records and packets (feature `wire`): one byte for the kind, one for the
//! version, and then the value in postcard format. Every later release must decode versions 1 and 2
//! of a record.
//!
//! Version 1 is that of 0.2.0. Version 2 appends the cluster's [`Identity`], and its entries may
//! demote a voter or change an address. A value that needs neither has version 1, so that an
//! upgraded cluster can go back.
//!
//! Four kinds of packet must be harmless to 0.2.0, whose transport may close a connection on a
//! packet that does not decode. So they travel as packets of reads, with a nonce whose `start` no
//! node can have. Such a node echoes the nonce of a `RequestTerm`, which shows its release, and
//! drops the others as stale.

use alloc::borrow::Cow;
use alloc::vec::Vec;
use core::fmt;

use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::data::{Batch, Data};
use super::identity::Identity;
use super::log::Run;
use super::packet::{Body, Nonce};
use super::record::Content;
use super::{Packet, Record};
use crate::membership::Change;
use crate::message::Message;
use crate::types::{LogPosition, NodeId, Term};

const RECORD: u8 = b'R';
const PACKET: u8 = b'P';
const FIRST_VERSION: u8 = 1;
const VERSION: u8 = 2;

/// The `start` of the nonces that belong to no read. A request has the first, so only a current
/// release sends the second.
const RESERVED_START: u64 = 0;
const CURRENT_START: u64 = u64::MAX;

impl Record {
    /// Encodes the record. The bytes have no checksum and do not state their length, so a file must
    /// add both.
    pub fn encode(&self) -> Vec<u8> {
        let is_new = |run: &Run| needs_version_2(run.append.change, &run.batch);
        let has_new_entries = match &self.0.content {
            Content::Checkpoint(checkpoint) => checkpoint.tail.iter().any(is_new),
            Content::HardState(_) => false,
            Content::Entries(run) => is_new(run),
        };
        encode(RECORD, &self.0, self.1, has_new_entries)
    }

    /// Decodes a record that occupies all of `bytes`.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if these are not the bytes of a record, or if a later release wrote them.
    pub fn decode(bytes: &[u8]) -> Result<Record, DecodeError> {
        let (numbered, identity) = decode(RECORD, bytes)?;
        Ok(Record(numbered, identity))
    }
}

impl Packet {
    /// Encodes the packet. The bytes do not state their length, so a stream must add it.
    pub fn encode(&self) -> Vec<u8> {
        let has_new_entries = matches!(
            &self.body,
            Body::Raft(Message::AppendEntries(request), batch) if needs_version_2(request.change, batch)
        );
        let value = (self.cluster, &*as_read(&self.body));
        encode(PACKET, &value, self.identity, has_new_entries)
    }

    /// Decodes a packet that occupies all of `bytes`.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if these are not the bytes of a packet, or if a later release sent them.
    /// Drop them in that case.
    pub fn decode(bytes: &[u8]) -> Result<Packet, DecodeError> {
        let ((cluster, body), identity) = decode(PACKET, bytes)?;
        Ok(Packet {
            cluster,
            identity,
            body: from_read(body),
        })
    }
}

fn needs_version_2(change: Option<Change>, batch: &Batch) -> bool {
    matches!(change, Some(Change::Demote(_))) || batch.new_address().is_some()
}

/// Turns a packet that 0.2.0 does not know into one of a read.
fn as_read(body: &Body) -> Cow<'_, Body> {
    let nonce = |start, count| Nonce {
        node: NodeId(0),
        start,
        count,
    };
    if let Body::RequestSupport(request) = *body {
        Cow::Owned(Body::RequestTerm(nonce(RESERVED_START, request)))
    } else if let Body::Support {
        request,
        is_current,
    } = *body
    {
        let start = if is_current {
            CURRENT_START
        } else {
            RESERVED_START
        };
        Cow::Owned(Body::Term(nonce(start, request), Term(0)))
    } else if let Body::Acknowledged(index) = *body {
        Cow::Owned(Body::ReadIndex(nonce(RESERVED_START, 0), index))
    } else if let Body::Committed(LogPosition { term, index }) = *body {
        Cow::Owned(Body::ReadIndex(nonce(CURRENT_START, term.0), index))
    } else {
        Cow::Borrowed(body)
    }
}

/// Undoes [`as_read`].
fn from_read(body: Body) -> Body {
    if let Body::RequestTerm(nonce) = body
        && nonce.start == RESERVED_START
    {
        Body::RequestSupport(nonce.count)
    } else if let Body::Term(nonce, _) = body
        && matches!(nonce.start, RESERVED_START | CURRENT_START)
    {
        Body::Support {
            request: nonce.count,
            is_current: nonce.start == CURRENT_START,
        }
    } else if let Body::ReadIndex(nonce, index) = body
        && nonce.start == RESERVED_START
    {
        Body::Acknowledged(index)
    } else if let Body::ReadIndex(nonce, index) = body
        && nonce.start == CURRENT_START
    {
        Body::Committed(LogPosition {
            term: Term(nonce.count),
            index,
        })
    } else {
        body
    }
}

fn encode(kind: u8, value: &impl Serialize, identity: Identity, has_new_entries: bool) -> Vec<u8> {
    let is_first_version = identity == Identity::Absent && !has_new_entries;
    let mut bytes = Vec::with_capacity(crate::wire::MAX_LEN);
    bytes.extend([
        kind,
        if is_first_version {
            FIRST_VERSION
        } else {
            VERSION
        },
    ]);
    // Neither the values nor a growing buffer can cause an error.
    postcard::to_extend(value, &mut bytes).unwrap_or_default();
    if !is_first_version {
        postcard::to_extend(&identity, &mut bytes).unwrap_or_default();
    }
    bytes
}

fn decode<T: DeserializeOwned>(kind: u8, bytes: &[u8]) -> Result<(T, Identity), DecodeError> {
    match bytes.strip_prefix(&[kind]) {
        Some([FIRST_VERSION, rest @ ..]) => Ok((decode_whole(rest)?, Identity::Absent)),
        Some([VERSION, rest @ ..]) => decode_whole(rest),
        Some([version, ..]) if *version > VERSION => Err(DecodeError::Newer { version: *version }),
        _ => Err(DecodeError::Malformed),
    }
}

fn decode_whole<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    postcard::from_bytes_exact(bytes).map_err(|_| DecodeError::Malformed)
}

/// Why bytes are not a [`Record`] or a [`Packet`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DecodeError {
    /// The bytes are damaged or incomplete, or they encode something else.
    Malformed,
    /// A later release has encoded the bytes.
    Newer {
        /// The version of their encoding.
        version: u8,
    },
}

impl fmt::Display for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DecodeError::Malformed => f.write_str(
                "the bytes are damaged, or are not the whole result of one call of `encode`",
            ),
            DecodeError::Newer { version } => write!(
                f,
                "the encoding has version {version}, which needs a later release of raft-core"
            ),
        }
    }
}

impl core::error::Error for DecodeError {}

impl Serialize for Data {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_bytes(self)
    }
}

impl<'de> Deserialize<'de> for Data {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Ok(Data::new(<&[u8]>::deserialize(from)?.to_vec()))
    }
}

impl Serialize for Batch {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        self.bytes.serialize(to)
    }
}

impl<'de> Deserialize<'de> for Batch {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Batch::parse(Data::deserialize(from)?)
            .ok_or_else(|| D::Error::custom("an entry is incomplete"))
    }
}
