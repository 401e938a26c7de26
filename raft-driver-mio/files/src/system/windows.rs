//! The file calls of Windows. `unix.rs` has the same interface.
//!
//! Virus scanners and indexers open new files for a moment, which blocks other calls on them. A
//! member that cannot replace its vote must stop, so those calls are repeated, as in SQLite.

use std::fs::{self, File, OpenOptions};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, ErrorKind};
use std::os::windows::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::time::Duration;

pub(crate) use fs4::available_space as free_space;
pub(crate) use std::fs::create_dir as create_private_folder;

/// Windows has no practical limit on open files, so no descriptors are held in reserve.
pub(crate) const RESERVED: usize = 0;

const ERROR_ACCESS_DENIED: i32 = 5;
const ERROR_SHARING_VIOLATION: i32 = 32;
/// A rename reports the first of these if its target is open.
const BLOCKED: &[i32] = &[ERROR_ACCESS_DENIED, ERROR_SHARING_VIOLATION];
/// Each pause is one step longer than the previous one, which makes 1.4 seconds in all.
const RETRIES: u32 = 10;
const PAUSE_STEP: Duration = Duration::from_millis(25);

/// The prefix of a file that was removed, but may still be open.
const REMOVED: &str = ".raft-removed-";

/// A file that replaces another one may inherit its creation time, so that time would make every
/// directory look like a copy.
pub(crate) fn birth_time(_: &Path) -> Option<Duration> {
    None
}

fn retry<T>(codes: &[i32], mut call: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    let mut pauses = (1..=RETRIES).map(|count| PAUSE_STEP * count);
    loop {
        match call() {
            Err(error)
                if error
                    .raw_os_error()
                    .is_some_and(|code| codes.contains(&code)) =>
            {
                let busy = io::Error::new(ErrorKind::ResourceBusy, error);
                std::thread::sleep(pauses.next().ok_or(busy)?);
            }
            result => return result,
        }
    }
}

pub(crate) fn is_shortage(_: &io::Error) -> bool {
    false
}

pub(crate) fn read_only_error() -> io::Error {
    ErrorKind::ReadOnlyFilesystem.into()
}

/// A new file inherits the access control list of its folder.
pub(crate) fn private_file() -> OpenOptions {
    OpenOptions::new()
}

/// A folder opens only with this flag, and its sync needs write access. etcd syncs folders in the
/// same way.
pub(crate) fn folder_options() -> Option<OpenOptions> {
    const FILE_FLAG_BACKUP_SEMANTICS: u32 = 0x0200_0000;
    let mut options = OpenOptions::new();
    options.write(true).custom_flags(FILE_FLAG_BACKUP_SEMANTICS);
    Some(options)
}

pub(crate) fn open(options: &OpenOptions, path: &Path) -> io::Result<File> {
    retry(&[ERROR_SHARING_VIOLATION], || options.open(path))
}

pub(crate) fn rename(from: &Path, to: &Path) -> io::Result<()> {
    retry(BLOCKED, || fs::rename(from, to))
}

/// On some file systems, a deleted file keeps its name until it is closed. The member keeps such
/// files open and uses their names again, so the file is renamed first.
pub(crate) fn remove(path: &Path) -> io::Result<()> {
    if path.symlink_metadata()?.is_dir() {
        return Err(ErrorKind::IsADirectory.into());
    }
    let random = RandomState::new().hash_one(path);
    let removed = path.with_file_name(format!("{REMOVED}{random:016x}"));
    rename(path, &removed)?;
    retry(BLOCKED, || match fs::remove_file(&removed) {
        // Another thread's `list` has deleted it, or will.
        Err(error) if error.raw_os_error() != Some(ERROR_SHARING_VIOLATION) => Ok(()),
        result => result,
    })
}

/// This also deletes the removed files that a crash has left behind.
pub(crate) fn list(folder: &Path) -> io::Result<Vec<String>> {
    let mut names = super::names_in(folder)?;
    for name in names.extract_if(.., |name| name.starts_with(REMOVED)) {
        let _ = fs::remove_file(folder.join(name));
    }
    Ok(names)
}

pub(crate) fn open_read_only(path: &Path) -> io::Result<File> {
    open(OpenOptions::new().read(true), path)
}

pub(crate) fn list_read_only(folder: &Path) -> io::Result<Vec<String>> {
    let mut names = super::names_in(folder)?;
    names.retain(|name| !name.starts_with(REMOVED));
    Ok(names)
}

/// This and `write_at` move the file's cursor, which nothing else uses.
pub(crate) fn read_at(file: &File, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
    file.seek_read(buffer, offset)
}

pub(crate) fn write_at(file: &File, mut offset: u64, mut bytes: &[u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        match file.seek_write(bytes, offset)? {
            0 => return Err(ErrorKind::WriteZero.into()),
            length => {
                offset += length as u64;
                bytes = &bytes[length..];
            }
        }
    }
    Ok(())
}

pub(crate) fn drop_cache(_: &File) -> io::Result<()> {
    Ok(())
}

pub(crate) fn allocate(_: &File, _: u64) -> io::Result<()> {
    Err(ErrorKind::Unsupported.into())
}

/// An [`Owner`](crate::Owner) has nothing to do, because access to a new file does not depend on
/// who has created it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Policy;

impl Policy {
    pub(crate) fn of(_: &Path) -> Policy {
        Policy
    }

    pub(crate) fn is_out_of_reach(self) -> bool {
        false
    }

    pub(crate) fn give(self, _: &Path) {}
}

#[cfg(test)]
mod tests {
    use raft_replica::files::{Dir, file_system_remedy};

    use super::*;
    use crate::StateDir;

    /// Creates a file, and holds it as a virus scanner would.
    fn scan(path: &Path) -> File {
        fs::write(path, "scanned").unwrap();
        File::options().read(true).share_mode(0).open(path).unwrap()
    }

    #[test]
    fn a_blocked_rename_succeeds_once_the_other_program_has_closed_the_file() {
        let root = tempfile::tempdir().unwrap();
        let [from, to] = ["from", "to"].map(|name| root.path().join(name));
        let mut scanners = vec![scan(&to), scan(&from)];
        let call = || fs::rename(&from, &to).inspect_err(|_| drop(scanners.pop()));
        retry(BLOCKED, call).unwrap();
        assert!(scanners.is_empty() && !from.exists());
    }

    #[test]
    fn a_call_that_stays_blocked_names_the_likely_cause() {
        let root = tempfile::tempdir().unwrap();
        let dir = StateDir::create(root.path()).unwrap();
        dir.create("new").unwrap();
        let _scanner = scan(&dir.path("state"));
        for result in [
            dir.rename("new", "state"),
            dir.remove("state"),
            dir.open("state").map(drop),
        ] {
            let remedy = file_system_remedy(&result.unwrap_err());
            assert!(
                remedy.is_some_and(|remedy| remedy.contains("virus")),
                "{remedy:?}"
            );
        }
    }

    #[test]
    fn the_remains_of_an_interrupted_removal_are_deleted() {
        let root = tempfile::tempdir().unwrap();
        let remains = root.path().join(format!("{REMOVED}1"));
        fs::write(&remains, "old").unwrap();
        assert!(list_read_only(root.path()).unwrap().is_empty() && remains.exists());
        assert!(list(root.path()).unwrap().is_empty() && !remains.exists());
    }
}
