//! The content of a simulated file, both in the page cache and on stable storage.

use std::ops::Range;

use crate::random::Random;

#[derive(Clone, Debug, Default)]
pub(super) struct Content {
    /// How many names and open handles the file has.
    pub(super) users: usize,
    cached: Vec<u8>,
    stable: Vec<u8>,
    /// The length that was allocated without being written. It takes no memory, cannot be read, and
    /// is durable at once.
    pub(super) allocated: u64,
    /// The next sync truncates the stable content to this length, and then writes the `dirty` range
    /// of the cache.
    cut: Option<usize>,
    dirty: Range<usize>,
    /// The offset of the last write. `last_synced_write` is that of the last synced one. Writes of
    /// only zeros are ignored.
    last_write: usize,
    last_synced_write: usize,
    /// The offset and the mask of a flipped bit.
    flipped: Option<(usize, u8)>,
}

/// Appends zeros up to this length. In the profile of the tests, `resize` would write them one at a
/// time.
fn extend(bytes: &mut Vec<u8>, length: usize) {
    bytes.extend_from_slice(&vec![0; length.saturating_sub(bytes.len())]);
}

impl Content {
    pub(super) fn length(&self) -> u64 {
        self.allocated.max(self.cached.len() as u64)
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.cached
    }

    pub(super) fn stable(&self) -> &[u8] {
        &self.stable
    }

    pub(super) fn is_unsynced(&self) -> bool {
        self.cut.is_some() || !self.dirty.is_empty()
    }

    pub(super) fn write(&mut self, offset: usize, bytes: &[u8]) {
        let end = offset + bytes.len();
        extend(&mut self.cached, end);
        self.cached[offset..end].copy_from_slice(bytes);
        self.dirty = if self.dirty.is_empty() {
            offset..end
        } else {
            self.dirty.start.min(offset)..self.dirty.end.max(end)
        };
        self.flipped.take_if(|(at, _)| (offset..end).contains(at));
        if bytes.iter().any(|byte| *byte != 0) {
            self.last_write = offset;
        }
    }

    pub(super) fn truncate(&mut self, length: usize) {
        if self.allocated > 0 {
            self.allocated = length as u64;
            return;
        }
        self.cached.truncate(length);
        extend(&mut self.cached, length);
        self.cut = Some(self.cut.map_or(length, |cut| cut.min(length)));
        self.dirty = self.dirty.start.min(length)..self.dirty.end.min(length);
        if length <= self.last_write {
            self.last_write = 0;
            self.last_synced_write = 0;
        }
        self.flipped.take_if(|(offset, _)| *offset >= length);
    }

    pub(super) fn sync(&mut self) {
        self.stable.truncate(self.cut.take().unwrap_or(usize::MAX));
        self.stable.truncate(self.cached.len());
        extend(&mut self.stable, self.cached.len());
        let dirty = std::mem::take(&mut self.dirty);
        self.stable[dirty.clone()].copy_from_slice(&self.cached[dirty]);
        self.last_synced_write = self.last_write;
    }

    /// Models a failed `fsync` on Linux: the cache keeps the bytes, but no later sync writes them.
    pub(super) fn fail_sync(&mut self) {
        self.dirty = 0..0;
        self.last_write = 0;
    }

    /// The length of the stable content that has not been truncated.
    fn stored(&self) -> usize {
        self.stable.len().min(self.cut.unwrap_or(usize::MAX))
    }

    pub(super) fn drop_cache(&mut self) {
        let mut read = self.stable[..self.stored()].to_vec();
        read.resize(self.cached.len(), 0);
        read[self.dirty.clone()].copy_from_slice(&self.cached[self.dirty.clone()]);
        self.cached = read;
    }

    /// Loses the unsynced changes. If `random` is given, a random part of them survives.
    pub(super) fn cut_power(&mut self, random: Option<&mut Random>) {
        if let Some(random) = random {
            if self.cut.is_some() && random.below(2) == 0 {
                self.stable.truncate(self.stored());
            }
            if !self.dirty.is_empty() {
                self.tear(random);
            }
        }
        self.cached.clone_from(&self.stable);
        self.cut = None;
        self.dirty = 0..0;
        self.last_write = self.last_synced_write;
    }

    /// Simulates a torn write. The file grows by a random part of its new length, and a random
    /// subset of the dirty sectors reaches the disk. The other sectors keep their old bytes, or are
    /// zero.
    fn tear(&mut self, random: &mut Random) {
        let old = self.stable.len();
        let mut length = self.cached.len().max(self.stable.len());
        if random.below(2) == 0 {
            length = random.between(old as u64, length as u64) as usize;
        }
        self.stable.resize(length, 0);
        // Simulated writes are short, so most sectors are short too.
        let sector = [1, 16, 64, 512][random.below(4) as usize];
        let lost_of_eight = [0, 1, 4][random.below(3) as usize];
        let mut begin = self.dirty.start;
        let end = self.dirty.end.min(length);
        while begin < end {
            let next = (begin + 1).next_multiple_of(sector).min(end);
            if random.below(8) >= lost_of_eight {
                self.stable[begin..next].copy_from_slice(&self.cached[begin..next]);
            }
            begin = next;
        }
    }

    /// Flips a random bit of the stable content, if possible. Returns whether it did.
    pub(super) fn flip(&mut self, spares_last_write: bool, random: &mut Random) -> bool {
        let mut end = self.stored();
        if !self.dirty.is_empty() {
            end = end.min(self.dirty.start);
        }
        if spares_last_write {
            end = end.min(self.last_synced_write);
        }
        let flips = end > 0 && self.flipped.is_none();
        if flips {
            self.flipped = Some((random.below(end as u64) as usize, 1 << random.below(8)));
            self.toggle();
        }
        flips
    }

    pub(super) fn is_damaged(&self) -> bool {
        self.flipped.is_some()
    }

    pub(super) fn undo_damage(&mut self) {
        self.toggle();
        self.flipped = None;
    }

    fn toggle(&mut self) {
        if let Some((offset, mask)) = self.flipped {
            self.cached[offset] ^= mask;
            self.stable[offset] ^= mask;
        }
    }
}
