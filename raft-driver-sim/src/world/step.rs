//! One step of a simulated node, with its checks.

use raft_core::{Action, Event, NodeId};

use super::log::Batch;
use super::{Observation, Observer, World};
use crate::checker::{Step, rounds, transitions};
use crate::time::LocalTime;

pub(super) fn step(
    world: &mut World<impl Observer>,
    index: usize,
    event: Event,
    entries: Option<Batch>,
    local: LocalTime,
) {
    if let Some(process) = world.machines[index].process.as_mut() {
        process.step(event.clone(), entries, &world.settings);
        stepped(world, index, &event, local);
    }
}

/// Passes a completed step to the checker and the observer.
pub(super) fn stepped(
    world: &mut World<impl Observer>,
    index: usize,
    event: &Event,
    local: LocalTime,
) {
    world.observe(index, Observation::Event(event));
    world.stats.steps += 1;
    let Some(process) = world.machines[index].process.as_ref() else {
        return;
    };
    let raft = process.node.raft();
    if world.settings.check {
        let step = Step {
            event,
            actions: process.node.latest_step(),
            state: raft.state(),
            config: raft.config(),
            local,
        };
        world.checker.conform(world.now, index, |conformance, id| {
            conformance.stepped(id, Some(event), step.actions, step.state)
        });
        transitions::stepped(&mut world.checker, world.now, index, &step);
        for action in step.actions {
            if let Action::Leadership(change) = action {
                let members = step.state.membership();
                rounds::majority(&mut world.checker, world.now, index, members, change);
            }
        }
    }
    let state = Observation::State(raft.state());
    world
        .observer
        .observe(world.now, NodeId(index as u64), state);
}
