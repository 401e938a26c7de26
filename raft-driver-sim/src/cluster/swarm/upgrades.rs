//! Upgrades the application and rolls it back, and checks what an idle cluster must have finished.

use raft_core::NodeId;

use super::run::Run;
use super::step::Load;
use crate::cluster::exemptions::Exemption;
use crate::cluster::versions::{Binary, NEW_VERSION};
use crate::cluster::{Crash, Failure, Promise};

/// A caller repeats a lost release after at most 128 election timeouts.
const RELEASE_TIMEOUTS: u32 = 150;
const ACTIVATION_TIMEOUTS: u32 = 40;

impl Run<'_> {
    /// A node that is down gets the binary with its next start.
    pub(super) fn install(&mut self, node: NodeId, binary: Binary) {
        let id = self.cluster.host(node).settings.config.id();
        self.cluster.versions.installed.insert(id, binary);
        if self.cluster.view(node).is_some() && self.cluster.binary(node) != binary {
            self.cluster.crash(node, Crash::Kill);
            self.start(node);
        }
    }

    pub(super) fn expect_idle_cluster(&mut self) -> Result<(), Failure> {
        self.set_load(Load::None);
        self.finish_commands()?;
        self.wait(Promise::ReleasesResults, RELEASE_TIMEOUTS, &mut |run| {
            run.healthy().into_iter().find_map(|id| {
                let replica = run.cluster.member(id)?.machine().replica();
                (replica.has_results_of(id)
                    && !run
                        .cluster
                        .exempts(Exemption::SharedNodeId, run.cloned.contains(&id)))
                .then(|| format!("the idle node {id} holds results"))
            })
        })?;
        self.wait(Promise::HoldsVersion, ACTIVATION_TIMEOUTS, &mut |run| {
            let log = run.log_status(run.leader()?);
            let is_new =
                |id: &NodeId| run.healthy().contains(id) && run.cluster.binary(*id) == Binary::New;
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
