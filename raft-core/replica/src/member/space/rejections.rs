//! What a leader concludes from a request that does not fit on its disk.
//!
//! A leader that rejects a request counts as full, so that a member with more space takes over. But
//! a large request may fit on no disk, and each retry would then move the leadership again, and
//! make all other clients refuse their writes. So a leader tries that only once in a long while.
//! After that, it has the request's caller end the command.

use std::time::Duration;

use crate::member::context::Context;
use crate::member::times;

/// A disk that is not full has space for a request of this fraction of the reserve, once it has
/// compacted.
const SMALL_REQUEST_DIVISOR: u64 = 8;

#[derive(Default)]
pub(super) struct Rejections {
    /// When this member last counted as full because of a request, and when because of a large one.
    latest: Option<Duration>,
    latest_large: Option<Duration>,
}

impl Rejections {
    pub(super) fn count_as_full(&self, cx: &Context) -> bool {
        self.latest
            .is_some_and(|at| cx.since(at) < times::FULL_REPORT_LIFETIME)
    }

    /// Records a rejection. Returns whether retrying the request is pointless.
    pub(super) fn add(&mut self, cx: &Context, bytes: u64, is_full: bool) -> bool {
        let is_large = bytes > cx.settings.limits.segment() / SMALL_REQUEST_DIVISOR;
        let pause = times::MIN_LARGE_REQUEST_PAUSE
            .max(times::LARGE_REQUEST_TIMEOUTS * cx.election_timeout());
        let has_tried = self.latest_large.is_some_and(|at| cx.since(at) < pause);
        if is_large && (is_full || has_tried) {
            return !is_full;
        }
        self.latest = Some(cx.now);
        if is_large {
            self.latest_large = self.latest;
        }
        false
    }
}
