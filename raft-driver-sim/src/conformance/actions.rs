//! The actions of the specification and their guards. `spec/proof/actions.py` explains them, under
//! the same names and in the same order.

use raft_core::{LogIndex, NodeId, Term};
use serde::{Deserialize, Serialize};

use super::logs::{EMPTY, Log, Members, NodeSet};
use super::state::{Node, Role, Spec};

/// An action of one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "name", rename_all = "snake_case")]
pub(super) enum Action {
    RaiseTerm { term: Term },
    StepDown,
    Campaign,
    GrantVote { candidate: NodeId },
    BecomeLeader { quorum: NodeSet },
    AppendCommands { entry: Log },
    ChangeMembers { entry: Log, members: Members },
    SendEntries { term: Term, entry: Log, base: Log },
    ReceiveEntries { previous: Log, entry: Log, own: Log },
    QueueAck { through: LogIndex },
    SendAck { term: Term, through: LogIndex },
    AdvanceCommit { entry: Log, quorum: NodeSet },
    FollowCommit { entry: Log },
    LearnCommit { entry: Log, own: Log },
    InstallSnapshot { entry: Log },
    Compact { entry: Log },
    Sync { entry: Log },
    Apply { entry: Log },
    Restart { entry: Log, base: Log },
    BeginRead { read: u64 },
    AnswerRead { read: u64 },
    ConfirmRead { read: u64, quorum: NodeSet },
    ServeRead { read: u64, entry: Log, base: Log },
}

/// The error is the name of the first guard that does not hold.
type Verdict = Result<(), &'static str>;

fn guard(name: &'static str, holds: bool) -> Verdict {
    if holds { Ok(()) } else { Err(name) }
}

/// Tests the guards of an action.
pub(super) fn check(spec: &Spec, id: NodeId, action: &Action) -> Verdict {
    let node = spec.node(id);
    let guards = Guards { spec, id, node };
    match *action {
        Action::RaiseTerm { term } => guard("term_is_higher", term > node.term),
        Action::StepDown => Ok(()),
        Action::Campaign => guard(
            "counted_entries_are_durable",
            node.at_risk
                .iter()
                .all(|log| guards.prefix(*log, node.durable)),
        ),
        Action::GrantVote { candidate } => guards.grant_vote(candidate),
        Action::BecomeLeader { quorum } => guards.become_leader(quorum),
        Action::AppendCommands { entry } => guards.append_commands(entry),
        Action::ChangeMembers { entry, members } => guards.change_members(entry, members),
        Action::SendEntries { term, entry, base } => guards.send_entries(term, entry, base),
        Action::ReceiveEntries {
            previous,
            entry,
            own,
        } => guards.receive_entries(previous, entry, own),
        Action::QueueAck { through } => guards.queue_ack(through),
        Action::SendAck { term, through } => guards.send_ack(term, through),
        Action::AdvanceCommit { entry, quorum } => guards.advance_commit(entry, quorum),
        Action::FollowCommit { entry } => guards.follow_commit(entry),
        Action::LearnCommit { entry, own } => guards.learn_commit(entry, own),
        Action::InstallSnapshot { entry } => guards.install_snapshot(entry),
        Action::Compact { entry } => guard(
            "entry_is_applied",
            guards.is_applied(entry) && guards.prefix(entry, node.commit),
        ),
        Action::Sync { entry } => guard(
            "advances_in_log",
            guards.prefix(node.durable, entry) && guards.prefix(entry, node.log),
        ),
        Action::Apply { entry } => guards.apply(entry),
        Action::Restart { entry, base } => guards.restart(entry, base),
        Action::BeginRead { read } => guard("read_is_new", !spec.reads.contains_key(&read)),
        Action::AnswerRead { read } => guard("read_has_begun", spec.reads.contains_key(&read)),
        Action::ConfirmRead { read, quorum } => guards.confirm_read(read, quorum),
        Action::ServeRead { read, entry, base } => guards.serve_read(read, entry, base),
    }
}

/// The state before an action, and the node that acts.
struct Guards<'a> {
    spec: &'a Spec,
    id: NodeId,
    node: &'a Node,
}

impl Guards<'_> {
    fn grant_vote(&self, candidate: NodeId) -> Verdict {
        let Node { term, log, .. } = self.node;
        let theirs = self.spec.node(candidate).requests.get(term);
        guard("vote_was_requested", theirs.is_some())?;
        guard("has_not_voted", !self.node.votes.contains_key(term))?;
        let is_up_to_date =
            theirs.is_some_and(|position| (position.term, position.index) >= (log.term, log.index));
        guard("candidate_is_up_to_date", is_up_to_date)
    }

    fn become_leader(&self, quorum: NodeSet) -> Verdict {
        guard("is_candidate", self.node.role == Role::Candidate)?;
        let has_voted = |voter| self.spec.node(voter).votes.get(&self.node.term) == Some(&self.id);
        guard("quorum_has_voted", quorum.iter().all(has_voted))?;
        self.is_majority(quorum)
    }

    fn append_commands(&self, entry: Log) -> Verdict {
        self.is_leader()?;
        guard("extends_log", entry.index > self.node.log.index)?;
        guard("has_current_term", entry.term == self.node.term)
    }

    fn change_members(&self, entry: Log, members: Members) -> Verdict {
        let logs = &self.spec.logs;
        let node = self.node;
        let latest = logs.config(node.log);
        self.is_leader()?;
        guard("extends_log", entry.index.0 == node.log.index.0 + 1)?;
        guard("has_current_term", entry.term == node.term)?;
        let is_similar = members.voters.is_similar_to(latest.members.voters);
        guard("changes_one_voter", is_similar)?;
        guard("has_committed_in_term", node.commit.term == node.term)?;
        let is_committed = logs.config(node.commit).entry == latest.entry;
        guard("previous_change_is_committed", is_committed)
    }

    fn send_entries(&self, term: Term, entry: Log, base: Log) -> Verdict {
        let logs = &self.spec.logs;
        let durable = self.node.durable;
        guard("has_won_term", logs.winner(term) == Some(self.id))?;
        let latest = logs.branches[&term].latest_log;
        let are_from_term = self.prefix(entry, latest) && self.prefix(base, latest);
        guard("entries_are_from_term", are_from_term)?;
        guard("has_written_entries", self.has_written(entry))?;
        guard("commit_is_applied", self.is_applied(base))?;
        let mut unsynced = logs
            .changes(entry)
            .take_while(|config| !self.prefix(config.prerequisite, durable));
        let is_early = unsynced.any(|config| logs.winner(config.entry.term) == Some(self.id));
        guard("prerequisites_are_durable", !is_early)
    }

    fn receive_entries(&self, previous: Log, entry: Log, own: Log) -> Verdict {
        let node = self.node;
        self.is_follower()?;
        let were_sent = self.sent().is_some_and(|sent| self.prefix(entry, sent));
        let were_sent = were_sent && self.prefix(previous, entry);
        guard("entries_were_sent", were_sent)?;
        let matches = self.prefix(own, node.log) && own == previous;
        guard("previous_entry_matches", matches)?;
        let keeps = self.prefix(entry, node.log) || self.prefix(node.commit, entry);
        guard("keeps_committed_entries", keeps)
    }

    fn queue_ack(&self, through: LogIndex) -> Verdict {
        guard("leader_has_sent", self.sent().is_some())?;
        let verified = self.node.verified.index.max(self.node.commit.index);
        guard("index_is_verified", through <= verified)
    }

    fn send_ack(&self, term: Term, through: LogIndex) -> Verdict {
        let logs = &self.spec.logs;
        let node = self.node;
        let is_queued = logs.winner(term).is_some() && through <= node.acks(term).queued;
        guard("ack_is_queued", is_queued)?;
        let shared = logs.common(node.log, logs.branches[&term].latest_log);
        let unsynced = node.durable.index.0 + 1..=through.min(shared.index).0;
        let mut unsynced = unsynced.filter_map(|index| logs.at(shared, LogIndex(index)));
        let are_durable = unsynced.all(|position| self.has_deleted(position));
        guard("entries_are_durable", are_durable)
    }

    fn advance_commit(&self, entry: Log, quorum: NodeSet) -> Verdict {
        let node = self.node;
        self.is_leader()?;
        let advances = self.prefix(entry, node.log) && entry.index > node.commit.index;
        guard("advances_in_log", advances)?;
        guard("has_current_term", entry.term == node.term)?;
        let has_acked =
            |voter| voter == self.id || self.spec.node(voter).acks(node.term).sent >= entry.index;
        guard("quorum_has_acked", quorum.iter().all(has_acked))?;
        self.is_majority(quorum)
    }

    fn follow_commit(&self, entry: Log) -> Verdict {
        let node = self.node;
        self.is_follower()?;
        guard("advances", entry.index > node.commit.index)?;
        let branch = self.spec.logs.branches.get(&node.term);
        let has_committed = branch.is_some_and(|branch| entry.index <= branch.sent_commit);
        guard("leader_has_committed", has_committed)?;
        guard("entry_is_verified", self.prefix(entry, node.verified))
    }

    fn learn_commit(&self, entry: Log, own: Log) -> Verdict {
        let node = self.node;
        guard("entry_is_applied", entry != EMPTY && self.is_applied(entry))?;
        guard("entry_matches", self.prefix(own, node.log) && own == entry)?;
        guard("advances", own.index > node.commit.index)?;
        let counts = node.role != Role::Leader || own.term < node.term;
        guard("leader_counts_own_entries", counts)
    }

    fn install_snapshot(&self, entry: Log) -> Verdict {
        let node = self.node;
        self.is_follower()?;
        guard("entry_is_applied", entry != EMPTY && self.is_applied(entry))?;
        guard("term_is_reached", entry.term <= node.term)?;
        guard("log_lacks_entry", !self.prefix(entry, node.log))
    }

    fn apply(&self, entry: Log) -> Verdict {
        let is_queued = self.node.queued_commits.contains(&entry);
        guard("commit_is_queued", is_queued)?;
        guard("entry_is_durable", self.prefix(entry, self.node.durable))
    }

    fn restart(&self, entry: Log, base: Log) -> Verdict {
        let keeps = self.prefix(self.node.durable, entry);
        guard("keeps_durable_entries", keeps)?;
        guard("has_written_entries", self.has_written(entry))?;
        let is_applied = self.is_applied(base) && self.prefix(base, entry);
        guard("snapshot_is_applied", is_applied)
    }

    fn confirm_read(&self, read: u64, quorum: NodeSet) -> Verdict {
        let node = self.node;
        let answers = &self.spec.reads.get(&read).ok_or("read_has_begun")?.answers;
        self.is_leader()?;
        guard("has_applied_in_term", node.last_applied.term == node.term)?;
        let has_answered =
            |voter| voter == self.id || answers.get(&voter).is_some_and(|term| *term <= node.term);
        guard("quorum_has_answered", quorum.iter().all(has_answered))?;
        self.is_majority(quorum)
    }

    fn serve_read(&self, read: u64, entry: Log, base: Log) -> Verdict {
        let read = self.spec.reads.get(&read);
        let is_confirmed = read.is_some_and(|read| read.confirmed.contains(&base));
        guard("read_is_confirmed", is_confirmed)?;
        guard("reaches_read_index", base.index <= entry.index)?;
        let is_applied = self.is_applied(entry) && self.prefix(entry, self.node.commit);
        guard("entry_is_applied", is_applied)
    }

    fn is_leader(&self) -> Verdict {
        guard("is_leader", self.node.role == Role::Leader)
    }

    fn is_follower(&self) -> Verdict {
        guard("is_follower", self.node.role == Role::Follower)
    }

    fn is_majority(&self, quorum: NodeSet) -> Verdict {
        let voters = self.spec.logs.config(self.node.log).members.voters;
        guard("quorum_is_majority", quorum.is_majority_of(voters))
    }

    fn prefix(&self, prefix: Log, log: Log) -> bool {
        self.spec.logs.is_prefix(prefix, log)
    }

    /// The longest log that the leader of the node's term has sent.
    fn sent(&self) -> Option<Log> {
        self.spec.logs.branches.get(&self.node.term)?.sent
    }

    fn is_applied(&self, log: Log) -> bool {
        self.prefix(log, self.spec.applied)
    }

    fn has_deleted(&self, entry: Log) -> bool {
        let mut deleted = self.node.deleted.iter();
        deleted.any(|(log, kept)| entry.index > *kept && self.prefix(entry, *log))
    }

    fn has_written(&self, log: Log) -> bool {
        self.prefix(log, self.node.log) || self.has_deleted(log)
    }
}
