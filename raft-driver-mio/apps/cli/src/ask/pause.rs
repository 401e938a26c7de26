//! `raft pause` and `raft resume`.
//!
//! A persistent pause is an empty file in the data directory. These commands create and delete it
//! themselves, so that the node's event loop does not wait for the disk.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::Path;
use std::process::ExitCode;

use raft_driver_mio::control::{PAUSE_FILE, Request, client};
use raft_files::Owner;

use super::{Failure, NO, Target};

/// Prevent this node from becoming the leader
///
/// The node still votes. It stays paused until raft resume or, without --persist, until a restart.
/// If it is already the leader, it remains so (see raft step-down).
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Exit status:
  0   the node is paused
  1   it is paused, but --persist could not write to its data directory
  3   the node is not running
  78  --state-dir is missing, or the configuration file is invalid")]
pub(crate) struct PauseArgs {
    #[command(flatten)]
    target: Target,
    /// Stay paused after a restart or a reboot, until raft resume
    #[arg(long)]
    persist: bool,
}

/// Allow a paused node to become the leader again
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Exit status:
  0   the node is not paused
  1   it is not paused, but its data directory still records a pause
  3   the node is not running
  78  --state-dir is missing, or the configuration file is invalid")]
pub(crate) struct ResumeArgs {
    #[command(flatten)]
    target: Target,
}

pub(crate) fn pause(args: PauseArgs) -> ExitCode {
    let result = args.target.state_dir().and_then(|dir| {
        client::ask(&dir, &Request::Pause)?;
        if args.persist {
            record(&dir)
                .map_err(|error| failed(&dir, &error, "is paused only until it restarts"))?;
        }
        Ok(0)
    });
    super::exit("pause", result)
}

pub(crate) fn resume(args: ResumeArgs) -> ExitCode {
    let result = args.target.state_dir().and_then(|dir| {
        client::ask(&dir, &Request::Resume)?;
        forget(&dir)
            .map_err(|error| failed(&dir, &error, "will be paused again when it restarts"))?;
        Ok(0)
    });
    super::exit("resume", result)
}

fn record(dir: &Path) -> io::Result<()> {
    let path = dir.join(PAUSE_FILE);
    match File::create_new(&path) {
        Ok(file) => {
            Owner::of(&dir.join("state")).give(&path);
            file.sync_all()?;
        }
        Err(error) if error.kind() == ErrorKind::AlreadyExists && path.is_file() => {}
        Err(error) => return Err(error),
    }
    File::open(dir)?.sync_all()
}

fn forget(dir: &Path) -> io::Result<()> {
    let path = dir.join(PAUSE_FILE);
    // On a read-only mount, deleting fails even if there is no file.
    if !path.is_file() {
        return Ok(());
    }
    fs::remove_file(path)?;
    File::open(dir)?.sync_all()
}

fn failed(dir: &Path, error: &io::Error, consequence: &str) -> Failure {
    let text = format!(
        "{}: {error}: the node {consequence}: check that you can write to its data directory, and repeat the command",
        dir.join(PAUSE_FILE).display()
    );
    Failure::new(text, NO)
}
