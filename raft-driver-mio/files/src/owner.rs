//! Keeps a service's files usable after root has run a command on them.
//!
//! A file that root creates belongs to root, and a member's files have mode 0600. So after `sudo raft recover`, the service could not read
//! its own state. Root therefore gives each new file to the user whose files it is working on. It does not become that user, who may be
//! unable to reach the directory from outside the service, as under systemd's `DynamicUser`.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::fs::{Gid, Uid};

/// The user to whom root gives the files that it creates. In a process of any other user, it does nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owner(Policy);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Policy {
    /// This process is not root's, or the files are.
    Keep,
    Give(Uid, Gid),
    /// Root has lost capabilities, as in a container. It cannot give files away, or could not use them afterwards.
    CannotGive,
}

impl Owner {
    /// The owner of `file`, or of its directory if there is no such file yet.
    pub fn of(file: &Path) -> Owner {
        if !rustix::process::geteuid().is_root() {
            return Owner(Policy::Keep);
        }
        let found = file.metadata().or_else(|_| super::parent(file).metadata());
        Owner(match found {
            Ok(found) if found.uid() != 0 && may_use_all_files() => {
                Policy::Give(Uid::from_raw(found.uid()), Gid::from_raw(found.gid()))
            }
            Ok(found) if found.uid() != 0 => Policy::CannotGive,
            _ => Policy::Keep,
        })
    }

    /// Whether the owner is another user, whom this process would lock out because it lacks the capabilities to give files away.
    pub fn is_out_of_reach(self) -> bool {
        self.0 == Policy::CannotGive
    }

    /// Gives the owner a file, folder or socket that this process has just created. On a file system that does not allow it, such as NFS
    /// with `root_squash`, the file stays as it is.
    pub fn give(self, path: &Path) {
        if let Policy::Give(user, group) = self.0 {
            let _ = change_owner(path, user, group);
        }
    }
}

#[cfg(target_os = "linux")]
fn may_use_all_files() -> bool {
    use rustix::thread::{CapabilitySet, capabilities};

    let needed = CapabilitySet::CHOWN | CapabilitySet::DAC_OVERRIDE | CapabilitySet::FOWNER;
    capabilities(None).is_ok_and(|it| it.effective.contains(needed))
}

#[cfg(not(target_os = "linux"))]
fn may_use_all_files() -> bool {
    true
}

/// The user controls the names in the directory. So that no link leads root to give away one of its own files, this follows none in the
/// last component, and acts only in a folder that others than root can write to.
fn change_owner(path: &Path, user: Uid, group: Gid) -> io::Result<()> {
    use rustix::fs::{AtFlags, FileType, Mode, OFlags, chownat, fstat, open, statat};

    let name = path.file_name().ok_or(io::ErrorKind::InvalidInput)?;
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let folder = open(super::parent(path), flags, Mode::empty())?;
    let (around, file) = (
        fstat(&folder)?,
        statat(&folder, name, AtFlags::SYMLINK_NOFOLLOW)?,
    );
    let is_shared = Mode::from_raw_mode(around.st_mode).intersects(Mode::WGRP | Mode::WOTH);
    let has_one_name = file.st_nlink == 1 || FileType::from_raw_mode(file.st_mode).is_dir();
    if (around.st_uid == user.as_raw() || is_shared) && file.st_uid == 0 && has_one_name {
        let flags = AtFlags::SYMLINK_NOFOLLOW;
        chownat(&folder, name, Some(user), Some(group), flags)?;
    }
    Ok(())
}
