//! Limits the time that each iteration of the event loop spends on TLS handshakes.
//!
//! A handshake costs a signature, which takes up to 10 ms with RSA. After a failover, thousands of
//! clients connect at once. If all their handshakes ran first, a connected client would wait for
//! longer than its locks last.

use std::collections::BTreeSet;
use std::time::Duration;

/// No further handshake starts in an iteration once this much time has been spent on them.
const HANDSHAKE_TIME_SLICE: Duration = Duration::from_millis(2);

/// How many deferred handshakes are retried in one iteration. With a fast key, about this many fit
/// into the time slice.
const RETRIES_PER_ITERATION: usize = 16;

#[derive(Default)]
pub(in crate::server) struct Pacing {
    spent: Duration,
    /// The clients whose handshakes wait for a later iteration. These are open connections, so the
    /// connection limit bounds them.
    deferred: BTreeSet<usize>,
}

impl Pacing {
    /// Whether the client's handshake may run now. If not, it is deferred.
    pub(super) fn admit(&mut self, client: usize) -> bool {
        let has_time = self.spent < HANDSHAKE_TIME_SLICE;
        if !has_time {
            self.deferred.insert(client);
        }
        has_time
    }

    pub(super) fn charge(&mut self, time: Duration) {
        self.spent += time;
    }

    pub(super) fn forget(&mut self, client: usize) {
        self.deferred.remove(&client);
    }

    pub(in crate::server) fn has_deferred(&self) -> bool {
        !self.deferred.is_empty()
    }

    /// Begins an iteration, and returns the clients to retry. The newest go first: under overload,
    /// the oldest are about to time out, and serving those would complete no connection at all.
    pub(in crate::server) fn begin_iteration(&mut self) -> Vec<usize> {
        self.spent = Duration::ZERO;
        let newest = std::iter::from_fn(|| self.deferred.pop_last());
        newest.take(RETRIES_PER_ITERATION).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_iteration_runs_one_slow_handshake_and_none_is_lost() {
        let mut pacing = Pacing::default();
        let mut order = Vec::new();
        let mut ready: Vec<_> = (0..100).collect();
        while !ready.is_empty() {
            let before = order.len();
            for client in ready {
                if pacing.admit(client) {
                    pacing.charge(Duration::from_millis(10));
                    order.push(client);
                }
            }
            assert_eq!(order.len(), before + 1);
            pacing.forget(50);
            ready = pacing.begin_iteration();
        }
        let newest_first = (1..100).rev().filter(|client| *client != 50);
        assert!(order.into_iter().eq([0].into_iter().chain(newest_first)));
    }
}
