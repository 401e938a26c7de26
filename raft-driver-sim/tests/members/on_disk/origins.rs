//! Which databases a cluster may overwrite, and which ones stop their node instead.

use super::*;

const REFUSAL: &str = "would overwrite the state of this node";
const PRECIOUS_ROW: u8 = 9;

fn precious() -> Tables {
    Tables {
        rows: vec![PRECIOUS_ROW],
        ..Tables::default()
    }
}

/// The progress as a release before 0.1.4 saves it. A field with an unknown name is ignored, as the
/// cluster id is by those releases.
fn without_cluster_id(mut tables: Tables) -> Tables {
    let head = tables.progress.get_mut(&0).unwrap();
    let at = head
        .windows(7)
        .position(|window| window == b"cluster")
        .unwrap();
    head[at] = b'x';
    tables
}

impl Test {
    /// Starts a node with an empty data directory beside this database.
    fn wipe_beside(&mut self, node: NodeId, tables: Tables) {
        self.hosts.wipe(node);
        self.restart_with(node, tables);
    }

    /// The node stops without a change of its database, and the others do not give it a place.
    #[track_caller]
    fn expect_refusal(&mut self, node: NodeId, tables: &Tables) {
        let voters = |test: &Test| test.status(others(node)[0]).members;
        let before = voters(self).len();
        self.hosts.run_for(TIMEOUT).unwrap();
        let error = self.hosts.error(node).unwrap();
        assert!(error.contains(REFUSAL), "{error}");
        assert_eq!(self.place(node).get(), *tables);
        assert_eq!(voters(self).len(), before);
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_node_that_has_lost_only_its_directory_heals_each_time_in_ci() {
    for saves_cluster_id in [true, false] {
        let mut test = Test::with_rows(3);
        for rows in 3..5 {
            let own = test.place(C).get();
            test.wipe_beside(
                C,
                if saves_cluster_id {
                    own
                } else {
                    without_cluster_id(own)
                },
            );
            test.hosts.run_for(2 * TIMEOUT).unwrap();
            test.expect_rows(C, rows);
            test.insert(C, 1);
        }
    }
}

#[test]
fn an_import_saves_the_cluster_id() {
    let mut test = Test::with_rows(3);
    test.wipe_beside(C, Tables::default());
    let place = test.place(C).clone();
    let has_imported = |_: &mut Cluster<'_, _>| !place.get().progress.is_empty();
    assert!(test.hosts.run_until(TIMEOUT, has_imported).unwrap());
    // Only the cluster id lets this database pass on another node.
    let imported = place.get();
    test.expect_rows(C, 3);
    test.hosts.run_for(SETTLE).unwrap();
    test.wipe_beside(B, imported);
    test.expect_rows(B, 3);
}

#[test]
fn the_database_of_another_member_may_be_overwritten() {
    let mut test = Test::with_rows(3);
    test.wipe_beside(C, test.place(A).get());
    test.expect_rows(C, 3);
}

#[test]
fn the_database_of_another_cluster_is_kept_however_its_node_starts() {
    let mut other = Test::new(2);
    other.insert(C, MANY);
    let foreign = other.place(C).get();
    for foreign in [foreign.clone(), without_cluster_id(foreign)] {
        for start in [Start::Auto, Start::Join] {
            let mut test = Test::with_rows(3);
            test.hosts.expect_error(C, REFUSAL);
            test.hosts.settings_mut(C).start = start;
            test.wipe_beside(C, foreign.clone());
            test.expect_refusal(C, &foreign);
        }
    }
}

#[test]
fn a_database_that_is_swapped_during_a_healing_is_kept() {
    let mut other = Test::new(2);
    other.insert(C, 3);
    let foreign = other.place(C).get();
    let mut test = Test::with_rows(3);
    let own = test.place(C).get();
    test.wipe_beside(C, own.clone());
    let is_admitted = |cluster: &mut Cluster<'_, OnDisk<List>>| {
        cluster.member(C).unwrap().member().identity().is_some()
    };
    assert!(test.hosts.run_until(TIMEOUT, is_admitted).unwrap());
    test.hosts.expect_error(C, REFUSAL);
    test.restart_with(C, foreign.clone());
    assert!(test.hosts.error(C).unwrap().contains(REFUSAL));
    assert_eq!(test.place(C).get(), foreign);
    test.restart_with(C, own);
    test.expect_rows(C, 3);
}

#[test]
fn a_database_from_before_a_recovery_is_kept() {
    for saves_cluster_id in [true, false] {
        let mut test = Test::with_rows(3);
        let mut former = test.place(C).get();
        if !saves_cluster_id {
            former = without_cluster_id(former);
        }
        test.recover(A);
        test.hosts.start(A);
        test.wipe_beside(B, Tables::default());
        test.expect_rows(B, 3);
        test.hosts.expect_error(C, REFUSAL);
        test.wipe_beside(C, former.clone());
        test.expect_refusal(C, &former);
    }
}

#[test]
fn a_database_that_may_hold_data_is_kept() {
    for (is_directory_lost, cannot_tell) in [(true, false), (false, false), (true, true)] {
        let mut test = Test::with_rows(3);
        test.place(C).0.borrow_mut().cannot_tell = cannot_tell;
        test.hosts.expect_error(C, REFUSAL);
        if is_directory_lost {
            test.wipe_beside(C, precious());
        } else {
            test.restart_with(C, precious());
        }
        test.expect_refusal(C, &precious());
        test.place(C).0.borrow_mut().cannot_tell = false;
        test.restart_with(C, Tables::default());
        test.expect_rows(C, 3);
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn no_cluster_starts_until_all_nodes_have_the_database_of_one_in_ci() {
    for odd in VOTERS {
        let places = initial_places();
        places[odd.0 as usize].replace(precious());
        let mut test = Test::on(places, 1);
        // A restart must not make a node forget the difference.
        for restarted in VOTERS {
            test.hosts.crash(restarted, Crash::PowerCut);
            test.hosts.start(restarted);
            test.hosts.run_for(TIMEOUT).unwrap();
            for node in VOTERS {
                let reason = test.status(node).waits_for.unwrap();
                assert!(
                    reason.starts_with(&format!("the initial state of node {odd} differs")),
                    "{reason}"
                );
            }
        }
        for node in others(odd) {
            assert!(test.hosts.leaders().is_empty());
            test.wipe_beside(node, precious());
            test.hosts.run_for(TIMEOUT).unwrap();
        }
        test.insert(A, 1);
        assert_eq!(test.place(A).get().rows, [PRECIOUS_ROW, 7]);
    }
}

/// Only `C` has the database, and the others win a bootstrap of members that had no log. `C` learns
/// that from their first request, or from an export.
fn bootstrap_with_one_precious_database(misses_first_request: bool) -> Test {
    let places = initial_places();
    places[2].replace(precious());
    let mut manual = setup();
    manual.heals = false;
    manual.is_provisional = true;
    let mut test = Test::with_setup(&manual, places, 1);
    test.hosts.admin(C, Admin::SetPaused(true));
    test.hosts.expect_error(C, "initial state of this member");
    if misses_first_request {
        // That is enough for its handshakes, but not for an election.
        test.hosts.run_for(Duration::from_millis(50)).unwrap();
        test.hosts.crash(C, Crash::Kill);
        test.insert(A, 1);
        test.leave_behind(C);
    }
    test.hosts.run_for(TIMEOUT).unwrap();
    let error = test.hosts.error(C).unwrap();
    assert!(error.contains("give each a copy of it"), "{error}");
    assert_eq!(test.place(C).get().rows, [PRECIOUS_ROW]);
    test.hosts.settings_mut(C).start = Start::Auto;
    test
}

#[test]
fn a_database_that_has_lost_a_bootstrap_is_kept_and_can_start_a_new_cluster() {
    for misses_first_request in [false, true] {
        let mut test = bootstrap_with_one_precious_database(misses_first_request);
        let own = test.place(C).get();
        test.hosts.expect_error(C, REFUSAL);
        for _ in 0..2 {
            test.wipe_beside(C, own.clone());
            test.expect_refusal(C, &own);
        }

        let mut test = Test::on(VOTERS.map(|_| Place::default()), 2);
        for node in VOTERS {
            test.wipe_beside(node, own.clone());
        }
        test.insert(A, 1);
        assert_eq!(test.place(A).get().rows, [PRECIOUS_ROW, 7]);
    }
}

#[test]
fn a_backup_replaces_no_data_and_never_joins() {
    let mut test = Test::with_rows(3);
    let mut backup = Vec::new();
    test.hosts.member_mut(A).unwrap().image().unwrap()(&mut backup).unwrap();
    test.hosts.wipe(C);
    let restore = |test: &mut Test, tables| {
        test.place(C).replace(tables);
        let parts = open_with_backup(
            test.hosts.settings_mut(C).clone(),
            Arc::new(test.hosts.disk(C).clone()),
            OnDisk::new(test.place(C).open()),
            Some((&mut &backup[..], Duration::ZERO)),
            Box::new(Random::new(1, Stream::Script)),
            Duration::ZERO,
        );
        parts.and_then(|parts| parts.files.accept()).map(drop)
    };
    let error = restore(&mut test, precious()).unwrap_err().to_string();
    assert!(error.contains("which the backup would replace"), "{error}");
    assert_eq!(test.place(C).get(), precious());

    restore(&mut test, Tables::default()).unwrap();
    let restored = test.place(C).get();
    test.hosts.expect_error(C, "restored from a backup");
    test.hosts.start(C);
    test.expect_refusal(C, &restored);
}
