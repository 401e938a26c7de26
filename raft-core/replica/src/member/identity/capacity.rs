//! Measures how much a disk that asks to rejoin could hold. Its handshakes report that, so that the
//! leader does not remove an intact disk in favour of one that is too small for the state.

use std::time::Duration;

use crate::member::context::Context;
use crate::member::jobs::Task;
use crate::member::times;

#[derive(Default)]
pub(crate) struct Capacity {
    /// Zero only until it is measured, so that the leader can tell a full disk from an unknown one.
    bytes: u64,
    /// What the data directory alone could hold.
    directory: u64,
    /// `Duration::MAX` while a job runs.
    next_measurement: Duration,
}

impl Capacity {
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Call this while the disk is not admitted. Its own files count as free space if they belong
    /// to the cluster that it asks.
    pub(super) fn poll(&mut self, cx: &mut Context) {
        let cluster_id = cx.handshakes.values().find_map(|(handshake, _)| {
            handshake
                .leader
                .as_ref()
                .and(handshake.disk_identity.cluster_id)
        });
        if let Some(cluster_id) = cluster_id.filter(|_| self.next_measurement <= cx.now) {
            self.next_measurement = Duration::MAX;
            cx.run(Task::MeasureCapacity { cluster_id });
        }
    }

    pub(crate) fn measured(&mut self, cx: &mut Context, directory: u64) {
        self.directory = directory;
        match cx.snapshot_kind.measuring_task() {
            Some(task) => cx.run(task),
            None => self.database_measured(cx, None),
        }
    }

    /// The leader expects one disk for an export, the database and the reserve. A database that
    /// reports its free space may have a disk of its own, so that the directory needs space for
    /// only one of the two copies. But it may also share a quota with the directory.
    pub(crate) fn database_measured(&mut self, cx: &Context, free: Option<u64>) {
        let export = self
            .directory
            .saturating_sub(cx.settings.limits.reserve().whole());
        let both = self.directory.saturating_add(export);
        self.bytes = free.map_or(self.directory, |free| free.min(both)).max(1);
        self.next_measurement = cx.now + times::HOUSEKEEPING;
    }
}
