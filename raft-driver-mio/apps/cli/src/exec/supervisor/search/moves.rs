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
    on("the supervisor sees a change", |w| w.listens() && w.node.has_changed, |w| {
        w.node.has_changed = false;
        w.step(Event::Changed);
    }),
    on("the supervisor's deadline passes", |w| w.listens() && w.is_due(), |w| w.step(Event::Timeout)),
    on("the supervisor reads from the keeper", |w| w.listens() && !w.host.notices.is_empty(), |w| {
        let notice = w.host.notices.pop_front().flatten();
        w.step(notice.map_or(Event::KeeperLost, Event::Keeper));
    }),
    on("the supervisor learns that its transfer has ended", |w| w.listens() && w.node.transfer == Transfer::Finished, |w| {
        w.node.transfer = Transfer::None;
        w.step(Event::TransferFinished);
    }),
    on("the supervisor ends its wait for the orphans", World::has_waited_for_orphans, World::end_wait_for_orphans),
    on("the keeper runs", |w| w.host.keeper_has_work(), |w| w.host.run_keeper()),
    on("the program exits on the stop signal", |w| w.host.may_obey(), |w| w.host.obey()),
    on("the node transfers leadership", |w| w.node.transfer == Transfer::Requested && w.node.leads() && !w.is_frozen, |w| {
        w.node.transfer = Transfer::Finished;
        w.depose();
    }),
    on("the node finds no successor", |w| w.node.transfer == Transfer::Requested && !w.is_frozen, |w| {
        w.node.change(|it| (it.transfer, it.handing_over) = (Transfer::Finished, false));
    }),
    on("the node has read the mark of a restore", |w| w.node.is_reading && w.node_runs(), |w| w.node.change(|it| it.is_reading = false)),
    on("a majority stays", |w| w.node.voters == Voters::Leave && w.node_runs(), |w| w.node.change(|it| it.voters = Voters::Stay)),
    on("no majority stays", |w| w.node.voters == Voters::Leave && w.node_runs(), |w| w.node.change(|it| it.voters = Voters::Wait)),
    on("the node shuts down", |w| w.node.phase == Phase::ShuttingDown && !w.is_frozen, |w| w.stop_node(Phase::Stopped)),
];

/// It is possible when no [`WORK`] is.
pub(super) const TICK: Move = on("a second passes", |_| true, World::tick);

/// The end of a fault. It may come at any time, or never.
#[rustfmt::skip]
pub(super) const REPAIRS: &[Move] = &[
    on("the node is elected", |w| !w.node.leads() && !w.node.is_unfit && w.node_runs(), |w| w.elect(true)),
    on("the lease is renewed", |w| w.node.leads() && !w.node.has_lease && w.node_runs(), |w| w.node.has_lease = true),
    on("the node steps down without a lease", |w| w.node.leads() && !w.node.has_lease && w.node_runs(), World::depose),
    on("the keeper resumes", |w| w.host.keeper == Keeper::Hung, |w| w.host.keeper = Keeper::Working),
    on("the supervisor resumes", |w| w.is_frozen && !w.is_killed, |w| w.is_frozen = false),
    on("the survivors die", |w| w.host.has(Process::Survivor), |w| w.host.end_survivors()),
    on("the restore ends", |w| w.node.is_restoring && w.node_runs(), |w| w.node.change(|it| it.is_restoring = false)),
    on("the voters return", |w| matches!(w.node.voters, Voters::Wait | Voters::Released) && w.node_runs(), |w| {
        w.node.change(|it| it.voters = Voters::Stay);
    }),
];

/// Failures, and the requests of an operator. They may come at any time, and the search limits their number.
#[rustfmt::skip]
pub(super) const FAULTS: &[Move] = &[
    on("the lease expires", |w| w.node.has_lease, World::expire_lease),
    on("the node is deposed", |w| w.node.has_lease && w.node_runs(), World::depose),
    on("the node is paused, and has to lead without a lease", |w| !w.node.leads() && w.node_runs(), |w| w.elect(false)),
    on("the node fails", World::node_runs, |w| w.stop_node(Phase::Failed)),
    on("the supervisor is suspended", |w| !w.is_frozen, |w| w.is_frozen = true),
    on("the supervisor is killed", |w| !w.is_killed, World::kill_supervisor),
    on("the program cannot be started", |w| w.host.has_start_order() && w.host.keeper == Keeper::Working, |w| {
        w.host.fail_to_start();
        w.may_fail = true;
    }),
    on("the program exits", |w| matches!(w.host.main, Process::Alive | Process::Hung | Process::Unkillable), |w| w.host.exit(CRASHED)),
    on("the program hangs", |w| w.host.main == Process::Alive, |w| w.host.main = Process::Hung),
    on("the program becomes unkillable", |w| w.host.main == Process::Alive, |w| w.host.main = Process::Unkillable),
    on("a worker hangs", |w| w.host.worker == Process::Alive, |w| w.host.worker = Process::Hung),
    on("a worker leaves its group", |w| w.host.worker == Process::Alive && !w.host.has_worker_left_group, |w| {
        w.host.has_worker_left_group = true;
    }),
    on("a worker becomes unkillable", |w| w.host.worker == Process::Alive, |w| w.host.worker = Process::Unkillable),
    on("the program fails its check", |w| w.is_checked && w.listens(), |w| {
        w.is_unhealthy = true;
        w.step(Event::Changed);
    }),
    on("the keeper is suspended", |w| w.host.keeper == Keeper::Working, |w| w.host.keeper = Keeper::Suspended),
    on("the keeper hangs", |w| w.host.keeper == Keeper::Working, |w| w.host.keeper = Keeper::Hung),
    on("the keeper dies", |w| w.host.keeper != Keeper::Dead, |w| w.host.kill_keeper()),
    on("the keeper dies, and no other can be started", |w| w.host.keeper != Keeper::Dead, |w| {
        w.host.kill_keeper();
        (w.cannot_spawn, w.may_fail) = (true, true);
    }),
    on("the keeper dies beside an unkillable health check", |w| w.host.keeper != Keeper::Dead, |w| {
        w.host.kill_keeper();
        w.has_stuck_check = true;
    }),
    on("SIGTERM arrives", World::listens, |w| {
        w.signals += 1;
        w.step(Event::Terminate(SIGTERM));
    }),
    on("a transfer is requested", |w| w.node.leads() && !w.node.handing_over && w.node_runs(), |w| w.node.change(|it| it.handing_over = true)),
    on("a restore begins", |w| !w.node.is_restoring && w.node_runs(), |w| w.node.change(|it| it.is_restoring = true)),
    on("other voters are stopped", |w| w.node.leads() && w.node.voters == Voters::Stay && w.node_runs(), |w| {
        w.node.change(|it| it.voters = Voters::Leave);
    }),
];
