//! The situations that must not last. Their time counts from the latest fault.

use super::host::{Keeper, LINK_FULL, Process};
use super::moves::WORK;
use super::node::{Phase, Voters};
use super::world::{SETTINGS, World};
use crate::exec::protocol::KILL_TIME;

pub(super) struct Limit {
    pub(super) situation: &'static str,
    /// Its argument is `--grace`.
    pub(super) seconds: fn(u64) -> u64,
    pub(super) applies: fn(&World) -> bool,
}

const LEASE: u64 = 1;
const KILL: u64 = KILL_TIME.as_secs();
/// An orderly stop, including the time that an overdue keeper gets.
const STOP: u64 = SETTINGS.stop_timeout.as_secs() + 1;

/// These hold even while the supervisor is suspended or dead.
pub(super) const UNCONDITIONAL: &[Limit] = &[
    Limit {
        situation: "a process runs without a lease, although its keeper is at most suspended",
        seconds: |grace| grace,
        applies: |world| {
            let has_keeper = matches!(world.host.keeper, Keeper::Working | Keeper::Suspended);
            has_keeper && can_kill(world) && !world.has_lease_of_run()
        },
    },
    Limit {
        situation: "a process of the program's group outlives the keeper",
        seconds: |_| 0,
        applies: |world| {
            world.host.keeper == Keeper::Dead
                && can_kill(world)
                && !world.host.has_worker_left_group
        },
    },
];

/// These count only the time in which the supervisor runs.
pub(super) const LIMITS: &[Limit] = &[
    Limit {
        situation: "the node is active, although its program has been signalled",
        seconds: |_| 0,
        applies: |world| world.host.is_signalled() && world.node.is_active(),
    },
    Limit {
        situation: "health checks go on without a lease",
        seconds: |_| 0,
        applies: |world| world.is_checked && !world.has_lease_of_run(),
    },
    Limit {
        situation: "the node is active without its program, although the keeper is at most suspended",
        seconds: |_| LEASE + KILL,
        applies: |world| {
            world.host.main == Process::Dead
                && world.node.is_active()
                && world.host.keeper != Keeper::Hung
        },
    },
    Limit {
        situation: "the node is active without its program, although the keeper works",
        seconds: |_| KILL,
        applies: |world| {
            world.host.main == Process::Dead && world.node.is_active() && !is_keeper_stuck(world)
        },
    },
    Limit {
        situation: "a program that has exited is shown as running",
        seconds: |_| LINK_FULL + STOP,
        applies: |world| world.host.main == Process::Dead && world.node.shows_pid,
    },
    Limit {
        situation: "a process that can be killed runs without a lease of its term",
        seconds: |grace| grace + SETTINGS.time_to_kill.as_secs() / 2,
        applies: |world| can_kill(world) && !world.has_lease_of_run(),
    },
    Limit {
        situation: "a survivor is not reported, although the keeper works",
        // A keeper may be killed just before its own report.
        seconds: |_| 2 * KILL,
        applies: |world| {
            let is_reported = world.node.reports_survivor && world.node.is_unfit;
            world.host.has(Process::Survivor) && !is_reported && !is_keeper_stuck(world)
        },
    },
    Limit {
        situation: "a node that reports a survivor shows its program as running",
        seconds: |_| 0,
        applies: |world| world.node.reports_survivor && world.node.shows_pid,
    },
    Limit {
        situation: "a survivor is reported after its death",
        seconds: |_| KILL,
        applies: |world| world.node.reports_survivor && !world.host.has(Process::Survivor),
    },
    Limit {
        situation: "an unhealthy program runs",
        seconds: |_| STOP,
        applies: |world| world.is_unhealthy && can_kill(world),
    },
    Limit {
        situation: "a transfer waits",
        seconds: |_| STOP,
        applies: |world| world.node.handing_over && is_unhindered(world),
    },
    Limit {
        situation: "the voters wait",
        seconds: |_| STOP,
        applies: |world| world.node.voters == Voters::Wait && is_unhindered(world),
    },
    Limit {
        situation: "a restore waits",
        seconds: |_| STOP,
        applies: |world| {
            world.node.is_restoring && world.node.blocks_restore && is_unhindered(world)
        },
    },
    Limit {
        situation: "the node does not exit",
        // The program serves for a second after the signal.
        seconds: |_| 1 + STOP,
        applies: |world| {
            (world.signals > 0 || world.node.phase != Phase::Running) && is_unhindered(world)
        },
    },
    Limit {
        situation: "the faults and the backoff have ended, but the node has not recovered",
        // After the stop, a second each for the next keeper and for the previous leader's program.
        seconds: |_| STOP + 2,
        applies: |world| !has_fault(world) && !world.is_backing_off() && !has_recovered(world),
    },
];

fn is_keeper_stuck(world: &World) -> bool {
    matches!(world.host.keeper, Keeper::Suspended | Keeper::Hung)
}

fn can_kill(world: &World) -> bool {
    world.host.has(Process::Alive) || world.host.has(Process::Hung)
}

/// A survivor is the only reason for a wait without a deadline. It is reported, and its death is
/// noticed, within the limits above.
fn is_unhindered(world: &World) -> bool {
    !world.host.has(Process::Survivor) && !world.node.reports_survivor
}

fn has_fault(world: &World) -> bool {
    is_keeper_stuck(world)
        || world.host.has(Process::Survivor)
        || world.node.leads() && !world.node.has_lease
        || world.node.is_restoring
        || world.node.voters != Voters::Stay
}

/// The program runs, or would if the node were elected. No work may be pending, or a program that
/// is restarted for ever would count.
fn has_recovered(world: &World) -> bool {
    let is_ready = if world.node.leads() {
        world.node.is_active() && world.host.main != Process::Dead
    } else {
        world.host.is_empty() && !world.is_used_up
    };
    is_ready && !world.node.is_unfit && !WORK.iter().any(|next| (next.is_possible)(world))
}
