//! The statistics of a member.

use std::collections::BTreeSet;
use std::time::Duration;

use raft_core::{LogIndex, NodeId};
use serde::{Deserialize, Serialize};

use super::timings::Timings;
use crate::member::wire::assessment::Impairment;
use crate::member::wire::cause::Cause;
use crate::member::wire::compared::Comparison;
use crate::member::wire::condition::Condition;

/// A lag of this many entries is normal, because some are always in flight.
pub(crate) const FEW_ENTRIES: u64 = 100;

/// Counters and sizes of a member.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Stats {
    /// Whether an operator has paused it.
    pub paused: bool,
    /// Whether its driver reports that it can do the work of a leader.
    pub fit: bool,
    /// Whether a leadership transfer waits for the driver to stop its work.
    pub waits_for_host: bool,
    /// How its campaigns ended.
    pub elections: Elections,
    /// How many leaders it has seen.
    pub leader_changes: u64,
    /// How long the writes of the state file took.
    pub sync_seconds: Timings,
    /// An election timeout that would work, while the round trips between the voters are too long
    /// for the leader's lease.
    pub needed_election_timeout: Option<Duration>,
    /// Its lasting problems.
    pub conditions: BTreeSet<Condition>,
    /// `None` for a member without a log.
    pub log: Option<LogStatus>,
}

/// The outcomes of a node's campaigns. Each campaign begins with a pre-vote.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Elections {
    /// Campaigns that the node won.
    pub won: u64,
    /// Campaigns that the node gave up: it saw another leader or a higher term, or was paused.
    pub lost: u64,
    /// Campaigns that ended without a majority. The next one began at once.
    pub timeout: u64,
}

/// The log of a node, and its members.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct LogStatus {
    /// The last entry.
    pub last: LogIndex,
    /// The last entry that this node has stored, and knows to be committed.
    pub commit: LogIndex,
    /// The last entry that its state machine has applied.
    pub applied: LogIndex,
    /// The last entry in its newest snapshot.
    pub snapshot: LogIndex,
    /// The size of the log's files.
    pub bytes: u64,
    /// Whether the disk has free space for more entries. If not, the node accepts none.
    pub has_room: bool,
    /// How long the writes of the log took.
    pub sync_seconds: Timings,
    /// How many requests this leader has refused.
    pub refused: u64,
    /// Whether this node was removed from the cluster. It then accepts no commands.
    pub removed: bool,
    /// The members of the cluster, this node included.
    pub members: Vec<MemberStatus>,
    /// Why this node does not vote yet, as a sentence: it is bootstrapping, rejoining or catching
    /// up.
    pub waits_for: Option<String>,
    /// For each node that asks to [join by itself](crate::member::Settings::auto_scale) and cannot,
    /// a sentence with the reason.
    pub refused_joins: Vec<String>,
    /// The members that have lost entries which they had acknowledged.
    pub lost: Vec<NodeId>,
    /// The permanent voters that have no vote, because they wait for a new disk or have yet to
    /// catch up on it.
    pub missing: Vec<NodeId>,
    /// The members whose latest handshake has come from a disk that takes no part in this cluster,
    /// because it is empty, was refused, or belongs to another cluster. They may respond, but do
    /// not count towards a majority.
    pub excluded: Vec<NodeId>,
    /// The voters that this follower does not hear, while the leader hears at least one of them. If
    /// the leader fails, the others may be unable to elect a successor.
    pub unreachable: Vec<NodeId>,
    /// A node that belongs to a second cluster of the same name, and that this node or a peer has
    /// recently heard.
    pub other_cluster: Option<NodeId>,
    /// Whether this node belongs to a cluster that was made from a copy by [a
    /// rehearsal](crate::member::rehearse_recovery).
    pub rehearsal: bool,
    /// Why this member of a rehearsal must start no work that affects other systems.
    pub rehearsal_hold: Option<RehearsalHold>,
    /// Why commands that are given to this node are not committed.
    pub cannot_commit: Option<Cause>,
    /// Why this node could not export its [`Database`](crate::Database) for another member, as a
    /// sentence with the remedy.
    pub cannot_export: Option<String>,
    /// This node, while it leads and keeps applying entries, but no voter has [caught
    /// up](MemberStatus::caught_up).
    pub overloaded_leader: Option<NodeId>,
    /// Whether this node knows that an entry of the present term is committed.
    pub term_committed: bool,
    /// Whether this node is stopping. It finishes the commands that it has accepted, and refuses
    /// new ones.
    pub stopping: bool,
    /// The members whose states [differ](crate::member::Admin::Compare). Each stays listed, also
    /// after a restart of this node, until a comparison finds it equal to a majority of the voters.
    /// So does a member that has received the state of one of them.
    pub differing: Vec<NodeId>,
    /// The latest comparison that this process has learned of.
    pub comparison: Option<Comparison>,
    /// The active [version](crate::At::version) of the state machine, as of the last applied entry.
    pub active_version: u32,
    /// The highest [version](crate::StateMachine::VERSION) that this node's binary supports.
    pub supported_version: u32,
    /// This node's [limit](crate::member::Settings::max_version), once its announcement has
    /// committed, and unless it has come too late.
    pub max_version: Option<u32>,
    /// The members that keep a higher version from becoming active, because of their binary or
    /// their limit, or because they have never started. It includes those that wait for a
    /// replacement disk. It is empty if this node knows of no higher version.
    pub version_held_by: Vec<NodeId>,
    /// The number of healthy voters minus the quorum size, but less than the number of those that
    /// are not outvoted. `None` without a heartbeat of a leader.
    pub spare_voters: Option<usize>,
}

/// Why a member of a rehearsal must not pass its term to other systems.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RehearsalHold {
    /// It has just started, and the cluster that it was copied from may still call.
    Listening,
    /// It has heard another cluster since it started.
    OtherCluster,
}

impl LogStatus {
    /// The operator's next step for a cause. Unlike [`Cause::remedy_for`], it considers what this
    /// node knows about the members.
    pub fn remedy(&self, cause: Cause, has_tcp: bool) -> String {
        cause.remedy_beside(self.waiting_copy(), has_tcp)
    }

    /// A voter that stays out of elections because its data directory is a copy.
    pub(crate) fn waiting_copy(&self) -> Option<NodeId> {
        let mut voters = self.members.iter().filter(|member| member.votes);
        let copy = voters.find(|voter| voter.conditions.contains(&Condition::DirectoryCopied))?;
        Some(copy.id)
    }

    /// Whether the node with this id is a voter or a read replica, can commit, and has [caught
    /// up](MemberStatus::caught_up). If that is unknown, it must lag by at most 100 entries. An
    /// [overloaded leader](LogStatus::overloaded_leader) need not have caught up. A member with a
    /// [wrong state](Condition::WrongState) is not ready.
    pub fn is_ready(&self, id: NodeId) -> bool {
        let is_up_to_date = |status: &MemberStatus| {
            let lags_little = status.lacks.is_some_and(|lag| lag <= FEW_ENTRIES);
            status.id == id
                && (status.votes || status.learner)
                && (status.caught_up.unwrap_or(lags_little) || self.overloaded_leader == Some(id))
                && !status.conditions.contains(&Condition::Stopping)
                && !status.conditions.contains(&Condition::WrongState)
        };
        self.term_committed
            && !self.removed
            && !self.stopping
            && self.cannot_commit.is_none()
            && self.waits_for.is_none()
            && self.members.iter().any(is_up_to_date)
    }
}

/// The status record of one member of a cluster, not the running member itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MemberStatus {
    /// The member.
    pub id: NodeId,
    /// Whether it votes. A new member first receives the log.
    pub votes: bool,
    /// Whether it is a read replica, so this is false for a learner that is joining as a voter. A
    /// read replica serves clients, but does not vote until an operator promotes it.
    #[serde(default)]
    #[doc(alias = "read_replica")]
    pub learner: bool,
    /// Whether it is an extra node: a member that the leader
    /// [removes](crate::member::Settings::auto_scale) when it is silent.
    #[serde(default)]
    pub extra: bool,
    /// Where it listens, if this node knows.
    pub address: Option<String>,
    /// How many entries it has yet to store or apply. A follower knows this only for itself, and a
    /// leader for the members that have responded to it.
    #[doc(alias = "lag")]
    pub lacks: Option<u64>,
    /// Whether it has applied everything that the leader had committed a moment ago: 0.5 s with the
    /// default timing, or 2 s if it lags by at most 100 entries, and longer while commits are slow.
    /// A follower knows this only for itself, and a leader for all members. For a leader, a member
    /// that does not respond to heartbeats has not caught up.
    #[serde(default)]
    pub caught_up: Option<bool>,
    /// Why it accepts no entries, as far as this node knows. The others may commit without it.
    #[serde(default)]
    pub trouble: Option<Cause>,
    /// Whether it has recently said that it [could not export its
    /// database](LogStatus::cannot_export).
    #[serde(default)]
    pub cannot_export: bool,
    /// Its lasting problems. For another member, these are the ones that it has announced.
    #[serde(default)]
    pub conditions: BTreeSet<Condition>,
    /// Why the leader does not count on this voter.
    #[serde(default)]
    pub doubt: Option<Impairment>,
}
