//! The tests of Lab 3D: log compaction.

use super::harness::{Change, Harness};
use crate::world::Observer;

/// The lab's limit of `RaftStateSize`, in bytes.
const LOG_LIMIT: u64 = 2_000;
/// A state file of `raft-driver-mio` for three voters, with the base of a log.
const STATE_BYTES: u64 = 128;
/// An entry on a disk: term, kind, length, checksum, and a command of 8 bytes.
const ENTRY_BYTES: u64 = 8 + 1 + 4 + 4 + 8;

/// `snapcommon`: with a fault, one server after another misses so many commands that it needs a
/// snapshot.
pub(super) fn snapshots<O: Observer>(
    lab: &mut Harness<O>,
    fault: Option<Change<O>>,
) -> Result<(), String> {
    lab.one_random(3)?;
    let mut leader = lab.check_one_leader()?;
    for round in 0..30 {
        let follower = lab.next(leader, 1);
        let (victim, sender) = if round % 3 == 1 {
            (leader, follower)
        } else {
            (follower, leader)
        };
        if let Some(fault) = fault {
            fault(lab, victim);
            lab.one_random(2)?;
        }
        for _ in 0..draw_commands(lab) {
            let command = lab.draw();
            lab.start(sender, command);
        }
        lab.one_random(if fault.is_some() { 2 } else { 3 })?;
        check_log_size(lab)?;
        if fault.is_some() {
            lab.bring_back(victim);
            lab.one_random(3)?;
            leader = lab.check_one_leader()?;
        }
    }
    Ok(())
}

/// A random number of commands, between half and one and a half snapshot intervals.
fn draw_commands<O: Observer>(lab: &mut Harness<O>) -> u64 {
    super::SNAPSHOT_EVERY / 2 + lab.random.below(super::SNAPSHOT_EVERY)
}

fn check_log_size<O: Observer>(lab: &Harness<O>) -> Result<(), String> {
    for server in lab.world.node_ids() {
        let entries = lab.world.entries(server).count() as u64;
        let size = STATE_BYTES + entries * ENTRY_BYTES;
        if size >= LOG_LIMIT {
            return Err(format!(
                "log size too large: {entries} entries, {size} bytes, at {server}"
            ));
        }
    }
    Ok(())
}

fn restart_all<O: Observer>(lab: &mut Harness<O>) {
    lab.each(lab.world.node_ids(), Harness::crash);
    lab.each(lab.world.node_ids(), Harness::revive);
}

/// All servers restart from a snapshot and the log entries after it.
pub(super) fn all_crash<O: Observer>(lab: &mut Harness<O>) -> Result<(), String> {
    lab.one_random(3)?;
    for _ in 0..5 {
        for _ in 0..draw_commands(lab) {
            lab.one_random(3)?;
        }
        let before = lab.one_random(3)?;
        restart_all(lab);
        let after = lab.one_random(3)?;
        if after < before + 1 {
            return Err(format!("index decreased from {before} to {after}"));
        }
    }
    Ok(())
}

/// All servers restart from a snapshot, write one entry, and restart again.
pub(super) fn init<O: Observer>(lab: &mut Harness<O>) -> Result<(), String> {
    for _ in 0..super::SNAPSHOT_EVERY + 2 {
        lab.one_random(3)?;
    }
    for _ in 0..2 {
        restart_all(lab);
        lab.one_random(3)?;
    }
    Ok(())
}
