//! The file calls of Unix. `windows.rs` has the same interface.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use rustix::fs::{Gid, Mode, OFlags, Uid};
use rustix::io::{Errno, retry_on_intr};

pub(crate) use std::fs::rename;

/// The descriptors in reserve: more than the lanes of a member open at the same time, so that they
/// never wait for each other.
pub(crate) const RESERVED: usize = 12;

pub(crate) fn is_shortage(error: &io::Error) -> bool {
    matches!(
        Errno::from_io_error(error),
        Some(Errno::MFILE | Errno::NFILE)
    )
}

pub(crate) fn read_only_error() -> io::Error {
    Errno::ROFS.into()
}

pub(crate) fn private_file() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.mode(0o600);
    options
}

pub(crate) fn create_private_folder(path: &Path) -> io::Result<()> {
    DirBuilder::new().mode(0o700).create(path)
}

/// A folder opens like a file.
pub(crate) fn folder_options() -> Option<OpenOptions> {
    None
}

pub(crate) fn open(options: &OpenOptions, path: &Path) -> io::Result<File> {
    options.open(path)
}

pub(crate) fn remove(path: &Path) -> io::Result<()> {
    fs::remove_file(path)
}

pub(crate) fn list(folder: &Path) -> io::Result<Vec<String>> {
    super::names_in(folder)
}

/// Opens a file or a folder. Reading it leaves its access time unchanged, if this process is its
/// owner's or root's.
pub(crate) fn open_read_only(path: &Path) -> io::Result<File> {
    // Opening a FIFO would block forever.
    let flags = OFlags::RDONLY | OFlags::CLOEXEC | OFlags::NONBLOCK;
    #[cfg(target_os = "linux")]
    match rustix::fs::open(path, flags | OFlags::NOATIME, Mode::empty()) {
        Err(Errno::PERM) => {}
        opened => return Ok(opened?.into()),
    }
    Ok(rustix::fs::open(path, flags, Mode::empty())?.into())
}

pub(crate) fn list_read_only(folder: &Path) -> io::Result<Vec<String>> {
    let entries = rustix::fs::Dir::new(open_read_only(folder)?)?;
    let names = entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
    let mut names = names.collect::<io::Result<Vec<String>>>()?;
    names.retain(|name| name != "." && name != "..");
    Ok(names)
}

pub(crate) fn read_at(file: &File, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
    file.read_at(buffer, offset)
}

pub(crate) fn write_at(file: &File, offset: u64, bytes: &[u8]) -> io::Result<()> {
    file.write_all_at(bytes, offset)
}

/// Some file systems report zero if they store no birth time.
pub(crate) fn birth_time(path: &Path) -> Option<Duration> {
    let time = path
        .metadata()
        .and_then(|metadata| metadata.created())
        .ok()?;
    time.duration_since(UNIX_EPOCH)
        .ok()
        .filter(|time| !time.is_zero())
}

pub(crate) fn free_space(path: &Path) -> io::Result<u64> {
    let disk = match retry_on_intr(|| rustix::fs::statvfs(path)) {
        Err(Errno::NOSYS | Errno::OPNOTSUPP) => return Ok(u64::MAX),
        disk => disk?,
    };
    Ok(match disk.f_blocks.min(disk.f_frsize) {
        0 => u64::MAX,
        _ => disk.f_bavail.saturating_mul(disk.f_frsize),
    })
}

pub(crate) fn drop_cache(_file: &File) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    rustix::fs::fadvise(_file, 0, None, rustix::fs::Advice::DontNeed)?;
    Ok(())
}

#[cfg(target_os = "linux")]
pub(crate) fn allocate(file: &File, length: u64) -> io::Result<()> {
    use rustix::fs::{FallocateFlags, FsWord, fallocate, fstatfs};

    const TMPFS_MAGIC: FsWord = 0x0102_1994;
    // There it would take as much memory and time as a write.
    if retry_on_intr(|| fstatfs(file))?.f_type == TMPFS_MAGIC {
        return Err(ErrorKind::Unsupported.into());
    }
    let end = file.metadata()?.len();
    if length <= end {
        return Ok(());
    }
    match retry_on_intr(|| fallocate(file, FallocateFlags::empty(), end, length - end)) {
        Err(Errno::NOSYS | Errno::OPNOTSUPP) => Err(ErrorKind::Unsupported.into()),
        allocated => Ok(allocated?),
    }
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn allocate(_: &File, _: u64) -> io::Result<()> {
    Err(ErrorKind::Unsupported.into())
}

/// What an [`Owner`](crate::Owner) does with a new file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Policy {
    /// This process is not root's, or the files are.
    Keep,
    Give(Uid, Gid),
    /// Root has lost capabilities, as in a container. It cannot give files away, or could not use
    /// them afterwards.
    CannotGive,
}

impl Policy {
    pub(crate) fn of(file: &Path) -> Policy {
        if !rustix::process::geteuid().is_root() {
            return Policy::Keep;
        }
        let found = file.metadata().or_else(|_| super::parent(file).metadata());
        match found {
            Ok(found) if found.uid() != 0 && may_use_all_files() => {
                Policy::Give(Uid::from_raw(found.uid()), Gid::from_raw(found.gid()))
            }
            Ok(found) if found.uid() != 0 => Policy::CannotGive,
            _ => Policy::Keep,
        }
    }

    pub(crate) fn is_out_of_reach(self) -> bool {
        self == Policy::CannotGive
    }

    pub(crate) fn give(self, path: &Path) {
        if let Policy::Give(user, group) = self {
            let _ = change_owner(path, user, group);
        }
    }
}

#[cfg(target_os = "linux")]
fn may_use_all_files() -> bool {
    use rustix::thread::{CapabilitySet, capabilities};

    let needed = CapabilitySet::CHOWN | CapabilitySet::DAC_OVERRIDE | CapabilitySet::FOWNER;
    capabilities(None).is_ok_and(|sets| sets.effective.contains(needed))
}

#[cfg(not(target_os = "linux"))]
fn may_use_all_files() -> bool {
    true
}

/// The user controls the names in the directory. So that no link leads root to give away one of its
/// own files, this follows none in the last component, and acts only in a folder that others than
/// root can write to.
fn change_owner(path: &Path, user: Uid, group: Gid) -> io::Result<()> {
    use rustix::fs::{AtFlags, FileType, chownat, fstat, open, statat};

    let name = path.file_name().ok_or(io::ErrorKind::InvalidInput)?;
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let folder = open(super::parent(path), flags, Mode::empty())?;
    let around = fstat(&folder)?;
    let file = statat(&folder, name, AtFlags::SYMLINK_NOFOLLOW)?;
    let is_shared = Mode::from_raw_mode(around.st_mode).intersects(Mode::WGRP | Mode::WOTH);
    let has_one_name = file.st_nlink == 1 || FileType::from_raw_mode(file.st_mode).is_dir();
    if (around.st_uid == user.as_raw() || is_shared) && file.st_uid == 0 && has_one_name {
        let flags = AtFlags::SYMLINK_NOFOLLOW;
        chownat(&folder, name, Some(user), Some(group), flags)?;
    }
    Ok(())
}
