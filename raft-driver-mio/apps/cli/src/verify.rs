//! `raft verify` checks a backup or a data directory with the code that `raft restore` or a start
//! would run.

use std::fs::File;
use std::io::{self, BufRead, BufReader, ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use getrandom::SysRng;
use raft_driver_mio::error::{StartError, StoreError};
use raft_files::ReadOnlyDir;
use raft_kv::Store;
use raft_replica::files::file_system_remedy;
use raft_replica::member::{self, Finding, OpenError, Verified};
use rand_core::UnwrapErr;

use crate::ask::{self, Failure, NO, Target};
use crate::fence::BUSY;
use crate::input::path;
use crate::kv::backup;
use crate::member::EX_CONFIG;

/// The first bytes of a backup that an application has made with `Replicated::backup`.
const IMAGE_PREFIX: &[u8] = b"raftimg";

/// Check a backup, or the data directory of a stopped node
///
/// A backup is read as by raft restore. A data directory is read as by a start of the node, which
/// needs as much memory, and all its checksums are verified. Nothing is changed, so it may be on a
/// read-only file system. The node cannot start during the check.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Only the other members can tell that a whole data directory is an old copy.

Exit status:
  0   the backup is intact, or the node can start from the directory. A write
      that a crash has torn, damage to data that a start does not need, and a
      state that is known to differ are reported on standard output
  1   it is damaged, incomplete or unreadable
  75  the node is running
  78  PATH and --state-dir are missing, or the configuration file is invalid

Examples:
  raft verify /var/backups/billing.jsonl
  gunzip < billing.jsonl.gz | raft verify -
  raft verify /var/lib/raft")]
pub(crate) struct Args {
    /// Backup or data directory, or `-` for a backup on standard input [default: --state-dir]
    #[arg(value_parser = path::data_parser())]
    path: Option<PathBuf>,
    #[command(flatten)]
    target: Target,
}

pub(crate) fn run(args: Args) -> ExitCode {
    let report = match args.path {
        Some(path) if path.is_dir() => directory(&path),
        Some(path) => file(&path).map_err(|error| {
            let error = format!("{}: {error}", path.display());
            Failure::new(error, NO)
        }),
        None if args.target.is_missing() => Err(Failure::new(
            "nothing to verify: pass a backup, a data directory, or --config".to_owned(),
            EX_CONFIG,
        )),
        None => args.target.state_dir().and_then(|path| directory(&path)),
    };
    let print = |report: String| {
        crate::output::print_remedies(report + "\n", crate::wording::Runner::Binary);
        0
    };
    ask::exit("verify", report.map(print))
}

fn file(path: &Path) -> io::Result<String> {
    let mut input: Box<dyn Read> = if backup::is_standard_input(path)? {
        Box::new(io::stdin())
    } else {
        Box::new(File::open(path)?)
    };
    let mut first = Vec::new();
    let length = IMAGE_PREFIX.len() as u64;
    input.by_ref().take(length).read_to_end(&mut first)?;
    let input = BufReader::new(first.as_slice().chain(input));
    let content = if first == IMAGE_PREFIX {
        image(input).map(|()| "an application's state".to_owned())
    } else {
        backup::check(input)
            .map(|(keys, _)| format!("{keys} key{}", if keys == 1 { "" } else { "s" }))
    };
    Ok(format!("{}: intact backup of {}", path.display(), content?))
}

fn image(input: impl BufRead) -> io::Result<()> {
    raft_replica::check_image(input).map_err(|error| match error.kind() {
        ErrorKind::InvalidData => io::Error::other("the file is truncated or corrupt"),
        _ => error,
    })
}

fn directory(path: &Path) -> Result<String, Failure> {
    let dir = ReadOnlyDir::open(path).map_err(OpenError::Store);
    let rng = || Box::new(UnwrapErr(SysRng)) as _;
    match dir.and_then(|dir| member::verify(dir, Store::default(), rng)) {
        Ok(verified) => Ok(describe(path, &verified)),
        Err(OpenError::Store(StoreError::Locked(_))) => Err(Failure::new(
            format!("{}: the node is running: stop it first", path.display()),
            BUSY,
        )),
        Err(error) => Err(Failure::new(explain(error), NO)),
    }
}

/// The remedies of a start do not always apply.
fn explain(error: OpenError) -> String {
    match error {
        OpenError::Store(StoreError::Absent(path)) => format!(
            "{}: no such file: this is not a data directory, or its state is lost",
            path.display()
        ),
        OpenError::Store(StoreError::Io(path, action, error)) => {
            let remedy = match error.kind() {
                ErrorKind::PermissionDenied => "run this command as its owner, or as root",
                _ => file_system_remedy(&error).unwrap_or("check the path and the disk"),
            };
            format!("cannot {action} {}: {error}: {remedy}", path.display())
        }
        error => crate::member::explain(&StartError::from(error)),
    }
}

fn describe(path: &Path, verified: &Verified) -> String {
    let Verified {
        cluster,
        id,
        term,
        last,
        findings,
        ..
    } = verified;
    let mut lines = vec![format!(
        "node {id} of {cluster}, term {term}, last entry {} of term {}",
        last.index, last.term
    )];
    lines.extend(findings.iter().map(Finding::to_string));
    let has = |is_it: fn(&Finding) -> bool| findings.iter().any(is_it);
    let result = if has(|finding| matches!(finding, Finding::Damage(_))) {
        "damaged, but the node can start"
    } else if has(|finding| matches!(finding, Finding::StateDiscarded)) {
        "intact, but without a state"
    } else if has(|finding| matches!(finding, Finding::Rehearsal)) {
        "intact, but from a rehearsal"
    } else if has(|finding| matches!(finding, Finding::StateDiffers)) {
        "intact, but its state differs from that of other members"
    } else if has(|finding| matches!(finding, Finding::OtherStateMachine(_))) {
        "intact, but not for raft node or raft exec of this release"
    } else if has(|finding| matches!(finding, Finding::TornWrite(..))) {
        "intact, except for a torn write that a start repairs"
    } else if has(|finding| matches!(finding, Finding::NoDiskRecord(_))) {
        "intact, except for a missing file"
    } else if last.index.0 == 0 {
        "empty: this node has no entries"
    } else {
        "intact"
    };
    lines.push(format!("{}: {result}", path.display()));
    lines.join("\n")
}
