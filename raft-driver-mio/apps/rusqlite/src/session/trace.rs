//! Looks at the start and the end of each statement of a command. A procedure may ignore their
//! errors, and the authorizer never sees a cached statement.

use std::sync::Arc;

use rusqlite::trace::{TraceEvent, TraceEventCodes};
use rusqlite::{Result, ffi};

use super::state::{Run, State};
use super::{Guarded, counters::Counters, host, returning, text};
use crate::{Error, Procedure};

/// Members store these words, so they must not change.
pub(super) const ROLLED_BACK: &str = "an error has ended the procedure's transaction: use ABORT instead of ROLLBACK in conflict clauses and in RAISE";
const TOO_BIG: &str = "a string or a blob that is too big, or an exhausted AUTOINCREMENT counter, has ended the procedure's transaction: \
    keep each value and each row below 64 MiB, and pass such errors on";

/// What to look for.
#[derive(Clone, Copy)]
pub(super) struct Checks {
    /// Whether the statements come from a procedure, so that their text has not been checked yet.
    pub(super) text: bool,
    pub(super) returning: bool,
    pub(super) counters: bool,
}

#[derive(Default)]
pub(super) struct Traced {
    pub(super) refusal: Option<Error>,
    counters: Counters,
    may_roll_back: bool,
    has_outlived_transaction: bool,
}

fn observe(state: &mut State, event: TraceEvent, checks: Checks) -> Result<(), Error> {
    let traced = &mut state.run.traced;
    let schema = &state.schema;
    match event {
        TraceEvent::Stmt(statement, sql) if statement.sql() == sql => {
            host::discard_cause();
            traced.has_outlived_transaction |= state.run.has_ended_transaction;
        }
        // SQLite reports triggers, their steps and the statements of virtual tables as comments.
        TraceEvent::Stmt(_, comment) if checks.counters => {
            traced
                .counters
                .check_count(comment.trim_start_matches('-'), &schema.changes_readers)?;
        }
        TraceEvent::Profile(statement, _) => {
            host::note();
            let sql = statement.sql();
            if state.run.has_ended_transaction && !traced.has_outlived_transaction {
                traced.may_roll_back |= text::may_roll_back(&sql);
            }
            if checks.text {
                text::check(&sql, usize::MAX)?;
            }
            if checks.returning {
                returning::check(&sql, &schema.virtual_tables)?;
            }
            if checks.counters {
                traced.counters.check_count(&sql, &schema.changes_readers)?;
                traced.counters.note_count(&sql);
                traced.counters.check_rowid(&sql, &schema.virtual_tables)?;
            }
        }
        _ => {}
    }
    Ok(())
}

impl<P: Procedure> Guarded<P> {
    /// A trace slows every statement down, so only the commands that need one have it.
    pub(super) fn traced<T>(&mut self, checks: Checks, work: impl FnOnce(&Self) -> T) -> Result<T> {
        if !checks.text && !checks.counters {
            return Ok(work(self));
        }
        let state = Arc::clone(&self.state);
        let observe = move |event: TraceEvent| {
            let state = &mut state.lock().unwrap();
            if let Err(refusal) = observe(state, event, checks) {
                state.run.traced.refusal.get_or_insert(refusal);
            }
        };
        let events = TraceEventCodes::SQLITE_TRACE_STMT | TraceEventCodes::SQLITE_TRACE_PROFILE;
        self.db.trace_v2(events, Some(observe))?;
        let result = work(self);
        self.db
            .trace_v2(TraceEventCodes::empty(), None::<fn(TraceEvent)>)?;
        Ok(result)
    }

    /// The refusal of a command whose transaction an error has ended. What it has done since has
    /// seen the state before the batch, which differs between members. So only an error that it has
    /// passed on at once can remain its result.
    pub(super) fn explain_ending<T>(&self, run: &Run, result: &Result<T, Error>) -> Option<Error> {
        let is_too_big = result
            .as_ref()
            .is_err_and(|error| error.code() == Some(ffi::SQLITE_TOOBIG));
        if is_too_big && !run.traced.has_outlived_transaction {
            return Self::refusal(run);
        }
        let may_roll_back = run.traced.may_roll_back || self.state().schema.may_roll_back;
        let reason = if may_roll_back { ROLLED_BACK } else { TOO_BIG };
        Some(Error::Refused(reason.into()))
    }
}
