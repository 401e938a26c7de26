//! `raft compare`.

use std::process::ExitCode;
use std::time::Duration;

use raft_driver_mio::NodeId;
use raft_driver_mio::control::Request;
use raft_driver_mio::control::client::{self, AskError};
use raft_driver_mio::duration;
use raft_driver_mio::raft_replica::member::verdict;
use raft_driver_mio::status::{Compared, Comparison};
use serde::Deserialize;

use super::{Failure, NO, TIMED_OUT, Target};
use crate::wording::Runner;

/// Exit status: no difference was found, but not all members were compared.
const INCOMPLETE: u8 = 2;

/// Compare the states of all members, and name those that differ
///
/// Each member hashes its state after the same log entry, and writes pause only while an
/// application's state is cloned for that. A member that differs from the majority refuses its
/// clients, until a comparison finds it equal again. You can run this command on any member.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Exit status:
  0    all members are equal
  1    members differ
  2    no difference was found, but not all members could be compared
  3    the node is not running
  78   --state-dir is missing, or the configuration file is invalid
  124  the timeout has passed

Example:
  raft compare --state-dir /var/lib/raft")]
pub(crate) struct Args {
    #[command(flatten)]
    target: Target,
    /// Print one JSON object: index, and members with id, result, version, fingerprint
    #[arg(long)]
    json: bool,
    /// How long to wait for the result. The comparison continues after a timeout
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, default_value = "10m")]
    timeout: Duration,
}

pub(crate) fn run(args: Args) -> ExitCode {
    args.target.exit("compare", compare(&args))
}

fn compare(args: &Args) -> Result<u8, Failure> {
    let dir = args.target.state_dir()?;
    // This tells a node that hangs from a comparison that takes long.
    let runner = Runner::of(&client::status(&dir)?);
    let response = client::ask_within(&dir, &Request::Compare, args.timeout).map_err(explain)?;
    let comparison =
        Comparison::deserialize(&response["comparison"]).map_err(|_| AskError::Incomprehensible)?;
    let text = if args.json {
        format!("{}\n", response["comparison"])
    } else {
        let reported = client::status(&dir)?.log.unwrap_or_default().differing;
        describe(&comparison) + &doubts(&comparison, &reported)
    };
    crate::output::print_remedies(text, runner);
    Ok(match comparison.differing()[..] {
        [_, ..] => NO,
        [] if comparison.is_equal() => 0,
        [] => INCOMPLETE,
    })
}

fn explain(error: AskError) -> Failure {
    match error {
        AskError::Refused(error) => Failure::new(error, INCOMPLETE),
        AskError::Silent { .. } => {
            let error = "the comparison has not finished: check the cluster with raft members, or pass a longer --timeout";
            Failure::new(error.to_owned(), TIMED_OUT)
        }
        error => error.into(),
    }
}

/// A state that has spread from an outvoted member looks like that of a majority, so the member
/// that differs may be the last correct one.
fn doubts(comparison: &Comparison, reported: &[NodeId]) -> String {
    let doubtful = comparison
        .members
        .iter()
        .filter(|member| member.result == Compared::Equal && reported.contains(&member.id))
        .filter(|_| !comparison.differing().is_empty());
    let line = |id| {
        format!(
            "warning: node {id} is still reported as differing, and may have a copy of a wrong state: check the data before you replace any member\n"
        )
    };
    doubtful.map(|member| line(member.id)).collect()
}

fn describe(comparison: &Comparison) -> String {
    let mut lines = Vec::new();
    for member in &comparison.members {
        let details = member.version.zip(member.fingerprint);
        let details =
            details.map(|(version, hash)| format!(" (version {version}, fingerprint {hash:016x})"));
        let details = details.unwrap_or_default();
        lines.push(format!("node {}: {}{details}\n", member.id, member.result));
    }
    let summary = match &comparison.differing()[..] {
        [] if comparison.is_equal() => "all members are equal".to_owned(),
        [] => {
            "no difference was found, but not all members were compared with each other".to_owned()
        }
        ids => verdict::describe_differing(ids),
    };
    format!(
        "{}after entry {}, {summary}\n",
        lines.concat(),
        comparison.index
    )
}
