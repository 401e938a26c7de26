//! `raft members`, `raft add`, `raft promote`, `raft remove` and `raft replace`.

use std::collections::BTreeSet;
use std::net::ToSocketAddrs;
use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use raft_core::NodeId;
use raft_driver_mio::ChangeError;
use raft_driver_mio::control::Request;
use raft_driver_mio::control::client::{self, AskError};
use raft_driver_mio::duration;
use raft_driver_mio::input::parse_id;
use raft_driver_mio::input::peers::{Peer, parse_peer};
use raft_driver_mio::raft_replica::member::ChangePlan;
use raft_driver_mio::raft_replica::member::MemberChange;

use super::survey::Survey;
use super::{Failure, NO, TIMED_OUT, Target, overview};
use crate::polling::Polling;
use crate::wording::Runner;

/// How long a step must be stuck before its reason is printed. Most steps are faster.
const REPORT_DELAY: Duration = Duration::from_secs(1);

/// Show the members, and how many failures the cluster tolerates
///
/// ROLE is leader, voter, joining, or learner for a read replica. LAG is a number of log entries,
/// which is rarely 0 under load. LAST CONTACT is when this node last heard from the member. The
/// last line begins with healthy, degraded, unavailable, or unknown if this node cannot tell. It
/// does not affect the exit status.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Exit status:
  0   success
  1   this node has not joined its cluster yet
  3   the node is not running
  78  --state-dir is missing, or the configuration file is invalid

Example:
  raft members --state-dir /var/lib/raft")]
pub(crate) struct MembersArgs {
    #[command(flatten)]
    target: Target,
    /// Print one JSON array: id, votes, learner, extra, address, lacks, caught_up, trouble, doubt
    #[arg(long)]
    json: bool,
}

/// The options that all membership changes share.
#[derive(Debug, clap::Args)]
struct Change {
    #[command(flatten)]
    target: Target,
    /// How long to wait for the change. To resume it after a timeout, repeat the command on any
    /// member
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, default_value = "1m")]
    timeout: Duration,
}

/// Add a node to the cluster
///
/// The new node catches up as a learner, and then becomes a voter, unless you pass --learner. Start
/// it with --auto or --join, before or after this command, and list the current members in its
/// --peer option. You can run this command on any member.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Exit status:
  0    the new node is a voter, or a read replica that has caught up
  1    the change was rejected
  3    the local node is not running
  78   --state-dir is missing, or the configuration file is invalid
  124  the change is not done after --timeout; standard error says why

Example (run the first command on any member, and the second on the new host):
  raft add 4=10.0.0.4:7400 --state-dir /var/lib/raft
  raft node --config /etc/raft/cluster.toml --id 4 --auto")]
pub(crate) struct AddArgs {
    /// A new or removed node id, and the address at which the other nodes reach that node
    #[arg(value_name = "ID=HOST:PORT", value_parser = parse_peer)]
    node: Peer,
    /// Add a read replica, which serves clients but does not vote until you run raft promote
    #[arg(long)]
    learner: bool,
    #[command(flatten)]
    change: Change,
}

/// Make a read replica or an extra node a permanent voter
///
/// The promotion waits until the node responds and has caught up. You can run this command on any
/// member.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Exit status:
  0    the node is a voter
  1    the change was rejected
  3    the local node is not running
  78   --state-dir is missing, or the configuration file is invalid
  124  the node is not a voter after --timeout; standard error says why

Example:
  raft promote 4 --state-dir /var/lib/raft")]
pub(crate) struct PromoteArgs {
    /// Id of the read replica, or of a voter that is to stay under --auto-scale
    #[arg(value_parser = parse_id)]
    id: u64,
    #[command(flatten)]
    change: Change,
}

/// Remove a node from the cluster
///
/// The removal waits until enough of the remaining members respond to elect a leader without the
/// node. Stop the node afterwards. Its id can be added again with an empty data directory, or with
/// its old one if it uses --auto. You can run this command on any member.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Exit status:
  0    the node is no longer a member
  1    the change was rejected, or the node was never a member
  3    the local node is not running
  78   --state-dir is missing, or the configuration file is invalid
  124  the node is still a member after --timeout; standard error says why

Example:
  raft remove 3 --state-dir /var/lib/raft")]
pub(crate) struct RemoveArgs {
    /// Id of the node to remove
    #[arg(value_parser = parse_id)]
    id: u64,
    #[command(flatten)]
    change: Change,
}

/// Replace a node with a new one
///
/// Adds the new node and then removes the old one, like raft add followed by raft remove. A read
/// replica is replaced by a read replica. You can run this command on any member. A node with
/// --auto that has only lost its disk needs no replacement: it rejoins by itself.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Exit status: as for raft add and raft remove

Example: node 4 on a new host replaces node 3. Run the first command on any
member, and the second on the new host:
  raft replace 3 4=10.0.0.4:7400 --state-dir /var/lib/raft
  raft node --config /etc/raft/cluster.toml --id 4 --auto")]
pub(crate) struct ReplaceArgs {
    /// Id of the node to remove
    #[arg(value_parser = parse_id)]
    old: u64,
    /// An unused node id, and the address at which the other nodes reach the new one. If that node
    /// is a member already, for example because an earlier command was interrupted, only the
    /// removal remains
    #[arg(value_name = "NEW=HOST:PORT", value_parser = parse_peer)]
    new: Peer,
    #[command(flatten)]
    change: Change,
}

pub(crate) fn members(args: MembersArgs) -> ExitCode {
    super::exit("members", show(&args))
}

fn show(args: &MembersArgs) -> Result<u8, Failure> {
    let survey = Survey::take(&args.target.state_dir()?, None)?;
    let findings = survey.findings();
    let members = findings.ids().filter_map(|id| findings.member(id).cloned());
    let mut members: Vec<_> = members.collect();
    for member in &mut members {
        member.lacks = findings.lag(member.id);
    }
    if members.is_empty() {
        let error = "this node has not joined its cluster yet: raft status says what it waits for";
        return Err(Failure::new(error.to_owned(), NO));
    }
    let text = if args.json {
        serde_json::to_string(&members).map_err(|_| AskError::Incomprehensible)? + "\n"
    } else {
        overview::of(&survey)
    };
    crate::output::print_remedies(text, Runner::of(&survey.status));
    Ok(0)
}

pub(crate) fn add(args: AddArgs) -> ExitCode {
    let id = args.node.0;
    let address = args.node.1.to_string();
    if let Err(failure) = args.change.check_address("add", &address, &[id]) {
        return super::exit("add", Err(failure));
    }
    let plan = if args.learner {
        ChangePlan::add_read_replica(id, address)
    } else {
        ChangePlan::add_voter(id, address)
    };
    args.change.run("add", plan, "")
}

pub(crate) fn promote(args: PromoteArgs) -> ExitCode {
    let result = format!("node {} is a voter\n", args.id);
    args.change
        .run("promote", ChangePlan::promote(NodeId(args.id)), &result)
}

pub(crate) fn remove(args: RemoveArgs) -> ExitCode {
    let result = format!("node {} is not a member\n", args.id);
    args.change
        .run("remove", ChangePlan::remove(NodeId(args.id)), &result)
}

pub(crate) fn replace(args: ReplaceArgs) -> ExitCode {
    let old = NodeId(args.old);
    let new = args.new.0;
    let address = args.new.1.to_string();
    if let Err(failure) = args.change.check_address("replace", &address, &[old, new]) {
        return super::exit("replace", Err(failure));
    }
    let plan = ChangePlan::replace(old, new, address);
    let result = format!("node {} is not a member\n", args.old);
    args.change.run("replace", plan, &result)
}

impl From<ChangeError> for Failure {
    fn from(error: ChangeError) -> Failure {
        Failure::new(error.to_string(), NO)
    }
}

impl Change {
    /// Refuses an address at which a member responds that is not `involved` in the change, because
    /// the new node could never listen there. The address of a member that is down may go to its
    /// successor.
    fn check_address(
        &self,
        command: &str,
        address: &str,
        involved: &[NodeId],
    ) -> Result<(), Failure> {
        let state_dir = self.target.state_dir()?;
        let status = client::status(&state_dir)?;
        let resolved = Vec::from_iter(address.to_socket_addrs().into_iter().flatten());
        let socket_of = |id| {
            if id == status.node_id {
                Some(status.listen)
            } else {
                status.peers.iter().find(|peer| peer.id == id)?.address
            }
        };
        for member in status.log.iter().flat_map(|log| &log.members) {
            let id = member.id;
            let is_there = member.address.as_deref() == Some(address)
                || socket_of(id).is_some_and(|address| resolved.contains(&address));
            if !is_there || involved.contains(&id) {
                continue;
            }
            if Survey::take(&state_dir, None)?.response(id).is_some() {
                let error = format!(
                    "node {id} is running at {address}: give the new node an address of its own, or stop node {id} and use raft replace"
                );
                return Err(Failure::new(error, NO));
            }
            let warning = format!(
                "warning: {address} is the address of node {id}, which does not respond: unless the new node replaces it, \
                 undo this with raft remove"
            );
            crate::output::print_error(command, warning);
        }
        Ok(())
    }

    /// Carries out a plan, and then prints `result`.
    fn run(&self, command: &str, plan: ChangePlan, result: &str) -> ExitCode {
        let printed = self.finish(command, plan).map(|()| {
            crate::output::print(result);
            0
        });
        self.target.exit(command, printed)
    }

    /// Takes steps until the plan is done. Each reason for waiting is printed once.
    fn finish(&self, command: &str, mut plan: ChangePlan) -> Result<(), Failure> {
        let state_dir = self.target.state_dir()?;
        let deadline = Instant::now().checked_add(self.timeout);
        let mut latest = String::new();
        let mut since = Instant::now();
        let mut reported = BTreeSet::new();
        let mut polling = Polling::begin();
        while !plan.is_done() {
            if advance(&state_dir, &mut plan)? {
                polling = Polling::begin();
                continue;
            }
            if plan.waits_for() != latest {
                latest = plan.waits_for().to_owned();
                since = Instant::now();
            } else if since.elapsed() >= REPORT_DELAY && reported.insert(latest.clone()) {
                self.target
                    .print_error(command, format!("waiting: {latest}"));
            }
            // The deadline is checked after the pause, so that a command that was suspended in it
            // takes no late step.
            polling.sleep();
            if deadline.is_some_and(|at| at <= Instant::now()) {
                // The member knows what it waits for, but often not why.
                let survey = Survey::take(&state_dir, None).ok();
                let state = survey
                    .map(|survey| format!(" (cluster: {})", survey.findings().verdict().text));
                let error = format!("timeout: {latest}{}", state.unwrap_or_default());
                return Err(Failure::new(error, TIMED_OUT));
            }
        }
        Ok(())
    }
}

/// Takes one step, and returns whether that has completed a part of the plan. An added node is
/// printed at once, because a removal may follow and fail.
fn advance(state_dir: &Path, plan: &mut ChangePlan) -> Result<bool, Failure> {
    let request = Request::ContinueChange { plan: plan.clone() };
    match client::ask(state_dir, &request) {
        Ok(mut response) => {
            *plan = serde_json::from_value(response["plan"].take())
                .map_err(|_| AskError::Incomprehensible)?
        }
        Err(AskError::Refused(error)) => return Err(Failure::new(error, NO)),
        Err(error) => return Err(error.into()),
    }
    match plan.completed() {
        Some(MemberChange::Add(id, _)) => {
            crate::output::print(format!("node {id} is a voter\n"));
        }
        Some(MemberChange::AddLearner(id, _)) => {
            crate::output::print(format!("node {id} is a read replica\n"));
        }
        Some(_) => {}
        None => return Ok(plan.is_done()),
    }
    Ok(true)
}
