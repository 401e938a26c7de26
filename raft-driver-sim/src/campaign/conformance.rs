//! Runs of bare cores that exercise every action of the proved specification. Every simulated
//! cluster with a log is checked against it.
//!
//! Unlike the [swarm](super::swarm), each run combines membership changes, snapshots, crashes and
//! slow disks, and aims most faults at the leader, often just after its election. It checks no
//! liveness.

use core::time::Duration;

use raft_core::log::Change;
use raft_core::state::RoleKind;
use raft_core::{Event, LogPosition, NodeId, Options};

pub use crate::conformance::Counts;

use crate::checker::{Invariant, Violation};
use crate::random::{Chance, Random, Stream};
use crate::settings::{Conditions, DiskOptions, LogOptions, Settings, Syncing};
use crate::world::World;

/// The election timeout.
const T: Duration = Duration::from_millis(500);
/// The longest sync of a log, unless a fault slows it down.
const LOG_SYNC: Duration = Duration::from_millis(50);
/// The number of faults and requests in a run.
const OPERATIONS: usize = 2_000;

/// Runs the cluster of a seed, and returns what the checker has accepted.
///
/// # Errors
///
/// The first [`Violation`] of the specification, even if another invariant is violated earlier. If
/// there is none, the first of those.
pub fn run(seed: u64) -> Result<Counts, Violation> {
    let (world, random) = cluster(seed);
    finish(world, random).map_err(|first| {
        let (mut world, random) = cluster(seed);
        world.check_only(Invariant::Specification);
        finish(world, random).err().unwrap_or(first)
    })
}

fn finish(mut world: World, mut random: Random) -> Result<Counts, Violation> {
    for _ in 0..OPERATIONS {
        operate(&mut world, &mut random)?;
    }
    Ok(world
        .conformance()
        .map(|conformance| conformance.counts())
        .unwrap_or_default())
}

/// The beginning of the same run, as lines of JSON for `spec/proof/sample.py`. It ends soon after
/// this number of actions.
///
/// # Errors
///
/// The first [`Violation`] of an invariant.
pub fn sample(seed: u64, actions: u64) -> Result<Vec<String>, Violation> {
    let (mut world, mut random) = cluster(seed);
    if let Some(checker) = world.conformance() {
        checker.start_sample(Random::new(seed, Stream::Walk { stint: 0 }));
    }
    while world
        .conformance()
        .is_some_and(|conformance| conformance.counts().actions < actions)
    {
        operate(&mut world, &mut random)?;
    }
    let lines = world
        .conformance()
        .map_or(&[][..], |conformance| conformance.sample());
    Ok(lines.iter().map(ToString::to_string).collect())
}

fn cluster(seed: u64) -> (World, Random) {
    let mut random = Random::new(seed, Stream::Script);
    let nodes = random.between(3, 5);
    let conditions = Conditions::delay(T / 100..=T / 10)
        .with_loss(Chance::percent(random.below(15) as u32))
        .with_duplication(Chance::percent(10))
        .with_stragglers(Chance::percent(3), T * 10);
    let settings = Settings {
        nodes: nodes as usize,
        options: Options {
            election_timeout: T,
            heartbeat_interval: T / 3,
            window: random.between(1, 4) as u32,
            ..Options::default()
        },
        disk: DiskOptions {
            sync_min: Duration::ZERO,
            sync_max: T / 20,
            syncing: Syncing::Pipelines,
        },
        log: Some(LogOptions {
            joining: random.below(2) as usize,
            sync_max: Some(LOG_SYNC),
            ..LogOptions::default()
        }),
        replay: Some(format!("raft-sim conform --seed {seed}")),
        ..Settings::default()
    };
    let world = World::new(&settings.with_conditions(conditions), seed);
    (world.expect("valid settings"), random)
}

fn leaders(world: &World) -> impl Iterator<Item = NodeId> {
    let leads = |id: &NodeId| world.role(*id).map(|role| role.kind()) == Some(RoleKind::Leader);
    world.node_ids().filter(leads)
}

/// Waits for a while or until a node is elected, and then injects a fault, ends the faults or makes
/// a request.
fn operate(world: &mut World, random: &mut Random) -> Result<(), Violation> {
    let elections = world.stats().leaderships;
    let until = world.now() + T / 20 * random.below(10) as u32;
    let is_elected = world.run_until_or(until, |world| world.stats().leaderships > elections)?;
    let nodes = world.node_ids().count() as u64;
    let node = NodeId(random.below(nodes));
    let other = NodeId(random.below(nodes));
    let leader = random.pick(leaders(world)).unwrap_or(node);
    if is_elected {
        // A new leader has no lease, so a majority must confirm this read.
        world.read(leader);
    }
    match random.below(20) {
        0..4 => _ = world.propose_next(leader, random.between(1, 2) as u32),
        4..8 => world.change_members(leader, change(world, random, leader, node)),
        8 | 9 => world.compact([leader, node][random.below(2) as usize], random.below(2)),
        10 => report_commit(world, random, other, node),
        11 | 12 => _ = world.read(leader),
        13..16 => inject(world, random, leader, node)?,
        _ if random.below(2) == 0 => world.heal_all(),
        _ => {
            for node in world.node_ids() {
                world.set_log_disk(node, Some(Duration::ZERO..=LOG_SYNC));
                world.resume(node);
                world.restart(node);
            }
        }
    }
    world.violation().cloned().map_or(Ok(()), Err)
}

fn inject(
    world: &mut World,
    random: &mut Random,
    leader: NodeId,
    node: NodeId,
) -> Result<(), Violation> {
    let target = [leader, node][random.below(2) as usize];
    match random.below(12) {
        0 => world.crash(target),
        1 => world.kill(node),
        2 => world.crash_after_actions(target, random.below(12) as u32),
        3 => world.cut_one_way(leader, node),
        4 => world.transfer_leadership(leader, None, true),
        5 => world.set_log_disk(target, Some(Duration::ZERO..=T * 3)),
        // An entry and a change that only a minority receives.
        6..9 => {
            let minority = [leader, target];
            let others = Vec::from_iter(world.node_ids().filter(|id| !minority.contains(id)));
            world.partition(&[&minority, &others]);
            _ = world.propose_next(leader, 1);
            world.change_members(leader, change(world, random, leader, node));
            world.run_for(T * 2)?;
        }
        // An entry that a successor commits while its author is still a leader.
        9 => {
            _ = world.propose_next(leader, 1);
            world.pause(leader);
            world.run_for(T * 3)?;
        }
        // A change that follows a commit before the leader's own write is durable.
        _ => {
            world.set_log_disk(leader, Some(T..=T * 3 / 2));
            _ = world.propose_next(leader, 1);
            world.run_for(T / 2)?;
            world.change_members(leader, change(world, random, leader, node));
        }
    }
    Ok(())
}

/// A change that fits the leader's configuration. Members are removed less often than others are
/// added, so that most clusters stay large.
fn change(world: &World, random: &mut Random, leader: NodeId, node: NodeId) -> Change {
    let members = world.state(leader).map(|state| state.membership());
    let is_voter =
        |id| members.and_then(|membership| Some(membership.is_voter(membership.slot_of(id)?)));
    let outsider = random.pick(world.node_ids().filter(|id| is_voter(*id) != Some(true)));
    match outsider.filter(|_| random.below(4) > 0) {
        Some(id) if is_voter(id).is_some() => Change::Promote(id),
        Some(id) => Change::AddLearner(id),
        None if node.0.wrapping_add(leader.0) % 2 == 1 => Change::Demote(node),
        None => Change::Remove(node),
    }
}

/// Tells a node about the last entry that another one has applied, as a member does.
fn report_commit(world: &mut World, random: &mut Random, from: NodeId, to: NodeId) {
    let index = world.applied(from);
    if let (Some(state), Some(entry)) = (world.state(from), world.entry(from, index)) {
        let position = LogPosition {
            term: entry.term,
            index,
        };
        let term = (random.below(2) == 0).then_some(state.current_term());
        world.deliver(to, Event::LearnCommit { position, term });
    }
}
