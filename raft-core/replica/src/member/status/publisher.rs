//! Decides when the driver gets a new [`View`].

use raft_core::{HardState, LogPosition, Term};

use super::counters::Counters;
use crate::invariants::{Violation, ensure};
use crate::member::context::Context;
use crate::member::io::{News, Notice, Output};
use crate::member::leadership::LeadershipState;
use crate::member::status::report::view::View;

pub(crate) struct Publisher {
    view: View,
}

impl Publisher {
    pub(crate) fn new(state: HardState) -> Publisher {
        let view = View {
            term: state.current_term,
            voted_for: state.voted_for,
            ..View::default()
        };
        Publisher { view }
    }

    pub(crate) fn check(&self, stored: Term) -> Result<(), Violation> {
        ensure(self.view.term <= stored, "the published term is stored")?;
        ensure(
            self.view.lease.is_none() || self.view.tenure.is_some(),
            "only a leader publishes a lease",
        )
    }

    /// The view that was published last.
    pub(crate) fn view(&self) -> &View {
        &self.view
    }

    /// Publishes any change. A new role or term is held back until it `is_stored` in the state file
    /// of an admitted disk.
    pub(crate) fn poll(
        &mut self,
        cx: &mut Context,
        is_stored: bool,
        leadership: &LeadershipState,
        counters: &mut Counters,
        (is_removed, has_wrong_state): (bool, bool),
    ) {
        let mut view = View {
            tenure: leadership.tenure,
            lost: leadership.lost,
            lease: cx.node.lease().term_and_end(),
            handing_over: leadership.is_under_way(),
            removed: is_removed,
            has_wrong_state,
            permit: leadership.departures.permit(cx),
            ..self.view
        };
        let state = cx.state();
        if is_stored {
            view.role = state.role().kind();
            view.leader = cx.known_leader();
            view.term = state.current_term();
            view.voted_for = state.voted_for();
        }
        if view != self.view {
            counters.leader_is(view.term, view.leader);
            self.publish(cx, view);
        }
    }

    /// A leader that has committed an entry of its own term knows all that is committed.
    pub(crate) fn committed(&mut self, cx: &mut Context, through: LogPosition) {
        if self
            .view
            .tenure
            .is_some_and(|tenure| tenure.term == through.term)
        {
            let mut view = self.view;
            view.committed = Some((through.term, through.index));
            self.publish(cx, view);
        }
    }

    /// A difference outlasts a restart, so it must hold before the first turn.
    pub(crate) fn start(&mut self, cx: &mut Context, has_wrong_state: bool) {
        if has_wrong_state {
            let view = self.view;
            self.publish(
                cx,
                View {
                    has_wrong_state,
                    ..view
                },
            );
        }
    }

    /// The member has a new core.
    pub(crate) fn start_over(&mut self, cx: &mut Context, leadership: &LeadershipState) {
        let view = View {
            lost: leadership.lost,
            ..View::default()
        };
        self.publish(cx, view);
    }

    pub(crate) fn stop(&mut self, cx: &mut Context) {
        let view = View {
            tenure: None,
            lease: None,
            handing_over: false,
            ..self.view
        };
        self.publish(cx, view);
    }

    fn publish(&mut self, cx: &mut Context, view: View) {
        if view.has_wrong_state != self.view.has_wrong_state {
            cx.notify(Notice::Caller(News::WrongState(view.has_wrong_state)));
        }
        self.view = view;
        cx.outputs.push_back(Output::Publish(view));
    }
}
