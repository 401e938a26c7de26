//! Checks that all members agree on what is committed.
//!
//! Comparing state machines is not enough. Entries without a command never reach them, so two
//! members can have equal states and still disagree about who votes, or about which disk belongs to
//! a node id. Such a difference may cause harm only much later.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::state::{Role, State};
use raft_core::{LogIndex, LogPosition, NodeId, Term};
use raft_replica::member::Member;

use super::members::hash;

#[derive(Default)]
pub(super) struct Agreement {
    /// The highest commit index that any leader has had.
    commit: LogIndex,
    terms: BTreeMap<LogIndex, Term>,
    /// The term of the member that first had the last of them. Every leader of a later term must
    /// have that entry.
    committed_in: Term,
    /// Digests of the membership, the addresses and the incarnations.
    records: BTreeMap<LogIndex, u64>,
    /// The ids of the disks that have been checked. `compared` holds each node's disk id and the
    /// last entry that was compared.
    disks: BTreeSet<u64>,
    compared: BTreeMap<NodeId, (u64, LogIndex)>,
}

impl Agreement {
    /// The last entry that any member has treated as committed. A leader's core is further, because
    /// it counts entries that it has yet to sync. It acts on that only after the sync, so a crash
    /// can still undo it.
    pub(super) fn commit(&self) -> LogIndex {
        self.terms.keys().next_back().copied().unwrap_or_default()
    }

    pub(super) fn is_committed(&self, entry: LogPosition) -> bool {
        self.terms.get(&entry.index) == Some(&entry.term)
    }

    /// Restarts the comparison for a new process. A disk that a test has prepared may hold entries
    /// that no leader of this run committed.
    pub(super) fn started(&mut self, node: NodeId, member: &Member) {
        self.compared.remove(&node);
        if self.disks.insert(member.disk().unwrap_or_default()) {
            self.commit = self.commit.max(member.state().commit());
        }
    }

    /// Only a leader may commit. Call this after each output, because a leader may step down within
    /// its turn.
    pub(super) fn check_commit(&mut self, node: NodeId, member: &Member) -> Result<(), String> {
        let state = member.state();
        let known = self.commit;
        let commit = state.commit();
        if commit <= known {
            return Ok(());
        }
        self.commit = commit;
        let has_led = member.view().lost.map(|(term, _)| term) == Some(state.current_term());
        if has_led || matches!(state.role(), Role::Leader(_)) {
            return Ok(());
        }
        Err(format!(
            "node {node} treats entry {commit} as committed, but no leader has committed beyond entry {known}"
        ))
    }

    /// A leader that lacks a committed entry has lost it, even if it never commits another one in
    /// its place.
    fn check_leader_is_complete(&self, node: NodeId, state: &State) -> Result<(), String> {
        let is_later_leader =
            matches!(state.role(), Role::Leader(_)) && state.current_term() > self.committed_in;
        let Some((&index, &term)) = self.terms.last_key_value().filter(|_| is_later_leader) else {
            return Ok(());
        };
        let own = state.log().and_then(|log| log.term_at(index));
        if index <= state.last_log().index && own.is_none_or(|own| own == term) {
            Ok(())
        } else {
            Err(format!(
                "node {node} leads without the committed entry {index}"
            ))
        }
    }

    /// Compares what a member has committed since the last call with what the others have committed
    /// at the same indexes.
    pub(super) fn compare(&mut self, node: NodeId, member: &Member) -> Result<(), String> {
        let state = member.state();
        let disk = member.disk().unwrap_or_default();
        self.disks.insert(disk);
        self.check_leader_is_complete(node, state)?;
        // A member that starts over as a new disk begins with an empty log.
        let compared = self
            .compared
            .get(&node)
            .filter(|compared| compared.0 == disk);
        let after = compared.map_or(LogIndex(0), |compared| compared.1);
        let (Some((through, record)), Some(log)) = (member.committed_record(after), state.log())
        else {
            return Ok(());
        };
        self.compared.insert(node, (disk, through));
        if through > self.commit() {
            self.committed_in = state.current_term();
        }
        for index in (log.base().index.0.max(after.0 + 1)..=through.0).map(LogIndex) {
            if let Some(term) = log.term_at(index)
                && let other = *self.terms.entry(index).or_insert(term)
                && other != term
            {
                return Err(format!(
                    "node {node} has committed entry {index} of term {term}, but it was committed in term {other}"
                ));
            }
        }
        let Some(members) = state.members_at(through) else {
            return Ok(());
        };
        let voters: BTreeSet<_> = members.voters().collect();
        let learners: BTreeSet<_> = members.learners().collect();
        let digest = hash(&(voters, learners, record));
        if *self.records.entry(through).or_insert(digest) == digest {
            return Ok(());
        }
        Err(format!(
            "after entry {through} the members, addresses or incarnations on node {node} differ from those on another node"
        ))
    }
}
