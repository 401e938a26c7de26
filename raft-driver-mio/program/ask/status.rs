//! `raft status`: the state of a running node and of its peers.

use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use raft_core::NodeId;
use raft_driver_mio::control::Request;
use raft_driver_mio::control::client::{self, AskError};
use raft_driver_mio::duration;
use raft_driver_mio::{Cause, LogStatus, ProgramEnd, ProgramStatus, Status};

use super::{Failure, NO, NO_LEADER, Target, describe_flags, describe_leader};

/// How often the request to the peers is repeated, because datagrams can be lost.
const RESEND_INTERVAL: Duration = Duration::from_millis(100);
const PEERS_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Show the status of a running node
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Exit status:
  0   a leader is known, and this node can commit
  1   a leader is known, but this node cannot commit or is waiting to rejoin;
      with --all, also if a member does not respond or cannot accept entries
  2   no leader is known
  3   the node is not running, or did not respond within --timeout
  78  --state-dir is missing, or the configuration file is invalid

Examples:
  raft status --state-dir /var/lib/raft
  raft status --state-dir /var/lib/raft --json | jq .leader")]
pub(crate) struct Args {
    #[command(flatten)]
    target: Target,
    /// Also request the status of the other nodes
    #[arg(long)]
    all: bool,
    /// How long to wait for responses [default: 5s for this node, 1s for the others]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    timeout: Option<Duration>,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
}

/// The output of `--json`. It includes `ok`, like a response of the control socket, because scripts may test it.
#[derive(serde::Serialize)]
struct JsonOutput<'a> {
    #[serde(flatten)]
    status: &'a Status,
    ok: bool,
}

pub(crate) fn run(args: Args) -> ExitCode {
    super::exit("status", show(&args))
}

fn show(args: &Args) -> Result<u8, Failure> {
    let state_dir = args.target.state_dir()?;
    let status = if args.all {
        status_of_all(&state_dir, args.timeout)?
    } else {
        client::status_within(&state_dir, args.timeout.unwrap_or(client::TIMEOUT))?
    };
    let text = if args.json {
        let json = serde_json::to_string(&JsonOutput {
            status: &status,
            ok: true,
        });
        json.map_err(|_| AskError::Incomprehensible)? + "\n"
    } else {
        describe(&status, args.all)
    };
    crate::output::print(&text);
    Ok(exit_status(&status, args.all))
}

fn exit_status(status: &Status, all: bool) -> u8 {
    let members = status.log.iter().flat_map(|log| &log.members);
    let members: Vec<NodeId> = members.map(|member| member.id).collect();
    // --peer may still name a node that was replaced.
    let counts = |id| members.is_empty() || members.contains(&id);
    let silent = status
        .peers
        .iter()
        .any(|peer| peer.reported.is_none() && counts(peer.id));
    let is_unhealthy = status.log.as_ref().is_some_and(|log| {
        let has_trouble = !log.lost.is_empty() || log.members.iter().any(|it| it.trouble.is_some());
        log.cannot_commit.is_some() || log.waits_for.is_some() || all && has_trouble
    });
    match status.leader {
        None => NO_LEADER,
        Some(_) if is_unhealthy || all && silent => NO,
        Some(_) => 0,
    }
}

/// Returns the node's status once all its peers have reported, or after the timeout.
pub(super) fn status_of_all(
    state_dir: &Path,
    timeout: Option<Duration>,
) -> Result<Status, Failure> {
    let own_timeout = timeout.unwrap_or(client::TIMEOUT);
    let began = Instant::now();
    let mut requested: Option<Instant> = None;
    loop {
        if requested.is_none_or(|at| at.elapsed() >= RESEND_INTERVAL) {
            client::ask_within(state_dir, &Request::AskPeers, own_timeout)?;
            requested = Some(Instant::now());
        }
        // Measure before fetching the status, so that any report at most this old arrived after the command started.
        let waited = began.elapsed();
        let mut status = client::status_within(state_dir, own_timeout)?;
        for peer in &mut status.peers {
            let reported = peer.reported.take();
            peer.reported = reported.filter(|it| it.age_seconds <= waited.as_secs_f64());
        }
        let all = status.peers.iter().all(|peer| peer.reported.is_some());
        if all || waited >= timeout.unwrap_or(PEERS_TIMEOUT) {
            return Ok(status);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Formats one line for the node, and one each for its child process, its peers and its reasons for dropping datagrams.
fn describe(status: &Status, all: bool) -> String {
    let mut text = super::describe(status);
    if status.lease_remaining_seconds > 0.0 {
        text += &format!(", lease {:.3} s", status.lease_remaining_seconds);
    }
    text += &format!(", up {:.0} s\n", status.uptime_seconds);
    if let Some(program) = &status.program {
        text += &format!("  program: {}\n", describe_program(program));
    }
    if let Some(log) = &status.log {
        text += &format!("  log: {}\n", describe_log(log));
        let own = log.members.iter().find(|it| it.id == status.node_id);
        if own.is_some_and(|it| it.learner) {
            text += "  this node is a read replica\n";
        }
        if let Some(sentence) = &log.waits_for {
            text += &format!("  not ready: {sentence}\n");
        } else if let Some(own) = own
            && let (Some(false), Some(lag @ 1..)) = (own.caught_up, own.lacks)
        {
            text += &format!("  not ready: it lags {lag} entries behind the leader\n");
        }
        if let Some(cause) = log.cannot_commit {
            text += &format!("  cannot commit: {cause}: {}\n", cause.remedy());
        }
    }
    for peer in &status.peers {
        let report = match &peer.reported {
            _ if !all => String::new(),
            Some(reported) => describe_report(reported) + ", ",
            None => "no response, ".to_owned(),
        };
        let heard = match peer.last_received_seconds {
            Some(seconds) => format!("last seen {seconds:.3} s ago"),
            None => "not seen yet".to_owned(),
        };
        let member = status.log.as_ref().map(|log| describe_member(log, peer.id));
        let member = member.unwrap_or_default();
        text += &format!(
            "  node {} at {}: {report}{heard}{member}\n",
            peer.id, peer.name
        );
    }
    for (reason, count) in &status.dropped {
        text += &format!("  dropped {reason}: {count}\n");
    }
    text
}

fn describe_log(log: &LogStatus) -> String {
    if log.members.is_empty() && log.waits_for.is_some() {
        return "none yet".to_owned();
    }
    if log.members.is_empty() {
        return "none yet: run raft add on a member of the cluster".to_owned();
    }
    if log.removed {
        return "this node was removed from the cluster: stop it".to_owned();
    }
    let (last, commit) = (log.last, log.commit);
    let mut text = format!(
        "{commit} of {last} entries committed, {} kB",
        log.bytes.div_ceil(1000)
    );
    if !log.has_room {
        text += ", the disk is full: free some space";
    }
    if log.refused > 0 {
        text += &format!(", {} requests refused", log.refused);
    }
    text
}

fn describe_member(log: &LogStatus, id: NodeId) -> String {
    match log.members.iter().find(|member| member.id == id) {
        // A joining node does not know the membership yet.
        None if log.members.is_empty() => String::new(),
        None => ", not a member".to_owned(),
        Some(member) => {
            let role = match (member.votes, member.learner) {
                (true, _) => "",
                (false, true) => ", read replica",
                (false, false) => ", joining",
            };
            let lag = member.lacks.filter(|lag| *lag > 0);
            let lag = lag.map(|lag| format!(", lags by {lag} entries"));
            let behind = if member.caught_up == Some(false) {
                ", not caught up"
            } else {
                ""
            };
            let lost = log.lost.contains(&id).then_some(Cause::EntriesLost);
            let trouble = lost.or(member.trouble).map(|cause| format!(" ({cause})"));
            role.to_owned() + &lag.unwrap_or_default() + behind + &trouble.unwrap_or_default()
        }
    }
}

fn describe_program(program: &ProgramStatus) -> String {
    let seconds = program.since_seconds;
    let state = match program.pid {
        Some(pid) => format!("running for {seconds:.0} s, pid {pid}"),
        None => format!("not running for {seconds:.0} s"),
    };
    let last = match (program.last_end, program.last_status) {
        (None, _) => return state,
        (Some(ProgramEnd::Exited), Some(status)) => format!("exited with status {status}"),
        (Some(ProgramEnd::Exited), None) => "exited".to_owned(),
        (Some(ProgramEnd::Stopped), _) => "stopped".to_owned(),
        (Some(ProgramEnd::LeaseLost), _) => "killed, because the lease was lost".to_owned(),
        (Some(ProgramEnd::NotStarted), _) => "could not be started (see the log)".to_owned(),
    };
    format!("{state}; last run: {last}; restarts: {}", program.restarts)
}

fn describe_report(reported: &Status) -> String {
    let leader = if reported.active {
        format!("lease {:.3} s", reported.lease_remaining_seconds)
    } else {
        describe_leader(reported.leader, None)
    };
    let flags = describe_flags(&[
        (reported.paused, "paused"),
        (!reported.fit, "unfit"),
        (reported.witness, "witness"),
    ]);
    format!(
        "{}, term {}, {leader}{flags}, up {:.0} s, version {}",
        reported.role, reported.term, reported.uptime_seconds, reported.version
    )
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn text_and_exit_status_show_each_trouble() {
        let second =
            |trouble: Option<&str>| json!([{ "id": 2, "votes": true, "trouble": trouble }]);
        for (log, codes, words) in [
            (json!({ "members": second(None) }), [0, 0], "committed"),
            (
                json!({ "cannot_commit": "small_mtu" }),
                [NO, NO],
                "cannot commit: the MTU",
            ),
            (
                json!({ "cannot_commit": "of_a_later_release" }),
                [NO, NO],
                "cannot commit",
            ),
            (
                json!({ "waits_for": "node 2" }),
                [NO, NO],
                "not ready: node 2",
            ),
            (
                json!({ "members": [{ "id": 0, "votes": true, "lacks": 7, "caught_up": false }] }),
                [0, 0],
                "not ready: it lags 7 entries",
            ),
            (
                json!({ "members": [{ "id": 2, "votes": true, "lacks": 7, "caught_up": false }] }),
                [0, 0],
                "lags by 7 entries, not caught up",
            ),
            (
                json!({ "members": second(Some("disk_full")) }),
                [0, NO],
                "(a disk is full)",
            ),
            (
                json!({ "members": second(None), "lost": [2] }),
                [0, NO],
                "lost entries",
            ),
        ] {
            let mut status = Status::default();
            status.leader = Some(NodeId(1));
            status.log = from_value(log).unwrap();
            status.peers = from_value(json!([{ "id": 2, "name": "b:1" }])).unwrap();
            status.peers[0].reported = Some(Status::default());
            assert_eq!([false, true].map(|all| exit_status(&status, all)), codes);
            assert!(describe(&status, false).contains(words), "{words}");
        }
    }
}
