//! `raft members`, `raft add`, `raft remove` and `raft replace`.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use raft_core::NodeId;
use raft_driver_mio::control::Request;
use raft_driver_mio::control::client::{self, AskError};
use raft_driver_mio::duration;
use raft_driver_mio::{Member, MemberChange, PeerStatus, Step};

use super::status::status_of_all;
use super::{Failure, NO, TIMED_OUT, Target};
use crate::member::options::parse_id;
use crate::member::peers::{Peer, parse_peer};

/// The interval at which a change request is repeated.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long a step must be stuck before its reason is printed. Most steps are faster.
const REPORT_DELAY: Duration = Duration::from_secs(1);

/// Show the members of the cluster
///
/// LACKS is the number of log entries by which a member lags, or `-` if it does not respond.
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
    /// Print one JSON array: id, votes, address, lacks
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
/// The new node catches up as a learner, and then becomes a voter. Start it with --join, before or after this command, and list the current
/// members in its --peer option. You can run this command on any member.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Exit status:
  0    the new node is a voter
  1    the change was rejected
  3    the local node is not running
  78   --state-dir is missing, or the configuration file is invalid
  124  the new node is not a voter after --timeout; standard error says why

Example (run the first command on any member, and the second on the new host):
  raft add 4=10.0.0.4:7400 --state-dir /var/lib/raft
  raft node --config /etc/raft/cluster.toml --id 4 --join")]
pub(crate) struct AddArgs {
    /// An unused node id, and the address at which the other nodes reach the new one
    #[arg(value_name = "ID=HOST:PORT", value_parser = parse_peer)]
    node: Peer,
    #[command(flatten)]
    change: Change,
}

/// Remove a node from the cluster
///
/// The removal waits until enough of the remaining members respond to elect a leader without the node. Stop the node afterwards. Its id can
/// be added again with an empty data directory. You can run this command on any member.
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
/// Adds the new node and then removes the old one, like raft add followed by raft remove. You can run this command on any member.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Exit status: as for raft add and raft remove

Example: host 3 has lost its disk, and returns as node 4. Run the first command
on any other member, and the second on host 3:
  raft replace 3 4=10.0.0.3:7400 --state-dir /var/lib/raft
  raft node --config /etc/raft/cluster.toml --id 4 --join")]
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
    let status = status_of_all(&args.target.state_dir()?, None)?;
    let log = status.log.unwrap_or_default();
    let report = |peer: &PeerStatus| {
        let log = peer.reported.as_ref()?.log.as_ref()?;
        Some((peer.id, log.commit))
    };
    let mut commits: Vec<_> = status.peers.iter().filter_map(report).collect();
    commits.push((status.node_id, log.commit));
    let newest = commits.iter().map(|(_, commit)| *commit).max();
    let lag = |id| {
        let (_, commit) = commits.iter().find(|(member, _)| *member == id)?;
        Some(newest?.0 - commit.0)
    };
    let mut members = log.members;
    members.sort_unstable_by_key(|member| member.id);
    for member in &mut members {
        // The peers' reports do not show a state machine that lags.
        let unapplied = member.lacks.filter(|_| member.caught_up == Some(false));
        member.lacks = lag(member.id).max(unapplied);
    }
    if members.is_empty() {
        let error = "this node has not joined its cluster yet: run raft add on a member";
        return Err(Failure::new(error.to_owned(), NO));
    }
    crate::output::print(&match args.json {
        true => serde_json::to_string(&members).map_err(|_| AskError::Incomprehensible)? + "\n",
        false => table(&members),
    });
    Ok(0)
}

fn table(members: &[Member]) -> String {
    let unknown = || "-".to_owned();
    let row = |member: &Member| {
        [
            member.id.to_string(),
            member.address.clone().unwrap_or_else(unknown),
            if member.votes { "voter" } else { "joining" }.to_owned(),
            member.lacks.map_or_else(unknown, |lag| lag.to_string()),
        ]
    };
    let mut rows = vec![["ID", "ADDRESS", "ROLE", "LACKS"].map(str::to_owned)];
    rows.extend(members.iter().map(row));
    let width = |column: usize| rows.iter().map(|row| row[column].len()).max().unwrap_or(0);
    let widths = [width(0), width(1), width(2)];
    let line = |[id, address, role, lag]: &[String; 4]| {
        let [first, second, third] = widths;
        format!("{id:first$}  {address:second$}  {role:third$}  {lag}\n")
    };
    rows.iter().map(line).collect()
}

pub(crate) fn add(args: AddArgs) -> ExitCode {
    super::exit("add", args.change.apply("add", [add_of(args.node)]))
}

pub(crate) fn remove(args: RemoveArgs) -> ExitCode {
    let id = NodeId(args.id);
    let changes = [MemberChange::Known(id), MemberChange::Remove(id)];
    super::exit("remove", args.change.apply("remove", changes))
}

pub(crate) fn replace(args: ReplaceArgs) -> ExitCode {
    super::exit("replace", replace_by_another(args))
}

fn replace_by_another(args: ReplaceArgs) -> Result<u8, Failure> {
    let old = NodeId(args.old);
    if args.new.0 == old {
        let status = client::status(&args.change.target.state_dir()?)?;
        let members = status.log.into_iter().flat_map(|log| log.members);
        let highest = members.map(|member| member.id).fold(old, NodeId::max);
        let next = highest.0.saturating_add(1);
        let error = format!("a node that lost its state needs a new id, such as {next}");
        return Err(Failure::new(error, NO));
    }
    let changes = [
        MemberChange::Known(old),
        add_of(args.new),
        MemberChange::Remove(old),
    ];
    args.change.apply("replace", changes)
}

fn add_of((id, address): Peer) -> MemberChange {
    MemberChange::Add(id, address.to_string())
}

impl Change {
    fn apply(
        &self,
        command: &str,
        changes: impl IntoIterator<Item = MemberChange>,
    ) -> Result<u8, Failure> {
        let state_dir = self.target.state_dir()?;
        let deadline = Instant::now().checked_add(self.timeout);
        for change in changes {
            repeat(command, &state_dir, &change, deadline)?;
            crate::output::print(&match change {
                MemberChange::Add(id, _) => format!("node {id} is a voter\n"),
                MemberChange::Remove(id) => format!("node {id} is not a member\n"),
                MemberChange::Known(_) => continue,
            });
        }
        Ok(0)
    }
}

/// Repeats a change request until it is done. Each reason for waiting is printed once.
fn repeat(
    command: &str,
    state_dir: &Path,
    change: &MemberChange,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    let (mut latest, mut since) = (String::new(), Instant::now());
    let mut reported = BTreeSet::new();
    loop {
        let change = change.clone();
        let response = client::ask(state_dir, &Request::ChangeMembers { change })?;
        let step = response.get("step").cloned().unwrap_or_default();
        match serde_json::from_value(step).map_err(|_| AskError::Incomprehensible)? {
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
            return Err(Failure::new(format!("timeout: {latest}"), TIMED_OUT));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}
