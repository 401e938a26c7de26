//! Bootstrapping a new cluster from the backup of a running one.

use std::assert_matches;
use std::fs;

use raft_driver_mio::error::{Conflict, SettingsError, StartError};
use raft_driver_mio::{BackupError, Start, restore};

use super::*;

fn hosts(count: u64) -> Cluster {
    Cluster::bind(count, "127.0.0.1").expect("the loopback")
}

/// Bootstraps a cluster of one member, and waits for its cluster id, which only a backup shows.
fn with_cluster_id(hosts: &Cluster) -> Replicated<Visits> {
    let member = start(&hosts.members[0], true);
    let path = hosts.members[0].state_dir.with_file_name("probe");
    crate::common::wait_until("the cluster has its id", || {
        member.backup(&path).expect("a backup");
        let backup = fs::read(&path).expect("a file");
        backup.windows(7).any(|window| window == b"cluster")
    });
    member
}

#[test]
fn a_backup_under_load_bootstraps_a_cluster_that_restarts_without_it() {
    let (old, members) = three();
    let [path, later] =
        ["backup", "later"].map(|name| old.members[0].state_dir.with_file_name(name));
    assert_eq!(members[0].propose("home".to_owned()), Ok(1));
    let pages = ["a", "b"].repeat(50).into_iter();
    let _in_flight: Vec<_> = pages
        .map(|page| members[0].try_propose(page.to_owned()))
        .collect();
    let index = members[1].backup(&path).expect("a backup");
    assert_eq!(
        crate::common::system::mode(&path),
        cfg!(unix).then_some(0o600)
    );
    assert_eq!(members[0].propose("home".to_owned()), Ok(2));
    assert!(members[2].backup(&later).expect("a backup") > index);
    drop(members);

    let new = hosts(3);
    let bootstrap = |index: usize, path| {
        restore(new.members[index].settings(false), Visits::default(), path).expect("a member")
    };
    let initial_members = [0, 1].map(|index| bootstrap(index, &path));
    let other = bootstrap(2, &later);
    crate::common::wait_until("the other backup is named", || {
        other.diagnosis().contains("node 3 differs")
    });
    other.abort();
    other.join().expect("an orderly end");
    let _third = bootstrap(2, &path);
    assert_eq!(initial_members[0].propose("home".to_owned()), Ok(2));
    let state = initial_members[1].read(Visits::clone).expect("a leader");
    let [a, b] = ["a", "b"].map(|page| state.0.get(page).copied().unwrap_or(0));
    assert!(a == b || a == b + 1, "no prefix of the commands: {state:?}");

    initial_members[0].abort();
    initial_members[0].join().expect("an orderly end");
    let again = restore(new.members[0].settings(true), Visits::default(), &later);
    assert_matches!(again, Err(StartError::Store(_)), "{again:?}");
    fs::remove_file(&path).expect("a file");
    assert_eq!(start(&new.members[0], false).read(Visits::clone), Ok(state));
}

#[test]
fn a_failed_backup_keeps_the_old_one_and_a_damaged_one_is_refused() {
    let old = hosts(1);
    let new = hosts(1);
    let folder = tempfile::tempdir().expect("a folder");
    let member = with_cluster_id(&old);
    let path = folder.path().join("backup");
    member.backup(&path).expect("a backup");
    assert_eq!(member.propose("home".to_owned()), Ok(1));
    member.backup(&path).expect("it replaces the first");
    let whole = fs::read(&path).expect("a file");
    for wrong in [folder.path(), &folder.path().join("missing/backup")] {
        assert_matches!(member.backup(wrong), Err(BackupError::Write(..)));
    }
    member.abort();
    member.join().expect("an orderly end");
    assert_matches!(
        member.backup(&path),
        Err(BackupError::Refused(Refusal::Stopped))
    );
    assert_eq!(fs::read(&path).expect("a file"), whole);
    assert_eq!(folder.path().read_dir().expect("a folder").count(), 1);

    let jobs = initial_state::Jobs::<1>::default();
    let error = restore(new.members[0].settings(true), jobs, &path).expect_err("no jobs");
    assert!(error.to_string().contains("another type"), "{error}");

    let bootstrap = |bytes: &[u8], join| {
        let _ = fs::remove_file(&path);
        fs::write(&path, bytes).expect("a file");
        let mut settings = new.members[0].settings(true);
        if join {
            settings = settings.with_start(Start::Join);
            settings.peers = vec![(
                raft_driver_mio::raft_core::NodeId(9),
                member.local_address().into(),
            )];
        }
        restore(settings, Visits::default(), &path)
    };
    let damaged = format!(
        "{}: the backup cannot be restored: it is corrupt, incomplete or not a backup: use another copy",
        path.display()
    );
    for at in 0..whole.len() {
        let mut flipped = whole.clone();
        flipped[at] ^= 1;
        for bytes in [&flipped[..], &whole[..at]] {
            let error = bootstrap(bytes, false).expect_err("a wrong bit, or a part");
            assert_eq!(error.to_string(), damaged);
        }
    }
    assert!(!new.members[0].state_dir.exists());
    let error = bootstrap(&whole, true).expect_err("it joins");
    let conflict = SettingsError::Conflict(Conflict::BackupWithoutBootstrap);
    assert_matches!(&error, StartError::Settings(found) if *found == conflict, "{error}");
    assert_eq!(
        bootstrap(&whole, false)
            .expect("a member")
            .propose("home".to_owned()),
        Ok(2)
    );
}

#[test]
fn each_cluster_from_one_backup_begins_above_the_terms_of_the_one_before() {
    let old = hosts(1);
    let member = start(&old.members[0], true);
    let path = old.members[0].state_dir.with_file_name("backup");
    member.backup(&path).expect("a backup");
    let mut last = member.latest().term;
    for _ in 0..2 {
        crate::common::wait_until("the clock has passed the term", || {
            std::time::UNIX_EPOCH
                .elapsed()
                .is_ok_and(|now| now.as_millis() > last.0.into())
        });
        let new = hosts(1);
        let member =
            restore(new.members[0].settings(false), Visits::default(), &path).expect("a member");
        assert_eq!(member.propose("home".to_owned()), Ok(1));
        assert!(member.latest().term > last, "{last}");
        last = member.latest().term;
    }
}

#[test]
fn salvage_replaces_no_file_and_writes_no_backup_of_an_unused_state() {
    let folder = tempfile::tempdir().expect("a folder");
    let [existing, new] = ["database", "backup"].map(|name| folder.path().join(name));
    fs::write(&existing, "rows").expect("a file");
    for (path, cause) in [(&existing, "already exists"), (&new, "has stored no entry")] {
        let error =
            raft_driver_mio::recovery::salvage(Visits::default(), path).expect_err("a refusal");
        assert!(error.to_string().contains(cause), "{error}");
    }
    assert_eq!(fs::read(&existing).expect("a file"), b"rows");
    assert!(!new.exists());
}

#[test]
fn the_backup_of_a_lost_cluster_is_kept_once_and_can_be_restored() {
    let folder = tempfile::tempdir().expect("a folder");
    let [path, kept] = ["backup", "backup.kept-1"].map(|name| folder.path().join(name));
    let lost = hosts(1);
    let empty = hosts(1);
    let new = hosts(1);
    let member = with_cluster_id(&lost);
    assert_eq!(member.propose("home".to_owned()), Ok(1));
    member.backup(&path).expect("a backup");

    let member = with_cluster_id(&empty);
    assert_eq!(member.propose("home".to_owned()), Ok(1));
    let precious = fs::read(&path).expect("a file");
    for _ in 0..2 {
        member.backup(&path).expect("a backup");
    }
    assert_eq!(fs::read(&kept).expect("a file"), precious);
    assert_eq!(folder.path().read_dir().expect("a folder").count(), 2);

    let restored = restore(new.members[0].settings(true), Visits::default(), &kept);
    assert_eq!(
        restored.expect("a member").propose("home".to_owned()),
        Ok(2)
    );
}

#[test]
fn a_much_smaller_backup_keeps_the_previous_one() {
    let hosts = hosts(1);
    let folder = tempfile::tempdir().expect("a folder");
    let member = with_cluster_id(&hosts);
    let path = folder.path().join("backup");
    member.backup(&path).expect("a backup");
    // Visits never shrink, but only the header and the length of the previous file matter.
    let file = fs::File::options().write(true).open(&path).expect("a file");
    file.set_len(1 << 20).expect("a longer file");
    drop(file);
    for _ in 0..2 {
        member.backup(&path).expect("a backup");
    }
    let kept = fs::metadata(folder.path().join("backup.larger-1"));
    assert_eq!(kept.expect("a file").len(), 1 << 20);
    assert_eq!(folder.path().read_dir().expect("a folder").count(), 2);
}

#[test]
#[cfg(unix)]
fn a_backup_to_a_symbolic_link_writes_its_target_and_keeps_the_link() {
    let old = hosts(1);
    let folder = tempfile::tempdir().expect("a folder");
    let path = |name| folder.path().join(name);
    fs::create_dir(path("disk")).expect("a folder");
    let links = [
        ("link", "disk/link"),
        ("disk/link", "backup"),
        ("unmounted", "missing/backup"),
        ("cycle", "cycle"),
    ];
    for (link, target) in links {
        std::os::unix::fs::symlink(target, path(link)).expect("a link");
    }
    let member = start(&old.members[0], true);
    // The target exists only in the second round.
    for count in 1..=2 {
        assert_eq!(member.propose("home".to_owned()), Ok(count));
        member.backup(path("link")).expect("a backup");
        let new = hosts(1);
        let settings = new.members[0].settings(true);
        let restored = restore(settings, Visits::default(), path("disk/backup")).expect("a member");
        assert_eq!(restored.read(|visits| visits.0["home"]), Ok(count));
    }
    for link in ["unmounted", "cycle"] {
        member.backup(path(link)).expect_err(link);
    }
    assert!(links.iter().all(|(link, _)| path(link).is_symlink()));
}
