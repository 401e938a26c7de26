//! The file `disk`, which ties a data directory to its state machine, and holds the evidence of old
//! copies and lost writes.
//!
//! It holds `raftdsk1`, a [`DiskRecord`] and a [`Birth`] in postcard, and the CRC-32 of all three,
//! little-endian. It is replaced atomically. It is not a part of the state file because it changes
//! every second under load, and the member must not wait for that.
//!
//! The file records its own birth time, which `cp`, `tar` and `rsync` cannot preserve. Each version
//! is a new file, so an earlier version stands out even if it is copied into the existing file.
//! Releases up to 0.1.8 ignore the birth time, and leave it out when they replace the file, so a
//! rollback leaves no outdated time behind.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};

use raft_core::{LogIndex, LogPosition, NodeId, Term};
use serde::{Deserialize, Serialize};

use super::dir::{Dir, read_part, replace_with};
use super::disk_identity::DiskId;
use super::error::StoreError;

pub(crate) const NAME: &str = "disk";
const TEMPORARY: &str = "disk.tmp";
const MAGIC: &[u8; 8] = b"raftdsk1";
/// The longest file that is read. A peer takes at most 36 bytes.
const MAX_LEN: u64 = 1 << 16;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DiskRecord {
    /// The disk id under which the log was created. The progress of a state machine on disk names
    /// it.
    pub(crate) disk: DiskId,
    /// Whether the state machine may still hold data of another origin, because the node has joined
    /// and has yet to load a snapshot.
    pub(crate) awaits_state: bool,
    /// Rises after the log, the term or the vote has changed, and never falls.
    pub(crate) counter: u64,
    /// The highest counter that each peer has announced.
    pub(crate) peers: BTreeMap<NodeId, Sighting>,
    /// The starts of the latest terms with committed entries, in ascending order.
    pub(crate) term_starts: Vec<TermStart>,
    /// The process that has stopped in order, until the next one runs. Earlier releases leave it
    /// out if there is none.
    pub(crate) stopped: Option<u64>,
    /// Whether the directory is a copy that is not yet known to be current. It is stored as a
    /// [`Birth`].
    #[serde(skip)]
    pub(crate) is_copy: bool,
}

/// What the file says about its own origin.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Birth {
    Unknown,
    /// Its birth time, in microseconds since 1970. Not every way of mounting a volume reports
    /// nanoseconds.
    At(u64),
    /// It was written in a copy. Recording the new birth time would let a restart end the wait.
    InCopy,
}

impl Birth {
    fn of(dir: &dyn Dir, name: &str) -> Birth {
        let time = dir.birth_time(name);
        time.map_or(Birth::Unknown, |time| Birth::At(time.as_micros() as u64))
    }

    /// Whether a file that has recorded this is a copy, given its `actual` birth time.
    fn shows_copy(self, actual: Birth) -> bool {
        match (self, actual) {
            (Birth::At(recorded), Birth::At(actual)) => recorded != actual,
            _ => self == Birth::InCopy,
        }
    }
}

/// Where the committed entries of a term begin. All members agree on this unless the cluster has
/// lost writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TermStart {
    pub(crate) term: Term,
    /// The last entry before the term.
    pub(crate) previous: LogPosition,
    /// The CRC-32 of the index and content of the term's first request, if this member has seen it.
    /// A leader adds a random seed to each request, so two leaders of one term have different
    /// checksums.
    pub(crate) first_request: Option<u32>,
}

impl TermStart {
    /// The first entry of the term.
    pub(crate) fn first(&self) -> LogPosition {
        LogPosition {
            term: self.term,
            index: LogIndex(self.previous.index.0.saturating_add(1)),
        }
    }
}

/// A value of a disk's counter, and the process that announced it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Sighting {
    pub(crate) disk: DiskId,
    /// A random number for each start.
    #[serde(with = "postcard::fixint::le")]
    pub(crate) process: u64,
    pub(crate) counter: u64,
}

impl DiskRecord {
    pub(crate) fn new(disk: DiskId, awaits_state: bool) -> DiskRecord {
        DiskRecord {
            disk,
            awaits_state,
            counter: 0,
            peers: BTreeMap::new(),
            term_starts: Vec::new(),
            stopped: None,
            is_copy: false,
        }
    }

    /// `None` in a directory of 0.1.1 or earlier.
    pub(crate) fn read(dir: &dyn Dir) -> Result<Option<DiskRecord>, StoreError> {
        Ok(DiskRecord::read_with_birth(dir)?.map(|(record, _)| record))
    }

    /// Also returns whether the record must be written again, because it lacks the birth time that
    /// its file has now.
    pub(crate) fn read_with_birth(dir: &dyn Dir) -> Result<Option<(DiskRecord, bool)>, StoreError> {
        // This comes first, because overlayfs copies a file of a lower layer when it is opened, and
        // so gives it a new birth time.
        let actual = Birth::of(dir, NAME);
        let bytes = match dir.open(NAME).and_then(|file| read_part(file, 0, MAX_LEN)) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            read => read.map_err(StoreError::io("read", &dir.path(NAME)))?,
        };
        let damaged = || StoreError::Damaged(dir.path(NAME), "its checksum is wrong");
        let (mut record, recorded) = DiskRecord::decode(&bytes).ok_or_else(damaged)?;
        record.is_copy = recorded.shows_copy(actual);
        let is_outdated = recorded != record.birth(dir, NAME);
        Ok(Some((record, is_outdated)))
    }

    /// After an error, stable storage holds the old or the new record.
    pub(crate) fn write(&self, dir: &dyn Dir) -> io::Result<()> {
        let content = || self.encode(self.birth(dir, TEMPORARY));
        replace_with(dir, TEMPORARY, NAME, content)
    }

    /// What to store with this record in the file `name`.
    fn birth(&self, dir: &dyn Dir, name: &str) -> Birth {
        if self.is_copy {
            Birth::InCopy
        } else {
            Birth::of(dir, name)
        }
    }

    fn encode(&self, birth: Birth) -> Vec<u8> {
        // Only a sequence without a length cannot be written, and there is none.
        let mut bytes = postcard::to_vec(&(MAGIC, self, birth)).unwrap_or_default();
        bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
        bytes
    }

    fn decode(bytes: &[u8]) -> Option<(DiskRecord, Birth)> {
        let (contents, checksum) = bytes.split_last_chunk()?;
        if crc32fast::hash(contents).to_le_bytes() != *checksum {
            return None;
        }
        // The zeros stand for the fields that earlier releases leave out.
        postcard::from_bytes(&[contents.strip_prefix(MAGIC)?, &[0, 0]].concat()).ok()
    }
}

/// For the simulator: whether the directory `peer` has stored a later counter of this node's disk
/// than `copy` holds.
pub fn has_seen_later_disk(peer: &dyn Dir, node: NodeId, copy: &dyn Dir) -> bool {
    let (Ok(Some(peer)), Ok(Some(copy))) = (DiskRecord::read(peer), DiskRecord::read(copy)) else {
        return false;
    };
    let seen = peer.peers.get(&node);
    seen.is_some_and(|seen| seen.disk == copy.disk && seen.counter > copy.counter)
}

/// For the simulator: the disk id and the counter that the content of a record has for its own
/// disk, or else for that of a peer.
pub fn stored_counter(record: &[u8], peer: Option<NodeId>) -> Option<(u64, u64)> {
    let (record, _) = DiskRecord::decode(record)?;
    match peer {
        None => Some((record.disk.0, record.counter)),
        Some(id) => record
            .peers
            .get(&id)
            .map(|sighting| (sighting.disk.0, sighting.counter)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_format_is_stable_and_any_flipped_bit_is_noticed() {
        let seen = Sighting {
            disk: DiskId(2),
            process: 3,
            counter: 4,
        };
        let record = DiskRecord {
            counter: 300,
            peers: [(NodeId(7), seen)].into(),
            term_starts: vec![TermStart {
                term: Term(9),
                previous: crate::files::tests::at(5, 6),
                first_request: Some(8),
            }],
            ..DiskRecord::new(DiskId(1), true)
        };
        let golden = b"raftdsk1\x01\0\0\0\0\0\0\0\x01\xac\x02\x01\x07\x02\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0\x04\x01\x09\x05\x06\x01\x08";
        let file = |end: &[u8]| {
            let contents = [&golden[..], end].concat();
            [&contents[..], &crc32fast::hash(&contents).to_le_bytes()].concat()
        };
        // Each row has the end of a file, and whether this release writes it.
        for (end, stopped, birth, is_written) in [
            (&[][..], None, Birth::Unknown, false),
            (&[1, 6], Some(6), Birth::Unknown, false),
            (&[0, 0], None, Birth::Unknown, true),
            (&[0, 1, 5], None, Birth::At(5), true),
            (&[1, 6, 2], Some(6), Birth::InCopy, true),
        ] {
            let record = DiskRecord {
                stopped,
                ..record.clone()
            };
            assert_eq!(record.encode(birth) == file(end), is_written);
            assert_eq!(DiskRecord::decode(&file(end)), Some((record, birth)));
        }
        let bytes = record.encode(Birth::At(5));
        for bit in 0..8 * bytes.len() {
            let mut damaged = bytes.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(DiskRecord::decode(&damaged), None);
        }
    }

    #[test]
    fn an_unknown_birth_time_neither_shows_a_copy_nor_ends_a_wait() {
        use Birth::{At, InCopy, Unknown};
        for (recorded, actual, is_copy) in [
            (At(1), At(1), false),
            (At(1), At(2), true),
            (At(2), At(1), true),
            (At(1), Unknown, false),
            (Unknown, At(1), false),
            (InCopy, At(1), true),
            (InCopy, Unknown, true),
        ] {
            assert_eq!(recorded.shows_copy(actual), is_copy);
        }
    }
}
