//! `raft members`, `raft add`, `raft promote`, `raft remove` and `raft replace`.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use raft_core::NodeId;
use raft_driver_mio::control::Request;
use raft_driver_mio::control::client::{self, AskError};
use raft_driver_mio::duration;
use raft_driver_mio::{LogStatus, MemberChange, Step};

use super::survey::Survey;
use super::{Failure, NO, TIMED_OUT, Target, overview, verdict};
use crate::member::options::parse_id;
use crate::member::peers::{Peer, parse_peer};

/// The interval at which a change request is repeated.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long a step must be stuck before its reason is printed. Most steps are faster.
const REPORT_DELAY: Duration = Duration::from_secs(1);

/// Show the members, and how many failures the cluster tolerates
///
/// ROLE is leader, voter, joining, or learner for a read replica. LAG is a number of log entries, which is rarely 0 under load. LAST CONTACT
/// is when this node last heard from the member. The last line begins with healthy, degraded, unavailable, or unknown if this node cannot
/// tell. It does not affect the exit status.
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
    /// Print one JSON array: id, votes, learner, extra, address, lacks, caught_up, trouble
    #[arg(long)]
    json: bool,
}

/// The options that all membership changes share.
#[derive(Debug, clap::Args)]
struct Change {
    #[command(flatten)]
    target: Target,
    /// How long to wait for the change. To resume it after a timeout, repeat the command on any member
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, default_value = "1m")]
    timeout: Duration,
}

/// Add a node to the cluster
///
/// The new node catches up as a learner, and then becomes a voter, unless you pass --learner. Start it with --auto or --join, before or
/// after this command, and list the current members in its --peer option. You can run this command on any member.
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
    /// Add a read replica, which serves clients but does not vote until you run raft promote. All members must run 0.1.2 or later
    #[arg(long)]
    learner: bool,
    #[command(flatten)]
    change: Change,
}

/// Make a read replica or an extra node a permanent voter
///
/// The promotion waits until the node responds to this member and has caught up. You can run this command on any member.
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
/// The removal waits until enough of the remaining members respond to elect a leader without the node. Stop the node afterwards. Its id can
/// be added again with an empty data directory, or with its old one if it uses --auto. You can run this command on any member.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Exit status:
  0    the node is not a member
  1    the change was rejected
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
/// Adds the new node and then removes the old one, like raft add followed by raft remove. A read replica is replaced by a read replica. You
/// can run this command on any member. A node with --auto that has only lost its disk needs no replacement: it rejoins by itself.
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
    /// An unused node id, and the address at which the other nodes reach the new one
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
    let members = survey.ids().filter_map(|id| survey.member(id).cloned());
    let mut members: Vec<_> = members.collect();
    for member in &mut members {
        member.lacks = survey.lag(member.id);
    }
    if members.is_empty() {
        let error = "this node has not joined its cluster yet: raft status says what it waits for";
        return Err(Failure::new(error.to_owned(), NO));
    }
    crate::output::print(&match args.json {
        true => serde_json::to_string(&members).map_err(|_| AskError::Incomprehensible)? + "\n",
        false => crate::wording::for_operator(overview::of(&survey)),
    });
    Ok(0)
}

pub(crate) fn add(args: AddArgs) -> ExitCode {
    let goal = Goal::add(args.node, args.learner);
    super::exit("add", args.change.apply("add", [goal]))
}

pub(crate) fn promote(args: PromoteArgs) -> ExitCode {
    let goal = Goal::promote(NodeId(args.id));
    super::exit("promote", args.change.apply("promote", [goal]))
}

pub(crate) fn remove(args: RemoveArgs) -> ExitCode {
    let id = NodeId(args.id);
    let goals = [Goal::known(id), Goal::remove(id)];
    super::exit("remove", args.change.apply("remove", goals))
}

pub(crate) fn replace(args: ReplaceArgs) -> ExitCode {
    super::exit("replace", replace_by_another(args))
}

fn replace_by_another(args: ReplaceArgs) -> Result<u8, Failure> {
    let old = NodeId(args.old);
    let status = client::status(&args.change.target.state_dir()?)?;
    let LogStatus {
        members, missing, ..
    } = status.log.unwrap_or_default();
    if args.new.0 == old {
        let highest = members.iter().map(|it| it.id).fold(old, NodeId::max);
        let next = highest.0.saturating_add(1);
        let error = format!("a node that lost its state needs a new id, such as {next}");
        return Err(Failure::new(error, NO));
    }
    // When the command is repeated, the old node may be gone already.
    let find = |id| members.iter().find(|it| it.id == id);
    let is_learner = find(old).or(find(args.new.0)).is_some_and(|it| it.learner);
    // With automatic scaling, the new node would otherwise be an extra node. Earlier releases have neither those nor this request.
    let is_permanent = !is_learner
        && find(old).map_or(missing.contains(&old), |it| !it.extra)
        && !["0.1.0", "0.1.1"].contains(&status.version.as_str());
    let promote = Goal(Request::Promote { id: args.new.0 }, String::new());
    let goals = [Goal::known(old), Goal::add(args.new, is_learner)].into_iter();
    let goals = goals
        .chain(is_permanent.then_some(promote))
        .chain([Goal::remove(old)]);
    args.change.apply("replace", goals)
}

/// A request that is repeated until it is done, and what to print then.
struct Goal(Request, String);

impl Goal {
    fn of(change: MemberChange, result: String) -> Goal {
        Goal(Request::ChangeMembers { change }, result)
    }

    fn add((id, address): Peer, is_learner: bool) -> Goal {
        let address = address.to_string();
        match is_learner {
            true => Goal(
                Request::AddLearner { id, address },
                format!("node {id} is a read replica\n"),
            ),
            false => Goal::of(
                MemberChange::Add(id, address),
                format!("node {id} is a voter\n"),
            ),
        }
    }

    fn promote(id: NodeId) -> Goal {
        Goal(Request::Promote { id }, format!("node {id} is a voter\n"))
    }

    fn known(id: NodeId) -> Goal {
        Goal::of(MemberChange::Known(id), String::new())
    }

    fn remove(id: NodeId) -> Goal {
        Goal::of(
            MemberChange::Remove(id),
            format!("node {id} is not a member\n"),
        )
    }
}

impl Change {
    fn apply(&self, command: &str, goals: impl IntoIterator<Item = Goal>) -> Result<u8, Failure> {
        let state_dir = self.target.state_dir()?;
        let deadline = Instant::now().checked_add(self.timeout);
        for Goal(request, result) in goals {
            repeat(command, &state_dir, &request, deadline)?;
            crate::output::print(&result);
        }
        Ok(0)
    }
}

/// Repeats a change request until it is done. Each reason for waiting is printed once.
fn repeat(
    command: &str,
    state_dir: &Path,
    request: &Request,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    let (mut latest, mut since) = (String::new(), Instant::now());
    let mut reported = BTreeSet::new();
    loop {
        match advance(state_dir, request)? {
            Step::Done => return Ok(()),
            Step::Refused(reason) => return Err(Failure::new(reason, NO)),
            Step::Waiting(reason) if reason != latest => {
                latest = reason;
                since = Instant::now();
            }
            Step::Waiting(reason) => {
                if since.elapsed() >= REPORT_DELAY && reported.insert(reason) {
                    crate::output::print_error(command, format_args!("waiting: {latest}"));
                }
            }
        }
        if deadline.is_some_and(|at| at <= Instant::now()) {
            // The member knows what it waits for, but often not why.
            let survey = Survey::take(state_dir, None).ok();
            let state = survey.map(|it| format!(" (cluster: {})", verdict::of(&it)));
            let error = format!("timeout: {latest}{}", state.unwrap_or_default());
            return Err(Failure::new(error, TIMED_OUT));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Sends a change request once.
fn advance(state_dir: &Path, request: &Request) -> Result<Step, Failure> {
    // For a while after a replica has stopped, the leader still takes it for caught up. As a voter, it would use up a tolerated failure.
    if let Request::Promote { id } = *request {
        let survey = Survey::take(state_dir, None)?;
        if survey.member(id).is_some_and(|it| !it.votes) && survey.report(id).is_none() {
            let reason = format!("node {id} does not respond to this member: start it");
            return Ok(Step::Waiting(reason));
        }
    }
    let response = match client::ask(state_dir, request) {
        Err(AskError::Refused(error)) if error.contains("unknown variant") => {
            let error = "this node runs a release before 0.1.2, and read replicas need 0.1.2 or later on all members: upgrade and \
                restart it first";
            return Err(Failure::new(error.to_owned(), NO));
        }
        response => response?,
    };
    let step = response.get("step").cloned().unwrap_or_default();
    Ok(serde_json::from_value(step).map_err(|_| AskError::Incomprehensible)?)
}
