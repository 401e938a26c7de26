//! Checks that members report their health truthfully.
//!
//! Load balancers and rolling restarts act on these reports. So a member that says it is ready must
//! have applied what the cluster committed a bounded time ago. Only a leader may be further behind,
//! while it keeps applying and no other voter has caught up. And no member may report a greater lag
//! than the lagging member has had.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use raft_core::state::Role;
use raft_core::{LogIndex, NodeId, Term};
use raft_replica::member::{LogStatus, Member};

use crate::time::Time;

/// A member that has no turn for this long was suspended. It cannot tell the age of its own
/// knowledge, or of the packets that have waited.
const SUSPENSION: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct Health {
    /// The cluster's commit index over time, beginning with the latest value that every ready
    /// member must have applied.
    commits: VecDeque<(Time, LogIndex)>,
    /// The highest index that any log has had.
    last: LogIndex,
    /// When each member last resumed from a suspension.
    resumed: BTreeMap<NodeId, Time>,
    nodes: BTreeMap<NodeId, Node>,
}

/// What a member has reported wrongly, with an explanation.
pub(super) enum Untruth {
    Lag(String),
    Readiness(String),
}

#[derive(Default)]
struct Node {
    disk: u64,
    /// When the current process had its latest turn, and when its status was last checked.
    turn: Option<Time>,
    checked: Time,
    /// Its applied index at that check, and when it was last seen to apply a command.
    applied: LogIndex,
    applied_at: Time,
    /// The latest term that it has led, and the lowest applied index of each node since shortly
    /// before that term.
    led: Option<(Term, BTreeMap<NodeId, LogIndex>)>,
}

/// How old the state of a ready member may be. It allows itself up to twelve periods, each of
/// 500 ms or five heartbeats. What it knows may come from a delayed heartbeat of a leader that has
/// not yet noticed its successor.
fn max_staleness(member: &Member) -> Duration {
    let config = &member.settings().config;
    let period = Duration::from_millis(500).max(5 * config.heartbeat_interval());
    12 * period + 8 * config.election_timeout()
}

impl Health {
    /// A new process applies its log again.
    pub(super) fn started(&mut self, node: NodeId) {
        self.nodes.remove(&node);
        for (_, lowest) in self.nodes.values_mut().flat_map(|node| &mut node.led) {
            lowest.remove(&node);
        }
    }

    /// A node's state machine has applied a command in the middle of a job.
    pub(super) fn applies(&mut self, node: NodeId, now: Time) {
        self.nodes.entry(node).or_default().applied_at = now;
    }

    /// Call this after each output, because a leader may announce an entry and crash within its
    /// turn.
    pub(super) fn follow_log(&mut self, member: &Member) {
        self.last = self.last.max(member.state().last_log().index);
    }

    /// Call this at the end of each turn, with the cluster's commit index. A status is expensive,
    /// so only some are checked.
    pub(super) fn check(
        &mut self,
        now: Time,
        node: NodeId,
        member: &Member,
        commit: LogIndex,
    ) -> Result<(), Untruth> {
        self.follow(now, node, member);
        let own = self.nodes.entry(node).or_default();
        if now.since(own.checked) < member.settings().config.election_timeout() / 2 {
            return Ok(());
        }
        let Some(log) = member.stats().log else {
            return Ok(());
        };
        own.checked = now;
        if std::mem::replace(&mut own.applied, log.applied) != log.applied {
            own.applied_at = now;
        }
        self.commits.push_back((now, commit));
        self.check_lags(node, &log).map_err(Untruth::Lag)?;
        self.check_readiness(now, member, &log)
            .map_err(Untruth::Readiness)
    }

    /// Whether this member or its leader was suspended so recently that it may rely on a packet
    /// from before.
    pub(super) fn has_just_resumed(&self, now: Time, member: &Member) -> bool {
        let nodes = [Some(member.settings().config.id()), member.view().leader];
        let mut times = nodes.iter().flatten().filter_map(|id| self.resumed.get(id));
        times.any(|time| now.since(*time) <= max_staleness(member))
    }

    fn follow(&mut self, now: Time, node: NodeId, member: &Member) {
        let state = member.state();
        let disk = member.disk().unwrap_or_default();
        if self.nodes.get(&node).is_some_and(|node| node.disk != disk) {
            self.started(node);
        }
        let own = self.nodes.entry(node).or_default();
        own.disk = disk;
        let previous_turn = own.turn.replace(now);
        if previous_turn.is_some_and(|turn| now.since(turn) > SUSPENSION) {
            self.resumed.insert(node, now);
        }
        let term = state.current_term();
        if matches!(state.role(), Role::Leader(_))
            && own.led.as_ref().is_none_or(|led| led.0 != term)
        {
            let applied = |(id, node): (&NodeId, &Node)| (*id, node.applied);
            // Nothing is known about a term that began while this node was not followed.
            let nodes = self.nodes.iter().filter(|_| previous_turn.is_some());
            let lowest = nodes.map(applied).collect();
            self.nodes.entry(node).or_default().led = Some((term, lowest));
        }
    }

    fn check_lags(&self, node: NodeId, log: &LogStatus) -> Result<(), String> {
        for member in &log.members {
            let applied = match &self.nodes[&node].led {
                _ if member.id == node => log.applied,
                Some((_, lowest)) => lowest.get(&member.id).copied().unwrap_or_default(),
                None => LogIndex(0),
            };
            let most = self.last.0.saturating_sub(applied.0);
            if let Some(lag) = member.lacks.filter(|lag| *lag > most) {
                return Err(format!(
                    "node {node} reports that node {} lags by {lag} entries, but that node has applied {applied} of {}",
                    member.id, self.last
                ));
            }
        }
        Ok(())
    }

    fn check_readiness(
        &mut self,
        now: Time,
        member: &Member,
        log: &LogStatus,
    ) -> Result<(), String> {
        let id = member.settings().config.id();
        let limit = max_staleness(member);
        let is_old = |time: Time| now.since(time) > limit;
        while self.commits.get(1).is_some_and(|commit| is_old(commit.0)) {
            self.commits.pop_front();
        }
        let is_ready = member.view().leader.is_some() && log.is_ready(id);
        if is_ready && member.view().has_wrong_state {
            return Err(format!(
                "node {id} says that it is ready, but refuses its clients"
            ));
        }
        let mut voters = log.members.iter().filter(|status| status.votes);
        let may_lag = matches!(member.state().role(), Role::Leader(_))
            && !is_old(self.nodes[&id].applied_at)
            && voters.all(|status| status.caught_up == Some(false));
        match self.commits.front() {
            Some(&(time, commit))
                if is_ready && !may_lag && is_old(time) && log.applied < commit =>
            {
                Err(format!(
                    "node {id} says that it is ready, but has applied only entry {}, and entry {commit} was committed at {time} s",
                    log.applied
                ))
            }
            _ => Ok(()),
        }
    }
}
