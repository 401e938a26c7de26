//! After a start, committed entries come from the disk piece by piece, as fast as the state machine takes them.

use raft_core::{LogIndex, LogPosition};

use super::applier::Applier;
use super::log::Log;
use crate::member::context::Context;

#[derive(Default)]
pub(crate) struct Replay {
    /// The last committed entry, until the state machine was given it.
    goal: Option<LogPosition>,
    /// The first entry of the latest piece that was asked for.
    asked: LogIndex,
}

impl Replay {
    pub(crate) fn committed(&mut self, through: LogPosition) {
        self.goal = Some(through);
    }

    pub(crate) fn is_under_way(&self) -> bool {
        self.goal.is_some()
    }

    /// The entry up to which the state machine can go on now.
    pub(crate) fn next(
        &mut self,
        cx: &Context,
        log: &mut Log,
        applier: &Applier,
    ) -> Option<LogPosition> {
        let first = LogIndex(applier.given().index.0 + 1);
        let last = self.goal?.index.min(log.entries().after());
        if first > last {
            return self.goal.take();
        }
        if std::mem::replace(&mut self.asked, first) != first {
            log.read(cx, None, first, last);
        }
        // From this size on, the state machine wakes the member.
        let limits = cx.settings.limits;
        let has_room = applier.backlog() <= limits.backlog.min(limits.uncommitted) / 2;
        let piece = &log.entries().old;
        piece.last().filter(|_| has_room && piece.first == first)
    }
}
