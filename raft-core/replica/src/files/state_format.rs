//! The bytes of the state file.
//!
//! Numbers are little-endian.
//!
//! | bytes | content |
//! |---|---|
//! | 8 | `raftstat` |
//! | 4 | version: 4, or 3 for a node without a log |
//! | 4 | length of the file |
//! | 2 | length of the cluster's name |
//! | … | the cluster's name, UTF-8 |
//! | 8 | id of the node |
//! | 8 | `current_term` |
//! | 1 | 1 if `voted_for` is a node, 0 if it is null |
//! | 8 | `voted_for`; 0 if it is null |
//! | 8 + 4 | `election_timeout`: seconds, nanoseconds |
//! | 2 | number of voters; version 1 ends before this field |
//! | 8 each | the voters, ascending |
//! | 8 + 8 | term and index of an entry that the log had on disk; version 2 ends before it |
//! | … | the `DiskIdentity` of the disk, in postcard; version 3 ends before it |
//! | 4 | CRC-32 (IEEE) of all preceding bytes |
//!
//! Every version begins with the first three fields and ends with the checksum. So a reader can
//! tell a newer file from a damaged one.

use std::path::Path;
use std::time::Duration;

use raft_core::{HardState, LogIndex, LogPosition, NodeId, Term};

use super::disk_identity::DiskIdentity;
use super::error::{MAX_TERM, StoreError};
use super::identity::Identity;

/// The longest file that is read, in bytes.
pub(super) const MAX_LEN: usize = 1 << 20;

const MAGIC: &[u8; 8] = b"raftstat";
const VERSION: u32 = 4;
const PREFIX: usize = 8 + 4 + 4;
const CHECKSUM: usize = 4;

/// A state file. The cluster's name has at most [`MAX_CLUSTER`](super::error::MAX_CLUSTER) bytes.
pub(super) fn encode(
    identity: &Identity,
    state: &HardState,
    last_log: LogPosition,
    disk_identity: Option<&DiskIdentity>,
) -> Vec<u8> {
    // Only a sequence without a length cannot be written, and there is none.
    let (version, disk_identity) = disk_identity.map_or((3, Vec::new()), |identity| {
        (VERSION, postcard::to_vec(identity).unwrap_or_default())
    });
    let Identity {
        cluster,
        id,
        members,
    } = identity;
    let voters: Vec<NodeId> = members.voters().collect();
    let mut file = Vec::with_capacity(1024);
    file.extend_from_slice(MAGIC);
    file.extend_from_slice(&version.to_le_bytes());
    // The length is filled in below.
    file.extend_from_slice(&[0; 4]);
    file.extend_from_slice(&(cluster.len() as u16).to_le_bytes());
    file.extend_from_slice(cluster.as_bytes());
    file.extend_from_slice(&id.0.to_le_bytes());
    file.extend_from_slice(&state.current_term.0.to_le_bytes());
    file.push(u8::from(state.voted_for.is_some()));
    let voted_for = state.voted_for.map_or(0, |candidate| candidate.0);
    file.extend_from_slice(&voted_for.to_le_bytes());
    file.extend_from_slice(&state.election_timeout.as_secs().to_le_bytes());
    file.extend_from_slice(&state.election_timeout.subsec_nanos().to_le_bytes());
    file.extend_from_slice(&(voters.len() as u16).to_le_bytes());
    for voter in voters {
        file.extend_from_slice(&voter.0.to_le_bytes());
    }
    file.extend_from_slice(&last_log.term.0.to_le_bytes());
    file.extend_from_slice(&last_log.index.0.to_le_bytes());
    file.extend_from_slice(&disk_identity);
    let length = (file.len() + CHECKSUM) as u32;
    file[PREFIX - 4..PREFIX].copy_from_slice(&length.to_le_bytes());
    let checksum = crc32fast::hash(&file);
    file.extend_from_slice(&checksum.to_le_bytes());
    file
}

/// The content of a state file.
pub(super) struct Contents {
    pub(super) state: HardState,
    /// `None` in version 1.
    pub(super) voters: Option<Vec<NodeId>>,
    pub(super) last_log: LogPosition,
    pub(super) disk_identity: Option<DiskIdentity>,
}

/// Reads a state file, which must be whole, of a known version, and of this cluster and node.
pub(super) fn decode(
    path: &Path,
    bytes: &[u8],
    identity: &Identity,
) -> Result<Contents, StoreError> {
    let (cluster, node, contents) = read(path, bytes)?;
    if cluster != identity.cluster {
        let expected = identity.cluster.clone();
        return Err(StoreError::OtherCluster(path.to_owned(), cluster, expected));
    }
    if node != identity.id {
        return Err(StoreError::OtherNode(path.to_owned(), node, identity.id));
    }
    if contents.state.current_term > MAX_TERM {
        let term = contents.state.current_term;
        return Err(StoreError::ImplausibleTerm(path.to_owned(), term));
    }
    Ok(contents)
}

/// Reads a state file, and the cluster and the node to which it belongs.
pub(super) fn read(path: &Path, bytes: &[u8]) -> Result<(String, NodeId, Contents), StoreError> {
    let path = || path.to_owned();
    let damaged = |what| StoreError::Damaged(path(), what);

    let shown = bytes.len().min(MAGIC.len());
    if bytes.get(..shown) != MAGIC.get(..shown) {
        return Err(damaged("it does not begin as a state file does"));
    }
    let mut fields = Fields(bytes);
    let prefix = (|| {
        let _magic: [u8; 8] = fields.take()?;
        Some((fields.u32()?, fields.u32()? as usize))
    })();
    let Some((version, length)) = prefix else {
        return Err(StoreError::Truncated(path()));
    };
    if bytes.len() < length {
        return Err(StoreError::Truncated(path()));
    }
    let sum = bytes.split_last_chunk::<CHECKSUM>();
    let whole = sum.is_some_and(|(data, sum)| crc32fast::hash(data).to_le_bytes() == *sum);
    if bytes.len() != length || !whole {
        return Err(damaged("its checksum is wrong"));
    }
    if !(1..=VERSION).contains(&version) {
        return Err(StoreError::Version(path(), version));
    }

    let (cluster, node, contents) =
        read_fields(&mut fields, version).ok_or(damaged("its fields make no sense"))?;
    Ok((
        String::from_utf8_lossy(cluster).into_owned(),
        node,
        contents,
    ))
}

fn read_fields<'a>(fields: &mut Fields<'a>, version: u32) -> Option<(&'a [u8], NodeId, Contents)> {
    let length = fields.u16()?;
    let cluster = fields.slice(usize::from(length))?;
    let node = NodeId(fields.u64()?);
    let current_term = Term(fields.u64()?);
    let voted_for = match (fields.take::<1>()?, fields.u64()?) {
        ([0], 0) => None,
        ([1], node) => Some(NodeId(node)),
        _ => return None,
    };
    let seconds = fields.u64()?;
    let nanoseconds = fields.u32()?;
    if nanoseconds >= 1_000_000_000 {
        return None;
    }
    let voters = match version {
        1 => None,
        _ => {
            let count = fields.u16()?;
            let voters = (0..count).map(|_| fields.u64().map(NodeId));
            let voters: Vec<NodeId> = voters.collect::<Option<_>>()?;
            Some(voters).filter(|voters| voters.is_sorted())
        }
    };
    let last_log = match version {
        1 | 2 => LogPosition::default(),
        _ => LogPosition {
            term: Term(fields.u64()?),
            index: LogIndex(fields.u64()?),
        },
    };
    let mut disk_identity = None;
    if version >= 4 {
        let (read, rest) = postcard::take_from_bytes(fields.0).ok()?;
        disk_identity = Some(read);
        fields.0 = rest;
    }
    let state = HardState {
        current_term,
        voted_for,
        election_timeout: Duration::new(seconds, nanoseconds),
    };
    let complete = fields.0.len() == CHECKSUM && (version == 1 || voters.is_some());
    let contents = Contents {
        state,
        voters,
        last_log,
        disk_identity,
    };
    complete.then_some((cluster, node, contents))
}

/// The bytes that are still to be read.
struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    fn slice(&mut self, length: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        Some(taken)
    }

    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (taken, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*taken)
    }

    fn u16(&mut self) -> Option<u16> {
        self.take().map(u16::from_le_bytes)
    }

    fn u32(&mut self) -> Option<u32> {
        self.take().map(u32::from_le_bytes)
    }

    fn u64(&mut self) -> Option<u64> {
        self.take().map(u64::from_le_bytes)
    }
}
