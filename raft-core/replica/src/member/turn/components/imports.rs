//! Follows the import of an export, which the database may reject as damaged.

use std::ops::ControlFlow;

use raft_core::state::Role;
use raft_core::{Event, LogPosition, NodeId, Term};

use super::Components;
use crate::files::MAX_TERM;
use crate::member::context::Context;
use crate::member::context::stepper::Stepper;
use crate::member::snapshot::missing::ExportSearch;

impl Components {
    /// Whether the database has yet to accept the newest export, which is not passed on until then.
    /// An import without space may never end, and must not withhold what may be the last copy.
    pub(super) fn is_checking_export(&self, cx: &Context) -> bool {
        cx.snapshot_kind.sends_exports()
            && !self.applier.loading().is_empty()
            && !self.applier.awaits_space()
    }

    /// Responds to a follower that needs a snapshot.
    pub(crate) fn offer_snapshot(&mut self, cx: &mut Context, to: NodeId, at_least: LogPosition) {
        if !self.is_checking_export(cx) {
            self.snapshots
                .offer(cx, &mut self.links, &self.space, to, at_least);
        }
    }

    /// Breaks if the core has new actions, which must be carried out first.
    pub(super) fn poll_import(&mut self, cx: &mut Stepper) -> ControlFlow<()> {
        let Some((position, reason)) = self.applier.take_rejection() else {
            if !self.awaits_database(cx) {
                self.snapshots.search = ExportSearch::default();
            }
            return ControlFlow::Continue(());
        };
        self.snapshots.export_rejected(cx, position, &reason);
        self.unanswered.clear();
        // A member stands in during an import if no other voter can be elected, but it must not
        // lead without a database.
        match cx.state().role() {
            Role::Follower(_) => return ControlFlow::Continue(()),
            Role::PreCandidate(_) | Role::Candidate(_) => _ = cx.step(Event::Pause),
            // A transfer may find no successor. A later term always ends the leadership.
            Role::Leader(_) => {
                let next = cx.state().current_term().0.saturating_add(1);
                let at_least = MAX_TERM.min(Term(next));
                cx.step(Event::RaiseTerm { at_least });
            }
        }
        ControlFlow::Break(())
    }
}
