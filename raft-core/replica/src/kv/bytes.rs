//! Bytes that are shared instead of copied: by the state, its images and the answers on their way to clients.

use std::cmp::Ordering;
use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::map::Ranked;

/// So many bytes fit into the room of a pointer to them.
const INLINE: usize = 22;

/// Bytes of a client, such as a value. A clone allocates nothing.
#[derive(Clone)]
pub struct Bytes(Held);

#[derive(Clone)]
enum Held {
    /// With their length. Many keys, counters and tokens need no allocation, and cost no cache miss of their own.
    Inline(u8, [u8; INLINE]),
    Shared(Arc<[u8]>),
}

impl Bytes {
    /// This clone's part of the memory.
    pub(crate) fn share(&self) -> usize {
        match &self.0 {
            Held::Inline(..) => self.len(),
            Held::Shared(bytes) => bytes.len() / Arc::strong_count(bytes),
        }
    }

    /// Takes other bytes, in the same memory if it fits and no clone uses it. That leaves no hole in the heap.
    pub(crate) fn overwrite(&mut self, new: Bytes) {
        if let Held::Shared(old) = &mut self.0
            && old.len() == new.len()
            && let Some(old) = Arc::get_mut(old)
        {
            return old.copy_from_slice(&new);
        }
        *self = new;
    }
}

impl Default for Bytes {
    fn default() -> Self {
        Bytes(Held::Inline(0, [0; INLINE]))
    }
}

impl PartialEq for Bytes {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl Eq for Bytes {}

impl Ord for Bytes {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        (**self).cmp(other)
    }
}

impl PartialOrd for Bytes {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl From<&[u8]> for Bytes {
    #[inline]
    fn from(bytes: &[u8]) -> Self {
        if bytes.len() > INLINE {
            return Bytes(Held::Shared(bytes.into()));
        }
        let mut inline = [0; INLINE];
        inline[..bytes.len()].copy_from_slice(bytes);
        Bytes(Held::Inline(bytes.len() as u8, inline))
    }
}

impl From<&str> for Bytes {
    fn from(text: &str) -> Self {
        text.as_bytes().into()
    }
}

impl From<Vec<u8>> for Bytes {
    fn from(bytes: Vec<u8>) -> Self {
        bytes[..].into()
    }
}

impl Deref for Bytes {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match &self.0 {
            Held::Inline(length, bytes) => &bytes[..usize::from(*length)],
            Held::Shared(bytes) => bytes,
        }
    }
}

impl fmt::Debug for Bytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{}\"", self.escape_ascii())
    }
}

impl Serialize for Bytes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self)
    }
}

impl<'de> Deserialize<'de> for Bytes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Reader;
        impl Visitor<'_> for Reader {
            type Value = Bytes;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("bytes")
            }

            fn visit_bytes<E: de::Error>(self, bytes: &[u8]) -> Result<Bytes, E> {
                Ok(bytes.into())
            }
        }
        deserializer.deserialize_bytes(Reader)
    }
}

/// The name of a value.
///
/// Keys are ordered by a hash. So a number is enough for a client to go on with `SCAN` after any key, and most comparisons of keys
/// read no memory beyond the map's.
#[derive(Clone, PartialEq, Eq, Deserialize)]
#[serde(from = "Bytes")]
pub struct Key {
    hash: u64,
    name: Bytes,
}

impl Key {
    /// The least key with this hash.
    pub(crate) fn first(hash: u64) -> Self {
        let name = Bytes::default();
        Key { hash, name }
    }

    /// Below 2^53, because some clients read a cursor as a floating-point number.
    pub(crate) fn hash(&self) -> u64 {
        self.hash
    }

    pub(crate) fn name(&self) -> &Bytes {
        &self.name
    }
}

impl From<Bytes> for Key {
    fn from(name: Bytes) -> Self {
        // FNV-1a. All members must have the same order, so this function never changes.
        let hash = name.iter().fold(0xcbf2_9ce4_8422_2325, |hash: u64, byte| {
            (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
        });
        // Similar names now differ in all bits.
        let hash = (hash ^ (hash >> 32)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        Key {
            hash: hash >> 11,
            name,
        }
    }
}

impl From<Key> for Bytes {
    fn from(key: Key) -> Self {
        key.name
    }
}

impl Serialize for Key {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.name.serialize(serializer)
    }
}

impl Ranked for Key {
    fn least() -> Self {
        Key::first(0)
    }

    fn rank(&self) -> u64 {
        self.hash
    }
}

/// A key with the time at which it is due.
impl Ranked for (u64, Key) {
    fn least() -> Self {
        (0, Key::least())
    }

    fn rank(&self) -> u64 {
        self.0
    }
}

impl Ord for Key {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        let by_hash = self.hash.cmp(&other.hash);
        by_hash.then_with(|| self.name.cmp(&other.name))
    }
}

impl PartialOrd for Key {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.name.fmt(f)
    }
}
