//! The jobs that give a blank or lost member a new log. After a crash between any two, the next start goes on.

use raft_core::{HardState, Membership};

use crate::files::disk_identity::DiskIdentity;
use crate::files::disk_record::DiskRecord;
use crate::member::context::Context;
use crate::member::jobs::state_writer::StateWriter;
use crate::member::jobs::{Lane, Renew, Task};

pub(super) struct Renewal {
    pub(super) disk_identity: DiskIdentity,
    /// `None` if the member joins.
    pub(super) founders: Option<Membership>,
    may_found: bool,
    stage: Stage,
    /// How many jobs of the stage are unfinished.
    pub(super) running: usize,
}

#[derive(Clone, Copy)]
enum Stage {
    /// Jobs on the former files may still run.
    Drain,
    SetAside,
    Save,
    CreateLog,
    Done,
}

impl Renewal {
    pub(super) fn new(
        disk_identity: DiskIdentity,
        founders: Option<Membership>,
        may_found: bool,
    ) -> Renewal {
        Renewal {
            disk_identity,
            founders,
            may_found,
            stage: Stage::Drain,
            running: 0,
        }
    }

    pub(super) fn record(&self) -> DiskRecord {
        DiskRecord::new(self.disk_identity.bid.disk, self.founders.is_none())
    }

    /// Begins the next stage. False if there is none.
    pub(super) fn advance(&mut self, cx: &mut Context, state_writer: &mut StateWriter) -> bool {
        let (next, tasks) = match self.stage {
            Stage::Drain => (
                Stage::SetAside,
                [Lane::Log, Lane::Apply, Lane::Image, Lane::Transfer]
                    .map(Renew::Drain)
                    .into(),
            ),
            Stage::SetAside => (
                Stage::Save,
                vec![Renew::SetAside {
                    may_found: self.may_found,
                }],
            ),
            Stage::Save => {
                *state_writer = StateWriter::new(HardState::first_boot(), Default::default());
                state_writer.save(cx, &self.disk_identity);
                (Stage::CreateLog, Vec::new())
            }
            Stage::CreateLog => (
                Stage::Done,
                vec![
                    Renew::CreateLog(
                        Box::new((cx.settings.clone(), self.founders.clone())),
                        self.record(),
                    ),
                    Renew::Bind(self.record()),
                ],
            ),
            Stage::Done => return false,
        };
        (self.stage, self.running) = (next, tasks.len());
        tasks.into_iter().for_each(|task| cx.run(Task::Renew(task)));
        true
    }
}
