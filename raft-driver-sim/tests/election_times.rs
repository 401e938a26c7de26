//! Election times in the simulator agree with the computed distributions within three standard
//! deviations.
//!
//! Timeouts are uniform in [T, 2T). The first of n timeouts is T + T/(n+1) on average, and later
//! than T + x T with chance (1 - x)^n. The distance of the k-th to the first, as a share of T, has
//! the distribution Beta(k - 1, n - k + 2).

use std::time::Duration;

use raft_core::config::Protocol;
use raft_core::{Action, NodeId, Options, Report, Term, TransitionReason};
use raft_driver_sim::{Conditions, Observation, Observer, Settings, Time, World};

const T: Duration = Duration::from_millis(1_000);
const SEEDS: u64 = 2_000;

/// The end of each node's first timeout.
#[derive(Default)]
struct Timeouts(Vec<(NodeId, Time)>);

impl Observer for Timeouts {
    fn observe(&mut self, time: Time, node: NodeId, observation: Observation<'_>) {
        let ended = matches!(
            observation,
            Observation::Action(Action::Report(Report::Transition {
                reason: TransitionReason::ElectionTimeout,
                ..
            }))
        );
        if ended && self.0.iter().all(|(other, _)| *other != node) {
            self.0.push((node, time));
        }
    }
}

fn settings(nodes: usize, protocol: Protocol, delay: Duration) -> Settings {
    Settings {
        nodes,
        options: Options {
            heartbeat_interval: T / 10,
            election_timeout: T,
            protocol,
            ..Options::default()
        },
        ..Settings::default()
    }
    .with_conditions(Conditions::delay(delay..=delay))
}

/// The first timeouts of isolated nodes less their minimum, as shares of T, ascending.
fn timeouts(nodes: usize, protocol: Protocol, seed: u64) -> Vec<f64> {
    let settings = settings(nodes, protocol, Duration::ZERO);
    let mut world = World::observed(&settings, seed, Timeouts::default()).expect("valid settings");
    world.partition(&[]);
    world.run_for(2 * T).expect("no bug");
    let ended = world.into_observer().0;
    assert_eq!(ended.len(), nodes, "all timeouts end before 2T");
    // With the default protocol, a node in term 0 skips the first T.
    let least = match protocol {
        Protocol::Standard => Duration::ZERO,
        Protocol::Plain => T,
    };
    let beyond = |(_, time): &(NodeId, Time)| {
        let waited = time.since(Time::default());
        assert!(waited >= least, "{waited:?}");
        (waited - least).as_secs_f64() / T.as_secs_f64()
    };
    ended.iter().map(beyond).collect()
}

/// Checks that the count of an event in `of` trials is within three standard deviations.
fn assert_chance(count: usize, of: u64, chance: f64, what: &str) {
    let expected = chance * of as f64;
    let deviation = (of as f64 * chance * (1.0 - chance)).sqrt();
    let off = (count as f64 - expected).abs() / deviation;
    assert!(
        off <= 3.0,
        "{what}: {count} of {of}, not {expected:.1} +- {deviation:.1}"
    );
}

/// P(Beta(a, b) <= x) for whole a and b.
fn beta(a: i32, b: i32, x: f64) -> f64 {
    let n = a + b - 1;
    let choose = |k: i32| {
        (1..=k).fold(1.0, |product, i| {
            product * f64::from(n - k + i) / f64::from(i)
        })
    };
    (a..=n)
        .map(|k| choose(k) * x.powi(k) * (1.0 - x).powi(n - k))
        .sum()
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn timeouts_have_their_computed_distribution_in_ci() {
    for protocol in [Protocol::Standard, Protocol::Plain] {
        for nodes in [2, 3, 5, 7] {
            let all: Vec<Vec<f64>> = (1..=SEEDS)
                .map(|seed| timeouts(nodes, protocol, seed))
                .collect();
            let n = nodes as f64;
            let mean = all.iter().map(|one| one[0]).sum::<f64>() / SEEDS as f64;
            let variance = n / ((n + 1.0).powi(2) * (n + 2.0));
            let off = (mean - 1.0 / (n + 1.0)).abs() / (variance / SEEDS as f64).sqrt();
            assert!(off <= 3.0, "{protocol:?}, {nodes} nodes: {mean}");
            for x in [0.05, 0.2, 0.5] {
                let late = all.iter().filter(|one| one[0] > x).count();
                let chance = (1.0 - x).powi(nodes as i32);
                assert_chance(late, SEEDS, chance, &format!("{protocol:?}, {nodes}, {x}"));
            }
            for (k, x) in [(2, 0.05), (2, 0.2), (nodes, 0.6)] {
                let close = all.iter().filter(|one| one[k - 1] - one[0] <= x).count();
                let chance = beta(k as i32 - 1, (nodes - k) as i32 + 2, x);
                let what = format!("{protocol:?}, {nodes} nodes, number {k} within {x}");
                assert_chance(close, SEEDS, chance, &what);
            }
        }
    }
}

/// Every message takes d. The first candidate gets the votes of all nodes that time out more than d
/// after it. With a majority of m out of n, it loses if n - m + 1 others time out within d, that
/// is, if the (n - m + 2)th node to time out does.
#[test]
#[ignore = "slow: .ci/run runs it"]
fn split_votes_have_their_computed_frequency_in_ci() {
    for (nodes, delay) in [(2, 0.1), (3, 0.2), (4, 0.2), (5, 0.3), (7, 0.4)] {
        let split = (1..=SEEDS)
            .filter(|seed| {
                let settings = settings(nodes, Protocol::Plain, T.mul_f64(delay));
                let mut world = World::new(&settings, *seed).expect("valid settings");
                let led = |world: &World| world.leader().is_some();
                let until = Time::default() + 60 * T;
                assert!(world.run_until_or(until, led).expect("no bug"));
                world.leader().is_some_and(|(_, term)| term > Term(1))
            })
            .count();
        let k = (nodes - (nodes / 2 + 1) + 2) as i32;
        let chance = beta(k - 1, nodes as i32 - k + 2, delay);
        assert_chance(
            split,
            SEEDS,
            chance,
            &format!("{nodes} nodes, delay {delay} T"),
        );
    }
}
