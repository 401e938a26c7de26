//! The replication side of the simulated driver: log writes, snapshots, and applying entries.

use core::time::Duration;

use raft_core::log::{Append, Log, LogAction};
use raft_core::{Event, LogIndex, Message, NodeId};

use super::log::{Batch, Entry, Snapshot};
use super::machine::{Machine, PendingRead};
use super::queue::Due;
use super::{Observation, Observer, World, step};
use crate::checker::logs;
use crate::conformance::Conformance;
use crate::settings::Syncing;

/// Takes a snapshot, and deletes the log up to `keep` entries before it.
pub(super) fn compact(world: &mut World<impl Observer>, node: NodeId, keep: u64) {
    let index = world.index(node);
    let Some(process) = &world.machines[index].process else {
        return;
    };
    let applied = process.applied;
    let state = process.node.raft().state();
    let mut through = LogIndex(applied.0.saturating_sub(keep));
    if let Some((pinned, until)) = world.machines[index]
        .log
        .as_ref()
        .and_then(|log| log.pinned)
        && world.now <= until
    {
        through = through.min(pinned);
    }
    let members_at = |index| state.members_at(index).cloned();
    let members = members_at(applied);
    let at_base = members_at(through);
    let Some(log) = &mut world.machines[index].log else {
        return;
    };
    let newest = log
        .snapshot
        .as_ref()
        .map_or(LogIndex(0), |newest| newest.position.index);
    if applied > newest
        && let (Some(position), Some(members)) = (log.written().position(applied), members)
    {
        log.snapshot = Some(Snapshot { position, members });
    }
    if through > log.written().base().index
        && let (Some(position), Some(members)) = (log.written().position(through), at_base)
    {
        let local = world.local_now(index);
        step::step(world, index, Event::Compacted { through }, None, local);
        if let Some(log) = &mut world.machines[index].log {
            log.delete(position, &members);
        }
    }
}

/// A restarted process loads its newest snapshot into the state machine. The log may end before it.
pub(super) fn load_snapshot(world: &mut World<impl Observer>, index: usize) {
    let machine = &mut world.machines[index];
    let snapshot = machine.log.as_ref().and_then(|log| log.snapshot.clone());
    let (Some(Snapshot { position, members }), Some(process)) = (snapshot, &mut machine.process)
    else {
        return;
    };
    process.applied = position.index;
    world.observe(index, Observation::Loaded { position });
    let members = Box::new(members);
    let local = world.local_now(index);
    step::step(
        world,
        index,
        Event::SnapshotReceived { position, members },
        None,
        local,
    );
}

pub(super) fn write_log(
    world: &mut World<impl Observer>,
    index: usize,
    append: &Append,
    batch: Batch,
) {
    let action = raft_core::Action::Log(LogAction::Append(*append));
    world.observe(index, Observation::Action(&action));
    world.checker.conform(world.now, index, |conformance, id| {
        conformance.executed(id, &action)
    });
    let Some(log) = &mut world.machines[index].log else {
        return;
    };
    log.write(append, batch);
    if world.settings.check {
        let after = append.after.0;
        let log = log.written();
        let before = log.position(append.after);
        let entries = (after + 1..).map_while(|at| log.entry(LogIndex(at)).copied());
        let entries: Vec<Entry> = entries.collect();
        logs::wrote(&mut world.checker, world.now, index, before, &entries);
    }
}

pub(super) fn sync_log(world: &mut World<impl Observer>, index: usize) {
    let machine = &mut world.machines[index];
    let Some(log) = &mut machine.log else {
        return;
    };
    log.begin_sync();
    if let Some(conformance) = &mut world.checker.conformance {
        conformance.sync_began(NodeId(index as u64));
    }
    let takes = match &log.sync {
        Some(range) => machine.disk.draw(range),
        None => machine.disk.sync_time(),
    };
    if takes.is_zero() {
        log_synced(world, index);
        return;
    }
    machine.log_syncs = true;
    let starts = machine.starts;
    if machine.disk.options.syncing == Syncing::IsIgnored
        && let Some(process) = &mut machine.process
    {
        process.node.synced();
    }
    world.queue.push(
        world.now + takes,
        Due::LogSynced {
            node: index,
            starts,
        },
    );
}

pub(super) fn log_synced(world: &mut World<impl Observer>, index: usize) {
    let machine = &mut world.machines[index];
    machine.log_syncs = false;
    if let (Some(log), Some(process)) = (&mut machine.log, &mut machine.process) {
        log.synced();
        process.node.synced();
        world.checker.conform(world.now, index, Conformance::synced);
    }
}

pub(super) fn carry_out_log(world: &mut World<impl Observer>, index: usize, action: &LogAction) {
    match *action {
        LogAction::Append(_) => {}
        LogAction::Commit { through } => apply(world, index, through.index),
        LogAction::FetchSnapshot { from, .. } => {
            start_snapshot_transfer(world, index, from.0 as usize)
        }
        LogAction::InstallSnapshot { position } => {
            let machine = &mut world.machines[index];
            if let (Some(log), Some(process)) = (&mut machine.log, &mut machine.process) {
                log.install_snapshot();
                process.applied = position.index;
                world.observe(index, Observation::Loaded { position });
            }
        }
    }
}

/// Serves the reads that are ready.
pub(super) fn serve_reads(world: &mut World<impl Observer>, index: usize) {
    let Some(process) = &mut world.machines[index].process else {
        return;
    };
    while let Some(pending) = process.reads.front() {
        let PendingRead {
            number, committed, ..
        } = *pending;
        match process.node.read_index(&pending.read) {
            Ok(Some(needed)) if process.applied >= needed => {
                let applied = process.applied;
                world.stats.reads += 1;
                world.checker.conform(world.now, index, |conformance, id| {
                    number.map_or(Ok(()), |read| conformance.read_served(id, read, applied))
                });
                logs::read_served(&mut world.checker, world.now, index, applied, committed);
            }
            Ok(_) => return,
            Err(_) => {}
        }
        process.reads.pop_front();
        if let (Some(conformance), Some(read)) = (&mut world.checker.conformance, number) {
            conformance.read_ended(NodeId(index as u64), read);
        }
    }
}

/// Applies committed entries in order, and takes a snapshot when one is due.
fn apply(world: &mut World<impl Observer>, index: usize, through: LogIndex) {
    let machine = &mut world.machines[index];
    let (Some(log), Some(process)) = (&machine.log, &mut machine.process) else {
        return;
    };
    let term = process.node.raft().state().current_term();
    let from = process.applied.0 + 1;
    process.applied = process.applied.max(through);
    let entries: Vec<(LogIndex, Option<Entry>)> = (from..=through.0)
        .map(|at| (LogIndex(at), log.written().entry(LogIndex(at)).copied()))
        .collect();
    let newest = log
        .snapshot
        .as_ref()
        .map_or(0, |newest| newest.position.index.0);
    for (at, entry) in entries {
        if world.settings.check {
            logs::applied(
                &mut world.checker,
                world.now,
                index,
                at,
                entry.as_ref(),
                term,
            );
        }
        if let Some(entry) = entry {
            let applied = Observation::Applied {
                index: at,
                entry: &entry,
            };
            world.observe(index, applied);
        }
    }
    if let Some(options) = world.settings.log
        && let Some(every) = options.snapshot_every
        && through.0 >= newest + every
    {
        compact(world, NodeId(index as u64), options.keep);
    }
}

/// Starts a snapshot transfer, which takes as long as four messages.
fn start_snapshot_transfer(world: &mut World<impl Observer>, to: usize, from: usize) {
    let starts = world.machines[to].starts;
    let can_receive = from < world.machines.len() && !installs_snapshot(world, to);
    if let Some(process) = &mut world.machines[to].process
        && can_receive
        && !core::mem::replace(&mut process.receiving_snapshot, true)
    {
        let takes = 4 * world.network.requests.delay_max + Duration::from_nanos(1);
        world
            .queue
            .push(world.now + takes, Due::Snapshot { from, to, starts });
    }
}

/// Whether a received snapshot is waiting to replace the log. No other snapshot may arrive until
/// then, because it would overwrite this one.
pub(super) fn installs_snapshot(world: &World<impl Observer>, index: usize) -> bool {
    let Machine { log, process, .. } = &world.machines[index];
    let state = process.as_ref().map(|process| process.node.raft().state());
    let known = state.and_then(|state| state.log()).map(Log::base);
    known != log.as_ref().map(|log| log.written().base())
}

/// The entries that accompany a message, which the leader reads from its log when sending. Fails if
/// the log no longer has them.
pub(super) fn entries_of(
    world: &World<impl Observer>,
    index: usize,
    message: &Message,
) -> Result<Option<Batch>, ()> {
    if !matches!(message, Message::AppendEntries(_)) {
        return Ok(None);
    }
    let log = world.machines[index].log.as_ref().ok_or(())?;
    log.written().read(message).map(Some).ok_or(())
}

pub(super) fn bytes_of(world: &World<impl Observer>, batch: Option<&Batch>) -> u64 {
    let commands = batch.map_or(0, |batch| batch.len() as u64);
    commands * world.settings.log.map_or(0, |log| log.command_bytes)
}
