//! Collects the reports of all members through one node, for `raft status --all` and `raft members`.
//!
//! The reports are taken at different moments, so under load their commit indexes always differ. A member therefore counts as behind only
//! if, for a whole second, it does not reach what the leader had committed at the beginning.

use std::path::Path;
use std::time::{Duration, Instant};

use raft_core::{LogIndex, NodeId, RoleKind};
use raft_driver_mio::control::{Request, client};
use raft_driver_mio::{Member, Status};

use super::Failure;

/// How often the request to the peers is repeated, because datagrams can be lost.
const RESEND_INTERVAL: Duration = Duration::from_millis(100);
/// How long the peers have to respond by default, and to catch up in any case.
const PEERS_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The status of a node, with only those reports of its peers that arrived during the survey.
pub(super) struct Survey {
    pub(super) status: Status,
    /// The commit index in the leader's first report.
    pub(super) goal: Option<LogIndex>,
}

fn commit(status: &Status) -> Option<LogIndex> {
    status.log.as_ref().map(|log| log.commit)
}

impl Survey {
    /// Returns once all peers have reported and caught up, or after the timeout.
    pub(super) fn take(state_dir: &Path, timeout: Option<Duration>) -> Result<Survey, Failure> {
        let own_timeout = timeout.unwrap_or(client::TIMEOUT);
        let began = Instant::now();
        let (mut requested, mut goal): (Option<Instant>, _) = (None, None);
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
            let mut survey = Survey { status, goal };
            goal = goal.or(survey.leader().and_then(|(_, report)| commit(report)));
            survey.goal = goal;
            let all = survey.status.peers.iter().all(|it| it.reported.is_some());
            let is_settled = waited >= PEERS_TIMEOUT || !survey.ids().any(|id| survey.lags(id));
            if all && is_settled || waited >= timeout.unwrap_or(PEERS_TIMEOUT) {
                return Ok(survey);
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    fn members(&self) -> impl Iterator<Item = &Member> {
        self.status.log.iter().flat_map(|log| &log.members)
    }

    pub(super) fn member(&self, id: NodeId) -> Option<&Member> {
        self.members().find(|member| member.id == id)
    }

    /// The members in order. Until the node knows them, and if it has no log, these are the configured nodes.
    pub(super) fn ids(&self) -> impl Iterator<Item = NodeId> + use<> {
        let mut ids: Vec<NodeId> = self.members().map(|member| member.id).collect();
        if ids.is_empty() {
            ids.push(self.status.node_id);
            ids.extend(self.status.peers.iter().map(|peer| peer.id));
        }
        ids.sort_unstable();
        ids.into_iter()
    }

    pub(super) fn votes(&self, id: NodeId) -> bool {
        self.member(id).is_none_or(|member| member.votes)
    }

    pub(super) fn voters(&self) -> impl Iterator<Item = NodeId> {
        self.ids().filter(|id| self.votes(*id))
    }

    /// What a member says about itself, if it has responded. An excluded disk does not speak for the member: it may even lead another
    /// cluster.
    pub(super) fn report(&self, id: NodeId) -> Option<&Status> {
        let is_excluded = self.status.log.iter().any(|log| log.excluded.contains(&id));
        self.response(id).filter(|_| !is_excluded)
    }

    /// The response of whichever node is at the member's address.
    pub(super) fn response(&self, id: NodeId) -> Option<&Status> {
        match self.status.peers.iter().find(|peer| peer.id == id) {
            Some(peer) => peer.reported.as_ref(),
            None => (id == self.status.node_id).then_some(&self.status),
        }
    }

    /// The responding member that leads in the highest term.
    pub(super) fn leader(&self) -> Option<(NodeId, &Status)> {
        let reports = self.ids().filter_map(|id| Some((id, self.report(id)?)));
        let leaders = reports.filter(|(_, report)| report.role == RoleKind::Leader);
        leaders.max_by_key(|(_, report)| report.term)
    }

    /// Whether a member responds, but has not reached the goal.
    pub(super) fn lags(&self, id: NodeId) -> bool {
        let reached = self.report(id).and_then(commit);
        reached.is_some() && reached < self.goal
    }

    /// The number of entries by which a member lags behind the most advanced one.
    pub(super) fn lag(&self, id: NodeId) -> Option<u64> {
        let member = self.member(id)?;
        let commit_of = |id| self.report(id).and_then(commit);
        let newest = self.ids().filter_map(commit_of).max();
        let uncommitted = newest.zip(commit_of(id)).map(|(most, own)| most.0 - own.0);
        // The reports do not show a state machine that lags.
        uncommitted.max(member.lacks.filter(|_| member.caught_up == Some(false)))
    }
}
