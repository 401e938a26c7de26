//! A thread for one lane of jobs.

use std::sync::mpsc::{Sender, channel};
use std::thread::{Builder, JoinHandle};

use crate::error::StartError;

/// For the error when [`spawn`] fails.
pub(crate) const SPAWN: &str = "clone, which the node needs to start a thread";

/// The stack size of threads that serialize or deserialize the state. Serde is recursive, and
/// unused stack pages cost no memory.
const STACK_SIZE: usize = 64 << 20;

pub(crate) fn spawn(
    name: &str,
    run: impl FnOnce() + Send + 'static,
) -> std::io::Result<JoinHandle<()>> {
    Builder::new()
        .name(name.to_owned())
        .stack_size(STACK_SIZE)
        .spawn(run)
}

/// Runs work items in order. Dropping it waits until all of them are done.
pub(crate) struct Worker<T> {
    work: Option<Sender<T>>,
    thread: Option<JoinHandle<()>>,
}

impl<T: Send + 'static> Worker<T> {
    pub(crate) fn start(
        name: &str,
        run: impl FnMut(T) + Send + 'static,
    ) -> Result<Self, StartError> {
        let (work, queue) = channel();
        let thread = spawn(name, move || queue.into_iter().for_each(run));
        let thread = thread.map_err(|error| StartError::System(SPAWN, error))?;
        Ok(Worker {
            work: Some(work),
            thread: Some(thread),
        })
    }

    /// Makes dropping this worker return without waiting.
    pub(crate) fn detached(mut self) -> Self {
        self.thread = None;
        self
    }

    /// Another way to send work. The thread runs until that is dropped too.
    pub(crate) fn sender(&self) -> Option<Sender<T>> {
        self.work.clone()
    }

    /// Returns false if the thread has panicked.
    pub(crate) fn send(&self, work: T) -> bool {
        self.work
            .as_ref()
            .is_some_and(|queue| queue.send(work).is_ok())
    }
}

impl<T> Drop for Worker<T> {
    fn drop(&mut self) {
        self.work = None;
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}
