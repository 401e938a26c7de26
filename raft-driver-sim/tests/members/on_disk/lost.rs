//! A database or a data directory that is lost together with other files.

use raft_driver_sim::cluster::Promise;
use raft_driver_sim::timeline::{Recorder, Timeline};
use raft_replica::files::Dir;

use super::*;
use crate::members::helpers::state_file_before_first_term;

/// The intact member has every entry of the other's checkpoint, but its crash has taken back the
/// knowledge that they are committed.
#[test]
fn a_member_that_fell_back_to_its_last_sync_offers_an_export() {
    for is_third_up in [false, true] {
        let mut test = Test::with_rows(3);
        let longest = test.hosts.leader().unwrap();
        let [intact, third] = others(longest);
        test.insert(intact, 5);
        test.cut_power(intact);
        test.compact(longest);
        test.compact(third);
        test.insert(longest, 1);
        let checkpoint = test.status(longest).snapshot;
        test.hosts.crash(third, Crash::Kill);
        test.restart_with(longest, Tables::default());
        if is_third_up {
            test.restart_with(third, Tables::default());
        }
        test.hosts.start(intact);
        let status = test.status(intact);
        assert!(status.commit < checkpoint && checkpoint <= status.last);
        test.expect_rows(intact, 9);
        test.expect_rows(longest, 9);
    }
}

#[test]
fn a_trace_shows_the_term_that_is_offered_with_an_export() {
    let places = initial_places();
    let mut recorder = Recorder::default();
    let open = |node: NodeId| OnDisk::new(places[node.0 as usize].open());
    let mut hosts = Cluster::new(&setup(), 1, open, Some(&mut recorder)).unwrap();
    hosts.compare_by(|replica| Ok(replica.state().fingerprint().unwrap().unwrap()));
    for _ in 0..MANY {
        hosts.call(A, &7, TIMEOUT).unwrap().unwrap();
    }
    hosts.run_for(SETTLE).unwrap();
    hosts.crash(B, Crash::Kill);
    places[1].replace(Tables::default());
    hosts.start(B);
    hosts.read(B, TIMEOUT).unwrap();
    let end = hosts.now();
    drop(hosts);
    let moments = Timeline::new(&recorder.finish(setup().header(1), end)).moments;
    let mut of_b = moments.iter().filter(|moment| moment.node == B);
    assert!(of_b.any(|moment| moment.what.starts_with("is asked to raise its term")));
}

/// Only the database shows that this disk has had entries.
#[test]
fn no_other_cluster_replaces_a_database_whose_state_file_is_from_before_its_first_term() {
    let mut test = Test::new(1);
    test.hosts.waive(Promise::OneLeader);
    test.hosts.waive(Promise::EqualStates);
    let early = state_file_before_first_term(&mut test.hosts, C);
    test.insert(C, 3);
    test.hosts.run_for(SETTLE).unwrap();
    let own = test.place(C).get();
    let [_, _, disk] = VOTERS.map(|voter| test.hosts.wipe(voter));
    for (node, place) in VOTERS.into_iter().zip(initial_places()) {
        test.restart_with(node, place.get());
    }
    test.insert(A, 1);
    disk.create("state").unwrap().write_at(0, &early).unwrap();
    disk.create("disk").unwrap();
    disk.remove("log-end").unwrap();
    assert_eq!(disk.files("snapshots/"), []);
    test.hosts.swap_disk(C, disk);
    test.restart_with(C, own.clone());
    test.hosts.run_for(TIMEOUT).unwrap();
    assert_eq!(test.place(C).get().rows, own.rows);
    let waits_for = test.status(C).waits_for.unwrap();
    assert!(waits_for.contains("separately bootstrapped"), "{waits_for}");
}
