//! Handles the events of a world: process starts, and the entries of the event queue as they become
//! due.

use raft_core::engine::Engine;
use raft_core::state::RoleKind;
use raft_core::{Event, NodeId};

use super::log::{LogDisk, Snapshot};
use super::machine::Process;
use super::queue::Due;
use super::{Observation, Observer, World, clients, driver, replicate};
use crate::conformance::Conformance;
use crate::random::{Random, Stream};

pub(super) fn handle(world: &mut World<impl Observer>, due: Due) {
    match due {
        Due::Delivery {
            from,
            to,
            message,
            entries,
        } => {
            let accepted = world.machines[to]
                .process
                .as_mut()
                .is_some_and(|process| process.accept(from, message, entries));
            if accepted {
                world.stats.count_delivered(&message, world.settings.meter);
                driver::serve(world, to);
            } else {
                driver::lose(world, from, to, &message);
            }
        }
        Due::Propose => clients_propose(world),
        Due::Snapshot { from, to, starts } => snapshot_arrives(world, from, to, starts),
        Due::LogSynced { node, starts } => {
            if world.machines[node].starts == starts && world.machines[node].process.is_some() {
                replicate::log_synced(world, node);
                driver::serve(world, node);
            }
        }
        Due::Wake { node } => {
            if world.machines[node].wake == Some(world.now) {
                world.machines[node].wake = None;
                driver::serve(world, node);
            }
        }
        Due::Synced { node, starts } => {
            if world.machines[node].starts == starts && world.machines[node].process.is_some() {
                world.machines[node].disk.synced();
                world.observe(node, Observation::Synced);
                world
                    .checker
                    .conform(world.now, node, Conformance::persisted);
                driver::serve(world, node);
            }
        }
    }
}

/// Starts a process from its disk.
pub(super) fn start(world: &mut World<impl Observer>, index: usize) {
    let machine = &mut world.machines[index];
    let starts = machine.starts;
    machine.starts += 1;
    let stream = if world.settings.same_draws {
        Stream::Node { index: 0, starts }
    } else {
        Stream::Node { index, starts }
    };
    let random = Random::new(world.seed, stream);
    let durable = machine.disk.open();
    machine.log_syncs = false;
    let config = machine.config.clone();
    let restored = match &mut machine.log {
        Some(log) => Engine::restore_with_log(config, durable, log.open(), random),
        None => {
            let members = machine.members.clone();
            let last_log = machine.disk.last_log;
            let node = Engine::restore(config, members, durable, last_log, random);
            node.map(Engine::without_log)
        }
    };
    let local = machine.clock.read(world.now);
    match restored {
        Ok(node) => {
            let state = node.raft().state();
            if let Some(log) = machine.log.as_ref().map(LogDisk::written) {
                world.checker.conform(world.now, index, |conformance, id| {
                    if starts > 0 {
                        conformance.restarted(id, &durable, log.base(), log.last())?;
                    }
                    conformance.stepped(id, None, node.latest_step(), state)
                });
            }
            if world.settings.check {
                world
                    .checker
                    .restored(world.now, index, local, state, &durable);
            }
            let started = Observation::State(state);
            world
                .observer
                .observe(world.now, NodeId(index as u64), started);
            machine.process = Some(Process::new(node));
            replicate::load_snapshot(world, index);
            driver::serve(world, index);
        }
        Err(error) => world.checker.refused_restore(world.now, index, &error),
    }
}

/// Sends a command and a read to every node that believes it is the leader.
fn clients_propose(world: &mut World<impl Observer>) {
    let Some(every) = world.settings.log.and_then(|log| log.propose_every) else {
        return;
    };
    for node in world.node_ids() {
        if world
            .role(node)
            .is_some_and(|role| role.kind() == RoleKind::Leader)
        {
            // These clients do not retry.
            let _ = world.propose_next(node, 1);
            clients::read(world, node);
        }
    }
    world.queue.push(world.now + every, Due::Propose);
}

fn snapshot_arrives(world: &mut World<impl Observer>, from: usize, to: usize, starts: u32) {
    if world.machines[to].starts != starts {
        return;
    }
    let Some(process) = &mut world.machines[to].process else {
        return;
    };
    process.receiving_snapshot = false;
    let linked = !world.network.is_cut(from, to) && !world.network.is_cut(to, from);
    if !linked || world.machines[to].paused || replicate::installs_snapshot(world, to) {
        return;
    }
    let Some(received) = snapshot_to_send(world, from) else {
        return;
    };
    let Some(log) = &mut world.machines[to].log else {
        return;
    };
    let newest = match log.snapshot.take() {
        Some(own) if own.position >= received.position => own,
        _ => received,
    };
    log.snapshot = Some(newest.clone());
    let Snapshot { position, members } = newest;
    let members = Box::new(members);
    driver::deliver_event(world, to, Event::SnapshotReceived { position, members });
}

/// The snapshot that a running node sends to a follower. If it has none yet, it takes one.
fn snapshot_to_send(world: &mut World<impl Observer>, index: usize) -> Option<Snapshot> {
    let machine = &world.machines[index];
    if machine.process.is_none() || machine.paused {
        return None;
    }
    if machine.log.as_ref()?.snapshot.is_none() {
        replicate::compact(world, NodeId(index as u64), u64::MAX);
    }
    // Keep the entries after the snapshot until the next round, in which the follower will need
    // them.
    let until = world.now + 2 * world.machines[index].config.heartbeat_interval();
    let log = world.machines[index].log.as_mut()?;
    let snapshot = log.snapshot.clone()?;
    log.pinned = Some((snapshot.position.index, until));
    Some(snapshot)
}
