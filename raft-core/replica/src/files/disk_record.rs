//! The file `disk`, which ties a data directory to its state machine, and holds the evidence of old copies and lost writes.
//!
//! It holds `raftdsk1`, a [`DiskRecord`] in postcard, and the CRC-32 of both, little-endian. It is replaced atomically. It is not a
//! part of the state file because it changes every second under load, and the member must not wait for that.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};

use raft_core::{LogIndex, LogPosition, NodeId, Term};
use serde::{Deserialize, Serialize};

use super::dir::{Dir, read_part, replace};
use super::disk_identity::DiskId;
use super::error::StoreError;

pub(crate) const NAME: &str = "disk";
const TEMPORARY: &str = "disk.tmp";
const MAGIC: &[u8; 8] = b"raftdsk1";
/// The longest file that is read. A peer takes at most 36 bytes.
const MAX_LEN: u64 = 1 << 16;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DiskRecord {
    /// The disk id under which the log was created. The progress of a state machine on disk names it.
    pub(crate) disk: DiskId,
    /// Whether the state machine may still hold data of another origin, because the node has joined and has yet to load a snapshot.
    pub(crate) awaits_state: bool,
    /// Rises after the log, the term or the vote has changed, and never falls.
    pub(crate) counter: u64,
    /// The highest counter that each peer has announced.
    pub(crate) peers: BTreeMap<NodeId, Sighting>,
    /// The starts of the latest terms with committed entries, in ascending order.
    pub(crate) term_starts: Vec<TermStart>,
    /// The process that has stopped in order, until the next one runs. It is left out if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) stopped: Option<u64>,
}

/// Where the committed entries of a term begin. All members agree on this unless the cluster has lost writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TermStart {
    pub(crate) term: Term,
    /// The last entry before the term.
    pub(crate) previous: LogPosition,
    /// The CRC-32 of the index and content of the term's first request, if this member has seen it. A leader adds a random seed to each
    /// request, so two leaders of one term have different checksums.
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
        }
    }

    /// `None` in a directory of 0.1.1 or earlier.
    pub(crate) fn read(dir: &dyn Dir) -> Result<Option<DiskRecord>, StoreError> {
        let bytes = match dir.open(NAME).and_then(|file| read_part(file, 0, MAX_LEN)) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            read => read.map_err(StoreError::io("read", &dir.path(NAME)))?,
        };
        let damaged = || StoreError::Damaged(dir.path(NAME), "its checksum is wrong");
        DiskRecord::decode(&bytes).map(Some).ok_or_else(damaged)
    }

    /// After an error, stable storage holds the old or the new record.
    pub(crate) fn write(&self, dir: &dyn Dir) -> io::Result<()> {
        replace(dir, TEMPORARY, NAME, &self.encode())
    }

    fn encode(&self) -> Vec<u8> {
        // Only a sequence without a length cannot be written, and there is none.
        let mut bytes = postcard::to_extend(self, MAGIC.to_vec()).unwrap_or_default();
        bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
        bytes
    }

    fn decode(bytes: &[u8]) -> Option<DiskRecord> {
        let (contents, checksum) = bytes.split_last_chunk()?;
        if crc32fast::hash(contents).to_le_bytes() != *checksum {
            return None;
        }
        postcard::from_bytes(&[contents.strip_prefix(MAGIC)?, &[0]].concat()).ok()
    }
}

/// For the simulator: whether the directory `peer` has stored a later counter of this node's disk than `copy` holds.
pub fn has_seen_later_disk(peer: &dyn Dir, node: NodeId, copy: &dyn Dir) -> bool {
    let (Ok(Some(peer)), Ok(Some(copy))) = (DiskRecord::read(peer), DiskRecord::read(copy)) else {
        return false;
    };
    let seen = peer.peers.get(&node);
    seen.is_some_and(|seen| seen.disk == copy.disk && seen.counter > copy.counter)
}

/// For the simulator: the disk id and the counter that the content of a record has for its own disk, or else for that of a peer.
pub fn stored_counter(record: &[u8], peer: Option<NodeId>) -> Option<(u64, u64)> {
    let record = DiskRecord::decode(record)?;
    match peer {
        None => Some((record.disk.0, record.counter)),
        Some(id) => record.peers.get(&id).map(|it| (it.disk.0, it.counter)),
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
        let bytes = record.encode();
        let golden = b"raftdsk1\x01\0\0\0\0\0\0\0\x01\xac\x02\x01\x07\x02\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0\x04\x01\x09\x05\x06\x01\x08";
        assert_eq!(bytes[..bytes.len() - 4], *golden);
        assert_eq!(DiskRecord::decode(&bytes).as_ref(), Some(&record));
        let stopped = DiskRecord {
            stopped: Some(6),
            ..record
        };
        assert!(
            stopped
                .encode()
                .starts_with(&[&golden[..], &[1, 6]].concat())
        );
        assert_eq!(DiskRecord::decode(&stopped.encode()), Some(stopped));
        for bit in 0..8 * bytes.len() {
            let mut damaged = bytes.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(DiskRecord::decode(&damaged), None);
        }
    }
}
