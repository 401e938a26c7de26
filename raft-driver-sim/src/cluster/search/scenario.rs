//! What a scenario of the search consists of, and the cluster that it runs on.

use core::time::Duration;

use super::step::Step::{self, ScaleUp, TimeOut};
use crate::cluster::any_ledger::Kind;
use crate::cluster::releases::Release;
use crate::cluster::setup::{Carriers, Setup, Uplinks};

/// The election timeout of all scenarios.
pub(super) const T: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub(super) struct Scenario {
    pub(super) name: &'static str,
    /// The number of initial members, and of machines that may be added.
    pub(super) nodes: (usize, usize),
    /// How many bytes of entries cause a snapshot.
    pub(super) log_limit: u64,
    pub(super) has_database: bool,
    pub(super) release: Release,
    /// Whether it uses the real transport with host names, and has two machines for strays.
    pub(super) has_addresses: bool,
    pub(super) carriers: Carriers,
    pub(super) uplinks: Uplinks,
    /// Faults are injected during `steps` only, but may last through `after`.
    pub(super) before: &'static [Step],
    pub(super) steps: &'static [Step],
    pub(super) after: &'static [Step],
}

impl Scenario {
    pub(super) fn kind(&self) -> Kind {
        if self.has_database {
            Kind::Database {
                has_size_hint: true,
            }
        } else {
            Kind::InMemory(self.release)
        }
    }

    pub(super) fn setup(&self) -> Setup {
        let mut setup = Setup {
            founders: self.nodes.0,
            spares: self.nodes.1,
            heals: true,
            has_wall_clock: true,
            ..Setup::default()
        };
        let scales = self.steps.iter().any(|step| matches!(step, ScaleUp(_)));
        setup.has_timeouts = self.steps.iter().any(|step| matches!(step, TimeOut(_)));
        setup.auto_scale = scales.then_some(10 * T);
        setup.options.election_timeout = T;
        setup.options.heartbeat_interval = T / 4;
        setup.limits.log = self.log_limit;
        // A snapshot travels in several pieces.
        setup.limits.packet = self.log_limit as usize;
        setup.has_names = self.has_addresses;
        setup.carriers = self.carriers;
        setup.uplinks = self.uplinks;
        if self.has_addresses {
            setup.on_wire(2)
        } else {
            setup
        }
    }
}
