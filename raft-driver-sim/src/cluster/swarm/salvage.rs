//! All data directories are lost, and a new cluster is bootstrapped from one database. That ends
//! the run.

use core::time::Duration;

use raft_core::NodeId;
use raft_replica::{OnDisk, Replica};

use super::run::{CRASHES, Run};
use super::step::Restoring;
use crate::cluster::any_ledger::AnyLedger;
use crate::cluster::database::SimDatabase;
use crate::cluster::{Cluster, Failure, Promise, Setup, SimDir};

const INITIAL_MEMBERS: [NodeId; 3] = [NodeId(0), NodeId(1), NodeId(2)];
/// Enough for a bootstrap and an election, with the default timing.
const BOOTSTRAP_TIME: Duration = Duration::from_secs(20);

/// A part of the error of a member whose initial state is not that of the others.
const DIFFERENT_ORIGINS: &str = "initial state of this member differs";

/// Only the origin of such a state can show that it differs.
fn without_fingerprint(_: NodeId, id: NodeId, dir: &SimDir) -> AnyLedger {
    let mut database = SimDatabase::open(dir, id, true);
    database.has_fingerprint = false;
    AnyLedger::Database(Box::new(OnDisk::new(database)))
}

impl Run<'_> {
    pub(super) fn may_salvage(&self, node: NodeId) -> bool {
        self.plan.has_database(node)
            && self.operator.established().contains(&node)
            && !self.databases.lost.contains(&node)
            && self.applied(node).0 > 0
    }

    pub(super) fn salvage(&mut self, node: NodeId, restoring: Restoring) -> Result<(), Failure> {
        self.has_ended = true;
        self.cluster.crash(node, self.dice.pick(&CRASHES));
        self.cluster.heal(node);
        let state = without_fingerprint(node, node, self.cluster.disk(node));
        let count = state.ledger().count();
        let mut backup = Vec::new();
        let written =
            Replica::open(state).and_then(|mut replica| replica.salvage()?.0(&mut backup));
        let restored = match written {
            // A power cut has taken it back to before its first import.
            Err(_) if count == 0 => Ok(()),
            Err(error) => Err((Promise::Runs, error.to_string())),
            Ok(()) => self
                .restore(&backup, count, restoring)
                .map_err(|failure| (failure.promise, failure.explanation)),
        };
        restored.map_err(|(invariant, text)| {
            let text = format!("in the cluster that is restored from node {node}: {text}");
            self.cluster.broken(invariant, text)
        })
    }

    fn restore(&mut self, backup: &[u8], count: u64, restoring: Restoring) -> Result<(), Failure> {
        let setup = Setup {
            heals: self.plan.heals(),
            ..Setup::default()
        };
        let open = Box::new(without_fingerprint);
        let mut new = Cluster::on_disks(&setup, self.dice.below(u32::MAX.into()), open, None)
            .expect("the default setup is valid");
        new.compare_by(|replica| Ok(replica.state().ledger().digest()));
        for node in INITIAL_MEMBERS {
            new.wipe(node);
            *new.settings_mut(node) = setup.settings(node).expect("the default setup is valid");
            // A manual bootstrap does not wait for all nodes, so it cannot compare them first.
            if restoring != Restoring::All && !setup.heals {
                new.expect_error(node, DIFFERENT_ORIGINS);
            }
            if restoring != Restoring::AllBut(node) {
                new.host_mut(node).backup = Some(backup.to_vec());
            }
            new.start(node);
        }
        new.run_for(self.dice.up_to(BOOTSTRAP_TIME / 10))?;
        let node = self.dice.pick(&INITIAL_MEMBERS);
        new.crash(node, self.dice.pick(&CRASHES));
        new.start(node);
        // This compares the states after each entry.
        new.run_for(BOOTSTRAP_TIME)?;
        if restoring != Restoring::All && setup.heals && !new.leaders().is_empty() {
            let text = "nodes with different initial states have bootstrapped".to_owned();
            return Err(new.broken(Promise::EqualStates, text));
        }
        for node in INITIAL_MEMBERS
            .into_iter()
            .filter(|_| restoring == Restoring::All)
        {
            let found = new.read(node, BOOTSTRAP_TIME)?.ledger().count();
            if found != count {
                let text = format!("node {node} has {found} of {count} commands");
                return Err(new.broken(Promise::Durable, text));
            }
        }
        Ok(())
    }
}
