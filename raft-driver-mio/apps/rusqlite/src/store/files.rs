//! The directory of a database.
//!
//! The database is the file `N.sqlite` with the highest number. An import writes `N+1.import` and
//! renames it, so queries and exports in progress can finish on the old file. Old files are deleted
//! in order, so the numbers never have a gap. Other files are left alone.

use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf, absolute};
use std::{env, thread, time::Duration};

use rusqlite::{Connection, OptionalExtension};

use super::errors::failure;

/// Marks a database in which a check has found damage.
pub(super) const DAMAGED: &str = "-damaged";
/// The files beside a database.
const SIDECARS: [&str; 4] = ["-wal", "-shm", "-journal", DAMAGED];
/// A copy is synced after this many bytes. One large sync would delay those of the log on the same
/// disk.
pub(crate) const SYNC_STEP: u64 = 4 << 20;
/// A member that was dropped in this process releases its lock a moment later. The lock is polled,
/// because a blocking one has no timeout.
const LOCK_ATTEMPTS: u32 = 100;
const LOCK_DELAY: Duration = Duration::from_millis(50);

/// Creates the directory, and keeps other members out of it while the result is open.
pub(crate) fn lock(dir: &Path) -> io::Result<File> {
    let mut builder = DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    builder.recursive(true).create(dir)?;
    // The directory and its parent may be new. An older one need not be readable.
    for parent in absolute(dir)?.ancestors().skip(1).take(2) {
        let _ = sync_dir(parent);
    }
    let file = create(&dir.join("lock"))?;
    for _ in 0..LOCK_ATTEMPTS {
        match file.try_lock() {
            Err(TryLockError::WouldBlock) => thread::sleep(LOCK_DELAY),
            result => return Ok(result.map(|()| file)?),
        }
    }
    let reason =
        "another member uses this directory: stop its process, or drop all clones of its `Db`";
    Err(io::Error::new(ErrorKind::ResourceBusy, reason))
}

/// A container may have no other writable directory, and a statement that needs one would then stop
/// every member. The setting holds for the whole process, so an earlier choice stays.
pub fn keep_temporary_files_in(dir: &Path) -> io::Result<()> {
    const PRAGMA: &str = "temp_store_directory";
    let db = Connection::open_in_memory().map_err(failure)?;
    let earlier = db.pragma_query_value(None, PRAGMA, |row| row.get::<_, String>(0));
    let choices = [
        earlier.optional().map_err(failure)?,
        env::var("SQLITE_TMPDIR").ok(),
    ];
    let usable = choices
        .into_iter()
        .flatten()
        .find(|folder| !folder.is_empty() && tempfile::tempfile_in(folder).is_ok());
    let dir = absolute(usable.as_ref().map_or(dir, Path::new))?;
    db.pragma_update(None, PRAGMA, as_text(&dir)?)
        .map_err(failure)
}

pub(crate) fn as_text(path: &Path) -> io::Result<&str> {
    path.to_str()
        .ok_or_else(|| io::Error::other("SQLite needs a path in UTF-8: rename the directory"))
}

/// The path of the database, which need not exist yet.
pub(crate) fn current(dir: &Path) -> io::Result<PathBuf> {
    let databases = numbered(dir)?.into_iter().filter(|file| file.1 == "sqlite");
    let numbers = Vec::from_iter(databases.map(|file| file.0));
    if let Some([older, newer]) = numbers.array_windows().find(|[a, b]| b - a > 1) {
        return Err(io::Error::other(format!(
            "only one of {older}.sqlite and {newer}.sqlite can be this member's database: move the other out of its directory"
        )));
    }
    absolute(dir.join(format!("{}.sqlite", numbers.last().unwrap_or(&0))))
}

pub(crate) fn next(current: &Path) -> PathBuf {
    current.with_file_name(format!("{}.sqlite", number(current) + 1))
}

/// Gives a file its final name when it is durable.
pub(crate) fn install(complete: &Path, database: &Path) -> io::Result<()> {
    sync(complete)?;
    // SQLite would apply the write-ahead log of an earlier file with that name.
    remove(database)?;
    fs::rename(complete, database)
}

/// Deletes the previous databases and unfinished imports.
pub(crate) fn remove_others(current: &Path) -> io::Result<()> {
    let path =
        |number: u64, extension: &str| current.with_file_name(format!("{number}.{extension}"));
    for (number, extension) in numbered(&current.with_file_name(""))? {
        if extension.starts_with("import") {
            remove(&path(number, "import"))?;
        }
    }
    let previous = (0..number(current))
        .rev()
        .map(|earlier| path(earlier, "sqlite"));
    let previous = Vec::from_iter(previous.take_while(|path| path.exists()));
    let removed = previous.iter().rev().try_for_each(|path| remove(path));
    // Windows cannot delete a file that a query still reads. The next start does.
    if cfg!(windows) { Ok(()) } else { removed }
}

/// Deletes a database with its sidecars.
pub(crate) fn remove(database: &Path) -> io::Result<()> {
    [""].into_iter().chain(SIDECARS).try_for_each(|suffix| {
        match fs::remove_file(with_suffix(database, suffix)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            result => result,
        }
    })
}

pub(crate) fn with_suffix(file: &Path, suffix: &str) -> PathBuf {
    let mut name = file.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

/// Creates or empties a file. Only its owner can read a new one, because the directory may have
/// existed with any mode. SQLite gives the files beside a database the mode of that database.
pub(crate) fn create(file: &Path) -> io::Result<File> {
    let mut options = File::options();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options.write(true).create(true).truncate(true).open(file)
}

/// Windows syncs only a file that is open for writing.
pub(crate) fn open(file: &Path) -> io::Result<File> {
    File::options().read(true).write(true).open(file)
}

pub(crate) fn sync(file: &Path) -> io::Result<()> {
    open(file)?.sync_all()
}

pub(crate) fn sync_dir(dir: &Path) -> io::Result<()> {
    if cfg!(unix) {
        File::open(dir)?.sync_all()
    } else {
        Ok(())
    }
}

/// The free space on the disk of a file, if its file system tells.
#[cfg(unix)]
pub(super) fn free_space(file: &File) -> Option<u64> {
    let disk = rustix::fs::fstatvfs(file).ok()?;
    (disk.f_blocks.min(disk.f_frsize) > 0).then(|| disk.f_bavail.saturating_mul(disk.f_frsize))
}

#[cfg(not(unix))]
pub(super) fn free_space(_: &File) -> Option<u64> {
    None
}

/// The numbers and extensions of the files that are named like ours, in order.
fn numbered(dir: &Path) -> io::Result<Vec<(u64, String)>> {
    let entries = fs::read_dir(dir)?.collect::<io::Result<Vec<_>>>()?;
    let mut names = Vec::from_iter(entries.iter().filter_map(|entry| split(&entry.path())));
    names.sort();
    Ok(names)
}

fn number(database: &Path) -> u64 {
    split(database).map_or(0, |parts| parts.0)
}

fn split(file: &Path) -> Option<(u64, String)> {
    let (stem, extension) = file.file_name()?.to_str()?.split_once('.')?;
    let number = stem
        .parse()
        .ok()
        .filter(|number: &u64| number.to_string() == stem)?;
    Some((number, extension.into()))
}
