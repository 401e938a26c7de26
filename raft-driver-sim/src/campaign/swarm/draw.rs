//! Generates the settings and the faults of a run from its seed.

use core::time::Duration;
use std::collections::BTreeMap;

use raft_core::config::Protocol;
use raft_core::log::Change;
use raft_core::{LogIndex, Membership, NodeId, Options};

use super::{STRAGGLER_DELAY_TIMEOUTS, Swarm};
use crate::campaign::scenario::{Fault, NodeFault, Nodes, Step};
use crate::random::{Chance, Random, Stream};
use crate::settings::{Conditions, DiskOptions, LogOptions, Settings, Syncing};
use crate::time::nanos;
use crate::world::ClockRate;

/// The length of the fault phase, in election timeouts. It is shortened for large clusters, which
/// take longer to simulate.
const FAULT_PHASE_TIMEOUTS: u32 = 120;
/// The largest cluster size that is generated frequently.
const USUAL_NODES: u64 = 9;

/// Generates a fault. The last argument is a random node.
type Draw = fn(&mut Random, &Settings, NodeId) -> Fault;

/// Repairs, which are enabled for every seed.
const REPAIRS: [Draw; 5] = [restart, heal, restart, heal, |random, settings, _| {
    Fault::Node(some_nodes(random, settings), NodeFault::Resume)
}];

/// Kinds of faults, of which each seed enables about half.
const FAULTS: [Draw; 16] = [
    |_, _, node| NodeFault::Crash.of(node),
    |_, _, node| NodeFault::Kill.of(node),
    |random, _, node| NodeFault::CrashAfter(random.below(12) as u32).of(node),
    |_, _, node| NodeFault::Pause.of(node),
    |random, _, node| NodeFault::PauseAfter(random.below(12) as u32).of(node),
    |random, settings, node| Fault::Link {
        from: Nodes::These(vec![node]),
        to: Nodes::These(vec![some_node(random, settings)]),
        both_ways: false,
        cut: true,
    },
    |_, _, node| NodeFault::Isolate.of(node),
    |random, settings, _| {
        let nodes = (0..settings.nodes as u64).map(NodeId);
        let (left, right) = nodes.partition(|_| random.chance(HALF));
        Fault::Partition(vec![left, right])
    },
    |random, settings, _| {
        let to = random.chance(HALF).then(|| some_node(random, settings));
        let stopped = random.chance(HALF);
        Fault::Node(Nodes::Leader, NodeFault::Transfer { to, stopped })
    },
    |random, settings, _| {
        let to = random.chance(HALF).then(|| some_node(random, settings));
        let stopped = random.chance(HALF);
        Fault::Node(asked(random), NodeFault::KillWithTransfer { to, stopped })
    },
    |_, _, _| Fault::Node(Nodes::All, NodeFault::ResendTransfer),
    |random, settings, _| Fault::Node(some_nodes(random, settings), NodeFault::Suspect),
    |random, _, node| {
        if random.chance(HALF) {
            NodeFault::ForbidCampaigns.of(node)
        } else {
            Fault::Node(Nodes::All, NodeFault::AllowCampaigns)
        }
    },
    |random, _, node| clock(random.between(990_000, 1_010_000)).of(node),
    |random, _, node| clock(random.below(4_000_000)).of(node),
    |random, settings, node| {
        let most = settings.options.election_timeout * 2;
        NodeFault::Disk(Duration::ZERO..=between(random, Duration::ZERO, most)).of(node)
    },
];

/// Faults and client load for a cluster with a replicated log.
const LOG_FAULTS: [Draw; 3] = [
    |random, _, _| {
        Fault::Node(
            asked(random),
            NodeFault::Propose(1 + random.below(100) as u32),
        )
    },
    |random, _, node| {
        let keep = random.below(30);
        NodeFault::Compact { keep }.of(node)
    },
    |random, settings, node| {
        // A sync of more than 2T simulates a disk that hangs.
        let most = settings.options.election_timeout * 3;
        NodeFault::LogDisk(Duration::ZERO..=between(random, Duration::ZERO, most)).of(node)
    },
];

/// The nodes that receive a request. Usually that is the leader, but sometimes it is every node,
/// which includes deposed leaders.
fn asked(random: &mut Random) -> Nodes {
    if random.chance(Chance::percent(70)) {
        Nodes::Leader
    } else {
        Nodes::All
    }
}

/// Requests a random membership change. Most are refused, for example because the node to promote
/// is not a learner.
fn change_members(random: &mut Random, _: &Settings, node: NodeId) -> Fault {
    let change = [Change::AddLearner, Change::Promote, Change::Remove][random.below(3) as usize];
    Fault::Node(asked(random), NodeFault::Change(change(node)))
}

const HALF: Chance = Chance::percent(50);

/// Advances the end of a log that the application replicates itself.
fn grow_log(random: &mut Random, settings: &Settings, node: NodeId) -> Fault {
    // A witness with the longest log would prevent every other node from being elected.
    let node = if settings.options_of(node).witness {
        NodeId(0)
    } else {
        node
    };
    NodeFault::Log(LogIndex(1 + random.below(3))).of(node)
}

fn restart(random: &mut Random, settings: &Settings, _: NodeId) -> Fault {
    Fault::Node(some_nodes(random, settings), NodeFault::Restart)
}

fn heal(_: &mut Random, _: &Settings, _: NodeId) -> Fault {
    Fault::HealAll
}

fn clock(millionths: u64) -> NodeFault {
    NodeFault::Clock(ClockRate::millionths(millionths as u32))
}

fn some_node(random: &mut Random, settings: &Settings) -> NodeId {
    NodeId(random.below(settings.nodes as u64))
}

/// Half of the nodes, or all.
fn some_nodes(random: &mut Random, settings: &Settings) -> Nodes {
    let nodes = (0..settings.nodes as u64).map(NodeId);
    let drawn: Vec<NodeId> = nodes.filter(|_| random.chance(HALF)).collect();
    if drawn.is_empty() {
        Nodes::All
    } else {
        Nodes::These(drawn)
    }
}

pub(super) fn draw(seed: u64, nodes: Option<usize>) -> Swarm {
    let mut random = Random::new(seed, Stream::Script);
    let drawn = draw_size(&mut random);
    let settings = draw_settings(&mut random, seed, nodes, drawn);
    let t = settings.options.election_timeout;
    let longest_gap = between(&mut random, t / 10, t * 4);
    let mut faults = REPAIRS.to_vec();
    faults.extend(FAULTS.iter().filter(|_| random.chance(HALF)));
    if settings.log.is_some() {
        faults.extend(LOG_FAULTS.iter().filter(|_| random.chance(HALF)));
        if settings.options.protocol == Protocol::Standard && random.chance(HALF) {
            // A node joins in three steps.
            faults.extend([change_members as Draw; 6]);
        }
    } else if random.chance(HALF) {
        faults.push(grow_log);
    }
    let usual = USUAL_NODES as u32;
    let duration = t * FAULT_PHASE_TIMEOUTS * usual / usual.max(settings.nodes as u32);
    let mut steps = Vec::new();
    let mut at = between(&mut random, Duration::ZERO, longest_gap);
    while at < duration {
        let draw = faults[random.below(faults.len() as u64) as usize];
        let node = some_node(&mut random, &settings);
        let fault = draw(&mut random, &settings, node);
        steps.push(Step { at, fault });
        at += between(&mut random, Duration::ZERO, longest_gap);
    }
    Swarm {
        seed,
        settings,
        steps,
        duration,
    }
}

fn between(random: &mut Random, from: Duration, to: Duration) -> Duration {
    Duration::from_nanos(random.between(nanos(from), nanos(to)))
}

/// Chooses the number of nodes. One cluster in thirty has more than nine, and one in ninety has the
/// maximum.
fn draw_size(random: &mut Random) -> usize {
    let most = Membership::MAX_MEMBERS as u64;
    let size = match random.below(90) {
        0 => most,
        1 | 2 => random.between(USUAL_NODES + 1, most),
        _ => random.between(1, USUAL_NODES),
    };
    size as usize
}

/// Chooses options for each node: an election timeout between T and 2T, a heartbeat interval of up
/// to T/3, and a lease. The lease is shorter than the election timeouts of a majority, because
/// otherwise a leader could not keep its leadership.
fn draw_node_options(
    random: &mut Random,
    nodes: usize,
    usual: Options,
    log: bool,
) -> BTreeMap<NodeId, Options> {
    let t = usual.election_timeout;
    let differ = random.chance(Chance::percent(50));
    let mut all = vec![usual; nodes];
    for (index, options) in all.iter_mut().enumerate() {
        // At least one node may campaign.
        options.witness = index > 0 && random.chance(Chance::percent(15));
        if differ {
            options.election_timeout = between(random, t, t * 2);
            options.heartbeat_interval = between(random, t / 10, t / 3);
        }
    }
    if differ && usual.protocol == Protocol::Standard {
        let mut timeouts: Vec<Duration> =
            all.iter().map(|options| options.election_timeout).collect();
        timeouts.sort_unstable();
        // A follower that cannot honour the lease accepts no entries, so with a log the lease must
        // suit every node.
        let of_majority = timeouts[if log { 0 } else { (nodes - 1) / 2 }];
        for options in &mut all {
            let longest = options.election_timeout.min(of_majority) * 99 / 101;
            let is_longest = random.chance(Chance::percent(30));
            let lease = between(random, t / 2, longest);
            options.lease = Some(if is_longest { longest } else { lease });
        }
    }
    // Some or all nodes take no lease, and so act on hints.
    if usual.protocol == Protocol::Standard && random.chance(Chance::percent(30)) {
        let share = Chance::percent([60, 100][random.below(2) as usize]);
        for options in all.iter_mut().filter(|_| random.chance(share)) {
            options.lease = Some(Duration::ZERO);
        }
    }
    let differing = all.into_iter().enumerate();
    differing
        .map(|(id, options)| (NodeId(id as u64), options))
        .filter(|(_, options)| *options != usual)
        .collect()
}

/// Three of four clusters replicate a log.
fn draw_log(random: &mut Random, nodes: usize, options: &mut Options) -> Option<LogOptions> {
    if random.chance(Chance::percent(25)) {
        return None;
    }
    let t = options.election_timeout;
    if random.chance(HALF) {
        options.window = 2 + random.below(20) as u32;
        options.uncommitted = 1 + random.below(50) as u32;
    }
    // Plain Raft gets no membership changes, because removed nodes would disrupt the others
    // (section 4.2.3 of the thesis).
    let joins = options.protocol == Protocol::Standard && random.chance(HALF);
    let joining = if joins { random.below(nodes as u64) } else { 0 };
    let snapshots = random.chance(HALF);
    Some(LogOptions {
        joining: joining as usize,
        snapshot_every: snapshots.then(|| 1 + random.below(100)),
        keep: random.below(50),
        propose_every: Some(t / [20, 5, 1][random.below(3) as usize]),
        sync_max: random
            .chance(HALF)
            .then(|| t / [50, 10, 2][random.below(3) as usize]),
        ..LogOptions::default()
    })
}

fn draw_settings(random: &mut Random, seed: u64, asked: Option<usize>, drawn: usize) -> Settings {
    let nodes = asked.unwrap_or(drawn);
    let ms = Duration::from_millis;
    let t = between(random, ms(150), ms(3_000));
    let ratio = [3, 5, 10][random.below(3) as usize];
    let protocol = if random.chance(Chance::percent(85)) {
        Protocol::Standard
    } else {
        Protocol::Plain
    };
    let longest_lease = protocol == Protocol::Standard && random.chance(Chance::percent(30));
    let mut options = Options {
        heartbeat_interval: t / ratio,
        election_timeout: t,
        lease: longest_lease.then_some(t * 99 / 101),
        protocol,
        ..Options::default()
    };
    let log = draw_log(random, nodes, &mut options);
    let node_options = draw_node_options(random, nodes, options, log.is_some());
    let faulty = |random: &mut Random, most: u64| Chance::percent(random.below(most + 1) as u32);
    let slowest = t / [100, 20, 5][random.below(3) as usize];
    let mut conditions = Conditions::delay(slowest / 10..=slowest)
        .with_loss(faulty(random, 30))
        .with_duplication(faulty(random, 20));
    // Half of the runs have no stragglers. Their recovery phase starts at once, before the effects
    // of the faults can fade.
    if random.chance(Chance::percent(50)) {
        conditions = conditions.with_stragglers(faulty(random, 10), t * STRAGGLER_DELAY_TIMEOUTS);
    }
    let syncing = if random.chance(Chance::percent(50)) {
        Syncing::Blocks
    } else {
        Syncing::Pipelines
    };
    let sync_max = [Duration::ZERO, t / 50, t / 5][random.below(3) as usize];
    let nodes_asked = asked.map(|nodes| format!(" --nodes {nodes}"));
    Settings {
        nodes,
        options,
        node_options,
        disk: DiskOptions {
            sync_min: Duration::ZERO,
            sync_max,
            syncing,
        },
        log,
        replay: Some(format!(
            "raft-sim swarm --seed {seed}{}",
            nodes_asked.unwrap_or_default()
        )),
        ..Settings::default()
    }
    .with_conditions(conditions)
}
