//! The invariants, checked against everything that members have sent to their clients and peers.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::message::AppendResult;
use raft_core::{LogIndex, LogPosition, Message, NodeId, Term};
use raft_replica::member::{Member, View};
use raft_replica::{At, CommandError, StateMachine};
use serde::{Deserialize, Serialize};

/// A state machine that lists the ids of its writes, so a state shows any lost, repeated or
/// reordered write.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Journal(Vec<u32>);

impl StateMachine for Journal {
    /// An id and some padding.
    type Command = (u32, String);
    /// The position of the write in the journal.
    type Answer = usize;

    fn apply(&mut self, (id, _): (u32, String), _: &At) -> usize {
        self.0.push(id);
        self.0.len() - 1
    }
}

/// A write in progress.
pub(super) struct Write {
    pub(super) id: u32,
    /// How many writes clients had observed when this one began.
    after: usize,
}

#[derive(Clone, Default)]
pub(super) struct History {
    /// Set when packets are forged. A lying peer can violate any of these invariants.
    pub(super) has_liar: bool,
    /// By cluster id and term. A bootstrap that is interrupted by a wipe starts over with another
    /// cluster id.
    leaders: BTreeMap<(Option<u64>, Term), NodeId>,
    pub(super) latest_leader: usize,
    /// By disk id: the latest vote, and the latest acknowledged entry with the term of its leader.
    votes: BTreeMap<u64, (Term, Option<NodeId>)>,
    matched: BTreeMap<u64, (Term, LogIndex)>,
    /// The last committed entry, and the term of the first member that knew it.
    commit: (LogPosition, Term),
    /// By index: the term, the addresses and incarnations, and the length of the journal.
    terms: BTreeMap<LogIndex, Term>,
    records: BTreeMap<LogIndex, Vec<u8>>,
    lengths: BTreeMap<LogIndex, usize>,
    /// The longest journal so far. All others must be prefixes of it.
    journal: Vec<u32>,
    observed: usize,
    refused: BTreeSet<u32>,
    last_id: u32,
}

impl History {
    /// The length of the longest journal that a client has learnt of, through a write or a read.
    pub(super) fn observed(&self) -> usize {
        self.observed
    }

    #[track_caller]
    fn require(&self, holds: bool, violation: &str) {
        assert!(holds || self.has_liar, "{violation}");
    }

    pub(super) fn published(&mut self, member: &Member, disk: u64, view: &View) {
        self.voted(disk, view.term, view.voted_for);
        let (Some(tenure), state) = (view.tenure, member.state()) else {
            return;
        };
        let id = member.settings().config.id();
        let key = (member.identity(), tenure.term);
        let first = *self.leaders.entry(key).or_insert(id);
        self.require(first == id, "two nodes lead in one term");
        self.latest_leader = id.0 as usize;
        let (entry, known_in) = self.commit;
        if let Some(log) = state.log()
            && tenure.term == state.current_term()
            && tenure.term > known_in
        {
            self.require(
                entry.index <= log.base().index || log.term_at(entry.index) == Some(entry.term),
                "a new leader is missing a committed entry",
            );
        }
    }

    fn voted(&mut self, disk: u64, term: Term, candidate: Option<NodeId>) {
        let vote = self.votes.entry(disk).or_default();
        *vote = (term, candidate).max(*vote);
    }

    pub(super) fn sent(&mut self, disk: u64, to: NodeId, message: &Message) {
        match message {
            Message::RequestVoteResponse(response) if response.vote_granted => {
                self.voted(disk, response.term, Some(to));
            }
            Message::AppendEntriesResponse(response) => {
                if let AppendResult::Matched { through } = response.result {
                    let known = self.matched.entry(disk).or_default();
                    *known = (response.term, through).max(*known);
                }
            }
            _ => {}
        }
    }

    /// A restarted member must still have every vote and entry that it has acknowledged.
    pub(super) fn started(&self, member: &Member) {
        let disk = disk_id(member);
        let state = member.state();
        let term = state.current_term();
        self.require(
            self.votes.get(&disk) <= Some(&(term, state.voted_for())),
            "a restart has lost a term or a vote",
        );
        // Only the leader of a later term may truncate the log.
        self.require(
            self.matched.get(&disk) <= Some(&(term, state.last_log().index)),
            "a restart has lost an acknowledged entry",
        );
    }

    /// Damaged files may lose what their member has acknowledged.
    pub(super) fn forget_acknowledgements(&mut self) {
        self.votes.clear();
        self.matched.clear();
    }

    /// Compares the last committed entry with that of other members, if it is later than
    /// `compared`.
    pub(super) fn committed(&mut self, member: &Member, compared: &mut LogIndex) {
        let state = member.state();
        let Some((index, record)) = member.committed_record(*compared) else {
            return;
        };
        *compared = index;
        let agrees = *self.records.entry(index).or_insert_with(|| record.clone()) == record;
        self.require(agrees, "addresses or incarnations differ at one index");
        if let Some(term) = state.log().and_then(|log| log.term_at(index)) {
            let first = *self.terms.entry(index).or_insert(term);
            self.require(first == term, "two entries are committed at one index");
            if index > self.commit.0.index {
                self.commit = (LogPosition { term, index }, state.current_term());
            }
        }
    }

    pub(super) fn applied(&mut self, index: LogIndex, Journal(ids): &Journal) {
        let length = *self.lengths.entry(index).or_insert(ids.len());
        let is_prefix = ids.iter().zip(&self.journal).all(|(a, b)| a == b);
        self.require(
            length == ids.len() && is_prefix,
            "states differ at one index",
        );
        for id in ids.iter().skip(self.journal.len()) {
            self.require(!self.journal.contains(id), "a write has run twice");
            self.require(!self.refused.contains(id), "a refused write has run");
            self.journal.push(*id);
        }
    }

    pub(super) fn begin_write(&mut self) -> Write {
        self.last_id += 1;
        Write {
            id: self.last_id,
            after: self.observed,
        }
    }

    pub(super) fn end_write(&mut self, write: &Write, result: Result<usize, CommandError>) {
        match result {
            Ok(position) => {
                let has_run = self.journal.get(position) == Some(&write.id);
                self.require(has_run, "a write has the result of another one");
                self.require(position >= write.after, "a write is not linearizable");
                self.observed = self.observed.max(position.saturating_add(1));
            }
            Err(CommandError::Refused(_)) => {
                self.require(!self.journal.contains(&write.id), "a refused write has run");
                self.refused.insert(write.id);
            }
            Err(CommandError::Unknown(_)) => {}
        }
    }

    /// `after` is the value of [`observed`](Self::observed) when the read began.
    pub(super) fn end_read(&mut self, after: usize, Journal(ids): &Journal) {
        self.require(ids.len() >= after, "a read is stale");
        self.observed = self.observed.max(ids.len());
    }
}

pub(super) fn disk_id(member: &Member) -> u64 {
    member.disk().expect("a member with a log has a disk id")
}
