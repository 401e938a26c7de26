//! The bytes of a simulated file, in the cache and on stable storage.

use crate::random::Random;

#[derive(Debug, Default)]
pub(super) struct Content {
    /// How many names and open handles the file has.
    pub(super) users: usize,
    cached: Vec<u8>,
    stable: Vec<u8>,
    /// A sync writes the cache from here on.
    clean: usize,
    /// Where the latest write began, and the latest one that was synced.
    last_write: usize,
    last_synced_write: usize,
    /// The offset and the mask of a flipped bit.
    flipped: Option<(usize, u8)>,
}

impl Content {
    pub(super) fn bytes(&self) -> &[u8] {
        &self.cached
    }

    pub(super) fn write(&mut self, offset: usize, bytes: &[u8]) {
        let end = offset + bytes.len();
        self.cached.resize(self.cached.len().max(end), 0);
        self.cached[offset..end].copy_from_slice(bytes);
        (self.clean, self.last_write) = (self.clean.min(offset), offset);
    }

    pub(super) fn truncate(&mut self, length: usize) {
        self.cached.resize(length, 0);
        self.clean = self.clean.min(length);
        (self.last_write, self.last_synced_write) = (0, 0);
        self.flipped.take_if(|(offset, _)| *offset >= length);
    }

    pub(super) fn sync(&mut self) {
        self.stable.resize(self.clean, 0);
        self.stable.extend_from_slice(&self.cached[self.clean..]);
        (self.clean, self.last_synced_write) = (self.cached.len(), self.last_write);
    }

    /// As on Linux, the cache keeps the bytes, and no later sync writes them.
    pub(super) fn fail_sync(&mut self) {
        (self.clean, self.last_write) = (self.cached.len(), 0);
    }

    pub(super) fn drop_cache(&mut self) {
        let stored = self.clean.min(self.stable.len());
        self.cached[..stored].copy_from_slice(&self.stable[..stored]);
        self.cached[stored..self.clean].fill(0);
    }

    /// With a generator, the beginning of the unsynced bytes may survive, perhaps with a hole.
    pub(super) fn cut_power(&mut self, random: Option<&mut Random>) {
        if let Some(random) = random.filter(|_| self.clean < self.cached.len()) {
            let (kind, clean, length) = (random.below(4), self.clean, self.cached.len());
            let mut between =
                |from: usize, to: usize| random.between(from as u64, to as u64) as usize;
            let end = if kind < 2 {
                length
            } else {
                between(clean, length)
            };
            if kind % 2 == 0 {
                let hole = between(clean, end);
                self.cached[hole..between(hole, end)].fill(0);
            }
            self.truncate(end);
            self.sync();
        }
        self.cached.clone_from(&self.stable);
        (self.clean, self.last_write) = (self.cached.len(), self.last_synced_write);
    }

    /// Returns whether it has flipped a bit.
    pub(super) fn flip(&mut self, spares_last_write: bool, random: &mut Random) -> bool {
        let mut end = self.clean.min(self.stable.len());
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
