//! `raft leader` and `raft is-leader`.

use std::process::ExitCode;
use std::time::Duration;

use raft_driver_mio::control::client;
use raft_driver_mio::duration;
use serde_json::json;

use super::{Failure, NO, NO_LEADER, Target, describe_leader};

/// Print the id and address of the leader
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Exit status:
  0   a leader is known
  2   no leader is known
  3   the node is not running, or did not respond within --timeout
  78  --state-dir is missing, or the configuration file is invalid

The result may already be out of date. To decide whether a node may act as the
leader, run raft is-leader on that node.

Example:
  raft leader --state-dir /var/lib/raft")]
pub(crate) struct LeaderArgs {
    #[command(flatten)]
    target: Target,
    /// How long to wait for the node's response
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, default_value = "5s")]
    timeout: Duration,
    /// Print one JSON object: id, address, term
    #[arg(long)]
    json: bool,
}

/// Check whether this node may act as the leader
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Exit status:
  0   yes: it is the leader, holds the lease, and the previous leader's work has
      stopped (see --kill-delay in raft help node). With raft exec, the child
      process must also be running. With --on-follower, --on-leader must have
      started more recently than --on-follower
  1   no
  2   no, and no leader is known
  3   the node is not running, or did not respond within --timeout
  78  --state-dir is missing, or the configuration file is invalid

On success, the output includes the term. The lease may expire right after this
check, so send the term with every write, and have the receiver reject lower
terms (see raft fence).

Example:
  raft is-leader --state-dir /var/lib/raft

This cannot select the host for a scheduled job, because the leader may change
between two hosts' checks. To run a job at most once, claim a key on all hosts:
  raft kv set --if-absent --ttl 7d report:$(date -u +%F) x && run-the-report")]
pub(crate) struct IsLeaderArgs {
    #[command(flatten)]
    target: Target,
    /// How long to wait for the node's response
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, default_value = "5s")]
    timeout: Duration,
    /// Print only errors
    #[arg(short, long)]
    quiet: bool,
}

pub(crate) fn leader(args: LeaderArgs) -> ExitCode {
    super::exit("leader", show(&args))
}

fn show(args: &LeaderArgs) -> Result<u8, Failure> {
    let status = client::status_within(&args.target.state_dir()?, args.timeout)?;
    let Some(leader) = status.leader else {
        return Err(Failure::new("no leader is known".to_owned(), NO_LEADER));
    };
    let text = match status.leader_address {
        address if args.json => {
            json!({ "id": leader, "address": address, "term": status.term }).to_string()
        }
        Some(address) => format!("{leader} {address}"),
        None => leader.to_string(),
    };
    crate::output::print(text + "\n");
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
            _ if status.lease_remaining_seconds == 0.0 => "it does not hold the lease",
            Some(_) => "its child process is being stopped, or is not running (see raft status)",
            None if status.embedded => "earlier work may still be running (Settings::kill_delay)",
            None => "earlier work may still be running (--kill-delay, --on-follower)",
        };
        (format!("no: this node is the leader, but {why}"), NO)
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
        crate::output::print(text + "\n");
    }
    Ok(code)
}
