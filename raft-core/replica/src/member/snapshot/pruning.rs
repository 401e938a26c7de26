//! Deletes old snapshot files, except those that a follower is downloading or the state machine is loading.

use raft_core::{LogPosition, Membership};

use crate::member::context::Context;
use crate::member::jobs::{ImageTask, Task};

/// Each member uses at most one snapshot.
const MAX_CORRUPT: usize = Membership::MAX_MEMBERS;

#[derive(Default)]
pub(super) struct Pruning {
    /// What the latest job was told to keep.
    kept: Kept,
    is_running: bool,
    /// The latest snapshots that were found corrupt. They are set aside for inspection instead of being deleted.
    corrupt: Vec<LogPosition>,
}

#[derive(Default, PartialEq)]
struct Kept {
    newest: LogPosition,
    in_use: Vec<LogPosition>,
}

impl Pruning {
    pub(super) fn is_running(&self) -> bool {
        self.is_running
    }

    pub(super) fn keeps_older_snapshot(&self) -> bool {
        !self.kept.in_use.is_empty()
    }

    pub(super) fn mark_corrupt(&mut self, position: LogPosition) {
        self.corrupt.insert(0, position);
        self.corrupt.truncate(MAX_CORRUPT);
    }

    /// Makes the next call of [`serve`](Self::serve) start a job, even if the same snapshots are to be kept.
    pub(super) fn run_again(&mut self) {
        self.kept = Kept::default();
    }

    pub(super) fn serve(
        &mut self,
        cx: &mut Context,
        newest: LogPosition,
        in_use: impl Iterator<Item = LogPosition>,
    ) {
        let in_use = in_use.filter(|it| it.index < newest.index).collect();
        let kept = Kept { newest, in_use };
        if kept != self.kept && !self.is_running {
            cx.run(Task::Image(ImageTask::Prune {
                newest,
                in_use: kept.in_use.clone(),
                corrupt: self.corrupt.clone(),
            }));
            self.kept = kept;
            self.is_running = true;
        }
    }

    pub(super) fn finished(&mut self) {
        self.is_running = false;
    }
}
