//! `raft confirm-copy`.

use std::process::ExitCode;

use raft_driver_mio::control::{Request, client};

use super::Target;

/// Declare that this node's copied data directory is current
///
/// A node whose data directory was copied stays out of elections until it has heard from every
/// voter, or has caught up with a leader. This command ends that wait, also for later starts. It
/// changes no data, and has no effect on a node that does not wait.
///
/// Use it only if the original directory has not been used since it was copied, as after a move to
/// another disk. The node cannot check that, and an older copy could elect a leader that lacks
/// acknowledged writes.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Exit status:
  0   the node does not wait, or no longer does
  3   the node is not running
  78  --state-dir is missing, or the configuration file is invalid")]
pub(crate) struct Args {
    #[command(flatten)]
    target: Target,
}

pub(crate) fn run(args: Args) -> ExitCode {
    let result = args.target.state_dir().and_then(|dir| {
        client::ask(&dir, &Request::ConfirmCopy)?;
        Ok(0)
    });
    super::exit("confirm-copy", result)
}
