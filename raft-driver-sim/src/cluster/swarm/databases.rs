//! Databases that are deleted, restored from an old copy, or mixed up, while their data directories
//! stay.
//!
//! A node that loses its database has lost the only copy of its compacted entries, so it counts as
//! a [victim](super::healing).

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use raft_core::NodeId;

use super::run::Run;
use super::step::DatabaseFault;
use crate::cluster::any_ledger::{AnyLedger, Kind};
use crate::cluster::database::{Origin, Stored};
use crate::cluster::exemptions::Exemption;
use crate::cluster::exits::refuses_database;
use crate::cluster::{Crash, Failure, Promise, Setup, Write};

/// How many election timeouts a member has to get its database back. Its first choice of a peer may
/// have no space for an export.
const RESTORE_TIMEOUTS: u32 = 60;

/// Enough for a bootstrap, a command and a sync of the database, with the default timing.
const OTHER_CLUSTER_TIME: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Databases {
    copies: BTreeMap<NodeId, Stored>,
    /// The nodes whose databases may be missing.
    pub(super) lost: Vec<NodeId>,
    /// Those of them that have not been seen with a database and a compacted log since.
    pub(super) cannot_compact: BTreeSet<NodeId>,
}

impl Databases {
    pub(super) fn lose(&mut self, node: NodeId) {
        self.lost.push(node);
        self.cannot_compact.insert(node);
    }
}

impl Run<'_> {
    pub(super) fn may_change_database(&self, node: NodeId, fault: DatabaseFault) -> bool {
        let victims = [&self.victims[..], &[node]].concat();
        let may_lose = self.operator.established().contains(&node)
            && self.plan.has_database(node)
            && !self.may_be_bootstrapping()
            && self.operator.can_spare(&victims);
        // A node with a corrupt directory does not look at its database. It would refuse that only
        // after a later repair.
        let can_refuse = !self.cluster.disk(node).is_damaged();
        may_lose
            && match fault {
                DatabaseFault::Copy | DatabaseFault::Delete | DatabaseFault::DeleteAndReject => {
                    true
                }
                DatabaseFault::RestoreCopy => {
                    can_refuse && self.databases.copies.contains_key(&node)
                }
                DatabaseFault::Foreign(other) => {
                    can_refuse && other != node && self.machines().contains(&other)
                }
                DatabaseFault::Unreplicated => can_refuse,
                DatabaseFault::WipeAndReject
                | DatabaseFault::WipeBesideUnreplicated
                | DatabaseFault::WipeBesideOtherCluster => self.may_lose_disk(node),
                DatabaseFault::WipeDirectory(other) => {
                    self.may_lose_disk(node) && self.machines().contains(&other)
                }
            }
    }

    pub(super) fn change_database(
        &mut self,
        node: NodeId,
        fault: DatabaseFault,
    ) -> Result<(), Failure> {
        let stored = |run: &Self, id| run.cluster.disk(id).with_database(|stored| stored.clone());
        let replacement = match fault {
            DatabaseFault::Copy => {
                self.databases.copies.insert(node, stored(self, node));
                return Ok(());
            }
            DatabaseFault::Delete => Stored::deleted(),
            DatabaseFault::DeleteAndReject | DatabaseFault::WipeAndReject => {
                let mut deleted = Stored::deleted();
                deleted.rejects_import = true;
                deleted
            }
            DatabaseFault::RestoreCopy => self.databases.copies[&node].as_copy(),
            DatabaseFault::WipeDirectory(other) if other == node => {
                if self.disks.is_empty() {
                    // A cluster without an id has recorded no disks, so nothing can prove where the
                    // database comes from.
                    stored(self, node).as_copy()
                } else {
                    stored(self, node)
                }
            }
            DatabaseFault::Foreign(other) | DatabaseFault::WipeDirectory(other) => {
                stored(self, other).with_other_rows(Origin::ThisCluster)
            }
            DatabaseFault::Unreplicated | DatabaseFault::WipeBesideUnreplicated => {
                Stored::default().with_other_rows(Origin::Foreign)
            }
            DatabaseFault::WipeBesideOtherCluster => self.database_of_other_cluster()?,
        };
        self.cluster.crash(node, Crash::Kill);
        if let DatabaseFault::WipeDirectory(_)
        | DatabaseFault::WipeAndReject
        | DatabaseFault::WipeBesideUnreplicated
        | DatabaseFault::WipeBesideOtherCluster = fault
        {
            self.enable_healing(node);
            self.wipe(node);
        }
        self.add_victim(node);
        self.databases.lose(node);
        self.put_database(node, replacement.clone());
        self.cluster.host_mut(node).error = None;
        self.start_beside(node, &replacement)
    }

    fn database_of_other_cluster(&mut self) -> Result<Stored, Failure> {
        let setup = Setup {
            founders: 1,
            heals: true,
            ..Setup::default()
        };
        let seed = self.dice.below(u32::MAX.into());
        let has_size_hint = true;
        let kind = move |_| Kind::Database { has_size_hint };
        let mut other = AnyLedger::cluster(&setup, seed, kind, None).expect("a valid setup");
        let result = other.call(NodeId(0), &Write::pad(0), OTHER_CLUSTER_TIME)?;
        result.expect("a cluster without faults responds");
        let disk = other.disk(NodeId(0));
        Ok(disk.with_database(|stored| stored.with_other_rows(Origin::Foreign)))
    }

    /// The remedy that the error of such a node names.
    pub(super) fn delete_refused_database(&self, node: NodeId) {
        let is_refused = self.cluster.error(node).is_some_and(refuses_database)
            && self
                .cluster
                .disk(node)
                .with_database(|stored| stored.origin())
                != Origin::Own;
        if is_refused {
            self.put_database(node, Stored::deleted());
        }
    }

    pub(super) fn put_database(&self, node: NodeId, stored: Stored) {
        self.cluster
            .disk(node)
            .with_database(|database| *database = stored);
    }

    /// A start may refuse the database, but must then leave it as it is. The operator deletes it.
    fn start_beside(&mut self, node: NodeId, database: &Stored) -> Result<(), Failure> {
        self.start(node);
        if self.cluster.view(node).is_some() {
            return Ok(());
        }
        let disk = self.cluster.disk(node);
        if !disk.with_database(|stored| stored.has_same_contents(database)) {
            let text = format!("node {node} has changed a database that it has refused");
            return Err(self.cluster.broken(Promise::Durable, text));
        }
        self.put_database(node, Stored::deleted());
        self.start(node);
        Ok(())
    }

    /// A replacement disk is admitted only if it can import a database beside the one that it has.
    pub(super) fn delete_former_databases(&mut self) {
        for node in self.operator.members() {
            let member = self.cluster.member(node);
            let is_large = member
                .is_some_and(|running| running.machine().replica().state().ledger().bytes() > 0);
            let is_waiting = member.is_some_and(|running| running.member().identity().is_none());
            let is_former = self.plan.has_database(node) && self.victims.contains(&node);
            let is_in_the_way = is_former && is_large && is_waiting;
            if self
                .cluster
                .exempts(Exemption::DeletesFormerDatabase, is_in_the_way)
            {
                self.cluster.crash(node, Crash::Kill);
                self.put_database(node, Stored::deleted());
            }
        }
    }

    /// A database that takes more than half of its disk cannot be exported. If the member that
    /// waits for it is needed for a deletion, only larger disks help.
    pub(super) fn make_space_for_exports(&mut self) {
        let members = self.operator.members();
        let largest = members.iter().map(|id| self.state_size(*id)).max();
        let needed = 2 * (largest.unwrap_or(0) + self.plan.limits().segment());
        for node in members {
            let is_small = self.plan.has_database(node)
                && !self.cluster.disk(node).is_unlimited()
                && self.plan.capacity(node) < needed;
            if self.cluster.exempts(Exemption::EnlargesForExport, is_small) {
                self.cluster.disk(node).set_capacity(u64::MAX);
            }
        }
    }

    /// Whether a majority needs a member that waits for an export, for which the leader has no
    /// space.
    pub(super) fn majority_awaits_export(&self) -> Option<bool> {
        // A node that waits to be admitted follows no leader.
        let id = self
            .cluster
            .leader()
            .filter(|id| self.plan.has_database(*id))?;
        let leader = self.cluster.member(id)?;
        let export = leader.machine().replica().state().ledger().bytes() as u64;
        // An export also has the results that sessions still keep, so only the leader's attempt
        // shows its real size.
        let is_reported = self.log_status(id).cannot_export.is_some();
        let disk = self.cluster.disk(id);
        let fits = export + self.plan.limits().segment() <= disk.available()
            && (disk.is_unlimited() || !is_reported);
        let base = leader.member().state().log()?.base().index;
        let voters = || self.operator.voters.iter().copied();
        let keeping_up = voters().filter(|voter| self.last(*voter) >= self.last(id));
        let has_majority = 2 * keeping_up.count() > voters().count();
        Some(!fits && !has_majority && voters().any(|voter| self.last(voter) < base))
    }

    /// All members have their databases again.
    pub(super) fn expect_databases(&mut self) -> Result<(), Failure> {
        if self.databases.lost.is_empty() {
            return Ok(());
        }
        self.repair_all();
        self.wait(Promise::CatchesUp, RESTORE_TIMEOUTS, &mut |run| {
            let mut healthy = run.healthy().into_iter();
            let node =
                healthy.find(|id| run.databases.lost.contains(id) && run.applied(*id).0 == 0)?;
            Some(format!("node {node} has no database"))
        })?;
        // A node that is being removed may never get one.
        let healthy = self.healthy();
        self.databases.lost.retain(|id| !healthy.contains(id));
        self.databases
            .lost
            .retain(|id| self.operator.established().contains(id));
        let lost = &self.databases.lost;
        self.databases.cannot_compact.retain(|id| lost.contains(id));
        self.victims.clone_from(lost);
        Ok(())
    }
}
