//! Slow disks and state machines, with the default timeouts. The figures of the table of degraded
//! conditions are checked here.

use std::time::Duration;

use raft_core::NodeId;
use raft_core::state::RoleKind;
use raft_driver_sim::Conditions;
use raft_driver_sim::cluster::{Crash, Ledger, Setup, Write};
use raft_replica::member::{Admin, Lane, MemberChange, Work};

use super::helpers::{
    Nodes, T, VOTERS, bootstrap_with, leader, lease_term, others, run_until, view,
};

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);
/// More than a command takes on healthy machines.
const NORMAL: Duration = Duration::from_millis(50);

/// A cluster whose members have finished the writes of their bootstrap.
fn settled(setup: &Setup, seed: u64) -> Nodes {
    let mut cluster = Ledger::cluster(setup, seed).unwrap();
    latency(&mut cluster, VOTERS[0], 10);
    cluster.run_for(5 * SECOND).unwrap();
    cluster
}

fn slow_down(cluster: &mut Nodes, nodes: &[NodeId], millis: u64) {
    let sync = Duration::from_millis(millis);
    for &node in nodes {
        cluster.set_sync_time(node, sync * 9 / 10..=sync);
    }
}

/// Runs a command with this many bytes, and returns how long it took.
#[track_caller]
fn latency(cluster: &mut Nodes, node: NodeId, bytes: usize) -> Duration {
    let began = cluster.now();
    cluster
        .call(node, &Write::pad(bytes), MINUTE)
        .unwrap()
        .unwrap();
    cluster.now().since(began)
}

/// Runs commands for some time, with short pauses. Returns the latency of the slowest one.
#[track_caller]
fn write_for(cluster: &mut Nodes, node: NodeId, time: Duration) -> Duration {
    let end = cluster.now() + time;
    let mut slowest = Duration::ZERO;
    while cluster.now() < end {
        slowest = slowest.max(latency(cluster, node, 10));
        cluster.run_for(SECOND / 10).unwrap();
    }
    slowest
}

fn elections(cluster: &Nodes) -> usize {
    cluster.leaders().len()
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn equally_slow_disks_keep_their_leader_and_its_lease_in_ci() {
    for millis in [300, 600, 2_000] {
        let mut cluster = settled(&Setup::default(), 1);
        let (first, term) = leader(&mut cluster);
        slow_down(&mut cluster, &VOTERS, millis);
        let slowest = write_for(&mut cluster, others(first)[0], MINUTE);
        assert!(
            slowest < Duration::from_millis(5 * millis),
            "{slowest:?} with {millis} ms"
        );
        assert_eq!(lease_term(&cluster, first), Some(term), "{millis} ms");
    }
}

/// Deleting a segment takes a sync, and holds up the writes behind it.
#[test]
#[ignore = "slow: .ci/run runs it"]
fn compactions_on_slow_disks_cause_no_election_in_ci() {
    let mut setup = Setup::default();
    setup.limits.log = 64 << 10;
    for seed in 1..=3 {
        let mut cluster = settled(&setup, seed);
        let (first, term) = leader(&mut cluster);
        slow_down(&mut cluster, &VOTERS, 2_000);
        for key in (0..8).cycle().take(100) {
            cluster
                .call(first, &Write::put(key, 6_000), MINUTE)
                .unwrap()
                .unwrap();
        }
        assert_eq!(leader(&mut cluster), (first, term), "seed {seed}");
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_fast_leader_waits_for_slow_followers_in_ci() {
    let mut cluster = settled(&Setup::default(), 1);
    let (first, term) = leader(&mut cluster);
    slow_down(&mut cluster, &others(first), 2_000);
    write_for(&mut cluster, first, MINUTE);
    assert_eq!(lease_term(&cluster, first), Some(term));
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn slow_disks_elect_a_successor_in_one_or_two_terms_in_ci() {
    for (seed, founders) in (1..=12).zip([3, 4, 5].into_iter().cycle()) {
        let mut setup = Setup::default();
        setup.founders = founders;
        let mut cluster = settled(&setup, seed);
        let (first, term) = leader(&mut cluster);
        let all: Vec<_> = cluster.node_ids().collect();
        slow_down(&mut cluster, &all, 2_000);
        cluster.crash(first, Crash::Kill);
        let pause = latency(&mut cluster, NodeId((first.0 + 1) % founders as u64), 10);
        let terms = leader(&mut cluster).1.0 - term.0;
        assert!(
            terms <= 2 && pause < 20 * SECOND * terms as u32,
            "seed {seed}: {terms} terms, {pause:?}"
        );
    }
}

/// The former leader has the longest log, so it refuses its vote to the successor, and campaigns
/// itself.
#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_rival_does_not_disturb_a_candidate_that_waits_for_a_slow_vote_in_ci() {
    let mut cluster = settled(&Setup::default(), 1);
    let (first, term) = leader(&mut cluster);
    slow_down(&mut cluster, &others(first), 2_000);
    cluster.partition(&[first]);
    cluster.propose(first, &Write::pad(10)).unwrap();
    run_until(&mut cluster, |cluster| {
        VOTERS.iter().any(|id| view(cluster, *id).term > term)
    });
    cluster.partition(&[]);
    write_for(&mut cluster, first, MINUTE / 2);
    assert_eq!(leader(&mut cluster).1.0, term.0 + 1);
}

/// The candidate cannot tell from its own disk how long to wait, and the voter may not campaign.
#[test]
fn a_candidate_backs_off_until_a_slow_voter_has_responded() {
    let mut cluster = settled(&Setup::default(), 1);
    let (first, term) = leader(&mut cluster);
    let [fast, slow] = others(first);
    cluster.admin(slow, Admin::SetPaused(true));
    slow_down(&mut cluster, &[slow], 2_000);
    cluster.crash(first, Crash::Kill);
    latency(&mut cluster, fast, 10);
    assert_eq!(leader(&mut cluster), (fast, raft_core::Term(term.0 + 2)));
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn leadership_and_membership_change_on_slow_disks_in_ci() {
    let mut cluster = settled(&Setup::default(), 1);
    let (first, _) = leader(&mut cluster);
    let spare = NodeId(3);
    let successor = others(first)[0];
    slow_down(
        &mut cluster,
        &[VOTERS[0], VOTERS[1], VOTERS[2], spare],
        1_000,
    );
    write_for(&mut cluster, first, 5 * SECOND);
    cluster.propose(first, &Write::pad(10)).unwrap();
    cluster.run_for(NORMAL).unwrap();
    cluster.admin(first, Admin::Transfer(Some(successor)));
    assert!(
        cluster
            .run_until(MINUTE, |cluster| cluster.leader() == Some(successor))
            .unwrap()
    );
    cluster.start(spare);
    let add = MemberChange::Add(spare, raft_driver_sim::cluster::address(spare));
    cluster.change_members(first, &add, 2 * MINUTE).unwrap();
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn slow_disks_do_not_prolong_the_wait_for_a_dead_successor_in_ci() {
    let mut cluster = settled(&Setup::default(), 1);
    let (first, _) = leader(&mut cluster);
    let successor = others(first)[0];
    slow_down(&mut cluster, &VOTERS, 2_000);
    write_for(&mut cluster, first, 20 * SECOND);
    assert_eq!(cluster.leader(), Some(first));
    cluster.propose(first, &Write::pad(10)).unwrap();
    cluster.run_for(NORMAL).unwrap();
    cluster.admin(first, Admin::Transfer(Some(successor)));
    cluster.crash(successor, Crash::Kill);
    slow_down(&mut cluster, &VOTERS, 1);
    cluster.run_for(NORMAL).unwrap();
    let took = latency(&mut cluster, first, 10);
    assert!(took < 6 * T, "{took:?}");
}

#[test]
fn a_frozen_leader_is_replaced_within_five_timeouts() {
    for keeps_slow_leader in [false, true] {
        let mut cluster = bootstrap_with(|settings| settings.keep_slow_leader = keeps_slow_leader);
        let (first, _) = leader(&mut cluster);
        write_for(&mut cluster, first, SECOND);
        cluster.stall_disk(first);
        let pause = latency(&mut cluster, others(first)[0], 10);
        assert!(pause < 5 * T, "{pause:?}");
    }
}

#[test]
fn earlier_slowness_does_not_excuse_a_frozen_leader_for_long() {
    for (is_shared, limit) in [(false, 5 * T), (true, 11 * SECOND)] {
        let mut cluster = settled(&Setup::default(), 1);
        let (first, _) = leader(&mut cluster);
        if is_shared {
            slow_down(&mut cluster, &others(first), 3_000);
        } else {
            slow_down(&mut cluster, &[first], 900);
            (0..2).for_each(|_| _ = latency(&mut cluster, first, 10));
        }
        cluster.stall_disk(first);
        let began = cluster.now();
        cluster.propose(first, &Write::pad(10)).unwrap();
        cluster
            .run_for(if is_shared { 3 * SECOND } else { NORMAL })
            .unwrap();
        others(first)
            .into_iter()
            .for_each(|node| cluster.heal(node));
        latency(&mut cluster, others(first)[0], 10);
        let pause = cluster.now().since(began);
        assert!(pause < limit, "{pause:?}");
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn an_orderly_stop_on_slow_disks_finishes_its_commands_in_ci() {
    for millis in [600, 2_000] {
        let mut cluster = settled(&Setup::default(), 1);
        let (first, _) = leader(&mut cluster);
        slow_down(&mut cluster, &VOTERS, millis);
        write_for(&mut cluster, first, 5 * SECOND);
        for _ in 0..4 {
            cluster.propose(first, &Write::pad(10)).unwrap();
            cluster.run_for(NORMAL).unwrap();
        }
        cluster.propose(first, &Write::pad(10)).unwrap();
        cluster.admin(first, Admin::ShutDown(Work::Ended));
        let mut results = Vec::new();
        let has_stopped = cluster.run_until(MINUTE, |cluster| {
            results.extend(
                std::iter::from_fn(|| cluster.next_answer(first)).map(|(_, result)| result.is_ok()),
            );
            cluster.view(first).is_none()
        });
        assert!(has_stopped.unwrap());
        assert_eq!(results, [true; 5], "{millis} ms");
    }
}

#[test]
fn a_leader_that_returns_too_late_sends_no_heartbeat() {
    let mut cluster = settled(&Setup::default(), 1);
    let (first, _) = leader(&mut cluster);
    let [follower, other] = others(first);
    cluster.crash(other, Crash::Kill);
    cluster.set_paused(first, true);
    // Otherwise the responses to its pre-votes could overtake the heartbeat.
    cluster.set_cut(follower, first, true);
    cluster.run_for(10 * T).unwrap();
    cluster.set_paused(first, false);
    let follows = |cluster: &mut Nodes| cluster.view(follower).unwrap().leader.is_some();
    assert!(!cluster.run_until(T, follows).unwrap());
}

/// As a leader it would fall silent at once, and cost a second election.
#[test]
fn a_follower_with_a_hung_log_does_not_campaign() {
    let mut cluster = settled(&Setup::default(), 1);
    let (first, _) = leader(&mut cluster);
    let [hung, other] = others(first);
    cluster.set_stalled(hung, Lane::Log, true);
    write_for(&mut cluster, first, 3 * T);
    cluster.crash(first, Crash::Kill);
    cluster.crash(other, Crash::Kill);
    let campaigns = |cluster: &mut Nodes| view(cluster, hung).role != RoleKind::Follower;
    assert!(!cluster.run_until(10 * T, campaigns).unwrap());
    cluster.heal(hung);
    assert!(cluster.run_until(T, campaigns).unwrap());
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_leader_with_a_slow_disk_gives_way_within_ten_seconds_in_ci() {
    for millis in [100, 300, 900] {
        let mut cluster = settled(&Setup::default(), 1);
        let (first, _) = leader(&mut cluster);
        let before = elections(&cluster);
        slow_down(&mut cluster, &[first], millis);
        write_for(&mut cluster, others(first)[0], 8 * SECOND);
        let slowest = write_for(&mut cluster, others(first)[0], MINUTE);
        assert!(slowest < NORMAL, "{slowest:?} with {millis} ms");
        assert_eq!(elections(&cluster), before + 1);
    }
}

#[test]
fn distant_followers_with_fast_disks_count_as_faster() {
    let mut setup = Setup::default();
    let delay = Duration::from_millis(35);
    setup.network = Conditions::delay(delay..=delay);
    let mut cluster = settled(&setup, 1);
    let (first, _) = leader(&mut cluster);
    slow_down(&mut cluster, &[first], 300);
    write_for(&mut cluster, first, 8 * SECOND);
    assert_ne!(leader(&mut cluster).0, first);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn hiccups_do_not_move_the_leadership_in_ci() {
    let mut cluster = settled(&Setup::default(), 1);
    let (first, term) = leader(&mut cluster);
    for _ in 0..5 {
        slow_down(&mut cluster, &[first], 300);
        write_for(&mut cluster, first, 2 * SECOND);
        cluster.heal(first);
        write_for(&mut cluster, first, 2 * SECOND);
    }
    assert_eq!(lease_term(&cluster, first), Some(term));
}

/// Writes without a pause for this many periods. At the start of each, the disks of these nodes
/// complete nothing for `stall`.
fn stutter(cluster: &mut Nodes, nodes: &[NodeId], stall: Duration, period: Duration, periods: u32) {
    let client = others(nodes[0])[0];
    for _ in 0..periods {
        let end = cluster.now() + period;
        nodes
            .iter()
            .for_each(|node| cluster.set_stalled(*node, Lane::Log, true));
        cluster.propose(client, &Write::pad(10)).unwrap();
        cluster.run_for(stall).unwrap();
        nodes
            .iter()
            .for_each(|node| cluster.set_stalled(*node, Lane::Log, false));
        while cluster.now() < end {
            latency(cluster, client, 10);
        }
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_leader_whose_disk_stalls_for_most_of_each_second_is_replaced_in_ci() {
    let mut cluster = settled(&Setup::default(), 1);
    // The successor has the same fault later, once it has been healthy for long enough to give way
    // at once.
    for _ in 0..2 {
        let (slow, _) = leader(&mut cluster);
        let before = elections(&cluster);
        stutter(&mut cluster, &[slow], SECOND * 8 / 10, SECOND, 8);
        assert_ne!(leader(&mut cluster).0, slow);
        write_for(&mut cluster, slow, 30 * SECOND);
        assert_eq!(elections(&cluster), before + 1);
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn brief_or_shared_stalls_do_not_move_the_leadership_in_ci() {
    for (is_shared, stall, period, periods) in [
        (false, 800, 1_000, 3),
        (false, 600, 1_000, 30),
        (false, 900, 3_000, 7),
        (true, 800, 1_000, 20),
    ] {
        let mut cluster = settled(&Setup::default(), 1);
        let (first, term) = leader(&mut cluster);
        let nodes = if is_shared { &VOTERS[..] } else { &[first] };
        let [stall, period] = [stall, period].map(Duration::from_millis);
        stutter(&mut cluster, nodes, stall, period, periods);
        assert_eq!(
            lease_term(&cluster, first),
            Some(term),
            "{stall:?} of {period:?}"
        );
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_slow_leader_stays_if_it_is_told_to_or_if_a_transfer_would_not_help_in_ci() {
    for keeps_slow_leader in [false, true] {
        let mut cluster = bootstrap_with(|settings| settings.keep_slow_leader = keeps_slow_leader);
        let (first, term) = leader(&mut cluster);
        slow_down(&mut cluster, &[first], 300);
        if !keeps_slow_leader {
            slow_down(&mut cluster, &others(first)[..1], 300);
        }
        write_for(&mut cluster, first, MINUTE);
        assert_eq!(lease_term(&cluster, first), Some(term));
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_preferred_voter_gets_the_leadership_back_only_when_it_is_fast_again_in_ci() {
    let preferred = VOTERS[0];
    let mut cluster = bootstrap_with(|settings| settings.take_back = vec![preferred]);
    write_for(&mut cluster, preferred, 15 * SECOND);
    let before = elections(&cluster);
    assert_eq!(cluster.leader(), Some(preferred));
    slow_down(&mut cluster, &[preferred], 300);
    write_for(&mut cluster, VOTERS[1], MINUTE);
    assert_eq!(elections(&cluster), before + 1);
    cluster.heal(preferred);
    write_for(&mut cluster, VOTERS[1], 5 * SECOND);
    assert_eq!(cluster.leader(), Some(preferred));
}

/// A cluster in which `preferred` leads, and would take the leadership back.
fn with_take_back(preferred: NodeId) -> Nodes {
    let mut cluster = bootstrap_with(|settings| settings.take_back = vec![preferred]);
    run_until(&mut cluster, |cluster| cluster.leader() == Some(preferred));
    cluster.run_for(SECOND).unwrap();
    cluster
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn no_leader_returns_the_leadership_to_a_disk_that_stutters_in_ci() {
    let preferred = VOTERS[0];
    let stall = SECOND * 8 / 10;
    let mut cluster = with_take_back(preferred);
    let before = elections(&cluster);
    stutter(&mut cluster, &[preferred], stall, SECOND, 22);
    assert_eq!(elections(&cluster), before + 1);

    // The successor must find out for itself, and a step-down passes over that disk too.
    let (second, _) = leader(&mut cluster);
    cluster.admin(second, Admin::Transfer(None));
    stutter(&mut cluster, &[preferred], stall, SECOND, 10);
    assert_eq!(elections(&cluster), before + 2);
    assert_ne!(cluster.leader(), Some(preferred));

    write_for(&mut cluster, second, 4 * SECOND);
    assert_eq!(cluster.leader(), Some(preferred));
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_slow_leader_transfers_to_the_next_preferred_voter_at_once_in_ci() {
    let [first, second, third] = VOTERS;
    for list in [[first, second, third], [first, third, second]] {
        let mut cluster = bootstrap_with(|settings| settings.take_back = list.to_vec());
        run_until(&mut cluster, |cluster| cluster.leader() == Some(first));
        // The disk of the preferred successor is healthy, but not the fastest.
        slow_down(&mut cluster, &[list[1]], 5);
        cluster.run_for(SECOND).unwrap();
        let before = elections(&cluster);
        stutter(&mut cluster, &[first], SECOND * 8 / 10, SECOND, 22);
        assert_eq!(cluster.leader(), Some(list[1]));
        assert_eq!(elections(&cluster), before + 1);
    }
}

#[test]
fn a_hiccup_or_shared_stalls_do_not_delay_the_return_to_a_preferred_voter() {
    let preferred = VOTERS[0];
    for (nodes, periods) in [(&[preferred][..], 1), (&VOTERS, 3)] {
        let mut cluster = with_take_back(preferred);
        cluster.admin(preferred, Admin::Transfer(None));
        // After its brief leadership, it has to wait for ten seconds in any case.
        let due = cluster.now() + 10 * SECOND + 2 * T;
        write_for(&mut cluster, preferred, (10 - periods) * SECOND);
        stutter(&mut cluster, nodes, SECOND * 8 / 10, SECOND, periods);
        let left = due.since(cluster.now());
        write_for(&mut cluster, preferred, left);
        assert_eq!(cluster.leader(), Some(preferred), "{nodes:?}");
    }
}

/// For example, the child process of `raft exec` saturates the disk of whichever node leads.
#[test]
#[ignore = "slow: .ci/run runs it"]
fn transfers_become_rare_if_the_slowness_follows_the_leadership_in_ci() {
    let mut cluster = settled(&Setup::default(), 1);
    let mut counts = Vec::new();
    for _ in 0..2 {
        let before = elections(&cluster);
        let end = cluster.now() + 10 * MINUTE;
        while cluster.now() < end {
            let (slow, _) = leader(&mut cluster);
            others(slow).into_iter().for_each(|node| cluster.heal(node));
            slow_down(&mut cluster, &[slow], 300);
            latency(&mut cluster, slow, 10);
        }
        counts.push(elections(&cluster) - before);
    }
    assert!(
        (3..=21).contains(&counts[0]) && counts[1] <= 4,
        "{counts:?}"
    );
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_leader_with_a_stuck_state_machine_gives_way_before_it_blocks_for_long_in_ci() {
    let mut setup = Setup::default();
    setup.limits.uncommitted = 1 << 16;
    let mut cluster = settled(&setup, 1);
    let (first, term) = leader(&mut cluster);
    let client = others(first)[0];
    // Having lagged once does not disqualify a successor.
    for follower in others(first) {
        cluster.set_stalled(follower, Lane::Apply, true);
        write_for(&mut cluster, first, 5 * SECOND);
        cluster.heal(follower);
    }
    cluster.set_stalled(first, Lane::Apply, true);
    // A long query that delays nobody else is no reason.
    assert!(write_for(&mut cluster, client, 10 * SECOND) < NORMAL);
    assert_eq!(lease_term(&cluster, first), Some(term));
    cluster.heal(first);
    write_for(&mut cluster, client, SECOND);

    cluster.set_stalled(first, Lane::Apply, true);
    let slowest = (0..100)
        .map(|_| latency(&mut cluster, client, 1 << 12))
        .max();
    assert!(slowest < Some(6 * SECOND), "{slowest:?}");
    assert_ne!(cluster.leader(), Some(first));
}

/// Its backlog stays small, so the leader would otherwise remain, and only one of three voters
/// would apply commands.
#[test]
fn a_stuck_leader_that_is_cut_off_from_a_voter_is_replaced() {
    let mut cluster = settled(&Setup::default(), 1);
    // The successor gets the same fault.
    for _ in 0..2 {
        let (stuck, _) = leader(&mut cluster);
        let [bridge, cut_off] = others(stuck)[..] else {
            panic!("three voters");
        };
        cluster.set_stalled(stuck, Lane::Apply, true);
        cluster.set_cut(cut_off, stuck, true);
        write_for(&mut cluster, bridge, 10 * SECOND);
        assert_eq!(cluster.leader(), Some(bridge));
        assert!(latency(&mut cluster, cut_off, 10) < SECOND);
        cluster.heal(stuck);
        cluster.partition(&VOTERS);
        cluster.run_for(15 * SECOND).unwrap();
    }
}

/// The other follower still gets its handshakes, but could not make it apply commands either.
#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_voter_that_receives_nothing_moves_the_leadership_only_once_it_hears_a_follower_in_ci() {
    for wire in [false, true] {
        let mut setup = Setup::default();
        setup.wire = wire;
        let mut cluster = settled(&setup, 1);
        // The successor gets the same fault.
        for _ in 0..2 {
            let (stuck, term) = leader(&mut cluster);
            let [bridge, deaf] = others(stuck);
            cluster.set_stalled(stuck, Lane::Apply, true);
            cluster.set_cut(stuck, deaf, true);
            cluster.set_cut(bridge, deaf, true);
            write_for(&mut cluster, bridge, 12 * SECOND);
            assert_eq!(lease_term(&cluster, stuck), Some(term), "{wire}");
            cluster.set_cut(bridge, deaf, false);
            write_for(&mut cluster, bridge, 8 * SECOND);
            assert_eq!(cluster.leader(), Some(bridge), "{wire}");
            assert!(latency(&mut cluster, deaf, 10) < 5 * SECOND);
            cluster.heal(stuck);
            cluster.partition(&VOTERS);
            cluster.run_for(15 * SECOND).unwrap();
        }
    }
}

#[test]
fn a_leader_stays_if_a_majority_applies_or_no_successor_would_reach_one() {
    for is_down in [false, true] {
        let mut cluster = settled(&Setup::default(), 1);
        let (first, term) = leader(&mut cluster);
        let client = others(first)[0];
        let silent = others(first)[1];
        if is_down {
            cluster.set_stalled(first, Lane::Apply, true);
            cluster.crash(silent, Crash::Kill);
        } else {
            cluster.set_cut(silent, first, true);
        }
        write_for(&mut cluster, client, 15 * SECOND);
        assert_eq!(lease_term(&cluster, first), Some(term), "{is_down}");
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_throttled_cluster_keeps_its_leader_if_the_period_is_short_in_ci() {
    let mut cluster = settled(&Setup::default(), 1);
    let (first, term) = leader(&mut cluster);
    for node in VOTERS {
        cluster.throttle(node, Duration::from_millis(5), Duration::from_millis(100));
    }
    let slowest = write_for(&mut cluster, others(first)[0], MINUTE);
    assert!(slowest > NORMAL && slowest < SECOND, "{slowest:?}");
    assert_eq!(leader(&mut cluster), (first, term));
}
