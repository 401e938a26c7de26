//! Rebuilds the log from its segments after a restart.
//!
//! A damaged frame may have overwritten any earlier entry, so all entries before it are discarded,
//! and reading resumes at the next intact frame. The log is still usable if the remaining frames
//! contain every entry after a snapshot.

use raft_core::{LogIndex, LogPosition, Membership, NodeId, Term};

use super::error::OpenError;
use super::extents::{Extent, Extents};
use super::fields::{Fields, entries_in};
use super::frame::{Cursor, Damage, kind};
use super::outline::{Outline, Runs};
use super::segments::Segments;
use crate::encoding::decode;

const INVALID_RECORD: &str = "a record is invalid";

/// Reads the segments of a log in order. `T` is the type of a command.
pub(super) struct Recovery<'a, T> {
    cluster: &'a str,
    node: NodeId,
    /// Converts the bytes of a command, or returns `None` to skip it.
    command: &'a dyn Fn(&[u8]) -> Option<T>,
    /// The latest base, which is the last compacted entry, and the configuration as of that entry.
    base: Option<(LogPosition, Option<Membership>)>,
    /// `None` until a frame establishes the index at which the entries end.
    entries: Option<Runs<T>>,
    segments: Segments,
    extents: Extents,
    /// Where the readable part of the current segment ends, if it has one.
    end: Option<Cursor>,
    /// The length of the current segment.
    length: u64,
    /// Why the tail of the current segment is unreadable, and whether it may be a torn write.
    broken: Option<(Damage, bool)>,
    /// The latest damage that was skipped.
    skipped: Option<Damage>,
    /// Whether the current segment has an end frame, so that another segment must follow.
    continues: bool,
}

/// The result of recovery.
pub(super) struct Recovered<T> {
    pub(super) log: Outline<T>,
    pub(super) segments: Segments,
    pub(super) extents: Extents,
    /// The end of the last segment.
    pub(super) end: Cursor,
    pub(super) repairs: Repairs,
}

/// The tail that was truncated when a log was opened: a torn write, or preallocated zeros. It was
/// never acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cut {
    /// The number of the segment.
    pub segment: u64,
    /// The new length of the segment.
    pub offset: u64,
    /// The number of bytes that were removed.
    pub bytes: u64,
}

/// The changes that the files need before the first write.
#[derive(Debug)]
pub(crate) struct Repairs {
    pub(crate) cut: Option<Cut>,
    /// Damage to entries that a snapshot covers.
    pub(crate) skipped: Option<Damage>,
    /// The snapshot that replaces those entries, unless the log already records it as its base.
    pub(super) base: Option<(LogPosition, Membership)>,
}

impl<'a, T> Recovery<'a, T> {
    /// Starts to recover the log of this node.
    pub(super) fn new(
        cluster: &'a str,
        node: NodeId,
        command: &'a dyn Fn(&[u8]) -> Option<T>,
    ) -> Self {
        Recovery {
            cluster,
            node,
            command,
            base: None,
            entries: None,
            segments: Segments::default(),
            extents: Extents::default(),
            end: None,
            length: 0,
            broken: None,
            skipped: None,
            continues: false,
        }
    }

    /// Describes damage in the current segment.
    fn damage(&self, offset: u64, reason: &'static str) -> Damage {
        Damage {
            segment: self.segments.last(),
            offset,
            reason,
        }
    }

    fn skip(&mut self, damage: Damage) {
        self.segments.damaged(damage.segment);
        self.base = None;
        self.entries = None;
        self.extents = Extents::default();
        self.skipped = Some(damage);
    }

    /// Reads the next segment.
    pub(super) fn read(&mut self, number: u64, segment: &[u8]) -> Result<(), Damage> {
        let first =
            Cursor::first(segment).and_then(|begin| Some((begin, begin.read(segment).ok()?)));
        if let Some((begin, _)) = first {
            self.follow(number, begin)?;
        }
        self.segments.end(self.length);
        self.segments.begin(number);
        self.length = segment.len() as u64;
        self.broken = None;
        self.continues = false;
        let second = match first {
            Some((begin, (record, next))) => {
                self.check_names(record)
                    .map_err(|reason| self.damage(begin.length, reason))?;
                Some(next)
            }
            None => {
                self.skip(self.damage(0, "the file has no valid segment header"));
                Cursor::after_damaged_beginning(segment)
            }
        };
        self.end = second.map(|at| self.read_frames(at, segment)).transpose()?;
        Ok(())
    }

    /// Checks that the next segment continues the checksum chain of the current one.
    fn follow(&mut self, number: u64, begin: Cursor) -> Result<(), Damage> {
        let Some(end) = self.end.filter(|end| end.last != begin.last) else {
            return Ok(());
        };
        let missing = Damage {
            segment: number,
            offset: begin.length,
            reason: "the segment before this one is missing",
        };
        let damage = match self.broken.take() {
            Some((damage, _)) => damage,
            None if self.segments.last() + 1 < number => missing,
            None if !self.continues => self.damage(end.length, "the segment ends too early"),
            // Both segments are intact, so they must belong to different logs.
            None => return Err(missing),
        };
        self.skip(damage);
        Ok(())
    }

    fn check_names(&self, record: &[u8]) -> Result<(), &'static str> {
        let mut fields = Fields(
            record
                .strip_prefix(&[kind::SEGMENT])
                .ok_or(INVALID_RECORD)?,
        );
        let (segment, node) = fields.number().zip(fields.number()).ok_or(INVALID_RECORD)?;
        if fields.0 != self.cluster.as_bytes() || node != self.node.0 {
            return Err("the log belongs to another node or cluster");
        }
        if segment != self.segments.last() {
            return Err("the segment number does not match the file name");
        }
        Ok(())
    }

    /// Reads the frames from `end` on, and returns the position after the last intact one.
    fn read_frames(&mut self, mut end: Cursor, segment: &[u8]) -> Result<Cursor, Damage> {
        while end.length < self.length {
            match end.read(segment) {
                Ok((record, next)) => {
                    self.take(record)
                        .ok_or_else(|| self.damage(end.length, INVALID_RECORD))?;
                    if let Some((after, _)) = entries_in(record) {
                        self.extents.wrote(Extent {
                            after,
                            segment: self.segments.last(),
                            begin: end,
                            end: next.length,
                        });
                    }
                    // A crash can prevent the end frame from being written, so the next segment is
                    // chained to the frame before it.
                    let last = if self.continues { end.last } else { next.last };
                    end = Cursor { last, ..next };
                }
                Err(broken) => {
                    let damage = self.damage(end.length, broken.reason);
                    let Some(next) = broken.next else {
                        self.broken = Some((damage, broken.is_last));
                        break;
                    };
                    self.skip(damage);
                    end = next;
                }
            }
        }
        Ok(end)
    }

    fn take(&mut self, record: &[u8]) -> Option<()> {
        let mut fields = Fields(record);
        match fields.byte().filter(|_| !self.continues)? {
            kind::ENTRIES => {
                let after = LogIndex(fields.number()?);
                let entries = self.entries.get_or_insert_with(|| Runs::after(after));
                entries.cut(after)?;
                while !fields.0.is_empty() {
                    entries.push(fields.entry(self.command)?)?;
                }
                self.segments.wrote(after);
            }
            kind @ (kind::DELETED | kind::INSTALLED) => {
                let term = Term(fields.number()?);
                let index = LogIndex(fields.number()?);
                let members: Option<Membership> = decode(fields.0).ok()?;
                if kind == kind::INSTALLED {
                    self.entries = Some(Runs::after(index));
                    self.segments.installed();
                    self.extents = Extents::default();
                } else if let Some(entries) = &mut self.entries {
                    entries.delete(index);
                }
                self.base = Some((LogPosition { term, index }, members));
            }
            kind::MARK => {}
            kind::END => self.continues = true,
            _ => return None,
        }
        Some(())
    }

    /// Returns the recovered log. `snapshot` is called to find an intact snapshot if the first
    /// entries are lost.
    pub(super) fn finish(
        mut self,
        snapshot: impl FnOnce() -> Option<(LogPosition, Membership)>,
    ) -> Result<Recovered<T>, OpenError> {
        let Some(end) = self.end else {
            return Err(self.skipped.map_or(OpenError::Absent, OpenError::Damaged));
        };
        let torn = match self.broken.take() {
            Some((damage, false)) => return Err(damage.into()),
            broken => broken.map(|(damage, _)| damage),
        };
        if self.continues {
            return Err(self
                .damage(end.length, "the segment after this one is missing")
                .into());
        }
        let mut base = None;
        let log = match self.take_complete() {
            Some(log) => log,
            None => {
                // The first frames of segment 1 were created atomically with the file, so a tear
                // there is really corruption.
                let cause = self
                    .skipped
                    .take()
                    .or(torn.filter(|damage| damage.segment == 1));
                let damage =
                    cause.unwrap_or(self.damage(end.length, "the first segments are missing"));
                base = snapshot();
                self.skipped = Some(damage.clone());
                base.clone()
                    .and_then(|(position, members)| self.take_after_snapshot(position, members))
                    .ok_or(damage)?
            }
        };
        let cut = (end.length < self.length).then(|| Cut {
            segment: self.segments.last(),
            offset: end.length,
            bytes: self.length - end.length,
        });
        let skipped = self.skipped;
        Ok(Recovered {
            log,
            segments: self.segments,
            extents: self.extents,
            end,
            repairs: Repairs { cut, skipped, base },
        })
    }

    /// Returns the log if it has all entries after its base.
    fn take_complete(&mut self) -> Option<Outline<T>> {
        let (base, members) = self.base.clone()?;
        if self.skipped.is_none() {
            // If compaction has deleted all entries, only the base remains.
            self.entries.get_or_insert(Runs::after(base.index));
        }
        let follows = |runs: &mut Runs<T>| {
            runs.after == base.index && (members.is_some() || runs.last() == runs.after)
        };
        let entries = self.entries.take_if(follows)?;
        Some(Outline {
            base,
            members,
            entries,
        })
    }

    /// Returns the log rebased on a snapshot, if no entry after the snapshot is missing.
    fn take_after_snapshot(
        &mut self,
        base: LogPosition,
        members: Membership,
    ) -> Option<Outline<T>> {
        let mut entries = self.entries.take_if(|runs| runs.after <= base.index)?;
        if entries.continue_after(base) {
            entries.delete(base.index);
        } else {
            entries = Runs::after(base.index);
        }
        Some(Outline {
            base,
            members: Some(members),
            entries,
        })
    }
}
