//! Data directories that are restored from an old copy.
//!
//! An old copy is detected only by a *witness*, a peer that has stored a later counter of that
//! disk. So the swarm restores a copy only if there is one, or must be by now. It connects the two
//! within the two election timeouts for which the copy waits, or before the copy reaches anyone
//! else. Only [copied files](crate::cluster::file_copies) wait without a limit, so their witness
//! may stay away for longer.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use raft_core::NodeId;
use raft_replica::files::has_seen_later_disk;
use raft_replica::member::Admin;

use super::operator::Change;
use super::run::Run;
use crate::cluster::claims::Counter;
use crate::cluster::exemptions::Exemption;
use crate::cluster::{Crash, Failure, Promise, SimDir};

/// How many election timeouts an old copy may run after its witness is back.
const DETECTION_TIMEOUTS: u32 = 4;
/// After this many election timeouts, a copy has stopped waiting, and the late packets of the
/// previous process have arrived.
const ISOLATION_TIMEOUTS: u32 = 5;
/// Beside two seconds for the two writes, how many election timeouts may pass until a peer has
/// stored a counter.
const STORING_TIMEOUTS: u32 = 4;
/// The member's marker for discarding its disk as an old copy.
const REFUSED: &str = "OldCopyRefused";
/// A part of the error of a member that finds its committed entries replaced.
const DIVERGED: &str = "has lost writes that it had acknowledged";

#[derive(Default)]
pub(super) struct OldCopies {
    saved: BTreeMap<NodeId, Saved>,
    /// For each node, the number of the last process that ran on an old copy.
    restored: BTreeMap<NodeId, u32>,
    late: Option<Meeting>,
    /// The nodes that have moved to a current copy of their files.
    moved: BTreeSet<NodeId>,
    /// The numbers on the shelf of the copies of an only voter. Such a copy makes a history of its
    /// own wherever it runs.
    pub(super) of_only_voter: Vec<usize>,
}

/// An old copy and its witness, since this time on the clock of the witness.
struct Meeting {
    node: NodeId,
    witness: NodeId,
    disk: u64,
    since: Duration,
}

struct Saved {
    dir: SimDir,
    disk: u64,
    /// The copy waits only for the handshakes of these nodes.
    voters: Vec<NodeId>,
    /// The disks that must have stored a later counter, whatever their files say.
    witnesses: BTreeSet<u64>,
}

impl OldCopies {
    /// After a recovery, the copies belong to another cluster.
    pub(super) fn discard(&mut self) {
        self.saved.clear();
        self.of_only_voter.clear();
    }
}

impl Run<'_> {
    pub(super) fn may_copy(&self, node: NodeId) -> bool {
        self.machines().contains(&node)
    }

    pub(super) fn copy_directory(&mut self, node: NodeId) {
        let number = self.cluster.kept().len();
        self.cluster.keep_directory(node);
        let member = self.cluster.member(node).map(|running| running.member());
        if member.is_some_and(|member| member.state().membership().voters().eq([node])) {
            let numbers = number..self.cluster.kept().len();
            self.old_copies.of_only_voter.extend(numbers);
        }
        if let Some(member) = member.filter(|_| self.disks.contains_key(&node)) {
            let saved = Saved {
                dir: self.cluster.disk(node).copy(),
                disk: self.cluster.host(node).disk,
                voters: member.state().membership().voters().collect(),
                witnesses: BTreeSet::new(),
            };
            self.old_copies.saved.insert(node, saved);
        }
    }

    /// A voter with an intact disk that would recognize the copy of this node as old.
    pub(super) fn witness(&self, node: NodeId) -> Option<NodeId> {
        let saved = self.old_copies.saved.get(&node)?;
        if saved.disk != self.cluster.host(node).disk || self.twin_of(node).is_some() {
            return None;
        }
        saved.voters.iter().copied().find(|id| {
            self.operator.voters.contains(id)
                && !self.victims.contains(id)
                && !self.is_extra(*id)
                && (saved.witnesses.contains(&self.cluster.host(*id).disk)
                    || has_seen_later_disk(&self.cluster.disk(*id).copy(), node, &saved.dir))
        })
    }

    /// The counters of the healthy members that have a cluster id.
    pub(super) fn own_counters(&self) -> BTreeMap<NodeId, Counter> {
        let counter = |node: NodeId| {
            self.cluster.member(node)?.member().identity()?;
            Some((node, self.cluster.stored_counter(node, None)?))
        };
        self.healthy().into_iter().filter_map(counter).collect()
    }

    /// These members have stored an entry since they had these counters. So each voter among them
    /// soon stores later ones for the rest.
    pub(super) fn expect_stored_counters(
        &mut self,
        before: &BTreeMap<NodeId, Counter>,
    ) -> Result<(), Failure> {
        let voters = before.keys().filter(|id| self.operator.voters.contains(id));
        let mut pairs: Vec<_> = voters
            .flat_map(|voter| before.keys().map(|node| (*voter, *node)))
            .filter(|(voter, node)| voter != node)
            .collect();
        self.wait(Promise::Durable, STORING_TIMEOUTS, &mut |run| {
            pairs.retain(|&(voter, node)| !run.has_witnessed(voter, node, before[&node]));
            let &(voter, node) = pairs.iter().find(|(voter, node)| {
                let is_full = run.is_full(*voter) || run.is_full(*node);
                !run.cluster.exempts(Exemption::FullDisk, is_full)
            })?;
            let stored = run.cluster.stored_counter(voter, Some(node));
            Some(format!(
                "node {voter} has {stored:?} for node {node}, which has gone beyond {:?}",
                before[&node]
            ))
        })
    }

    /// Whether a voter has stored a later counter than this one. It must then recognize any copy
    /// that was taken before.
    fn has_witnessed(&mut self, voter: NodeId, node: NodeId, (disk, counter): Counter) -> bool {
        let stored = self.cluster.stored_counter(voter, Some(node));
        let is_later = stored.is_some_and(|stored| stored.0 == disk && stored.1 > counter);
        if is_later && let Some(saved) = self.old_copies.saved.get_mut(&node) {
            saved.witnesses.insert(self.cluster.host(voter).disk);
        }
        is_later
    }

    pub(super) fn may_restore_copy(&self, node: NodeId) -> bool {
        self.witness(node).is_some()
            && self.operator.established().contains(&node)
            && self.may_lose_disk(node)
            && self.operator.change != Some(Change::Remove(node))
            && !self.sites.has_stale_addresses
    }

    /// Restarts a node from its copy. Returns the witness and the disk id.
    fn start_copy(&mut self, node: NodeId) -> (NodeId, u64) {
        let restored = self.put_copy_back(node);
        self.repair(node);
        restored
    }

    fn put_copy_back(&mut self, node: NodeId) -> (NodeId, u64) {
        let witness = self.witness(node).expect("the step needs a witness");
        let saved = self.old_copies.saved.remove(&node);
        let saved = saved.expect("only a copy has a witness");
        self.add_victim(node);
        self.old_copies.restored.insert(node, u32::MAX);
        self.cluster.swap_disk(node, saved.dir);
        self.cluster.safety.forget(saved.disk);
        let network = self.plan.network();
        self.cluster.set_conditions(network, network);
        (witness, saved.disk)
    }

    pub(super) fn isolate(&mut self, node: NodeId) {
        for peer in self.cluster.node_ids() {
            self.cluster.set_cut(node, peer, true);
            self.cluster.set_cut(peer, node, true);
        }
    }

    /// The witness is cut off for at most half an election timeout, and all other faults continue.
    pub(super) fn restore_copy(&mut self, node: NodeId, delay: Duration) -> Result<(), Failure> {
        let (witness, disk) = self.start_copy(node);
        self.isolate(witness);
        self.pass(delay.min(self.plan.timeout() / 2))?;
        self.repair(witness);
        self.expect_refusal(node, witness, disk)
    }

    /// However late the two meet, the witness accepts no message from the copy.
    pub(super) fn restore_copy_late(&mut self, node: NodeId) -> Result<(), Failure> {
        let (witness, disk) = self.start_copy(node);
        self.repair(witness);
        self.isolate(node);
        self.pass(self.plan.timeout() * ISOLATION_TIMEOUTS)?;
        self.cluster.set_cut(node, witness, false);
        self.cluster.set_cut(witness, node, false);
        self.old_copies.late = Some(Meeting {
            node,
            witness,
            disk,
            since: self.cluster.local_time(witness),
        });
        self.expect_refusal(node, witness, disk)?;
        self.old_copies.late = None;
        Ok(())
    }

    /// The leader restarts too, so that the copy is asked for its vote.
    pub(super) fn restore_files(&mut self, node: NodeId) -> Result<(), Failure> {
        self.old_copies.moved.remove(&node);
        let (witness, disk) = self.put_copy_back(node);
        self.cluster.copy_files(node);
        self.repair(node);
        self.isolate(node);
        self.pass(self.plan.timeout() * ISOLATION_TIMEOUTS)?;
        for restarted in self.cluster.leader().into_iter().chain([node]) {
            self.cluster.crash(restarted, Crash::PowerCut);
            self.repair(restarted);
        }
        self.isolate(witness);
        self.pass(self.plan.timeout() * ISOLATION_TIMEOUTS)?;
        self.repair(witness);
        self.expect_refusal(node, witness, disk)
    }

    pub(super) fn may_move_files(&self, node: NodeId) -> bool {
        self.operator.established().contains(&node) && self.cluster.view(node).is_some()
    }

    /// All other faults continue, so the copy may well miss a voter, and find no leader.
    pub(super) fn move_files(&mut self, node: NodeId, delay: Duration) -> Result<(), Failure> {
        self.old_copies.moved.remove(&node);
        self.cluster.copy_files(node);
        self.repair(node);
        self.pass(delay)?;
        self.old_copies.moved.insert(node);
        self.confirm_move(node);
        Ok(())
    }

    /// The operator repeats this after each start, because a fault may have kept the node from
    /// storing the confirmation.
    pub(super) fn confirm_move(&mut self, node: NodeId) {
        if self.old_copies.moved.contains(&node) {
            self.cluster.admin(node, Admin::ConfirmCopy);
        }
    }

    fn expect_refusal(&mut self, node: NodeId, witness: NodeId, disk: u64) -> Result<(), Failure> {
        for _ in 0..4 * DETECTION_TIMEOUTS {
            // The pause also lets the node store its refusal before the next fault.
            let is_refused = self.cluster.host(node).disk != disk;
            self.pass(self.plan.timeout() / 4)?;
            if is_refused {
                let starts = self.cluster.counts(node).starts;
                self.old_copies.restored.insert(node, starts);
                return Ok(());
            }
            // An earlier fault may have stopped the witness late.
            self.revive(witness);
        }
        let text = format!(
            "node {node} runs on an old copy, although node {witness} has seen a later one"
        );
        Err(self.cluster.broken(Promise::Heals, text))
    }

    pub(super) fn check_copy_is_ignored(&self) -> Result<(), Failure> {
        let is_counted = |meeting: &&Meeting| {
            let witness = self.cluster.member(meeting.witness);
            let contact = witness.and_then(|witness| witness.member().contact(meeting.node));
            self.cluster.host(meeting.node).disk == meeting.disk
                && contact.is_some_and(|contact| contact.heard > meeting.since)
        };
        match self.old_copies.late.as_ref().filter(is_counted) {
            Some(Meeting { node, witness, .. }) => {
                let text =
                    format!("node {witness} has accepted a message from an old copy of {node}");
                Err(self.cluster.broken(Promise::Durable, text))
            }
            None => Ok(()),
        }
    }

    /// No other fault may look like an old copy, and no fault of the swarm may look like a replaced
    /// entry.
    pub(super) fn check_no_false_alarm(&self, node: NodeId) -> Result<(), Failure> {
        if let Some(error) = self
            .cluster
            .error(node)
            .filter(|error| error.contains(DIVERGED))
        {
            let text = format!("node {node} has stopped: {error}");
            return Err(self.cluster.broken(Promise::Durable, text));
        }
        let is_refused = self.has_marker(node, REFUSED);
        let last = self.old_copies.restored.get(&node);
        if is_refused && last.is_none_or(|last| *last < self.cluster.counts(node).starts) {
            let text = format!("node {node} mistakes its own disk for an old copy");
            return Err(self.cluster.broken(Promise::Durable, text));
        }
        Ok(())
    }
}
