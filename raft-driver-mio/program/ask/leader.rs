//! `raft leader` and `raft is-leader`.

use std::process::ExitCode;
use std::time::Duration;

use raft_driver_mio::control::client;
use raft_driver_mio::duration;
use serde_json::json;

use super::{Failure, NO, NO_LEADER, Target, describe_leader};

/// Print the number and the address of the leader
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Exit status:
  0   a leader is known
  2   no leader is known
  3   the node does not run, or does not answer within --timeout
  78  no state directory is named, or the configuration file is wrong

The answer may be out of date. Before it acts, the leader should ask itself
(raft is-leader).

Example:
  raft leader --state-dir /var/lib/raft")]
pub(crate) struct LeaderArgs {
    #[command(flatten)]
    target: Target,
    /// Wait no longer than this for the answer
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, default_value = "5s")]
    timeout: Duration,
    /// Print one JSON object: id, address, term
    #[arg(long)]
    json: bool,
}

/// Tell whether this node leads and may act as the leader
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Exit status:
  0   yes: it leads with a lease, and the work of the previous leader has ended
      (see --kill-delay of raft node). With raft exec, also the program runs.
      With --on-follower, --on-leader has started and --on-follower has not
  1   no
  2   no, and no leader is known
  3   the node does not run, or does not answer within --timeout
  78  no state directory is named, or the configuration file is wrong

The output is the term of the leader. The lease may end right after the answer:
pass the term on with everything that you write, and let the receiver refuse a
lower term (see raft fence).

Example:
  raft is-leader -q --state-dir /var/lib/raft && run-the-report")]
pub(crate) struct IsLeaderArgs {
    #[command(flatten)]
    target: Target,
    /// Wait no longer than this for the answer
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, default_value = "5s")]
    timeout: Duration,
    /// Print nothing but errors
    #[arg(short, long)]
    quiet: bool,
}

pub(crate) fn leader(args: LeaderArgs) -> ExitCode {
    super::exit("leader", show(&args))
}

fn show(args: &LeaderArgs) -> Result<u8, Failure> {
    let status = client::status_within(&args.target.state_dir()?, args.timeout)?;
    let Some(leader) = status.leader else {
        return Err(Failure("no leader is known".to_owned(), NO_LEADER));
    };
    let text = match status.leader_address {
        address if args.json => {
            json!({ "id": leader, "address": address, "term": status.term }).to_string()
        }
        Some(address) => format!("{leader} {address}"),
        None => leader.to_string(),
    };
    crate::output::print(&(text + "\n"));
    Ok(0)
}

pub(crate) fn is_leader(args: IsLeaderArgs) -> ExitCode {
    super::exit("is-leader", test(&args))
}

fn test(args: &IsLeaderArgs) -> Result<u8, Failure> {
    let status = client::status_within(&args.target.state_dir()?, args.timeout)?;
    let (text, code) = if status.active {
        (format!("yes: term {}", status.term), 0)
    } else if status.leader == Some(status.node_id) {
        let why = match &status.program {
            _ if status.lease_remaining_seconds == 0.0 => "it has no lease now",
            Some(_) => "its program does not run now (see raft status)",
            None => "earlier work may still run (--kill-delay, --on-follower)",
        };
        (format!("no: this node leads, but {why}"), NO)
    } else {
        let code = if status.leader.is_some() {
            NO
        } else {
            NO_LEADER
        };
        let leader = describe_leader(status.leader, status.leader_address);
        (format!("no: {leader}"), code)
    };
    if !args.quiet {
        crate::output::print(&(text + "\n"));
    }
    Ok(code)
}
