//! Snapshots on disk. Each is one file, which gets its final name only when it is complete and was
//! checked.

use std::io::{self, BufReader, ErrorKind, Read, Write};
use std::sync::Arc;

use raft_core::{LogIndex, LogPosition, Membership, NodeId, Term};
use serde::{Deserialize, Serialize};

use super::aside::set_aside_damaged;
use super::dir::{Dir, Reader, Writer, read_part};
use super::draft;
use super::error::StoreError;
use crate::image::{check_image, checked_length};
use crate::medium::StoreImage;

pub(crate) const FOLDER: &str = "snapshots";
const MAGIC: &[u8; 8] = b"raftsnp1";
const PLACEHOLDER: &[u8; 8] = b"raftgap1";
const CHECKPOINT: &[u8; 8] = b"raftchk1";
/// The longest header. It has at most 64 members and their addresses.
const MAX_HEADER: u32 = 1 << 20;
/// The suffixes of a snapshot that is being written, and of one that is being received.
pub(super) const WRITING_SUFFIX: &str = ".tmp";
pub(super) const RECEIVING_SUFFIX: &str = ".part";

/// The folder of a member's snapshots.
#[derive(Clone, Debug)]
pub(crate) struct Snapshots(pub(crate) Arc<dyn Dir>);

/// The header of a snapshot's file. An image of the state machine follows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Snapshot {
    /// The last entry in it.
    pub(crate) position: LogPosition,
    /// The members as of this entry.
    pub(crate) members: Membership,
    /// The initial members, addresses and incarnations as of this entry.
    pub(crate) addresses: Vec<u8>,
    /// The length of the file.
    #[serde(skip)]
    pub(crate) length: u64,
    /// In a placeholder, whose image is empty: the leader's snapshot, for which the member has
    /// deleted its state.
    #[serde(skip)]
    pub(crate) awaits: Option<LogPosition>,
    #[serde(skip)]
    pub(crate) kind: Kind,
}

/// Where the data of a snapshot is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Kind {
    /// In its image.
    #[default]
    Image,
    /// In its image, which a database is writing for another member. The file is that of an
    /// [`Image`](Kind::Image).
    Export,
    /// In the member's database, which was synced at this entry or a later one. The image is empty.
    Checkpoint,
}

impl Snapshot {
    pub(crate) fn is_placeholder(&self) -> bool {
        self.awaits.is_some()
    }

    /// The first bytes of the file, and the header.
    fn encode(&self) -> io::Result<(&[u8; 8], Vec<u8>)> {
        let (magic, header) = match self.awaits {
            None if self.kind == Kind::Checkpoint => (CHECKPOINT, postcard::to_vec(self)),
            None => (MAGIC, postcard::to_vec(self)),
            Some(awaits) => (PLACEHOLDER, postcard::to_vec(&(self, awaits))),
        };
        Ok((magic, header.map_err(io::Error::other)?))
    }

    fn decode(magic: &[u8; 8], header: &[u8]) -> Option<Snapshot> {
        let (snapshot, rest) = postcard::take_from_bytes(header).ok()?;
        let (awaits, kind) = match magic {
            MAGIC => (None, Kind::Image),
            CHECKPOINT => (None, Kind::Checkpoint),
            PLACEHOLDER => (Some(postcard::from_bytes(rest).ok()?), Kind::Image),
            _ => return None,
        };
        Some(Snapshot {
            awaits,
            kind,
            ..snapshot
        })
    }
}

fn name(LogPosition { term, index }: LogPosition, suffix: &str) -> String {
    format!("{FOLDER}/{index}-{term}{suffix}")
}

/// The inverse of [`name`], for a name within the folder. Another program's `snapshots/2024-01` is
/// no snapshot.
pub(super) fn position(file: &str, suffix: &str) -> Option<LogPosition> {
    let (index, term) = file.strip_suffix(suffix)?.split_once('-')?;
    let index = LogIndex(index.parse().ok()?);
    let term = Term(term.parse().ok()?);
    let position = LogPosition { term, index };
    (name(position, suffix) == format!("{FOLDER}/{file}")).then_some(position)
}

impl Snapshots {
    pub(crate) fn path(&self, position: LogPosition) -> std::path::PathBuf {
        self.0.path(&name(position, ""))
    }

    /// The snapshots that reach `base`, after which the log begins. The newest comes first.
    pub(crate) fn reaching(&self, base: LogPosition) -> Result<Vec<LogPosition>, StoreError> {
        self.reaching_except(base, |_| false)
    }

    pub(crate) fn reaching_except(
        &self,
        base: LogPosition,
        is_ignored: impl Fn(&LogPosition) -> bool,
    ) -> Result<Vec<LogPosition>, StoreError> {
        let folder = self.0.path(FOLDER);
        let mut whole = self
            .positions("")
            .map_err(StoreError::io("list", &folder))?;
        whole.retain(|position| position.index >= base.index && !is_ignored(position));
        whole.sort_unstable_by_key(|position| std::cmp::Reverse(position.index));
        if whole.is_empty() && base.index > LogIndex(0) {
            let reason = format!("the log begins after entry {}", base.index);
            return Err(StoreError::SnapshotDamaged(folder, reason));
        }
        Ok(whole)
    }

    pub(crate) fn header(&self, position: LogPosition) -> Result<Snapshot, StoreError> {
        Ok(self.open(&name(position, ""))?.0)
    }

    /// Writes a snapshot to stable storage. After an error, for example on a full disk, no file is
    /// left.
    pub(crate) fn write(
        &self,
        mut snapshot: Snapshot,
        image: StoreImage,
        floor: u64,
    ) -> io::Result<Snapshot> {
        let temporary = name(snapshot.position, WRITING_SUFFIX);
        let write = || {
            let (magic, header) = snapshot.encode()?;
            let [length, checksum] =
                [header.len() as u32, crc32fast::hash(&header)].map(u32::to_le_bytes);
            let header = [&magic[..], &length, &checksum, &header].concat();
            let limit = |file: Writer| file.leaving(&self.0, floor);
            let file = draft::store(&*self.0, &temporary, &header, image, &limit)?;
            self.complete(&file, &temporary, snapshot.position)?;
            snapshot.length = file.length;
            Ok(snapshot)
        };
        write().inspect_err(|_| drop(self.0.remove(&temporary)))
    }

    /// Begins to receive a snapshot, or resumes after the valid part of an earlier attempt.
    /// Attempts at other snapshots are removed.
    pub(crate) fn receive(&self, position: LogPosition, floor: u64) -> io::Result<Incoming> {
        self.remove_received(Some(position))?;
        let name = name(position, RECEIVING_SUFFIX);
        let writer = match self.resume(&name) {
            Ok(writer) => writer,
            Err(_) => Writer::new(self.0.create(&name)?, 0),
        };
        Ok(Incoming {
            snapshots: self.clone(),
            writer: writer.leaving(&self.0, floor),
            position,
        })
    }

    fn resume(&self, name: &str) -> io::Result<Writer> {
        let file = self.0.open(name)?;
        // A sync of the earlier attempt may have failed.
        file.drop_cache()?;
        let (_, image) = self.open(name).map_err(io::Error::other)?;
        let length = image.offset + checked_length(image)?;
        file.truncate(length)?;
        Ok(Writer::new(file, length))
    }

    /// Removes half-received files.
    pub(crate) fn remove_received(&self, except: Option<LogPosition>) -> io::Result<()> {
        let mut others = self
            .positions(RECEIVING_SUFFIX)?
            .into_iter()
            .filter(|position| Some(*position) != except);
        others.try_for_each(|other| self.0.remove(&name(other, RECEIVING_SUFFIX)))
    }

    /// Removes the snapshots before `newest`, except those in use. The `damaged` ones are set
    /// aside.
    pub(crate) fn remove_before(
        &self,
        newest: LogPosition,
        used: &[LogPosition],
        damaged: &[LogPosition],
    ) -> io::Result<()> {
        let is_old =
            |position: &LogPosition| position.index < newest.index && !used.contains(position);
        for position in damaged.iter().copied().filter(is_old) {
            self.set_aside_if_damaged(position)?;
        }
        for suffix in ["", RECEIVING_SUFFIX] {
            for position in self.positions(suffix)?.into_iter().filter(is_old) {
                self.0.remove(&name(position, suffix))?;
            }
        }
        Ok(())
    }

    /// Call this when another snapshot replaces it.
    fn set_aside_if_damaged(&self, position: LogPosition) -> io::Result<()> {
        match self.check(position) {
            Err(StoreError::SnapshotDamaged(..)) => {
                set_aside_damaged(&*self.0, &name(position, ""))
            }
            _ => Ok(()),
        }
    }

    /// The last entry and the members of the newest snapshot, if its file is whole.
    pub(crate) fn newest_if_whole(&self) -> Option<(LogPosition, Membership)> {
        let newest = *self.reaching(LogPosition::default()).ok()?.first()?;
        self.check(newest)
            .ok()
            .map(|snapshot| (snapshot.position, snapshot.members))
    }

    /// A part of a snapshot's file.
    pub(crate) fn read(
        &self,
        position: LogPosition,
        offset: u64,
        limit: u64,
    ) -> io::Result<Vec<u8>> {
        read_part(self.0.open(&name(position, ""))?, offset, limit)
    }

    /// The image in a snapshot, for `Replica::restore`.
    pub(crate) fn image(&self, position: LogPosition) -> Result<impl Read + use<>, StoreError> {
        Ok(BufReader::new(self.open(&name(position, ""))?.1))
    }

    /// Whether the file of this position is a placeholder.
    pub(crate) fn is_discarded(&self, position: LogPosition) -> bool {
        let opened = self.open(&name(position, ""));
        opened.is_ok_and(|(snapshot, _)| snapshot.is_placeholder())
    }

    /// Checks all checksums of a snapshot.
    pub(crate) fn check(&self, position: LogPosition) -> Result<Snapshot, StoreError> {
        self.check_file(&name(position, ""))
    }

    fn check_file(&self, name: &str) -> Result<Snapshot, StoreError> {
        let (snapshot, image) = self.open(name)?;
        check_image(image).map_err(|error| self.error(name, error))?;
        Ok(snapshot)
    }

    fn complete(&self, writer: &Writer, from: &str, position: LogPosition) -> io::Result<()> {
        writer.file.sync()?;
        let is_new = !self.positions("")?.contains(&position);
        if !is_new {
            self.set_aside_if_damaged(position)?;
        }
        self.0.rename(from, &name(position, ""))?;
        self.0.sync(FOLDER).inspect_err(|_| {
            // The member does not know of this file, which would use up the space for its next
            // snapshot.
            if is_new {
                let _ = self.0.remove(&name(position, ""));
            }
        })
    }

    /// The positions of the files with this suffix.
    fn positions(&self, suffix: &str) -> io::Result<Vec<LogPosition>> {
        let names = self.0.list(FOLDER)?;
        Ok(names
            .iter()
            .filter_map(|name| position(name, suffix))
            .collect())
    }

    /// Reads the header of a file, and returns it with the image.
    fn open(&self, name: &str) -> Result<(Snapshot, Reader), StoreError> {
        let read = || {
            let mut reader = Reader {
                file: self.0.open(name)?,
                offset: 0,
            };
            let mut magic = [0; 8];
            let mut length = [0; 4];
            let mut checksum = [0; 4];
            for field in [&mut magic[..], &mut length, &mut checksum] {
                reader.read_exact(field)?;
            }
            let mut header = vec![0; u32::from_le_bytes(length).min(MAX_HEADER) as usize];
            reader.read_exact(&mut header)?;
            let is_whole = crc32fast::hash(&header).to_le_bytes() == checksum;
            let snapshot = is_whole
                .then(|| Snapshot::decode(&magic, &header))
                .flatten();
            let snapshot = snapshot.ok_or(io::Error::new(
                ErrorKind::InvalidData,
                "its header has changed",
            ))?;
            Ok((
                Snapshot {
                    length: reader.file.length()?,
                    ..snapshot
                },
                reader,
            ))
        };
        read().map_err(|error| self.error(name, error))
    }

    fn error(&self, name: &str, error: io::Error) -> StoreError {
        let path = self.0.path(name);
        match error.kind() {
            ErrorKind::UnexpectedEof => {
                StoreError::SnapshotDamaged(path, "it ends too early".to_owned())
            }
            ErrorKind::InvalidData => StoreError::SnapshotDamaged(path, error.to_string()),
            _ => StoreError::Io(path, "read", error),
        }
    }
}

/// A snapshot on its way from another member.
#[derive(Debug)]
pub(crate) struct Incoming {
    snapshots: Snapshots,
    writer: Writer,
    position: LogPosition,
}

impl Incoming {
    /// How many bytes of the file are there.
    pub(crate) fn offset(&self) -> u64 {
        self.writer.length
    }

    pub(crate) fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.writer.write_all(bytes)
    }

    /// Checks the whole file, and makes it a snapshot. After an error the file is removed, and the
    /// transfer starts over. `joining` is this node if it has no log yet.
    pub(crate) fn finish(self, joining: Option<NodeId>) -> Result<Snapshot, StoreError> {
        let name = name(self.position, RECEIVING_SUFFIX);
        let path = self.snapshots.0.path(&name);
        let finish = || {
            let snapshot = self.snapshots.check_file(&name)?;
            let is_valid = !snapshot.is_placeholder()
                && snapshot.kind == Kind::Image
                && snapshot.members.since() <= self.position.index;
            if snapshot.position != self.position || !is_valid {
                return Err(StoreError::SnapshotDamaged(
                    path,
                    "it has another position".to_owned(),
                ));
            }
            // Refuse before the file becomes a snapshot, because a restart would then make the node
            // vote.
            if let Some(id) = snapshot.members.voters().find(|id| Some(*id) == joining) {
                return Err(StoreError::LostVoter(self.snapshots.0.path(""), id));
            }
            let completed = self.snapshots.complete(&self.writer, &name, self.position);
            completed.map_err(StoreError::io("write", &path))?;
            Ok(snapshot)
        };
        finish().inspect_err(|_| drop(self.snapshots.0.remove(&name)))
    }
}
