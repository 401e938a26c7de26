//! Updates a follower's replication progress after it rejects `AppendEntries`.
//!
//! Rejections may be late or duplicated, so they never lower `matched`, and never move `next` back
//! to an acknowledged entry.

use crate::action::Actions;
use crate::log::Log;
use crate::report::{DropReason, Report};
use crate::role::{Progress, SendMode};
use crate::types::{LogIndex, LogPosition, NodeId};

impl Progress {
    /// Moves `next` back to just after the last entry that both logs may have in common. Returns
    /// whether that entry is certain to match, in which case the next probe can carry entries.
    ///
    /// `went_back` is true if `next` has already moved back in this round. After one lost message
    /// the follower rejects every later message in flight, and acting on each rejection would
    /// resend the same entries many times.
    pub(crate) fn go_back(
        &mut self,
        log: &Log,
        prev: LogIndex,
        hint: LogPosition,
        went_back: bool,
    ) -> Result<bool, DropReason> {
        if hint.index > prev {
            return Err(DropReason::Impossible);
        }
        let current = match self.mode {
            SendMode::Probe => prev == self.next.previous(),
            SendMode::Stream => prev < self.next && !went_back,
            SendMode::Snapshot => false,
        };
        if !current || prev <= self.matched {
            return Err(DropReason::Stale);
        }
        self.mode = SendMode::Probe;
        if hint.index.max(self.matched) < log.base().index || prev <= log.base().index {
            self.offer_snapshot(log);
            return Ok(false);
        }
        // The hint in a late rejection may be below what the follower has acknowledged since.
        let holds = hint.index <= self.matched || log.holds(hint);
        let last = if holds {
            hint
        } else {
            log.last_possible_match(hint)
        };
        self.next = last.index.max(self.matched).next();
        Ok(holds)
    }

    /// Reports that the follower has lost entries that it had acknowledged. Every round detects the
    /// loss again, but it is reported only once.
    pub(crate) fn report_loss(&mut self, follower: NodeId, actions: &mut Actions) {
        if !core::mem::replace(&mut self.lost_entries, true) {
            actions.report(Report::EntriesLost { follower });
        }
    }

    /// Switches to snapshot mode, because the follower needs entries that have been compacted.
    pub(crate) fn offer_snapshot(&mut self, log: &Log) {
        self.mode = SendMode::Snapshot;
        self.next = log.base().index.next();
    }
}
