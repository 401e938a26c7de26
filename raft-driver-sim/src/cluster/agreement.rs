//! Checks that all members agree on what is committed.
//!
//! Comparing state machines is not enough. Entries without a command never reach them, so two members can have equal states and still
//! disagree about who votes, or about which disk belongs to a node id. Such a difference may cause harm only much later.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::{LogIndex, NodeId, Role, Term};
use raft_replica::member::Member;

use super::members::hash;

#[derive(Default)]
pub(super) struct Agreement {
    /// The highest commit index that any leader has had.
    commit: LogIndex,
    terms: BTreeMap<LogIndex, Term>,
    /// Digests of the membership, the addresses and the incarnations.
    records: BTreeMap<LogIndex, u64>,
    /// The ids of the disks that have been checked. `compared` holds each node's disk id and the last entry that was compared.
    disks: BTreeSet<u64>,
    compared: BTreeMap<NodeId, (u64, LogIndex)>,
}

impl Agreement {
    /// The last entry that any member has treated as committed. A leader's core is further, because it counts entries that it has yet to
    /// sync. It acts on that only after the sync, so a crash can still undo it.
    pub(super) fn commit(&self) -> LogIndex {
        self.terms.keys().next_back().copied().unwrap_or_default()
    }

    /// Restarts the comparison for a new process. A disk that a test has prepared may hold entries that no leader of this run committed.
    pub(super) fn started(&mut self, node: NodeId, member: &Member) {
        self.compared.remove(&node);
        if self.disks.insert(member.disk().unwrap_or_default()) {
            self.commit = self.commit.max(member.state().commit());
        }
    }

    /// Only a leader may commit. Call this after each output, because a leader may step down within its turn.
    pub(super) fn check_commit(&mut self, node: NodeId, member: &Member) -> Result<(), String> {
        let (state, known) = (member.state(), self.commit);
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

    /// Compares what a member has committed since the last call with what the others have committed at the same indexes.
    pub(super) fn compare(&mut self, node: NodeId, member: &Member) -> Result<(), String> {
        let (state, disk) = (member.state(), member.disk().unwrap_or_default());
        self.disks.insert(disk);
        // A member that starts over as a new disk begins with an empty log.
        let compared = self.compared.get(&node).filter(|it| it.0 == disk);
        let after = compared.map_or(LogIndex(0), |it| it.1);
        let (Some((through, record)), Some(log)) = (member.committed_record(after), state.log())
        else {
            return Ok(());
        };
        self.compared.insert(node, (disk, through));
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
