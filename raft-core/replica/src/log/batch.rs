//! Collects appended entries into one frame, so that they cost one write and one sync.

use raft_core::LogIndex;
use raft_core::log::{Append, Change};

use super::frame::{Frame, kind};

/// The encoded length of an entry, excluding its command.
const ENTRY_OVERHEAD: usize = 17;

/// All entries that a node appends between two syncs. They are written as a single frame.
#[derive(Clone, Debug, Default)]
pub struct Batch {
    /// The index that precedes the batch's first entry.
    after: LogIndex,
    /// The offset of each entry in the frame.
    entries: Vec<usize>,
    frame: Frame,
}

impl Batch {
    /// Adds an append and the contents of its entries. It may overwrite entries that were added
    /// earlier.
    pub fn add(&mut self, append: &Append, contents: &[Option<impl AsRef<[u8]>>]) {
        if self.is_empty() || append.after < self.after {
            self.begin(append.after);
        }
        let kept = (append.after.0 - self.after.0) as usize;
        if let Some(cut) = self.entries.get(kept) {
            self.frame.truncate(*cut);
            self.entries.truncate(kept);
        }
        self.push(append, contents);
    }

    /// Resets the batch to an empty list of entries that follows the index `after`.
    pub(super) fn begin(&mut self, after: LogIndex) {
        self.after = after;
        self.entries.clear();
        self.frame.begin(kind::ENTRIES);
        self.frame.number(after.0);
    }

    pub(super) fn last(&self) -> LogIndex {
        LogIndex(self.after.0.saturating_add(self.entries.len() as u64))
    }

    fn push(&mut self, append: &Append, contents: &[Option<impl AsRef<[u8]>>]) {
        let commands = contents
            .iter()
            .flatten()
            .map(|command| command.as_ref().len());
        self.frame
            .reserve(contents.len() * ENTRY_OVERHEAD + commands.sum::<usize>());
        self.entries.reserve(contents.len());
        for content in contents {
            self.entries.push(self.frame.length());
            self.frame.number(append.entries.term.0);
            match (append.change, content) {
                (Some(change), _) => {
                    let kind = match change {
                        Change::AddLearner(_) => kind::ADD_LEARNER,
                        Change::Promote(_) => kind::PROMOTE,
                        Change::Remove(_) => kind::REMOVE,
                        Change::Demote(_) => kind::DEMOTE,
                    };
                    self.frame.bytes(&[kind]);
                    self.frame.number(change.id().0);
                }
                (None, Some(command)) => {
                    let command = command.as_ref();
                    self.frame.bytes(&[kind::COMMAND]);
                    self.frame.number(command.len() as u64);
                    self.frame.bytes(command);
                }
                (None, None) => self.frame.bytes(&[kind::BLANK]),
            }
        }
    }

    pub(super) fn after(&self) -> LogIndex {
        self.after
    }

    /// Empties the batch for reuse.
    pub fn clear(&mut self) {
        self.frame.truncate(0);
    }

    /// Whether there is nothing to write.
    pub fn is_empty(&self) -> bool {
        self.bytes() == 0
    }

    /// The length in bytes.
    pub fn bytes(&self) -> usize {
        self.frame.length()
    }

    pub(super) fn frame(&mut self) -> &mut Frame {
        &mut self.frame
    }
}
