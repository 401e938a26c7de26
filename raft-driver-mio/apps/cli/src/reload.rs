//! `raft reload`.

use std::process::ExitCode;

use raft_driver_mio::control::Request;
use raft_driver_mio::control::client::{self, AskError};
use serde::Deserialize;

use crate::ask::{self, Failure, Target};

/// Reload a node's secrets and peer addresses, and print what changed
///
/// A node reloads its keys, password and certificate by itself, a few seconds after their files
/// change. This command does so at once, and also reads the addresses in the configuration file. If
/// a file is invalid, nothing changes.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Exit status:
  0   the node uses what its files now contain
  1   a file is invalid or cannot be reloaded, or a change needs a restart
  3   the node does not respond
  78  --state-dir is missing, or the configuration file is invalid

Example:
  raft reload --state-dir /var/lib/raft")]
pub(crate) struct Args {
    #[command(flatten)]
    target: Target,
}

#[derive(Deserialize)]
struct Report {
    changed: Vec<String>,
    in_use: Vec<String>,
}

pub(crate) fn run(args: Args) -> ExitCode {
    ask::exit("reload", reload(&args))
}

fn reload(args: &Args) -> Result<u8, Failure> {
    let response = client::ask(&args.target.state_dir()?, &Request::Reload)?;
    let report = Report::deserialize(response).map_err(|_| AskError::Incomprehensible)?;
    let summary = match &report.changed[..] {
        [] => "nothing changed: the node was up to date".to_owned(),
        changed => format!("changed: {}", changed.join(", ")),
    };
    for line in [summary].into_iter().chain(report.in_use) {
        crate::output::print(line + "\n");
    }
    Ok(0)
}
