//! The delay with which a busy member batches work that no client is waiting for. Fewer wake-ups
//! and syncs save CPU time.

use std::time::Duration;

use crate::member::context::Context;
use crate::member::times;

fn delay(cx: &Context) -> Duration {
    times::MAX_BATCH_DELAY.min(cx.settings.config.heartbeat_interval() / 10)
}

/// The delay for one receiver: a follower, the local state machine, or the upkeep of the disk.
#[derive(Default)]
pub(crate) struct BatchDelay {
    ends: Duration,
    suspended_until: Duration,
}

impl BatchDelay {
    /// Starts a delay. Call this when the receiver has just been brought up to date.
    pub(crate) fn start(&mut self, cx: &Context) {
        self.ends = cx.now + delay(cx);
    }

    /// The same, if the receiver is the state machine.
    pub(super) fn start_for_state_machine(&mut self, cx: &Context) {
        self.ends = cx.now + cx.snapshot_kind.batch_delays() * delay(cx);
    }

    /// Turns the delay off for a while, because a client at the receiver has begun a write or a
    /// read.
    pub(super) fn hurry(&mut self, cx: &Context) {
        self.suspended_until = cx.now + cx.settings.config.heartbeat_interval();
    }

    /// The end of the delay, if one is in effect.
    pub(crate) fn waits_until(&self, now: Duration) -> Option<Duration> {
        (self.suspended_until..self.ends)
            .contains(&now)
            .then_some(self.ends)
    }
}
