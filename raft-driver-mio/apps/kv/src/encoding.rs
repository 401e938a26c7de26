//! The MessagePack encoding of the store's snapshots.

use std::io::{self, Read, Write};

use serde::Serialize;
use serde::de::{DeserializeOwned, IgnoredAny};

/// The store's own values nest only a few levels. Serde is recursive, so a damaged file must not
/// decide the depth.
const MAX_DEPTH: usize = 256;

/// Encodes a value with its field names, so that a newer version can read what an older one wrote.
pub(crate) fn encode_to(to: &mut impl Write, value: &impl Serialize) -> io::Result<()> {
    rmp_serde::encode::write_named(to, value).map_err(io::Error::other)
}

#[cfg(test)]
pub(crate) fn encode(value: &impl Serialize) -> Vec<u8> {
    rmp_serde::to_vec_named(value).expect("a value of the store")
}

/// Decodes one value, and leaves the bytes after it unread.
pub(crate) fn decode<T: DeserializeOwned>(from: impl Read) -> io::Result<T> {
    rmp_serde::from_read(from).map_err(invalid)
}

/// Reads the bytes of one value, and leaves the bytes after it unread.
pub(crate) fn read_bytes(from: &mut dyn Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let copy = &mut bytes;
    let mut decoder = rmp_serde::Deserializer::new(Copying { from, copy });
    decoder.set_max_depth(MAX_DEPTH);
    <IgnoredAny as serde::Deserialize>::deserialize(&mut decoder).map_err(invalid)?;
    Ok(bytes)
}

struct Copying<'a> {
    from: &'a mut dyn Read,
    copy: &'a mut Vec<u8>,
}

impl Read for Copying<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.from.read(buffer)?;
        self.copy.extend(&buffer[..length]);
        Ok(length)
    }
}

pub(crate) fn invalid(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}
