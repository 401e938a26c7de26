//! Entries on their way to the disk.

use raft_core::{Append, Change, LogIndex};

use super::frame::{Frame, kind};

/// The length of an entry without its command.
const ENTRY: usize = 17;

/// Everything that a node appends between two syncs. It becomes one frame, and so one write.
#[derive(Clone, Debug, Default)]
pub struct Batch {
    /// The entry before these.
    after: LogIndex,
    /// Where each entry begins in the frame.
    entries: Vec<usize>,
    frame: Frame,
}

impl Batch {
    /// Adds the next append with the contents of its entries. It may replace entries of earlier ones.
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

    /// Begins anew, with no entries after this one.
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
        let commands = contents.iter().flatten().map(|it| it.as_ref().len());
        self.frame
            .reserve(contents.len() * ENTRY + commands.sum::<usize>());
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

    /// Makes the batch empty, to use it again.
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
