//! What a session shares with the callbacks of its connection.

use std::sync::{Arc, Mutex};

use chacha20::ChaCha20Rng;
use rand_core::SeedableRng;
use rusqlite::{Connection, Result, hooks::AuthContext};

use super::{host, query::Cancellation, rehearsal::Findings, rules, schema::Schema, trace::Traced};
use crate::command::Inputs;

/// How many steps of a statement pass between two calls of the progress handler.
const STEP_INTERVAL: u64 = 1000;
/// The size of a string, a blob or a row that a write can read or create.
pub(super) const MAX_VALUE: usize = 64 << 20;
const LAST_ROWID: &str = "the rowid 9223372036854775807 is reserved, because later ones would be random: use a smaller one";

#[derive(Default)]
pub(super) struct State {
    pub(super) writes: bool,
    pub(super) schema: Schema,
    /// Whether the open transaction has changed something that the connection caches, so that a
    /// rollback must reload it.
    pub(super) has_changed_caches: bool,
    /// The usual `PRAGMA temp_store`, while a batch [runs in memory](host).
    pub(super) temp_store: Option<u8>,
    /// Whether a migration has created a TEMP table since the last commit.
    pub(super) has_used_temp: bool,
    pub(super) was_cancelled: bool,
    pub(super) run: Run,
}

/// Whose SQL is running.
#[derive(Clone, Copy, Default, PartialEq)]
pub(super) enum Mode {
    /// This crate's, to which no rule applies.
    #[default]
    Own,
    Read,
    Write,
    /// An `ANALYZE` among the statements of a write.
    Analyze,
    Migrate,
}

/// The current command or query, and what the callbacks have found out about it.
#[derive(Default)]
pub(super) struct Run {
    pub(super) mode: Mode,
    pub(super) revision: u32,
    /// Present while a script is only [rehearsed](super::rehearsal).
    pub(super) rehearsal: Option<Findings>,
    pub(super) traced: Traced,
    pub(super) inputs: Option<Inputs>,
    pub(super) generator: Option<Box<ChaCha20Rng>>,
    pub(super) steps: u64,
    pub(super) max_steps: Option<u64>,
    pub(super) cancellation: Option<Cancellation>,
    /// Whether a query has tried `PRAGMA optimize`.
    pub(super) optimizes: bool,
    /// It fails the command even if a procedure ignores the error.
    pub(super) refusal: Option<String>,
    pub(super) has_ended_transaction: bool,
    /// Its position in the list.
    pub(super) failed_statement: Option<usize>,
    /// Whether it changes the schema, or the options of a virtual table.
    pub(super) changes_caches: bool,
    pub(super) keys_are_off: bool,
    pub(super) has_skipped_keys: bool,
    pub(super) statement: Compiled,
}

/// What the current statement of a migration does.
#[derive(Clone, Default)]
pub(super) struct Compiled {
    pub(super) creates: bool,
    pub(super) creates_table: bool,
    /// Once it runs, the authorizer sees only other statements, such as those of a virtual table.
    pub(super) is_running: bool,
    pub(super) altered: Option<String>,
    pub(super) dropped: Option<String>,
}

impl Run {
    pub(super) fn is_out_of_steps(&self) -> bool {
        self.max_steps.is_some_and(|limit| self.steps > limit)
    }

    pub(super) fn is_cancelled(&self) -> bool {
        self.cancellation.iter().any(Cancellation::is_requested)
    }

    /// The key is the seed followed by zeros.
    pub(super) fn generator(&mut self) -> Option<&mut ChaCha20Rng> {
        let Inputs(_, seed) = self.inputs?;
        let key = || std::array::from_fn(|index| seed.get(index).copied().unwrap_or(0));
        Some(
            self.generator
                .get_or_insert_with(|| Box::new(ChaCha20Rng::from_seed(key()))),
        )
    }
}

/// Call this before the connection closes. rusqlite 0.44 frees the closure of the rollback hook
/// first, and then closing calls it if a transaction is open.
pub(super) fn unwatch(db: &mut Connection) {
    let _ = db.rollback_hook(None::<fn()>);
}

/// Registers the callbacks.
pub(super) fn watch(db: &mut Connection, shared: &Arc<Mutex<State>>) -> Result<()> {
    let state = Arc::clone(shared);
    db.authorizer(Some(move |context: AuthContext| {
        rules::authorize(&mut state.lock().unwrap(), context)
    }))?;
    let state = Arc::clone(shared);
    let count = move || {
        let run = &mut state.lock().unwrap().run;
        run.steps += STEP_INTERVAL;
        run.is_out_of_steps() || run.is_cancelled()
    };
    db.progress_handler(STEP_INTERVAL as i32, Some(count))?;
    let state = Arc::clone(shared);
    db.update_hook(Some(move |_, _: &str, _: &str, rowid| {
        if rowid == i64::MAX {
            let run = &mut state.lock().unwrap().run;
            run.refusal.get_or_insert(LAST_ROWID.into());
        }
    }))?;
    let state = Arc::clone(shared);
    db.rollback_hook(Some(move || {
        host::note_rollback();
        state.lock().unwrap().run.has_ended_transaction = true
    }))?;
    // After an error has ended the transaction, the next statement of a procedure would commit by
    // itself.
    let state = Arc::clone(shared);
    db.commit_hook(Some(move || state.lock().unwrap().run.mode != Mode::Own))
}
