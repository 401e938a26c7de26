//! Caches the node's status for the HTTP server, so that a flood of requests cannot overload the
//! node, and a hung node cannot block them.

use std::sync::Weak;
use std::sync::mpsc::{Receiver, RecvTimeoutError, TryRecvError};
use std::time::{Duration, Instant};

use raft_driver_mio::{Handle, Status};
use raft_kv::Server;

/// How long a status is cached, so that a flood of requests does not reach the node. No request
/// waits for it.
const MAX_AGE: Duration = Duration::from_millis(50);
/// How long to wait for the node's response.
const STATUS_TIMEOUT: Duration = Duration::from_millis(250);

pub(super) struct Source {
    /// Provides the lease and the last published status without blocking.
    pub(super) node: Handle,
    /// Weak, because the store stops when the member drops it.
    pub(super) store: Weak<Server>,
    latest: Option<(Instant, Status)>,
    /// A status request that timed out and is still outstanding.
    pending: Option<Receiver<Status>>,
}

impl Source {
    pub(super) fn new(node: Handle, store: Weak<Server>) -> Source {
        Source {
            node,
            store,
            latest: None,
            pending: None,
        }
    }

    /// The node's status, or `None` if its event loop does not respond or has stopped.
    pub(super) fn status(&mut self) -> Option<&Status> {
        let fresh = |(at, _): &(Instant, Status)| at.elapsed() < MAX_AGE;
        if !self.latest.as_ref().is_some_and(fresh) {
            self.latest = None;
            if let Some(late) = self.pending.take()
                && let Err(TryRecvError::Empty) = late.try_recv()
            {
                self.pending = Some(late);
                return None;
            }
            // A late response is discarded, because its age is unknown.
            let response = self.node.request_status().ok()?;
            match response.recv_timeout(STATUS_TIMEOUT) {
                Ok(status) => self.latest = Some((Instant::now(), status)),
                Err(RecvTimeoutError::Timeout) => self.pending = Some(response),
                Err(RecvTimeoutError::Disconnected) => {}
            }
        }
        self.latest.as_ref().map(|(_, status)| status)
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;
    use std::sync::mpsc::sync_channel;

    use raft_core::NodeId;
    use raft_driver_mio::{Settings, Start, start};

    use super::*;

    #[test]
    fn a_late_response_is_ignored() {
        let dir = tempfile::tempdir().expect("a directory");
        let listen = SocketAddr::from(([127, 0, 0, 1], 0));
        let mut settings = Settings::new("source", NodeId(1), listen, dir.path().join("1"))
            .with_start(Start::Found);
        settings.alone = true;
        let node = start(settings).expect("a node");
        let mut late = node.status().expect("it runs");
        late.uptime_seconds = 1e9;
        let mut source = Source::new(node, Weak::new());
        let (sender, response) = sync_channel(1);
        source.pending = Some(response);
        assert!(source.status().is_none(), "it hangs");
        sender.send(late).expect("capacity");
        let mut shown = None;
        // A busy machine may not respond in time.
        while shown.is_none() {
            shown = source.status().map(|status| status.uptime_seconds);
        }
        assert!(shown < Some(1e9));
    }
}
