//! Long round trips, with the default timeouts: a leader behind a slow link, and clusters whose
//! links are all slow.

use std::time::Duration;

use raft_core::NodeId;
use raft_driver_sim::cluster::{Crash, Ledger, Setup, Write};
use raft_replica::member::{Admin, Lane, Settings};

use super::helpers::{
    Nodes, T, TIMEOUT, VOTERS, bootstrap, bootstrap_with, lead, leader, lease_term, others,
    run_until, stats, write,
};

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);
/// The time within which the table of degraded conditions promises another leader.
const REPLACEMENT: Duration = Duration::from_secs(10);
const FIRST: NodeId = VOTERS[0];

/// A cluster that `FIRST` leads.
fn led_by_first(configure: impl Fn(&mut Settings)) -> Nodes {
    let mut cluster = bootstrap_with(configure);
    lead(&mut cluster, FIRST);
    cluster
}

fn set_round_trip(cluster: &mut Nodes, nodes: &[NodeId], millis: u64) {
    for &node in nodes {
        cluster.set_link_delay(node, Duration::from_millis(millis) / 2);
    }
}

#[track_caller]
fn expect_no_election(cluster: &mut Nodes, time: Duration) {
    let before = cluster.leaders().len();
    cluster.run_for(time).unwrap();
    assert_eq!(cluster.leaders().len(), before);
}

/// Returns a successor that has kept its lease for a minute.
#[track_caller]
fn expect_successor(cluster: &mut Nodes, slow: NodeId) -> NodeId {
    cluster.run_for(REPLACEMENT).unwrap();
    let (successor, term) = leader(cluster);
    assert_ne!(successor, slow);
    let has_gap = |cluster: &mut Nodes| lease_term(cluster, successor) != Some(term);
    assert!(!cluster.run_until(MINUTE, has_gap).unwrap());
    successor
}

fn needed_timeouts(cluster: &Nodes) -> [Option<Duration>; 3] {
    VOTERS.map(|id| stats(cluster, id).needed_election_timeout)
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_leader_behind_a_slow_link_is_replaced_in_ci() {
    for millis in [200, 390, 700] {
        let mut cluster = led_by_first(|_| {});
        set_round_trip(&mut cluster, &[FIRST], millis);
        let successor = expect_successor(&mut cluster, FIRST);
        let began = cluster.now();
        write(&mut cluster, successor);
        assert!(cluster.now().since(began) < T / 10, "{millis} ms");
        assert_eq!(needed_timeouts(&cluster), [None; 3]);
    }
}

#[test]
#[cfg(feature = "wire")]
#[ignore = "slow: .ci/run runs it"]
fn the_real_transport_carries_the_probes_in_ci() {
    let mut setup = Setup::default();
    setup.wire = true;
    let mut cluster = bootstrap(&setup);
    lead(&mut cluster, FIRST);
    set_round_trip(&mut cluster, &[FIRST], 390);
    expect_successor(&mut cluster, FIRST);
}

#[test]
#[cfg(feature = "wire")]
fn streams_connect_over_any_round_trip_that_the_timeout_suits() {
    let mut setup = Setup::default();
    setup.wire = true;
    setup.options.election_timeout = 8 * SECOND;
    setup.options.heartbeat_interval = SECOND;
    let mut cluster = Ledger::cluster(&setup, 1).unwrap();
    set_round_trip(&mut cluster, &VOTERS, 2_500);
    let result = cluster.call(FIRST, &Write::pad(10), 3 * MINUTE);
    assert!(result.unwrap().is_ok());
}

/// The entry is lost once, so it takes more than two round trips.
#[test]
#[cfg(feature = "wire")]
#[ignore = "slow: .ci/run runs it"]
fn links_that_have_just_become_slow_are_not_taken_for_a_stall_in_ci() {
    let mut setup = Setup::default();
    setup.wire = true;
    let mut cluster = bootstrap(&setup);
    lead(&mut cluster, FIRST);
    set_round_trip(&mut cluster, &VOTERS, 450);
    expect_no_election(&mut cluster, 3 * T);
    cluster.propose(FIRST, &Write::pad(10)).unwrap();
    for is_cut in [true, false] {
        for follower in others(FIRST) {
            cluster.set_cut(FIRST, follower, is_cut);
        }
        expect_no_election(&mut cluster, T / 25);
    }
    expect_no_election(&mut cluster, REPLACEMENT);
}

/// The successor's acknowledgement of the last entry takes longer than an election timeout.
#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_busy_leader_waits_for_its_distant_successor_in_ci() {
    for millis in [600, 700, 800] {
        let mut cluster = led_by_first(|_| {});
        set_round_trip(&mut cluster, &[FIRST], millis);
        for node in VOTERS.into_iter().cycle().take(200) {
            cluster.propose(node, &Write::pad(10)).unwrap();
            cluster.run_for(REPLACEMENT / 200).unwrap();
        }
        assert_ne!(cluster.leader(), Some(FIRST), "{millis} ms");
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_successor_is_close_to_a_majority_and_willing_in_ci() {
    let mut setup = Setup::default();
    setup.founders = 5;
    let mut cluster = Ledger::cluster(&setup, 1).unwrap();
    lead(&mut cluster, FIRST);
    set_round_trip(&mut cluster, &[FIRST, NodeId(1)], 390);
    for paused in [2, 4] {
        cluster.admin(NodeId(paused), Admin::SetPaused(true));
    }
    assert_eq!(expect_successor(&mut cluster, FIRST), NodeId(3));
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_leader_without_a_lease_needs_no_far_closer_successor_in_ci() {
    for others in [150, 240, 300] {
        let mut cluster = led_by_first(|_| {});
        set_round_trip(&mut cluster, &VOTERS, others);
        set_round_trip(&mut cluster, &[FIRST], 390);
        expect_successor(&mut cluster, FIRST);
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_successor_is_the_most_preferred_of_the_close_voters_in_ci() {
    let mut cluster = led_by_first(|settings| settings.prefer = vec![FIRST, VOTERS[2], VOTERS[1]]);
    set_round_trip(&mut cluster, &[VOTERS[2]], 20);
    set_round_trip(&mut cluster, &[FIRST], 390);
    assert_eq!(expect_successor(&mut cluster, FIRST), VOTERS[2]);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_leader_with_a_thin_link_waits_until_its_successor_has_the_backlog_in_ci() {
    let mut cluster = led_by_first(|_| {});
    set_round_trip(&mut cluster, &[FIRST], 400);
    cluster.set_bandwidth(FIRST, 250_000);
    let end = cluster.now() + REPLACEMENT + 4 * SECOND;
    let mut pending = 0;
    while cluster.now() < end {
        while pending < 8 {
            cluster.propose(FIRST, &Write::pad(100_000)).unwrap();
            pending += 1;
        }
        cluster.run_for(T / 10).unwrap();
        while cluster.next_answer(FIRST).is_some() {
            pending -= 1;
        }
    }
    assert_ne!(cluster.leader(), Some(FIRST));
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_leader_stays_unless_a_transfer_helps_much_in_ci() {
    for (all, own) in [(0, 80), (60, 250), (200, 200), (390, 390)] {
        let mut cluster = led_by_first(|_| {});
        set_round_trip(&mut cluster, &VOTERS, all);
        set_round_trip(&mut cluster, &[FIRST], own);
        expect_no_election(&mut cluster, MINUTE);
    }
    // Every majority needs the slow link.
    let mut cluster = led_by_first(|_| {});
    set_round_trip(&mut cluster, &[FIRST], 390);
    cluster.crash(VOTERS[2], Crash::Kill);
    expect_no_election(&mut cluster, MINUTE);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_queue_that_drains_now_and_then_is_not_a_slow_link_in_ci() {
    for (slow, fast) in [(2 * SECOND, T / 5), (4 * SECOND, SECOND)] {
        let mut cluster = led_by_first(|_| {});
        for _ in 0..10 {
            set_round_trip(&mut cluster, &[FIRST], 250);
            expect_no_election(&mut cluster, slow);
            set_round_trip(&mut cluster, &[FIRST], 0);
            expect_no_election(&mut cluster, fast);
        }
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_leader_that_is_told_to_stay_reports_its_link_in_ci() {
    let mut cluster = led_by_first(|settings| settings.keep_slow_leader = true);
    set_round_trip(&mut cluster, &[FIRST], 390);
    expect_no_election(&mut cluster, MINUTE);
    assert!(needed_timeouts(&cluster).iter().all(Option::is_some));
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_preferred_leader_stays_while_its_lease_works_in_ci() {
    let mut cluster = led_by_first(|settings| settings.prefer = vec![FIRST]);
    set_round_trip(&mut cluster, &[FIRST], 300);
    expect_no_election(&mut cluster, MINUTE);
    set_round_trip(&mut cluster, &[FIRST], 390);
    expect_successor(&mut cluster, FIRST);

    // The list does not protect a leader from the voters before it.
    let mut cluster = led_by_first(|settings| settings.prefer = vec![VOTERS[2], FIRST, VOTERS[1]]);
    set_round_trip(&mut cluster, &[FIRST], 300);
    assert_eq!(expect_successor(&mut cluster, FIRST), VOTERS[2]);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_preferred_voter_gets_the_leadership_back_when_its_link_has_recovered_in_ci() {
    let mut cluster = led_by_first(|settings| settings.take_back = vec![FIRST]);
    for recovered in [0, 200] {
        set_round_trip(&mut cluster, &[FIRST], 390);
        expect_successor(&mut cluster, FIRST);
        set_round_trip(&mut cluster, &[FIRST], 330);
        expect_no_election(&mut cluster, MINUTE);
        set_round_trip(&mut cluster, &[FIRST], recovered);
        run_until(&mut cluster, |cluster| lease_term(cluster, FIRST).is_some());
        expect_no_election(&mut cluster, MINUTE);
    }
}

/// For example, the child process of `raft exec` fills the uplink of whichever node leads.
#[test]
#[ignore = "slow: .ci/run runs it"]
fn transfers_become_rare_if_the_slow_link_follows_the_leadership_in_ci() {
    let mut cluster = led_by_first(|_| {});
    let counts = [(); 2].map(|()| {
        let before = cluster.leaders().len();
        for _ in 0..600 {
            if let Some(slow) = cluster.leader() {
                set_round_trip(&mut cluster, &others(slow), 0);
                set_round_trip(&mut cluster, &[slow], 200);
            }
            cluster.run_for(SECOND).unwrap();
        }
        cluster.leaders().len() - before
    });
    assert!(counts[0] > 6 && counts[1] <= 4, "{counts:?}");
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_status_names_a_timeout_that_works_in_ci() {
    // The longest round trip leaves no leader in office.
    for millis in [390, 700, 1_200] {
        let mut cluster = led_by_first(|_| {});
        set_round_trip(&mut cluster, &VOTERS, millis);
        cluster.run_for(TIMEOUT).unwrap();
        let needed = needed_timeouts(&cluster).map(|needed| needed.expect("a timeout"));
        set_round_trip(&mut cluster, &VOTERS, 0);
        cluster.run_for(REPLACEMENT).unwrap();
        assert_eq!(needed_timeouts(&cluster), [None; 3]);

        let mut setup = Setup::default();
        setup.options.election_timeout = needed[0];
        let mut cluster = bootstrap(&setup);
        let (node, term) = leader(&mut cluster);
        set_round_trip(&mut cluster, &VOTERS, millis);
        let has_gap = |cluster: &mut Nodes| lease_term(cluster, node) != Some(term);
        assert!(!cluster.run_until(MINUTE, has_gap).unwrap(), "{millis} ms");
        assert_eq!(needed_timeouts(&cluster), [None; 3]);
    }
}

#[test]
fn round_trips_longer_than_a_heartbeat_are_measured() {
    let mut cluster = led_by_first(|_| {});
    set_round_trip(&mut cluster, &VOTERS, 120);
    cluster.run_for(SECOND).unwrap();
    let member = cluster.member(FIRST).unwrap().member();
    let last = member.contact(VOTERS[1]).unwrap().round_trips.last;
    assert!((0.12..0.14).contains(&last), "{last}");
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn followers_probe_rarely_and_only_peers_that_respond_in_ci() {
    let requests_in_a_minute = |millis, down: &[NodeId]| {
        let mut setup = Setup::default();
        setup.founders = 5;
        let mut cluster = Ledger::cluster(&setup, 1).unwrap();
        lead(&mut cluster, FIRST);
        set_round_trip(&mut cluster, &[0, 1, 2, 3, 4].map(NodeId), millis);
        down.iter().for_each(|id| cluster.crash(*id, Crash::Kill));
        cluster.run_for(REPLACEMENT).unwrap();
        let before = cluster.counts(NodeId(1)).requests;
        cluster.run_for(MINUTE).unwrap();
        cluster.counts(NodeId(1)).requests - before
    };
    // Each second, one request and one response for each running peer. On fast links, the followers
    // do that half as often.
    for (down, peers) in [(&[][..], 4), (&[NodeId(3), NodeId(4)], 2)] {
        let probes = requests_in_a_minute(150, down) - requests_in_a_minute(0, down);
        assert!(
            probes.abs_diff(2 * 60 * peers - 60 * (peers - 1)) <= 20,
            "{probes} with {peers}"
        );
    }
}

/// Without a lease, a read waits for a round of heartbeats. A read that begins meanwhile must also
/// see what is committed meanwhile.
#[test]
fn a_read_on_a_follower_does_not_share_the_confirmation_of_an_earlier_one() {
    let mut setup = Setup::default();
    setup.founders = 5;
    let mut cluster = bootstrap(&setup);
    cluster.run_for(10 * T).unwrap();
    let (leader, _) = leader(&mut cluster);
    let [near, distant @ ..] = [1, 2, 3, 4].map(|offset| NodeId((leader.0 + offset) % 5));
    for node in distant {
        cluster.set_link_delay(node, T * 45 / 100);
    }
    cluster.run_for(2 * T).unwrap();
    assert_eq!(lease_term(&cluster, leader), None);
    cluster.set_stalled(near, Lane::Apply, true);
    let ticket = cluster.propose(leader, &Write::put(0, 10)).unwrap();
    cluster.run_for(T * 8 / 10).unwrap();
    let earlier = cluster.begin_read(near).unwrap();
    cluster.run_for(T / 20).unwrap();
    // A follower that knew of the commit would reject the earlier index by itself.
    cluster.set_cut(leader, near, true);
    run_until(&mut cluster, |cluster| {
        cluster
            .next_answer(leader)
            .is_some_and(|answer| answer.0 == ticket)
    });
    let later = cluster.begin_read(near).unwrap();
    cluster.set_cut(leader, near, false);
    // This makes the follower ask again at once.
    cluster.disconnect(near, leader);
    cluster.run_for(4 * T).unwrap();
    assert!(cluster.member(near).unwrap().read(later).is_none());
    cluster.set_stalled(near, Lane::Apply, false);
    run_until(&mut cluster, |cluster| {
        cluster.member(near).unwrap().read(later).is_some()
    });
    assert!(cluster.member(near).unwrap().read(earlier).is_some());
}
