//! Connects the explorer to the [checker of the specification](crate::conformance).
//!
//! That checker needs the history of a run, which a search merges away. So each outcome of a step
//! has a journal, which a [run](super::run) passes on. After a search, its transitions are repeated
//! as runs.

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;

use raft_core::log::LogAction;
use raft_core::state::State;
use raft_core::{Action, Event, HardState, LogPosition, NodeId};

use super::ExploreError;
use super::run::{Effect, Run};
use super::step::Step;
use super::tables::Tables;
use super::trace::Trace;
use super::transitions::{Interrupt, successors};
use crate::conformance::{Checked, Conformance};

/// How many transitions of a search are repeated. A run takes about a hundred times as long for one
/// as the search does.
const MAX_REPEATED_TRANSITIONS: usize = 20_000;

/// Something that a node with a log has done.
#[derive(Clone, Debug)]
pub(super) enum Record {
    /// The event, the actions, and the state after them.
    Stepped(Arc<(Option<Event>, Vec<Action>, State)>),
    /// The action is complete, and what it writes is durable.
    Executed(Action),
    Restarted {
        disk: HardState,
        base: LogPosition,
        last: LogPosition,
    },
}

impl Record {
    pub(super) fn stepped(event: Option<&Event>, actions: &[Action], state: &State) -> Record {
        Record::Stepped(Arc::new((event.cloned(), actions.to_vec(), state.clone())))
    }

    pub(super) fn check(&self, checker: &mut Conformance, id: NodeId) -> Checked {
        match self {
            Record::Stepped(step) => checker.stepped(id, step.0.as_ref(), &step.1, &step.2),
            Record::Executed(Action::Persist(_)) => checker.persisted(id),
            Record::Executed(action @ Action::Log(LogAction::Append(_))) => {
                checker.executed(id, action)?;
                checker.sync_began(id);
                checker.synced(id)
            }
            Record::Executed(action) => checker.executed(id, action),
            Record::Restarted { disk, base, last } => checker.restarted(id, disk, *base, *last),
        }
    }
}

/// Repeats the transitions of a completed search, each after one of the runs that reach its state.
/// Returns the first violation.
///
/// It continues with the newest and the oldest state in turn, so that a part of a large search has
/// both long runs and short ones.
pub(super) fn repeat_search(tables: &mut Tables) -> Result<Option<Trace>, ExploreError> {
    let bounds = tables.bounds;
    let mut seen = HashSet::from([tables.initial]);
    let mut states = VecDeque::from([(tables.initial, Run::new(bounds)?, Vec::<Step>::new())]);
    let mut repeated = 0;
    let mut is_deep = false;
    while repeated < MAX_REPEATED_TRANSITIONS {
        is_deep = !is_deep;
        let next = if is_deep {
            states.pop_back()
        } else {
            states.pop_front()
        };
        let Some((state, run, steps)) = next else {
            break;
        };
        let mut transitions = Vec::new();
        // The search has memoized only the steps of one permutation of the node ids.
        while let Err(Interrupt::Missing { local, input }) =
            successors(tables, &state, &mut |taken, next| {
                transitions.push((taken, *next))
            })
            && tables.fill(local, input).is_ok()
        {
            transitions.clear();
        }
        for (taken, next) in transitions {
            let mut run = run.clone();
            let step = taken.step(tables);
            let steps = [&steps[..], &[step]].concat();
            repeated += 1;
            match run.take(&step) {
                Err(violation) => {
                    return Ok(Some(Trace {
                        bounds,
                        steps,
                        violation,
                        links: None,
                    }));
                }
                Ok(Effect::Impossible) => {}
                Ok(_) if seen.insert(tables.permutations.canonical(&next).0) => {
                    states.push_back((next, run, steps));
                }
                Ok(_) => {}
            }
        }
    }
    Ok(None)
}
