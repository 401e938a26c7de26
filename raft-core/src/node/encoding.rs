//! The encoding of records and packets (feature `wire`): one byte for the kind, one for the version, and then the value in postcard format.
//! Every later release must decode version 1 of a record.

use alloc::vec::Vec;
use core::fmt;

use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::data::{Batch, Data};
use super::{Packet, Record};

const RECORD: u8 = b'R';
const PACKET: u8 = b'P';
const VERSION: u8 = 1;

impl Record {
    /// Encodes the record. The bytes have no checksum and do not state their length, so a file must add both.
    pub fn encode(&self) -> Vec<u8> {
        encode(RECORD, &self.0)
    }

    /// Decodes a record that occupies all of `bytes`.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if these are not the bytes of a record, or if a later release wrote them.
    pub fn decode(bytes: &[u8]) -> Result<Record, DecodeError> {
        decode(RECORD, bytes).map(Record)
    }
}

impl Packet {
    /// Encodes the packet. The bytes do not state their length, so a stream must add it.
    pub fn encode(&self) -> Vec<u8> {
        encode(PACKET, &(self.cluster, &self.body))
    }

    /// Decodes a packet that occupies all of `bytes`.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if these are not the bytes of a packet, or if a later release sent them. Drop them in that case.
    pub fn decode(bytes: &[u8]) -> Result<Packet, DecodeError> {
        decode(PACKET, bytes).map(|(cluster, body)| Packet { cluster, body })
    }
}

fn encode(kind: u8, value: &impl Serialize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(crate::wire::MAX_LEN);
    bytes.extend([kind, VERSION]);
    // Neither the values nor a growing buffer can cause an error.
    postcard::to_extend(value, &mut bytes).unwrap_or_default();
    bytes
}

fn decode<T: DeserializeOwned>(kind: u8, bytes: &[u8]) -> Result<T, DecodeError> {
    match bytes.strip_prefix(&[kind]) {
        Some([VERSION, rest @ ..]) => match postcard::take_from_bytes(rest) {
            Ok((value, [])) => Ok(value),
            Ok(_) | Err(_) => Err(DecodeError::Malformed),
        },
        Some([version, ..]) if *version > VERSION => Err(DecodeError::Newer { version: *version }),
        _ => Err(DecodeError::Malformed),
    }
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
