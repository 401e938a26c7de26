//! Reading a log after a restart.

use std::collections::VecDeque;

use raft_core::{
    Append, Change, Entries, Entry, LogIndex, LogPosition, Membership, MemoryLog, NodeId, Term,
};

use super::error::OpenError;
use super::frame::{Damage, End, kind};
use super::places::{Place, Places};
use super::segments::Segments;
use crate::encoding::decode;

const NONSENSE: &str = "a record makes no sense";

/// Reads the segments of a log in order. `T` is a command.
#[derive(Debug)]
pub(super) struct Recovery<T> {
    cluster: String,
    node: NodeId,
    /// Makes a command of its bytes.
    command: fn(&[u8]) -> T,
    /// The latest base, and the members as of it.
    base: Option<(LogPosition, Option<Membership>)>,
    /// The index of the first entry.
    first: LogIndex,
    entries: VecDeque<Entry<T>>,
    segments: Segments,
    places: Places,
    /// Where the readable part of the latest segment ends, and its length.
    end: Option<End>,
    length: u64,
    /// Why the end of the latest segment is unreadable, and whether a crash may have torn it.
    broken: Option<(Damage, bool)>,
    /// Whether another segment must follow.
    continues: bool,
}

/// A log as it was found.
#[derive(Debug)]
pub(super) struct Recovered<T> {
    pub(super) log: MemoryLog<T>,
    pub(super) segments: Segments,
    pub(super) places: Places,
    /// The end of the last segment, and the length of its file. A crash has torn what is between them.
    pub(super) end: End,
    pub(super) length: u64,
}

impl<T> Recovery<T> {
    /// Reads the log of this node.
    pub(super) fn new(cluster: &str, node: NodeId, command: fn(&[u8]) -> T) -> Self {
        Recovery {
            cluster: cluster.to_owned(),
            node,
            command,
            base: None,
            first: LogIndex(0),
            entries: VecDeque::new(),
            segments: Segments::default(),
            places: Places::default(),
            end: None,
            length: 0,
            broken: None,
            continues: false,
        }
    }

    /// Reads the next segment.
    ///
    /// # Errors
    ///
    /// [`Damage`].
    pub(super) fn read(&mut self, number: u64, segment: &[u8]) -> Result<(), Damage> {
        let damage = |end: &End, reason| Damage {
            segment: number,
            offset: end.length,
            reason,
        };
        let Some(begin) = End::first(segment) else {
            return Err(Damage {
                segment: number,
                offset: 0,
                reason: "this is no segment of a log",
            });
        };
        if self.end.is_some_and(|end| end.last != begin.last) {
            let broken = self.broken.take().map(|(damage, _)| damage);
            return Err(broken.unwrap_or(damage(&begin, "the segment before this one is missing")));
        }
        self.segments.end(self.length);
        self.segments.begin(number);
        self.length = segment.len() as u64;
        self.broken = None;
        self.continues = false;
        let mut end = begin;
        while end == begin || end.length < self.length {
            match end.read(segment) {
                Ok((record, next)) => {
                    self.take(record, number, end == begin)
                        .map_err(|reason| damage(&end, reason))?;
                    if let Some((after, _)) = entries_in(record) {
                        self.places.wrote(Place {
                            after,
                            segment: number,
                            begin: end,
                            end: next.length,
                        });
                    }
                    // The last frame of a segment may be missing, so the next segment follows the one before it.
                    let last = if self.continues { end.last } else { next.last };
                    end = End { last, ..next };
                }
                Err(broken) if end == begin => return Err(damage(&end, broken.reason)),
                Err(broken) => {
                    self.broken = Some((damage(&end, broken.reason), broken.is_last));
                    break;
                }
            }
        }
        self.end = Some(end);
        Ok(())
    }

    fn take(&mut self, record: &[u8], number: u64, is_first: bool) -> Result<(), &'static str> {
        let mut fields = Fields(record);
        let kind = fields.byte().ok_or(NONSENSE)?;
        if is_first != (kind == kind::SEGMENT) || self.continues {
            return Err(NONSENSE);
        }
        if is_first {
            let names = fields.number().zip(fields.number());
            let (segment, node) = names.ok_or(NONSENSE)?;
            if fields.0 != self.cluster.as_bytes() || node != self.node.0 {
                return Err("the log belongs to another node or cluster");
            }
            if segment != number {
                return Err("the segment has the name of another one");
            }
            return Ok(());
        }
        self.take_change(kind, fields).ok_or(NONSENSE)
    }

    fn take_change(&mut self, kind: u8, mut fields: Fields<'_>) -> Option<()> {
        match kind {
            kind::ENTRIES => {
                let after = LogIndex(fields.number()?);
                self.cut(after)?;
                while !fields.0.is_empty() {
                    self.entries.push_back(fields.entry(self.command)?);
                }
                self.segments.wrote(after);
            }
            kind::DELETED | kind::INSTALLED => {
                let term = Term(fields.number()?);
                let index = LogIndex(fields.number()?);
                let members: Option<Membership> = decode(fields.0).ok()?;
                if kind == kind::INSTALLED {
                    self.entries.clear();
                    self.segments.installed();
                    self.places = Places::default();
                }
                self.delete(index);
                self.base = Some((LogPosition { term, index }, members));
            }
            kind::MARK => {}
            kind::END => self.continues = true,
            _ => return None,
        }
        Some(())
    }

    /// Deletes the entries behind `after`.
    fn cut(&mut self, after: LogIndex) -> Option<()> {
        let begin = next(after);
        match begin.0.checked_sub(self.first.0) {
            Some(kept) if !self.entries.is_empty() => {
                let kept = usize::try_from(kept).ok()?;
                if kept > self.entries.len() {
                    return None;
                }
                self.entries.truncate(kept);
            }
            _ => self.entries.clear(),
        }
        if self.entries.is_empty() {
            self.first = begin;
        }
        Some(())
    }

    /// Deletes the entries up to `through`.
    fn delete(&mut self, through: LogIndex) {
        let count = next(through).0.saturating_sub(self.first.0);
        let count = usize::try_from(count)
            .map_or(self.entries.len(), |count| count.min(self.entries.len()));
        self.entries.drain(..count);
        self.first = LogIndex(self.first.0 + count as u64);
    }

    /// The whole log.
    pub(super) fn finish(self) -> Result<Recovered<T>, OpenError> {
        let Some(end) = self.end else {
            return Err(OpenError::Absent);
        };
        let damage = |reason| Damage {
            segment: self.segments.last(),
            offset: end.length,
            reason,
        };
        match self.broken {
            Some((damage, false)) => return Err(damage.into()),
            // The first frames of the first segment were written together with it.
            Some((damage, true)) if self.base.is_none() => return Err(damage.into()),
            _ => {}
        }
        if self.continues {
            return Err(damage("the segment after this one is missing").into());
        }
        let missing = damage("the first segments are missing");
        let Some((base, members)) = self.base else {
            return Err(missing.into());
        };
        let follows = self.entries.is_empty() || self.first == next(base.index);
        let mut log = match members {
            Some(members) if follows => MemoryLog::behind(base, members),
            None if self.entries.is_empty() => MemoryLog::joining(),
            _ => return Err(missing.into()),
        };
        let mut after = base.index;
        for entry in self.entries {
            let Entry {
                term,
                change,
                command,
            } = entry;
            let entries = Entries { term, count: 1 };
            log.write(
                &Append {
                    after,
                    entries,
                    change,
                },
                vec![command],
            );
            after = next(after);
        }
        Ok(Recovered {
            log,
            segments: self.segments,
            places: self.places,
            end,
            length: self.length,
        })
    }
}

/// The entry before those of a record, and their bytes. `None` for other records.
fn entries_in(record: &[u8]) -> Option<(LogIndex, Fields<'_>)> {
    let mut fields = Fields(record.strip_prefix(&[kind::ENTRIES])?);
    Some((LogIndex(fields.number()?), fields))
}

/// The entries in the bytes of a place. `None` if they are damaged.
pub(super) fn read_place<T>(
    place: Place,
    bytes: &[u8],
    command: fn(&[u8]) -> T,
) -> Option<Vec<Entry<T>>> {
    let (mut at, mut entries) = (place.begin, Vec::new());
    while at.length < place.end {
        let (record, next) = at
            .read_first(bytes.get((at.length - place.begin.length) as usize..)?)
            .ok()?;
        at = next;
        if let Some((after, mut fields)) = entries_in(record) {
            entries.truncate(after.0.checked_sub(place.after.0)? as usize);
            while !fields.0.is_empty() {
                entries.push(fields.entry(command)?);
            }
        }
    }
    Some(entries)
}

fn next(index: LogIndex) -> LogIndex {
    LogIndex(index.0.saturating_add(1))
}

/// The bytes of a record that are still to be read.
struct Fields<'a>(&'a [u8]);

impl Fields<'_> {
    fn byte(&mut self) -> Option<u8> {
        let (byte, rest) = self.0.split_first()?;
        self.0 = rest;
        Some(*byte)
    }

    fn number(&mut self) -> Option<u64> {
        let (number, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(u64::from_le_bytes(*number))
    }

    fn entry<T>(&mut self, to_command: fn(&[u8]) -> T) -> Option<Entry<T>> {
        let (term, kind) = (Term(self.number()?), self.byte()?);
        let (mut change, mut command) = (None, None);
        match kind {
            kind::BLANK => {}
            kind::COMMAND => {
                let length = usize::try_from(self.number()?).ok()?;
                let (bytes, rest) = self.0.split_at_checked(length)?;
                self.0 = rest;
                command = Some(to_command(bytes));
            }
            kind::ADD_LEARNER => change = Some(Change::AddLearner(NodeId(self.number()?))),
            kind::PROMOTE => change = Some(Change::Promote(NodeId(self.number()?))),
            kind::REMOVE => change = Some(Change::Remove(NodeId(self.number()?))),
            _ => return None,
        }
        Some(Entry {
            term,
            change,
            command,
        })
    }
}
