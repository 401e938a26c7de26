//! Gives a newly admitted disk an empty log, and moves its previous files to `aside/`.
//!
//! The stages run one after the other. The old files are gone before the state file says
//! "admitted", so that they are never used under the new identity. After a crash between any two
//! stages, the next start repeats or completes the reset.

use std::time::Duration;

use raft_core::{HardState, Membership, NodeId};
use tracing::warn;

use crate::files::disk_identity::{DiskIdentity, DiskStatus};
use crate::files::disk_record::DiskRecord;
use crate::member::context::Context;
use crate::member::jobs::{Lane, Renew, Task};
use crate::member::state_writer::StateWriter;
use crate::member::times;

pub(super) struct DiskReset {
    /// The identity with which the member will run.
    pub(super) disk_identity: DiskIdentity,
    /// `None` if the member joins.
    pub(super) initial_members: Option<Membership>,
    previous_status: DiskStatus,
    next_stage: Stage,
    running_jobs: usize,
    /// A job that has found no space, and still counts as running.
    failed_job: Option<Renew>,
    failed_at: Option<Duration>,
}

#[derive(Clone, Copy)]
enum Stage {
    /// Waits for the jobs that still use the previous files.
    Drain,
    /// Writes the disk id into a database. An initial member could not tell its own from a foreign
    /// one otherwise.
    BindDatabase,
    SetAside,
    SaveIdentity,
    CreateLog,
    Done,
}

impl DiskReset {
    pub(super) fn new(
        id: NodeId,
        previous_status: DiskStatus,
        disk_identity: DiskIdentity,
    ) -> DiskReset {
        DiskReset {
            initial_members: disk_identity.initial_members(id),
            disk_identity,
            previous_status,
            next_stage: Stage::Drain,
            running_jobs: 0,
            failed_job: None,
            failed_at: None,
        }
    }

    pub(super) fn record(&self) -> DiskRecord {
        DiskRecord::new(self.disk_identity.disk_id(), self.initial_members.is_none())
    }

    pub(super) fn has_running_jobs(&self) -> bool {
        self.running_jobs > 0
    }

    pub(super) fn job_finished(&mut self) {
        self.running_jobs = self.running_jobs.saturating_sub(1);
    }

    pub(super) fn job_found_no_space(&mut self, cx: &Context, task: Renew) {
        self.failed_job = Some(task);
        if self.failed_at.replace(cx.now).is_none() {
            let remedy = "free some space or inodes; the node cannot create its log";
            warn!(event = "disk_full", node = cx.id.0, remedy);
        }
    }

    pub(super) fn retry(&mut self, cx: &mut Context) {
        let is_due = self
            .failed_at
            .is_some_and(|at| cx.since(at) >= times::DISK_RETRY);
        if let Some(task) = self.failed_job.take_if(|_| is_due) {
            cx.run(Task::Renew(task));
        }
    }

    /// Returns false if the reset is complete.
    pub(super) fn start_next_stage(
        &mut self,
        cx: &mut Context,
        state_writer: &mut StateWriter,
    ) -> bool {
        let (next_stage, tasks) = match self.next_stage {
            Stage::Drain => {
                let lanes = [Lane::Log, Lane::Apply, Lane::Image, Lane::Transfer];
                let next_stage = if cx.snapshot_kind.binds_before_reset() {
                    Stage::BindDatabase
                } else {
                    Stage::SetAside
                };
                (next_stage, lanes.map(Renew::Drain).into())
            }
            Stage::BindDatabase => (Stage::SetAside, vec![Renew::Bind(self.record())]),
            Stage::SetAside => {
                let may_bootstrap = self.previous_status == DiskStatus::Empty;
                (Stage::SaveIdentity, vec![Renew::SetAside { may_bootstrap }])
            }
            Stage::SaveIdentity => {
                *state_writer = StateWriter::new(HardState::first_boot(), Default::default());
                state_writer.save(cx, &self.disk_identity);
                (Stage::CreateLog, Vec::new())
            }
            Stage::CreateLog => {
                let log = Box::new((cx.settings.clone(), self.initial_members.clone()));
                let mut tasks = vec![Renew::CreateLog(log, self.record())];
                tasks.extend(
                    (!cx.snapshot_kind.binds_before_reset()).then(|| Renew::Bind(self.record())),
                );
                (Stage::Done, tasks)
            }
            Stage::Done => return false,
        };
        self.next_stage = next_stage;
        self.running_jobs = tasks.len();
        tasks.into_iter().for_each(|task| cx.run(Task::Renew(task)));
        true
    }
}
