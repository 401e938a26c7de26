//! Finds the file that a new backup replaces, and keeps it if it must not be lost.
//!
//! After a total loss, empty nodes bootstrap a new cluster by themselves, and the next scheduled backup would overwrite the only copy of the
//! data. Refusing would stop all backups after a real restore, which also makes a new cluster. So the previous file gets another name.
//!
//! The `raft` binary includes this file too, so it must not depend on the rest of the library.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

/// What is known about a backup.
#[derive(Clone, Copy)]
pub(super) struct Backup {
    pub(super) cluster_id: Option<u64>,
    pub(super) length: u64,
}

fn may_be_from_another_cluster(previous: Backup, new: Backup) -> bool {
    match (previous.cluster_id, new.cluster_id) {
        // A cluster without an id cannot name itself, and keeping each of its backups would fill the disk.
        (None, None) => new.length < previous.length / 2,
        (before, now) => before != now && previous.length > 0,
    }
}

/// Gives the file at `path` the name `PATH.kept-N` if it may be from another cluster than the `new` backup, and returns that name.
/// `cluster_of` reads the cluster id of a file. `folder` contains `path`.
pub(super) fn keep_if_foreign(
    (folder, path): (&Path, &Path),
    new: Backup,
    cluster_of: impl FnOnce(File) -> Option<u64>,
) -> io::Result<Option<PathBuf>> {
    let length = match path.metadata() {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        found => found?.len(),
    };
    let cluster_id = File::open(path).ok().and_then(cluster_of);
    if !may_be_from_another_cluster(Backup { cluster_id, length }, new) {
        return Ok(None);
    }
    let mut number = 0_u64;
    loop {
        number += 1;
        let mut kept = path.as_os_str().to_owned();
        kept.push(format!(".kept-{number}"));
        let kept = PathBuf::from(kept);
        // A link overwrites nothing, and leaves the file in its place until the new one replaces it.
        match fs::hard_link(path, &kept) {
            Ok(()) => {}
            Err(_) if kept.symlink_metadata().is_ok() => continue,
            // Some file systems have no links.
            Err(_) => raft_files::rename(path, &kept)?,
        }
        raft_files::sync_folder(folder)?;
        return Ok(Some(kept));
    }
}

/// The file that `path` names, which need not exist yet. A rename would replace a symbolic link itself, although it may point to the disk
/// that is meant for backups.
pub(super) fn follow_links(path: &Path) -> io::Result<PathBuf> {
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
