//! Waits for changes of a node's status.

use std::sync::Arc;
use std::time::Duration;

use crate::shared::Shared;
use crate::status::Status;

/// A stream of a node's status changes. It may skip intermediate states, but always delivers the
/// latest one.
#[derive(Clone, Debug)]
pub struct Subscription {
    shared: Arc<Shared>,
    seen: Option<u64>,
}

impl Subscription {
    pub(crate) fn new(shared: Arc<Shared>) -> Subscription {
        Subscription { shared, seen: None }
    }

    /// Waits at most `timeout` for a status with a higher [`seq`](Status::seq) than the previous
    /// one. The first call returns immediately. Returns `None` on timeout, or once the final status
    /// of a stopped node has been returned.
    pub fn wait_changed(&mut self, timeout: Duration) -> Option<Status> {
        let mut latest = self.shared.status();
        if let Some(seen) = self.seen
            && latest.seq <= seen
        {
            if latest.stopped || !self.shared.wait_changed(seen, timeout) {
                return None;
            }
            latest = self.shared.status();
        }
        self.seen = Some(latest.seq);
        Some(latest)
    }

    /// Like [`wait_changed`](Subscription::wait_changed), but asynchronous and without a timeout.
    /// It works with any runtime, and is cancel safe: if the future is dropped, the next call
    /// returns the change.
    pub async fn changed(&mut self) -> Option<Status> {
        let is_new = |status: &Status| (Some(status.seq) > self.seen).then_some(());
        Arc::clone(&self.shared).until(is_new).await.ok()?;
        self.wait_changed(Duration::ZERO)
    }

    /// Waits at most `timeout` for a status that satisfies `condition`. Returns `None` on timeout,
    /// or if the node has stopped. States that the subscription skips are not checked.
    pub fn wait_for(
        &mut self,
        timeout: Duration,
        mut condition: impl FnMut(&Status) -> bool,
    ) -> Option<Status> {
        let start = std::time::Instant::now();
        self.seen = None;
        loop {
            let status = self.wait_changed(timeout.saturating_sub(start.elapsed()))?;
            if condition(&status) {
                return Some(status);
            }
        }
    }
}
