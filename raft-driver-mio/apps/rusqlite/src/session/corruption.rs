//! Decides what it means when SQLite reports corruption during a write.
//!
//! | cause | how it shows | treatment |
//! |---|---|---|
//! | a damaged page, or a failed read | a check, or `errno` | the member stops |
//! | an index that does not match its table | the write succeeds after `REINDEX` | it continues |
//! | a fault of SQLite, which every member meets | none of these | the call fails |
//!
//! A member that took its own damage for that fault would skip a write. It can be damaged at any
//! time, so each report gets a check of its own.

use std::io;

use rusqlite::ffi;

use super::{Guarded, state::Run};
use crate::culprits::{Culprit, FALSE_REPORT};
use crate::store::{Pass, Written, damage, errors::failure};
use crate::{Error, Procedure, command::Work};

pub(super) struct Report {
    pub(super) error: rusqlite::Error,
    /// Whether a read may have failed. A later one can succeed, so no check would show that.
    pub(super) may_be_unreadable: bool,
}

impl Report {
    /// Every other code names something specific that is wrong with the file.
    fn may_be_false(&self) -> bool {
        let code = self.error.sqlite_extended_error_code();
        code == Some(ffi::SQLITE_CORRUPT) && !self.may_be_unreadable
    }
}

impl<P: Procedure> Guarded<P> {
    pub(super) fn examine(
        &self,
        report: Report,
        pass: Pass,
        work: &Work<P>,
        run: &Run,
    ) -> io::Result<Written<P>> {
        // A command that is replayed has already succeeded, so the cause is on this host.
        if pass == Pass::Replay || pass == Pass::Reindex && !report.may_be_false() {
            return Err(failure(report.error));
        }
        self.abandon_batch().map_err(failure)?;
        if let Some(finding) = damage::find(&self.db).map_err(failure)? {
            return Err(damage::error(&finding));
        }
        if pass != Pass::Reindex {
            return Ok(Written::Undecided(Pass::Reindex));
        }
        let mut error = Error::Refused(FALSE_REPORT.into());
        if let Work::Migrate(number, _) = work {
            error = error.within(format_args!("migration {number}"));
        }
        let culprit = Culprit::of(work, run.failed_statement);
        Ok(Written::FalseReport(error.into(), culprit))
    }
}
