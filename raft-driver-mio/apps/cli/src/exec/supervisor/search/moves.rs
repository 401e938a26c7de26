//! Everything that can happen in a [`World`].

use signal_hook::consts::SIGTERM;

use super::host::{CRASHED, Keeper, Process};
use super::node::{Phase, Transfer, Voters};
use super::world::World;
use crate::exec::supervisor::Event;

pub(super) struct Move {
    pub(super) name: &'static str,
    pub(super) is_possible: fn(&World) -> bool,
    pub(super) make: fn(&mut World),
}

const fn on(name: &'static str, is_possible: fn(&World) -> bool, make: fn(&mut World)) -> Move {
    Move {
        name,
        is_possible,
        make,
    }
}

/// The normal work of all parts. It happens in any order, but takes no time.
#[rustfmt::skip]
pub(super) const WORK: &[Move] = &[
    on("the supervisor sees a change", |world| world.listens() && world.node.has_changed, |world| {
        world.node.has_changed = false;
        world.step(Event::Changed);
    }),
    on("the supervisor's deadline passes", |world| world.listens() && world.is_due(), |world| world.step(Event::Timeout)),
    on("the supervisor reads from the keeper", |world| world.listens() && !world.host.notices.is_empty(), |world| {
        let notice = world.host.notices.pop_front().flatten();
        world.step(notice.map_or(Event::KeeperLost, Event::Keeper));
    }),
    on("the supervisor learns that its transfer has ended", |world| world.listens() && world.node.transfer == Transfer::Finished, |world| {
        world.node.transfer = Transfer::None;
        world.step(Event::TransferFinished);
    }),
    on("the supervisor ends its wait for the orphans", World::has_waited_for_orphans, World::end_wait_for_orphans),
    on("the keeper runs", |world| world.host.keeper_has_work(), |world| world.host.run_keeper()),
    on("the program exits on the stop signal", |world| world.host.may_obey(), |world| world.host.obey()),
    on("the node transfers leadership", |world| world.node.transfer == Transfer::Requested && world.node.leads() && !world.is_frozen, |world| {
        world.node.transfer = Transfer::Finished;
        world.depose();
    }),
    on("the node finds no successor", |world| world.node.transfer == Transfer::Requested && !world.is_frozen, |world| {
        world.node.change(|node| {
node.transfer = Transfer::Finished;
node.handing_over = false;
});
    }),
    on("the node has read the mark of a restore", |world| world.node.is_reading && world.node_runs(), |world| world.node.change(|node| node.is_reading = false)),
    on("a majority stays", |world| world.node.voters == Voters::Leave && world.node_runs(), |world| world.node.change(|node| node.voters = Voters::Stay)),
    on("no majority stays", |world| world.node.voters == Voters::Leave && world.node_runs(), |world| world.node.change(|node| node.voters = Voters::Wait)),
    on("the node shuts down", |world| world.node.phase == Phase::ShuttingDown && !world.is_frozen, |world| world.stop_node(Phase::Stopped)),
];

/// It is possible when no [`WORK`] is.
pub(super) const TICK: Move = on("a second passes", |_| true, World::tick);

/// The end of a fault. It may come at any time, or never.
#[rustfmt::skip]
pub(super) const REPAIRS: &[Move] = &[
    on("the node is elected", |world| !world.node.leads() && !world.node.is_unfit && world.node_runs(), |world| world.elect(true)),
    on("the lease is renewed", |world| world.node.leads() && !world.node.has_lease && world.node_runs(), |world| world.node.has_lease = true),
    on("the node steps down without a lease", |world| world.node.leads() && !world.node.has_lease && world.node_runs(), World::depose),
    on("the keeper resumes", |world| world.host.keeper == Keeper::Hung, |world| world.host.keeper = Keeper::Working),
    on("the supervisor resumes", |world| world.is_frozen && !world.is_killed, |world| world.is_frozen = false),
    on("the survivors die", |world| world.host.has(Process::Survivor), |world| world.host.end_survivors()),
    on("the restore ends", |world| world.node.is_restoring && world.node_runs(), |world| world.node.change(|node| node.is_restoring = false)),
    on("the voters return", |world| matches!(world.node.voters, Voters::Wait | Voters::Released) && world.node_runs(), |world| {
        world.node.change(|node| node.voters = Voters::Stay);
    }),
];

/// Failures, and the requests of an operator. They may come at any time, and the search limits
/// their number.
#[rustfmt::skip]
pub(super) const FAULTS: &[Move] = &[
    on("the lease expires", |world| world.node.has_lease, World::expire_lease),
    on("the node is deposed", |world| world.node.has_lease && world.node_runs(), World::depose),
    on("the node is paused, and has to lead without a lease", |world| !world.node.leads() && world.node_runs(), |world| world.elect(false)),
    on("the node fails", World::node_runs, |world| world.stop_node(Phase::Failed)),
    on("the supervisor is suspended", |world| !world.is_frozen, |world| world.is_frozen = true),
    on("the supervisor is killed", |world| !world.is_killed, World::kill_supervisor),
    on("the program cannot be started", |world| world.host.has_start_order() && world.host.keeper == Keeper::Working, |world| {
        world.host.fail_to_start();
        world.may_fail = true;
    }),
    on("the program exits", |world| matches!(world.host.main, Process::Alive | Process::Hung | Process::Unkillable), |world| world.host.exit(CRASHED)),
    on("the program hangs", |world| world.host.main == Process::Alive, |world| world.host.main = Process::Hung),
    on("the program becomes unkillable", |world| world.host.main == Process::Alive, |world| world.host.main = Process::Unkillable),
    on("a worker hangs", |world| world.host.worker == Process::Alive, |world| world.host.worker = Process::Hung),
    on("a worker leaves its group", |world| world.host.worker == Process::Alive && !world.host.has_worker_left_group, |world| {
        world.host.has_worker_left_group = true;
    }),
    on("a worker becomes unkillable", |world| world.host.worker == Process::Alive, |world| world.host.worker = Process::Unkillable),
    on("the program fails its check", |world| world.is_checked && world.listens(), |world| {
        world.is_unhealthy = true;
        world.step(Event::Changed);
    }),
    on("the keeper is suspended", |world| world.host.keeper == Keeper::Working, |world| world.host.keeper = Keeper::Suspended),
    on("the keeper hangs", |world| world.host.keeper == Keeper::Working, |world| world.host.keeper = Keeper::Hung),
    on("the keeper dies", |world| world.host.keeper != Keeper::Dead, |world| world.host.kill_keeper()),
    on("the keeper dies, and no other can be started", |world| world.host.keeper != Keeper::Dead, |world| {
        world.host.kill_keeper();
        world.cannot_spawn = true;
world.may_fail = true;
    }),
    on("the keeper dies beside an unkillable health check", |world| world.host.keeper != Keeper::Dead, |world| {
        world.host.kill_keeper();
        world.has_stuck_check = true;
    }),
    on("SIGTERM arrives", World::listens, |world| {
        world.signals += 1;
        world.step(Event::Terminate(SIGTERM));
    }),
    on("a transfer is requested", |world| world.node.leads() && !world.node.handing_over && world.node_runs(), |world| world.node.change(|node| node.handing_over = true)),
    on("a restore begins", |world| !world.node.is_restoring && world.node_runs(), |world| world.node.change(|node| node.is_restoring = true)),
    on("other voters are stopped", |world| world.node.leads() && world.node.voters == Voters::Stay && world.node_runs(), |world| {
        world.node.change(|node| node.voters = Voters::Leave);
    }),
];
