//! Tests of log replication between simulated nodes. The world's checker verifies every entry.

use std::time::Duration;

use raft_core::NodeId;
use raft_core::log::Change;
use raft_driver_sim::campaign::scenario::NodeFault;
use raft_driver_sim::{Chance, Conditions, DiskOptions, LogOptions, Settings, Syncing, World};

const SECOND: Duration = Duration::from_secs(1);

fn replicating(log: LogOptions) -> Settings {
    Settings {
        log: Some(log),
        ..Settings::default()
    }
}

/// Proposes a command to the current leader every 10 ms, and returns how many were accepted.
fn load(world: &mut World, commands: u64) -> u64 {
    let mut taken = 0;
    for command in 0..commands {
        world.run_for(Duration::from_millis(10)).unwrap();
        if let Some((leader, _)) = world.leader() {
            taken += u64::from(world.propose(leader, &[command]).is_ok());
        }
        for node in world.node_ids() {
            world.read(node);
        }
    }
    taken
}

fn applied(world: &World) -> Vec<u64> {
    world.node_ids().map(|node| world.applied(node).0).collect()
}

#[test]
fn every_node_applies_every_command() {
    let mut world = World::new(&replicating(LogOptions::default()), 1).unwrap();
    world.run_for(2 * SECOND).unwrap();
    let taken = load(&mut world, 100);
    world.run_for(SECOND).unwrap();
    assert_eq!(taken, 100);
    // The extra entry is the leader's no-op.
    assert_eq!(applied(&world), [101; 3]);
}

#[test]
fn logs_survive_crashes_loss_and_slow_disks() {
    for seed in 0..20 {
        let conditions = Conditions::default()
            .with_loss(Chance::percent(5))
            .with_duplication(Chance::percent(5));
        let disk = DiskOptions {
            sync_min: Duration::from_millis(1),
            sync_max: Duration::from_millis(20),
            syncing: [Syncing::Blocks, Syncing::Pipelines][seed as usize % 2],
        };
        let log = LogOptions {
            snapshot_every: Some(20),
            keep: 5,
            ..LogOptions::default()
        };
        let settings = Settings {
            disk,
            ..replicating(log)
        }
        .with_conditions(conditions);
        let mut world = World::new(&settings, seed).unwrap();
        for round in 0..12 {
            let node = NodeId((seed + round) % 3);
            load(&mut world, 50);
            world.crash_after_actions(node, (round * 3) as u32);
            load(&mut world, 50);
            world.restart(node);
        }
        world.end_faults(&replicating(log));
        world.run_for(5 * SECOND).unwrap();
        let applied = applied(&world);
        assert!(
            applied[0] > 200 && applied.iter().all(|count| *count == applied[0]),
            "{applied:?}"
        );
    }
}

// A leader's message for entry i waits for a slow write, while the next leader replaces entry i in
// that node's log. If the message were still sent, a node that follows the old leader would receive
// the new entry under the old term.
#[test]
fn a_former_leader_does_not_send_replaced_entries() {
    let mut replaced = 0;
    for seed in 0..20 {
        let settings = Settings {
            nodes: 5,
            disk: DiskOptions {
                syncing: Syncing::Pipelines,
                ..DiskOptions::default()
            },
            ..replicating(LogOptions::default())
        };
        let mut world = World::new(&settings, seed).unwrap();
        world.run_for(2 * SECOND).unwrap();
        let (former, _) = world.leader().unwrap();
        let others: Vec<NodeId> = world.node_ids().filter(|id| *id != former).collect();
        let majority = &others[..3];
        let last = others[3];
        let slow = Duration::from_millis(950);
        world.set_log_disk(former, Some(slow..=slow));
        world.propose(former, &[1]).unwrap();
        world.run_for(Duration::from_millis(20)).unwrap();
        world.partition(&[majority, &[former, last]]);
        let index = world.propose(former, &[2]).unwrap().index;
        // The next leader replaces the entry before the first write has completed.
        world.run_for(Duration::from_millis(550)).unwrap();
        world.heal_one_way(majority[0], former);
        world.inject(&NodeFault::Campaign.of(majority[0]));
        world.run_for(Duration::from_millis(300)).unwrap();
        let entry = world.entry(former, index).unwrap();
        replaced += u32::from(entry.command.is_none());
        world.run_for(SECOND).unwrap();
    }
    assert!(replaced > 0);
}

#[test]
fn a_joining_node_gets_a_snapshot_and_becomes_a_voter() {
    let log = LogOptions {
        joining: 1,
        snapshot_every: Some(10),
        ..LogOptions::default()
    };
    let mut world = World::new(
        &Settings {
            nodes: 4,
            ..replicating(log)
        },
        3,
    )
    .unwrap();
    world.run_for(2 * SECOND).unwrap();
    load(&mut world, 50);
    let (leader, _) = world.leader().unwrap();
    let joiner = NodeId(3);
    world.change_members(leader, Change::AddLearner(joiner));
    world.run_for(3 * SECOND).unwrap();
    world.change_members(leader, Change::Promote(joiner));
    world.run_for(SECOND).unwrap();
    let members = world.state(joiner).unwrap().membership();
    assert_eq!(members.voters().count(), 4);
    assert_eq!(world.applied(joiner), world.applied(leader));
}
