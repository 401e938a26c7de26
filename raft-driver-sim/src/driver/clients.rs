//! The requests of a run: random ones during the faults, and then those that show that the cluster has recovered.

use core::time::Duration;

use raft_core::state::{RoleKind, State};

use super::faults::up_to;
use super::run::{Event, Input, NODES, Run, id};
use super::{Driver, Request};
use crate::random::Chance;

/// The longest time between two bursts of requests.
const REQUEST_INTERVAL: Duration = Duration::from_millis(120);
/// The most requests that arrive at once. A burst makes batches, which small packets split.
const LONGEST_BURST: u64 = 4;
/// The time between two attempts of the recovery phase.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// These two are several times the longest `Limits::request_timeout` of a run.
const REPLY_TIMEOUT: Duration = Duration::from_secs(40);
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);

impl<D: Driver> Run<D> {
    /// The node that considers itself the leader of the highest term.
    fn leader(&self) -> Option<(usize, &State)> {
        let states = (0..NODES)
            .filter(|node| self.drill.stranger() != Some(*node))
            .filter_map(|node| Some((node, self.machines[node].process.as_ref()?.driver.state())));
        let leaders = states.filter(|(_, state)| state.role().kind() == RoleKind::Leader);
        leaders.max_by_key(|(_, state)| state.current_term())
    }

    /// Picks the leader with this chance, and otherwise any node.
    pub(super) fn pick_node(&mut self, leader: Chance) -> usize {
        let any = self.random.below(NODES as u64) as usize;
        let prefers_leader = self.random.chance(leader);
        self.leader()
            .filter(|_| prefers_leader)
            .map_or(any, |(node, _)| node)
    }

    pub(super) fn submit(&mut self, node: usize, request: Request) {
        if self.machines[node].process.is_some() {
            let id = self.history.submit(node, request.clone(), self.now);
            self.deliver(node, Input::Request(id, request));
        }
    }

    fn add_voter(&self, node: usize) -> Request {
        Request::AddVoter(id(node), self.plan.addresses[node].clone())
    }

    pub(super) fn send_random_request(&mut self) {
        for _ in 0..self.random.between(1, LONGEST_BURST) {
            let member = self.random.below(NODES as u64) as usize;
            let request = match self.random.below(100) {
                0..65 => Request::Append(self.history.next_id()),
                65..96 => Request::Read,
                96..99 => self.add_voter(member),
                _ => Request::Remove(id(member)),
            };
            // Most reads go to any node, because followers and deposed leaders are the ones that can be stale.
            let node = self.pick_node(Chance::percent(if request == Request::Read {
                20
            } else {
                75
            }));
            self.submit(node, request);
        }
        self.first_recovery_request = self.history.next_id();
        self.agenda.push(
            self.now + up_to(REQUEST_INTERVAL, &mut self.random),
            Event::Client,
        );
    }

    /// Sends the next request of the recovery phase, one at a time. Returns whether the run is over.
    pub(super) fn advance_recovery(&mut self) -> Result<bool, String> {
        let step = self.next_recovery_step();
        if self.history.oldest_open().is_none() && step.is_none() && self.advance_drill()? {
            return Ok(true);
        }
        match (self.history.oldest_open(), step) {
            (Some(open), _) if self.now > open.called + REPLY_TIMEOUT => {
                return Err(format!("{open} has no reply"));
            }
            (None, Some((problem, _))) if self.now > self.drill.since + RECOVERY_TIMEOUT => {
                return Err(format!(
                    "{problem}, although {} over {RECOVERY_TIMEOUT:?} ago",
                    self.drill.cause()
                ));
            }
            (None, Some((_, Some((node, request))))) => self.submit(node, request),
            _ => {}
        }
        self.agenda.push(self.now + RETRY_INTERVAL, Event::Client);
        Ok(false)
    }

    /// What is still missing for a recovery, and the request that would supply it.
    fn next_recovery_step(&self) -> Option<(String, Option<(usize, Request)>)> {
        let Some((leader, state)) = self.leader() else {
            return Some((
                "there is no leader, for which the nodes must send their packets and call `synced`"
                    .to_owned(),
                None,
            ));
        };
        let is_voter = |node: &usize| state.membership().voters().any(|voter| voter == id(*node));
        let outsider = self.drill.removed().or(self.drill.stranger());
        let members = || (0..NODES).filter(move |node| outsider != Some(*node));
        if let Some(node) = self.drill.removed().filter(is_voter) {
            let problem = format!("node {node} cannot be removed");
            return Some((problem, Some((leader, Request::Remove(id(node))))));
        }
        if let Some(node) = members().find(|node| !is_voter(node)) {
            let problem = format!(
                "node {node} cannot be added as a voter, for which it needs a snapshot and the log"
            );
            return Some((problem, Some((leader, self.add_voter(node)))));
        }
        let Some(readers) = self
            .history
            .readers_of_last_write(self.first_recovery_request)
        else {
            let write = Request::Append(self.history.next_id());
            return Some((
                "the leader acknowledges no write".to_owned(),
                Some((leader, write)),
            ));
        };
        let node = members().find(|node| !readers.contains(node))?;
        Some((
            format!("node {node} serves no read"),
            Some((node, Request::Read)),
        ))
    }
}
