//! In a busy cluster, news gather for a moment, unless a caller or reader waits for them.

use std::time::Duration;

use crate::member::context::Context;

/// The longest pause. It is also at most a tenth of the heartbeat interval.
const PAUSE: Duration = Duration::from_millis(5);

/// The pace of the news for one receiver.
#[derive(Default)]
pub(crate) struct BatchDelay {
    pause_ends: Duration,
    hurry_ends: Duration,
}

impl BatchDelay {
    /// The receiver has got all news.
    pub(crate) fn pause(&mut self, cx: &Context) {
        self.pause_ends = cx.now + PAUSE.min(cx.settings.config.heartbeat_interval() / 10);
    }

    /// The receiver has begun a write or a read.
    pub(crate) fn hurry(&mut self, cx: &Context) {
        self.hurry_ends = cx.now + cx.settings.config.heartbeat_interval();
    }

    /// Until when news wait, if they do.
    pub(crate) fn waits_until(&self, now: Duration) -> Option<Duration> {
        (self.hurry_ends..self.pause_ends)
            .contains(&now)
            .then_some(self.pause_ends)
    }
}
