//! The MessagePack encoding of entries and images.

use std::io::{self, Read, Write};

use serde::Serialize;
use serde::de::DeserializeOwned;

/// Encodes a value with its field names, so that a newer version can read what an older one wrote.
pub(crate) fn encode_to(to: &mut impl Write, value: &impl Serialize) -> io::Result<()> {
    rmp_serde::encode::write_named(to, value).map_err(io::Error::other)
}

pub(crate) fn encode(value: &impl Serialize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(128);
    // Writing to memory fails only for types that no format can express.
    let _ = encode_to(&mut bytes, value);
    bytes
}

/// Decodes one value, and leaves the bytes after it unread.
pub(crate) fn decode<T: DeserializeOwned>(from: impl Read) -> io::Result<T> {
    rmp_serde::from_read(from).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}
