//! Tells the members which cached results they may drop. Those take up memory, and space in every
//! snapshot.

use std::time::Duration;

use super::Caller;
use crate::StateMachine;
use crate::progress::AppliedState;

impl<S: StateMachine> Caller<S> {
    /// When to acknowledge the last results explicitly. The next command would do so, but an idle
    /// caller may never send one.
    pub(super) fn release_due(&self) -> Option<Duration> {
        let is_idle = (self.has_cached_results || self.awaits_release)
            && self.stop_reason.is_none()
            && self.session.oldest().is_none();
        let since = self.last_submit.max(self.last_release);
        is_idle.then(|| since.saturating_add(self.release_backoff.of(self.retry_timeout)))
    }

    /// Schedules an empty request, which acknowledges the received results so that the members can
    /// drop them.
    pub(super) fn release_results(&mut self) {
        self.session.wants_empty_request |= std::mem::take(&mut self.has_cached_results);
    }

    /// Notes which of this member's sessions still hold results.
    pub(super) fn follow_results(&mut self, progress: &AppliedState<S::Answer>) {
        let Some(own) = self.session.id() else {
            self.awaits_release = false;
            return;
        };
        let has_results = |id: &_| {
            progress
                .sessions
                .get(id)
                .is_some_and(|session| session.has_results())
        };
        let predecessors = self.predecessors.get_or_insert_with(|| {
            self.closings = progress.predecessors(self.member, own);
            self.closings.clone()
        });
        predecessors.retain(has_results);
        self.awaits_release = has_results(&own) || !predecessors.is_empty();
        if !self.awaits_release {
            self.release_backoff.reset();
        }
    }
}
