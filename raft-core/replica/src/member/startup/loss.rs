//! The part of a start that looks for [lost data](crate::member::jobs::loss).

use super::Parts;
use crate::Storage;
use crate::files::{Dir, kept};
use crate::member::jobs::loss::Source;
use crate::value::loss::Reopen;

impl<S: Storage> Parts<S> {
    /// Continues the report of an earlier process, and prepares the check of the replay.
    pub(super) fn with_loss_checks(mut self, dir: &dyn Dir) -> Self {
        if kept::is_on_record(dir).unwrap_or(false) {
            self.member.report_kept_data();
        }
        self.machine.checks.floor = self.member.settings().limits.reserve().compact();
        if let Some(index) = self.machine.expect_last_state() {
            self.member.await_replay_check(index);
        }
        self
    }

    /// For drivers: checks that the state has all data of the backup that it was opened with. Call this before you accept the files. Not a
    /// stable interface.
    #[doc(hidden)]
    pub fn check_backup(&mut self, backup: Reopen<'_>) {
        let fields = self.machine.replica.lost_fields(backup);
        self.files.backup_loss = self.machine.report_loss(Source::Backup, &fields);
        if self.files.backup_loss.is_some() {
            self.member.report_kept_data();
        }
    }
}
