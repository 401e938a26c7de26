//! A node is small, and handles heartbeats and entries without allocating memory.

use std::assert_matches;
use std::mem::size_of_val;
use std::time::Duration;

use allocation_counter::measure;
use raft_core::engine::Next;
use raft_core::log::StoredLog;
use raft_core::{Actions, LogIndex};

use crate::common::*;

/// The number of allocations in a hundred steps, once the list of actions has grown.
fn allocations(mut step: impl FnMut(u64, &mut Actions)) -> u64 {
    let mut actions = Actions::default();
    step(1, &mut actions);
    measure(|| (2..=101).for_each(|round| step(round, &mut actions))).count_total
}

#[test]
fn a_follower_responds_to_heartbeats_without_an_allocation() {
    let mut follower = Node::new(2, 3).raft;
    let counted = allocations(|round, actions| {
        let from = NodeId(1);
        let message = heartbeat(1, round);
        follower.step_into(Event::Receive { from, message }, actions);
        assert_matches!(actions.last(), Some(Action::Send { .. }));
    });
    assert_eq!(counted, 0);
}

#[test]
fn a_leader_of_three_starts_rounds_without_an_allocation() {
    let mut leader = Node::new(1, 3).leader().raft;
    let counted = allocations(|_, actions| {
        let timer = Heartbeat;
        let number = leader.armed(Heartbeat).unwrap();
        leader.step_into(Event::TimerFired { timer, number }, actions);
        assert_eq!(actions.len(), 4);
    });
    assert_eq!(counted, 0);
}

/// The size of a node and of its memory, in bytes.
fn bytes(raft: Raft<SplitMix64>) -> i64 {
    let inline = i64::try_from(size_of_val(&raft)).unwrap();
    inline - measure(|| drop(raft)).bytes_current
}

#[test]
fn a_node_of_three_without_a_log_takes_at_most_384_bytes() {
    let node = || Node::new(1, 3);
    for node in [node(), node().following(2), node().leader()] {
        assert!(bytes(node.raft) <= 384);
    }
}

/// Nodes 1 and 2 of three. Node 3 is down.
type Pair = [Raft<SplitMix64>; 2];

fn pair() -> Pair {
    [1, 2].map(|id| Node::with_own_log(id, 3, Options::default()).raft)
}

/// Steps an event, and delivers all messages.
fn step(pair: &mut Pair, place: usize, event: Event) {
    for action in pair[place].step(event) {
        if let Action::Send { to, message } = action
            && to != NodeId(3)
        {
            let from = NodeId(place as u64 + 1);
            step(pair, to.0 as usize - 1, Event::Receive { from, message });
        }
    }
}

fn fire(pair: &mut Pair, place: usize, timer: Timer) {
    let number = pair[place].armed(timer).unwrap();
    step(pair, place, Event::TimerFired { timer, number });
}

fn elect(pair: &mut Pair, place: usize) {
    // A new node has no first part to wait for.
    if pair[place].state().current_term() > Term(0) {
        fire(pair, 1 - place, Election);
        fire(pair, place, Election);
    }
    fire(pair, place, Election);
}

/// The leader starts ten rounds, and commits thirty entries.
fn replicate(pair: &mut Pair, leader: usize) {
    let before = pair[leader].state().commit().0;
    for _ in 0..10 {
        fire(pair, leader, Heartbeat);
        step(pair, leader, Event::Propose { count: 3 });
    }
    for node in pair {
        assert_eq!(node.state().commit(), LogIndex(before + 30));
    }
}

#[test]
fn a_member_of_three_that_has_replicated_takes_at_most_700_bytes() {
    let mut pair = pair();
    for leader in [0, 1] {
        elect(&mut pair, leader);
        replicate(&mut pair, leader);
        let sizes = pair.clone().map(bytes);
        assert!(sizes.iter().all(|bytes| *bytes <= 700), "{sizes:?}");
    }
}

/// The same nodes with their drivers.
type Drivers = [raft_core::engine::Engine<SplitMix64, Duration, u32>; 2];

/// Executes all actions of a node, and of those that it sends messages to.
fn carry_out(drivers: &mut Drivers, place: usize) {
    while let Some(next) = drivers[place].next_action(|| Duration::ZERO) {
        match next {
            Next::Sync => drivers[place].synced(),
            Next::CarryOut(Action::Send { to, message }) if to != NodeId(3) => {
                let count = match &message {
                    Message::AppendEntries(request) => request.entries.count,
                    _ => 0,
                };
                let from = NodeId(place as u64 + 1);
                let to = to.0 as usize - 1;
                let _ = drivers[to].receive(from, message, count);
                carry_out(drivers, to);
            }
            _ => {}
        }
    }
}

#[test]
fn replication_by_a_driver_takes_no_allocation_once_its_queues_have_grown() {
    let mut drivers: Drivers = [1, 2].map(|id| {
        let config = Config::new(NodeId(id), Options::default()).unwrap();
        let log = StoredLog::new(members(3));
        let disk = HardState::first_boot();
        raft_core::engine::Engine::restore_with_log(config, disk, log, SplitMix64(id)).unwrap()
    });
    let fire = |drivers: &mut Drivers, place: usize, timer| {
        let number = drivers[place].raft().armed(timer).unwrap();
        let _ = drivers[place].step(Event::TimerFired { timer, number });
        carry_out(drivers, place);
    };
    fire(&mut drivers, 0, Election);
    let mut replicate = || {
        for _ in 0..10 {
            fire(&mut drivers, 0, Heartbeat);
            drivers[0].propose(3).unwrap();
            carry_out(&mut drivers, 0);
        }
        drivers[1].raft().state().commit()
    };
    assert_eq!(replicate(), LogIndex(31));
    let counted = measure(|| assert_eq!(replicate(), LogIndex(61)));
    assert_eq!(counted.count_total, 0);
}
