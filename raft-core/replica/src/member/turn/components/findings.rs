//! Writes what the components have found into the records of the [peers](crate::member::peers).

use std::collections::BTreeSet;

use super::Components;
use crate::member::context::stepper::Stepper;
use crate::member::peers::liveness::Willingness;

impl Components {
    pub(super) fn tick_records(&mut self, cx: &mut Stepper) {
        let leader = cx.state().leader();
        let mut breaking = self.send_queues.tick();
        if self.requests.breaks.tick() {
            breaking.extend(leader);
        }
        for id in BTreeSet::from_iter(cx.state().membership().iter().chain(leader)) {
            let peer = cx.peer(id);
            let lagged_at = peer.is_behind().then_some(cx.now);
            // These ticks count only while the follower keeps up, because the limit matters most
            // when it stalls.
            let progress = peer.progress().filter(|_| cx.votes(id) == Some(true));
            let tight_ticks = progress.map_or(0, |progress| {
                let keeps_up = peer.is_in_touch() && progress.matched >= cx.state().commit();
                peer.record()
                    .log
                    .tight_ticks
                    .saturating_sub(keeps_up.into())
            });
            let differs = self.comparisons.divergence().should_not_lead(cx, id);
            let record = cx.record(id);
            if differs {
                record.willingness = Willingness::Unwilling;
            }
            record.lagged_at = lagged_at.or(record.lagged_at);
            record.log.tight_ticks = tight_ticks;
            record.log.is_breaking = breaking.contains(&id);
        }
    }
}
