//! The file `log-end`, a lower bound for the length of the log. Without it, a log that has lost its
//! second half would pass for one with a torn last write.
//!
//! It holds the number of a segment (8 bytes), a length of that segment (8), the term (8) and the
//! index (8) of a committed entry, and their CRC-32 (4), little-endian. It is overwritten in place,
//! which needs no free space. A missing or torn file is ignored.
//!
//! The member writes it one second after a write to the log, and at shutdown. On a slow disk it
//! does so less often. At its next start, it applies the log up to the committed entry.

use std::io::{self, ErrorKind};

use raft_core::{LogIndex, LogPosition, Term};

use super::dir::{Dir, File, is_full, read_part};
use super::error::StoreError;

pub(crate) const NAME: &str = "log-end";

/// The file, once this process has made its name durable.
#[derive(Debug, Default)]
pub(super) struct LogEnd(Option<Box<dyn File>>);

/// A segment, and its length.
type End = (u64, u64);

fn encode((segment, length): End, commit: LogPosition) -> Vec<u8> {
    let mut bytes = [segment, length, commit.term.0, commit.index.0]
        .map(u64::to_le_bytes)
        .concat();
    bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
    bytes
}

pub(crate) fn read(dir: &dyn Dir) -> Result<Option<(End, LogPosition)>, StoreError> {
    let bytes = match dir.open(NAME).and_then(|file| read_part(file, 0, 36)) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        read => read.map_err(StoreError::io("read", &dir.path(NAME)))?,
    };
    let number = |at| Some(u64::from_le_bytes(*bytes.get(at..)?.first_chunk()?));
    let commit = number(16).map(Term).zip(number(24).map(LogIndex));
    let commit = commit.map(|(term, index)| LogPosition { term, index });
    Ok(number(0)
        .zip(number(8))
        .zip(commit)
        .filter(|(end, commit)| encode(*end, *commit) == bytes))
}

/// Call this before a new log exists.
pub(super) fn reset(dir: &dyn Dir) -> io::Result<()> {
    match dir.remove(NAME) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        // A killed process may have removed the file.
        _ => dir.sync(""),
    }
}

impl LogEnd {
    /// Records that the log is on stable storage up to here. On a full disk an earlier end may
    /// remain, which is still a lower bound.
    pub(super) fn record(
        &mut self,
        dir: &dyn Dir,
        end: End,
        commit: LogPosition,
    ) -> io::Result<()> {
        match self.write(dir, &encode(end, commit)) {
            Err(error) if is_full(&error) => Ok(()),
            written => written,
        }
    }

    fn write(&mut self, dir: &dyn Dir, bytes: &[u8]) -> io::Result<()> {
        let file = match self.0.take() {
            Some(file) => file,
            None => {
                let file = match dir.open(NAME) {
                    Err(error) if error.kind() == ErrorKind::NotFound => dir.create(NAME)?,
                    opened => opened?,
                };
                dir.sync("")?;
                file
            }
        };
        let file = self.0.insert(file);
        file.write_at(0, bytes)?;
        file.sync()
    }
}
