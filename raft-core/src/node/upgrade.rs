//! Converts what a program of 0.1.8 has stored into a record.

use alloc::vec::Vec;

use super::data::{Batch, Data};
use super::identity::Identity;
use super::log::{ClusterId, Header, Run, Snapshot};
use super::record::{Checkpoint, address_of, addresses_of};
use super::{Limits, Record, RecordError};
use crate::log::{Append, Change, Entries, LogError};
use crate::membership::Membership;
use crate::stored_log::RestoreError;
use crate::types::{HardState, LogIndex, LogPosition, NodeId, Term};

/// The data of 0.1.8 does not show how its cluster began, so all converted clusters share an id.
const CONVERTED: ClusterId = ClusterId(0);

/// What a program of 0.1.8 has stored for one node. `C` is its type of commands.
#[derive(Debug)]
pub struct OldStorage<C> {
    /// The state of the last `Persist`.
    pub hard_state: HardState,
    /// The stored `MemoryLog`, if the program has stored one.
    pub log: Option<OldLog<C>>,
    /// The writes since that log was stored, in order.
    pub writes: Vec<(Append, Vec<Option<C>>)>,
    /// The newest snapshot: its last entry, the members as of that entry, and the state as the
    /// bytes that [`Load`](crate::Next::Load) will return. An initial member without a snapshot
    /// gives the default position, the initial members and the initial state. Only a node that has
    /// not joined its cluster yet has `None`.
    pub snapshot: Option<(LogPosition, Membership, Vec<u8>)>,
}

/// Deserializes from a `MemoryLog<C>` of 0.1.8.
#[derive(Debug, serde::Deserialize)]
#[serde(rename = "MemoryLog")]
pub struct OldLog<C> {
    base: LogPosition,
    #[serde(rename = "members")]
    _members: Option<Membership>,
    entries: Vec<Entry<C>>,
}

#[derive(Debug, serde::Deserialize)]
struct Entry<C> {
    term: Term,
    change: Option<Change>,
    command: Option<C>,
}

impl<C> OldStorage<C> {
    /// The record from which the node starts for the first time after the upgrade. `addresses`
    /// lists every node that is a member in the snapshot or is added after it. `encode` turns a
    /// command into the bytes that [`Apply`](crate::Next::Apply) will return.
    ///
    /// # Errors
    ///
    /// [`RecordError`] if entries after the snapshot are missing, or if an address is.
    pub fn convert(
        self,
        id: NodeId,
        addresses: &[(NodeId, impl AsRef<str>)],
        mut encode: impl FnMut(C) -> Vec<u8>,
    ) -> Result<Record, RecordError> {
        let OldStorage {
            hard_state: mut hard,
            log,
            writes,
            snapshot,
        } = self;
        let position = snapshot
            .as_ref()
            .map_or_else(LogPosition::default, |(position, ..)| *position);
        // Version 0.1.8 stored a received snapshot before it learned that snapshot's term.
        if position.term > hard.current_term {
            hard.current_term = position.term;
            hard.voted_for = None;
        }
        let mut tail = Vec::new();
        for (
            Entry {
                term,
                change,
                command,
            },
            after,
        ) in entries_after(position, log, writes)?
            .into_iter()
            .zip(position.index.0..)
        {
            let content = match change {
                Some(Change::AddLearner(id)) => Some(address_of(id, addresses)?.to_vec()),
                Some(Change::Promote(_) | Change::Remove(_) | Change::Demote(_)) => None,
                None => command.map(&mut encode),
            };
            if content
                .as_ref()
                .is_some_and(|content| content.len() > Limits::MAX_PACKET_BYTES)
            {
                return Err(RecordError::Entries {
                    after: LogIndex(after),
                });
            }
            let append = Append {
                after: LogIndex(after),
                entries: Entries { term, count: 1 },
                change,
            };
            tail.push(Run {
                append,
                batch: Batch::single(content.as_deref()),
            });
        }
        let snapshot = match snapshot {
            Some((position, members, state)) => Some(Snapshot {
                header: Header {
                    cluster: CONVERTED,
                    position,
                    addresses: addresses_of(&members, addresses)?,
                    members,
                },
                state: Data::new(state),
            }),
            None if tail.is_empty() => None,
            None => return Err(RecordError::Invalid(RestoreError::Log(LogError::NoBase))),
        };
        Ok(Record::first(
            id,
            Identity::Absent,
            Checkpoint {
                hard,
                snapshot,
                tail,
            },
        ))
    }
}

/// Replays the log and the writes, and keeps the entries after the snapshot. Gaps before it do not
/// matter: installing a snapshot left one.
fn entries_after<C>(
    snapshot: LogPosition,
    log: Option<OldLog<C>>,
    writes: Vec<(Append, Vec<Option<C>>)>,
) -> Result<Vec<Entry<C>>, RecordError> {
    let mut kept = Vec::new();
    let mut write = |after: LogIndex, entries: Vec<Entry<C>>| {
        let distance = |from: LogIndex, to: LogIndex| {
            usize::try_from(to.0.saturating_sub(from.0)).unwrap_or(usize::MAX)
        };
        if distance(snapshot.index, after) > kept.len() {
            return Err(RecordError::Entries { after });
        }
        kept.truncate(distance(snapshot.index, after));
        kept.extend(entries.into_iter().skip(distance(after, snapshot.index)));
        Ok(())
    };
    if let Some(log) = log {
        write(log.base.index, log.entries)?;
    }
    for (
        Append {
            after,
            entries: Entries { term, count },
            change,
        },
        commands,
    ) in writes
    {
        if commands.len() != count as usize {
            return Err(RecordError::Entries { after });
        }
        write(
            after,
            commands
                .into_iter()
                .map(|command| Entry {
                    term,
                    change,
                    command,
                })
                .collect(),
        )?;
    }
    // Entries of an earlier term belong to a log that the snapshot has replaced.
    if kept.first().is_some_and(|entry| entry.term < snapshot.term) {
        kept.clear();
    }
    Ok(kept)
}
