//! The statistics of a campaign.

use core::time::Duration;
use std::collections::BTreeMap;

use crate::cluster::Promise;

/// The statistics of one run, or the sum over many.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Totals {
    /// The simulated time.
    pub simulated: Duration,
    /// The commands that were applied.
    pub commands: u64,
    /// The reads that were served.
    pub reads: u64,
    /// The elections that were won.
    pub leaderships: u64,
    /// The snapshots that were transferred completely.
    pub snapshots: u64,
    /// The completed membership changes.
    pub changes: u64,
    /// The voters whose disk had been replaced after a fault phase.
    pub healed: u64,
    /// The missed deadlines at which a member reported a full disk, and which were met after the
    /// disks were enlarged.
    pub stalls: u64,
    /// The faults, by kind.
    pub faults: BTreeMap<String, u64>,
    /// For each marked rare branch of the member, how many runs have taken it. Empty for the
    /// key/value store. The names may change in any release.
    pub markers: BTreeMap<&'static str, u64>,
    /// How often a check has accepted what it would otherwise report, by cause. The names may
    /// change in any release.
    pub exemptions: BTreeMap<&'static str, u64>,
    /// The simulated time for which each invariant was checked. Empty for the key/value store.
    pub checked: BTreeMap<Promise, Duration>,
}

impl Totals {
    /// Adds the statistics of another run.
    pub fn add(&mut self, other: Totals) {
        self.simulated += other.simulated;
        self.commands += other.commands;
        self.reads += other.reads;
        self.leaderships += other.leaderships;
        self.snapshots += other.snapshots;
        self.changes += other.changes;
        self.healed += other.healed;
        self.stalls += other.stalls;
        for (name, runs) in other.markers {
            *self.markers.entry(name).or_default() += runs;
        }
        for (cause, uses) in other.exemptions {
            *self.exemptions.entry(cause).or_default() += uses;
        }
        for (invariant, time) in other.checked {
            *self.checked.entry(invariant).or_default() += time;
        }
        for (kind, count) in other.faults {
            *self.faults.entry(kind).or_default() += count;
        }
    }
}
