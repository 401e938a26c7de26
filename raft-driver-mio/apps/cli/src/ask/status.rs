//! `raft status`: the state of a running node and of its peers.

use std::process::ExitCode;
use std::time::Duration;

use raft_core::NodeId;
use raft_driver_mio::Status;
use raft_driver_mio::control::client::{self, AskError};
use raft_driver_mio::duration;
use raft_driver_mio::raft_replica::member::verdict;
use raft_driver_mio::status::{
    Carrier, Cause, Condition, HealthState, LogStatus, PeerStatus, ProgramEnd, ProgramHealth,
    ProgramStatus,
};

use super::survey::Survey;
use super::{Failure, NO, NO_LEADER, Target, overview};
use crate::hold::Hold;
use crate::wording::Runner;

/// The reasons for which healthy clusters drop datagrams too, for example during a restart or a
/// membership change. Only JSON shows them.
const NORMAL_DROPS: [&str; 17] = [
    "busy",
    "connection_evicted",
    "isolated",
    "message_stale",
    "message_unknown_sender",
    "other_disk",
    "unchecked_process",
    "other_identity",
    "send_too_long",
    "send_unreachable",
    "send_would_block",
    "stale",
    "stale_elsewhere",
    "stream_refused",
    "stream_unknown",
    "unknown_peer",
    "unresolved",
];

/// The conditions that other lines of the output describe in detail.
const DETAILED: [Condition; 13] = [
    Condition::WrongState,
    Condition::DiskFull,
    Condition::CannotExport,
    Condition::Restoring,
    Condition::MisplacedRehearsal,
    Condition::CannotCommit,
    Condition::Waiting,
    Condition::DirectoryCopied,
    Condition::Removed,
    Condition::VotersUnreachable,
    Condition::StatesDiffer,
    Condition::SlowLinks,
    Condition::JoinRefused,
];

/// Show the status of a running node, or of the whole cluster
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
  raft status --state-dir /var/lib/raft --all
  raft status --state-dir /var/lib/raft --json | jq .leader")]
pub(crate) struct Args {
    #[command(flatten)]
    target: Target,
    /// Also request the status of the other nodes, and print the table and the verdict of raft
    /// members
    #[arg(long)]
    all: bool,
    /// How long to wait for responses [default: 5s for this node, 1s for the others]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    timeout: Option<Duration>,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
}

const CHECK_TCP: &str =
    "check that each node accepts TCP at the address that the others have for it";

/// The output of `--json`. It includes `ok`, like a response of the control socket, because scripts
/// may test it.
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
    let (status, others) = if args.all {
        let survey = Survey::take(&state_dir, args.timeout)?;
        let others = describe_strangers(&survey) + "\n" + &overview::of(&survey);
        (survey.status, others)
    } else {
        let status = client::status_within(&state_dir, args.timeout.unwrap_or(client::TIMEOUT))?;
        let others = describe_peers(&status);
        (status, others)
    };
    let text = if args.json {
        let json = serde_json::to_string(&JsonOutput {
            status: &status,
            ok: true,
        });
        json.map_err(|_| AskError::Incomprehensible)? + "\n"
    } else {
        describe(&status) + &others
    };
    crate::output::print_remedies(text, Runner::of(&status));
    Ok(exit_status(&status, args.all))
}

fn exit_status(status: &Status, all: bool) -> u8 {
    let members = status.log.iter().flat_map(|log| &log.members);
    let members: Vec<NodeId> = members.map(|member| member.id).collect();
    // --peer may name a node that has not been added yet.
    let counts = |id| members.is_empty() || members.contains(&id);
    let silent = status
        .peers
        .iter()
        .any(|peer| peer.reported.is_none() && counts(peer.id));
    let is_unhealthy = status.log.as_ref().is_some_and(|log| {
        let has_trouble = !log.lost.is_empty()
            || !log.excluded.is_empty()
            || log.members.iter().any(|status| status.trouble.is_some());
        log.cannot_commit.is_some() || log.waits_for.is_some() || all && has_trouble
    });
    match status.leader {
        None => NO_LEADER,
        Some(_) if is_unhealthy || all && silent => NO,
        Some(_) => 0,
    }
}

/// Formats one line for the node, and one each for its child process, its log and its problems.
fn describe(status: &Status) -> String {
    let mut text = super::describe(status);
    if status.lease_remaining_seconds > 0.0 {
        text += &format!(", lease {:.3} s", status.lease_remaining_seconds);
    }
    text += &format!(", up {:.0} s\n", status.uptime_seconds);
    if let Some(program) = &status.program {
        text += &format!("  program: {}\n", describe_program(program));
    }
    if let Some(hold) = Hold::of_program(status) {
        text += &format!("  {}\n", hold.explain());
    }
    if let Some(health) = &status.program_health {
        text += &format!("  health check: {}\n", describe_health(health));
    }
    if let Some(log) = &status.log {
        text += &describe_replication(status, log);
    }
    if let Some(seconds) = status.needed_election_timeout_seconds {
        text += &format!("  {}\n", verdict::describe_slow_links(seconds));
    }
    for condition in status
        .conditions
        .iter()
        .filter(|condition| !DETAILED.contains(condition))
    {
        text += &format!("  this node {condition}\n");
    }
    let dropped = status.dropped.iter();
    for (reason, count) in dropped.filter(|(reason, _)| !NORMAL_DROPS.contains(&reason.as_str())) {
        text += &format!("  dropped {reason}: {count} since the start (see the log)\n");
    }
    text
}

/// Formats one line for the log, and one for each of its problems.
fn describe_replication(status: &Status, log: &LogStatus) -> String {
    let mut text = format!("  log: {}\n", describe_log(log));
    if let Some(sentence) = overview::describe_versions(log) {
        text += &format!("  {sentence}\n");
    }
    if log.rehearsal {
        text += "  this cluster is a rehearsal, which was made from a copy\n";
    }
    let own = log
        .members
        .iter()
        .find(|member| member.id == status.node_id);
    if own.is_some_and(|member| member.learner) {
        text += "  this node is a read replica\n";
    }
    if let Some(sentence) = &log.waits_for {
        text += &format!("  not ready: {sentence}\n");
    } else if status.conditions.contains(&Condition::WrongState) {
        text += &format!("  not ready: it {}\n", Condition::WrongState);
    } else if let Some(own) = own
        && let (Some(false), Some(lag @ 1..)) = (own.caught_up, own.lacks)
    {
        text += &format!("  not ready: it lags {lag} entries behind the leader\n");
    }
    if let Some(cause) = log.cannot_commit {
        text += &format!(
            "  cannot commit: {cause}: {}\n",
            log.remedy(cause, status.tcp)
        );
    }
    if !log.differing.is_empty() {
        let sentence = verdict::describe_differing(&log.differing);
        text += &format!("  {sentence} (see raft compare)\n");
    }
    for id in &log.unreachable {
        let remedy = if status.tcp {
            CHECK_TCP
        } else {
            "allow UDP between all voters, or use Settings::tcp"
        };
        text += &format!("  this node does not hear node {id}: {remedy}\n");
    }
    if let Some(sentence) = &log.cannot_export {
        text += &format!("  cannot export its database: {sentence}\n");
    }
    text
}

fn describe_peers(status: &Status) -> String {
    let describe = |peer: &PeerStatus| {
        let heard = match peer.last_received_seconds {
            Some(seconds) => format!("last seen {seconds:.3} s ago"),
            None => "not seen yet".to_owned(),
        };
        let member = status.log.as_ref().map(|log| describe_member(log, peer.id));
        let member = member.unwrap_or_default();
        let carrier = match peer.carrier {
            Carrier::Tcp => ", over TCP",
            _ => "",
        };
        format!(
            "  node {} at {}: {heard}{carrier}{member}\n",
            peer.id, peer.name
        )
    };
    let refusals = status.log.iter().flat_map(|log| &log.refused_joins);
    let refusals = refusals.map(|sentence| format!("  {sentence}\n"));
    let is_unheard = |peer: &PeerStatus| peer.last_received_seconds.is_none();
    let hint = (!status.peers.is_empty() && status.peers.iter().all(is_unheard)).then(|| {
        let remedy = if status.tcp {
            CHECK_TCP
        } else {
            "allow UDP between the nodes or use Settings::tcp on all"
        };
        format!("  no peer is heard: start them, and {remedy}\n")
    });
    status
        .peers
        .iter()
        .map(describe)
        .chain(refusals)
        .chain(hint)
        .collect()
}

/// The peers that the table leaves out, such as a node in --peer that has not been added yet.
fn describe_strangers(survey: &Survey) -> String {
    let peers = survey.status.peers.iter();
    let findings = survey.findings();
    let strangers = peers.filter(|peer| findings.ids().all(|id| id != peer.id));
    let describe =
        |peer: &PeerStatus| format!("  node {} at {}: not a member\n", peer.id, peer.name);
    strangers.map(describe).collect()
}

fn describe_log(log: &LogStatus) -> String {
    if log.members.is_empty() && log.waits_for.is_some() {
        return "none yet".to_owned();
    }
    if log.members.is_empty() {
        return "none yet: run raft add on a member of the cluster".to_owned();
    }
    if log.removed {
        return "this node was removed from the cluster: stop it, or run raft add on a member"
            .to_owned();
    }
    let last = log.last;
    let commit = log.commit;
    let mut text = format!(
        "{commit} of {last} entries committed, {} kB",
        log.bytes.div_ceil(1000)
    );
    if !log.has_room {
        text += ", the disk is full: free some space";
    }
    if log.refused > 0 {
        text += &format!(", {} requests refused since the start", log.refused);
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
            // Some entries are always in flight.
            let is_notable = |lag: &u64| *lag > 0 && member.caught_up != Some(true);
            let lag = member.lacks.filter(is_notable);
            let lag = lag.map(|lag| format!(", lags by {lag} entries"));
            let behind = if member.caught_up == Some(false) {
                ", not caught up"
            } else {
                ""
            };
            let lost = log.lost.contains(&id).then_some(Cause::EntriesLost);
            let excluded = log
                .excluded
                .contains(&id)
                .then(|| format!(", {}", verdict::HealthProblem::Excluded));
            let trouble = lost
                .or(member.trouble)
                .map(|cause| format!(" ({cause})"))
                .or(excluded);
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

fn describe_health(health: &ProgramHealth) -> String {
    let state = match health.state {
        HealthState::Starting => "starting",
        HealthState::Healthy => "healthy",
        HealthState::Unhealthy => "the last run was unhealthy",
        _ => "idle",
    };
    match (&health.last_error, health.consecutive_failures) {
        (None, _) => state.to_owned(),
        (Some(error), 0) => format!("{state}; {error}"),
        (Some(error), count) => format!("{state}; {error}; consecutive failures: {count}"),
    }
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
                json!({ "refused_joins": ["node 6 cannot join"] }),
                [0, 0],
                "node 6 cannot join",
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
                json!({ "members": second(None), "excluded": [2] }),
                [0, NO],
                "has no usable data",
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
            let text = describe(&status) + &describe_peers(&status);
            assert!(text.contains(words), "{words}");
        }
    }

    #[test]
    fn tcp_is_advised_only_while_it_is_off() {
        let mut status = Status::default();
        status.log =
            from_value(json!({ "cannot_commit": "no_stream", "unreachable": [2] })).unwrap();
        status.peers = from_value(json!([{ "id": 2, "name": "b:1" }])).unwrap();
        for (tcp, count) in [(false, 3), (true, 0)] {
            status.tcp = tcp;
            let text = describe(&status) + &describe_peers(&status);
            assert_eq!(text.matches("tcp").count(), count, "{text}");
        }
    }

    #[test]
    fn normal_counters_are_not_shown() {
        let mut status = Status::default();
        let member = json!({ "id": 2, "votes": true, "lacks": 900, "caught_up": true });
        status.log = from_value(json!({ "members": [member], "has_room": true })).unwrap();
        status.peers = from_value(json!([{ "id": 2, "name": "b:1" }])).unwrap();
        status.dropped = from_value(json!({ "stale": 900, "unknown_key": 3 })).unwrap();
        let text = describe(&status) + &describe_peers(&status);
        assert!(!text.contains("900"), "{text}");
        assert!(text.contains("dropped unknown_key: 3"), "{text}");
    }
}
