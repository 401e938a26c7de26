//! The files `differences` and `minority`, with the members whose states were found to differ. They
//! exist only after such a finding.
//!
//! Each holds ids (8 bytes each) and a CRC-32 (4), little-endian. They are separate because 0.1.3
//! reads only this format, and knows only the first. The next comparison finds the same members
//! again, so an unreadable file is ignored.

use std::collections::BTreeSet;
use std::io;

use raft_core::NodeId;

use super::dir::{Dir, read_part, replace};

const DIFFERING: &str = "differences";
const MINORITY: &str = "minority";
const TEMPORARY: &str = "differences.new";

/// More than a cluster can have.
pub(crate) const MAX_MEMBERS: usize = 256;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Differences {
    pub(crate) differing: BTreeSet<NodeId>,
    /// Those of them that differ from a majority of equal voters, or have received the state of
    /// such a member.
    pub(crate) minority: BTreeSet<NodeId>,
}

fn encode(members: &BTreeSet<NodeId>) -> Vec<u8> {
    let mut bytes: Vec<u8> = members.iter().flat_map(|id| id.0.to_le_bytes()).collect();
    bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
    bytes
}

fn read_members(dir: &dyn Dir, name: &str) -> BTreeSet<NodeId> {
    let read = |file| read_part(file, 0, 8 * MAX_MEMBERS as u64 + 4);
    let bytes = dir.open(name).and_then(read).unwrap_or_default();
    let ids = bytes.as_chunks().0.iter();
    let members = ids.map(|id| NodeId(u64::from_le_bytes(*id))).collect();
    if encode(&members) == bytes {
        members
    } else {
        BTreeSet::new()
    }
}

pub(crate) fn read(dir: &dyn Dir) -> Differences {
    let differing = read_members(dir, DIFFERING);
    // 0.1.3 may have cleared a member meanwhile.
    let minority = &read_members(dir, MINORITY) & &differing;
    Differences {
        differing,
        minority,
    }
}

/// Whether the stored report names this member.
pub(crate) fn includes(dir: &dyn Dir, id: NodeId) -> bool {
    read_members(dir, DIFFERING).contains(&id)
}

/// The minority comes first, so that a member that is reported after a crash also stays out of the
/// leadership.
pub(crate) fn write(dir: &dyn Dir, differences: &Differences) -> io::Result<()> {
    replace(dir, TEMPORARY, MINORITY, &encode(&differences.minority))?;
    replace(dir, TEMPORARY, DIFFERING, &encode(&differences.differing))
}
