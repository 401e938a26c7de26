//! Asks a member for the verdict of `raft members`.
//!
//! The reports are read directly from the peers that a request and its response could reach. So a
//! survey is never hampered by a lost datagram or an outdated address, and promises at least as
//! much as a real one.

use raft_core::{LogIndex, NodeId};
use raft_replica::Storage;
use raft_replica::member::Stats;
use raft_replica::member::verdict::{Report, Survey, Verdict};

use super::members::Cluster;

impl<S: Storage> Cluster<'_, S> {
    /// The verdict of a node that is asked now, unless it is down or suspended. Not a stable
    /// interface.
    #[doc(hidden)]
    pub fn verdict(&self, node: NodeId) -> Option<Verdict> {
        let stats = self.member(node)?.member().stats();
        let mut survey = self.survey(node, &stats, None)?;
        survey.goal = survey.next_goal();
        Some(survey.verdict())
    }

    /// The survey of a machine with these statistics, unless it is down or suspended.
    pub(super) fn survey<'s>(
        &self,
        machine: NodeId,
        stats: &'s Stats,
        goal: Option<LogIndex>,
    ) -> Option<Survey<'s>> {
        let member = self.member(machine)?.member();
        let node = member.settings().config.id();
        let response = |id| {
            let peer = self.wires.names.machine(machine, id);
            let returns = self.wires.names.machine(peer, node) == machine;
            let is_reached = self.is_heard(machine, peer) && self.is_heard(peer, machine);
            (
                id,
                (returns && is_reached).then(|| self.report(peer)).flatten(),
            )
        };
        let own = (node, Some(self.report(machine)?));
        let peers = member.state().membership().peers_of(node);
        Some(Survey {
            node,
            log: stats.log.as_ref(),
            needed_timeout_seconds: stats
                .needed_election_timeout
                .map(|timeout| timeout.as_secs_f64()),
            responses: peers.map(response).chain([own]).collect(),
            goal,
        })
    }

    /// Whether the transport of one machine gets datagrams from another one. That needs no turn of
    /// its member.
    fn is_heard(&self, from: NodeId, to: NodeId) -> bool {
        self.host(from).runs()
            && !self.wires.network.is_cut(from.0 as usize, to.0 as usize)
            && self.wires.addresses.connects(from, to)
    }

    fn report(&self, machine: NodeId) -> Option<Report> {
        let member = self
            .member(machine)
            .filter(|_| self.host(machine).runs())?
            .member();
        let view = member.view();
        let stats = member.stats();
        let is_heard = |id| self.is_heard(self.wires.names.machine(machine, id), machine);
        let witness = member.settings().config.witness();
        Some(Report {
            role: view.role,
            term: view.term,
            leader: view.leader,
            may_lead: !stats.paused && stats.fit && !witness,
            paused: stats.paused,
            witness,
            voters_reachable: member.voters_reachable(is_heard),
            commit: stats.log.map(|log| log.commit),
        })
    }
}
