//! The file `differences`, with the members whose states were found to differ. It exists only after such a finding.
//!
//! It holds their ids (8 bytes each) and a CRC-32 (4), little-endian. It serves only the status, so an unreadable file is ignored.

use std::collections::BTreeSet;
use std::io;

use raft_core::NodeId;

use super::dir::{Dir, read_part, replace};

const NAME: &str = "differences";
const TEMPORARY: &str = "differences.new";

/// More than a cluster can have.
pub(crate) const MAX_MEMBERS: usize = 256;

fn encode(members: &BTreeSet<NodeId>) -> Vec<u8> {
    let mut bytes: Vec<u8> = members.iter().flat_map(|id| id.0.to_le_bytes()).collect();
    bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
    bytes
}

pub(crate) fn read(dir: &dyn Dir) -> BTreeSet<NodeId> {
    let read = |file| read_part(file, 0, 8 * MAX_MEMBERS as u64 + 4);
    let bytes = dir.open(NAME).and_then(read).unwrap_or_default();
    let ids = bytes.as_chunks().0.iter();
    let members = ids.map(|id| NodeId(u64::from_le_bytes(*id))).collect();
    match encode(&members) == bytes {
        true => members,
        false => BTreeSet::new(),
    }
}

pub(crate) fn write(dir: &dyn Dir, members: &BTreeSet<NodeId>) -> io::Result<()> {
    replace(dir, TEMPORARY, NAME, &encode(members))
}
