//! Runs a query, and interrupts it when its future is dropped.
//!
//! A [`Cancellation`] belongs to one call, and knows the connection only while that call runs. So
//! it cannot reach the next one.

use std::mem;
use std::sync::{Arc, Mutex};

use rusqlite::{Connection, InterruptHandle, Result};

use super::state::{Mode, Run};
use super::{Guarded, rules};
use crate::{Error, Procedure, store::Pooled};

#[derive(Clone, Default)]
pub(crate) struct Cancellation(Arc<Mutex<Call>>);

#[derive(Default)]
struct Call {
    is_cancelled: bool,
    running_on: Option<InterruptHandle>,
}

impl Cancellation {
    /// SQLite forgets an interrupt when the next statement begins, so the callbacks of the
    /// connection also ask this.
    pub(super) fn is_requested(&self) -> bool {
        self.0.lock().unwrap().is_cancelled
    }

    fn run_on(&self, db: Option<&Connection>) {
        self.0.lock().unwrap().running_on = db.map(Connection::get_interrupt_handle);
    }
}

/// The future's side of a cancellation.
#[derive(Default)]
pub(crate) struct CancelOnDrop(pub(crate) Cancellation);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        let mut call = self.0.0.lock().unwrap();
        call.is_cancelled = true;
        call.running_on.iter().for_each(InterruptHandle::interrupt);
    }
}

impl<P: Procedure> Pooled<P> {
    pub(crate) fn read<T>(
        self,
        cancellation: Option<Cancellation>,
        look: impl FnOnce(&Connection) -> Result<T>,
    ) -> Result<T, Error> {
        cancellation
            .iter()
            .for_each(|cancellation| cancellation.run_on(Some(&self.db)));
        self.state().run = Run {
            mode: Mode::Read,
            max_steps: Some(P::MAX_STEPS),
            cancellation,
            ..Run::default()
        };
        let result = look(&self.db);
        let run = mem::take(&mut self.state().run);
        run.cancellation
            .iter()
            .for_each(|cancellation| cancellation.run_on(None));
        self.state().was_cancelled = run.is_cancelled();
        let result = result.map_err(|error| {
            self.note(&error);
            match Guarded::<P>::refusal(&run).unwrap_or_else(|| rules::explain(error.into())) {
                Error::Refused(_) if run.optimizes => Error::Refused(rules::OPTIMIZE.into()),
                error => error,
            }
        });
        self.end_query(run.is_cancelled());
        result
    }
}
