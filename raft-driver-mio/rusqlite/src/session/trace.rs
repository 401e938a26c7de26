//! Looks at the start and the end of each statement of a command. A procedure may ignore their errors, and the authorizer never sees a
//! cached statement.

use std::sync::Arc;

use rusqlite::trace::{TraceEvent, TraceEventCodes};
use rusqlite::{Result, ffi};

use super::{Guarded, host, state::Run, text};
use crate::{Error, Procedure};

/// Members store these words, so they must not change.
pub(super) const ROLLED_BACK: &str = "an error has ended the procedure's transaction: use ABORT instead of ROLLBACK in conflict clauses and in RAISE";
const TOO_BIG: &str = "a string or a blob that is too big, or an exhausted AUTOINCREMENT counter, has ended the procedure's transaction: \
    keep each value and each row below 64 MiB, and pass such errors on";
const WRONG_COUNT: &str = "changes() would count the internal rows of an FTS5 or R-tree table that this call has written: \
    use RETURNING, or the count that the statement itself returns";
/// How FTS5 and R-tree name their tables in their own statements.
const INTERNAL: &str = "'main'.'";

/// What to look for.
#[derive(Clone, Copy)]
pub(super) struct Checks {
    /// Whether the statements come from a procedure, so that their text has not been checked yet.
    pub(super) text: bool,
    pub(super) changes: bool,
}

#[derive(Default)]
pub(super) struct Traced {
    pub(super) refusal: Option<Error>,
    /// Whether a virtual table's own statement has set the value of `changes()`.
    has_internal_count: bool,
    may_roll_back: bool,
    has_outlived_transaction: bool,
}

impl Traced {
    fn observe(&mut self, event: TraceEvent, checks: Checks, has_ended_transaction: bool) {
        match event {
            TraceEvent::Stmt(statement, sql) if statement.sql() == sql => {
                host::discard_cause();
                self.has_outlived_transaction |= has_ended_transaction;
            }
            // SQLite reports the steps of triggers and the statements of virtual tables as comments.
            TraceEvent::Stmt(_, comment) if checks.changes => {
                self.check_changes(comment.trim_start_matches('-'));
            }
            TraceEvent::Profile(statement, _) => {
                host::note();
                let sql = statement.sql();
                if checks.text && self.refusal.is_none() {
                    self.refusal = text::check(&sql, usize::MAX).err();
                }
                if checks.changes {
                    self.check_changes(&sql);
                    if text::begins_with(&sql, &["insert", "replace", "update", "delete", "with"]) {
                        self.has_internal_count = sql.contains(INTERNAL);
                    }
                }
                if has_ended_transaction && !self.has_outlived_transaction {
                    self.may_roll_back |= text::may_roll_back(&sql);
                }
            }
            _ => {}
        }
    }

    /// FTS5 writes what it has buffered when the next statement begins, so the count can change even after its own statement has ended.
    fn check_changes(&mut self, sql: &str) {
        if self.has_internal_count && reads_changes(sql) {
            (self.refusal).get_or_insert(Error::Refused(WRONG_COUNT.into()));
        }
    }
}

/// A definition only stores the call.
pub(super) fn reads_changes(statement: &str) -> bool {
    text::calls_counter(statement, "changes") && !text::begins_with(statement, &["create"])
}

impl<P: Procedure> Guarded<P> {
    /// A trace slows every statement down, so only the commands that need one have it.
    pub(super) fn traced<T>(&mut self, checks: Checks, work: impl FnOnce(&Self) -> T) -> Result<T> {
        if !checks.text && !checks.changes {
            return Ok(work(self));
        }
        let state = Arc::clone(&self.state);
        let observe = move |event: TraceEvent| {
            let run = &mut state.lock().unwrap().run;
            run.traced.observe(event, checks, run.has_ended_transaction)
        };
        let events = TraceEventCodes::SQLITE_TRACE_STMT | TraceEventCodes::SQLITE_TRACE_PROFILE;
        self.db.trace_v2(events, Some(observe))?;
        let result = work(self);
        (self.db).trace_v2(TraceEventCodes::empty(), None::<fn(TraceEvent)>)?;
        Ok(result)
    }

    /// The refusal of a command whose transaction an error has ended. What it has done since has seen the state before the batch, which
    /// differs between members. So only an error that it has passed on at once can remain its result.
    pub(super) fn explain_ending<T>(&self, run: &Run, result: &Result<T, Error>) -> Option<Error> {
        let is_too_big = (result.as_ref()).is_err_and(|it| it.code() == Some(ffi::SQLITE_TOOBIG));
        if is_too_big && !run.traced.has_outlived_transaction {
            return Self::refusal(run);
        }
        let may_roll_back = run.traced.may_roll_back || self.state().schema.may_roll_back;
        let reason = if may_roll_back { ROLLED_BACK } else { TOO_BIG };
        Some(Error::Refused(reason.into()))
    }
}
