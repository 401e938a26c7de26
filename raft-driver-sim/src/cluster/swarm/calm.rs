//! A phase in which only a minority has faults. The others must make progress.

use core::time::Duration;

use raft_core::NodeId;

use super::majority::{Majority, SNAPSHOTS};
use super::plan::{Disks, ENTRY};
use super::run::{Load, Run};
use crate::cluster::{Crash, Failure, Promise, Write};

/// Time limits in election timeouts, for [`Majority::wait`].
const CATCH_UP: u32 = 8;
const ANSWER: u32 = 20;
const CHANGE: u32 = 40;
const LEARN: u32 = 12;
const FREE_SPACE: Duration = Duration::from_secs(10);

pub(super) fn run(run: &mut Run<'_>) -> Result<(), Failure> {
    let majority = &mut Majority::new(run);
    if majority.run.plan.disks == Disks::TooSmall {
        // A member whose disk cannot hold the state counts as faulty, so the state shrinks before other faults begin.
        majority.heal_all();
        majority.counts_snapshots = false;
        elect(majority)?;
        clear(majority)?;
        catch_up(majority)?;
        majority.counts_snapshots = true;
    }
    // The next fault may hit while members catch up.
    let pause = majority.run.dice.pick(&[0, 0, 1, 2]);
    majority.choose_minority(pause)?;
    elect(majority)?;

    catch_up(majority)?;
    answer(majority)?;
    change_members(majority)?;
    if !majority.faulty.is_empty() && majority.run.dice.one_in(2) {
        // Members that have missed all this are needed at once.
        majority.choose_minority(0)?;
        elect(majority)?;
        catch_up(majority)?;
    }
    tell_removed(majority)?;
    keep_leader(majority)?;
    if majority.run.dice.one_in(6) && majority.slow.is_empty() {
        free_space(majority)?;
    }
    Ok(())
}

fn elect(majority: &mut Majority<'_, '_>) -> Result<(), Failure> {
    majority.wait(Promise::Elects, 0, &mut |it| {
        it.leader()
            .is_none()
            .then(|| format!("{:?} have no healthy leader", it.healthy()))
    })
}

fn draw_load(majority: &mut Majority<'_, '_>) -> Load {
    let is_busy = majority.run.plan.disks != Disks::TooSmall && majority.run.dice.one_in(2);
    let load = if is_busy { Load::Busy } else { Load::Light(4) };
    majority.run.set_load(load);
    load
}

fn catch_up(majority: &mut Majority<'_, '_>) -> Result<(), Failure> {
    draw_load(majority);
    if majority.run.plan.disks != Disks::Ample {
        // A small disk has no room for the entries that busy clients write while a snapshot travels.
        majority.run.set_load(Load::Light(4));
    }
    let goal = majority
        .run
        .cluster
        .node_ids()
        .map(|id| majority.applied(id))
        .max()
        .unwrap_or_default();
    majority.wait(Promise::CatchesUp, CATCH_UP, &mut |it| {
        let node = it.healthy().into_iter().find(|id| it.applied(*id) < goal)?;
        Some(format!("node {node} has not applied entry {goal}"))
    })
}

/// Clients stop waiting for commands of the storm, whose retries have become rare.
fn forget_commands(majority: &mut Majority<'_, '_>) -> Result<(), Failure> {
    for node in majority.run.operator.members() {
        majority
            .run
            .clients
            .abandon(&mut majority.run.cluster, node)?;
    }
    majority.run.clients.have_answered.clear();
    majority.run.clients.have_read.clear();
    Ok(())
}

/// Sends a command unless one waits, and returns whether the node has answered any.
fn has_answered(majority: &mut Majority<'_, '_>, node: NodeId, write: &Write) -> bool {
    let Run {
        cluster, clients, ..
    } = &mut *majority.run;
    let has_answered = clients.have_answered.contains(&node);
    if !has_answered && clients.is_idle(cluster, node) {
        clients.write(cluster, node, write.clone());
    }
    has_answered
}

/// Every healthy member answers a command and a read.
fn answer(majority: &mut Majority<'_, '_>) -> Result<(), Failure> {
    forget_commands(majority)?;
    majority.wait(Promise::Answers, ANSWER, &mut |it| {
        let mut missing = None;
        for node in it.healthy() {
            if !it.run.clients.have_read.contains(&node) {
                it.run.clients.read(&mut it.run.cluster, node);
                missing = Some(format!("node {node} has served no read"));
            }
            if !has_answered(it, node, &Write::pad(0)) {
                missing = Some(format!("node {node} has answered no command"));
            }
        }
        missing
    })
}

/// Runs one command through any healthy member, without other load.
fn call(majority: &mut Majority<'_, '_>, write: &Write, name: &str) -> Result<(), Failure> {
    majority.run.set_load(Load::None);
    forget_commands(majority)?;
    let node = majority.run.dice.pick(&majority.healthy());
    majority.wait(Promise::Answers, ANSWER, &mut |it| {
        // A follower whose disk cannot hold the state applies nothing, so it cannot open a session.
        let is_full = it
            .run
            .cluster
            .member(node)
            .and_then(|it| it.member().stats().log)
            .is_some_and(|log| !log.has_room);
        let node = it
            .leader()
            .filter(|_| is_full && it.run.plan.limited != u64::MAX)
            .unwrap_or(node);
        (!has_answered(it, node, write)).then(|| format!("node {node} has not answered {name}"))
    })
}

fn clear(majority: &mut Majority<'_, '_>) -> Result<(), Failure> {
    call(majority, &Write::clear(), "a deletion")
}

fn change_members(majority: &mut Majority<'_, '_>) -> Result<(), Failure> {
    if !majority.run.plan.changes_members {
        return Ok(());
    }
    for _ in 0..majority
        .run
        .dice
        .below(4)
        .max(majority.run.operator.change.is_some().into())
    {
        majority.run.operator.begin(
            &mut majority.run.cluster,
            &mut majority.run.dice,
            &majority.faulty,
        );
        let node = majority.run.dice.pick(&majority.healthy());
        majority.run.note(format!(
            "{:?} through node {node}",
            majority.run.operator.change
        ));
        majority.wait(Promise::ChangesMembers, CHANGE, &mut |it| {
            it.run.operator.ask(&mut it.run.cluster, node);
            Some(format!(
                "{:?} is not done",
                it.run.operator.change.as_ref()?
            ))
        })?;
    }
    Ok(())
}

/// A removed node boots again. It learns of its removal if it has the address of a healthy member.
fn tell_removed(majority: &mut Majority<'_, '_>) -> Result<(), Failure> {
    for node in majority.run.operator.removed.clone() {
        if majority.faulty.contains(&node) || majority.run.dice.one_in(2) {
            continue;
        }
        majority.run.cluster.disk(node).undo_damage();
        majority.run.start(node);
        majority.wait(Promise::LearnsRemoval, LEARN, &mut |it| {
            let cluster = &it.run.cluster;
            let can_ask = it
                .healthy()
                .iter()
                .any(|id| cluster.host(node).peers.contains(id));
            // A blank node has never been a member.
            let has_log = cluster.member(node)?.member().state().log()?.has_base();
            (can_ask && has_log && !cluster.view(node)?.removed)
                .then(|| format!("node {node} does not know that it was removed"))
        })?;
        majority.run.cluster.crash(node, Crash::Kill);
        majority.run.operator.removed.retain(|id| *id != node);
        if majority.run.plan.heals {
            // Its number may return.
            majority.run.cluster.wipe(node);
            majority.run.disks.remove(&node);
            majority.run.operator.spares.push(node);
        }
    }
    Ok(())
}

/// Neither load, nor a large write, nor silence, nor a slow follower causes an election.
fn keep_leader(majority: &mut Majority<'_, '_>) -> Result<(), Failure> {
    let plan = majority.run.plan.clone();
    // Late packets and hand-overs of the storm end meanwhile.
    majority.run.set_load(Load::Light(4));
    majority.run.pass(4 * plan.timeout())?;
    majority.supervise()?;
    elect(majority)?;
    let leaders = majority.run.cluster.leaders().len();
    if plan.large > 0 {
        call(majority, &Write::pad(plan.large as usize), "a large write")?;
    }
    bear_load(majority)?;
    if !plan.is_brief && majority.run.dice.one_in(3) {
        majority.run.set_load(Load::Light(50));
        let time = majority.run.dice.up_to(600 * plan.timeout());
        majority.run.pass(time)?;
    }
    match majority.run.cluster.leaders().len() - leaders {
        more @ 1.. if !plan.takes_back => Err(majority.run.cluster.broken(
            Promise::KeepsLeader,
            format!("{more} elections without a fault"),
        )),
        _ => answer(majority),
    }
}

/// Lets the clients write, while the slow members return.
fn bear_load(majority: &mut Majority<'_, '_>) -> Result<(), Failure> {
    let (load, plan) = (draw_load(majority), majority.run.plan.clone());
    let percent = majority.run.dice.pick(&[6, 12, 50, 115, 115]);
    majority.run.note(format!(
        "the leader must stay, load {load:?}, slow links carry {percent} %"
    ));
    majority.run.avoided.clone_from(&majority.slow);
    let fetched = |it: &Majority<'_, '_>| {
        it.slow
            .first()
            .map_or(0, |id| it.run.cluster.counts(*id).snapshots)
    };
    let before = fetched(majority);
    let steps = if plan.is_brief {
        1
    } else if majority.slow.is_empty() {
        majority.run.dice.pick(&[1, 2, 4, 16])
    } else {
        majority.run.dice.pick(&[8, 40])
    };
    for step in 0..steps {
        if step == steps / 4 && !plan.takes_back {
            for &node in &majority.slow {
                majority.run.cluster.set_bandwidth(
                    node,
                    plan.rate * 10 * percent / plan.timeout().as_millis() as u64,
                );
                majority.run.start(node);
            }
        }
        majority.run.pass(4 * plan.timeout())?;
        majority.supervise()?;
    }
    majority.run.avoided.clear();
    match fetched(majority) - before {
        count if count > SNAPSHOTS && percent > 100 && plan.has_even_load() => {
            Err(majority.run.cluster.broken(
                Promise::FewSnapshots,
                format!(
                    "node {} has fetched {count} snapshots over a link that carries the load",
                    majority.slow[0]
                ),
            ))
        }
        _ => Ok(()),
    }
}

/// After all values are deleted, two segments and a snapshot stay.
fn free_space(majority: &mut Majority<'_, '_>) -> Result<(), Failure> {
    majority.run.set_load(Load::None);
    let held = |it: &Majority<'_, '_>| {
        it.healthy()
            .iter()
            .filter_map(|id| {
                Some(
                    it.run
                        .cluster
                        .member(*id)?
                        .machine()
                        .replica()
                        .state()
                        .bytes(),
                )
            })
            .max()
    };
    let before = held(majority);
    clear(majority)?;
    catch_up(majority)?;
    majority.run.set_load(Load::None);
    majority.run.pass(FREE_SPACE)?;
    if before == Some(0) || held(majority) != Some(0) {
        return Ok(());
    }
    let bound =
        2 * majority.run.plan.setup.limits.segment() + majority.run.empty_snapshot() + 4 * ENTRY;
    let cluster = &majority.run.cluster;
    match majority
        .healthy()
        .into_iter()
        .map(|id| (cluster.disk(id).used(), id))
        .max()
    {
        Some((used, node)) if used > bound => Err(cluster.broken(
            Promise::FreesSpace,
            format!("node {node} holds {used} bytes for an empty state, and the bound is {bound}"),
        )),
        _ => Ok(()),
    }
}
