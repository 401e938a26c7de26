//! Disks that are too small to import or to export a database.

use super::*;

const SIZE: u64 = 60_000;

/// A cluster whose databases have [`SIZE`] bytes.
fn with_hint(size_hint: Option<u64>) -> Test {
    let places = initial_places();
    for place in &places {
        place.replace(Tables {
            rows: vec![INITIAL_ROW; SIZE as usize],
            ..Tables::default()
        });
        place.0.borrow_mut().size_hint = size_hint;
    }
    let mut test = Test::on(places, 1);
    test.insert(A, 1);
    test.hosts.run_for(SETTLE).unwrap();
    test
}

/// Replaces a follower by an empty node. `limit` leaves it this much space, which is at first too
/// little.
#[track_caller]
fn expect_admission_only_with_space(mut test: Test, limit: impl Fn(&Test, NodeId, u64)) {
    let [node, _] = others(test.hosts.leader().unwrap());
    test.hosts.wipe(node);
    limit(&test, node, SIZE * 8 / 5);
    test.restart_with(node, Tables::default());
    test.hosts.run_for(TIMEOUT).unwrap();
    assert_eq!(test.hosts.member(node).unwrap().member().identity(), None);
    limit(&test, node, 2 * SIZE + 3 * setup().limits.log);
    test.hosts.read(node, TIMEOUT).unwrap();
}

/// The last hint is that of a database that compresses its files.
#[test]
#[ignore = "slow: .ci/run runs it"]
fn an_intact_disk_is_not_removed_for_one_that_cannot_import_the_database_in_ci() {
    for hint in [Some(SIZE), None, Some(SIZE * 2 / 3)] {
        expect_admission_only_with_space(with_hint(hint), |test, node, bytes| {
            test.hosts.disk(node).set_capacity(bytes)
        });
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_free_space_that_the_database_of_a_replacement_reports_counts_too_in_ci() {
    expect_admission_only_with_space(with_hint(Some(SIZE)), |test, node, bytes| {
        test.place(node).0.borrow_mut().free_space = Some(bytes)
    });
}

fn warns_with(test: &mut Test, node: NodeId, capacity: u64) -> bool {
    test.hosts.disk(node).set_capacity(capacity);
    test.hosts.run_for(2 * SETTLE).unwrap();
    let status = test.status(node);
    assert!(status.has_room);
    let seen = &test.status(others(node)[1]).members[node.0 as usize];
    assert_eq!(seen.cannot_export, status.cannot_export.is_some());
    status
        .cannot_export
        .is_some_and(|reason| reason.contains("space"))
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_member_warns_while_an_export_would_not_fit_in_ci() {
    let mut test = with_hint(Some(SIZE));
    for node in VOTERS {
        assert!(!warns_with(&mut test, node, 2 * SIZE));
        assert!(warns_with(&mut test, node, SIZE));
        assert!(!warns_with(&mut test, node, 2 * SIZE));
    }
    assert_eq!(test.exports(), 0);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn without_a_hint_the_latest_export_tells_the_size_even_if_it_has_failed_in_ci() {
    for capacity in [2 * SIZE, SIZE] {
        let mut test = with_hint(None);
        let leader = test.hosts.leader().unwrap();
        let [follower, _] = others(leader);
        assert!(!warns_with(&mut test, leader, capacity));
        test.leave_behind(follower);
        test.hosts.run_for(SETTLE).unwrap();
        test.hosts.crash(follower, Crash::Kill);
        test.hosts.run_for(TIMEOUT).unwrap();
        assert!(warns_with(&mut test, leader, SIZE));
        assert!(!warns_with(&mut test, leader, 2 * SIZE));
    }
}

#[test]
fn an_export_is_repeated_soon_after_a_quota_is_raised() {
    let mut test = with_hint(None);
    let leader = test.hosts.leader().unwrap();
    let [follower, _] = others(leader);
    test.hosts.disk(leader).set_capacity(SIZE / 2);
    test.hosts.disk(leader).hide_capacity();
    test.leave_behind(follower);
    test.hosts.run_for(SETTLE).unwrap();
    assert!(test.exports() > 0 && test.status(follower).applied < test.status(leader).snapshot);
    test.hosts.disk(leader).set_capacity(3 * SIZE);
    test.hosts.read(follower, 2 * SETTLE).unwrap();
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn without_a_hint_the_space_that_commands_have_taken_tells_the_size_in_ci() {
    let mut test = Test::new(1);
    assert!(!warns_with(&mut test, A, SIZE));
    // These overwrite data, as far as the disk shows.
    test.insert(A, 20 * MANY);
    assert!(!warns_with(&mut test, A, SIZE));
    assert!(warns_with(&mut test, A, SIZE / 2));
    // Here only another process can have taken the space.
    let mut idle = Test::with_rows(1);
    assert!(!warns_with(&mut idle, A, SIZE));
    assert!(!warns_with(&mut idle, A, SIZE / 2));
}

/// Returns a follower whose database has run out of space with a full backlog.
fn with_blocked_follower(export_error: Option<ExportError>) -> (Test, NodeId) {
    let mut setup = setup();
    setup.limits.log = 1 << 20;
    setup.limits.backlog = 500;
    let mut test = Test::with_setup(&setup, initial_places(), 1);
    for place in &test.places {
        place.0.borrow_mut().export_error = export_error;
    }
    test.insert(A, 1);
    test.hosts.run_for(SETTLE).unwrap();
    let leader = test.hosts.leader().unwrap();
    let [follower, _] = others(leader);
    test.hosts.set_stalled(follower, Lane::Apply, true);
    test.insert(leader, MANY);
    test.hosts.run_for(SETTLE).unwrap();
    assert!(test.status(follower).last < test.status(leader).last);
    test.place(follower).0.borrow_mut().commit_error = Some(ErrorKind::StorageFull);
    test.hosts.set_stalled(follower, Lane::Apply, false);
    (test, follower)
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_follower_whose_database_is_full_receives_an_export_despite_its_backlog_in_ci() {
    let (mut test, follower) = with_blocked_follower(None);
    test.hosts.run_for(TIMEOUT).unwrap();
    test.expect_rows(follower, 1 + MANY);
}

#[test]
fn the_backlog_of_a_full_database_is_limited_even_if_a_deletion_needs_that_follower() {
    let (mut test, follower) = with_blocked_follower(Some(ExportError::Pin));
    let leader = test.hosts.leader().unwrap();
    let last = test.status(follower).last;
    let third = others(leader).into_iter().find(|other| *other != follower);
    test.hosts.crash(third.unwrap(), Crash::Kill);
    test.hosts.propose(leader, &POP).unwrap();
    test.hosts.run_for(TIMEOUT).unwrap();
    assert_eq!(test.status(follower).last, last);
    test.place(follower).0.borrow_mut().commit_error = None;
    test.hosts.run_for(TIMEOUT).unwrap();
    test.expect_rows(follower, MANY);
}

/// An overloaded leader stays ready because it makes progress. Retrying a batch that cannot commit
/// is no progress.
#[test]
fn a_leader_whose_database_stays_full_is_neither_ready_nor_overloaded() {
    let mut test = Test::with_rows(1);
    let leader = test.hosts.leader().unwrap();
    // With every database full, a transfer of the leadership cannot end the retries.
    for node in VOTERS {
        test.place(node).0.borrow_mut().commit_error = Some(ErrorKind::StorageFull);
    }
    test.hosts.propose(leader, &1).unwrap();
    test.hosts.run_for(3 * SETTLE).unwrap();
    for _ in 0..SETTLE.div_duration_f64(T) as u32 {
        // A driver with threads reports each command that a retry begins.
        let member = test.hosts.member_mut(leader).unwrap();
        member.handle(raft_replica::member::Input::Applying);
        test.hosts.run_for(T).unwrap();
        for (node, status) in VOTERS.map(|node| (node, test.status(node))) {
            let shown = (status.is_ready(node), status.overloaded_leader);
            assert_eq!(shown, (false, None), "{node:?}");
        }
    }
}

/// A cluster with this many initial rows, whose log can be larger than an export.
fn with_long_log(rows: usize, wire: bool) -> Test {
    let mut setup = setup();
    let places = initial_places();
    setup.limits.log = 32_000;
    setup.wire = wire;
    for place in &places {
        place.replace(Tables {
            rows: vec![INITIAL_ROW; rows],
            ..Tables::default()
        });
    }
    let mut test = Test::with_setup(&setup, places, 1);
    test.insert(A, 1);
    test.hosts.run_for(SETTLE).unwrap();
    test
}

/// Returns a follower whose disk has no byte free, as if its database had taken all.
fn with_follower_without_a_byte(has_backlog: bool, wire: bool) -> (Test, NodeId) {
    let mut test = with_long_log(5_000, wire);
    let leader = test.hosts.leader().unwrap();
    let [follower, _] = others(leader);
    test.compact(follower);
    test.insert(leader, 2 * MANY);
    test.hosts.run_for(SETTLE).unwrap();
    test.hosts.set_stalled(follower, Lane::Apply, has_backlog);
    test.insert(leader, 1);
    test.hosts.run_for(SETTLE).unwrap();
    test.hosts.disk(follower).fill(0);
    test.place(follower).0.borrow_mut().commit_error = Some(ErrorKind::StorageFull);
    test.hosts.set_stalled(follower, Lane::Apply, false);
    test.hosts.run_for(2 * SETTLE).unwrap();
    let disk = test.hosts.disk(follower);
    disk.end_faults();
    disk.set_capacity(disk.used());
    (test, follower)
}

#[track_caller]
fn expect_rows_of_leader(test: &mut Test, follower: NodeId) {
    test.hosts.run_for(TIMEOUT).unwrap();
    let leader = test.place(test.hosts.leader().unwrap()).get();
    assert_eq!(test.place(follower).get().rows, leader.rows);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_follower_deletes_its_log_for_an_export_if_its_database_has_left_no_space_in_ci() {
    for (has_backlog, has_quota) in [(false, false), (true, false), (false, true), (true, true)] {
        let (mut test, follower) = with_follower_without_a_byte(has_backlog, false);
        if has_quota {
            test.hosts.disk(follower).hide_capacity();
        }
        test.insert(test.hosts.leader().unwrap(), 1);
        expect_rows_of_leader(&mut test, follower);
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_follower_deletes_its_log_for_an_export_over_the_real_transport_too_in_ci() {
    let (mut test, follower) = with_follower_without_a_byte(true, true);
    test.insert(test.hosts.leader().unwrap(), 1);
    expect_rows_of_leader(&mut test, follower);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_follower_that_restarts_without_a_free_byte_still_compacts_its_log_in_ci() {
    let (mut test, follower) = with_follower_without_a_byte(false, false);
    test.leave_behind(follower);
    expect_rows_of_leader(&mut test, follower);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_follower_that_has_deleted_its_log_restarts_with_or_without_its_database_in_ci() {
    let log = |dir: &SimDir| dir.files("log/").iter().map(|file| file.1).sum::<u64>();
    for loses_database in [false, true] {
        let (mut test, follower) = with_follower_without_a_byte(true, false);
        let leader = test.hosts.leader().unwrap();
        let before = log(test.hosts.disk(follower));
        test.insert(leader, 1);
        let is_deleted = |cluster: &mut Cluster<'_, _>| log(cluster.disk(follower)) < before / 2;
        assert!(test.hosts.run_until(TIMEOUT, is_deleted).unwrap());
        test.hosts.set_stalled(follower, Lane::Transfer, true);
        test.cut_power(follower);
        if loses_database {
            test.place(follower).replace(Tables::default());
        }
        let rows = test.place(follower).get().rows;
        test.hosts.start(follower);
        test.hosts.set_stalled(follower, Lane::Transfer, true);
        test.hosts.run_for(SETTLE).unwrap();
        assert_eq!(test.place(follower).get().rows, rows);
        test.hosts.set_stalled(follower, Lane::Transfer, false);
        expect_rows_of_leader(&mut test, follower);
    }
}

#[test]
fn a_former_leader_deletes_its_uncommitted_entries_for_an_export() {
    // The spare files alone must not make enough space for the export.
    let mut test = with_long_log(4_000, false);
    let former = test.hosts.leader().unwrap();
    let pipeline = |test: &mut Test| {
        let tickets = Vec::from_iter((0..1_000).map(|_| test.hosts.propose(former, &7).unwrap()));
        test.hosts.run_for(SETTLE).unwrap();
        tickets
    };
    // A caller sends many commands at once only when it knows the size of their results.
    pipeline(&mut test);
    test.compact(former);
    test.hosts.partition(&[former]);
    // If it retried these commands, an export with their results would not fit at all.
    for ticket in pipeline(&mut test) {
        test.hosts
            .member_mut(former)
            .unwrap()
            .abandon(ticket)
            .unwrap_err();
    }
    test.hosts.disk(former).fill(0);
    test.insert(others(former)[0], 2 * MANY);
    test.hosts.run_for(2 * SETTLE).unwrap();
    others(former)
        .into_iter()
        .for_each(|other| test.compact(other));
    let disk = test.hosts.disk(former);
    disk.end_faults();
    disk.set_capacity(disk.used());
    test.hosts.partition(&[]);
    test.hosts.run_for(TIMEOUT).unwrap();
    assert!(test.place(former).get().rows.len() >= 5_000 + 2 * MANY);
}

#[test]
fn an_export_that_could_not_be_imported_is_deleted_when_a_later_one_arrives() {
    let mut test = with_hint(Some(SIZE));
    let leader = test.hosts.leader().unwrap();
    let [follower, _] = others(leader);
    test.place(follower).0.borrow_mut().import_error = Some(ErrorKind::StorageFull);
    test.hosts.disk(follower).set_capacity(3 * SIZE);
    test.leave_behind(follower);
    test.hosts.run_for(SETTLE).unwrap();
    let first = test.status(follower).snapshot;
    test.hosts.partition(&[follower]);
    test.insert(leader, 1);
    test.hosts.run_for(SETTLE).unwrap();
    test.compact(leader);
    test.hosts.run_for(SETTLE).unwrap();
    test.hosts.partition(&[]);
    test.hosts.run_for(2 * SETTLE).unwrap();
    assert!(test.status(follower).snapshot > first);
    assert_eq!(test.hosts.disk(follower).files("snapshots/").len(), 1);

    test.place(follower).0.borrow_mut().import_error = None;
    test.hosts.read(follower, TIMEOUT).unwrap();
}
