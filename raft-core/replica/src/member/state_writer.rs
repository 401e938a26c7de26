//! Schedules the writes of the state file, which holds the term, the vote and the disk's identity.
//!
//! The member does nothing else while a write is in progress, so no packet or view can reveal state
//! that a crash would take back.

use std::time::Duration;

use raft_core::trace::What;
use raft_core::{HardState, LogPosition, Term};

use super::jobs::Task;
use super::status::report::timings::Timings;
use crate::files::disk_identity::DiskIdentity;
use crate::invariants::{Violation, ensure};
use crate::member::context::Context;

pub(crate) struct StateWriter {
    state: HardState,
    /// An entry that the log has on disk. At a start, a log that ends earlier counts as an old
    /// copy.
    last_log: LogPosition,
    write: Option<Write>,
    pub(crate) syncs: Timings,
}

/// A write in progress.
struct Write {
    began: Duration,
    purpose: Purpose,
}

#[derive(PartialEq)]
enum Purpose {
    HardState,
    DiskIdentity,
}

impl StateWriter {
    pub(crate) fn new(state: HardState, last_log: LogPosition) -> StateWriter {
        StateWriter {
            state,
            last_log,
            write: None,
            syncs: Timings::default(),
        }
    }

    /// `synced` is the end of a log without unsynced entries.
    pub(crate) fn check(&self, synced: LogPosition) -> Result<(), Violation> {
        ensure(
            self.last_log <= synced,
            "the state file names no entry beyond the log, so that a restart does not take the log for an old copy",
        )
    }

    pub(crate) fn is_writing(&self) -> bool {
        self.write.is_some()
    }

    /// How long the latest write took.
    pub(crate) fn latest_write_time(&self) -> Duration {
        Duration::from_secs_f64(self.syncs.last)
    }

    /// The term, the vote and the end of the log.
    pub(crate) fn persisted_state(&self) -> (HardState, LogPosition) {
        (self.state, self.last_log)
    }

    pub(crate) fn holds(&self, state: HardState) -> bool {
        !self.is_writing() && self.state == state
    }

    pub(crate) fn persist(&mut self, cx: &mut Context, state: HardState) -> Result<(), Violation> {
        let keeps_vote = self
            .state
            .voted_for
            .is_none_or(|candidate| state.voted_for == Some(candidate));
        ensure(
            (state.current_term, keeps_vote) > (self.state.current_term, false),
            "the stored term never falls, and a stored vote never changes",
        )?;
        self.state = state;
        self.begin_write(cx);
        Ok(())
    }

    fn begin_write(&mut self, cx: &mut Context) {
        self.write = Some(Write {
            began: cx.now,
            purpose: Purpose::HardState,
        });
        cx.run(Task::Persist(self.state, self.last_log, None));
    }

    pub(crate) fn save(&mut self, cx: &mut Context, disk_identity: &DiskIdentity) {
        self.write = Some(Write {
            began: cx.now,
            purpose: Purpose::DiskIdentity,
        });
        cx.run(Task::Persist(
            self.state,
            self.last_log,
            Some(Box::new(disk_identity.clone())),
        ));
    }

    pub(crate) fn persisted(&mut self, cx: &mut Context) {
        if let Some(Write { began, purpose }) = self.write.take() {
            self.syncs.add(cx.since(began));
            cx.synced(cx.since(began));
            if purpose == Purpose::HardState {
                cx.trace(|| What::Synced {});
            }
        }
    }

    /// Whether an entry or a message of this term may be written or sent.
    pub(crate) fn has_stored(&self, term: Term) -> bool {
        !self.is_writing() && term <= self.state.current_term
    }

    /// The log has this entry on disk. The next write records it.
    pub(crate) fn log_synced(&mut self, last: LogPosition) {
        self.last_log = last;
    }

    /// Call this before the log on disk is truncated to this end. A leader may replace entries with
    /// fewer or older ones, and the next start must not mistake the result for an old copy.
    pub(crate) fn log_may_end(&mut self, cx: &mut Context, last: LogPosition) {
        if last < self.last_log {
            self.last_log = last;
            self.begin_write(cx);
        }
    }
}
