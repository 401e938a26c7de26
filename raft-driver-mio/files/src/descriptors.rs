//! Keeps a member running while its process, or the whole host, has no free file descriptors.
//!
//! A vote and a new log segment each open a file, and a member that cannot write them must stop. So
//! a data directory holds some descriptors in reserve. If those are used up too, a call waits,
//! which the member handles like any other slow disk.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::system::{RESERVED, is_shortage};

/// How often to try again while the process has no free descriptor. The kernel does not say when
/// one is closed.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Debug)]
pub(crate) struct Reserve {
    directory: PathBuf,
    /// Each is opened by itself, because closing a duplicate would not count against the host's
    /// limit. `None` once it is closed.
    files: Mutex<Option<Vec<File>>>,
    may_wait: AtomicBool,
}

impl Reserve {
    pub(crate) fn new(directory: &Path) -> io::Result<Arc<Reserve>> {
        let files: io::Result<_> = (0..RESERVED).map(|_| File::open(directory)).collect();
        Ok(Arc::new(Reserve {
            directory: directory.to_owned(),
            files: Mutex::new(Some(files?)),
            may_wait: true.into(),
        }))
    }

    fn files(&self) -> MutexGuard<'_, Option<Vec<File>>> {
        self.files.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Repeats `call` until it has found a descriptor, or must not wait. Drop the [`Refill`] after
    /// that descriptor.
    pub(crate) fn open<T>(
        self: &Arc<Self>,
        mut call: impl FnMut() -> io::Result<T>,
    ) -> io::Result<(T, Refill)> {
        let refill = Refill(Arc::clone(self));
        loop {
            let error = match call() {
                Err(error) if is_shortage(&error) => error,
                result => return result.map(|value| (value, refill)),
            };
            let spare = self.files().as_mut().and_then(Vec::pop);
            match spare {
                Some(file) => drop(file),
                None if self.may_wait.load(Relaxed) => std::thread::sleep(RETRY_INTERVAL),
                None => return Err(error),
            }
        }
    }

    pub(crate) fn is_in_use(&self) -> bool {
        self.files()
            .as_ref()
            .is_none_or(|reserved| reserved.len() != RESERVED)
    }

    pub(crate) fn stop_waiting(&self) {
        self.may_wait.store(false, Relaxed);
    }

    pub(crate) fn close(&self) {
        self.stop_waiting();
        *self.files() = None;
    }
}

/// Returns a closed file's descriptor to the reserve, before whatever has caused the shortage takes
/// that one too.
#[derive(Debug)]
pub(crate) struct Refill(Arc<Reserve>);

impl Drop for Refill {
    fn drop(&mut self) {
        if let Some(files) = &mut *self.0.files() {
            let missing = (files.len()..RESERVED).map(|_| File::open(&self.0.directory));
            files.extend(missing.map_while(Result::ok));
        }
    }
}

#[cfg(all(test, unix))]
mod tests {
    use rustix::io::Errno;

    use super::*;

    #[test]
    fn a_call_outlasts_the_reserve_until_the_member_stops() {
        let root = tempfile::tempdir().unwrap();
        let reserve = Reserve::new(root.path()).unwrap();
        let mut results = vec![Ok(7)];
        results.extend([Err(Errno::MFILE), Err(Errno::NFILE)].repeat(RESERVED));
        let opened = reserve.open(|| Ok(results.pop().unwrap()?));
        assert_eq!(opened.unwrap().0, 7);
        assert_eq!(reserve.files().as_ref().unwrap().len(), RESERVED);

        reserve.stop_waiting();
        let opened = reserve.open(|| io::Result::<()>::Err(Errno::MFILE.into()));
        assert!(is_shortage(&opened.unwrap_err()));
    }
}
