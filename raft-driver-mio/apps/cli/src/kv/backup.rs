//! `raft backup` and `raft restore`.

use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, IsTerminal, Seek, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use raft_files::backups::{Backup, Kept, follow_links, keep_if_needed};
use raft_kv::backup::{Entry, Reader, Summary, cluster_of};
use raft_kv::restore::MARK;
use raft_replica::files::file_system_remedy;
use tempfile::{NamedTempFile, TempPath};

use super::client::Client;
use super::fencing;
use super::restoring::{Expiring, Restoring};
use super::stopping::Mark;
use super::target::Target;
use crate::ask::{self, Failure, NO};
use crate::fence::is_at;
use crate::input::path;

const OUTPUT_BUFFER_BYTES: usize = 64 << 10;

/// Back up the key/value store
///
/// The backup is a consistent point-in-time copy. Other clients can keep reading and writing while
/// it is taken. An existing FILE is replaced only after the new one is complete and synced to disk.
/// A backup on standard output may be cut off, which raft verify and raft restore detect.
///
/// FILE is kept as FILE.kept-N if it may hold the data of another cluster, and as one of up to five
/// files FILE.larger-N if the new backup is less than half as large. So a backup after a total loss
/// or a large deletion does not overwrite the only copy.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Each line is a JSON object with a key and its value. If the key has an expiry,
`expires` is that time in Unix milliseconds. A key or value that is not UTF-8 is
written as an array of bytes. The first key also has the id of the `cluster`.
The last line holds the number of keys, the CRC-32 of all preceding lines, and
the term of the latest write with its own CRC-32.

Exit status:
  0   success
  1   the file or standard output cannot be written, or a restore is unfinished
  3   the store did not respond, or returned an error
  78  no store is named, or the configuration file is invalid

Examples:
  raft backup /var/backups/billing-$(date +%F).jsonl --state-dir /var/lib/raft
  (umask 077; raft backup - --state-dir /var/lib/raft | gzip > billing.jsonl.gz)")]
pub(crate) struct BackupArgs {
    #[command(flatten)]
    target: Target,
    /// Take the backup although the member's state differs from the majority's, or a restore is
    /// unfinished. During a restore the store may have only some of the keys, so the backup then
    /// replaces no file
    #[arg(long)]
    force: bool,
    /// File to write, or `-` for standard output. If it is a symbolic link, its target is written
    #[arg(value_parser = path::parser())]
    file: PathBuf,
}

/// Restore the key/value store from a backup
///
/// Sets each key in the backup, and leaves other keys unchanged. The whole file is verified before
/// the first write. If the command is interrupted, run it again.
///
/// A key that exists with an expiry is left alone and reported, because it may be a lock that a
/// client holds.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Keys keep their original expiry time. If that has passed by the member's clock,
the key is left out, and a warning counts such keys.

The command first stops the child process of raft exec, which starts again after
the last key. If the command is interrupted once it has begun to write, the
child stays stopped until you repeat it, or run raft kv del __raft_restore__.

It also raises the term and the fencing tokens above those of the lost cluster,
based on this host's clock. This forces an election.

Exit status:
  0   success
  1   the file is unreadable or corrupt; nothing has changed
  3   the store did not respond, or returned an error; run the command again
  78  no store is named, or the configuration file is invalid

Example:
  raft restore /var/backups/billing.jsonl --state-dir /var/lib/raft")]
pub(crate) struct RestoreArgs {
    #[command(flatten)]
    target: Target,
    /// Keep the term and the leader, and let the child process of raft exec keep running. Use this
    /// only if the backup is from this same cluster, and the cluster has not been bootstrapped
    /// again since
    #[arg(long)]
    same_cluster: bool,
    /// Also overwrite keys that exist with an expiry. This can end a lock while its holder still
    /// relies on it
    #[arg(long)]
    overwrite_expiring: bool,
    /// File or pipe to read, or `-` for standard input. A pipe is copied to a file in TMPDIR
    #[arg(value_parser = path::parser())]
    file: PathBuf,
}

pub(crate) fn backup(args: BackupArgs) -> ExitCode {
    let saved = if args.file == Path::new("-") {
        stream(&args.target, args.force).map(|()| 0)
    } else {
        args.target.connect().and_then(|mut client| {
            let dumped = save(&mut client, &args.file, args.force)?;
            dumped.warn(&mut client);
            Ok(print_count(dumped.keys))
        })
    };
    ask::exit("backup", saved)
}

pub(crate) fn restore(args: RestoreArgs) -> ExitCode {
    ask::exit("restore", load(&args).map(print_count))
}

fn print_count(keys: u64) -> u8 {
    crate::output::print(format!("{keys} keys\n"));
    0
}

/// A differing member serves a backup if that is forced, or if no better member is known. A failure
/// to ask does not undo the backup.
fn warn_if_differing(client: &mut Client) {
    if matches!(fencing::field(client, "state_differs:"), Ok(Some(1))) {
        let address = &client.address;
        let warning = format!(
            "warning: the state of the member at {address} differs (see raft compare): take the backup from another member, unless \
             this one has the state that you want to keep"
        );
        crate::output::print_error("backup", &warning);
    }
}

/// Whether standard error leads to the same file or pipe as standard output, as after `2>&1`.
fn are_outputs_merged() -> bool {
    let identify = |stream: BorrowedFd<'_>| {
        let found = File::from(stream.try_clone_to_owned().ok()?)
            .metadata()
            .ok()?;
        Some((found.dev(), found.ino()))
    };
    identify(io::stdout().as_fd()) == identify(io::stderr().as_fd())
}

/// Writes a backup to standard output. It prints no count, because `kubectl exec` and `2>&1` can
/// merge the two output streams.
fn stream(target: &Target, is_forced: bool) -> Result<(), Failure> {
    let output = io::stdout().lock();
    if output.is_terminal() {
        let error = "standard output is a terminal: redirect it to a file or a pipe, and run docker exec or kubectl exec without -t";
        return Err(Failure::new(error.to_owned(), NO));
    }
    let failed = |error: io::Error| {
        let remedy = "the backup is incomplete, so check what receives it";
        Failure::new(format!("standard output: {error}: {remedy}"), NO)
    };
    let mut client = target.connect()?;
    let cluster_id = cluster_id(&mut client)?;
    let dumped = dump(&mut client, cluster_id, is_forced, output, failed)?;
    if !are_outputs_merged() {
        dumped.warn(&mut client);
    }
    Ok(())
}

/// `None` until the cluster has an id.
fn cluster_id(client: &mut Client) -> Result<Option<u64>, Failure> {
    Ok(fencing::field(client, "raft_cluster_id:")?.filter(|id| *id != 0))
}

struct Dumped {
    keys: u64,
    /// Whether the store had the mark of a restore.
    is_partial: bool,
}

impl Dumped {
    fn warn(&self, client: &mut Client) {
        if self.is_partial {
            let warning = "warning: a restore is running or was interrupted, so this backup may have only some of the keys: keep the \
                earlier backups, and finish the restore";
            crate::output::print_error("backup", warning);
        }
        warn_if_differing(client);
    }
}

/// Writes all lines. The checksum comes last, so an output that an error has cut off is no valid
/// backup.
fn dump(
    client: &mut Client,
    cluster_id: Option<u64>,
    is_forced: bool,
    output: impl Write,
    failed: impl Fn(io::Error) -> Failure,
) -> Result<Dumped, Failure> {
    let mut output = BufWriter::with_capacity(OUTPUT_BUFFER_BYTES, output);
    let mut summary = Summary::default();
    let mut is_partial = false;
    client.scan("", is_forced, |key, value, expires| {
        if key == MARK.as_bytes() {
            if !is_forced {
                let error = "a restore is running or was interrupted, so the store may have only some of the keys: finish the restore, or \
                    pass --force to back up these keys";
                return Err(Failure::new(error.to_owned(), NO));
            }
            is_partial = true;
            return Ok(());
        }
        let entry = Entry {
            key: key.into(),
            value: value.into(),
            expires,
        };
        summary
            .write(&entry, cluster_id, &mut output)
            .map_err(&failed)
    })?;
    let keys = summary.finish(fencing::term(client)?, &mut output);
    let dumped = keys.and_then(|keys| output.flush().map(|()| Dumped { keys, is_partial }));
    dumped.map_err(failed)
}

fn save(client: &mut Client, path: &Path, is_forced: bool) -> Result<Dumped, Failure> {
    let failed = |error: io::Error| {
        let remedy = file_system_remedy(&error).unwrap_or("specify a file in a writable directory");
        Failure::new(format!("{}: {error}: {remedy}", path.display()), NO)
    };
    // Renaming a file onto a device would replace the device.
    if path.metadata().is_ok_and(|found| !found.is_file()) {
        let error = "not a regular file: specify a file in a writable directory, or - to write to standard output";
        return Err(Failure::new(format!("{}: {error}", path.display()), NO));
    }
    let path = &follow_links(path).map_err(failed)?;
    let directory = path.parent().unwrap_or(path);
    let mut file = partial(path).map_err(failed)?;
    let cluster_id = cluster_id(client)?;
    let dumped = dump(client, cluster_id, is_forced, &mut file, failed)?;
    if dumped.is_partial && path.exists() {
        let error = "not replaced, because a restore is running or was interrupted, so the store may have only some of the keys: finish \
            the restore, or specify a new file";
        return Err(Failure::new(format!("{}: {error}", path.display()), NO));
    }
    let finish = || {
        file.as_file().sync_all()?;
        let length = file.as_file().metadata()?.len();
        keep_previous(directory, path, Backup { cluster_id, length })?;
        file.persist(path)?;
        File::open(directory)?.sync_all()?;
        Ok(dumped)
    };
    finish().map_err(failed)
}

/// Keeps the file at `path` under another name if it may be the only copy of its keys, and says so.
fn keep_previous(directory: &Path, path: &Path, new: Backup) -> io::Result<()> {
    let first = File::open(path).and_then(|file| Reader::new(BufReader::new(file)).entry());
    // An intact backup without keys has no line that could name its cluster, and nothing to lose.
    if matches!(first, Ok(None)) {
        return Ok(());
    }
    let read = |file| cluster_of(BufReader::new(file));
    if let Some(Kept { path: kept, reason }) = keep_if_needed((directory, path), new, read)? {
        let warning = format!(
            "warning: the previous file was kept as {}, because {reason}: restore it if this cluster has lost its data, and otherwise \
             delete it",
            kept.display()
        );
        crate::output::print_error("backup", &warning);
    }
    Ok(())
}

/// Opens FILE.part. The name is fixed, so that a backup overwrites whatever a killed one left
/// behind.
fn partial(path: &Path) -> io::Result<NamedTempFile> {
    let mut name = path.as_os_str().to_owned();
    name.push(".part");
    let name = PathBuf::from(name);
    loop {
        let mut options = File::options();
        let options = options.write(true).create(true).truncate(false);
        let file = options.mode(0o600).open(&name)?;
        // A concurrent backup may rename the file while this one waits for the lock.
        file.lock()?;
        if is_at(&file, &name)? {
            file.set_len(0)?;
            let name = TempPath::try_from_path(name)?;
            return Ok(NamedTempFile::from_parts(file, name));
        }
    }
}

/// A backup could not be read, although it may be intact.
#[derive(Debug, thiserror::Error)]
enum InputError {
    #[error("TMPDIR must be a directory with enough free space for a copy: {0}")]
    Copy(io::Error),
    #[error(
        "this directory has a file with that name: pass ./- to read the file, or rename it to read standard input"
    )]
    Ambiguous,
}

fn load(args: &RestoreArgs) -> Result<u64, Failure> {
    let unusable = |error: io::Error| {
        let remedy = if error
            .get_ref()
            .is_some_and(|inner| inner.is::<InputError>())
        {
            "nothing has changed"
        } else {
            "nothing has changed, use another backup"
        };
        Failure::new(format!("{}: {error}: {remedy}", args.file.display()), NO)
    };
    let (file, term) = checked(&args.file).map_err(unusable)?;
    let mut client = args.target.connect()?;
    let mark = (!args.same_cluster).then(|| Mark::set(&mut client, term));
    let mark = mark.transpose().map_err(|Failure { error, status }| {
        let remedy = "this command has restored no key, so remove the cause and run it again";
        Failure::new(format!("{error}: {remedy}"), status)
    })?;
    let expiring = if args.overwrite_expiring {
        Expiring::Overwrite
    } else {
        Expiring::Keep
    };
    let written = write(&mut client, &file, expiring, mark);
    written.map_err(|Failure { error, status }| {
        let remedy = "the restore may be partial, so remove the cause and run the command again";
        let program = if args.same_cluster {
            ""
        } else {
            "; raft status says if the program stays stopped until then"
        };
        Failure::new(format!("{error}: {remedy}{program}"), status)
    })
}

/// Verifies the whole backup. Returns a file from which it can be read again, and the backup's
/// term.
fn checked(path: &Path) -> io::Result<(File, Option<u64>)> {
    if is_standard_input(path)? {
        return checked_copy(&mut io::stdin().lock());
    }
    let file = File::open(path)?;
    if !file.metadata()?.is_file() {
        return checked_copy(&mut BufReader::new(file));
    }
    let (_, term) = check(BufReader::new(&file))?;
    Ok((file, term))
}

/// Early releases took `-` for the name of a file, and may have left an old backup under it. That
/// file must not be restored in place of a newer backup. The kind of standard input cannot decide:
/// `kubectl exec` without `-i` replaces the user's pipe with `/dev/null`.
pub(crate) fn is_standard_input(path: &Path) -> io::Result<bool> {
    let is_dash = path == Path::new("-");
    if is_dash && path.exists() {
        return Err(io::Error::other(InputError::Ambiguous));
    }
    Ok(is_dash)
}

/// Verifies a backup, and returns its number of keys and its term.
pub(crate) fn check(input: impl BufRead) -> io::Result<(u64, Option<u64>)> {
    let mut reader = Reader::new(input);
    let mut keys = 0;
    while reader.entry()?.is_some() {
        keys += 1;
    }
    Ok((keys, reader.term))
}

/// Verifies a pipe while copying it to an unnamed file, which disappears when this process exits.
fn checked_copy(pipe: &mut dyn BufRead) -> io::Result<(File, Option<u64>)> {
    let failed = |error| io::Error::other(InputError::Copy(error));
    let mut copy = BufWriter::new(tempfile::tempfile().map_err(failed)?);
    let mut reader = Reader::new(pipe);
    let mut summary = Summary::default();
    while let Some(entry) = reader.entry()? {
        summary.write(&entry, None, &mut copy).map_err(failed)?;
    }
    summary.finish(reader.term, &mut copy).map_err(failed)?;
    let copy = copy.into_inner().map_err(|error| failed(error.into()))?;
    Ok((copy, reader.term))
}

/// Sets the keys from a verified file, and returns their number.
fn write(
    client: &mut Client,
    mut file: &File,
    expiring: Expiring,
    mark: Option<Mark>,
) -> Result<u64, Failure> {
    let failed = |error: io::Error| Failure::new(error.to_string(), NO);
    file.rewind().map_err(failed)?;
    let mut reader = Reader::new(BufReader::new(file));
    let mut restoring = Restoring::new(client, expiring, mark)?;
    while let Some(entry) = reader.entry().map_err(failed)? {
        restoring.add(entry)?;
    }
    restoring.finish()
}
