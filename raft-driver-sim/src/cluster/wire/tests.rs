//! Replication on the links of real networks, with the default timing and limits.

use core::time::Duration;

use raft_core::NodeId;

use crate::cluster::setup::{Carriers, Uplinks};
use crate::cluster::transport::Restart;
use crate::cluster::{Cluster, Crash, Ledger, Setup, Write};
use crate::settings::Conditions;

const SECOND: Duration = Duration::from_secs(1);
const WITHIN: Duration = Duration::from_secs(60);
/// In bytes per second.
const MBIT: u64 = 125_000;
const VALUE: usize = 100_000;

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn setup(members: usize, round_trip: u64, mbit: u64) -> Setup {
    Setup {
        founders: members,
        spares: 0,
        network: Conditions::delay(ms(round_trip) / 2..=ms(round_trip) / 2),
        uplinks: Uplinks::Shared(mbit * MBIT),
        ..Setup::default().on_wire(0)
    }
}

/// A cluster, and a leader that must keep its lease.
struct Led {
    cluster: Cluster<'static, Ledger>,
    leader: NodeId,
}

impl Led {
    fn new(setup: &Setup) -> Led {
        let mut cluster = Ledger::cluster(setup, 1).unwrap();
        cluster.run_for(5 * SECOND).unwrap();
        let leader = cluster.elect(WITHIN).unwrap();
        Led { cluster, leader }
    }

    fn followers(&self) -> Vec<NodeId> {
        let nodes = self.cluster.node_ids();
        nodes.filter(|id| *id != self.leader).collect()
    }

    fn applied(&self, node: NodeId) -> u64 {
        self.cluster.member(node).unwrap().machine().applied().0
    }

    fn has_caught_up(&self, node: NodeId) -> bool {
        self.applied(node) >= self.applied(self.leader)
    }

    fn pass(&mut self, time: Duration) {
        let lapses = self
            .cluster
            .run_until(time, |cluster| !cluster.has_lease(self.leader));
        assert_eq!(lapses, Ok(false), "at {}", self.cluster.now());
    }

    /// Proposes this many values at once, and returns how long it takes to commit them.
    fn write(&mut self, count: usize, bytes: usize) -> Duration {
        let began = self.cluster.now();
        for _ in 0..count {
            self.cluster
                .propose(self.leader, &Write::pad(bytes))
                .unwrap();
        }
        for _ in 0..count {
            while self.cluster.next_answer(self.leader).is_none() {
                assert!(self.cluster.now() < began + WITHIN);
                self.pass(ms(1));
            }
        }
        self.cluster.now().since(began)
    }

    /// Cuts a follower off until the link has broken and it lags by this many values.
    fn leave_behind(&mut self, count: usize) -> NodeId {
        let follower = self.followers()[0];
        self.cluster.partition(&[follower]);
        self.write(count, VALUE);
        self.pass(3 * SECOND);
        follower
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn seven_absent_hosts_of_fifteen_cost_no_lease_in_ci() {
    let mut led = Led::new(&Setup {
        send_buffer: Some(212_992),
        ..setup(15, 1, 1_000)
    });
    for follower in &led.followers()[..7] {
        led.cluster.crash(*follower, Crash::PowerCut);
    }
    for _ in 0..30 {
        assert!(led.write(1, 100) < ms(50));
        led.pass(SECOND);
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn followers_that_share_a_thin_uplink_fill_it_and_cost_no_lease_in_ci() {
    for (members, round_trip, mbit) in [(3, 20, 10), (7, 20, 10), (5, 150, 4), (3, 2, 2)] {
        let mut led = Led::new(&setup(members, round_trip, mbit));
        // Ten seconds of traffic.
        let count = (10 * mbit * MBIT) as usize / (members - 1) / VALUE;
        let took = led.write(count, VALUE);
        assert!(
            took < 14 * SECOND,
            "{members}, {round_trip}, {mbit}: {took:?}"
        );
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn windows_that_have_each_filled_the_uplink_cost_no_lease_together_in_ci() {
    let mut led = Led::new(&setup(7, 100, 20));
    for follower in led.followers() {
        led.cluster.crash(follower, Crash::Kill);
        led.write(1, 15 * VALUE);
        led.pass(2 * SECOND);
        led.cluster.start(follower);
        while !led.has_caught_up(follower) {
            led.pass(ms(100));
        }
    }
    led.write(1, 10 * VALUE);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn bursts_cost_no_lease_although_the_followers_finish_in_turn_in_ci() {
    for (members, round_trip, mbit) in [(5, 150, 8), (3, 170, 4)] {
        let mut led = Led::new(&setup(members, round_trip, mbit));
        for _ in 0..8 {
            led.write(1, 375_000);
            led.pass(ms(700));
        }
    }
}

#[test]
fn on_a_fast_link_a_write_after_a_pause_waits_for_no_acknowledgement() {
    let mut led = Led::new(&Setup {
        uplinks: Uplinks::Separate,
        bandwidth: 1_000 * MBIT,
        ..setup(3, 2, 0)
    });
    for _ in 0..5 {
        led.write(1, VALUE / 2);
    }
    led.pass(20 * SECOND);
    let large = led.write(1, VALUE / 2);
    let small = led.write(1, 10);
    assert!(large < small + ms(5), "{large:?}, {small:?}");
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn reordering_does_not_slow_writes_down_in_ci() {
    for round_trip in [4, 100] {
        let took = [false, true].map(|reorders| {
            let delay = ms(round_trip) / 2;
            let mut led = Led::new(&Setup {
                network: Conditions::delay(delay..=delay + ms(2)),
                reorders,
                ..setup(3, round_trip, 50)
            });
            led.write(60, VALUE)
        });
        assert!(took[1] < took[0] * 5 / 4, "{round_trip}: {took:?}");
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_longer_route_does_not_starve_the_streams_in_ci() {
    let mut led = Led::new(&setup(3, 10, 10));
    led.write(5, VALUE);
    let longer = Conditions::delay(ms(75)..=ms(75));
    led.cluster.set_conditions(longer, longer);
    // That is 6.4 s of traffic.
    let took = led.write(40, VALUE);
    assert!(took < 11 * SECOND, "{took:?}");
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_backlog_is_sent_once_and_delays_small_writes_little_in_ci() {
    let mut led = Led::new(&setup(3, 20, 10));
    let follower = led.leave_behind(40);
    let before = led.cluster.counts(led.leader).bytes;
    led.cluster.partition(&[]);
    let mut times = Vec::new();
    while !led.has_caught_up(follower) {
        times.push(led.write(1, 10));
        led.pass(ms(100));
    }
    led.pass(2 * SECOND);
    let sent = led.cluster.counts(led.leader).bytes - before;
    assert!(sent < 42 * VALUE as u64, "{sent}");
    times.sort();
    assert!(times[times.len() / 2] < ms(20 + 50), "{times:?}");
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_follower_catches_up_over_a_link_that_flaps_in_ci() {
    let mut led = Led::new(&setup(3, 50, 10));
    // Each period carries 25 values.
    let follower = led.leave_behind(50);
    for _ in 0..5 {
        led.cluster.partition(&[]);
        led.pass(2 * SECOND);
        led.cluster.partition(&[follower]);
        led.pass(3 * SECOND);
    }
    assert!(led.has_caught_up(follower), "{}", led.applied(follower));
}

fn over_tcp(setup: Setup) -> Setup {
    let carriers = Carriers::Tcp;
    Setup { carriers, ..setup }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn over_tcp_alone_followers_fill_a_thin_uplink_and_cost_no_lease_in_ci() {
    for (members, round_trip, mbit) in [(3, 20, 10), (5, 150, 4), (3, 2, 2)] {
        let mut led = Led::new(&over_tcp(setup(members, round_trip, mbit)));
        let count = (10 * mbit * MBIT) as usize / (members - 1) / VALUE;
        let took = led.write(count, VALUE);
        assert!(took < 14 * SECOND, "{members}, {mbit}: {took:?}");
    }
}

/// The kernel would repeat its last segment only after seconds.
#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_stalled_connection_is_replaced_soon_after_its_link_returns_in_ci() {
    for outage in [5, 9, 17].map(|seconds| seconds * SECOND) {
        let mut led = Led::new(&over_tcp(setup(3, 20, 100)));
        let follower = led.leave_behind(1);
        led.pass(outage);
        led.cluster.partition(&[]);
        led.pass(2 * SECOND);
        assert!(led.has_caught_up(follower), "{outage:?}");
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn resets_of_all_connections_cost_no_lease_in_ci() {
    let mut led = Led::new(&over_tcp(setup(3, 20, 100)));
    for _ in 0..10 {
        for follower in led.followers() {
            led.cluster.disconnect(led.leader, follower);
        }
        led.write(1, VALUE);
        led.pass(ms(200));
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn proxies_that_are_down_for_a_quarter_of_the_lease_cost_no_lease_in_ci() {
    for (timeout, heartbeat, lease, round_trip) in [
        (500, 50, 400, 40),
        (500, 125, 400, 30),
        (4_000, 200, 3_200, 2),
        (4_000, 100, 400, 2),
    ] {
        let mut setup = over_tcp(setup(3, round_trip, 100));
        setup.options.election_timeout = ms(timeout);
        setup.options.heartbeat_interval = ms(heartbeat);
        setup.options.lease = Some(ms(lease));
        let mut led = Led::new(&setup);
        for how in [Restart::Refuses, Restart::AcceptsAndCloses] {
            led.cluster.run_for(10 * ms(timeout)).unwrap();
            // The outages begin at all phases of the heartbeats, and hit all sets of nodes.
            for nodes in 0..40 {
                for node in (0..3).filter(|node| nodes >> node & 1 == 1) {
                    led.cluster.restart_proxy(NodeId(node), how, ms(lease) / 4);
                }
                led.pass(ms(timeout) + ms(heartbeat) / 13);
            }
            led.write(1, VALUE);
            led.cluster.crash(led.leader, Crash::Kill);
            led.cluster.start(led.leader);
            led.leader = led.cluster.elect(WITHIN).unwrap();
        }
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_second_host_costs_no_lease_and_takes_over_after_a_soft_reload_of_the_proxy_in_ci() {
    for replaces_leader in [false, true] {
        let mut led = Led::new(&Setup {
            heals: true,
            twins: 1,
            ..over_tcp(setup(3, 150, 100))
        });
        led.write(1, 10);
        let old = if replaces_leader {
            led.leader
        } else {
            led.followers()[0]
        };
        let new = NodeId(3);
        led.cluster.make_twin(new, old);
        led.cluster.start(new);
        led.pass(20 * SECOND);
        assert_eq!(led.applied(new), 0);

        led.cluster
            .restart_proxy(old, Restart::KeepsConnections, Duration::ZERO);
        let routes = (0..3).map(|sender| ((NodeId(sender), old), new));
        led.cluster.wires.names.routes.extend(routes);
        led.cluster.run_for(30 * SECOND).unwrap();
        let log = led
            .cluster
            .member(new)
            .unwrap()
            .member()
            .stats()
            .log
            .unwrap();
        assert!(log.is_ready(old), "{:?}", log.waits_for);
    }
}
