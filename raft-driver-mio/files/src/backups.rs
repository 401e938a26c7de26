//! Finds the file that a new backup replaces, and keeps it if it must not be lost.
//!
//! After a total loss, empty nodes bootstrap a new cluster by themselves, and the next scheduled
//! backup would overwrite the only copy of the data. Refusing would stop all backups after a real
//! restore, which also makes a new cluster. So the previous file gets another name.
//!
//! Likewise, the next backup after a mistaken deletion would overwrite the only copy of the deleted
//! data. But a state may shrink regularly, so the number of those files has a limit.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

/// How many files `PATH.larger-N` there may be.
const MAX_LARGER: u64 = 5;

/// What is known about a backup.
#[derive(Clone, Copy, Debug)]
pub struct Backup {
    /// The cluster that it was taken from, if it names one.
    pub cluster_id: Option<u64>,
    /// Its size in bytes.
    pub length: u64,
}

/// A previous file that has got another name.
#[derive(Debug)]
pub struct Kept {
    /// The new name.
    pub path: PathBuf,
    /// Completes the words "it was kept, because".
    pub reason: &'static str,
}

fn is_much_smaller(length: u64, than: u64) -> bool {
    length < than.div_ceil(2)
}

/// Gives the file at `path` the name `PATH.kept-N` if it may be from another cluster than the `new`
/// backup, or else `PATH.larger-N` if that is much smaller. `cluster_of` reads the cluster id of a
/// file. `folder` contains `path`.
///
/// # Errors
///
/// A file cannot be inspected, renamed or deleted.
pub fn keep_if_needed(
    (folder, path): (&Path, &Path),
    new: Backup,
    cluster_of: impl FnOnce(File) -> Option<u64>,
) -> io::Result<Option<Kept>> {
    let length = match path.metadata() {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        found => found?.len(),
    };
    let (kind, reason) =
        if File::open(path).ok().and_then(cluster_of) != new.cluster_id && length > 0 {
            ("kept", "it may be the backup of another cluster")
        } else if is_much_smaller(new.length, length) {
            make_room(path, length)?;
            ("larger", "the new backup is less than half as large")
        } else {
            return Ok(None);
        };
    let mut number = 0;
    loop {
        number += 1;
        let kept = numbered(path, kind, number);
        // A link overwrites nothing, and leaves the file in its place until the new one replaces
        // it.
        match fs::hard_link(path, &kept) {
            Ok(()) => {}
            Err(_) if kept.symlink_metadata().is_ok() => continue,
            // Some file systems have no links.
            Err(_) => crate::rename(path, &kept)?,
        }
        crate::sync_folder(folder)?;
        return Ok(Some(Kept { path: kept, reason }));
    }
}

fn numbered(path: &Path, kind: &str, number: u64) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(format!(".{kind}-{number}"));
    name.into()
}

/// Deletes the oldest file `PATH.larger-N` if all names are taken. It prefers one that is not much
/// larger than the `length` of the file to keep, so that the small backups after a mistaken
/// deletion replace each other, and not the one from before it.
fn make_room(path: &Path, length: u64) -> io::Result<()> {
    let mut files = Vec::new();
    for name in (1..=MAX_LARGER).map(|number| numbered(path, "larger", number)) {
        let found = match name.symlink_metadata() {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            found => found?,
        };
        files.push((
            is_much_smaller(length, found.len()),
            found.modified()?,
            name,
        ));
    }
    files
        .iter()
        .min()
        .map_or(Ok(()), |(.., name)| fs::remove_file(name))
}

/// The file that `path` names, which need not exist yet. A rename would replace a symbolic link
/// itself, although it may point to the disk that is meant for backups.
///
/// # Errors
///
/// A link cannot be followed.
pub fn follow_links(path: &Path) -> io::Result<PathBuf> {
    let mut path = std::path::absolute(path)?;
    while path.is_symlink() {
        // This fails for a cycle, and for a link that the system forbids this user to follow.
        path.try_exists()?;
        let target = path.read_link()?;
        path.pop();
        path.push(target);
    }
    Ok(path)
}
