//! Serves the control socket of a node that cannot start yet.

use std::sync::Arc;
use std::time::Duration;

use mio::{Events, Poll};
use raft_files::StateDir;

use super::{Control, Response};
use crate::settings::Settings;

/// Tells every client what a node is waiting for. Drop it before the node starts, because it holds
/// the data directory's lock.
pub struct Starting {
    control: Control,
    poll: Poll,
    events: Events,
    _lock: Arc<StateDir>,
}

impl std::fmt::Debug for Starting {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.control.fmt(f)
    }
}

impl Starting {
    /// Returns `None` if the data directory is unusable. The start then reports why.
    pub fn new(settings: &Settings) -> Option<Starting> {
        let lock = crate::start::lock(settings).ok()?;
        let poll = Poll::new().ok()?;
        Some(Starting {
            control: Control::bind(settings, lock.owner(), poll.registry(), 0).ok()?,
            poll,
            events: Events::with_capacity(16),
            _lock: lock,
        })
    }

    /// Waits for clients for at most `time`, and responds to their requests with this sentence.
    pub fn serve(&mut self, time: Duration, sentence: &str) {
        let Starting {
            control,
            poll,
            events,
            ..
        } = self;
        let time = if control.has_more() {
            Duration::ZERO
        } else {
            time
        };
        // A signal interrupts the wait, and the caller checks for signals next.
        let _ = poll.poll(events, Some(time));
        events.iter().for_each(|event| control.ready(event));
        control.accept(poll.registry());
        let response = serde_json::json!({ "ok": false, "error": sentence, "starting": true });
        control.serve(|_| Response::Line(response.to_string()));
    }
}
