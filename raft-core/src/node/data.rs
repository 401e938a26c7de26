//! Shared bytes, and the batches of entries that they hold. The log, the records, the packets and
//! the applied commands all refer to one copy of each batch.

cfg_select! {
    target_has_atomic = "ptr" => {
        use alloc::sync::Arc;
    }
    _ => {
        use alloc::rc::Rc as Arc;
    }
}
use alloc::vec::Vec;
use core::fmt;
use core::hash::{Hash, Hasher};
use core::ops::Deref;

use crate::engine::Payload;
use crate::types::NodeId;

/// Each entry starts with a little-endian `u32`: zero if the entry has no content, and otherwise
/// one more than the length of its content.
pub(super) const PREFIX: usize = size_of::<u32>();

/// Set in the prefix of an entry that gives a member a new address. Its content is the member's id,
/// as a little-endian `u64`, and then the address. Such an entry is alone in its batch, so that a
/// node finds it without reading the others.
const NEW_ADDRESS: u32 = 1 << 31;

/// A command or a state. It dereferences to `[u8]`, and is cheap to clone. A command keeps the
/// whole batch that it arrived in alive, so copy it if you keep it for long.
#[derive(Clone, Default)]
pub struct Data {
    /// `None` saves the allocation for empty data.
    buffer: Option<Arc<Vec<u8>>>,
    start: usize,
    end: usize,
}

impl Data {
    pub(super) fn new(bytes: Vec<u8>) -> Self {
        Data {
            start: 0,
            end: bytes.len(),
            buffer: (!bytes.is_empty()).then(|| Arc::new(bytes)),
        }
    }

    /// At most `length` bytes, from `offset` on.
    #[inline]
    pub(super) fn slice(&self, offset: usize, length: usize) -> Data {
        let start = self.start.saturating_add(offset).min(self.end);
        Data {
            buffer: self.buffer.clone(),
            start,
            end: start.saturating_add(length).min(self.end),
        }
    }
}

impl Deref for Data {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        let bytes = self
            .buffer
            .as_ref()
            .and_then(|buffer| buffer.get(self.start..self.end));
        bytes.unwrap_or_default()
    }
}

impl AsRef<[u8]> for Data {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl PartialEq for Data {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl Eq for Data {}

impl Hash for Data {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        (**self).hash(hasher);
    }
}

/// Shows only the length, because the content may be large or secret.
impl fmt::Debug for Data {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.len())
    }
}

/// The content of consecutive entries. An entry holds a command, a member's address, the cluster's
/// identity, or nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Batch {
    pub(super) count: u32,
    pub(super) bytes: Data,
}

/// Appends an entry to the bytes of a batch.
#[inline]
pub(super) fn push_entry(bytes: &mut Vec<u8>, content: Option<&[u8]>) {
    let prefix = content.map_or(0, |content| {
        u32::try_from(content.len() + 1).unwrap_or(u32::MAX)
    });
    bytes.extend_from_slice(&prefix.to_le_bytes());
    bytes.extend_from_slice(content.unwrap_or_default());
}

/// The prefix of the first entry, and the number of bytes that this entry takes.
#[inline]
fn first_entry(bytes: &[u8]) -> Option<(u32, usize)> {
    let prefix = u32::from_le_bytes(*bytes.first_chunk()?);
    Some((
        prefix,
        PREFIX.checked_add((prefix & !NEW_ADDRESS).saturating_sub(1) as usize)?,
    ))
}

/// The number and the total length of the leading entries that stay within both limits.
fn measure(bytes: &[u8], most_entries: u32, most_bytes: usize) -> (u32, usize) {
    let mut count = 0;
    let mut rest = bytes.get(..most_bytes).unwrap_or(bytes);
    let available = rest.len();
    while let Some(later) = first_entry(rest)
        .and_then(|(_, length)| rest.get(length..))
        .filter(|_| count < most_entries)
    {
        count += 1;
        rest = later;
    }
    (count, available - rest.len())
}

impl Batch {
    pub(super) fn single(content: Option<&[u8]>) -> Self {
        let mut bytes = Vec::new();
        push_entry(&mut bytes, content);
        Batch {
            count: 1,
            bytes: Data::new(bytes),
        }
    }

    /// An entry that gives a member a new address.
    pub(super) fn of_new_address(id: NodeId, address: &[u8]) -> Self {
        let id = id.0.to_le_bytes();
        let prefix = (id.len() + address.len() + 1) as u32 | NEW_ADDRESS;
        Batch {
            count: 1,
            bytes: Data::new([&prefix.to_le_bytes()[..], &id, address].concat()),
        }
    }

    /// The member and the address, if this batch is [such an entry](Batch::of_new_address).
    #[inline]
    pub(super) fn new_address(&self) -> Option<(NodeId, &[u8])> {
        let (prefix, content) = self.bytes.split_first_chunk()?;
        if u32::from_le_bytes(*prefix) & NEW_ADDRESS == 0 || self.count != 1 {
            return None;
        }
        let (id, address) = content.split_first_chunk()?;
        Some((NodeId(u64::from_le_bytes(*id)), address))
    }

    /// Returns `None` unless the bytes consist of whole entries.
    #[cfg(feature = "wire")]
    pub(super) fn parse(bytes: Data) -> Option<Self> {
        let (count, length) = measure(&bytes, u32::MAX, usize::MAX);
        (length == bytes.len()).then_some(Batch { count, bytes })
    }

    /// Keeps the leading entries that stay within both limits.
    #[inline]
    pub(super) fn truncate(&mut self, most_entries: u32, most_bytes: usize) {
        if self.count > most_entries || self.bytes.len() > most_bytes {
            let (count, length) = measure(&self.bytes, most_entries, most_bytes);
            self.count = count;
            self.bytes.end = self.bytes.start + length;
        }
    }

    /// The number of bytes that the first entry takes.
    #[inline]
    pub(super) fn first_length(&self) -> usize {
        first_entry(&self.bytes).map_or(0, |(_, length)| length)
    }

    /// The number of bytes that the first `count` entries take.
    #[inline]
    pub(super) fn length_of(&self, count: u32) -> usize {
        measure(&self.bytes, count, usize::MAX).1
    }

    /// Removes the first entry, and returns its content.
    #[inline]
    pub(super) fn pop(&mut self) -> Option<Data> {
        self.count = self.count.checked_sub(1)?;
        let (prefix, length) = first_entry(&self.bytes)?;
        let start = self.bytes.start + PREFIX;
        let end = self.bytes.start + length;
        self.bytes.start = end;
        let buffer = if self.count == 0 {
            self.bytes.buffer.take()
        } else {
            self.bytes.buffer.clone()
        };
        (prefix > 0).then_some(Data { buffer, start, end })
    }
}

impl Payload for Batch {
    fn blank() -> Self {
        Batch::single(None)
    }

    #[inline]
    fn len(&self) -> u32 {
        self.count
    }

    #[inline]
    fn skip(&mut self, count: u32) {
        if count > 0 {
            let (count, length) = measure(&self.bytes, count, usize::MAX);
            self.count -= count;
            self.bytes.start += length;
        }
    }
}
