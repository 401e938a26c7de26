//! A log in files: when a segment begins and ends, and in which order files change.

use std::io;

use bytes::Bytes;
use raft_core::{Entry, LogIndex, LogPosition, Membership, MemoryLog, NodeId};

use super::batch::Batch;
use super::error::OpenError;
use super::frame::{Damage, End, Frame};
use super::outline::Outline;
use super::places::{Place, Places};
use super::recovery::{Cut, Recovery, Repairs};
use super::segments::Segments;

/// A segment that is longer gets a successor.
const SEGMENT: u64 = 64 << 20;

/// The files of a log, one for each segment. A change has reached stable storage when the call returns.
pub trait Files {
    /// The numbers of the files, ascending.
    ///
    /// # Errors
    ///
    /// An error of the disk.
    fn numbers(&mut self) -> io::Result<Vec<u64>>;

    /// Reads a file as the disk has it. After a failed sync, a cache shows bytes that the disk never took: sync the file, drop the
    /// cache, then read.
    ///
    /// # Errors
    ///
    /// An error of the disk.
    fn read(&mut self, number: u64) -> io::Result<Vec<u8>>;

    /// Reads a part of a file.
    ///
    /// # Errors
    ///
    /// An error of the disk.
    fn read_part(&mut self, number: u64, offset: u64, length: u64) -> io::Result<Vec<u8>> {
        Ok(self
            .read(number)?
            .into_iter()
            .skip(offset as usize)
            .take(length as usize)
            .collect())
    }

    /// Makes a file, or replaces it. After a crash there is all of it or nothing.
    ///
    /// # Errors
    ///
    /// An error of the disk.
    fn create(&mut self, number: u64, content: &[u8]) -> io::Result<()>;

    /// Writes at the end of a file, which is at `offset`.
    ///
    /// # Errors
    ///
    /// An error of the disk. [`StorageFull`](io::ErrorKind::StorageFull) means that the file is as before.
    fn append(&mut self, number: u64, offset: u64, bytes: &[u8]) -> io::Result<()>;

    /// Cuts off the end of a file.
    ///
    /// # Errors
    ///
    /// An error of the disk.
    fn truncate(&mut self, number: u64, length: u64) -> io::Result<()>;

    /// Removes a file.
    ///
    /// # Errors
    ///
    /// An error of the disk.
    fn remove(&mut self, number: u64) -> io::Result<()>;

    /// Takes a damaged file out of the log, and keeps it if there is a place for it.
    ///
    /// # Errors
    ///
    /// An error of the disk.
    fn set_aside(&mut self, number: u64) -> io::Result<()> {
        self.remove(number)
    }

    /// Whether the disk has room for more than a few writes.
    ///
    /// # Errors
    ///
    /// An error of the disk.
    fn has_room(&self) -> io::Result<bool>;

    /// A random number.
    ///
    /// # Errors
    ///
    /// There is none.
    fn salt(&mut self) -> io::Result<u32>;
}

/// The log of one node, open for writing.
///
/// After an error, drop it and open it again: the disk may hold any part of what was written. Only a full disk
/// ([`StorageFull`](io::ErrorKind::StorageFull)) leaves the log as it was, and the same call may succeed later.
#[derive(Clone, Debug)]
pub struct DiskLog<F> {
    files: F,
    cluster: String,
    node: NodeId,
    end: End,
    /// The last entry, or the base.
    last: LogIndex,
    segments: Segments,
    places: Places,
    /// A segment that is longer gets a successor.
    limit: u64,
    /// Whether the next segment may exist already. No more frames may go to the last one then.
    has_successor: bool,
}

impl<F: Files> DiskLog<F> {
    /// Makes an empty log. A node that joins a cluster has no founders: its log begins with its first snapshot.
    ///
    /// # Errors
    ///
    /// An error of the files. [`AlreadyExists`](io::ErrorKind::AlreadyExists) if there is a log.
    pub fn create(
        mut files: F,
        cluster: &str,
        node: NodeId,
        founders: Option<&Membership>,
    ) -> io::Result<Self> {
        if !files.numbers()?.is_empty() {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        let (mut segment, end) = End::begin(None, 1, files.salt()?, cluster, node);
        let mut first = Frame::installed(LogPosition::default(), founders);
        let (first, end) = end.place(&mut first);
        segment.extend(first);
        files.create(1, &segment)?;
        let mut segments = Segments::default();
        segments.begin(1);
        Ok(DiskLog {
            files,
            cluster: cluster.to_owned(),
            node,
            end,
            last: LogIndex(0),
            segments,
            places: Places::default(),
            limit: SEGMENT,
            has_successor: false,
        })
    }

    /// Reads a log, and cuts off what a crash has left of an unfinished write. `command` makes a command of its bytes.
    ///
    /// # Errors
    ///
    /// [`OpenError`]. The files were not changed.
    pub fn open<T>(
        files: F,
        cluster: &str,
        node: NodeId,
        command: fn(&[u8]) -> T,
    ) -> Result<(Self, MemoryLog<T>, Option<Cut>), OpenError> {
        let command = |bytes: &[u8]| Some(command(bytes));
        let (mut log, entries, repairs) = Self::inspect(files, cluster, node, &command, || None)?;
        if let Some(damage) = repairs.skipped {
            return Err(damage.into());
        }
        log.repair(&repairs)?;
        Ok((log, entries.into_memory(), repairs.cut))
    }

    /// The same without a change of the files. `snapshot` looks for a whole snapshot that can stand in for damaged entries.
    pub(crate) fn inspect<T>(
        mut files: F,
        cluster: &str,
        node: NodeId,
        command: &dyn Fn(&[u8]) -> Option<T>,
        snapshot: impl FnOnce() -> Option<(LogPosition, Membership)>,
    ) -> Result<(Self, Outline<T>, Repairs), OpenError> {
        let mut recovery = Recovery::new(cluster, node, command);
        for number in files.numbers()? {
            recovery.read(number, &files.read(number)?)?;
        }
        let found = recovery.finish(snapshot)?;
        let log = DiskLog {
            files,
            cluster: cluster.to_owned(),
            node,
            end: found.end,
            last: found.log.last().index,
            segments: found.segments,
            places: found.places,
            limit: SEGMENT,
            has_successor: false,
        };
        Ok((log, found.log, found.repairs))
    }

    /// Makes the files hold the log that [`inspect`](Self::inspect) has returned. The snapshot must be on stable storage.
    pub(crate) fn repair(&mut self, repairs: &Repairs) -> io::Result<()> {
        if let Some(cut) = repairs.cut {
            self.files.truncate(cut.segment, cut.offset)?;
        }
        match &repairs.base {
            Some((base, members)) if base.index == self.last => self.install(*base, members),
            Some((base, members)) => self.delete(*base, members),
            None => Ok(()),
        }
    }

    /// The same log with shorter segments.
    #[must_use]
    pub fn with_segments_of(self, limit: u64) -> Self {
        DiskLog { limit, ..self }
    }

    /// Writes a batch.
    ///
    /// # Errors
    ///
    /// An error of the files.
    pub fn write(&mut self, batch: &mut Batch) -> io::Result<()> {
        let begin = self.write_frame(batch.frame())?;
        self.places.wrote(Place {
            after: batch.after(),
            segment: self.segments.last(),
            begin,
            end: self.end.length,
        });
        self.segments.wrote(batch.after());
        self.last = batch.last();
        Ok(())
    }

    /// Begins the log anew behind a snapshot, which is on stable storage.
    ///
    /// # Errors
    ///
    /// An error of the files.
    pub fn install(&mut self, position: LogPosition, members: &Membership) -> io::Result<()> {
        self.write_frame(&mut Frame::installed(position, Some(members)))?;
        self.segments.installed();
        self.last = position.index;
        self.places = Places::default();
        self.remove_segments(position.index)
    }

    /// Deletes the entries up to `through`, whose effect is in a snapshot on stable storage. `members` are those as of this entry.
    /// A file goes when it holds nothing else.
    ///
    /// # Errors
    ///
    /// An error of the files.
    pub fn delete(&mut self, through: LogPosition, members: &Membership) -> io::Result<()> {
        self.write_frame(&mut Frame::deleted(through, members))?;
        self.remove_segments(through.index)
    }

    /// Ends the last segment early, so that a deletion up to `last`, the last entry, can remove it.
    pub(crate) fn end_segment(&mut self, last: Option<LogIndex>) -> io::Result<()> {
        self.begin_segment()?;
        last.into_iter().for_each(|last| self.segments.wrote(last));
        Ok(())
    }

    /// Reads entries from `first` on, up to `last` or until `bytes` were read.
    pub(crate) fn read(
        &mut self,
        first: LogIndex,
        last: LogIndex,
        mut bytes: u64,
    ) -> Result<Vec<Entry<Bytes>>, OpenError> {
        let (mut entries, mut next) = (Vec::new(), first);
        while next <= last && (bytes > 0 || next == first) {
            let (place, counts) = self.places.find(next).ok_or(OpenError::Absent)?;
            let read = match self.read_place(place) {
                Ok(read) => read.into_iter().zip(place.after.0 + 1..),
                Err(error) if next == first => return Err(error),
                // The reader learns of it when it gets there.
                Err(_) => break,
            };
            let (wanted, count) = (next.0..=last.min(counts).0, entries.len());
            entries
                .extend(read.filter_map(|(entry, index)| wanted.contains(&index).then_some(entry)));
            if entries.len() == count {
                return Err(OpenError::Absent);
            }
            next = LogIndex(first.0 + entries.len() as u64);
            bytes = bytes.saturating_sub(place.end - place.begin.length);
        }
        Ok(entries)
    }

    fn read_place(&mut self, place: Place) -> Result<Vec<Entry<Bytes>>, OpenError> {
        let (segment, offset) = (place.segment, place.begin.length);
        let bytes = self.files.read_part(segment, offset, place.end - offset)?;
        place.read(&bytes.into()).ok_or_else(|| {
            self.segments.damaged(segment);
            let reason = "entries have changed since they were written";
            OpenError::Damaged(Damage {
                segment,
                offset,
                reason,
            })
        })
    }

    /// A [`mark`](Self::mark) that names the last entry. So a start knows whether a snapshot covers a damaged frame before it.
    pub(crate) fn seal(&mut self) -> io::Result<()> {
        let mut batch = Batch::default();
        batch.begin(self.last);
        self.write(&mut batch)
    }

    /// The number of the last segment, and where its frames end. This only rises, also when entries are replaced.
    pub(crate) fn end(&self) -> (u64, u64) {
        (self.segments.last(), self.end.length)
    }

    /// Writes an empty frame. Damage to the last entries does not look like a torn write any more. Do this when no write has come for a
    /// second, and at the end.
    ///
    /// # Errors
    ///
    /// An error of the files.
    pub fn mark(&mut self) -> io::Result<()> {
        self.write_frame(&mut Frame::mark()).map(drop)
    }

    /// The length of all files.
    pub fn bytes(&self) -> u64 {
        self.segments.bytes_before_last() + self.end.length
    }

    /// The files.
    pub fn files(&self) -> &F {
        &self.files
    }

    /// The files, for changes.
    pub fn files_mut(&mut self) -> &mut F {
        &mut self.files
    }

    /// Returns where the frame begins.
    fn write_frame(&mut self, frame: &mut Frame) -> io::Result<End> {
        if self.end.length >= self.limit || self.has_successor {
            self.begin_segment()?;
        }
        let (bytes, end) = self.end.place(frame);
        self.files
            .append(self.segments.last(), self.end.length, bytes)?;
        Ok(std::mem::replace(&mut self.end, end))
    }

    /// Begins a segment. If this fails because the disk is full, it replaces the new file next time.
    fn begin_segment(&mut self) -> io::Result<()> {
        let last = self.segments.last();
        let salt = self.files.salt()?;
        self.has_successor = true;
        let (segment, begin) = End::begin(Some(self.end), last + 1, salt, &self.cluster, self.node);
        self.files.create(last + 1, &segment)?;
        // Only now: without its successor, a segment with this frame is damaged.
        let mut frame = Frame::end();
        let (bytes, end) = self.end.place(&mut frame);
        self.files.append(last, self.end.length, bytes)?;
        self.segments.end(end.length);
        self.segments.begin(last + 1);
        (self.end, self.has_successor) = (begin, false);
        Ok(())
    }

    fn remove_segments(&mut self, through: LogIndex) -> io::Result<()> {
        // One after another: a gap between segments is damage.
        while let Some((number, is_damaged)) = self.segments.unneeded(through) {
            match is_damaged {
                true => self.files.set_aside(number)?,
                false => self.files.remove(number)?,
            }
            self.segments.remove_first();
            self.places.segment_removed(number);
        }
        Ok(())
    }
}
