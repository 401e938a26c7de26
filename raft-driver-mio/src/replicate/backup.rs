//! Backup files. A backup contains an image of the replica, in the same format as a snapshot.

use std::fmt;
use std::fs::{self, File};
use std::io::{self, BufReader, ErrorKind, Seek};
use std::path::{Path, PathBuf};

use raft_files::backups::{Backup, Kept, follow_links, keep_if_needed};
use raft_replica::member::ReplayWarning;
use raft_replica::{Medium, Refusal, Replica, Storage, StoreImage, WriteContent, check_image};
use tempfile::NamedTempFile;

/// Checks that the state machine can restore an image.
type Check = fn(&mut dyn io::Read) -> io::Result<()>;

/// Why a backup failed. An existing backup at the same path is only ever replaced by a complete
/// one.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    /// The member cannot perform a linearizable read.
    #[error("no backup was made: {0}")]
    Refused(#[from] Refusal),
    /// This file cannot be written, or fails verification.
    #[error("{0}: the backup cannot be written: {1}")]
    Write(PathBuf, io::Error),
    /// A backup from a [replay](crate::recovery::Replay) may lack acknowledged commands, or their
    /// effects, for this reason.
    #[error("no backup was made: {0}. To accept that loss, call Replay::force_backup")]
    MayLoseData(ReplayWarning),
}

// `main` prints a returned error with `Debug`, so forward to `Display`.
impl fmt::Debug for BackupError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The temporary file of a backup.
struct Draft<'a>(&'a NamedTempFile);

impl Medium for Draft<'_> {
    fn replace(&mut self, image: WriteContent<'_>) -> io::Result<()> {
        self.0.as_file().set_len(0)?;
        self.0.rewind()?;
        image(&mut self.0)
    }

    fn content(&self) -> io::Result<Box<dyn io::Read + '_>> {
        Ok(Box::new(self.0.reopen()?))
    }
}

/// Writes to a temporary file, and renames it only after it has been synced and verified. Returns
/// the new name of the previous file, if that was kept.
pub(super) fn write<S: Storage>(
    path: &Path,
    image: StoreImage,
    cluster_id: Option<u64>,
) -> io::Result<Option<Kept>> {
    require_regular_file(path)?;
    let path = follow_links(path)?;
    let folder = path.parent().unwrap_or(&path);
    let file = NamedTempFile::new_in(folder)?;
    image(&mut Draft(&file))?;
    file.as_file().sync_all()?;
    let length = file.as_file().metadata()?.len();
    let new = Backup { cluster_id, length };
    let kept = keep_if_needed((folder, &path), new, Replica::<S>::cluster_of)?;
    let (_, temporary) = file.keep()?;
    raft_files::rename(&temporary, &path).inspect_err(|_| drop(fs::remove_file(&temporary)))?;
    raft_files::sync_folder(folder)?;
    Ok(kept)
}

/// Opens a backup, and verifies all of it.
pub(super) fn open(path: &Path, check: Check) -> io::Result<BufReader<File>> {
    let invalid = |text: &str| io::Error::new(ErrorKind::InvalidData, text);
    require_regular_file(path)?;
    let mut file = BufReader::new(File::open(path)?);
    check_image(&mut file).map_err(|error| match error.kind() {
        ErrorKind::InvalidData => {
            invalid("it is corrupt, incomplete or not a backup: use another copy")
        }
        _ => error,
    })?;
    file.rewind()?;
    check(&mut file).map_err(|error| match error.kind() {
        ErrorKind::InvalidData => invalid(&format!(
            "it holds a state of another type ({error}): use the application that wrote it, or mark new fields with #[serde(default)]; \
             but a default loses the data of a renamed or moved field"
        )),
        _ => error,
    })?;
    file.rewind()?;
    Ok(file)
}

/// After a disaster, a mistyped path could be the last copy of the data.
pub(super) fn require_new(path: &Path) -> io::Result<()> {
    match path.metadata() {
        Ok(_) => Err(io::Error::new(
            ErrorKind::AlreadyExists,
            "it already exists: choose a new path",
        )),
        Err(_) => Ok(()),
    }
}

/// A pipe cannot be read twice, and a rename would replace a device.
fn require_regular_file(path: &Path) -> io::Result<()> {
    match path.metadata() {
        Ok(found) if !found.is_file() => Err(io::Error::other("it is not a regular file")),
        _ => Ok(()),
    }
}
