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
        applies: |w| {
            let has_keeper = matches!(w.host.keeper, Keeper::Working | Keeper::Suspended);
            has_keeper && can_kill(w) && !w.has_lease_of_run()
        },
    },
    Limit {
        situation: "a process of the program's group outlives the keeper",
        seconds: |_| 0,
        applies: |w| w.host.keeper == Keeper::Dead && can_kill(w) && !w.host.has_worker_left_group,
    },
];

/// These count only the time in which the supervisor runs.
pub(super) const LIMITS: &[Limit] = &[
    Limit {
        situation: "the node is active, although its program has been signalled",
        seconds: |_| 0,
        applies: |w| w.host.is_signalled() && w.node.is_active(),
    },
    Limit {
        situation: "health checks go on without a lease",
        seconds: |_| 0,
        applies: |w| w.is_checked && !w.has_lease_of_run(),
    },
    Limit {
        situation: "the node is active without its program, although the keeper is at most suspended",
        seconds: |_| LEASE + KILL,
        applies: |w| {
            w.host.main == Process::Dead && w.node.is_active() && w.host.keeper != Keeper::Hung
        },
    },
    Limit {
        situation: "the node is active without its program, although the keeper works",
        seconds: |_| KILL,
        applies: |w| w.host.main == Process::Dead && w.node.is_active() && !is_keeper_stuck(w),
    },
    Limit {
        situation: "a program that has exited is shown as running",
        seconds: |_| LINK_FULL + STOP,
        applies: |w| w.host.main == Process::Dead && w.node.shows_pid,
    },
    Limit {
        situation: "a process that can be killed runs without a lease of its term",
        seconds: |grace| grace + SETTINGS.time_to_kill.as_secs() / 2,
        applies: |w| can_kill(w) && !w.has_lease_of_run(),
    },
    Limit {
        situation: "a survivor is not reported, although the keeper works",
        // A keeper may be killed just before its own report.
        seconds: |_| 2 * KILL,
        applies: |w| {
            let is_reported = w.node.reports_survivor && w.node.is_unfit;
            w.host.has(Process::Survivor) && !is_reported && !is_keeper_stuck(w)
        },
    },
    Limit {
        situation: "a node that reports a survivor shows its program as running",
        seconds: |_| 0,
        applies: |w| w.node.reports_survivor && w.node.shows_pid,
    },
    Limit {
        situation: "a survivor is reported after its death",
        seconds: |_| KILL,
        applies: |w| w.node.reports_survivor && !w.host.has(Process::Survivor),
    },
    Limit {
        situation: "an unhealthy program runs",
        seconds: |_| STOP,
        applies: |w| w.is_unhealthy && can_kill(w),
    },
    Limit {
        situation: "a transfer waits",
        seconds: |_| STOP,
        applies: |w| w.node.handing_over && is_unhindered(w),
    },
    Limit {
        situation: "the voters wait",
        seconds: |_| STOP,
        applies: |w| w.node.voters == Voters::Wait && is_unhindered(w),
    },
    Limit {
        situation: "a restore waits",
        seconds: |_| STOP,
        applies: |w| w.node.is_restoring && w.node.blocks_restore && is_unhindered(w),
    },
    Limit {
        situation: "the node does not exit",
        // The program serves for a second after the signal.
        seconds: |_| 1 + STOP,
        applies: |w| (w.signals > 0 || w.node.phase != Phase::Running) && is_unhindered(w),
    },
    Limit {
        situation: "the faults and the backoff have ended, but the node has not recovered",
        // After the stop, a second each for the next keeper and for the previous leader's program.
        seconds: |_| STOP + 2,
        applies: |w| !has_fault(w) && !w.is_backing_off() && !has_recovered(w),
    },
];

fn is_keeper_stuck(w: &World) -> bool {
    matches!(w.host.keeper, Keeper::Suspended | Keeper::Hung)
}

fn can_kill(w: &World) -> bool {
    w.host.has(Process::Alive) || w.host.has(Process::Hung)
}

/// A survivor is the only reason for a wait without a deadline. It is reported, and its death is noticed, within the limits above.
fn is_unhindered(w: &World) -> bool {
    !w.host.has(Process::Survivor) && !w.node.reports_survivor
}

fn has_fault(w: &World) -> bool {
    is_keeper_stuck(w)
        || w.host.has(Process::Survivor)
        || w.node.leads() && !w.node.has_lease
        || w.node.is_restoring
        || w.node.voters != Voters::Stay
}

/// The program runs, or would if the node were elected. No work may be pending, or a program that is restarted for ever would count.
fn has_recovered(w: &World) -> bool {
    let is_ready = match w.node.leads() {
        true => w.node.is_active() && w.host.main != Process::Dead,
        false => w.host.is_empty() && !w.is_used_up,
    };
    is_ready && !w.node.is_unfit && !WORK.iter().any(|it| (it.is_possible)(w))
}
