//! Exports that hang or fail.

use super::*;
use crate::members::helpers::{each_follower, lead};

/// Longer than an export may be silent, and than the first leadership transfer takes after that.
const STALL: Duration = Duration::from_secs(25);

/// Returns the leader, and the follower that waits for its export.
fn with_hanging_export(test: &mut Test) -> (NodeId, NodeId) {
    let leader = test.hosts.leader().unwrap();
    let [follower, _] = others(leader);
    test.leave_behind(follower);
    test.hosts.set_stalled(leader, Lane::Image, true);
    test.hosts.run_for(4 * T).unwrap();
    assert_eq!(test.exports(), 1);
    (leader, follower)
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn checkpoints_continue_beside_an_export_that_hangs_in_ci() {
    let mut test = Test::with_rows(3);
    let (leader, _) = with_hanging_export(&mut test);
    test.compact(leader);
    test.insert(leader, 20 * MANY);
    test.hosts.run_for(SETTLE).unwrap();
    assert!(test.status(leader).bytes < 6 * setup().limits.log);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn an_export_that_hangs_keeps_no_entries_in_the_log_in_ci() {
    let mut test = Test::with_rows(3);
    let (leader, _) = with_hanging_export(&mut test);
    let index = test.status(leader).snapshot;
    test.hosts.run_for(STALL).unwrap();
    test.insert(leader, MANY);
    test.hosts.run_for(SETTLE).unwrap();
    let state = test.hosts.member(leader).unwrap().member().state();
    assert!(state.log().unwrap().base().index > index);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn an_export_that_hangs_is_reported_and_another_member_serves_the_follower_in_ci() {
    let mut test = Test::with_rows(3);
    let (leader, follower) = with_hanging_export(&mut test);
    assert_eq!(test.status(leader).cannot_export, None);
    test.hosts.run_for(STALL).unwrap();
    test.expect_rows(follower, 4);
    assert!(test.status(leader).cannot_export.unwrap().contains("hangs"));
    test.hosts.heal(leader);
    test.hosts.run_for(TIMEOUT).unwrap();
    assert_eq!(test.status(leader).cannot_export, None);
    assert!(!test.has_snapshot_with_data(leader));
}

#[test]
fn a_slow_export_is_still_used_after_later_checkpoints() {
    let mut test = Test::with_rows(3);
    let (leader, follower) = with_hanging_export(&mut test);
    let before = test.status(leader).snapshot;
    test.insert(leader, MANY);
    test.hosts.run_for(SETTLE).unwrap();
    assert!(test.status(leader).snapshot > before);
    test.hosts.heal(leader);
    test.expect_rows(follower, 4 + MANY);
    assert_eq!(test.exports(), 1);
}

#[test]
fn an_error_of_an_export_fails_only_that_transfer_or_backup() {
    for error in [ExportError::Pin, ExportError::Write] {
        let mut test = Test::with_rows(3);
        let leader = test.hosts.leader().unwrap();
        let [follower, _] = others(leader);
        test.place(leader).0.borrow_mut().export_error = Some(error);
        let backup = test.hosts.member_mut(leader).unwrap().image();
        assert!(backup.and_then(|write| write(&mut Vec::new())).is_err());
        test.leave_behind(follower);
        test.expect_rows(follower, 4);
        test.expect_rows(leader, 4);
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn leaders_that_all_cannot_export_transfer_leadership_ever_more_rarely_in_ci() {
    let mut test = Test::with_rows(3);
    let set_error = |test: &Test, error| {
        for place in &test.places {
            place.0.borrow_mut().export_error = error;
        }
    };
    set_error(&test, Some(ExportError::Pin));
    let [follower, other] = others(test.hosts.leader().unwrap());
    test.leave_behind(follower);
    test.hosts.run_for(Duration::from_secs(300)).unwrap();
    assert!((3..12).contains(&test.hosts.leaders().len()));
    let status = test.status(test.hosts.leader().unwrap());
    assert!(status.cannot_export.unwrap().contains("has failed"));
    test.insert(other, 1);
    set_error(&test, None);
    test.expect_rows(follower, 5);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_leadership_reaches_the_only_voter_that_can_export_in_ci() {
    for (voters, able) in each_follower() {
        let places: Vec<_> = (0..voters).map(|_| Place::default()).collect();
        let own = places.clone();
        let mut setup = setup();
        setup.founders = voters;
        let open = move |node: NodeId| OnDisk::new(own[node.0 as usize].open());
        let mut hosts = Cluster::new(&setup, 1, open, None).unwrap();
        hosts.compare_by(|replica| Ok(replica.state().fingerprint().unwrap().unwrap()));
        lead(&mut hosts, A);
        let waiting = if able == B { C } else { B };
        hosts.crash(waiting, Crash::Kill);
        hosts.call(A, &7, TIMEOUT).unwrap().unwrap();
        for node in hosts.node_ids().filter(|id| *id != waiting) {
            hosts.read(node, TIMEOUT).unwrap();
            hosts.admin(node, Admin::Compact);
            let error = (node != able).then_some(ExportError::Pin);
            places[node.0 as usize].0.borrow_mut().export_error = error;
        }
        hosts.run_for(SETTLE).unwrap();
        hosts.start(waiting);
        let has_row = hosts.run_until(STALL * voters as u32, |_| {
            places[waiting.0 as usize].get().rows == [7]
        });
        assert!(
            has_row.unwrap(),
            "{able} of {voters}: {:?}",
            hosts.leaders()
        );
        assert_eq!(hosts.leader(), Some(able));
    }
}
