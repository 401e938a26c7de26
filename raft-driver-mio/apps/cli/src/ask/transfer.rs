//! `raft transfer` and `raft step-down`.

use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use raft_core::state::RoleKind;
use raft_core::{NodeId, Term};
use raft_driver_mio::control::Request;
use raft_driver_mio::control::client::{self, AskError};
use raft_driver_mio::duration;
use raft_driver_mio::input::parse_id;
use raft_driver_mio::raft_replica::member::verdict;
use serde_json::Value;

use super::changes::Changes;
use super::survey::Survey;
use super::{Failure, NO, TIMED_OUT, Target};

/// Transfer leadership from this node to another
///
/// Waits until the other node is the leader. Under raft exec, the child process is stopped first,
/// and the new leader starts its own immediately.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Exit status:
  0    another node is the leader; if ID is given, that node
  1    rejected: this node is not the leader, or no other node can take over
       failed: this node was re-elected, or a node other than ID won
  3    the node is not running
  78   --state-dir is missing, or the configuration file is invalid
  124  there is no new leader after --timeout; the transfer continues

Example:
  raft transfer 2 --state-dir /var/lib/raft")]
pub(crate) struct TransferArgs {
    /// Id of the next leader [default: the healthiest voter]
    #[arg(value_name = "ID", value_parser = parse_id)]
    id: Option<u64>,
    #[command(flatten)]
    target: Target,
    /// How long to wait for the new leader
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, default_value = "30s")]
    timeout: Duration,
}

/// Make this node give up leadership
///
/// Waits until this node has stepped down. Under raft exec, the child process is stopped first.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Exit status:
  0    this node has stepped down
  1    rejected: this node is not the leader, or no other node can take over
       failed: this node was re-elected
  3    the node is not running
  78   --state-dir is missing, or the configuration file is invalid
  124  this node is still the leader after --timeout, because its child process
       has not stopped yet

Example, before maintenance on a host:
  export RAFT_STATE_DIR=/var/lib/raft
  raft pause --persist && raft step-down")]
pub(crate) struct StepDownArgs {
    #[command(flatten)]
    target: Target,
    /// How long to wait for the node to step down
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, default_value = "30s")]
    timeout: Duration,
}

pub(crate) fn transfer(args: TransferArgs) -> ExitCode {
    let to = args.id.map(NodeId);
    let result = args.target.state_dir().and_then(|dir| {
        if let Some((leader, term)) = request_transfer(&dir, to, args.timeout, true)? {
            crate::output::print(format!("node {leader} leads in term {term}\n"));
        }
        Ok(0)
    });
    super::exit("transfer", result)
}

pub(crate) fn step_down(args: StepDownArgs) -> ExitCode {
    let result = args.target.state_dir().and_then(|dir| {
        request_transfer(&dir, None, args.timeout, false)?;
        Ok(0)
    });
    super::exit("step-down", result)
}

/// Requests a transfer, and waits until this node has stepped down or, with `await_successor`,
/// until another node is leader. Returns the new leader and its term, if they are known.
fn request_transfer(
    state_dir: &Path,
    to: Option<NodeId>,
    timeout: Duration,
    await_successor: bool,
) -> Result<Option<(NodeId, Term)>, Failure> {
    // The leader learns of a pause only with its next heartbeat. Until then, it would stop its work
    // for a successor that refuses.
    if client::status(state_dir)?.role == RoleKind::Leader {
        let paused = paused_successors(&Survey::take(state_dir, None)?.findings(), to);
        if !paused.is_empty() {
            return Err(Failure::new(refusal(&paused, to), NO));
        }
    }
    let deadline = Instant::now().checked_add(timeout);
    // Subscribe before sending the request, so that no change is missed.
    let mut states = Changes::of(state_dir, client::TIMEOUT)?;
    states.next(deadline)?;
    let response = client::ask(state_dir, &Request::Transfer { to })?;
    let term = response.get("term").and_then(Value::as_u64);
    let term = Term(term.ok_or(AskError::Incomprehensible)?);
    let failed = |error| Err(Failure::new(error, NO));
    let mut stopping = false;
    while let Some(change) = states.next(deadline)? {
        let me = change.node_id;
        let now = change.term;
        let lost = change.lost.as_ref().is_some_and(|lost| lost.term == term);
        if now < term {
            // This status predates the request.
        } else if now == term && change.role == RoleKind::Leader && !lost {
            if stopping && !change.handing_over {
                return failed(format!(
                    "node {me} is still the leader in term {term}: no other node can take over now"
                ));
            }
            stopping = change.handing_over;
        } else {
            match (change.leader.filter(|_| now > term), to) {
                (Some(leader), _) if leader == me => {
                    return failed(format!("node {me} was re-elected in term {now}"));
                }
                (Some(leader), Some(to)) if leader != to => {
                    return failed(format!(
                        "node {leader} was elected in term {now}, not node {to}"
                    ));
                }
                (Some(leader), _) => return Ok(Some((leader, now))),
                (None, _) if await_successor => {}
                (None, _) => return Ok(None),
            }
        }
    }
    let error = "timeout: the leadership transfer has not completed yet";
    Err(Failure::new(error.to_owned(), TIMED_OUT))
}

/// The paused voters among the possible successors, unless another of those has reported that it
/// may lead.
fn paused_successors(survey: &verdict::Survey<'_>, to: Option<NodeId>) -> Vec<NodeId> {
    let is_candidate = |id: &NodeId| {
        let votes = survey.member(*id).is_none_or(|status| status.votes);
        votes && *id != survey.node && to.is_none_or(|to| to == *id)
    };
    let candidates = survey.ids().filter(is_candidate);
    let reports = Vec::from_iter(candidates.filter_map(|id| Some((id, survey.report(id)?))));
    if reports.iter().any(|(_, report)| report.may_lead) {
        return Vec::new();
    }
    let paused = reports
        .iter()
        .filter(|(_, report)| report.paused && !report.witness);
    paused.map(|(id, _)| *id).collect()
}

fn refusal(paused: &[NodeId], to: Option<NodeId>) -> String {
    let ids = Vec::from_iter(paused.iter().map(NodeId::to_string)).join(", ");
    match (to, paused) {
        (Some(_), _) => format!(
            "node {ids} would not campaign, because it is paused: run raft resume there, or name another voter"
        ),
        (None, [_]) => {
            format!("no other node can take over, and node {ids} is paused: run raft resume there")
        }
        (None, _) => format!(
            "no other node can take over, and nodes {ids} are paused: run raft resume on one of them"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Node 1 leads. Each other node is able to lead (`+`), paused (`p`), unfit (`u`), a paused
    /// witness (`w`), or silent (`-`).
    fn paused_among(others: &str, to: Option<u64>) -> Vec<u64> {
        let report = |state| verdict::Report {
            role: RoleKind::Follower,
            term: Term(1),
            leader: Some(NodeId(1)),
            may_lead: state == '+',
            paused: "pw".contains(state),
            witness: state == 'w',
            voters_reachable: 3,
            commit: None,
        };
        let reports = ['+'].into_iter().chain(others.chars());
        let reports = reports.map(|character| (character != '-').then(|| report(character)));
        let survey = verdict::Survey {
            node: NodeId(1),
            log: None,
            needed_timeout_seconds: None,
            responses: (1..).map(NodeId).zip(reports).collect(),
            goal: None,
        };
        let paused = paused_successors(&survey, to.map(NodeId));
        paused.iter().map(|id| id.0).collect()
    }

    #[test]
    fn a_transfer_is_refused_if_only_a_paused_voter_could_take_over() {
        for (others, to, paused) in [
            ("++", None, &[][..]),
            ("p+", None, &[]),
            ("pp", None, &[2, 3]),
            ("up", None, &[3]),
            ("pw", None, &[2]),
            ("p-", None, &[2]),
            ("p+", Some(2), &[2]),
            ("p+", Some(3), &[]),
            // Without a pause, the leader decides.
            ("--", None, &[]),
            ("p-", Some(3), &[]),
        ] {
            assert_eq!(paused_among(others, to), paused, "{others} {to:?}");
        }
    }
}
