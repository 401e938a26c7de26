//! The options of `raft demo`.

use std::time::Duration;

use raft_driver_mio::duration;

/// Repeatedly kill the leader of a local cluster while a client increments a counter
///
/// Starts three member processes on this machine. Shows that no increment is lost, and how long each failover takes. All processes and
/// files are removed afterwards.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Exit status:
  0      success
  1      an increment was lost, or a member failed
  2      invalid command line
  128+N  interrupted by signal N")]
pub(crate) struct Args {
    /// Kill the leader this many times
    #[arg(long, value_name = "N", default_value_t = 3)]
    pub(super) kills: u16,
    /// Number of members
    #[arg(long, hide = true, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=9))]
    pub(super) nodes: u8,
    /// As for raft node
    #[arg(long, hide = true, default_value = "50ms", value_parser = duration::parse)]
    pub(super) heartbeat: Duration,
    /// As for raft node
    #[arg(long, hide = true, default_value = "500ms", value_parser = duration::parse)]
    pub(super) election_timeout: Duration,
    /// Print lines, which is the default
    #[arg(long, hide = true)]
    pub(super) plain: bool,
    /// Print one JSON object at the end, and the lines on standard error
    #[arg(long, hide = true)]
    pub(super) json: bool,
    /// Run as a member, given its directory, its id and the ports of all members
    #[arg(hide = true)]
    pub(super) member: Vec<String>,
}
