//! How a leader's knowledge of a follower's log changes after a refusal.

use crate::action::Actions;
use crate::log::Log;
use crate::report::{DropReason, Report};
use crate::role::{Progress, SendMode};
use crate::types::{LogIndex, LogPosition, NodeId};

impl Progress {
    /// Moves `next` back to the last entry that both logs may have in common. Returns whether both surely have it, so that
    /// entries may follow at once.
    ///
    /// `went_back` tells whether `next` went back in this round already. After one loss every message in flight is refused,
    /// and only the first refusal in a round counts.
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
        // A late refusal may tell less than is known by now.
        let holds = hint.index <= self.matched || log.holds(hint);
        let last = if holds {
            hint
        } else {
            log.last_possible_match(hint)
        };
        self.next = last.index.max(self.matched).next();
        Ok(holds)
    }

    /// The follower lacks entries that it had acknowledged. Each round shows it again, and is not reported again.
    pub(crate) fn report_loss(&mut self, follower: NodeId, actions: &mut Actions) {
        if !core::mem::replace(&mut self.lost_entries, true) {
            actions.report(Report::EntriesLost { follower });
        }
    }

    /// The follower needs entries that the log does not hold any more.
    pub(crate) fn offer_snapshot(&mut self, log: &Log) {
        self.mode = SendMode::Snapshot;
        self.next = log.base().index.next();
    }
}
