//! The options of `raft demo`.

/// Repeatedly kill the leader of a local cluster while a client increments a counter
///
/// Starts three member processes on this machine. Shows that no increment is lost, and how long
/// each failover takes. All processes and files are removed afterwards.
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
    /// Run as a member, given its directory, its id and the ports of all members
    #[arg(hide = true)]
    pub(super) member: Vec<String>,
}
