//! The damage of one database stays on its member, whether that knows of it or not.

use raft_replica::member::{Condition, DriverHealth};

use super::*;
use crate::members::helpers::{lead, lease_term};

/// Longer than a leader waits before it replaces a silent disk, or transfers leadership because its
/// exports fail.
const MINUTE: Duration = Duration::from_secs(60);

/// The ways in which a node comes to need an export.
const NEEDS: [fn(&mut Test, NodeId); 3] = [Test::leave_behind, Test::delete_database, Test::wipe];

impl Test {
    /// A cluster with three rows, which `A` leads.
    fn led_by_a() -> Test {
        let mut test = Test::with_rows(3);
        lead(&mut test.hosts, A);
        test
    }

    fn report(&mut self, node: NodeId, condition: Option<Condition>) {
        let health = DriverHealth {
            conditions: condition.into_iter().collect(),
            program: None,
        };
        self.hosts.admin(node, Admin::SetHealth(health));
    }

    fn damage(&mut self, node: NodeId) {
        self.place(node).0.borrow_mut().export_error = Some(ExportError::Write);
        self.report(node, Some(Condition::DatabaseDamaged));
    }

    fn damage_unnoticed(&self, node: NodeId) {
        self.place(node).0.borrow_mut().export_error = Some(ExportError::Unnoticed);
    }

    /// Like [`Test::leave_behind`], this adds a row.
    fn delete_database(&mut self, node: NodeId) {
        self.insert(node, 1);
        self.restart_with(node, Tables::default());
    }

    /// So does this.
    fn wipe(&mut self, node: NodeId) {
        self.insert(node, 1);
        self.hosts.wipe(node);
        self.restart_with(node, Tables::default());
    }

    fn rejections(&self, node: NodeId) -> usize {
        self.place(node).0.borrow().rejected_imports
    }

    #[track_caller]
    fn await_rejection(&mut self, node: NodeId) {
        let place = self.place(node).clone();
        let has_rejected = |_: &mut Cluster<'_, _>| place.0.borrow().rejected_imports > 0;
        assert!(self.hosts.run_until(TIMEOUT, has_rejected).unwrap());
    }

    #[track_caller]
    fn await_leader(&mut self, node: NodeId) {
        let leads = |cluster: &mut Cluster<'_, _>| lease_term(cluster, node).is_some();
        assert!(self.hosts.run_until(TIMEOUT, leads).unwrap());
    }

    #[track_caller]
    fn expect_wait(&self, node: NodeId, cause: &str) {
        let text = self.status(node).waits_for.unwrap();
        assert!(
            text.contains(cause) && text.contains("restore a backup"),
            "{text}"
        );
    }

    /// `C` has the damaged export of `A`, and has not begun to import it.
    fn before_rejection() -> Test {
        let mut test = Test::led_by_a();
        test.damage_unnoticed(A);
        test.leave_behind(C);
        test.hosts.set_stalled(C, Lane::Apply, true);
        test.hosts.run_for(SETTLE).unwrap();
        assert!(test.has_snapshot_with_data(C));
        test
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_damaged_leader_transfers_leadership_and_stays_a_voter_in_ci() {
    let mut test = Test::with_rows(3);
    for node in VOTERS {
        test.hosts.settings_mut(node).keep_slow_leader = true;
        test.restart_with(node, test.place(node).get());
    }
    lead(&mut test.hosts, A);
    test.damage(A);
    test.hosts.run_for(SETTLE).unwrap();
    for node in VOTERS {
        let status = test.status(node);
        let verdict = test.hosts.verdict(node).unwrap().text;
        assert!(status.is_ready(node) == (node != A) && status.differing.is_empty());
        let expected = "degraded, tolerates 1 failure: node 0 has a damaged database";
        assert!(verdict.starts_with(expected), "{verdict}");
    }
    for _ in 0..4 {
        let leader = test.hosts.leader().unwrap();
        assert_ne!(leader, A);
        test.hosts.crash(leader, Crash::Kill);
        let leads = |cluster: &mut Cluster<'_, _>| cluster.leader() == Some(A);
        assert!(!test.hosts.run_until(SETTLE, leads).unwrap());
        test.insert(test.hosts.leader().unwrap(), 1);
        test.hosts.start(leader);
        test.hosts.run_for(SETTLE).unwrap();
    }
    test.report(A, None);
    lead(&mut test.hosts, A);
}

#[test]
fn a_rebuild_that_would_not_fit_changes_nothing() {
    let mut test = Test::led_by_a();
    test.report(A, Some(Condition::RebuildWouldNotFit));
    test.hosts.run_for(SETTLE).unwrap();
    assert_eq!(test.hosts.leader(), Some(A));
    for node in VOTERS {
        assert!(test.status(node).is_ready(node));
        assert_eq!(
            test.hosts.verdict(node).unwrap().text,
            "healthy, tolerates 1 failure"
        );
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_leadership_stays_if_all_databases_are_damaged_in_ci() {
    let mut test = Test::led_by_a();
    VOTERS.into_iter().for_each(|voter| test.damage(voter));
    test.hosts.run_for(SETTLE).unwrap();
    let leader = test.hosts.leader().unwrap();
    let term = lease_term(&test.hosts, leader);
    let [follower, _] = others(leader);
    test.leave_behind(follower);
    test.damage(follower);
    test.hosts.run_for(MINUTE).unwrap();
    assert_eq!(lease_term(&test.hosts, leader), term);
    test.expect_wait(follower, "is damaged");
    test.insert(leader, 1);
}

#[test]
fn a_damaged_member_leads_until_an_intact_one_has_caught_up() {
    let mut test = Test::led_by_a();
    test.hosts.crash(C, Crash::Kill);
    for node in [B, A] {
        test.damage(node);
        test.hosts.run_for(SETTLE).unwrap();
    }
    test.insert(A, 1);
    test.hosts.crash(A, Crash::Kill);
    test.hosts.start(C);
    test.await_leader(C);
    test.expect_rows(C, 4);
    assert!(!test.status(B).is_ready(B));
}

#[test]
fn a_damaged_leader_serves_while_the_only_intact_member_cannot() {
    let mut test = Test::led_by_a();
    test.hosts.set_stalled(C, Lane::Apply, true);
    test.insert(A, 1);
    test.hosts.run_for(SETTLE).unwrap();
    test.damage(A);
    test.damage(B);
    test.hosts.run_for(SETTLE).unwrap();
    test.insert(A, 1);

    test.hosts.set_stalled(C, Lane::Apply, false);
    test.await_leader(C);
    test.expect_rows(C, 5);
    assert!(!test.status(A).is_ready(A));
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_node_that_needs_the_export_of_a_damaged_leader_waits_for_an_intact_one_in_ci() {
    for need in [Test::leave_behind, Test::wipe] {
        let mut test = Test::led_by_a();
        test.hosts.admin(B, Admin::SetPaused(true));
        need(&mut test, C);
        test.hosts.set_paused(C, true);
        test.place(A).0.borrow_mut().export_error = Some(ExportError::Write);
        test.hosts.run_for(SETTLE).unwrap();
        test.damage(A);
        test.hosts.set_paused(C, false);
        test.hosts.run_for(MINUTE).unwrap();
        test.expect_wait(C, "the leader, node 0, is damaged");
        assert!(test.status(A).members.iter().all(|status| status.votes));
        test.insert(B, 1);
        test.hosts.crash(B, Crash::Kill);
        test.hosts.run_for(MINUTE).unwrap();
        assert!(test.status(C).waits_for.unwrap().contains("start a"));
        test.hosts.start(B);
        test.await_leader(B);
        test.expect_rows(C, 5);
        test.hosts.run_for(SETTLE).unwrap();
        assert!(test.status(C).is_ready(C));
    }
}

#[test]
fn a_damaged_member_is_asked_last_for_an_export() {
    let mut test = Test::led_by_a();
    test.damage(A);
    test.hosts.run_for(SETTLE).unwrap();
    test.delete_database(C);
    test.expect_rows(C, 4);
    assert_eq!(test.place(A).0.borrow().exports, 0);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_rejected_export_is_replaced_by_that_of_another_member_in_ci() {
    for need in NEEDS {
        for changes_leader in [false, true] {
            let mut test = Test::led_by_a();
            test.damage_unnoticed(A);
            need(&mut test, C);
            test.await_rejection(C);
            if changes_leader {
                test.hosts.admin(A, Admin::Transfer(Some(B)));
            }
            test.insert(B, 2);
            test.expect_rows(C, 6);
            test.insert(C, 1);
            test.hosts.run_for(SETTLE).unwrap();
            assert_eq!(test.rejections(C), 1);
            assert!(test.status(C).is_ready(C));
            lead(&mut test.hosts, C);
        }
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_member_backs_off_and_serves_no_read_while_every_export_is_damaged_in_ci() {
    for need in NEEDS {
        let mut test = Test::led_by_a();
        test.damage_unnoticed(A);
        test.damage_unnoticed(B);
        need(&mut test, C);
        test.await_rejection(C);
        let before = test.place(C).get();
        test.insert(A, 1);
        lead(&mut test.hosts, B);
        assert!(test.hosts.read(C, 3 * MINUTE).is_err());
        assert_eq!(test.rejections(C), 8);
        test.expect_wait(C, "from node 0 and node 1");
        assert_eq!(test.place(C).get(), before);
        assert!(!test.has_snapshot_with_data(C));
        test.place(A).0.borrow_mut().export_error = None;
        test.hosts.run_for(MINUTE).unwrap();
        test.expect_rows(C, 5);
    }
}

#[test]
fn a_restart_before_or_after_a_rejection_stops_nothing() {
    for has_rejected in [false, true] {
        let mut test = Test::before_rejection();
        test.hosts.crash(B, Crash::Kill);
        if has_rejected {
            test.hosts.heal(C);
            test.hosts.run_for(SETTLE).unwrap();
        }
        test.cut_power(C);
        test.hosts.heal(C);
        test.hosts.start(C);
        // This needs the vote of `C`.
        test.insert(A, 1);
        test.hosts.start(B);
        test.expect_rows(C, 5);
    }
}

#[test]
fn an_outdated_database_gets_no_later_checkpoint() {
    let mut test = Test::before_rejection();
    let export = test.status(C).snapshot;
    test.insert(A, MANY);
    test.hosts.crash(B, Crash::Kill);
    test.hosts.heal(C);
    test.hosts.run_for(SETTLE).unwrap();
    let status = test.status(C);
    assert!(status.snapshot == export && status.has_room);
    test.hosts.start(B);
    test.expect_rows(C, 4 + MANY);
}

#[test]
fn an_export_is_not_passed_on_before_or_after_its_rejection() {
    let mut test = Test::before_rejection();
    test.hosts.crash(A, Crash::Kill);
    test.restart_with(B, Tables::default());
    test.hosts.run_for(TIMEOUT).unwrap();
    test.hosts.heal(C);
    test.hosts.run_for(TIMEOUT).unwrap();
    assert_eq!((test.rejections(B), test.rejections(C)), (0, 1));
}

#[test]
fn a_member_that_is_elected_during_its_import_steps_down_after_the_rejection() {
    let mut test = Test::before_rejection();
    test.hosts.crash(B, Crash::Kill);
    test.insert(A, 1);
    test.hosts.crash(A, Crash::Kill);
    test.hosts.start(B);
    let leads = |cluster: &mut Cluster<'_, _>| cluster.leader() == Some(C);
    assert!(test.hosts.run_until(TIMEOUT, leads).unwrap());
    test.hosts.heal(C);
    test.hosts.partition(&[C]);
    test.hosts.run_for(T / 4).unwrap();
    assert_eq!((test.rejections(C), test.hosts.leader()), (1, None));
    test.hosts.partition(&[]);
    test.expect_rows(C, 5);
}

#[test]
fn any_other_error_of_an_import_stops_the_member() {
    let mut test = Test::led_by_a();
    test.place(C).0.borrow_mut().import_error = Some(ErrorKind::InvalidData);
    test.hosts.expect_error(C, "the import has failed");
    test.leave_behind(C);
    test.hosts.run_for(SETTLE).unwrap();
    assert!(test.hosts.view(C).is_none());
}

#[test]
fn a_damaged_backup_is_refused() {
    let mut test = Test::with_rows(3);
    let mut backup = Vec::new();
    test.damage_unnoticed(A);
    test.hosts.member_mut(A).unwrap().image().unwrap()(&mut backup).unwrap();
    let random = || Random::new(1, Stream::Script);
    let opened = open_with_backup(
        test.hosts.settings_mut(A).clone(),
        Arc::new(SimDir::new(random())),
        OnDisk::new(Place::default().open()),
        Some((&mut &backup[..], Duration::ZERO)),
        Box::new(random()),
        Duration::ZERO,
    );
    let error = opened.err().unwrap().to_string();
    assert!(
        error.contains("the backup is damaged (it has no rows)"),
        "{error}"
    );
}
