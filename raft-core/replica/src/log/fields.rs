//! Parses the fields of a record.

use raft_core::engine::Entry;
use raft_core::log::Change;
use raft_core::{LogIndex, NodeId, Term};

use super::frame::kind;

/// For a record of entries, returns the index that precedes them and their bytes. Returns `None`
/// for other kinds of record.
pub(super) fn entries_in(record: &[u8]) -> Option<(LogIndex, Fields<'_>)> {
    let mut fields = Fields(record.strip_prefix(&[kind::ENTRIES])?);
    Some((LogIndex(fields.number()?), fields))
}

/// The unread remainder of a record.
pub(super) struct Fields<'a>(pub(super) &'a [u8]);

impl Fields<'_> {
    pub(super) fn byte(&mut self) -> Option<u8> {
        let (byte, rest) = self.0.split_first()?;
        self.0 = rest;
        Some(*byte)
    }

    pub(super) fn number(&mut self) -> Option<u64> {
        let (number, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(u64::from_le_bytes(*number))
    }

    pub(super) fn entry<T>(&mut self, to_command: impl Fn(&[u8]) -> Option<T>) -> Option<Entry<T>> {
        let term = Term(self.number()?);
        let kind = self.byte()?;
        let mut change = None;
        let mut command = None;
        match kind {
            kind::BLANK => {}
            kind::COMMAND => {
                let length = usize::try_from(self.number()?).ok()?;
                let (bytes, rest) = self.0.split_at_checked(length)?;
                self.0 = rest;
                command = to_command(bytes);
            }
            kind::ADD_LEARNER => change = Some(Change::AddLearner(NodeId(self.number()?))),
            kind::PROMOTE => change = Some(Change::Promote(NodeId(self.number()?))),
            kind::REMOVE => change = Some(Change::Remove(NodeId(self.number()?))),
            kind::DEMOTE => change = Some(Change::Demote(NodeId(self.number()?))),
            _ => return None,
        }
        Some(Entry {
            term,
            change,
            command,
        })
    }
}
