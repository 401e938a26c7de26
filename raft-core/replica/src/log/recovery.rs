//! Reading a log after a restart.
//!
//! A damaged frame may have replaced any entry before it. So all of them are forgotten, and reading goes on at the next whole frame.
//! The log is usable if later frames name every entry behind a snapshot.

use raft_core::{LogIndex, LogPosition, Membership, NodeId, Term};

use super::error::OpenError;
use super::fields::{Fields, entries_in};
use super::frame::{Damage, End, kind};
use super::outline::{Outline, Runs};
use super::places::{Place, Places};
use super::segments::Segments;
use crate::encoding::decode;

const NONSENSE: &str = "a record makes no sense";

/// Reads the segments of a log in order. `T` is a command.
pub(super) struct Recovery<'a, T> {
    cluster: &'a str,
    node: NodeId,
    /// Makes a command of its bytes, if it is wanted.
    command: &'a dyn Fn(&[u8]) -> Option<T>,
    /// The latest base, and the members as of it.
    base: Option<(LogPosition, Option<Membership>)>,
    /// `None` until a frame tells where the entries end.
    entries: Option<Runs<T>>,
    segments: Segments,
    places: Places,
    /// Where the readable part of the latest segment ends, if it has any, and its length.
    end: Option<End>,
    length: u64,
    /// Why the end of the latest segment is unreadable, and whether a crash may have torn it.
    broken: Option<(Damage, bool)>,
    /// The latest damage before that.
    skipped: Option<Damage>,
    /// Whether another segment must follow.
    continues: bool,
}

/// A log as it was found.
pub(super) struct Recovered<T> {
    pub(super) log: Outline<T>,
    pub(super) segments: Segments,
    pub(super) places: Places,
    /// The end of the last segment.
    pub(super) end: End,
    pub(super) repairs: Repairs,
}

/// The end of a log that a crash has torn, or zeros that were written ahead. It was cut off, and had never been acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cut {
    /// The number of the segment.
    pub segment: u64,
    /// Where the segment ends now.
    pub offset: u64,
    /// The number of bytes that were cut off.
    pub bytes: u64,
}

/// The changes that the files need before the first write.
#[derive(Debug)]
pub(crate) struct Repairs {
    pub(crate) cut: Option<Cut>,
    /// Damage to entries that are not needed any more.
    pub(crate) skipped: Option<Damage>,
    /// The snapshot that stands in for them, unless the files say so already.
    pub(super) base: Option<(LogPosition, Membership)>,
}

impl<'a, T> Recovery<'a, T> {
    /// Reads the log of this node.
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
            places: Places::default(),
            end: None,
            length: 0,
            broken: None,
            skipped: None,
            continues: false,
        }
    }

    /// Damage in the latest segment.
    fn damage(&self, offset: u64, reason: &'static str) -> Damage {
        Damage {
            segment: self.segments.last(),
            offset,
            reason,
        }
    }

    fn skip(&mut self, damage: Damage) {
        self.segments.damaged(damage.segment);
        (self.base, self.entries, self.places) = (None, None, Places::default());
        self.skipped = Some(damage);
    }

    /// Reads the next segment.
    pub(super) fn read(&mut self, number: u64, segment: &[u8]) -> Result<(), Damage> {
        let first = End::first(segment).and_then(|begin| Some((begin, begin.read(segment).ok()?)));
        if let Some((begin, _)) = first {
            self.follow(number, begin)?;
        }
        self.segments.end(self.length);
        self.segments.begin(number);
        (self.length, self.broken, self.continues) = (segment.len() as u64, None, false);
        let second = match first {
            Some((begin, (record, next))) => {
                self.check_names(record)
                    .map_err(|reason| self.damage(begin.length, reason))?;
                Some(next)
            }
            None => {
                self.skip(self.damage(0, "the file does not begin like a segment of a log"));
                End::after_damaged_beginning(segment)
            }
        };
        self.end = second.map(|at| self.read_frames(at, segment)).transpose()?;
        Ok(())
    }

    /// Checks that the latest segment leads to the next one.
    fn follow(&mut self, number: u64, begin: End) -> Result<(), Damage> {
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
            // Both are whole, so they belong to different logs.
            None => return Err(missing),
        };
        self.skip(damage);
        Ok(())
    }

    fn check_names(&self, record: &[u8]) -> Result<(), &'static str> {
        let mut fields = Fields(record.strip_prefix(&[kind::SEGMENT]).ok_or(NONSENSE)?);
        let (segment, node) = fields.number().zip(fields.number()).ok_or(NONSENSE)?;
        if fields.0 != self.cluster.as_bytes() || node != self.node.0 {
            return Err("the log belongs to another node or cluster");
        }
        if segment != self.segments.last() {
            return Err("the segment has the name of another one");
        }
        Ok(())
    }

    /// Returns the end of the last whole frame.
    fn read_frames(&mut self, mut end: End, segment: &[u8]) -> Result<End, Damage> {
        while end.length < self.length {
            match end.read(segment) {
                Ok((record, next)) => {
                    self.take(record)
                        .ok_or_else(|| self.damage(end.length, NONSENSE))?;
                    if let Some((after, _)) = entries_in(record) {
                        self.places.wrote(Place {
                            after,
                            segment: self.segments.last(),
                            begin: end,
                            end: next.length,
                        });
                    }
                    // The last frame of a segment may be missing, so the next segment follows the one before it.
                    let last = if self.continues { end.last } else { next.last };
                    end = End { last, ..next };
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
                    self.places = Places::default();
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

    /// The whole log. `snapshot` looks for a whole snapshot, if the first entries are lost.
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
        let log = match self.take_whole() {
            Some(log) => log,
            None => {
                // The first frames of the first segment were written together with it, so no crash has torn them.
                let cause = self.skipped.take().or(torn.filter(|it| it.segment == 1));
                let damage =
                    cause.unwrap_or(self.damage(end.length, "the first segments are missing"));
                (base, self.skipped) = (snapshot(), Some(damage.clone()));
                base.clone()
                    .and_then(|(position, members)| self.take_behind(position, members))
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
            places: self.places,
            end,
            repairs: Repairs { cut, skipped, base },
        })
    }

    /// The log, if it has all entries behind its base.
    fn take_whole(&mut self) -> Option<Outline<T>> {
        let (base, members) = self.base.clone()?;
        if self.skipped.is_none() {
            // The deletion of all entries leaves only the base.
            self.entries.get_or_insert(Runs::after(base.index));
        }
        let follows = |it: &mut Runs<T>| {
            it.after == base.index && (members.is_some() || it.last() == it.after)
        };
        let entries = self.entries.take_if(follows)?;
        Some(Outline {
            base,
            members,
            entries,
        })
    }

    /// The log behind a snapshot, if it has all of those entries.
    fn take_behind(&mut self, base: LogPosition, members: Membership) -> Option<Outline<T>> {
        let mut entries = self.entries.take_if(|it| it.after <= base.index)?;
        match entries.continue_after(base) {
            true => entries.delete(base.index),
            false => entries = Runs::after(base.index),
        }
        Some(Outline {
            base,
            members: Some(members),
            entries,
        })
    }
}
