//! The file `last-state`, with a summary of the state at the latest orderly stop.
//!
//! It holds a CRC-32 (4 bytes, little-endian) and a [`LastState`] in postcard. Without it, only one check is skipped. So it is not synced,
//! which would delay the stop, and an unreadable file is ignored. An outdated one is still true of its entry.

use std::io;
use std::time::Duration;

use raft_core::LogPosition;
use serde::{Deserialize, Serialize};

use super::dir::{Dir, read_part};

const NAME: &str = "last-state";
const MAX_LENGTH: u64 = 4 << 20;

#[derive(Serialize, Deserialize)]
pub(crate) struct LastState {
    pub(crate) moment: Moment,
    pub(crate) summary: Vec<u8>,
}

/// The last entry of a state. After a recovery or a restore, another entry may have the same position.
#[derive(PartialEq, Serialize, Deserialize)]
pub(crate) struct Moment {
    pub(crate) position: LogPosition,
    pub(crate) time: Duration,
    pub(crate) disk: Option<u64>,
}

impl LastState {
    pub(crate) fn read(dir: &dyn Dir) -> Option<LastState> {
        let bytes = read_part(dir.open(NAME).ok()?, 0, MAX_LENGTH).ok()?;
        let (checksum, content) = bytes.split_first_chunk()?;
        (*checksum == crc32fast::hash(content).to_le_bytes())
            .then(|| postcard::from_bytes(content).ok())?
    }

    /// Writes nothing unless `floor` bytes stay free.
    pub(crate) fn write(&self, dir: &dyn Dir, floor: u64) -> io::Result<()> {
        let content = postcard::to_extend(self, Vec::new()).map_err(io::Error::other)?;
        let bytes = [&crc32fast::hash(&content).to_le_bytes(), &*content].concat();
        if dir.free()? < floor + bytes.len() as u64 {
            return Err(io::ErrorKind::StorageFull.into());
        }
        dir.create(NAME)?
            .write_at(0, &bytes)
            .inspect_err(|_| drop(dir.remove(NAME)))
    }
}
