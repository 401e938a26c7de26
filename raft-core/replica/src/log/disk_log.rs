//! Writes the log to segment files. Files are changed in an order that leaves a readable log after
//! a crash at any point.

use std::io;

use bytes::Bytes;
use raft_core::engine::{Entry, MemoryLog};
use raft_core::{LogIndex, LogPosition, Membership, NodeId};

use super::batch::Batch;
use super::error::OpenError;
use super::extents::{Extent, Extents};
use super::frame::{Cursor, Damage, Frame};
use super::outline::Outline;
use super::recovery::{Cut, Recovery, Repairs};
use super::segments::Segments;

/// The default length at which a new segment is started.
const DEFAULT_SEGMENT_LEN: u64 = 64 << 20;

/// The storage for a log: one numbered file per segment. Every change must be durable when its call
/// returns.
pub trait Files {
    /// Lists the numbers of the files in ascending order.
    ///
    /// # Errors
    ///
    /// Any I/O error.
    fn numbers(&mut self) -> io::Result<Vec<u64>>;

    /// Reads a file as it is on disk. After a failed sync, the page cache can hold bytes that never
    /// reached the disk, so sync the file and drop its cache before reading.
    ///
    /// # Errors
    ///
    /// Any I/O error.
    fn read(&mut self, number: u64) -> io::Result<Vec<u8>>;

    /// Reads a part of a file.
    ///
    /// # Errors
    ///
    /// Any I/O error.
    fn read_part(&mut self, number: u64, offset: u64, length: u64) -> io::Result<Vec<u8>> {
        Ok(self
            .read(number)?
            .into_iter()
            .skip(offset as usize)
            .take(length as usize)
            .collect())
    }

    /// Creates or replaces a file atomically: a crash must not leave part of it.
    ///
    /// # Errors
    ///
    /// Any I/O error.
    fn create(&mut self, number: u64, content: &[u8]) -> io::Result<()>;

    /// Appends to a file. `offset` is the current end of its data.
    ///
    /// # Errors
    ///
    /// Any I/O error. After [`StorageFull`](io::ErrorKind::StorageFull), the file must be
    /// unchanged.
    fn append(&mut self, number: u64, offset: u64, bytes: &[u8]) -> io::Result<()>;

    /// Truncates a file to `length` bytes.
    ///
    /// # Errors
    ///
    /// Any I/O error.
    fn truncate(&mut self, number: u64, length: u64) -> io::Result<()>;

    /// Removes a file.
    ///
    /// # Errors
    ///
    /// Any I/O error.
    fn remove(&mut self, number: u64) -> io::Result<()>;

    /// Removes a corrupt file from the log. An implementation may keep it elsewhere for inspection.
    ///
    /// # Errors
    ///
    /// Any I/O error.
    fn set_aside(&mut self, number: u64) -> io::Result<()> {
        self.remove(number)
    }

    /// Whether the disk has enough free space for more than a few writes.
    ///
    /// # Errors
    ///
    /// Any I/O error.
    fn has_room(&self) -> io::Result<bool>;

    /// Returns a random number, to be used as the salt of a new segment.
    ///
    /// # Errors
    ///
    /// The random source failed.
    fn salt(&mut self) -> io::Result<u32>;
}

/// The log of one node, open for writing.
///
/// After an error, drop the log and open it again, because any part of the failed write may be on
/// disk. The exception is a full disk ([`StorageFull`](io::ErrorKind::StorageFull)), which leaves
/// the log unchanged, so the same call can be retried.
#[derive(Clone, Debug)]
pub struct DiskLog<F> {
    files: F,
    cluster: String,
    node: NodeId,
    end: Cursor,
    /// The index of the last entry, or of the base if there are no entries.
    last: LogIndex,
    segments: Segments,
    extents: Extents,
    /// The length at which a new segment is started.
    limit: u64,
    /// Whether the file of the next segment may already exist. It is chained to the current last
    /// frame, so no more records may be appended to the current segment.
    has_successor: bool,
}

impl<F: Files> DiskLog<F> {
    /// Creates an empty log. `initial_members` is `None` for a joining node, whose log begins with
    /// its first snapshot.
    ///
    /// # Errors
    ///
    /// Any error from `files`, or [`AlreadyExists`](io::ErrorKind::AlreadyExists) if a log exists.
    pub fn create(
        mut files: F,
        cluster: &str,
        node: NodeId,
        initial_members: Option<&Membership>,
    ) -> io::Result<Self> {
        if !files.numbers()?.is_empty() {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        let (mut segment, end) = Cursor::begin(None, 1, files.salt()?, cluster, node);
        let mut first = Frame::installed(LogPosition::default(), initial_members);
        let (first, end) = end.finish_frame(&mut first);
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
            extents: Extents::default(),
            limit: DEFAULT_SEGMENT_LEN,
            has_successor: false,
        })
    }

    /// Reads a log, and truncates a write that was torn by a crash. `command` converts the bytes of
    /// each command.
    ///
    /// # Errors
    ///
    /// [`OpenError`]. The files are left unchanged.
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

    /// Like [`open`](Self::open), but only returns the necessary repairs instead of making them.
    /// `snapshot` is called to find an intact snapshot if entries are damaged.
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
            extents: found.extents,
            limit: DEFAULT_SEGMENT_LEN,
            has_successor: false,
        };
        Ok((log, found.log, found.repairs))
    }

    /// Makes the repairs that [`inspect`](Self::inspect) returned. The snapshot that they rely on
    /// must be durable.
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

    /// Sets the length, in bytes, at which a new segment is started.
    #[must_use]
    pub fn with_segments_of(self, limit: u64) -> Self {
        DiskLog { limit, ..self }
    }

    /// The same log through another handle to its files. Use it only to read, and only while
    /// nothing writes.
    pub(crate) fn reader(&self, files: F) -> Self {
        DiskLog {
            files,
            cluster: self.cluster.clone(),
            segments: self.segments.clone(),
            extents: self.extents.clone(),
            ..*self
        }
    }

    /// Writes a batch durably.
    ///
    /// # Errors
    ///
    /// Any error from the files.
    pub fn write(&mut self, batch: &mut Batch) -> io::Result<()> {
        let begin = self.write_frame(batch.frame())?;
        self.extents.wrote(Extent {
            after: batch.after(),
            segment: self.segments.last(),
            begin,
            end: self.end.length,
        });
        self.segments.wrote(batch.after());
        self.last = batch.last();
        Ok(())
    }

    /// Discards all entries, and restarts the log after a snapshot. The snapshot must already be
    /// durable.
    ///
    /// # Errors
    ///
    /// Any error from the files.
    pub fn install(&mut self, position: LogPosition, members: &Membership) -> io::Result<()> {
        self.record_installation(position, members)?;
        if self.segments.unneeded(position.index).is_some() {
            // Once a file is gone, the record must not be cut off as a torn write. Unlike
            // `Self::mark`, this frame never makes the record's own segment look unneeded.
            self.write_frame(&mut Frame::mark())?;
        }
        self.remove_segments(position.index, usize::MAX).map(drop)
    }

    /// Like [`install`](Self::install), but leaves the old files to
    /// [`remove_segments`](Self::remove_segments).
    pub(crate) fn record_installation(
        &mut self,
        position: LogPosition,
        members: &Membership,
    ) -> io::Result<()> {
        self.write_frame(&mut Frame::installed(position, Some(members)))?;
        self.segments.installed();
        self.last = position.index;
        self.extents = Extents::default();
        Ok(())
    }

    /// Compacts the log: deletes the entries up to and including `through`, which a durable
    /// snapshot must cover. `members` is the configuration as of that entry. A segment file is
    /// removed once none of its entries is needed.
    ///
    /// # Errors
    ///
    /// Any error from the files.
    pub fn delete(&mut self, through: LogPosition, members: &Membership) -> io::Result<()> {
        self.record_deletion(through, members)?;
        self.remove_segments(through.index, usize::MAX).map(drop)
    }

    /// Like [`delete`](Self::delete), but leaves the old files to
    /// [`remove_segments`](Self::remove_segments).
    pub(crate) fn record_deletion(
        &mut self,
        through: LogPosition,
        members: &Membership,
    ) -> io::Result<()> {
        self.write_frame(&mut Frame::deleted(through, members))
            .map(drop)
    }

    /// Starts a new segment early, so that compacting up to `last`, the last entry, can remove the
    /// current one.
    pub(crate) fn end_segment(&mut self, last: Option<LogIndex>) -> io::Result<()> {
        self.begin_segment()?;
        last.into_iter().for_each(|last| self.segments.wrote(last));
        Ok(())
    }

    /// Reads the entries from `first` to `last`, stopping early once about `bytes` have been read.
    pub(crate) fn read(
        &mut self,
        first: LogIndex,
        last: LogIndex,
        mut bytes: u64,
    ) -> Result<Vec<Entry<Bytes>>, OpenError> {
        let mut entries = Vec::new();
        let mut next = first;
        while next <= last && (bytes > 0 || next == first) {
            let (extent, last_valid) = self.extents.find(next).ok_or(OpenError::Absent)?;
            let read = match self.read_extent(extent) {
                Ok(read) => read.into_iter().zip(extent.after.0 + 1..),
                Err(error) if next == first => return Err(error),
                // Return the intact entries. The next read starts at the damage and reports it.
                Err(_) => break,
            };
            let wanted = next.0..=last.min(last_valid).0;
            let count = entries.len();
            entries
                .extend(read.filter_map(|(entry, index)| wanted.contains(&index).then_some(entry)));
            if entries.len() == count {
                return Err(OpenError::Absent);
            }
            next = LogIndex(first.0 + entries.len() as u64);
            bytes = bytes.saturating_sub(extent.end - extent.begin.length);
        }
        Ok(entries)
    }

    fn read_extent(&mut self, extent: Extent) -> Result<Vec<Entry<Bytes>>, OpenError> {
        let segment = extent.segment;
        let offset = extent.begin.length;
        let bytes = self.files.read_part(segment, offset, extent.end - offset)?;
        extent.read(&bytes.into()).ok_or_else(|| {
            self.segments.damaged(segment);
            let reason = "entries have changed since they were written";
            OpenError::Damaged(Damage {
                segment,
                offset,
                reason,
            })
        })
    }

    /// The number of the last segment and the offset at which its frames end. This pair only
    /// increases, even when entries are overwritten.
    pub(crate) fn end(&self) -> (u64, u64) {
        (self.segments.last(), self.end.length)
    }

    /// Writes a frame that records only the last index. Recovery truncates a corrupt last frame as
    /// a torn write, so this makes corruption of the last entries detectable. The index also shows
    /// which entries a lost or damaged segment held. Call it after a second without writes, and on
    /// shutdown.
    ///
    /// # Errors
    ///
    /// Any error from the files.
    pub fn mark(&mut self) -> io::Result<()> {
        let mut batch = Batch::default();
        batch.begin(self.last);
        self.write(&mut batch)
    }

    /// The total length of all segments.
    pub fn bytes(&self) -> u64 {
        self.segments.bytes_before_last() + self.end.length
    }

    /// The underlying storage.
    pub fn files(&self) -> &F {
        &self.files
    }

    /// Mutable access to the underlying storage.
    pub fn files_mut(&mut self) -> &mut F {
        &mut self.files
    }

    /// Appends a frame, and returns the position at which it begins.
    fn write_frame(&mut self, frame: &mut Frame) -> io::Result<Cursor> {
        if self.end.length >= self.limit || self.has_successor {
            self.begin_segment()?;
        }
        let (bytes, end) = self.end.finish_frame(frame);
        self.files
            .append(self.segments.last(), self.end.length, bytes)?;
        Ok(std::mem::replace(&mut self.end, end))
    }

    /// Starts a new segment. If the disk fills up halfway, the next attempt replaces the new file.
    fn begin_segment(&mut self) -> io::Result<()> {
        let last = self.segments.last();
        let salt = self.files.salt()?;
        self.has_successor = true;
        let (segment, begin) =
            Cursor::begin(Some(self.end), last + 1, salt, &self.cluster, self.node);
        self.files.create(last + 1, &segment)?;
        // Write the end frame only after the next segment exists. Recovery treats an end frame
        // without a successor as a lost file.
        let mut frame = Frame::end();
        let (bytes, end) = self.end.finish_frame(&mut frame);
        self.files.append(last, self.end.length, bytes)?;
        self.segments.end(end.length);
        self.segments.begin(last + 1);
        self.end = begin;
        self.has_successor = false;
        Ok(())
    }

    /// Removes up to `limit` files whose entries end at `through` or before. Returns whether more
    /// such files remain.
    pub(crate) fn remove_segments(
        &mut self,
        through: LogIndex,
        mut limit: usize,
    ) -> io::Result<bool> {
        // Remove the oldest first, because a crash must not leave a gap between segments, which
        // recovery treats as damage.
        while let Some((number, is_damaged)) = self.segments.unneeded(through) {
            if limit == 0 {
                return Ok(true);
            }
            limit -= 1;
            if is_damaged {
                self.files.set_aside(number)?;
            } else {
                self.files.remove(number)?;
            }
            self.segments.remove_first();
            self.extents.segment_removed(number);
        }
        Ok(false)
    }
}
