//! A backup from a replay lacks no acknowledged command, unless it is forced.

use std::path::Path;

use raft_driver_mio::error::BackupError;
use raft_driver_mio::recovery::Replay;
use raft_driver_mio::{History, Replicated, Start, Work, replicate, restore};

use super::{Visits, three};
use crate::common::cluster::alone;
use crate::common::{directory, wait_for};

const VISITS: u64 = 4;

fn stop(member: &Replicated<Visits>) {
    member.shutdown(Work::Ended);
    member.join().expect("an orderly stop");
}

fn replay_to(dir: &Path, count: u64) -> Replay<Visits> {
    let history = History::open(dir).expect("a stopped node");
    let mut replay = history
        .replay_from_start(Visits::default())
        .expect("a state");
    while replay.state().0.values().sum::<u64>() < count {
        replay.step().expect("an entry");
    }
    replay
}

/// Checks the backups after each of the visits in the directory of a stopped member.
fn assert_only_the_last_is_written(dir: &Path) {
    let backups = directory();
    let path = |count: u64| backups.path().join(count.to_string());
    for count in 0..VISITS {
        let replay = replay_to(dir, count);
        let error = replay.backup(path(count)).expect_err("a lost visit");
        assert!(error.to_string().contains("force_backup"), "{error}");
        let BackupError::MayLoseData(warning) = error else {
            panic!("{error}");
        };
        assert!(!path(count).exists());
        let warnings = replay.force_backup(path(count)).expect("a backup");
        assert!(warnings.contains(&warning));
    }
    let complete = replay_to(dir, VISITS);
    complete.backup(path(VISITS)).expect("a backup");
    for count in [VISITS - 1, VISITS] {
        let new = directory();
        let settings = alone("new", new.path());
        let member = restore(settings, Visits::default(), path(count)).expect("a member");
        assert_eq!(member.read(|visits| visits.0["home"]), Ok(count));
    }
}

#[test]
fn a_backup_that_omits_even_the_last_command_before_a_stop_must_be_forced() {
    let dir = directory();
    let settings = alone("old", dir.path()).with_start(Start::Auto);
    let member = replicate(settings, Visits::default()).expect("a member");
    for count in 1..=VISITS {
        assert_eq!(member.propose("home".to_owned()), Ok(count));
    }
    stop(&member);
    assert_only_the_last_is_written(dir.path());
}

#[test]
fn a_backup_that_omits_the_commands_of_a_later_leader_must_be_forced() {
    let (cluster, mut members) = three();
    for (count, member) in (1..VISITS).zip(&members) {
        assert_eq!(member.propose("home".to_owned()), Ok(count));
    }
    let leader = wait_for("a leader", || {
        members.iter().position(|member| member.lease().is_some())
    });
    stop(&members.remove(leader));
    assert_eq!(members[0].propose("home".to_owned()), Ok(VISITS));
    stop(&members[0]);
    assert_only_the_last_is_written(&cluster.member(members[0].id()).state_dir);
}
