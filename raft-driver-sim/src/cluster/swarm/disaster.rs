//! Disaster recovery: all machines lose power, and the cluster continues from the longest log
//! alone.

use core::time::Duration;
use std::sync::Arc;

use raft_core::NodeId;
use raft_replica::member::{OpenError, Survivor, recover};

use super::operator::Change;
use super::plan::Disks;
use super::run::{CRASHES, Run};
use super::step::File;
use super::step::{Load, OtherHosts};
use crate::cluster::{Failure, Promise, Write};
use crate::random::{Random, Stream};

/// How many election timeouts the survivor has for its first response.
const RESPONSE_TIMEOUTS: u32 = 30;

impl Run<'_> {
    pub(super) fn recover(&mut self, calls: u64, others: OtherHosts) -> Result<(), Failure> {
        self.set_load(Load::None);
        self.restore_lists();
        for node in self.cluster.node_ids() {
            self.cluster.crash(node, self.dice.pick(&CRASHES[1..]));
            self.cluster.heal(node);
            self.cluster.disk(node).undo_damage();
        }
        let Some(survivor) = self.choose_survivor() else {
            return Ok(());
        };
        let node = survivor.id;
        self.note(format!("node {node} is recovered"));
        self.cluster.disk(node).set_capacity(u64::MAX);
        // Of all files, only the disk record may be damaged without any loss.
        if self.dice.one_in(4) {
            self.cluster.disk(node).flip_bit(File::DiskRecord.prefix());
        }
        self.cluster.disk(node).die_after(Some(calls));
        let is_done = self.run_recover(node, true).is_ok();
        self.cluster.disk(node).die_after(None);
        self.cluster.crash(node, self.dice.pick(&CRASHES));
        // The operator repeats a recovery that was interrupted.
        if !is_done && let Err(error) = self.run_recover(node, true) {
            let text = format!("node {node} cannot be recovered: {error}");
            return Err(self.cluster.broken(Promise::Runs, text));
        }
        self.delete_files_aside(node);
        self.databases = Default::default();
        self.old_copies.discard();
        self.switch_strays_off();
        if others != OtherHosts::Wiped && self.plan.real_transport && self.plan.heals() {
            self.node_ids().for_each(|id| self.remove_twin(id, false));
            self.lose_site(node);
        }
        if others == OtherHosts::Returning {
            self.cluster.wires.addresses.unreachable.clear();
        }
        self.replace_others(&survivor);
        self.expect_first_response(node)
    }

    /// The member with the longest log. `None` if a voter with an intact disk reports no position,
    /// because it has no state, or if that member may have no database.
    fn choose_survivor(&self) -> Option<Survivor> {
        let mut survivors = Vec::new();
        for node in self.operator.members() {
            match self.run_recover(node, false) {
                Ok(survivor) => survivors.extend(survivor),
                Err(_) if self.victims.contains(&node) => {}
                Err(_) => return None,
            }
        }
        let longest = survivors
            .into_iter()
            .max_by_key(|survivor| (survivor.last, survivor.id));
        longest.filter(|survivor| !self.databases.lost.contains(&survivor.id))
    }

    /// Only a confirmed recovery changes the files.
    pub(super) fn run_recover(
        &self,
        node: NodeId,
        confirms: bool,
    ) -> Result<Option<Survivor>, OpenError> {
        let disk = self.cluster.disk(node).clone();
        let mut found = None;
        let random = Box::new(Random::new(self.cluster.now().as_nanos(), Stream::Script));
        recover(Arc::new(disk), random, Duration::ZERO, |survivor| {
            found = Some(survivor.clone());
            confirms
        })?;
        Ok(found)
    }

    /// The operator wipes all other machines. In a cluster that heals, the members among them must
    /// rejoin by themselves.
    fn replace_others(&mut self, survivor: &Survivor) {
        if std::mem::take(&mut self.is_majority_at_risk) {
            // Acknowledged writes and membership changes may be lost, and other entries take their
            // indexes.
            self.cluster.forget_history();
            self.clients.accept_loss();
            // A permanent voter keeps its place while it waits for a replacement disk, although it
            // is not a member then.
            let is_permanent =
                |id: &NodeId| self.plan.scales && id.0 < self.plan.initial_members as u64;
            self.operator.voters.retain(|id| {
                is_permanent(id)
                    || survivor.others.contains(id) && !self.learners_since.contains_key(id)
            });
            // The survivor may not know who is a read replica by now.
            self.operator.learners.clear();
            self.operator.spares.clear();
        }
        for node in self.node_ids() {
            self.remove_twin(node, false);
            if node != survivor.id && !self.operator.spares.contains(&node) {
                self.wipe(node);
                self.add_victim(node);
            } else if node != survivor.id && self.plan.scales {
                // The volume of a node that has left belongs to the former cluster.
                self.wipe(node);
            }
        }
        let operator = &mut self.operator;
        let heals = self.plan.heals();
        let change = operator.cancel_change();
        operator.removed.clear();
        operator.banned.clear();
        // Either role is right for a node whose promotion was interrupted, so it stays off.
        let returns = |id: &NodeId| {
            let is_changing = [Change::Remove(*id), Change::Promote(*id)].map(Some);
            heals && *id != survivor.id && !is_changing.contains(&change)
        };
        operator.voters.retain(returns);
        operator.learners.retain(returns);
        operator.voters.insert(0, survivor.id);
        self.victims.retain(|_| heals);
    }

    /// The clients' check of linearizability notices if the survivor has lost a command.
    fn expect_first_response(&mut self, node: NodeId) -> Result<(), Failure> {
        self.start(node);
        self.forget_commands()?;
        let write = if self.plan.disks == Disks::Ample {
            Write::pad(0)
        } else {
            Write::clear()
        };
        for _ in 0..2 * RESPONSE_TIMEOUTS {
            if self.has_responded(node, &write) {
                return Ok(());
            }
            self.accept_state(node);
            self.pass(self.plan.timeout() / 2)?;
        }
        let text = format!("node {node} completes no command after its recovery");
        Err(self.cluster.broken(Promise::Answers, text))
    }
}
