//! Upgrades the application and rolls it back, and checks what an idle cluster must have finished.

use raft_core::NodeId;
use raft_replica::member::Condition;

use super::run::Run;
use super::step::Load;
use crate::cluster::exemptions::Exemption;
use crate::cluster::releases::Release;
use crate::cluster::versions::{Binary, NEW_VERSION};
use crate::cluster::{Crash, Failure, Promise};

/// A caller repeats a lost release after at most 128 election timeouts.
const RELEASE_TIMEOUTS: u32 = 150;
const ACTIVATION_TIMEOUTS: u32 = 40;
/// A report of lost data lasts, and a status is expensive. So only one of this many turns is checked.
const TURNS_PER_LOSS_CHECK: u64 = 13;

impl Run<'_> {
    /// A node that is down gets the binary with its next start.
    pub(super) fn install(&mut self, node: NodeId, binary: Binary) {
        let id = self.cluster.host(node).settings.config.id();
        self.may_lose_data |= self.plan.release == Release::Careless && binary != Binary::Old;
        self.cluster.versions.installed.insert(id, binary);
        if self.cluster.view(node).is_some() && self.cluster.binary(node) != binary {
            self.cluster.crash(node, Crash::Kill);
            self.start(node);
        }
    }

    pub(super) fn check_loss_report(&mut self, node: NodeId) -> Result<(), Failure> {
        let is_checked = self.plan.release != Release::Unchecked && !self.may_lose_data;
        let Some(process) = self.cluster.member(node).filter(|_| is_checked) else {
            return Ok(());
        };
        // A planted divergence is an edited `apply`.
        self.may_lose_data = process
            .machine()
            .replica()
            .state()
            .ledger()
            .divergence()
            .is_some();
        if self.cluster.turns.is_multiple_of(TURNS_PER_LOSS_CHECK)
            && process
                .member()
                .stats()
                .conditions
                .contains(&Condition::DataLeftBehind)
        {
            let text = format!("node {node} reports lost data after a correct release");
            return Err(self.cluster.broken(Promise::ReportsHealth, text));
        }
        Ok(())
    }

    pub(super) fn expect_idle_cluster(&mut self) -> Result<(), Failure> {
        self.set_load(Load::None);
        self.finish_commands()?;
        self.wait(Promise::ReleasesResults, RELEASE_TIMEOUTS, &mut |it| {
            it.healthy().into_iter().find_map(|id| {
                let replica = it.cluster.member(id)?.machine().replica();
                (replica.has_results_of(id)
                    && !it
                        .cluster
                        .exempts(Exemption::SharedNodeId, it.cloned.contains(&id)))
                .then(|| format!("the idle node {id} holds results"))
            })
        })?;
        self.wait(Promise::HoldsVersion, ACTIVATION_TIMEOUTS, &mut |it| {
            let log = it.log_status(it.leader()?);
            let is_new =
                |id: &NodeId| it.healthy().contains(id) && it.cluster.binary(*id) == Binary::New;
            let is_released = log.version_held_by.iter().all(is_new);
            (is_released && log.active_version < NEW_VERSION).then(|| {
                format!(
                    "the new version is not active, and held back by {:?}",
                    log.version_held_by
                )
            })
        })
    }
}
