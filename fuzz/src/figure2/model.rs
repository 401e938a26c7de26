//! The rules of the paper's Figure 2, written from the paper, in its words and order. No pre-vote,
//! no leases, no rounds, no timers, no snapshots.
//!
//! Four rules are ours:
//! - A server that knows the leader of its term votes for no other server in that term.
//! - A heartbeat says nothing about the log.
//! - A candidate or leader that receives entries from another leader only becomes a follower. The
//!   leader resends the entries.
//! - A new leader appends an entry at once (section 8).
//!
//! nextIndex is missing: any value above matchIndex is right, and a bad one only costs time.

use std::collections::{BTreeMap, BTreeSet};

/// A server, from 1.
pub(super) type Id = u64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) term: u64,
    /// Zero for a leader's first entry.
    pub(super) command: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Is {
    Follower,
    Candidate,
    Leader,
}

/// RPCs and their results, as one-way messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Rpc {
    RequestVote {
        term: u64,
        last_log_index: u64,
        last_log_term: u64,
    },
    RequestVoteResult {
        term: u64,
        vote_granted: bool,
    },
    Heartbeat {
        term: u64,
    },
    HeartbeatResult {
        term: u64,
    },
    AppendEntries {
        term: u64,
        prev_log_index: u64,
        prev_log_term: u64,
        entries: Vec<Entry>,
        leader_commit: u64,
    },
    /// The result names the last entry that is known to be equal, because it does not carry its
    /// request.
    AppendEntriesResult {
        term: u64,
        success: bool,
        match_index: u64,
    },
}

impl Rpc {
    fn term(&self) -> u64 {
        match *self {
            Rpc::RequestVote { term, .. }
            | Rpc::RequestVoteResult { term, .. }
            | Rpc::Heartbeat { term }
            | Rpc::HeartbeatResult { term }
            | Rpc::AppendEntries { term, .. }
            | Rpc::AppendEntriesResult { term, .. } => term,
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct Server {
    pub(super) id: Id,
    servers: u64,
    // "Updated on stable storage before responding to RPCs."
    pub(super) current_term: u64,
    pub(super) voted_for: Option<Id>,
    /// The first entry has index 1.
    pub(super) log: Vec<Entry>,
    // Volatile.
    pub(super) is: Is,
    pub(super) votes: BTreeSet<Id>,
    pub(super) leader: Option<Id>,
    pub(super) commit_index: u64,
    last_applied: u64,
    /// Of the other servers. "Reinitialized after election."
    match_index: BTreeMap<Id, u64>,
}

impl Server {
    pub(super) fn new(id: Id, servers: u64) -> Server {
        Server {
            id,
            servers,
            current_term: 0,
            voted_for: None,
            log: Vec::new(),
            is: Is::Follower,
            votes: BTreeSet::new(),
            leader: None,
            commit_index: 0,
            last_applied: 0,
            match_index: BTreeMap::new(),
        }
    }

    /// "When servers start up, they begin as followers."
    pub(super) fn restart(&mut self) {
        self.follow(None);
        self.commit_index = 0;
        self.last_applied = 0;
    }

    pub(super) fn follow(&mut self, leader: Option<Id>) {
        self.is = Is::Follower;
        self.votes.clear();
        self.leader = leader;
    }

    pub(super) fn last_index(&self) -> u64 {
        self.log.len() as u64
    }

    /// Zero before the first entry, and `None` after the last.
    pub(super) fn term_at(&self, index: u64) -> Option<u64> {
        match index {
            0 => Some(0),
            _ => self.log.get(index as usize - 1).map(|entry| entry.term),
        }
    }

    pub(super) fn receive(&mut self, from: Id, rpc: Rpc) -> Vec<(Id, Rpc)> {
        let was = self.is;
        // "If RPC request or response contains term T > currentTerm: set currentTerm = T, convert
        // to follower."
        if rpc.term() > self.current_term {
            self.current_term = rpc.term();
            self.voted_for = None;
            self.follow(None);
        }
        let current = self.current_term;
        match rpc {
            Rpc::RequestVote {
                term,
                last_log_index,
                last_log_term,
            } => {
                let vote_granted = self.grants(from, term, last_log_index, last_log_term);
                if vote_granted {
                    self.voted_for = Some(from);
                }
                let term = current;
                vec![(from, Rpc::RequestVoteResult { term, vote_granted })]
            }
            Rpc::RequestVoteResult { term, vote_granted } => {
                let counts = self.is == Is::Candidate && term == current && vote_granted;
                if counts {
                    self.votes.insert(from);
                }
                self.lead_if_elected()
            }
            Rpc::Heartbeat { term } => {
                // "If AppendEntries RPC received from new leader: convert to follower."
                if term == current {
                    self.follow(Some(from));
                }
                vec![(from, Rpc::HeartbeatResult { term: current })]
            }
            Rpc::AppendEntries {
                term,
                prev_log_index,
                prev_log_term,
                entries,
                leader_commit,
            } => {
                if term == current {
                    self.follow(Some(from));
                    if was != Is::Follower {
                        return Vec::new();
                    }
                }
                let appended =
                    term == current && self.term_at(prev_log_index) == Some(prev_log_term);
                let match_index = prev_log_index + entries.len() as u64;
                if appended {
                    self.append(prev_log_index, &entries);
                    // "5. If leaderCommit > commitIndex, set commitIndex = min(leaderCommit, index
                    // of last new entry)."
                    self.commit_index = self.commit_index.max(leader_commit.min(match_index));
                }
                let result = Rpc::AppendEntriesResult {
                    term: current,
                    success: appended,
                    match_index,
                };
                vec![(from, result)]
            }
            Rpc::AppendEntriesResult {
                term,
                success,
                match_index,
            } => {
                if self.is == Is::Leader && term == current && success {
                    // "If successful: update nextIndex and matchIndex for follower."
                    let known = self.match_index.entry(from).or_default();
                    *known = match_index.max(*known);
                    self.commit();
                }
                Vec::new()
            }
            Rpc::HeartbeatResult { .. } => Vec::new(),
        }
    }

    /// "3. If an existing entry conflicts with a new one (same index but different terms), delete
    /// the existing entry and all that follow it. 4. Append any new entries not already in the
    /// log."
    fn append(&mut self, prev_log_index: u64, entries: &[Entry]) {
        for (index, entry) in (prev_log_index + 1..).zip(entries) {
            if self.term_at(index).is_some_and(|term| term != entry.term) {
                self.log.truncate(index as usize - 1);
            }
            if index > self.last_index() {
                self.log.push(*entry);
            }
        }
    }

    /// "1. Reply false if term < currentTerm. 2. If votedFor is null or candidateId, and
    /// candidate's log is at least as up-to-date as receiver's log, grant vote."
    fn grants(&self, candidate: Id, term: u64, last_index: u64, last_term: u64) -> bool {
        if term < self.current_term {
            return false;
        }
        if self.voted_for.is_some_and(|id| id != candidate) {
            return false;
        }
        if self.leader.is_some_and(|id| id != candidate) {
            return false;
        }
        // "If the logs have last entries with different terms, then the log with the later term is
        // more up-to-date. If the logs end with the same term, then whichever log is longer is more
        // up-to-date."
        let own_term = self.term_at(self.last_index()).unwrap_or_default();
        if last_term != own_term {
            last_term > own_term
        } else {
            last_index >= self.last_index()
        }
    }

    /// "On conversion to candidate, start election: increment currentTerm, vote for self, reset
    /// election timer, send RequestVote RPCs to all other servers."
    pub(super) fn election_timeout_elapses(&mut self) -> Vec<(Id, Rpc)> {
        self.current_term += 1;
        self.voted_for = Some(self.id);
        self.is = Is::Candidate;
        self.votes = BTreeSet::from([self.id]);
        self.leader = None;
        if self.servers == 1 {
            return self.lead_if_elected();
        }
        self.send_to_others(&Rpc::RequestVote {
            term: self.current_term,
            last_log_index: self.last_index(),
            last_log_term: self.term_at(self.last_index()).unwrap_or_default(),
        })
    }

    /// "If votes received from majority of servers: become leader." "Upon election: send initial
    /// empty AppendEntries RPCs."
    fn lead_if_elected(&mut self) -> Vec<(Id, Rpc)> {
        if self.is != Is::Candidate || 2 * self.votes.len() as u64 <= self.servers {
            return Vec::new();
        }
        self.is = Is::Leader;
        self.leader = Some(self.id);
        self.match_index.clear();
        self.receive_command(0);
        self.send_heartbeats()
    }

    /// "Repeat during idle periods to prevent election timeouts."
    pub(super) fn send_heartbeats(&self) -> Vec<(Id, Rpc)> {
        self.send_to_others(&Rpc::Heartbeat {
            term: self.current_term,
        })
    }

    /// "If command received from client: append entry to local log."
    pub(super) fn receive_command(&mut self, command: u64) {
        if self.is == Is::Leader {
            let term = self.current_term;
            self.log.push(Entry { term, command });
            self.commit();
        }
    }

    /// "If there exists an N such that N > commitIndex, a majority of matchIndex\[i\] >= N, and
    /// log\[N\].term == currentTerm: set commitIndex = N."
    fn commit(&mut self) {
        let majority_has = |n: &u64| {
            let others = self.match_index.values().filter(|index| *index >= n);
            2 * (1 + others.count() as u64) > self.servers
        };
        let mut indexes = (self.commit_index + 1..=self.last_index()).rev();
        let n = indexes.find(|n| majority_has(n) && self.term_at(*n) == Some(self.current_term));
        self.commit_index = n.unwrap_or(self.commit_index);
    }

    /// "If commitIndex > lastApplied: increment lastApplied, apply log\[lastApplied\] to state
    /// machine."
    pub(super) fn apply(&mut self) -> Option<(u64, Entry)> {
        if self.commit_index <= self.last_applied {
            return None;
        }
        self.last_applied += 1;
        let entry = self.log.get(self.last_applied as usize - 1);
        Some((self.last_applied, *entry.expect("a committed entry")))
    }

    /// Whether a leader may send this AppendEntries RPC: for any nextIndex above matchIndex, "with
    /// log entries starting at nextIndex".
    pub(super) fn may_send(&self, to: Id, rpc: &Rpc) -> bool {
        let Rpc::AppendEntries {
            term,
            prev_log_index,
            prev_log_term,
            entries,
            leader_commit,
        } = rpc
        else {
            return true;
        };
        let first = *prev_log_index as usize;
        self.is == Is::Leader
            && *term == self.current_term
            && *prev_log_index >= self.match_index.get(&to).copied().unwrap_or_default()
            && self.term_at(*prev_log_index) == Some(*prev_log_term)
            && self.log.get(first..first + entries.len()) == Some(entries)
            && *leader_commit <= self.last_index()
    }

    fn send_to_others(&self, rpc: &Rpc) -> Vec<(Id, Rpc)> {
        let others = (1..=self.servers).filter(|id| *id != self.id);
        others.map(|id| (id, rpc.clone())).collect()
    }
}
