//! The folder `kept/`, with the files whose data a release of the application has not taken over. Earlier releases ignore it.
//!
//! Each loss has a folder, which is a data directory for a replay. Its file `reason` comes first, and keeps the report alive. Its state
//! file comes last, and marks the copy as complete.
//!
//! The originals cannot be moved here, because a restart needs them until the next snapshot is durable. So the files that never change
//! get a hard link, which likewise copies nothing. Only the last segment of the log needs free space.

use std::io::{self, BufReader, ErrorKind, Read};
use std::sync::Arc;

use raft_core::{LogIndex, LogPosition};

use super::dir::{Dir, Reader, Writer, remove_durably};
use super::{disk_record, founding, log_end, own, segments, snapshots, state_file};
use crate::image::IMAGE_CHUNK;

pub(crate) const FOLDER: &str = "kept";
const REASON: &str = "reason";
const TEMPORARY: &str = "state.tmp";
const SUBFOLDERS: [&str; 2] = [snapshots::FOLDER, segments::FOLDER];
/// A loss that recurs after every snapshot would otherwise fill the disk.
const MAX_COPIES_PER_REASON: usize = 3;

const ADVICE: &str = "If this folder has a file `state`, it holds the snapshot and the log with that data. Otherwise they were not kept.
The chapter \"Upgrade your application\" of the manual says how to get the data back.
This may be the only copy. Delete the folder only when you no longer need the data, which ends the report.";

/// How much of the log a copy includes. The log keeps growing meanwhile.
#[derive(Clone, Copy)]
pub(crate) struct Extent {
    /// A segment, and a length of it that is durable.
    pub(crate) end: (u64, u64),
    pub(crate) commit: LogPosition,
}

/// Data that the files hold, but the state does not.
#[derive(Debug, PartialEq)]
pub(crate) struct Loss {
    pub(crate) reason: String,
    /// A snapshot of any later entry hides the loss from the next start.
    pub(crate) snapshot: LogIndex,
}

impl Loss {
    /// What the folders of all losses with this reason begin with.
    fn prefix(&self) -> String {
        format!("{FOLDER}/{:08x}-", crc32fast::hash(self.reason.as_bytes()))
    }

    fn folder(&self) -> String {
        format!("{}{}", self.prefix(), self.snapshot.0)
    }
}

fn has(dir: &dyn Dir, folder: &str, file: &str) -> io::Result<bool> {
    Ok(dir.list(folder)?.iter().any(|it| it == file))
}

/// The folders of all losses.
fn folders(dir: &dyn Dir) -> io::Result<Vec<String>> {
    let mut folders = Vec::new();
    for name in dir.list(FOLDER)? {
        let folder = format!("{FOLDER}/{name}");
        let is_own = name.split_once('-').is_some_and(|(hash, index)| {
            u32::from_str_radix(hash, 16).is_ok() && index.parse::<u64>().is_ok()
        });
        if is_own && has(dir, &folder, REASON)? {
            folders.push(folder);
        }
    }
    Ok(folders)
}

/// The files of a copy, beginning with the one that marks it as complete.
fn files(dir: &dyn Dir, folder: &str) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for name in [
        state_file::NAME,
        TEMPORARY,
        founding::NAME,
        disk_record::NAME,
        log_end::NAME,
    ] {
        names.extend(has(dir, folder, name)?.then(|| format!("{folder}/{name}")));
    }
    for subfolder in SUBFOLDERS {
        names.extend(own::paths(dir, &format!("{folder}/"), subfolder)?);
    }
    Ok(names)
}

/// Whether any loss has a folder, with or without a complete copy.
pub(crate) fn is_on_record(dir: &dyn Dir) -> io::Result<bool> {
    Ok(!folders(dir)?.is_empty())
}

/// Puts a loss on record.
pub(crate) fn record(dir: &dyn Dir, loss: &Loss) -> io::Result<()> {
    let (folder, reason) = (loss.folder(), &loss.reason);
    for (around, inner) in [("", FOLDER), (FOLDER, &folder)] {
        dir.create_folder(inner)?;
        dir.sync(around)?;
    }
    // Replacing the file would leave a moment without it.
    let name = format!("{folder}/{REASON}");
    let file = match has(dir, &folder, REASON)? {
        true => dir.open(&name)?,
        false => dir.create(&name)?,
    };
    file.write_at(0, format!("Reason: {reason}.\n{ADVICE}\n").as_bytes())?;
    file.sync()?;
    dir.sync(&folder)
}

/// Puts a loss on record, and preserves the snapshots and the log unless it already has a copy. `floor` bytes stay free.
///
/// If an earlier snapshot has failed after its copy was made, the log has grown since, perhaps under a rollback that stored more of the
/// data. The originals are still in place then, so that copy is replaced.
pub(crate) fn preserve(
    dir: &Arc<dyn Dir>,
    loss: &Loss,
    extent: Extent,
    floor: u64,
) -> io::Result<()> {
    let (folder, mut copies) = (&loss.folder(), Vec::new());
    for other in folders(&**dir)? {
        if other.starts_with(&loss.prefix()) && has(&**dir, &other, state_file::NAME)? {
            // A crash may have come just before its last sync.
            dir.sync(&other)?;
            copies.push(other);
        }
    }
    let copied = || log_end::read_in(&**dir, &format!("{folder}/{}", log_end::NAME));
    match copies.contains(folder) {
        true if copied().is_ok_and(|it| it.is_some_and(|(end, _)| end >= extent.end)) => {
            return Ok(());
        }
        false if copies.len() >= MAX_COPIES_PER_REASON => return Ok(()),
        // This frees the space of an interrupted attempt.
        false => delete_copy(&**dir, folder)?,
        true => {}
    }
    // Until the loss is on record, a rollback ends the report.
    let needed = floor.saturating_add(extent.end.1);
    if dir.free()? < needed {
        return Err(io::Error::new(
            ErrorKind::StorageFull,
            format!("that needs {needed} bytes of free space"),
        ));
    }
    delete_copy(&**dir, folder)?;
    record(&**dir, loss)?;
    Copier { dir, folder, floor }
        .copy_all(extent)
        .inspect_err(|_| drop(delete_copy(&**dir, folder)))
}

fn delete_copy(dir: &dyn Dir, folder: &str) -> io::Result<()> {
    // One by one, so that a crash leaves no part of a copy that counts as complete.
    files(dir, folder)?
        .iter()
        .try_for_each(|name| remove_durably(dir, name))
}

struct Copier<'a> {
    dir: &'a Arc<dyn Dir>,
    folder: &'a str,
    floor: u64,
}

impl Copier<'_> {
    fn target(&self, name: &str) -> String {
        format!("{}/{name}", self.folder)
    }

    fn copy_all(&self, Extent { end, commit }: Extent) -> io::Result<()> {
        let (dir, last) = (&**self.dir, segments::name(end.0));
        SUBFOLDERS
            .iter()
            .try_for_each(|it| dir.create_folder(&self.target(it)))?;
        dir.sync(self.folder)?;
        let mut finished = own::paths(dir, "", segments::FOLDER)?;
        finished.retain(|it| *it < last);
        finished.extend(
            own::paths(dir, "", snapshots::FOLDER)?
                .into_iter()
                .filter(|it| !it.contains('.')),
        );
        finished.extend(has(dir, "", founding::NAME)?.then(|| founding::NAME.to_owned()));
        for name in &finished {
            dir.hard_link_file(name, &self.target(name))
                .or_else(|_| self.copy(name, name, u64::MAX))?;
        }
        self.copy(&last, &last, end.1)?;
        let log_end = log_end::encode(end, commit);
        self.write(log_end::NAME, &mut &*log_end)?;
        if has(dir, "", disk_record::NAME)? {
            self.copy(disk_record::NAME, disk_record::NAME, u64::MAX)?;
        }
        self.copy(state_file::NAME, TEMPORARY, u64::MAX)?;
        SUBFOLDERS
            .iter()
            .try_for_each(|it| dir.sync(&self.target(it)))?;
        dir.sync(self.folder)?;
        dir.rename(&self.target(TEMPORARY), &self.target(state_file::NAME))?;
        dir.sync(self.folder)
    }

    /// Copies at most `limit` bytes.
    fn copy(&self, from: &str, to: &str, limit: u64) -> io::Result<()> {
        let file = self.dir.open(from)?;
        // An attempt that cannot succeed would take the space of the log for a while.
        if self.dir.free()? < self.floor + limit.min(file.length()?) {
            return Err(ErrorKind::StorageFull.into());
        }
        self.write(
            to,
            &mut BufReader::with_capacity(IMAGE_CHUNK, Reader { file, offset: 0 }.take(limit)),
        )
    }

    fn write(&self, name: &str, content: &mut impl Read) -> io::Result<()> {
        let mut copy =
            Writer::new(self.dir.create(&self.target(name))?, 0).leaving(self.dir, self.floor);
        io::copy(content, &mut copy)?;
        copy.file.sync()
    }
}
