//! What a node stores, and the checks that reject an incomplete sequence of records. The order of
//! the variants and fields is part of the encoding.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::fmt;

use super::MAX_ADDRESS;
use super::data::Data;
use super::identity::Identity;
use super::log::{ClusterId, Header, Log, Run, Snapshot};
use crate::config::ConfigError;
use crate::membership::Membership;
use crate::stored_log::RestoreError;
use crate::types::{HardState, LogIndex, LogPosition, NodeId};

/// Higher record numbers are rejected, so that counting on from them cannot overflow.
const MAX_NUMBER: u64 = u64::MAX / 2;

/// A unit of a [`Node`](crate::Node)'s storage: a vote, some entries, or a snapshot together with
/// the vote and the remaining entries.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Record(pub(super) Numbered, pub(super) Identity);

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "wire", derive(serde::Serialize, serde::Deserialize))]
pub(super) struct Numbered {
    pub(super) node: NodeId,
    pub(super) number: u64,
    pub(super) last_durable: u64,
    pub(super) content: Content,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "wire", derive(serde::Serialize, serde::Deserialize))]
pub(super) enum Content {
    Checkpoint(Box<Checkpoint>),
    HardState(HardState),
    Entries(Run),
}

/// All durable state in one record, so that no crash can separate a snapshot from its log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "wire", derive(serde::Serialize, serde::Deserialize))]
pub(super) struct Checkpoint {
    pub(super) hard: HardState,
    /// `None` until a joining node has received its first snapshot.
    pub(super) snapshot: Option<Snapshot>,
    /// The writes since the snapshot.
    pub(super) tail: Vec<Run>,
}

impl Record {
    /// The record with which an initial member starts for the first time. All initial members must
    /// be given the same voters, each with its address, and the same bytes as the initial state.
    /// Nodes that differ in these belong to different clusters, and drop each other's packets. So
    /// do the nodes of a cluster and those of an earlier one with equal arguments, once each has
    /// committed its first entry.
    ///
    /// # Errors
    ///
    /// [`RecordError`] if the list of voters is invalid, or does not include `id`.
    pub fn bootstrap(
        id: NodeId,
        voters: &[(NodeId, impl AsRef<str>)],
        state: Vec<u8>,
    ) -> Result<Record, RecordError> {
        let ids: Vec<NodeId> = voters.iter().map(|(id, _)| *id).collect();
        let members = Membership::new(&ids).map_err(RecordError::Voters)?;
        if !ids.contains(&id) {
            return Err(RecordError::Invalid(RestoreError::NotAVoter { id }));
        }
        let addresses = addresses_of(&members, voters)?;
        let header = Header {
            cluster: cluster_id(&addresses, &state),
            position: LogPosition::default(),
            members,
            addresses,
        };
        let snapshot = Some(Snapshot {
            header,
            state: Data::new(state),
        });
        Ok(Record::first(
            id,
            Identity::Unknown,
            Checkpoint {
                hard: HardState::first_boot(),
                snapshot,
                tail: Vec::new(),
            },
        ))
    }

    /// The record with which a new node starts for the first time. The node then waits for the
    /// leader to [add](crate::Node::add_voter) it.
    pub fn joining(id: NodeId) -> Record {
        Record::first(
            id,
            Identity::Absent,
            Checkpoint {
                hard: HardState::first_boot(),
                snapshot: None,
                tail: Vec::new(),
            },
        )
    }

    pub(super) fn first(node: NodeId, identity: Identity, checkpoint: Checkpoint) -> Record {
        let numbered = Numbered {
            node,
            number: 0,
            last_durable: 0,
            content: Content::Checkpoint(Box::new(checkpoint)),
        };
        Record(numbered, identity)
    }

    /// The records of a node have consecutive numbers, which can serve as keys in a database.
    pub fn number(&self) -> u64 {
        self.0.number
    }

    /// The number of the last record that was durable when this one was created. A crash can tear
    /// only later records. So if this record follows a damaged one with this number or a lower one,
    /// the disk has lost data.
    pub fn last_durable(&self) -> u64 {
        self.0.last_durable
    }

    /// The state, if the record holds a snapshot. If that state only names a file, the file must be
    /// durable before you store the record.
    pub fn state(&self) -> Option<&[u8]> {
        let Content::Checkpoint(checkpoint) = &self.0.content else {
            return None;
        };
        Some(&checkpoint.snapshot.as_ref()?.state)
    }
}

/// The address of a member, from a list that the user has given.
pub(super) fn address_of(
    id: NodeId,
    addresses: &[(NodeId, impl AsRef<str>)],
) -> Result<&[u8], RecordError> {
    let mut listed = addresses
        .iter()
        .filter(|(other, _)| *other == id)
        .map(|(_, address)| address.as_ref().as_bytes());
    listed
        .next()
        .filter(|address| address.len() <= MAX_ADDRESS)
        .ok_or(RecordError::Address { id })
}

pub(super) fn addresses_of(
    members: &Membership,
    addresses: &[(NodeId, impl AsRef<str>)],
) -> Result<Vec<(NodeId, Data)>, RecordError> {
    members
        .iter()
        .map(|id| Ok((id, Data::new(address_of(id, addresses)?.to_vec()))))
        .collect()
}

/// FNV-1a. It must not change, because the initial members of one cluster may run different
/// releases from 0.3.0 on.
fn cluster_id(addresses: &[(NodeId, Data)], state: &[u8]) -> ClusterId {
    const OFFSET_BASIS: u32 = 0x811C_9DC5;
    const PRIME: u32 = 0x0100_0193;
    let members = addresses.iter().flat_map(|(id, address)| {
        id.0.to_le_bytes()
            .into_iter()
            .chain([address.len() as u8])
            .chain(address.iter().copied())
    });
    let bytes = members.chain(state.iter().copied());
    ClusterId(bytes.fold(OFFSET_BASIS, |hash, byte| {
        (hash ^ u32::from(byte)).wrapping_mul(PRIME)
    }))
}

/// What a sequence of records amounts to.
pub(super) struct Replayed {
    /// The number of the last record.
    pub(super) number: u64,
    pub(super) identity: Identity,
    pub(super) hard: HardState,
    pub(super) snapshot: Option<Snapshot>,
    pub(super) log: Log,
}

/// Replays the records of a node. A checkpoint supersedes all records before it, so a gap among
/// those is harmless.
pub(super) fn replay(
    id: NodeId,
    records: impl IntoIterator<Item = Record>,
) -> Result<Replayed, RecordError> {
    let mut last = None;
    let mut merged = Err(RecordError::NoRewrite);
    let mut identity = Identity::Absent;
    for record in records {
        identity = record.1;
        let Numbered {
            node,
            number,
            content,
            ..
        } = record.0;
        if node != id {
            return Err(RecordError::OtherNode { id: node });
        }
        let after = last.replace(number);
        if after.is_some_and(|after| number <= after) || number > MAX_NUMBER {
            return Err(RecordError::Order {
                after: after.unwrap_or(0),
                found: number,
            });
        }
        match (content, &mut merged, after) {
            (Content::Checkpoint(checkpoint), ..) => merged = Ok(checkpoint),
            (_, Err(_), _) => {}
            (_, Ok(_), Some(after)) if number != after + 1 => {
                merged = Err(RecordError::Gap {
                    after,
                    found: number,
                })
            }
            (Content::HardState(hard), Ok(checkpoint), _) => checkpoint.hard = hard,
            (Content::Entries(run), Ok(checkpoint), _) => checkpoint.tail.push(run),
        }
    }
    let number = last.ok_or(RecordError::Empty)?;
    let Checkpoint {
        hard,
        snapshot,
        tail,
    } = *merged?;
    let mut log = snapshot
        .as_ref()
        .map_or_else(Log::default, |snapshot| Log::behind(&snapshot.header));
    for run in tail {
        let after = run.append.after;
        let count = run.append.entries.count;
        if !(log.base()..=log.last()).contains(&after) || count != run.batch.count || count == 0 {
            return Err(RecordError::Entries { after });
        }
        log.write(run);
    }
    Ok(Replayed {
        number,
        identity,
        hard,
        snapshot,
        log,
    })
}

/// Why a node cannot start from its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RecordError {
    /// There are no records.
    Empty,
    /// The record of the last [`Rewrite`](crate::Next::Rewrite) is missing.
    NoRewrite,
    /// Records are missing between two others.
    Gap {
        /// The number of the record before the gap.
        after: u64,
        /// The number of the record after the gap.
        found: u64,
    },
    /// A record is repeated or out of order.
    Order {
        /// The number of the previous record.
        after: u64,
        /// The number of the record.
        found: u64,
    },
    /// A record belongs to another node.
    OtherNode {
        /// That node.
        id: NodeId,
    },
    /// Entries do not continue the snapshot and the entries before them.
    Entries {
        /// The index after which they belong.
        after: LogIndex,
    },
    /// A member has no address, or one that is longer than [`MAX_ADDRESS`].
    Address {
        /// The member.
        id: NodeId,
    },
    /// The list of initial voters is invalid.
    Voters(ConfigError),
    /// The stored state is inconsistent, or does not suit the configuration.
    Invalid(RestoreError),
}

impl fmt::Display for RecordError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const REPLACE: &str =
            "a node that has lost records must be removed, and join with a new id";
        match self {
            RecordError::Empty => {
                write!(
                    f,
                    "there are no records: a first start needs Record::bootstrap or Record::joining, and {REPLACE}"
                )
            }
            RecordError::NoRewrite => {
                write!(f, "the record of the last Rewrite is missing: {REPLACE}")
            }
            RecordError::Gap { after, found } => write!(
                f,
                "the records between {after} and {found} are missing: {REPLACE}"
            ),
            RecordError::Order { after, found } => {
                write!(
                    f,
                    "record {found} follows record {after}: pass each record once, in the order of their numbers"
                )
            }
            RecordError::OtherNode { id } => write!(
                f,
                "a record belongs to node {id}: check this node's id and its storage"
            ),
            RecordError::Entries { after } => write!(
                f,
                "the entries after index {after} do not continue the log: {REPLACE}"
            ),
            RecordError::Address { id } => write!(
                f,
                "node {id} needs an address of at most {MAX_ADDRESS} bytes"
            ),
            RecordError::Voters(error) => error.fmt(f),
            RecordError::Invalid(error) => error.fmt(f),
        }
    }
}

impl core::error::Error for RecordError {}
