//! A phase in which any fault may hit any number of nodes. No progress is expected.

use core::time::Duration;

use raft_core::NodeId;
use raft_replica::member::{Admin, Work};

use super::losses;
use super::plan::Disks;
use super::run::{CRASHES, Load, Run, heal};
use crate::cluster::host::LANES;
use crate::cluster::{Crash, Failure, Moment, Write};
use crate::random::Chance;
use crate::world::ClockRate;

#[derive(Clone, Copy, Debug)]
enum Fault {
    Crash,
    CrashInJob,
    CrashInStart,
    CrashAfterSend,
    /// A process dies in a job and restarts from its cache. Then the power fails.
    KillThenPowerCut,
    PowerCutOfAll,
    Restart,
    Pause,
    Drift,
    Partition,
    OneWayCut,
    Disconnect,
    BadNetwork,
    DiskStall,
    SlowLane,
    DiskFull,
    DiskError,
    SnapshotDamage,
    FileDamage,
    HandOver,
    ShutDown,
    NoCampaigns,
    LargeWrite,
    ClientsLeave,
}

const FAULTS: [Fault; 24] = [
    Fault::Crash,
    Fault::CrashInJob,
    Fault::CrashInStart,
    Fault::CrashAfterSend,
    Fault::KillThenPowerCut,
    Fault::PowerCutOfAll,
    Fault::Restart,
    Fault::Pause,
    Fault::Drift,
    Fault::Partition,
    Fault::OneWayCut,
    Fault::Disconnect,
    Fault::BadNetwork,
    Fault::DiskStall,
    Fault::SlowLane,
    Fault::DiskFull,
    Fault::DiskError,
    Fault::SnapshotDamage,
    Fault::FileDamage,
    Fault::HandOver,
    Fault::ShutDown,
    Fault::NoCampaigns,
    Fault::LargeWrite,
    Fault::ClientsLeave,
];

pub(super) fn run(run: &mut Run<'_>) -> Result<(), Failure> {
    let load = run.dice.pick(&[Load::Busy, Load::Busy, Load::Light(1)]);
    run.note(format!("a storm begins, load {load:?}"));
    run.set_load(load);
    let pause = run.plan.timeout() * run.dice.pick(&[1, 4, 8]) / 4;
    for _ in 0..run.dice.pick(&[0, 5, 15, 50]) {
        let nodes = [
            run.operator.members(),
            run.operator.removed.clone(),
            run.twins.clone(),
        ]
        .concat();
        let (any, other) = (run.dice.pick(&nodes), run.dice.pick(&nodes));
        let node = run
            .cluster
            .leader()
            .filter(|_| run.dice.one_in(3))
            .unwrap_or(any);
        let kind = run.dice.below(FAULTS.len() as u64);
        if run.plan.heals && run.dice.one_in(4) {
            losses::inject(run, any)?;
        } else if run.plan.faults >> kind & 1 == 1 {
            run.note_fault(&FAULTS[kind as usize], node);
            inject(run, FAULTS[kind as usize], node, other)?;
        } else {
            run.note(format!("the faults of node {any} end"));
            heal(run, any);
        }
        // The founders of a cluster that heals list no further nodes yet.
        let may_change =
            run.plan.changes_members && !(run.plan.setup.heals && run.disks.is_empty());
        if may_change && run.dice.one_in(20) {
            run.operator
                .begin(&mut run.cluster, &mut run.dice, &run.victims);
        }
        run.operator.ask(&mut run.cluster, other);
        let time = run.dice.up_to(pause);
        run.pass(time)?;
    }
    Ok(())
}

fn inject(run: &mut Run<'_>, fault: Fault, node: NodeId, other: NodeId) -> Result<(), Failure> {
    let (cluster, dice, timeout) = (&mut run.cluster, &mut run.dice, run.plan.timeout());
    let (crash, lane, calls) = (dice.pick(&CRASHES), dice.pick(&LANES), dice.below(8));
    let work = dice.pick(&[Work::Ended, Work::MayRun]);
    match fault {
        Fault::Crash => cluster.crash(node, crash),
        Fault::CrashInJob => cluster.crash_at(node, Moment::InJob(lane, calls), crash),
        Fault::CrashAfterSend => cluster.crash_at(node, Moment::AfterSends(calls), crash),
        Fault::CrashInStart => {
            cluster.crash(node, dice.pick(&CRASHES));
            cluster.crash_at(node, Moment::InStart(dice.below(12)), crash);
            run.start(node);
        }
        Fault::KillThenPowerCut => {
            cluster.crash_at(
                node,
                Moment::InJob(lane, dice.pick(&[1, 4, calls])),
                Crash::Kill,
            );
            return cut_power_after_restart(run, node);
        }
        Fault::PowerCutOfAll => {
            for node in run.operator.members() {
                run.cluster.crash(node, run.dice.pick(&CRASHES[1..]));
                run.start(node);
            }
        }
        Fault::Restart => {
            cluster.crash(node, crash);
            run.start(node);
        }
        Fault::Pause => cluster.set_paused(node, true),
        Fault::Drift => cluster.set_clock_rate(
            node,
            ClockRate::millionths(dice.pick(&[990_000, 1_000_000, 1_010_000])),
        ),
        Fault::Partition => cluster.partition(&[node, other]),
        Fault::OneWayCut => cluster.set_cut(node, other, true),
        Fault::Disconnect => cluster.disconnect(node, other),
        Fault::BadNetwork => worsen_network(run),
        Fault::DiskStall => cluster.stall_disk(node),
        Fault::SlowLane => cluster.set_job_time(node, lane, Duration::ZERO..=timeout),
        Fault::DiskFull => cluster
            .disk(node)
            .fill(dice.below(2 * run.plan.setup.limits.log)),
        Fault::DiskError => cluster.disk(node).fail_after(dice.below(30)),
        // A member that heals gives its place up for it.
        Fault::SnapshotDamage | Fault::FileDamage
            if run.plan.heals && !run.victims.contains(&node) => {}
        Fault::SnapshotDamage => _ = cluster.disk(node).flip_bit("snapshots/"),
        Fault::FileDamage => {
            _ = cluster
                .disk(node)
                .flip_bit(dice.pick(&["log/", "log/", "state", "founding"]))
        }
        Fault::HandOver => match dice.pick(&[None, Some(other)]) {
            to if dice.one_in(2) => _ = cluster.admin(node, Admin::Transfer(to)),
            to => _ = cluster.admin(node, Admin::HandOver(to, work)),
        },
        Fault::ShutDown if dice.one_in(4) => _ = cluster.admin(node, Admin::Abort),
        Fault::ShutDown => _ = cluster.admin(node, Admin::ShutDown(work)),
        Fault::NoCampaigns => _ = cluster.admin(node, Admin::SetPaused(true)),
        // Full members make room in the midst of other faults.
        Fault::LargeWrite if run.plan.disks == Disks::TooSmall => {
            run.clients.write(cluster, node, Write::clear())
        }
        Fault::LargeWrite => run
            .clients
            .write(cluster, node, Write::pad(run.plan.large as usize)),
        Fault::ClientsLeave => run.clients.abandon(cluster, node)?,
    }
    Ok(())
}

fn worsen_network(run: &mut Run<'_>) {
    let [loss, copies, late] = [(); 3].map(|()| Chance::percent(run.dice.below(25) as u32));
    let network = run
        .plan
        .setup
        .network
        .with_loss(loss)
        .with_duplication(copies)
        .with_stragglers(late, 3 * run.plan.timeout());
    run.cluster.set_conditions(network, network);
}

fn cut_power_after_restart(run: &mut Run<'_>, node: NodeId) -> Result<(), Failure> {
    for _ in 0..32 {
        if run.cluster.view(node).is_some() {
            run.pass(run.plan.timeout() / 8)?;
        }
    }
    run.start(node);
    let time = run.dice.up_to(run.plan.timeout());
    run.pass(time)?;
    run.cluster.crash(node, Crash::PowerCut);
    run.start(node);
    Ok(())
}
