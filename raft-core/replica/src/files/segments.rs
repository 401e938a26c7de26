//! The files of the log. [`crate::log`] decides their content.

use std::io;
use std::sync::Arc;

use super::dir::{Dir, File, is_full, read_part};
use crate::log::Files;

pub(crate) const FOLDER: &str = "log";
const TEMPORARY: &str = "log/new.tmp";

/// A folder with a file for each segment.
#[derive(Debug)]
pub(crate) struct SegmentFiles {
    dir: Arc<dyn Dir>,
    /// The file that was written last.
    file: Option<(u64, Box<dyn File>)>,
    /// The source of salts, which clients must not be able to guess.
    seed: u64,
}

pub(crate) fn name(number: u64) -> String {
    format!("{FOLDER}/{number:010}")
}

impl SegmentFiles {
    pub(crate) fn new(dir: Arc<dyn Dir>, seed: u64) -> Self {
        SegmentFiles {
            dir,
            file: None,
            seed,
        }
    }

    fn open(&mut self, number: u64) -> io::Result<&dyn File> {
        let file = match self.file.take() {
            Some((open, file)) if open == number => file,
            _ => self.dir.open(&name(number))?,
        };
        Ok(&*self.file.insert((number, file)).1)
    }
}

impl Files for SegmentFiles {
    fn numbers(&mut self) -> io::Result<Vec<u64>> {
        let names = self.dir.list(FOLDER)?;
        let mut numbers: Vec<u64> = names.iter().filter_map(|name| name.parse().ok()).collect();
        numbers.sort_unstable();
        Ok(numbers)
    }

    fn read(&mut self, number: u64) -> io::Result<Vec<u8>> {
        let file = self.dir.open(&name(number))?;
        // The member acknowledges the entries that it reads, also those that a killed process has not synced.
        file.sync()?;
        file.drop_cache()?;
        read_part(file, 0, u64::MAX)
    }

    fn read_part(&mut self, number: u64, offset: u64, length: u64) -> io::Result<Vec<u8>> {
        read_part(self.dir.open(&name(number))?, offset, length)
    }

    fn create(&mut self, number: u64, content: &[u8]) -> io::Result<()> {
        let file = self.dir.create(TEMPORARY)?;
        file.write_at(0, content)?;
        file.sync()?;
        self.dir.rename(TEMPORARY, &name(number))?;
        self.file = Some((number, file));
        self.dir.sync(FOLDER)
    }

    fn append(&mut self, number: u64, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let file = self.open(number)?;
        if let Err(error) = file.write_at(offset, bytes) {
            // Half a frame must not stay: the frames after it would be unreadable.
            if is_full(&error) {
                file.truncate(offset).map_err(io::Error::other)?;
            }
            return Err(error);
        }
        // The cache has the bytes, and the disk may not. To try again would hide this, so it must not look like a full disk.
        file.sync().map_err(io::Error::other)
    }

    fn truncate(&mut self, number: u64, length: u64) -> io::Result<()> {
        let file = self.open(number)?;
        file.truncate(length)?;
        file.sync()
    }

    fn remove(&mut self, number: u64) -> io::Result<()> {
        self.dir.remove(&name(number))?;
        self.dir.sync(FOLDER)
    }

    fn has_room(&self) -> io::Result<bool> {
        Ok(self.dir.free()? > 0)
    }

    fn salt(&mut self) -> io::Result<u32> {
        self.seed = self
            .seed
            .wrapping_mul(0x9E37_79B9_7F4A_7C15)
            .wrapping_add(1);
        Ok((self.seed >> 32) as u32)
    }
}
