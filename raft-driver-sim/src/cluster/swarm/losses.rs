//! Lost disks, twins and upgrades in a cluster that heals.

use raft_core::NodeId;
use raft_replica::member::{Admin, Lane, MemberChange, Start};

use super::majority::Majority;
use super::run::{CRASHES, Run, heal, revive};
use crate::cluster::{Crash, Failure, Moment, Promise, address};

/// The limit of a healing in election timeouts. The leader's wait doubles with each earlier one.
const HEAL: u32 = 2_000;

#[derive(Clone, Copy, Debug)]
enum Loss {
    Wipe,
    DamageAndRestart,
    Twin,
    /// Some nodes find the other machine under the victim's number.
    Reroute,
    CrashInHealing,
    Upgrade,
}

pub(super) fn choose_victims(run: &mut Run<'_>) {
    for _ in 0..if run.plan.heals { 2 } else { 0 } {
        let victims = [&run.victims[..], &[run.dice.pick(&run.operator.voters)]].concat();
        if run.operator.can_spare(&victims) {
            run.victims = victims;
            run.victims.dedup();
        }
    }
}

pub(super) fn choose_all_but_one(run: &mut Run<'_>) -> bool {
    run.victims = run.operator.voters[1..].to_vec();
    run.plan.heals
}

/// A fault for a victim, or an upgrade of `any` node.
pub(super) fn inject(run: &mut Run<'_>, any: NodeId) -> Result<(), Failure> {
    use Loss::{CrashInHealing, DamageAndRestart, Reroute, Twin, Upgrade, Wipe};

    if upgrade(run, any) {
        run.note_fault(&Upgrade, any);
    }
    let place = run.dice.below(run.victims.len().max(1) as u64) as usize;
    let Some(&node) = run
        .victims
        .get(place)
        .filter(|id| run.operator.voters.contains(id))
    else {
        return Ok(());
    };
    upgrade(run, node);
    let twin = run
        .cluster
        .node_ids()
        .nth(run.plan.setup.founders + run.plan.setup.spares + place);
    let loss = run.dice.pick(&[
        Wipe,
        DamageAndRestart,
        Twin,
        Reroute,
        Reroute,
        CrashInHealing,
    ]);
    run.note_fault(&loss, node);
    match (loss, twin) {
        (Twin | Reroute, Some(twin)) => {
            if matches!(loss, Twin) || !run.twins.contains(&twin) {
                run.cluster.make_twin(twin, node);
                run.cluster.set_drops_hellos(twin, false);
                run.twins.push(twin);
            }
            heal(run, twin);
            let mostly = run.dice.pick(&[node, twin, twin]);
            for sender in run.cluster.node_ids() {
                run.cluster
                    .route(sender, run.dice.pick(&[mostly, mostly, mostly, node, twin]));
            }
        }
        (DamageAndRestart, _) => {
            run.cluster.crash(node, Crash::Kill);
            run.cluster
                .disk(node)
                .flip_bit(run.dice.pick(&["log/", "snapshots/", "state"]));
        }
        (CrashInHealing, _) => {
            let moment =
                Moment::InJob(run.dice.pick(&[Lane::Log, Lane::State]), run.dice.below(40));
            run.cluster.crash_at(node, moment, run.dice.pick(&CRASHES));
        }
        _ => _ = run.cluster.wipe(node),
    }
    run.start(node);
    // The next fault hits a founding within its few round trips, or a healing near its steps.
    let (least, more) = run.dice.pick(&[(0, 1), (0, 20), (200, 60), (200, 400)]);
    let unit = run.plan.timeout() / 20;
    let time = unit * least + run.dice.up_to(unit * more);
    run.pass(time)
}

/// Restarts a node that looked like a release without hellos, and lets it heal.
fn upgrade(run: &mut Run<'_>, node: NodeId) -> bool {
    let is_old = run.cluster.host(node).drops_hellos;
    if is_old {
        let was_up = run.cluster.view(node).is_some();
        run.cluster.crash(node, Crash::Kill);
        run.cluster.set_drops_hellos(node, false);
        run.cluster.settings_mut(node).start = Start::Auto;
        list_all(run, node);
        if was_up {
            run.start(node);
        }
    }
    is_old
}

fn numbers(run: &Run<'_>) -> impl Iterator<Item = NodeId> + use<> {
    run.cluster
        .node_ids()
        .take(run.plan.setup.founders + run.plan.setup.spares)
}

fn list_all(run: &mut Run<'_>, node: NodeId) {
    run.cluster.settings_mut(node).peers = numbers(run)
        .filter(|id| *id != node)
        .map(|id| (id, address(id)))
        .collect();
    let peers = run.cluster.host(node).settings.peers.clone();
    run.cluster.admin(node, Admin::SetAddresses(peers));
}

/// Ends all faults, and one of each pair of twins. The cluster must become whole by itself.
pub(super) fn settle(run: &mut Run<'_>) -> Result<(), Failure> {
    if !run.plan.heals {
        return Ok(());
    }
    while let Some(twin) = run.twins.pop() {
        run.twins.retain(|other| *other != twin);
        let (node, disk) = (run.cluster.names.number(twin), run.cluster.wipe(twin));
        // A disk that has lost its place before it had the identity waits for an operator.
        if run.dice.one_in(2) || !run.plan.setup.heals && run.disks.is_empty() {
            run.cluster.swap_disk(node, disk);
        }
        run.cluster
            .node_ids()
            .for_each(|sender| run.cluster.route(sender, node));
    }
    // A damaged directory never founds, so a cluster that has never run needs an operator to empty it.
    for node in numbers(run) {
        if run.cluster.leaders().is_empty() && run.cluster.disk(node).is_damaged() {
            run.cluster.wipe(node);
        }
    }
    numbers(run).for_each(|node| _ = upgrade(run, node));
    wait_until_whole(&mut Majority::new(run))?;
    for node in numbers(run) {
        run.cluster.disk(node).undo_damage();
        list_all(run, node);
    }
    let disks = run
        .operator
        .voters
        .iter()
        .map(|id| (*id, run.cluster.host(*id).disk))
        .collect();
    for (node, before) in std::mem::replace(&mut run.disks, disks) {
        if run.disks.get(&node).is_some_and(|disk| *disk != before) {
            run.healed += 1;
            if !run.victims.contains(&node) {
                return Err(run.cluster.broken(
                    Promise::Heals,
                    format!("node {node} has given up an intact disk"),
                ));
            }
        }
    }
    run.victims.clear();
    Ok(())
}

fn wait_until_whole(majority: &mut Majority<'_, '_>) -> Result<(), Failure> {
    majority.heal_all();
    // Late packets of the storm arrive within these.
    let mut in_a_row = 0;
    for _ in 0..HEAL {
        majority.run.pass(majority.run.plan.timeout())?;
        majority
            .run
            .operator
            .members()
            .into_iter()
            .for_each(|node| revive(majority.run, node));
        in_a_row = if is_whole(majority) == Some(true) {
            in_a_row + 1
        } else {
            0
        };
        if in_a_row == 5 {
            return Ok(());
        }
    }
    Err(majority.run.cluster.broken(
        Promise::Heals,
        format!("{:?} are no voters of one cluster", majority.healthy()),
    ))
}

fn is_whole(majority: &Majority<'_, '_>) -> Option<bool> {
    let Run {
        cluster, operator, ..
    } = &*majority.run;
    let leader = cluster.member(majority.leader()?)?.member();
    let is_ready = |id: &NodeId| {
        let (member, votes) = (
            cluster.member(*id)?.member(),
            leader
                .state()
                .membership()
                .voters()
                .any(|voter| voter == *id),
        );
        if !votes && operator.change == Some(MemberChange::Remove(*id)) {
            return Some(true);
        }
        Some(
            votes
                && member.view().leader.is_some()
                && member.identity()? == leader.identity()?
                && member.stats().log?.waits_for.is_none(),
        )
    };
    Some(operator.voters.iter().all(|id| is_ready(id) == Some(true)))
}
