//! Follows the status of a node for a command that waits. A node accepts only so many watchers, and
//! a health check or a transfer must work even then, so this falls back to polling.

use std::path::Path;
use std::time::{Duration, Instant};

use raft_driver_mio::Status;
use raft_driver_mio::control::client::{self, AskError, Watch};

use crate::polling::Polling;

pub(super) struct Changes<'a> {
    state_dir: &'a Path,
    timeout: Duration,
    /// `None` once the node has refused it.
    watch: Option<Watch>,
    polling: Polling,
}

impl Changes<'_> {
    /// `timeout` is how long the node may take to respond.
    pub(super) fn of(state_dir: &Path, timeout: Duration) -> Result<Changes<'_>, AskError> {
        Ok(Changes {
            state_dir,
            timeout,
            watch: Some(client::watch_within(state_dir, timeout)?),
            polling: Polling::begin(),
        })
    }

    /// The next status, which may equal the previous one, or `None` after the deadline.
    pub(super) fn next(&mut self, deadline: Option<Instant>) -> Result<Option<Status>, AskError> {
        match self.watch.as_mut().map(|watch| watch.next(deadline)) {
            Some(Err(AskError::Refused(_))) => self.watch = None,
            Some(next) => return next,
            None => self.polling.sleep(),
        }
        if deadline.is_some_and(|at| at <= Instant::now()) {
            Ok(None)
        } else {
            client::status_within(self.state_dir, self.timeout).map(Some)
        }
    }
}
