//! `raft fence` runs a command only if its term is at least as high as any seen before. A lock
//! serializes the commands, so a deposed leader cannot write after its successor has.

use std::ffi::OsString;
use std::fmt;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::time::{Duration, Instant};

use raft_driver_mio::duration;
use raft_files::Owner;
use raft_replica::files::file_system_remedy;
use rustix::io::{FdFlags, fcntl_setfd};

use crate::ask::Failure;
use crate::executable::ExecError;

/// Exit status: the term is lower than the highest in the file.
const STALE: u8 = 76;
/// Exit status: another command holds the lock (EX_TEMPFAIL of sysexits.h).
pub(crate) const BUSY: u8 = 75;
/// Exit status: raft itself failed, as in env(1) and timeout(1).
const FAILED: u8 = 125;

/// The header of the fence file.
const MAGIC: &str = "raft-fence 1";
/// Interval between attempts to take the lock, because a blocking lock has no timeout.
const LOCK_RETRY_DELAY: Duration = Duration::from_millis(10);

/// Run a command unless a later leader has already run one
///
/// This provides fencing for resources that cannot check a term themselves. FILE stores the highest
/// term seen so far. raft fence locks it, rejects a lower term, records a higher one, and then
/// executes CMD, which keeps the lock. So all commands that share FILE run one at a time, in term
/// order, even if an old leader was paused for a long time before it got here.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
raft exec and the hooks of raft node set RAFT_TERM.

All users of FILE must be on one host, or on a file system that shares locks
between hosts. raft fence protects only against writers that also use it.

The lock is a flock(2) on FILE.lock, and processes that CMD leaves behind keep
holding it. A hung CMD blocks all others: kill it, or use --wait. Do not remove
FILE.lock while a CMD is running, or the next one will not wait for it.

Exit status:
  75   another CMD is still running after --wait
  76   the term is stale, so CMD was not started
  125  raft itself failed, the command line is invalid, or FILE is corrupt
  126  CMD is not executable
  127  CMD was not found
  Otherwise, the status of CMD

Example:
  raft fence --state /srv/billing/fence -- psql -c 'update job set owner = 1'")]
pub(crate) struct Args {
    /// File that stores the highest term. It is created on first use, but its directory must exist
    // As with a data directory, a wrong path would silently start from nothing.
    #[arg(long, value_name = "FILE", value_parser = crate::input::path::data_parser())]
    state: PathBuf,
    /// Term of the leader that runs CMD
    #[arg(long, value_name = "TERM", env = "RAFT_TERM")]
    term: Option<String>,
    /// How long to wait for another CMD to finish [default: no limit]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    wait: Option<Duration>,
    /// The command and its arguments. No shell is involved
    #[arg(last = true, required = true, value_name = "CMD")]
    command: Vec<OsString>,
}

pub(crate) fn run(args: Args) -> ExitCode {
    let Failure { error, status } = fence(&args);
    crate::output::print_error("fence", error);
    ExitCode::from(status)
}

/// Replaces this process with CMD. Returns only if that fails.
fn fence(args: &Args) -> Failure {
    let lock = match acquire(args) {
        Ok(lock) => lock,
        Err(error) => return error,
    };
    // CMD inherits the lock, and holds it as long as it lives.
    if let Err(error) = fcntl_setfd(&lock, FdFlags::empty()) {
        return Failure::new(format!("cannot pass the lock to CMD: {error}"), FAILED);
    }
    let Some((program, arguments)) = args.command.split_first() else {
        return Failure::new("CMD is missing".to_owned(), FAILED);
    };
    let exec = || Command::new(program).args(arguments).exec();
    let error = ExecError::new(program, crate::allocator::with_inherited_setting(exec));
    Failure::new(error.to_string(), error.status())
}

/// Takes the lock and stores the term.
fn acquire(args: &Args) -> Result<File, Failure> {
    let failed = |error: String| Failure::new(error, FAILED);
    let text = args.term.as_deref().ok_or_else(|| {
        failed(
            "RAFT_TERM: not set: run this under raft exec or in a hook of raft node, or pass --term"
                .to_owned(),
        )
    })?;
    let term = text.trim().parse::<u64>().ok().filter(|term| *term > 0);
    let term = term.ok_or_else(|| {
        failed(format!(
            "RAFT_TERM: `{text}` is not a valid term: use a positive decimal number"
        ))
    })?;
    let in_file = |error: &dyn fmt::Display| failed(format!("{}: {error}", args.state.display()));
    let bad_path = |error: io::Error| {
        let state = args.state.display();
        let remedy = "specify a file in an existing, writable directory";
        failed(format!("state: {state}: {error}: {remedy}"))
    };
    let state = resolve(&args.state).map_err(bad_path)?;
    if state.is_dir() {
        return Err(bad_path(ErrorKind::IsADirectory.into()));
    }
    let lock = lock(&state, args.wait)?;
    let highest = read(&state).map_err(|error| in_file(&error))?;
    if highest.is_some_and(|highest| term < highest) {
        let highest = highest.unwrap_or_default();
        return Err(Failure::new(
            format!(
                "{}: term {term} is lower than {highest}: there is a later leader. If raft status shows none, see \"Repair a fence\" in the reference",
                args.state.display()
            ),
            STALE,
        ));
    }
    // Write even an unchanged term, because its first writer may have crashed before the file was
    // durable.
    record(&state, term).map_err(|error| in_file(&error))?;
    Ok(lock)
}

/// Resolves symbolic links, so that all names of a file share one lock. The file need not exist
/// yet.
fn resolve(file: &Path) -> io::Result<PathBuf> {
    let mut path = file.to_owned();
    loop {
        match fs::canonicalize(&path) {
            // A link may point to a file that does not exist yet. A link loop produces a different
            // error.
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            known => return known,
        }
        match fs::read_link(&path) {
            Ok(target) => path = directory(&path).join(target),
            Err(_) => {
                let name = path.file_name().unwrap_or_default();
                return Ok(fs::canonicalize(directory(&path))?.join(name));
            }
        }
    }
}

fn directory(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if parent != Path::new("") => parent,
        _ => Path::new("."),
    }
}

/// Locks FILE.lock. FILE itself is replaced at each change, so a lock on it would be lost.
fn lock(state: &Path, wait: Option<Duration>) -> Result<File, Failure> {
    let mut path = state.as_os_str().to_owned();
    path.push(".lock");
    let path = PathBuf::from(path);
    let failed = |error: io::Error| {
        let remedy = file_system_remedy(&error).unwrap_or("specify a writable file");
        let error = format!("state: {}: {error}: {remedy}", path.display());
        Failure::new(error, FAILED)
    };
    let began = Instant::now();
    loop {
        let file = open_lock(&path, Owner::of(state)).map_err(failed)?;
        match wait {
            None => file.lock().map_err(failed)?,
            Some(wait) => lock_within(&file, wait, began).map_err(|error| match error {
                TryLockError::Error(error) => failed(error),
                TryLockError::WouldBlock => {
                    let error = format!("{}: another CMD is still running", path.display());
                    Failure::new(error, BUSY)
                }
            })?,
        }
        if is_at(&file, &path).map_err(failed)? {
            return Ok(file);
        }
    }
}

fn open_lock(path: &Path, owner: Owner) -> io::Result<File> {
    let existed = path.exists();
    let mut options = OpenOptions::new();
    match options.write(true).create(true).truncate(false).open(path) {
        // Another user has created it. Only NFS needs write access for a lock.
        Err(error) if existed && error.kind() == ErrorKind::PermissionDenied => File::open(path),
        Ok(file) if !existed => {
            owner.give(path);
            Ok(file)
        }
        opened => opened,
    }
}

/// Tries to take the lock until `wait` has passed since `began`.
fn lock_within(file: &File, wait: Duration, began: Instant) -> Result<(), TryLockError> {
    loop {
        match file.try_lock() {
            Err(TryLockError::WouldBlock) if began.elapsed() < wait => {
                std::thread::sleep(LOCK_RETRY_DELAY.min(wait.saturating_sub(began.elapsed())));
            }
            done => return done,
        }
    }
}

/// Whether `path` still refers to `file`. A lock on a file that has been removed excludes nobody.
pub(crate) fn is_at(file: &File, path: &Path) -> io::Result<bool> {
    let opened = file.metadata()?;
    match fs::metadata(path) {
        Ok(named) => Ok((opened.dev(), opened.ino()) == (named.dev(), named.ino())),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

/// The highest term so far, or `None` without a file.
fn read(path: &Path) -> Result<Option<u64>, String> {
    match fs::read(path) {
        Ok(bytes) => parse(&bytes).map(Some).ok_or_else(|| {
            "corrupt, or not a `raft fence` file: remove it once you are sure that no earlier leader is still running"
                .to_owned()
        }),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error.to_string()),
    }
}

/// The content of the file: a header, the term, and the checksum of both.
fn format(term: u64) -> String {
    let text = format!("{MAGIC} {term}");
    format!("{text} {:08x}\n", crc32fast::hash(text.as_bytes()))
}

fn parse(bytes: &[u8]) -> Option<u64> {
    let text = std::str::from_utf8(bytes).ok()?;
    let (line, rest) = text.trim_start_matches('\u{feff}').split_once('\n')?;
    let term = line.strip_prefix(MAGIC)?.split(' ').nth(1)?.parse().ok()?;
    (format(term).trim_end() == line.trim_end() && rest.trim().is_empty()).then_some(term)
}

/// Replaces the file atomically and durably.
fn record(path: &Path, term: u64) -> io::Result<()> {
    use std::os::unix::fs::PermissionsExt;
    let directory = directory(path);
    // The new file keeps the permissions and the owner of the old one.
    let mode = match fs::metadata(path) {
        Ok(metadata) => metadata.permissions(),
        Err(_) => fs::Permissions::from_mode(0o644),
    };
    let mut file = tempfile::Builder::new()
        .prefix(".raft-fence-")
        .permissions(mode)
        .tempfile_in(directory)?;
    Owner::of(path).give(file.path());
    file.write_all(format(term).as_bytes())?;
    file.as_file().sync_all()?;
    file.persist(path).map_err(|error| error.error)?;
    File::open(directory)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_written_term_is_read_again() {
        for term in [1, 42, u64::MAX] {
            assert_eq!(parse(format(term).as_bytes()), Some(term));
        }
        assert_eq!(
            parse(b"\xef\xbb\xbfraft-fence 1 7 210328b9\r\n\r\n"),
            Some(7)
        );
        assert_eq!(format(7), "raft-fence 1 7 210328b9\n");
    }

    #[test]
    fn every_changed_byte_is_noticed() {
        let good = format(42).into_bytes();
        for index in 0..good.len() {
            let mut bad = good.clone();
            bad[index] ^= 1;
            assert_eq!(parse(&bad), None, "{:?}", String::from_utf8_lossy(&bad));
            assert_eq!(parse(&good[..index]), None);
        }
        assert_eq!(parse(&[&good[..], b"\n7"].concat()), None);
        assert_eq!(parse(b"raft-fence 2 42 00000000\n"), None);
    }
}
