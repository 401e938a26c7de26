//! Keys and values. The state, its snapshots and unsent replies share these bytes instead of
//! copying them.

use std::cmp::Ordering;
use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::map::Ranked;

/// The longest string that is stored inline, in the space that a pointer to it would otherwise
/// occupy.
pub(crate) const MAX_INLINE_BYTES: usize = 22;

/// The size of a cache line, and how many of a value's lines are [touched](Bytes::touch). The CPU
/// prefetches later ones by itself.
const CACHE_LINE_BYTES: usize = 64;
const TOUCHED_LINES: usize = 5;

/// An allocation may be unused for up to one part in this many.
const SPARE_FRACTION: usize = 4;
/// A shorter value gets no spare bytes when it is appended to, because copying it costs less than
/// the rest of the command.
const MIN_BYTES_WITH_SPARE: usize = 4096;

/// An immutable byte string, such as a value. Cloning it does not allocate.
#[derive(Clone)]
pub struct Bytes(Repr);

#[derive(Clone)]
enum Repr {
    /// The length and the bytes. Short keys, counters and tokens need no allocation, and cause no
    /// additional cache miss.
    Inline(u8, [u8; MAX_INLINE_BYTES]),
    /// How many bytes at the end of the allocation are [unused](Bytes::overwrite), and the
    /// allocation.
    Shared(u32, Arc<[u8]>),
}

/// Which values keep the allocation of the value that they replace. A shorter one would otherwise
/// move to another size class of the allocator, which cannot use the memory that it leaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reuse {
    /// Those that leave at most a quarter of it unused.
    IfSimilar,
    /// All that fit, because a member is short of memory.
    Always,
}

impl Bytes {
    /// This clone's share of the memory, in bytes.
    pub(crate) fn share(&self) -> usize {
        match &self.0 {
            Repr::Inline(..) => self.len(),
            Repr::Shared(_, bytes) => bytes.len() / Arc::strong_count(bytes),
        }
    }

    /// Loads the start of an allocated string into the CPU cache. Pass the result to `black_box`,
    /// or the loads are optimized away.
    #[inline(always)]
    pub(crate) fn touch(&self) -> u8 {
        match &self.0 {
            Repr::Shared(_, bytes) if !bytes.is_empty() => {
                let byte = |line: usize| bytes[(line * CACHE_LINE_BYTES).min(bytes.len() - 1)];
                (0..TOUCHED_LINES).fold(0, |sum, line| sum ^ byte(line))
            }
            _ => 0,
        }
    }

    /// Replaces the content, in the same allocation if `reuse` allows it. If only a clone prevents
    /// that, this returns the old string, so that the caller can try again once the clone is gone.
    pub(crate) fn overwrite(&mut self, new: Bytes, reuse: Reuse) -> Option<Bytes> {
        let (Repr::Shared(unused, old), Repr::Shared(..)) = (&mut self.0, &new.0) else {
            *self = new;
            return None;
        };
        let spare = old.len().checked_sub(new.len());
        let spare =
            spare.filter(|spare| reuse == Reuse::Always || *spare <= old.len() / SPARE_FRACTION);
        let Some(spare) = spare.and_then(|spare| u32::try_from(spare).ok()) else {
            *self = new;
            return None;
        };
        if let Some(old) = Arc::get_mut(old) {
            old[..new.len()].copy_from_slice(&new);
        } else if old.as_ptr() != new.as_ptr() && !old.starts_with(&new) {
            return Some(std::mem::replace(self, new));
        }
        *unused = spare;
        None
    }

    /// Appends in place if possible. Otherwise a large string gets spare bytes, so that the time to
    /// build it grows only with its length.
    pub(crate) fn append(&mut self, more: &[u8], reuse: Reuse) {
        let before = self.len();
        let length = self.len() + more.len();
        if let Repr::Shared(unused, bytes) = &mut self.0
            && let Some(free) =
                Arc::get_mut(bytes).and_then(|buffer| buffer.get_mut(before..length))
        {
            free.copy_from_slice(more);
            *unused -= more.len() as u32;
            return;
        }
        *self = match reuse {
            Reuse::IfSimilar if before >= MIN_BYTES_WITH_SPARE => {
                let spare = vec![0; before / SPARE_FRACTION];
                let bytes = [self, more, &spare].concat();
                Bytes(Repr::Shared(spare.len() as u32, bytes.into()))
            }
            _ => [self, more].concat().into(),
        };
    }

    /// Whether `more` bytes fit into the allocation, and `clone` is a prefix in the same one.
    pub(crate) fn can_grow_beside(&self, clone: &Bytes, more: usize) -> bool {
        let (Repr::Shared(unused, own), Repr::Shared(_, other)) = (&self.0, &clone.0) else {
            return false;
        };
        Arc::ptr_eq(own, other) && clone.len() <= self.len() && more <= *unused as usize
    }

    /// The first `length` bytes, in the same allocation.
    pub(crate) fn prefix(&self, length: usize) -> Bytes {
        match &self.0 {
            Repr::Inline(..) => self[..length].into(),
            Repr::Shared(_, bytes) => {
                let unused = (bytes.len() - length) as u32;
                Bytes(Repr::Shared(unused, Arc::clone(bytes)))
            }
        }
    }

    /// Whether a clone refers to the same allocation.
    pub(crate) fn is_shared(&self) -> bool {
        matches!(&self.0, Repr::Shared(_, bytes) if Arc::strong_count(bytes) > 1)
    }
}

impl Default for Bytes {
    fn default() -> Self {
        Bytes(Repr::Inline(0, [0; MAX_INLINE_BYTES]))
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
        if bytes.len() > MAX_INLINE_BYTES {
            return Bytes(Repr::Shared(0, bytes.into()));
        }
        let mut inline = [0; MAX_INLINE_BYTES];
        inline[..bytes.len()].copy_from_slice(bytes);
        Bytes(Repr::Inline(bytes.len() as u8, inline))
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
            Repr::Inline(length, bytes) => &bytes[..usize::from(*length)],
            Repr::Shared(unused, bytes) => &bytes[..bytes.len() - *unused as usize],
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

/// A key in the store.
///
/// Keys are ordered by their hash. A single number can therefore serve as the cursor from which
/// `SCAN` resumes, and most comparisons do not have to follow a pointer to the name.
#[derive(Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(from = "Bytes")]
pub(crate) struct Key {
    hash: u64,
    name: Bytes,
}

impl Key {
    /// The smallest key with this hash.
    pub(crate) fn first(hash: u64) -> Self {
        Key::stored(hash, Bytes::default())
    }

    /// A key from the parts that a map stores.
    pub(crate) fn stored(hash: u64, name: Bytes) -> Self {
        Key { hash, name }
    }

    /// The hash is below 2^53, because some clients parse a cursor as a floating-point number.
    pub(crate) fn hash(&self) -> u64 {
        self.hash
    }

    pub(crate) fn name(&self) -> &Bytes {
        &self.name
    }
}

impl From<Bytes> for Key {
    fn from(name: Bytes) -> Self {
        // FNV-1a. All members must order keys the same way, so this function must never change.
        let hash = name.iter().fold(0xcbf2_9ce4_8422_2325, |hash: u64, byte| {
            (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
        });
        // Mix the bits, so that similar names get unrelated hashes.
        let hash = (hash ^ (hash >> 32)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        Key {
            hash: hash >> 11,
            name,
        }
    }
}

impl Serialize for Key {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.name.serialize(serializer)
    }
}

impl Ranked for Key {
    type Rest = Bytes;

    fn parts(&self) -> (u64, &Bytes) {
        (self.hash, &self.name)
    }
}

/// An expiry time and its key.
impl Ranked for (u64, Key) {
    type Rest = Key;

    fn parts(&self) -> (u64, &Key) {
        (self.0, &self.1)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn appending_rarely_moves_a_large_string_and_never_changes_a_clone() {
        let mut bytes = Bytes::default();
        let mut model = vec![];
        let mut clones = vec![];
        let mut moves = 0;
        for number in 0..10_000_u32 {
            let more = number.to_le_bytes().repeat(25);
            let before = bytes.as_ptr();
            bytes.append(&more, Reuse::IfSimilar);
            model.extend(more);
            moves += usize::from(bytes.as_ptr() != before);
            if number % 1_000 == 0 {
                clones.push(bytes.clone());
            }
        }
        assert_eq!(*bytes, model);
        assert!(
            bytes.share() <= model.len() * 5 / 4 && moves < 100,
            "{moves}"
        );
        for (clone, count) in clones.iter().zip((1..).step_by(1_000)) {
            assert_eq!(**clone, model[..100 * count]);
        }
    }

    #[test]
    fn a_member_that_is_short_of_memory_reserves_nothing() {
        let mut bytes = Bytes::from(vec![1; 100_000]);
        bytes.append(b"more", Reuse::Always);
        assert_eq!((bytes.len(), bytes.share()), (100_004, 100_004));
    }
}
