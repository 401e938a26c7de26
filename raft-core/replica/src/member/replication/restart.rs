//! Replays the log after a restart. Entries are read in chunks, as fast as the state machine
//! applies them, so memory use is bounded.

use raft_core::{LogIndex, LogPosition};

use super::applier::Applier;
use super::log::Log;
use crate::invariants::{Violation, ensure};
use crate::member::context::Context;

#[derive(Default)]
pub(crate) struct Replay {
    /// The last committed entry, until the state machine has been given it.
    goal: Option<LogPosition>,
    /// The first entry of the latest chunk that was requested.
    asked: LogIndex,
}

impl Replay {
    pub(crate) fn check(&self, cx: &Context) -> Result<(), Violation> {
        ensure(
            self.goal
                .is_none_or(|position| position.index <= cx.state().commit()),
            "only committed entries are replayed",
        )
    }

    pub(crate) fn committed(&mut self, through: LogPosition) {
        self.goal = Some(through);
    }

    pub(crate) fn is_under_way(&self) -> bool {
        self.goal.is_some()
    }

    /// The last entry that can be given to the state machine now.
    pub(crate) fn next(
        &mut self,
        cx: &Context,
        log: &mut Log,
        applier: &Applier,
    ) -> Option<LogPosition> {
        let first = LogIndex(applier.applying().index.0 + 1);
        let last = self.goal?.index.min(log.entries().after());
        if first > last {
            return self.goal.take();
        }
        if std::mem::replace(&mut self.asked, first) != first {
            log.read(cx, None, first, last);
        }
        // With a larger backlog, the state machine's next result wakes the member.
        let limits = cx.settings.limits;
        let has_capacity = applier.backlog() <= limits.backlog.min(limits.uncommitted) / 2;
        let chunk = &log.entries().old;
        chunk
            .last()
            .filter(|_| has_capacity && chunk.first == first)
    }
}
