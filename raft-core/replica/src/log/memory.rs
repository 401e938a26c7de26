//! A simulated disk.

use std::collections::BTreeMap;
use std::io;

use super::Files;

/// Files in memory, for simulations and tests.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemoryFiles {
    /// The content of each file.
    pub files: BTreeMap<u64, Vec<u8>>,
    /// Whether the disk is full.
    pub is_full: bool,
    /// The salt for the next segment.
    pub salt: u32,
    /// The last file that was appended to, and its durable length. Cleared by
    /// [`synced`](MemoryFiles::synced).
    unsynced: Option<(u64, u64)>,
}

impl MemoryFiles {
    /// Marks all [appended](Files::append) bytes as durable. A simulation calls this once the
    /// sync's simulated duration has passed, and until then holds back everything that depends on
    /// the sync.
    pub fn synced(&mut self) {
        self.unsynced = None;
    }

    /// The number of appended bytes that are not durable yet.
    pub fn unsynced(&self) -> u64 {
        let length =
            |(number, before): (u64, u64)| Some(self.files.get(&number)?.len() as u64 - before);
        self.unsynced.and_then(length).unwrap_or(0)
    }

    /// Simulates a power failure, which only the first `left` of the unsynced bytes survive.
    pub fn crash(&mut self, left: u64) {
        if let Some((number, before)) = self.unsynced.take()
            && let Some(file) = self.files.get_mut(&number)
        {
            file.truncate((before + left) as usize);
        }
    }

    fn file(&mut self, number: u64) -> io::Result<&mut Vec<u8>> {
        self.files
            .get_mut(&number)
            .ok_or(io::ErrorKind::NotFound.into())
    }

    fn check_free_space(&self) -> io::Result<()> {
        if self.is_full {
            Err(io::ErrorKind::StorageFull.into())
        } else {
            Ok(())
        }
    }
}

impl Files for MemoryFiles {
    fn numbers(&mut self) -> io::Result<Vec<u64>> {
        Ok(self.files.keys().copied().collect())
    }

    fn read(&mut self, number: u64) -> io::Result<Vec<u8>> {
        self.synced();
        self.file(number).cloned()
    }

    fn create(&mut self, number: u64, content: &[u8]) -> io::Result<()> {
        self.check_free_space()?;
        self.synced();
        self.files.insert(number, content.to_vec());
        Ok(())
    }

    fn append(&mut self, number: u64, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.check_free_space()?;
        self.file(number)?.extend(bytes);
        // Keep the earliest unsynced offset, because a disk that ignores syncs may lose several
        // writes.
        let earlier = self.unsynced.filter(|(file, _)| *file == number);
        self.unsynced = earlier.or(Some((number, offset)));
        Ok(())
    }

    fn truncate(&mut self, number: u64, length: u64) -> io::Result<()> {
        self.file(number)?.truncate(length as usize);
        Ok(())
    }

    fn remove(&mut self, number: u64) -> io::Result<()> {
        self.synced();
        self.files.remove(&number);
        Ok(())
    }

    fn has_room(&self) -> io::Result<bool> {
        Ok(!self.is_full)
    }

    fn salt(&mut self) -> io::Result<u32> {
        Ok(self.salt)
    }
}
