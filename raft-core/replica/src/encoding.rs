//! The MessagePack encoding of entries and images.

use std::io::{self, Read, Write};

use rmp_serde::config::BytesMode;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Encodes a value with its field names, so that a newer version can read what an older one wrote.
pub(crate) fn encode_to(to: &mut impl Write, value: &impl Serialize) -> io::Result<()> {
    rmp_serde::encode::write_named(to, value).map_err(io::Error::other)
}

/// Like [`encode_to`], but a `Vec<u8>` or a slice of bytes becomes a binary string instead of a
/// list of numbers.
///
/// The decoder of every release reads a binary string as a list where the type asks for one. Inside
/// a tagged or untagged enum or a flattened struct, serde buffers the value before it knows the
/// type, and then rejects it or picks another variant. So verify the result.
pub(crate) fn encode_compact_to(to: &mut impl Write, value: &impl Serialize) -> io::Result<()> {
    let serializer = rmp_serde::Serializer::new(to).with_struct_map();
    let mut serializer = serializer.with_bytes(BytesMode::ForceIterables);
    value.serialize(&mut serializer).map_err(io::Error::other)
}

pub(crate) fn encode(value: &impl Serialize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(128);
    // Writing to memory fails only for types that no format can express.
    let _ = encode_to(&mut bytes, value);
    bytes
}

/// The length of a value's encoding, as far as it can be encoded. A `Vec<u8>` counts as a binary
/// string, which takes no work for each byte.
pub(crate) fn encoded_length(value: &impl Serialize) -> usize {
    struct Counter(usize);

    impl Write for Counter {
        #[inline]
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0 += bytes.len();
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    let mut counter = Counter(0);
    if encode_compact_to(&mut counter, value).is_err() {
        counter = Counter(0);
        let _ = encode_to(&mut counter, value);
    }
    counter.0
}

/// Decodes one value, and leaves the bytes after it unread.
pub(crate) fn decode<T: DeserializeOwned>(from: impl Read) -> io::Result<T> {
    rmp_serde::from_read(from).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}
