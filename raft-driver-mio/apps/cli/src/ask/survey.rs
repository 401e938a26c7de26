//! Collects the reports of all members through one node, for `raft status --all` and
//! `raft members`.
//!
//! The reports are taken at different moments, so under load their commit indexes always differ. A
//! member therefore counts as behind only if, for a whole second, it does not reach what the leader
//! had committed at the beginning.

use std::path::Path;
use std::time::{Duration, Instant};

use raft_core::{LogIndex, NodeId};
use raft_driver_mio::Status;
use raft_driver_mio::control::{Request, client};
use raft_driver_mio::raft_replica::member::verdict::{self, Report};

use super::Failure;
use crate::polling::Polling;

/// How often the request to the peers is repeated, because datagrams can be lost.
const RESEND_INTERVAL: Duration = Duration::from_millis(100);
/// How long the peers have to respond by default, and to catch up in any case.
const PEERS_TIMEOUT: Duration = Duration::from_secs(1);

/// The status of a node, with only those reports of its peers that arrived during the survey.
pub(crate) struct Survey {
    pub(crate) status: Status,
    /// The commit index in the leader's first report.
    pub(super) goal: Option<LogIndex>,
}

fn report(status: &Status) -> Report {
    Report {
        role: status.role,
        term: status.term,
        leader: status.leader,
        may_lead: !status.paused && status.fit && !status.witness,
        paused: status.paused,
        witness: status.witness,
        voters_reachable: status.voters_reachable,
        commit: status.log.as_ref().map(|log| log.commit),
    }
}

impl Survey {
    /// Returns once all peers have reported and caught up, or after the timeout.
    pub(crate) fn take(state_dir: &Path, timeout: Option<Duration>) -> Result<Survey, Failure> {
        let own_timeout = timeout.unwrap_or(client::TIMEOUT);
        let began = Instant::now();
        let polling = Polling::begin();
        let mut requested: Option<Instant> = None;
        let mut goal = None;
        loop {
            if requested.is_none_or(|at| at.elapsed() >= RESEND_INTERVAL) {
                client::ask_within(state_dir, &Request::AskPeers, own_timeout)?;
                requested = Some(Instant::now());
            }
            // Measure before fetching the status, so that any report at most this old arrived after
            // the command started.
            let waited = began.elapsed();
            let mut status = client::status_within(state_dir, own_timeout)?;
            for peer in &mut status.peers {
                let reported = peer.reported.take();
                peer.reported =
                    reported.filter(|status| status.age_seconds <= waited.as_secs_f64());
            }
            let mut survey = Survey { status, goal };
            goal = survey.findings().next_goal();
            survey.goal = goal;
            let all = survey
                .status
                .peers
                .iter()
                .all(|peer| peer.reported.is_some());
            let is_settled = waited >= PEERS_TIMEOUT || survey.findings().is_settled();
            if all && is_settled || waited >= timeout.unwrap_or(PEERS_TIMEOUT) {
                return Ok(survey);
            }
            polling.sleep();
        }
    }

    /// What the verdict is based on.
    pub(super) fn findings(&self) -> verdict::Survey<'_> {
        let status = &self.status;
        let ids = status
            .peers
            .iter()
            .map(|peer| peer.id)
            .chain([status.node_id]);
        verdict::Survey {
            node: status.node_id,
            log: status.log.as_ref(),
            needed_timeout_seconds: status.needed_election_timeout_seconds,
            responses: ids.map(|id| (id, self.response(id).map(report))).collect(),
            goal: self.goal,
        }
    }

    /// The response of whichever node is at the member's address.
    pub(crate) fn response(&self, id: NodeId) -> Option<&Status> {
        match self.status.peers.iter().find(|peer| peer.id == id) {
            Some(peer) => peer.reported.as_ref(),
            None => (id == self.status.node_id).then_some(&self.status),
        }
    }
}
