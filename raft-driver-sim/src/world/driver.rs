//! The driver of a simulated node: the event loop around [`raft_core::engine::Engine`]. It reports
//! every action to the checker.

use raft_core::engine::Next;
use raft_core::{Action, Event, Leadership, Message, NodeId, Timer, TimerAction};

use super::log::Batch;
use super::observer::{Observation, Observer};
use super::queue::Due;
use super::{World, replicate, step};
use crate::checker::{history, leases, rounds};
use crate::conformance::Conformance;
use crate::time::{LocalTime, Time};

/// Runs a node until it has nothing more to do at the current time. Pending actions are executed
/// before new events are handled, and due timers before messages.
pub(super) fn serve(world: &mut World<impl Observer>, index: usize) {
    loop {
        carry_out_pending(world, index);
        let machine = &mut world.machines[index];
        if !machine.can_step() {
            return;
        }
        let local = machine.clock.read(world.now);
        let Some(process) = machine.process.as_mut() else {
            return;
        };
        // A node with a stalled log handles no events until the write completes, so that another
        // node can be elected.
        if process.node.is_stalled(local) {
            return;
        }
        let (event, entries) = match process.node.expire(local) {
            Some(event) => (event, None),
            None => match process.inbox.pop_front() {
                Some((from, message, entries)) => {
                    let from = NodeId(from as u64);
                    (Event::Receive { from, message }, entries)
                }
                None => break,
            },
        };
        step::step(world, index, event, entries, local);
    }
    replicate::serve_reads(world, index);
    if world.settings.check {
        let machine = &world.machines[index];
        if let Some(process) = &machine.process
            && process.node.is_idle()
        {
            let local = machine.clock.read(world.now);
            rounds::turn_ended(&mut world.checker, world.now, index, local);
        }
    }
    schedule_wake(world, index);
}

/// Delivers an event that is neither a message nor a timer, and runs the node.
pub(super) fn deliver_event(world: &mut World<impl Observer>, index: usize, event: Event) {
    let local = world.local_now(index);
    if world.machines[index].process.is_some() {
        step::step(world, index, event, None, local);
        serve(world, index);
    }
}

fn carry_out_pending(world: &mut World<impl Observer>, index: usize) {
    while world.machines[index].can_act() {
        let machine = &mut world.machines[index];
        let Some(process) = machine.process.as_mut() else {
            return;
        };
        if process.node.is_idle() {
            return;
        }
        match &mut machine.interrupt {
            Some(interrupt) if interrupt.after_actions == 0 => {
                let crash = interrupt.crash;
                machine.interrupt = None;
                let id = NodeId(index as u64);
                if crash {
                    world.crash(id);
                } else {
                    world.pause(id);
                }
                return;
            }
            Some(interrupt) => interrupt.after_actions -= 1,
            None => {}
        }
        let local = machine.clock.read(world.now);
        match process.next_action(local, &world.settings) {
            Some(Next::CarryOut(action)) => carry_out(world, index, action, local),
            Some(Next::Write(append, entries)) => {
                replicate::write_log(world, index, &append, entries)
            }
            Some(Next::Sync) => replicate::sync_log(world, index),
            // The node is waiting for its disk, or has nothing to do.
            Some(Next::Wait(_)) | None => return,
        }
    }
}

fn carry_out(world: &mut World<impl Observer>, index: usize, action: Action, local: LocalTime) {
    world.observe(index, Observation::Action(&action));
    world.checker.conform(world.now, index, |conformance, id| {
        conformance.executed(id, &action)
    });
    match action {
        Action::Persist(hard_state) => {
            let machine = &mut world.machines[index];
            if world.settings.check {
                let durable = &machine.disk.durable;
                history::persists(&mut world.checker, world.now, index, durable, &hard_state);
            }
            let takes = machine.disk.write(hard_state);
            if machine.disk.is_syncing() {
                let due = Due::Synced {
                    node: index,
                    starts: machine.starts,
                };
                world.queue.push(world.now + takes, due);
            } else {
                world
                    .checker
                    .conform(world.now, index, Conformance::persisted);
            }
        }
        Action::Send { to, message } => send(world, index, to, message),
        Action::Timer(TimerAction::Set {
            timer: Timer::Election,
            ..
        }) => rounds::election_timer_set(&mut world.checker, index, local),
        Action::Leadership(change) => leadership_changed(world, index, change, local),
        Action::Log(change) => replicate::carry_out_log(world, index, &change),
        Action::Timer(_) | Action::Report(_) => {}
    }
}

fn leadership_changed(
    world: &mut World<impl Observer>,
    index: usize,
    change: Leadership,
    local: LocalTime,
) {
    let now = world.now;
    let machines = &mut world.machines;
    let Some(process) = machines[index].process.as_mut() else {
        return;
    };
    match change {
        Leadership::Gained { term, .. } => {
            process.leading = Some(term);
            world.stats.leaderships += 1;
        }
        Leadership::Lost { .. } => process.leading = None,
        Leadership::RoundStarted { .. } | Leadership::Confirmed { .. } => {}
    }
    if !world.settings.check {
        return;
    }
    let lease_ends = process.node.lease().ends();
    let checker = &mut world.checker;
    let clocks = |other: usize| machines[other].clock.read(now);
    match change {
        Leadership::Gained {
            term,
            predecessor_stopped,
        } => {
            let durable = &machines[index].disk.durable;
            history::gained(
                checker,
                now,
                index,
                term,
                predecessor_stopped,
                durable,
                clocks,
            );
        }
        Leadership::RoundStarted { term, round } => {
            rounds::round_started(checker, now, index, term, round, local);
        }
        Leadership::Confirmed { term, round } => {
            leases::confirmed(checker, now, index, (term, round), lease_ends, clocks);
        }
        Leadership::Lost { term, reason } => {
            history::lost(checker, now, index, term, reason, local)
        }
    }
}

fn send(world: &mut World<impl Observer>, index: usize, to: NodeId, message: Message) {
    if world.settings.check {
        let durable = &world.machines[index].disk.durable;
        history::sent(&mut world.checker, world.now, index, to, &message, durable);
    }
    world.stats.count_sent(&message, world.settings.meter);
    let to_index = to.0 as usize;
    if to_index >= world.machines.len() {
        return;
    }
    let Ok(entries) = replicate::entries_of(world, index, &message) else {
        // The log has changed since the core asked for this.
        lose(world, index, to_index, &message);
        return;
    };
    if world.settings.meter {
        world.stats.request_bytes += replicate::bytes_of(world, entries.as_ref());
    }
    transmit(world, index, to_index, message, entries, world.now);
}

/// Hands a message to the network, which it enters at the time `leaves`.
pub(super) fn transmit(
    world: &mut World<impl Observer>,
    index: usize,
    to_index: usize,
    message: Message,
    entries: Option<Batch>,
    leaves: Time,
) {
    let to = NodeId(to_index as u64);
    let [first, second] = world.network.copies(index, to_index, &message);
    if first.is_none() {
        lose(world, index, to_index, &message);
    }
    world.stats.duplicated += u64::from(second.is_some());
    for delay in [first, second].into_iter().flatten() {
        let arrives = leaves + delay;
        let due = Due::Delivery {
            from: index,
            to: to_index,
            message,
            entries: entries.clone(),
        };
        world.queue.push(arrives, due);
        let in_flight = Observation::InFlight {
            to,
            message: &message,
            arrives,
        };
        world.observe(index, in_flight);
    }
}

pub(super) fn lose(world: &mut World<impl Observer>, from: usize, to: usize, message: &Message) {
    world.stats.lost += 1;
    let to = NodeId(to as u64);
    world.observe(from, Observation::Lost { to, message });
}

/// Schedules a wake-up for the node's next deadline. An earlier wake-up is left in the queue,
/// because a spurious wake-up is cheaper than removing one on every heartbeat.
pub(super) fn schedule_wake(world: &mut World<impl Observer>, index: usize) {
    let machine = &mut world.machines[index];
    let process = machine.process.as_ref();
    let deadline = process.and_then(|process| process.node.deadlines().earliest());
    let Some(due) = deadline.and_then(|deadline| machine.clock.when_it_shows(deadline)) else {
        return;
    };
    let due = due.max(world.now);
    if machine.wake.is_none_or(|wake| due < wake) {
        machine.wake = Some(due);
        world.queue.push(due, Due::Wake { node: index });
    }
}
