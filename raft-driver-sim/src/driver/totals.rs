//! The report of a check that has passed.

use super::operations::Kinds;

/// What happened in the runs of a check. Its debug output also names the operations that the driver
/// does not offer, and which were therefore not checked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Totals {
    /// The power cuts, kills and exits.
    pub crashes: u64,
    /// The acknowledged writes.
    pub writes: u64,
    /// The successful reads.
    pub reads: u64,
    /// The acknowledged membership changes.
    pub changes: u64,
    /// The requests whose reply was [`Reply::Unknown`](super::Reply::Unknown).
    pub unknown: u64,
    /// The packets that were sent.
    pub packets: u64,
    /// The [jobs](super::Job) that were spawned.
    pub jobs: u64,
    /// The [exports](super::Driver::export) that were downloaded.
    pub exports: u64,
    /// The writes and syncs that returned an error.
    pub disk_errors: u64,
    pub(super) not_offered: Kinds,
}

impl Totals {
    /// The names of the [operations](super::Operation) that the driver has declined.
    pub fn not_offered(&self) -> Vec<&'static str> {
        self.not_offered.names().collect()
    }

    pub(super) fn add(&mut self, run: &Totals) {
        self.crashes += run.crashes;
        self.writes += run.writes;
        self.reads += run.reads;
        self.changes += run.changes;
        self.unknown += run.unknown;
        self.packets += run.packets;
        self.jobs += run.jobs;
        self.exports += run.exports;
        self.disk_errors += run.disk_errors;
        self.not_offered.extend(run.not_offered);
    }
}
