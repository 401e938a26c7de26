//! A migration that panics on real data: the trial that finds it in time, and the way back after
//! the activation.

use std::assert_matches;

use raft_driver_mio::error::ApplyError;
use raft_driver_mio::{History, LogIndex, ReplayError, Replicated, replicate};

use super::{MIGRATING, Notes, finish, start};
use crate::common::cluster::alone;
use crate::common::{directory, wait_until};

include!("try_activation.rs");
include!("../../../testkit/nodes/replay/back_up.rs");

type New = Notes<MIGRATING>;

fn settings(dir: &Path) -> Settings {
    alone("notes", dir)
}

#[test]
fn the_trial_finds_a_migration_that_panics_or_is_wrong() {
    let dir = directory();
    let node = start(&dir.path().join("real"));
    let trial = |text: &str| {
        node.propose(vec![text.to_owned()]).unwrap();
        let scratch = directory();
        let [backup, data] = ["backup", "data"].map(|name| scratch.path().join(name));
        node.backup(&backup).unwrap();
        let is_migrated = |notes: &New| {
            notes
                .0
                .iter()
                .all(|note| note.starts_with(char::is_uppercase))
        };
        try_activation(&backup, &data, New::default(), Vec::new(), is_migrated)
            .map_err(|error| error.to_string())
    };
    assert_eq!(trial("a"), Ok(()));
    assert_eq!(trial("1").unwrap_err(), "wrong data");
    assert!(trial("").unwrap_err().contains("a first letter"));
    assert_eq!(node.version(), 1);
}

/// Leaves the directory of a member that the migration has stopped.
fn fail_to_migrate(dir: &Path, after_activation: impl FnOnce(&Replicated<New>)) {
    finish(&start(dir), dir, ["a", ""]);
    let node = replicate(settings(dir), New::default()).unwrap();
    wait_until("version 2 is active", || node.version() == 2);
    after_activation(&node);
    node.propose(vec!["b".to_owned()]).unwrap_err();
    node.join().unwrap_err();
}

#[test]
fn a_replay_with_the_old_code_leads_back_to_the_old_binary() {
    let dir = directory();
    let [copy, backup, new] = ["copy", "backup", "new"].map(|name| dir.path().join(name));
    fail_to_migrate(&copy, |_| ());
    let history = History::open(&copy).unwrap();
    let mut replay = history.replay_from_start(<Notes>::default()).unwrap();
    let error = std::iter::repeat_with(|| replay.step()).find_map(Result::err);
    assert_matches!(error, Some(ReplayError::Apply(ApplyError::TooOld { .. })));
    let activation = replay.next_index().unwrap();
    back_up_before(activation, &copy, <Notes>::default(), &backup).unwrap();

    let node = restore(settings(&new), <Notes>::default(), backup).unwrap();
    finish(&node, &new, ["c"]);
    assert_eq!(node.peek(|notes| notes.0.clone()), ["a", "", "c"]);
    assert_eq!(node.version(), 1);
}

#[test]
fn the_old_code_refuses_a_snapshot_from_after_the_activation() {
    let dir = directory();
    fail_to_migrate(dir.path(), |node| _ = node.compact().unwrap());
    let history = History::open(dir.path()).unwrap();
    history.replay_from_start(<Notes>::default()).unwrap_err();
}
