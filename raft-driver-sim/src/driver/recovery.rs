//! The requests that show that the cluster has recovered from the faults, or from a drill.

use core::time::Duration;

use raft_core::state::State;

use super::history::Asked;
use super::run::{Event, Run, id};
use super::{Driver, Request};

/// The time between two attempts grows within these limits, so that a quick recovery is seen soon
/// and a slow one costs few events.
const SHORTEST_RETRY: Duration = Duration::from_millis(3);
const LONGEST_RETRY: Duration = Duration::from_millis(100);
const RETRIES_PER_ELAPSED_TIME: u32 = 4;

/// These two are several times the longest `Limits::request_timeout` of a run.
const REPLY_TIMEOUT: Duration = Duration::from_secs(40);
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);

/// What is still missing for a recovery.
pub(super) struct Missing {
    pub(super) problem: String,
    /// The requests that would supply it, with their nodes.
    pub(super) requests: Vec<(usize, Asked)>,
}

impl Missing {
    pub(super) fn new(problem: String, node: usize, asked: impl Into<Asked>) -> Self {
        let requests = vec![(node, asked.into())];
        Missing { problem, requests }
    }
}

pub(super) fn is_voter(state: &State, node: usize) -> bool {
    state.membership().voters().any(|voter| voter == id(node))
}

impl<D: Driver> Run<D> {
    /// Earlier requests do not count.
    pub(super) fn begin_recovery(&mut self) {
        self.drilling.since = self.now.max(self.quiet_at);
        self.first_recovery_request = self.history.next_id();
    }

    /// Returns whether the run is over.
    pub(super) fn advance_recovery(&mut self) -> Result<bool, String> {
        if self.now < self.quiet_at {
            self.begin_recovery();
            self.agenda.push(self.quiet_at, Event::Recover);
            return Ok(false);
        }
        let has_recovered = self.drilling.is_timed() || self.send_missing_requests()?;
        if has_recovered && self.advance_drill()? {
            return Ok(true);
        }
        let interval = (self.now - self.drilling.since) / RETRIES_PER_ELAPSED_TIME;
        let interval = interval.clamp(SHORTEST_RETRY, LONGEST_RETRY);
        self.agenda.push(self.now + interval, Event::Recover);
        Ok(false)
    }

    /// Waits until all earlier requests have their replies. Returns whether nothing is missing.
    fn send_missing_requests(&mut self) -> Result<bool, String> {
        if let Some(open) = self.history.oldest_open() {
            if self.now > open.called.max(self.quiet_at) + REPLY_TIMEOUT {
                return Err(format!("{open} has no reply"));
            }
            return Ok(false);
        }
        let Some(Missing { problem, requests }) = self.missing() else {
            return Ok(true);
        };
        if self.now > self.drilling.since + RECOVERY_TIMEOUT {
            let cause = self.drilling.cause();
            return Err(format!(
                "{problem}, although {cause} over {RECOVERY_TIMEOUT:?} ago"
            ));
        }
        for (node, asked) in requests {
            self.submit(node, asked);
        }
        Ok(false)
    }

    fn missing(&self) -> Option<Missing> {
        let Some((leader, state)) = self.leader() else {
            return Some(Missing {
                problem: "there is no leader, for which the nodes must send their packets and call `synced`".to_owned(),
                requests: Vec::new(),
            });
        };
        if let Some(missing) = self.missing_for_drill(leader, state) {
            return Some(missing);
        }
        let members = || self.nodes().filter(|node| self.drilling.takes_part(*node));
        let must_vote = |node: &usize| self.drilling.demoted() != Some(*node);
        if let Some(node) = members()
            .filter(must_vote)
            .find(|node| !is_voter(state, *node))
        {
            let problem = format!(
                "node {node} cannot be added as a voter, for which it needs a snapshot and the log"
            );
            return Some(Missing::new(problem, leader, self.add_voter(node)));
        }
        let Some(readers) = self
            .history
            .readers_of_last_write(self.first_recovery_request)
        else {
            let problem = "the leader acknowledges no write".to_owned();
            return Some(Missing::new(
                problem,
                leader,
                Request::Append(self.history.next_id()),
            ));
        };
        let silent = members().filter(|node| !readers.contains(node));
        let requests: Vec<_> = silent.map(|node| (node, Request::Read.into())).collect();
        let (node, _) = requests.first()?;
        let problem = format!("node {node} serves no read");
        Some(Missing { problem, requests })
    }
}
