//! `raft watch` and `raft wait`: follow the state of a running node.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use raft_driver_mio::Status;
use raft_driver_mio::control::client::{self, AskError};
use raft_driver_mio::duration;

use super::changes::Changes;
use super::{Failure, TIMED_OUT, Target, UNREACHABLE, describe};
use crate::hold::Hold;
use crate::polling::Polling;
use crate::wording::Runner;

const NO_RESPONSE: &str = "the node has not responded";

/// When `raft wait` first says what it waits for, and the least time between two such reports.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// Print a node's status now and after each change
#[derive(Debug, clap::Args)]
#[command(after_help = "\
If the status changes faster than you read, intermediate lines are skipped, but
never the latest. A line may be out of date: run raft is-leader before you act.

Exit status:
  0   the output was closed
  3   the node is not running, or has stopped
  78  --state-dir is missing, or the configuration file is invalid

Example:
  raft watch --json --state-dir /var/lib/raft | jq --unbuffered .role")]
pub(crate) struct WatchArgs {
    #[command(flatten)]
    target: Target,
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
}

/// Wait until a node is the leader, knows a leader, or is ready
#[derive(Debug, clap::Args)]
#[command(
    group = clap::ArgGroup::new("condition").required(true),
    after_help = "\
The node does not have to be running yet. After five seconds, standard error
says what the command is waiting for.

Exit status:
  0    the condition is met
  78   --state-dir is missing, or the configuration file is invalid
  124  the condition was not met within --timeout

Example:
  raft wait --any --timeout 30s --state-dir /var/lib/raft"
)]
pub(crate) struct WaitArgs {
    #[command(flatten)]
    target: Target,
    /// Wait until this node may act as the leader (see raft is-leader)
    #[arg(long, group = "condition")]
    leader: bool,
    /// Wait until this node knows any leader
    #[arg(long, group = "condition")]
    any: bool,
    /// Wait until this node is a voter or a read replica, has caught up, and can commit
    #[arg(long, group = "condition")]
    ready: bool,
    /// How long to wait [default: no limit]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    timeout: Option<Duration>,
}

pub(crate) fn watch(args: WatchArgs) -> ExitCode {
    super::exit("watch", follow(&args))
}

fn follow(args: &WatchArgs) -> Result<u8, Failure> {
    let mut states = client::watch(&args.target.state_dir()?)?;
    let mut next = states.next(None)?;
    while let Some(change) = next {
        let line = if args.json {
            serde_json::to_string(&change).map_err(|_| AskError::Incomprehensible)?
        } else {
            describe(&change)
        };
        if !crate::output::print_remedies(line + "\n", Runner::of(&change)) {
            break;
        }
        let stopped = |_| Failure::new("the node has stopped".to_owned(), UNREACHABLE);
        next = states.next(None).map_err(stopped)?;
    }
    Ok(0)
}

pub(crate) fn wait(args: WaitArgs) -> ExitCode {
    args.target.exit("wait", wait_for(&args))
}

fn wait_for(args: &WaitArgs) -> Result<u8, Failure> {
    let state_dir = args.target.state_dir()?;
    let deadline = args
        .timeout
        .and_then(|timeout| Instant::now().checked_add(timeout));
    let holds = |change: &Status| {
        if args.ready {
            change.is_ready()
        } else {
            change.active || (args.any && change.leader.is_some())
        }
    };
    let left = || {
        deadline.map_or(Duration::MAX, |at| {
            at.saturating_duration_since(Instant::now())
        })
    };
    let mut latest = None;
    let mut reported = None;
    let polling = Polling::begin();
    let mut next_report = Instant::now() + REPORT_INTERVAL;
    loop {
        let mut states = Changes::of(&state_dir, left().min(client::TIMEOUT));
        let until = deadline.map_or(next_report, |at| at.min(next_report));
        // Follow the node until it stops, a report is due, or the timeout expires.
        loop {
            match states.as_mut().map(|states| states.next(Some(until))) {
                Ok(Ok(Some(change))) if holds(&change) => return Ok(0),
                Ok(Ok(Some(change))) => {
                    latest = Some(
                        describe(&change)
                            + &obstacle(&change, args)
                                .map_or(String::new(), |obstacle| format!("; {obstacle}")),
                    );
                    // A watch does not report log progress, so poll by reconnecting.
                    if args.ready {
                        break;
                    }
                }
                Ok(Ok(None)) => break,
                // The last attempt may have had no time left for a response.
                Ok(Err(_)) | Err(_) if left().is_zero() && latest.is_some() => break,
                Ok(Err(error)) => {
                    latest = Some(error.to_string());
                    break;
                }
                Err(error) => {
                    latest = Some(error.to_string());
                    break;
                }
            }
        }
        if left().is_zero() {
            let latest = latest.as_deref().unwrap_or(NO_RESPONSE);
            return Err(Failure::new(format!("timeout: {latest}"), TIMED_OUT));
        }
        if next_report <= Instant::now() {
            next_report = Instant::now() + REPORT_INTERVAL;
            let state = latest.as_deref().unwrap_or(NO_RESPONSE);
            if reported.replace(state.to_owned()).as_deref() != Some(state) {
                let report = format!("waiting for {}: {state}", args.goal());
                args.target.print_error("wait", report);
            }
        }
        std::thread::sleep(left().min(polling.pause()));
    }
}

impl WaitArgs {
    fn goal(&self) -> &'static str {
        match (self.ready, self.any) {
            (true, _) => "the node to be ready",
            (false, true) => "a leader",
            (false, false) => "the node to be the active leader",
        }
    }
}

/// What the node itself is waiting for, if it knows that.
fn obstacle(status: &Status, args: &WaitArgs) -> Option<String> {
    let log = status.log.as_ref()?;
    let cause = log
        .cannot_commit
        .map(|cause| format!("{cause}: {}", log.remedy(cause, status.tcp)));
    let removed = log
        .removed
        .then(|| "it was removed from the cluster".to_owned());
    let own = log
        .members
        .iter()
        .find(|member| member.id == status.node_id);
    let lag = own
        .and_then(|status| status.lacks)
        .filter(|lag| *lag > 0 && args.ready);
    let silent = (2 * status.voters_reachable <= status.voters && status.voters > 0).then(|| {
        format!(
            "it reaches only {} of {} voters (see raft members)",
            status.voters_reachable, status.voters
        )
    });
    let lag = lag.map(|lag| format!("it lags by {lag} entries"));
    let hold = Hold::of_program(status)
        .filter(|_| args.leader)
        .map(Hold::explain);
    log.waits_for
        .clone()
        .or(removed)
        .or(cause)
        .or(silent)
        .or(lag)
        .or(hold)
}
