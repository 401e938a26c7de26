//! Checks that terms and votes survive restarts. A forgotten vote rarely shows in the replies, because it elects a second leader only if
//! another candidate of the same term asks at the right moment.

use std::collections::BTreeMap;

use raft_core::{HardState, Message, NodeId, Term};

const CAUSE: &str = "a record was not durable at `synced`, or was not passed to `restore`";

/// For each node, the highest term that it has sent, and the vote that it has sent in that term.
#[derive(Default)]
pub(super) struct Votes(BTreeMap<NodeId, (Term, Option<NodeId>)>);

impl Votes {
    pub(super) fn sent(
        &mut self,
        from: NodeId,
        to: NodeId,
        message: &Message,
    ) -> Result<(), String> {
        let vote = match message {
            // A pre-vote binds nobody, so its term need not be durable.
            Message::RequestPreVote(_) | Message::RequestPreVoteResponse(_) => return Ok(()),
            Message::RequestVote(_) => Some(from),
            Message::RequestVoteResponse(response) => response.vote_granted.then_some(to),
            _ => None,
        };
        let (term, known) = self.0.entry(from).or_default();
        if message.term() > *term {
            (*term, *known) = (message.term(), vote);
        } else if let Some(vote) = vote.filter(|_| message.term() == *term)
            && *known.get_or_insert(vote) != vote
        {
            return Err(format!("node {from} votes twice in term {term}"));
        }
        Ok(())
    }

    /// The node has lost its disk, through no fault of its driver.
    pub(super) fn forget(&mut self, node: NodeId) {
        self.0.remove(&node);
    }

    pub(super) fn check_restart(&self, node: NodeId, restored: HardState) -> Result<(), String> {
        match self.0.get(&node) {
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
