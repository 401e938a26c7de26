//! Safety checks that must hold under all faults, for any state machine.

use std::collections::BTreeMap;

use raft_core::message::AppendResult;
use raft_core::state::State;
use raft_core::{LogIndex, Message, NodeId, Term};
use raft_replica::member::View;

/// What members have published to their drivers or sent to their peers, and so must never forget.
#[derive(Default)]
pub(super) struct Safety {
    leaders: BTreeMap<Term, NodeId>,
    /// The latest term and vote, by disk id.
    votes: BTreeMap<u64, (Term, Option<NodeId>)>,
    /// The last entry that each disk has acknowledged, and the term of that leader.
    acknowledged: BTreeMap<u64, (Term, LogIndex)>,
    digests: BTreeMap<LogIndex, u64>,
}

impl Safety {
    pub(super) fn leaders(&self) -> &BTreeMap<Term, NodeId> {
        &self.leaders
    }

    pub(super) fn published(&mut self, node: NodeId, disk: u64, view: &View) -> Result<(), String> {
        self.voted(disk, view.term, view.voted_for);
        match view.tenure.map(|tenure| {
            (
                tenure.term,
                *self.leaders.entry(tenure.term).or_insert(node),
            )
        }) {
            Some((term, first)) if first != node => {
                Err(format!("nodes {first} and {node} lead in term {term}"))
            }
            _ => Ok(()),
        }
    }

    fn voted(&mut self, disk: u64, term: Term, candidate: Option<NodeId>) {
        let vote = self.votes.entry(disk).or_default();
        *vote = (term, candidate).max(*vote);
    }

    pub(super) fn sent(&mut self, from: u64, to: NodeId, message: &Message) {
        match message {
            Message::RequestVoteResponse(response) if response.vote_granted => {
                self.voted(from, response.term, Some(to))
            }
            Message::AppendEntriesResponse(response) => {
                if let AppendResult::Matched { through } = response.result {
                    let known = self.acknowledged.entry(from).or_default();
                    *known = (response.term, through).max(*known);
                }
            }
            _ => {}
        }
    }

    pub(super) fn forget(&mut self, disk: u64) {
        self.votes.remove(&disk);
        self.acknowledged.remove(&disk);
    }

    pub(super) fn forget_states(&mut self) {
        self.digests.clear();
    }

    pub(super) fn started(&self, node: NodeId, disk: u64, state: &State) -> Result<(), String> {
        let term = state.current_term();
        let last = state.last_log().index;
        if let Some((told, _)) = self
            .votes
            .get(&disk)
            .filter(|told| **told > (term, state.voted_for()))
        {
            return Err(format!(
                "node {node} has forgotten term {told} or its vote in it"
            ));
        }
        // Only the leader of a later term may truncate the log.
        match self
            .acknowledged
            .get(&disk)
            .filter(|told| **told > (term, last))
        {
            Some((_, index)) => Err(format!(
                "node {node} has acknowledged entry {index}, and restarts with {last} entries"
            )),
            None => Ok(()),
        }
    }

    /// Whether a member has had another state after this entry.
    pub(super) fn contradicts(&self, index: LogIndex, digest: u64) -> bool {
        self.digests
            .get(&index)
            .is_some_and(|known| *known != digest)
    }

    /// Records the digest of the state after an entry. Returns whether it equals all earlier
    /// digests for that entry.
    pub(super) fn agrees(&mut self, index: LogIndex, digest: u64) -> bool {
        *self.digests.entry(index).or_insert(digest) == digest
    }
}
