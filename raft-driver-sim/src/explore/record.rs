//! Converts a counterexample into a recording, so that it can be drawn as a timeline.

use raft_core::{Action, Event, NodeId};

use super::ExploreError;
use super::local::Local;
use super::outcome::by_term;
use super::run::{Effect, Run};
use super::step::{Input, Step};
use super::trace::Trace;
use crate::timeline::{Header, Record, Recording, What};
use crate::world::ObservedFault;

/// The time between two steps, in nanoseconds. It is arbitrary, because a search has no clock.
const STEP_NANOS: u64 = 1_000_000;

impl Trace {
    /// Converts the steps into a recording that can be drawn. It shows no timers or leases, because
    /// a search has no clock.
    ///
    /// # Errors
    ///
    /// Returns [`ExploreError`] if the bounds are invalid or a step cannot be executed.
    pub fn record(&self) -> Result<Recording, ExploreError> {
        let mut run = Run::new(self.bounds)?;
        let voters: Vec<NodeId> = (0..self.bounds.nodes as u64).map(NodeId).collect();
        let header = Header {
            title: Some(format!(
                "{}: {} steps to a violation",
                self.bounds,
                self.len()
            )),
            lease: None,
            end: Some((self.len() as u64 + 1) * STEP_NANOS),
            failure: Some(self.violation.clone()),
            ..Header::of_config(run.nodes[0].raft.config(), voters)
        };
        let mut records = Vec::new();
        for node in &run.nodes {
            records.push(started(0, node));
        }
        for (index, step) in self.steps.iter().enumerate() {
            let t = (index as u64 + 1) * STEP_NANOS;
            let before = run.nodes.get(usize::from(step.node)).cloned();
            let effect = run.take(step);
            let (Some(before), true) = (before, effect != Ok(Effect::Impossible)) else {
                return Err(ExploreError::Impossible { step: index + 1 });
            };
            stepped(t, &before, step, &mut records);
            if step.input.restarts() || step.crash.is_some() {
                let node = before.raft.config().id();
                records.push(record(
                    t + STEP_NANOS / 4,
                    node,
                    What::Fault(ObservedFault::Crash),
                ));
                let restart = t + STEP_NANOS / 2;
                records.push(record(restart, node, What::Fault(ObservedFault::Restart)));
                records.push(started(restart, &run.nodes[usize::from(step.node)]));
            }
        }
        Ok(Recording { header, records })
    }
}

fn record(t: u64, node: NodeId, what: What) -> Record {
    Record {
        t,
        node,
        what,
        state: None,
    }
}

fn started(t: u64, local: &Local) -> Record {
    Record {
        state: Some(local.raft.state().clone()),
        ..record(t, local.raft.config().id(), What::Started {})
    }
}

/// Adds the records for a step's input, and for the actions that the node executed before any
/// crash.
fn stepped(t: u64, local: &Local, step: &Step, records: &mut Vec<Record>) {
    let node = local.raft.config().id();
    let mut raft = local.raft.clone();
    let (actions, (what, state)) = match (local.event(&step.input), step.input) {
        (Some(event), input) => {
            let actions = raft.step(event.clone());
            let seen = match input {
                Input::Receive { from, message } => Event::Receive {
                    from: NodeId(from.into()),
                    message,
                },
                _ => event,
            };
            (actions, (What::Event(seen), raft.state().clone()))
        }
        (None, _) => return,
    };
    records.push(Record {
        state: Some(state),
        ..record(t, node, what)
    });
    for action in actions
        .iter()
        .take(step.crash.map_or(usize::MAX, |crash| crash.after))
    {
        let action = match *action {
            Action::Timer(_) => continue,
            Action::Send { to, message } => Action::Send {
                to,
                message: by_term(message),
            },
            action => action,
        };
        records.push(record(t, node, What::Action(action)));
    }
}

#[cfg(test)]
mod tests {
    use raft_core::config::Protocol;
    use raft_core::message::{RequestVote, RequestVoteResponse};
    use raft_core::state::RoleKind;
    use raft_core::{Message, Term, Timer};

    use super::super::Bounds;
    use super::*;
    use crate::timeline::Timeline;

    #[test]
    fn a_trace_becomes_a_timeline() {
        let step = |node, input| Step {
            node,
            input,
            crash: None,
        };
        let receive = |from, message| Input::Receive { from, message };
        let request = Message::RequestVote(RequestVote {
            term: Term(1),
            last_log: raft_core::LogPosition::default(),
            leadership_transfer: false,
        });
        let response = Message::RequestVoteResponse(RequestVoteResponse {
            term: Term(1),
            vote_granted: true,
        });
        let timer = Timer::Election;
        let trace = Trace {
            bounds: Bounds::plain(2, 1),
            steps: vec![
                step(0, Input::TimerFired { timer }),
                step(1, receive(0, request)),
                step(0, receive(1, response)),
                step(1, Input::Crash),
            ],
            violation: "none".to_owned(),
            links: None,
        };
        assert_eq!(trace.bounds.protocol, Protocol::Plain);
        let timeline = Timeline::new(&trace.record().expect("the steps are possible"));
        let role = timeline.lanes[0].roles.last().expect("node 0 ran");
        assert_eq!((role.role, role.term), (RoleKind::Leader, 1));
        let received = timeline
            .messages
            .iter()
            .filter(|arrow| arrow.taken.is_some());
        assert_eq!(received.count(), 2);
        assert_eq!(
            timeline.lanes[1].roles.len(),
            3,
            "a restart separates two of them"
        );
    }
}
