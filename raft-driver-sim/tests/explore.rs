//! Exhaustive searches within small bounds, and tests of the explorer itself.
//!
//! `explore-counts.txt` records the number of states for each set of bounds, so any change in the
//! core's behaviour shows up as a changed count. Larger searches take minutes and gigabytes. Run
//! them with `cargo test --release -p raft-driver-sim-tests --test all explore:: -- --ignored
//! --nocapture`.

use std::collections::BTreeSet;
use std::sync::Mutex;

use raft_core::state::RoleKind;
use raft_core::{Event, LogIndex, NodeId};
use raft_driver_sim::explore::{
    self, Bounds, Network, Options, Report, Transition, Walk, explore, explore_with,
};

const COUNTS: &str = include_str!("../explore-counts.txt");

fn search(bounds: Bounds, options: Options) -> Report {
    let report = explore(bounds, options, &|_| {}).expect("the box can be searched");
    assert_eq!(report.violation, None, "{bounds}");
    assert!(report.exhausted, "{bounds}");
    report
}

fn line(bounds: Bounds, report: &Report) -> String {
    format!(
        "{bounds}: {} states, {} with all names, {} transitions, depth {}",
        report.states, report.expanded_states, report.transitions, report.depth
    )
}

/// Runs a search and compares its counts with the recorded ones.
fn compare(bounds: Bounds) {
    let options = Options {
        threads: std::thread::available_parallelism().map_or(1, usize::from),
        ..Options::default()
    };
    let counted = line(bounds, &search(bounds, options));
    compare_line(&format!("{bounds}: "), &counted);
}

/// Like `compare`, but without the liveness check, which needs more states if there is a log.
fn compare_safety(bounds: Bounds) {
    let options = Options {
        threads: std::thread::available_parallelism().map_or(1, usize::from),
        dead_ends: false,
        ..Options::default()
    };
    let counted = line(bounds, &search(bounds, options));
    compare_line(
        &format!("safety of {bounds}: "),
        &format!("safety of {counted}"),
    );
}

fn compare_line(name: &str, counted: &str) {
    println!("{counted}");
    let recorded = COUNTS.lines().find(|line| line.starts_with(name));
    assert_eq!(
        recorded,
        Some(counted),
        "if the core should behave differently, record the new count in explore-counts.txt"
    );
}

fn paused(bounds: Bounds) -> Bounds {
    Bounds {
        pauses: true,
        ..bounds
    }
}

fn two_rounds(bounds: Bounds) -> Bounds {
    Bounds {
        rounds: 2,
        ..bounds
    }
}

#[test]
fn plain_raft_has_no_violation() {
    for nodes in 1..=5 {
        compare(Bounds::plain(nodes, 1));
    }
    for terms in 2..=4 {
        compare(Bounds::plain(2, terms));
    }
    compare(Bounds::plain(3, 2));
    compare(paused(Bounds::plain(3, 1)));
}

#[test]
fn the_defaults_have_no_violation() {
    compare(Bounds::standard(1, 2));
    compare(Bounds::standard(2, 1));
    compare(Bounds::standard(2, 2));
    compare(two_rounds(Bounds::standard(2, 2)));
    compare(paused(Bounds::standard(2, 2)));
    compare(Bounds::standard(3, 1));
    compare(two_rounds(Bounds::standard(3, 1)));
}

#[test]
fn hints_break_no_lease() {
    let hints = |bounds| Bounds {
        hints: true,
        ..bounds
    };
    compare(hints(Bounds::standard(2, 1)));
    let walk = Walk {
        steps: 100_000,
        seed: 1,
        threads: 1,
        dead_ends: true,
    };
    let bounds = Bounds {
        rounds: 4,
        ..hints(Bounds::standard(3, 8))
    };
    assert_eq!(
        explore::walk(bounds, walk, &|_| {}).unwrap().violation,
        None
    );
}

fn log(bounds: Bounds, entries: u64) -> Bounds {
    Bounds {
        entries: Some(entries),
        ..bounds
    }
}

fn snapshots(bounds: Bounds) -> Bounds {
    Bounds {
        snapshots: true,
        ..bounds
    }
}

fn changed(bounds: Bounds, changes: u64) -> Bounds {
    Bounds { changes, ..bounds }
}

fn slow_log(bounds: Bounds) -> Bounds {
    Bounds {
        slow_log: true,
        ..bounds
    }
}

#[test]
fn a_replicated_log_has_no_violation() {
    compare(log(Bounds::plain(1, 2), 2));
    compare(log(Bounds::plain(2, 2), 1));
    compare(log(Bounds::plain(3, 1), 0));
    compare_safety(log(Bounds::plain(2, 2), 2));
    compare_safety(log(Bounds::plain(3, 1), 2));
    compare(log(Bounds::standard(2, 1), 1));
    compare(snapshots(log(Bounds::plain(3, 1), 0)));
    compare(changed(log(Bounds::plain(2, 2), 0), 1));
    compare(changed(log(Bounds::plain(2, 1), 1), 2));
    compare(slow_log(log(Bounds::plain(2, 2), 1)));
    compare(slow_log(changed(log(Bounds::plain(2, 1), 0), 2)));
}

fn no_crashes(bounds: Bounds) -> Bounds {
    Bounds {
        crashes: false,
        ..bounds
    }
}

/// Like `compare_safety`, with raised terms and learned commits.
fn compare_facts(bounds: Bounds) {
    compare_safety(Bounds {
        facts: true,
        ..bounds
    });
}

#[test]
fn raised_terms_and_learned_commits_cause_no_violation() {
    compare_facts(Bounds::standard(2, 2));
    compare_facts(log(Bounds::plain(2, 2), 1));
    compare_facts(log(Bounds::plain(2, 3), 0));
    compare_facts(slow_log(log(Bounds::plain(2, 2), 0)));
    compare_facts(snapshots(log(Bounds::plain(2, 2), 0)));
    compare_facts(changed(log(Bounds::plain(2, 2), 0), 1));
    compare_facts(no_crashes(log(Bounds::plain(3, 2), 0)));
}

#[test]
#[ignore = "searches millions of states: see the top of this file"]
fn raised_terms_and_learned_commits_cause_no_violation_in_larger_boxes() {
    compare_facts(log(Bounds::standard(2, 2), 0));
    compare_facts(log(Bounds::plain(3, 2), 0));
    compare_facts(no_crashes(log(Bounds::plain(3, 3), 0)));
}

#[test]
#[ignore = "searches millions of states: see the top of this file"]
fn a_replicated_log_has_no_violation_in_larger_boxes() {
    compare_safety(log(Bounds::plain(3, 2), 2));
    compare(log(Bounds::plain(3, 2), 2));
    compare(changed(log(Bounds::plain(3, 2), 0), 1));
    compare(log(Bounds::plain(2, 3), 2));
    compare(snapshots(log(Bounds::plain(2, 2), 2)));
    compare(slow_log(changed(log(Bounds::plain(3, 1), 0), 1)));
}

#[test]
#[ignore = "searches millions of states: see the top of this file"]
fn the_defaults_replicate_a_log_without_a_violation_in_larger_boxes() {
    compare(log(Bounds::standard(3, 1), 1));
    compare(changed(log(Bounds::standard(3, 1), 0), 1));
    compare(changed(log(Bounds::standard(2, 2), 0), 2));
    compare(slow_log(log(Bounds::standard(3, 1), 0)));
    compare_safety(changed(log(Bounds::standard(3, 1), 0), 2));
    compare_safety(changed(log(Bounds::standard(3, 1), 1), 1));
    compare_safety(changed(log(Bounds::standard(2, 2), 1), 2));
    compare_safety(snapshots(log(Bounds::standard(3, 1), 1)));
    compare_safety(log(Bounds::standard(3, 1), 2));
}

#[test]
#[ignore = "searches millions of states: see the top of this file"]
fn plain_raft_has_no_violation_in_larger_boxes() {
    compare(two_rounds(Bounds::plain(3, 2)));
    compare(Bounds::plain(6, 1));
    compare(Bounds::plain(2, 5));
    compare(Bounds::plain(3, 3));
    compare(Bounds::plain(4, 2));
}

#[test]
#[ignore = "searches millions of states: see the top of this file"]
fn the_defaults_have_no_violation_in_larger_boxes() {
    compare(Bounds::standard(2, 3));
    compare(two_rounds(Bounds::standard(2, 3)));
    compare(paused(Bounds::standard(3, 1)));
    compare(Bounds::standard(4, 1));
}

fn on(network: Network) -> Options {
    Options {
        threads: std::thread::available_parallelism().map_or(1, usize::from),
        network: Some(network),
        ..Options::default()
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_leader_is_found_with_broken_links_in_ci() {
    let three = search(Bounds::standard(3, 1), on(Network::Every));
    assert!(three.recoveries.len() > 1);
}

#[test]
#[ignore = "tries millions of recoveries: see the top of this file"]
fn a_leader_is_found_with_broken_links_in_larger_boxes() {
    search(two_rounds(Bounds::standard(3, 1)), on(Network::Every));
    search(paused(Bounds::standard(3, 1)), on(Network::OneWay));
    for network in [Network::TwoWay, Network::OneWay] {
        search(Bounds::standard(4, 1), on(network));
    }
}

#[test]
fn plain_raft_has_dead_ends_with_broken_links() {
    for network in [Network::TwoWay, Network::OneWay] {
        let report =
            explore(Bounds::plain(3, 1), on(network), &|_| {}).expect("the box is searched");
        let trace = report.violation.expect("plain Raft has a dead end there");
        assert!(
            trace.violation().starts_with("DeadEnd: "),
            "{}",
            trace.violation()
        );
        let replayed = trace.replay().expect("the trace is of this code");
        assert_eq!(replayed.violation.as_deref(), Some(trace.violation()));
    }
}

#[test]
fn a_network_without_an_electable_node_is_refused() {
    let refused = explore(Bounds::standard(2, 1), on(Network::TwoWay), &|_| {});
    let error = refused.expect_err("two nodes need each other").to_string();
    let expected = "network: no node can be elected in a two-way network of 2 nodes";
    assert!(error.starts_with(expected), "{error}");
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn threads_and_symmetry_change_no_count_in_ci() {
    let boxes = [
        Bounds::plain(4, 1),
        Bounds::plain(2, 3),
        Bounds::standard(2, 2),
        Bounds::standard(3, 1),
        log(Bounds::plain(3, 1), 0),
        log(Bounds::plain(2, 2), 1),
    ];
    for bounds in boxes {
        let all_names = Options {
            symmetry: false,
            ..Options::default()
        };
        let full = search(bounds, all_names);
        assert_eq!(full.states, full.expanded_states);
        let two_threads = Options {
            threads: 2,
            ..all_names
        };
        let other = search(bounds, two_threads);
        assert_eq!(line(bounds, &other), line(bounds, &full));
        let reduced = search(bounds, Options::default());
        let found = (reduced.expanded_states, reduced.depth);
        assert_eq!(found, (full.states, full.depth), "{bounds}");
        assert!(reduced.states < full.states);
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_search_that_forgets_no_message_finds_no_violation_in_ci() {
    let quiet = Bounds {
        crashes: false,
        transfers: false,
        ..Bounds::standard(2, 2)
    };
    let boxes = [
        Bounds::plain(3, 1),
        Bounds::plain(2, 3),
        Bounds::standard(2, 1),
        log(Bounds::plain(2, 1), 1),
        quiet,
    ];
    for bounds in boxes {
        let options = Options {
            threads: 2,
            forget: false,
            ..Options::default()
        };
        search(bounds, options);
    }
}

#[test]
fn a_search_that_stops_at_a_limit_is_not_exhausted() {
    let options = Options {
        max_states: Some(10),
        ..Options::default()
    };
    let report =
        explore(Bounds::standard(3, 2), options, &|_| {}).expect("the box can be searched");
    assert!(!report.exhausted && report.violation.is_none());
}

fn with_one_command() -> Bounds {
    Bounds {
        entries: Some(1),
        ..Bounds::plain(2, 1)
    }
}

#[test]
fn a_property_that_holds_sees_every_kind_of_message_and_changes_no_count() {
    for (bounds, kinds) in [(Bounds::standard(2, 2), 7), (with_one_command(), 6)] {
        let options = Options {
            forget: bounds.entries.is_none(),
            ..Options::default()
        };
        let messages = Mutex::new(BTreeSet::new());
        let report = explore_with(bounds, options, |step| {
            assert_eq!(step.cluster[step.node.0 as usize], step.after);
            assert!(step.after.current_term().0 <= bounds.terms);
            if let Event::Receive { message, .. } = step.event {
                messages.lock().unwrap().insert(*message);
            }
            Ok(())
        });
        assert_eq!(
            line(bounds, &report.unwrap()),
            line(bounds, &search(bounds, options))
        );
        let mut messages = Vec::from_iter(messages.into_inner().unwrap());
        messages.dedup_by_key(|message| message.kind());
        assert_eq!(messages.len(), kinds, "{messages:?}");
    }
}

#[test]
fn a_violated_property_gives_a_shortest_counterexample_that_ends_with_its_step() {
    type Violates = fn(&Transition<'_>) -> bool;
    let cases: [(Bounds, Violates, usize); 4] = [
        (
            Bounds::plain(3, 1),
            |transition| transition.after.role().kind() == RoleKind::Leader,
            3,
        ),
        (
            Bounds::plain(2, 1),
            |transition| transition.before == transition.after,
            2,
        ),
        (
            Bounds::plain(3, 2),
            |transition| {
                transition
                    .cluster
                    .iter()
                    .filter(|state| state.role().kind() == RoleKind::Leader)
                    .count()
                    > 1
            },
            6,
        ),
        (
            with_one_command(),
            |transition| {
                transition
                    .cluster
                    .iter()
                    .all(|state| state.commit() == LogIndex(2))
            },
            7,
        ),
    ];
    for (bounds, violates, steps) in cases {
        let report = explore_with(bounds, Options::default(), |step| {
            if violates(step) {
                Err(format!("{} {:?}", step.node, step.after.hard_state()))
            } else {
                Ok(())
            }
        });
        let trace = report.unwrap().violation.unwrap();
        assert_eq!(trace.replay().unwrap().lines.len(), steps, "{bounds}");
        let mut records = trace.record().unwrap().records.into_iter().rev();
        let last = records
            .find_map(|record| Some(format!("{} {:?}", record.node, record.state?.hard_state())));
        assert_eq!(last.as_deref(), Some(trace.violation()));
    }
}

#[test]
fn without_symmetry_a_property_may_name_a_node() {
    let options = Options {
        symmetry: false,
        ..Options::default()
    };
    for node in (0..3).map(NodeId) {
        let report = explore_with(Bounds::plain(3, 1), options, |step| {
            if step.after.leader() == Some(node) {
                Err("it leads".to_owned())
            } else {
                Ok(())
            }
        });
        assert_eq!(report.unwrap().violation.map(|trace| trace.len()), Some(3));
    }
}

#[test]
fn the_manual_shows_the_tested_property() {
    let chapter = include_str!("../../raft-driver-mio/docs/manual/verification.md");
    assert!(chapter.contains(include_str!("property.rs")));
}
