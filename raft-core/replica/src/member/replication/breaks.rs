//! Notices that a link breaks again and again before a request or an entry has got through.
//!
//! Whatever a broken link has lost is sent again at once. If the transport cannot carry a packet of
//! that size, it breaks the next link too. The member would retry as fast as it can connect, and
//! the status of a follower would look healthy, because no entry waits in its log.

use crate::member::times;

/// From this many breaks in a row, the member tries only once per election timeout, and the status
/// reports them.
const MAX_BREAKS: u32 = 4;

/// `T` measures progress. For entries it is the index that the follower acknowledges. For requests
/// it is the size of an entry from the leader, because one that is as large as the request shows
/// that the transport carries it.
#[derive(Default)]
pub(crate) struct Breaks<T> {
    /// The progress that would confirm what was sent over the present link.
    pub(super) awaited: Option<T>,
    in_a_row: u32,
    ticks_since_latest: u32,
}

impl<T: Ord + Default> Breaks<T> {
    pub(crate) fn progressed(&mut self, to: T) {
        if self.awaited.as_ref().is_some_and(|awaited| *awaited <= to) {
            *self = Breaks::default();
        }
    }

    /// Returns whether the link has lost anything.
    pub(crate) fn link_broken(&mut self) -> bool {
        let has_lost = self.awaited.take().is_some();
        if has_lost {
            self.in_a_row = self.in_a_row.saturating_add(1);
            self.ticks_since_latest = 0;
        }
        has_lost
    }

    /// Called once per election timeout. Returns whether the status should report the breaks.
    pub(crate) fn tick(&mut self) -> bool {
        self.ticks_since_latest = self.ticks_since_latest.saturating_add(1);
        if self.ticks_since_latest > times::LASTING_TIMEOUTS {
            self.in_a_row = 0;
        }
        self.in_a_row >= MAX_BREAKS
    }

    pub(super) fn may_send(&self) -> bool {
        self.in_a_row < MAX_BREAKS || self.ticks_since_latest > 0
    }
}
