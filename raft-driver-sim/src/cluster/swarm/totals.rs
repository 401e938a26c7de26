//! The figures of a campaign.

use core::time::Duration;
use std::collections::BTreeMap;

/// The size of a run, or of many.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Totals {
    /// The simulated time.
    pub simulated: Duration,
    /// The commands that have run.
    pub commands: u64,
    /// The reads that were served.
    pub reads: u64,
    /// The elections that were won.
    pub leaderships: u64,
    /// The snapshots that were sent to their end.
    pub snapshots: u64,
    /// The finished changes of members.
    pub changes: u64,
    /// The voters that had another disk after a fault phase.
    pub healed: u64,
    /// The faults, by kind.
    pub faults: BTreeMap<String, u64>,
    /// For each marked rare branch of the member, how many runs have taken it. Empty for the key/value store. The names may change
    /// in any release.
    pub markers: BTreeMap<&'static str, u64>,
}

impl Totals {
    /// Adds those of another run.
    pub fn add(&mut self, other: Totals) {
        self.simulated += other.simulated;
        self.commands += other.commands;
        self.reads += other.reads;
        self.leaderships += other.leaderships;
        self.snapshots += other.snapshots;
        self.changes += other.changes;
        self.healed += other.healed;
        for (name, runs) in other.markers {
            *self.markers.entry(name).or_default() += runs;
        }
        for (kind, count) in other.faults {
            *self.faults.entry(kind).or_default() += count;
        }
    }
}
