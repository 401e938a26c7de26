//! Recovers copies at a site that has no contact with the cluster, as a rehearsal with another key
//! does. Their directories go onto the [shelf](crate::cluster::shelf), from where they reach the
//! cluster's hosts.

use core::time::Duration;
use std::sync::Arc;

use raft_core::NodeId;
use raft_replica::member::{recover, rehearse_recovery};

use super::run::Run;
use super::step::Recovering;
use crate::cluster::any_ledger::AnyLedger;
use crate::cluster::placement::Placement;
use crate::cluster::shelf::Kept;
use crate::cluster::{Failure, Setup, SimDir};
use crate::random::{Random, Stream};

/// For how many election timeouts a rehearsal runs, which is enough for its empty nodes to join.
const REHEARSAL_TIMEOUTS: u32 = 12;

impl Run<'_> {
    pub(super) fn recover_copy(&mut self, node: NodeId, how: Recovering) -> Result<(), Failure> {
        let copy = self.cluster.disk(node).copy();
        let seed = self.dice.below(u32::MAX.into());
        copy.undo_damage();
        copy.set_capacity(u64::MAX);
        if let Recovering::Interrupted(calls) = how {
            copy.die_after(Some(calls));
        }
        let dir = Arc::new(copy.clone());
        let random = Box::new(Random::new(seed, Stream::Script));
        let result = match how {
            Recovering::AsRehearsal => rehearse_recovery(dir, random, Duration::ZERO, |_| true),
            _ => recover(dir, random, Duration::ZERO, |_| true),
        };
        let is_undeclared = result.is_ok() && how != Recovering::AsRehearsal;
        let mut dirs = match result {
            Ok(_) => self.run_rehearsal(node, copy, seed)?,
            Err(_) => vec![(node, copy.copy())],
        };
        let kept = dirs.drain(..).map(|(owner, dir)| Kept {
            dir,
            owner,
            is_undeclared: is_undeclared && owner == node,
        });
        self.cluster.shelf.get_or_insert_default().extend(kept);
        Ok(())
    }

    /// Starts the survivor beside empty nodes with the ids of the other members, and returns the
    /// directories of all.
    fn run_rehearsal(
        &self,
        survivor: NodeId,
        copy: SimDir,
        seed: u64,
    ) -> Result<Vec<(NodeId, SimDir)>, Failure> {
        let plan = self.plan.clone();
        let members = self.operator.established();
        let setup = Setup {
            founders: 0,
            spares: self.node_ids().count(),
            heals: true,
            options: self.cluster.setup.options,
            limits: plan.limits(),
            ..Setup::default()
        };
        let kind = move |id| plan.kind(id);
        let mut site = AnyLedger::cluster(&setup, seed, kind, None).expect("a valid setup");
        site.versions
            .installed
            .clone_from(&self.cluster.versions.installed);
        site.swap_disk(survivor, copy);
        for &node in &members {
            let others = members.iter().filter(|id| **id != node);
            site.settings_mut(node).peers = others.map(|id| (*id, site.address_of(*id))).collect();
            // The copy may be one that the operator has tampered with.
            site.host_mut(node).placement = Placement::Mistaken;
            site.start(node);
        }
        site.run_for(self.plan.timeout() * REHEARSAL_TIMEOUTS)?;
        Ok(members
            .iter()
            .map(|id| (*id, site.disk(*id).copy()))
            .collect())
    }
}
