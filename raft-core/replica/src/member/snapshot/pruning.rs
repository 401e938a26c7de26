//! Deletes old snapshot files, except those that a follower is downloading or the state machine is
//! loading. When space is short, it also deletes what this cluster has left in `aside/`.

use std::time::Duration;

use raft_core::{LogPosition, Membership};

use crate::invariants::{Violation, ensure};
use crate::member::context::Context;
use crate::member::jobs::ImageTask;
use crate::member::times;

/// Each member uses at most one snapshot.
const MAX_CORRUPT: usize = Membership::MAX_MEMBERS;

#[derive(Default)]
pub(super) struct Pruning {
    /// What the latest job was told to keep.
    kept: Kept,
    is_running: bool,
    /// The latest snapshots that were found corrupt. They are set aside for inspection instead of
    /// being deleted.
    corrupt: Vec<LogPosition>,
    next_aside: Duration,
}

#[derive(Default, PartialEq)]
struct Kept {
    newest: LogPosition,
    in_use: Vec<LogPosition>,
}

impl Pruning {
    pub(super) fn check(&self, newest: LogPosition) -> Result<(), Violation> {
        ensure(
            self.kept.newest.index <= newest.index,
            "a snapshot is deleted only after a later one is durable",
        )
    }

    pub(super) fn is_running(&self) -> bool {
        self.is_running
    }

    pub(super) fn keeps_older_snapshot(&self, except: Option<LogPosition>) -> bool {
        self.kept
            .in_use
            .iter()
            .any(|position| Some(*position) != except)
    }

    pub(super) fn mark_corrupt(&mut self, position: LogPosition) {
        self.corrupt.insert(0, position);
        self.corrupt.truncate(MAX_CORRUPT);
    }

    /// Makes the next call of [`poll`](Self::poll) start a job, even if the same snapshots are to
    /// be kept.
    pub(super) fn run_again(&mut self) {
        self.kept = Kept::default();
    }

    pub(super) fn poll(
        &mut self,
        cx: &mut Context,
        newest: LogPosition,
        in_use: impl Iterator<Item = LogPosition>,
    ) {
        let in_use = in_use
            .filter(|position| position.index < newest.index)
            .collect();
        let kept = Kept { newest, in_use };
        if kept != self.kept && !self.is_running {
            cx.change_files(ImageTask::Prune {
                newest,
                in_use: kept.in_use.clone(),
                corrupt: self.corrupt.clone(),
            });
            self.kept = kept;
            self.is_running = true;
        }
    }

    /// Call this while space is short.
    pub(super) fn delete_aside(&mut self, cx: &mut Context) {
        let is_due = self.next_aside <= cx.now;
        if let Some(cluster_id) = cx.gate.cluster_id().filter(|_| is_due) {
            cx.change_files(ImageTask::DeleteAside { cluster_id });
            self.next_aside = cx.now + times::SPECULATIVE_PAUSE;
        }
    }

    pub(super) fn finished(&mut self) {
        self.is_running = false;
    }
}
