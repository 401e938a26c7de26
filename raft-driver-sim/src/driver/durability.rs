//! Checks that a restart keeps what a node has told others. The replies rarely show such a loss: a
//! forgotten vote elects a second leader only if a rival asks at the right moment, and a leader
//! repairs a follower that has lost entries.

use std::collections::BTreeMap;

use raft_core::message::AppendResult;
use raft_core::{HardState, LogIndex, Message, NodeId, Term};

use super::Driver;

const CAUSE: &str = "a record was not durable at `synced`, or was not passed to `restore`";

#[derive(Default)]
pub(super) struct Durability {
    /// For each node, the highest term that it has sent, and the vote that it has sent in that
    /// term.
    votes: BTreeMap<NodeId, (Term, Option<NodeId>)>,
    /// For each node, the last entry that it has acknowledged to the latest leader.
    acknowledged: BTreeMap<NodeId, (Term, LogIndex)>,
}

impl Durability {
    /// Returns whether the message confirms something that the sender had not confirmed before.
    pub(super) fn sent(
        &mut self,
        from: NodeId,
        to: NodeId,
        message: &Message,
    ) -> Result<bool, String> {
        let before = self.confirmed_by(from);
        self.note(from, to, message)?;
        Ok(self.confirmed_by(from) != before)
    }

    fn confirmed_by(&self, node: NodeId) -> impl PartialEq + use<> {
        (
            self.votes.get(&node).copied(),
            self.acknowledged.get(&node).copied(),
        )
    }

    fn note(&mut self, from: NodeId, to: NodeId, message: &Message) -> Result<(), String> {
        if let Message::AppendEntriesResponse(response) = message
            && let AppendResult::Matched { through } = response.result
        {
            let known = self.acknowledged.entry(from).or_default();
            *known = (response.term, through).max(*known);
        }
        let vote = match message {
            // A pre-vote binds nobody, so its term need not be durable.
            Message::RequestPreVote(_) | Message::RequestPreVoteResponse(_) => return Ok(()),
            Message::RequestVote(_) => Some(from),
            Message::RequestVoteResponse(response) => response.vote_granted.then_some(to),
            _ => None,
        };
        let (term, known) = self.votes.entry(from).or_default();
        if message.term() > *term {
            *term = message.term();
            *known = vote;
        } else if let Some(vote) = vote.filter(|_| message.term() == *term)
            && *known.get_or_insert(vote) != vote
        {
            return Err(format!("node {from} votes twice in term {term}"));
        }
        Ok(())
    }

    /// The node has lost its disk, through no fault of its driver.
    pub(super) fn forget(&mut self, node: NodeId) {
        self.votes.remove(&node);
        self.acknowledged.remove(&node);
    }

    /// Called when a node has just started.
    pub(super) fn check_restart(&self, node: NodeId, driver: &impl Driver) -> Result<(), String> {
        let state = driver.state();
        self.check_vote(node, state.hard_state())?;
        let last = state.last_log().index;
        // The leader of a later term may have replaced the entries.
        if let Some(&(term, index)) = self.acknowledged.get(&node)
            && term == state.current_term()
            && last < index
        {
            return Err(format!(
                "node {node} has forgotten entry {index}, which it has acknowledged, and restarts with {last} entries: {CAUSE}"
            ));
        }
        let snapshot = state.log().map(|log| log.base().index);
        match driver.applied().zip(snapshot) {
            Some((applied, snapshot)) if applied < snapshot => Err(format!(
                "node {node} restarts with a database at index {applied}, behind its snapshot at index {snapshot}: \
                 store the index of each `Snapshot` in the database, and make that durable before a `Rewrite` is"
            )),
            _ => Ok(()),
        }
    }

    fn check_vote(&self, node: NodeId, restored: HardState) -> Result<(), String> {
        match self.votes.get(&node) {
            Some(&(term, _)) if restored.current_term < term => Err(format!(
                "node {node} has forgotten term {term}, and restarts in term {}: {CAUSE}",
                restored.current_term
            )),
            Some(&(term, Some(vote)))
                if restored.current_term == term && restored.voted_for != Some(vote) =>
            {
                Err(format!(
                    "node {node} has forgotten its vote for node {vote} in term {term}: {CAUSE}"
                ))
            }
            _ => Ok(()),
        }
    }
}
