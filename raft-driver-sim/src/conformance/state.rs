//! The state of the specification, and the effect of each action on it. `spec/proof/state.py`
//! describes the variables.
//!
//! A set of entries that contains all prefixes of its elements is stored as its longest log. The
//! history that no guard reads is omitted.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use raft_core::{LogIndex, NodeId, Term};
use serde::Serialize;

use super::actions::Action;
use super::logs::{Branch, Config, EMPTY, Log, Logs, Members};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub(super) enum Role {
    #[default]
    Follower,
    Candidate,
    Leader,
}

/// The highest acknowledgements of one term.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(super) struct Acks {
    pub(super) queued: LogIndex,
    pub(super) sent: LogIndex,
}

#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct Node {
    pub(super) term: Term,
    pub(super) votes: BTreeMap<Term, NodeId>,
    pub(super) durable: Log,
    pub(super) role: Role,
    pub(super) log: Log,
    pub(super) snapshot: Log,
    pub(super) commit: Log,
    pub(super) last_applied: Log,
    pub(super) verified: Log,
    /// Each log that the node has truncated since it started, and the last index that it kept.
    pub(super) deleted: Vec<(Log, LogIndex)>,
    pub(super) queued_commits: VecDeque<Log>,
    pub(super) acks: BTreeMap<Term, Acks>,
    /// The log with which the node requested votes in each term.
    pub(super) requests: BTreeMap<Term, Log>,
    /// The entries that the node has counted as a leader, and that a crash could still take.
    #[serde(skip)]
    pub(super) at_risk: Vec<Log>,
}

impl Node {
    pub(super) fn acks(&self, term: Term) -> Acks {
        self.acks.get(&term).copied().unwrap_or_default()
    }

    fn enter_term(&mut self, term: Term) {
        self.term = term;
        self.role = Role::Follower;
        self.verified = EMPTY;
    }

    fn commit_to(&mut self, entry: Log) {
        self.commit = entry;
        self.queued_commits.push_back(entry);
    }

    fn replace_log(&mut self, logs: &Logs, new: Log) {
        let kept = logs.common(self.log, new);
        if kept != self.log {
            self.deleted.push((self.log, kept.index));
        }
        self.durable = logs.common(self.durable, new);
        self.log = new;
    }
}

#[derive(Clone, Debug)]
pub(super) struct Spec {
    pub(super) nodes: Vec<Node>,
    pub(super) logs: Logs,
    pub(super) applied: Log,
    /// Each counted entry that its leader has lost.
    pub(super) lost: Vec<Log>,
    /// The reads in progress.
    pub(super) reads: BTreeMap<u64, Read>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Read {
    /// The lowest term with which each node has answered.
    pub(super) answers: BTreeMap<NodeId, Term>,
    /// The logs with which a leader has confirmed the read. Each is a prefix of the later ones.
    pub(super) confirmed: BTreeSet<Log>,
}

pub(super) fn longer(one: Log, other: Log) -> Log {
    if one.index >= other.index { one } else { other }
}

impl Spec {
    pub(super) fn new(nodes: usize, members: Members) -> Spec {
        Spec {
            nodes: vec![Node::default(); nodes],
            logs: Logs::new(members),
            applied: EMPTY,
            lost: Vec::new(),
            reads: BTreeMap::new(),
        }
    }

    pub(super) fn node(&self, id: NodeId) -> &Node {
        &self.nodes[id.0 as usize]
    }

    /// Executes an action whose guards hold.
    pub(super) fn execute(&mut self, id: NodeId, action: &Action) {
        let node = &mut self.nodes[id.0 as usize];
        let logs = &mut self.logs;
        match *action {
            Action::RaiseTerm { term } => node.enter_term(term),
            Action::StepDown => node.role = Role::Follower,
            Action::Campaign => {
                node.enter_term(Term(node.term.0 + 1));
                node.role = Role::Candidate;
                node.votes.insert(node.term, id);
                node.requests.insert(node.term, node.log);
            }
            Action::GrantVote { candidate } => _ = node.votes.insert(node.term, candidate),
            Action::BecomeLeader { .. } => become_leader(id, node, logs),
            Action::AppendCommands { entry } => append(node, logs, entry, None),
            Action::ChangeMembers { entry, members } => append(node, logs, entry, Some(members)),
            Action::SendEntries { term, entry, base } => {
                if let Some(branch) = logs.branches.get_mut(&term) {
                    branch.sent = Some(longer(branch.sent.unwrap_or(EMPTY), entry));
                    branch.sent_commit = branch.sent_commit.max(base.index);
                }
            }
            Action::ReceiveEntries { entry, .. } => {
                if !logs.is_prefix(entry, node.log) {
                    node.replace_log(logs, entry);
                }
                node.verified = longer(node.verified, entry);
            }
            Action::QueueAck { through } => {
                let acks = node.acks.entry(node.term).or_default();
                acks.queued = acks.queued.max(through);
            }
            Action::SendAck { term, through } => {
                let acks = node.acks.entry(term).or_default();
                acks.sent = acks.sent.max(through);
            }
            Action::AdvanceCommit { entry, .. } => {
                node.commit_to(entry);
                node.at_risk
                    .retain(|position| position.index > node.durable.index);
                node.at_risk.push(entry);
            }
            Action::FollowCommit { entry } => node.commit_to(entry),
            Action::LearnCommit { own, .. } => node.commit_to(own),
            Action::InstallSnapshot { entry } => {
                node.replace_log(logs, entry);
                node.commit_to(entry);
                node.snapshot = entry;
                node.verified = EMPTY;
            }
            Action::Compact { entry } => node.snapshot = entry,
            Action::Sync { entry } => node.durable = entry,
            Action::Apply { entry } => {
                node.queued_commits
                    .retain(|position| position.index > entry.index);
                node.last_applied = longer(node.last_applied, entry);
                self.applied = longer(self.applied, entry);
            }
            Action::Restart { entry, base } => self.restart(id, entry, base),
            Action::BeginRead { read } => _ = self.reads.insert(read, Read::default()),
            Action::AnswerRead { read } => {
                let answers = &mut self.reads.entry(read).or_default().answers;
                answers.entry(id).or_insert(node.term);
            }
            Action::ConfirmRead { read, .. } => {
                let confirmed = &mut self.reads.entry(read).or_default().confirmed;
                confirmed.insert(node.last_applied);
            }
            Action::ServeRead { .. } => {}
        }
    }

    fn restart(&mut self, id: NodeId, log: Log, base: Log) {
        let node = &mut self.nodes[id.0 as usize];
        let mut old = core::mem::take(node);
        let lost = old.at_risk.into_iter();
        let lost = lost.filter(|position| !self.logs.is_prefix(*position, log));
        self.lost.extend(lost);
        for acks in old.acks.values_mut() {
            acks.queued = acks.sent;
        }
        *node = Node {
            term: old.term,
            votes: old.votes,
            acks: old.acks,
            requests: old.requests,
            log,
            durable: log,
            snapshot: base,
            commit: base,
            last_applied: base,
            ..Node::default()
        };
    }
}

fn become_leader(id: NodeId, node: &mut Node, logs: &mut Logs) {
    node.role = Role::Leader;
    let branch = Branch {
        winner: id,
        first_log: node.log,
        latest_log: node.log,
        sent: None,
        sent_commit: LogIndex(0),
        configs: vec![*logs.config(node.log)],
    };
    logs.branches.insert(node.term, branch);
}

fn append(node: &mut Node, logs: &mut Logs, entry: Log, change: Option<Members>) {
    node.log = entry;
    if let Some(branch) = logs.branches.get_mut(&node.term) {
        branch.latest_log = entry;
        branch.configs.extend(change.map(|members| Config {
            entry,
            members,
            prerequisite: node.commit,
        }));
    }
}
