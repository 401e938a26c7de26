//! The last phase: all machines lose power in a storm, and the cluster goes on from the longest log alone.

use core::time::Duration;
use std::sync::Arc;

use raft_core::{LogPosition, NodeId};
use raft_replica::member::{OpenError, recover};

use super::run::{CRASHES, Run};
use crate::cluster::{Failure, Promise, Write};
use crate::random::{Random, Stream};

/// How many election timeouts the survivor has for its first answer.
const ANSWER: u32 = 30;
/// More file calls than a recovery makes.
const CALLS: u64 = 40;

pub(super) fn run(run: &mut Run<'_>) -> Result<(), Failure> {
    for node in run.cluster.node_ids() {
        run.cluster.crash(node, run.dice.pick(&CRASHES[1..]));
        run.cluster.heal(node);
        run.cluster.disk(node).undo_damage();
        run.cluster.disk(node).set_capacity(u64::MAX);
    }
    let Some(survivor) = choose_survivor(run) else {
        return Ok(());
    };
    run.note(format!("node {survivor} is recovered"));
    run.cluster
        .disk(survivor)
        .die_after(Some(run.dice.below(CALLS)));
    // The operator repeats a recovery that was interrupted.
    let is_done = try_recovery(run, survivor, true).is_ok();
    run.cluster.disk(survivor).die_after(None);
    run.cluster.crash(survivor, run.dice.pick(&CRASHES));
    if !is_done && let Err(error) = try_recovery(run, survivor, true) {
        let text = format!("node {survivor} cannot be recovered: {error}");
        return Err(run.cluster.broken(Promise::Runs, text));
    }
    run.start(survivor);
    let within = run.plan.timeout() * ANSWER;
    match run.cluster.call(survivor, &Write::pad(0), within)? {
        Ok(receipt) if receipt.count > run.clients.count => Ok(()),
        Ok(receipt) => {
            let lost = run.clients.count + 1 - receipt.count;
            let text = format!("the recovery of the longest log has lost {lost} commands");
            Err(run.cluster.broken(Promise::Durable, text))
        }
        Err(error) => {
            let text = format!("node {survivor} answers nothing after its recovery: {error}");
            Err(run.cluster.broken(Promise::Answers, text))
        }
    }
}

/// The member with the largest position. `None` if a member does not tell its position, because it has no state.
fn choose_survivor(run: &Run<'_>) -> Option<NodeId> {
    let position = |id| Some((try_recovery(run, id, false).ok()?, id));
    let members = run.operator.members().into_iter();
    let positions: Vec<_> = members.map(position).collect::<Option<_>>()?;
    positions.into_iter().max().map(|(_, id)| id)
}

/// Returns the survivor's last entry. Only a confirmed recovery changes its files.
fn try_recovery(run: &Run<'_>, node: NodeId, confirms: bool) -> Result<LogPosition, OpenError> {
    let (disk, mut last) = (run.cluster.disk(node).clone(), LogPosition::default());
    let random = Box::new(Random::new(run.cluster.now().as_nanos(), Stream::Script));
    recover(Arc::new(disk), random, Duration::ZERO, |survivor| {
        last = survivor.last;
        confirms
    })?;
    Ok(last)
}
