//! The writes of the state file.

use std::time::Duration;

use raft_core::trace::What;
use raft_core::{HardState, LogPosition};

use super::Task;
use crate::files::disk_identity::DiskIdentity;
use crate::member::context::Context;
use crate::member::status::timings::Timings;

pub(crate) struct StateWriter {
    state: HardState,
    /// An entry that the log has on disk. At a start, a log that ends earlier counts as an old copy.
    last_log: LogPosition,
    /// When the unfinished write began. The member does nothing else meanwhile.
    began: Option<Duration>,
    is_for_core: bool,
    pub(crate) syncs: Timings,
}

impl StateWriter {
    pub(crate) fn new(state: HardState, last_log: LogPosition) -> StateWriter {
        StateWriter {
            state,
            last_log,
            began: None,
            is_for_core: false,
            syncs: Timings::default(),
        }
    }

    pub(crate) fn is_writing(&self) -> bool {
        self.began.is_some()
    }

    /// The term, the vote and the end of the log.
    pub(crate) fn persisted_state(&self) -> (HardState, LogPosition) {
        (self.state, self.last_log)
    }

    pub(crate) fn holds(&self, state: HardState) -> bool {
        !self.is_writing() && self.state == state
    }

    pub(crate) fn persist(&mut self, cx: &mut Context, state: HardState) {
        (self.state, self.began, self.is_for_core) = (state, Some(cx.now), true);
        cx.run(Task::Persist(state, self.last_log, None));
    }

    pub(crate) fn save(&mut self, cx: &mut Context, disk_identity: &DiskIdentity) {
        (self.began, self.is_for_core) = (Some(cx.now), false);
        cx.run(Task::Persist(
            self.state,
            self.last_log,
            Some(Box::new(disk_identity.clone())),
        ));
    }

    pub(crate) fn persisted(&mut self, cx: &mut Context) {
        if let Some(began) = self.began.take() {
            self.syncs.add(cx.since(began));
            if self.is_for_core {
                cx.trace(|| What::Synced {});
            }
        }
    }

    /// The log has this entry on disk. The next write records it.
    pub(crate) fn log_synced(&mut self, last: LogPosition) {
        self.last_log = last;
    }

    /// Call this before the log on disk gets this end: another leader may replace entries by fewer, or by older ones.
    pub(crate) fn log_may_end(&mut self, cx: &mut Context, last: LogPosition) {
        if last < self.last_log {
            self.last_log = last;
            self.persist(cx, self.state);
        }
    }
}
