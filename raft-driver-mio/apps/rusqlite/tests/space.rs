//! The write-ahead log and free pages return their space. A test that enters a container has a disk
//! of 200 MiB.
#![cfg(target_os = "linux")]

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::{collections::BTreeMap, fs, path::Path, thread, time::Duration};

use futures_lite::future::block_on;
use raft_driver_mio::status::Condition;
use raft_driver_mio::{Database, Refusal};
use raft_rusqlite::{Db, Error, Sqlite};

use crate::cluster::{Cluster, has, until};
use crate::member::{App, Member, at, rows, series, statements};
use crate::processes::{enter_container, fill, settings};

const MIB: u64 = 1 << 20;
const SCHEMA: &str = "CREATE TABLE t(id INTEGER PRIMARY KEY, n, body)";
const REBUILD: &str = "CREATE TABLE new(id INTEGER PRIMARY KEY, n NOT NULL, body); INSERT INTO new SELECT * FROM t; DROP TABLE t;
    ALTER TABLE new RENAME TO t";
/// Rewrites 1 MiB.
const UPDATE: &str = "UPDATE t SET n = n + 1 WHERE id <= 256";

/// Adds 1 MiB, with one row in each page.
fn insert() -> String {
    format!(
        "{} INSERT INTO t(n, body) SELECT 2, zeroblob(4000) FROM s",
        series(256)
    )
}

fn size(root: &Path, suffix: &str) -> u64 {
    let file = root.join(format!("2/db/0.sqlite{suffix}"));
    file.metadata().unwrap().len() / MIB
}

fn write(db: &mut Sqlite<App>, sql: &str) {
    db.apply(statements(&[sql]), &at(2)).unwrap().unwrap();
    db.commit(&BTreeMap::new()).unwrap();
}

fn start(root: &Path, mebibytes: u64) -> Db {
    let mut settings = settings(root, 2);
    settings.peers.clear();
    settings.alone = true;
    settings.max_log = 16 * MIB;
    let db = Db::open(settings).unwrap();
    db.migrate(&[SCHEMA]).unwrap();
    (0..mebibytes).for_each(|_| _ = db.execute(&insert(), ()).unwrap());
    db
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_wal_is_bounded_beside_overlapping_queries_in_ci() {
    let Some(root) = enter_container() else {
        return;
    };
    let db = &start(&root, 1);
    let is_over = &AtomicBool::new(false);
    let sizes: Result<Vec<_>, _> = thread::scope(|scope| {
        for millis in [310, 430, 590, 670, 730] {
            let query = move || {
                db.peek(|connection| {
                    rows(connection, "SELECT 1")
                        .map(|_| thread::sleep(Duration::from_millis(millis)))
                })
            };
            scope.spawn(move || {
                while !is_over.load(SeqCst) {
                    query().unwrap()
                }
            });
        }
        let sizes = (0..250).map(|_| db.execute(UPDATE, ()).map(|_| size(&root, "-wal")));
        let sizes = sizes.collect();
        is_over.store(true, SeqCst);
        sizes
    });
    let peak = sizes.unwrap().into_iter().max().unwrap();
    assert!(peak <= 200 / 4 + 2, "{peak}");
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_disk_that_a_long_read_has_filled_recovers_without_a_write_in_ci() {
    let Some(root) = enter_container() else {
        return;
    };
    let db = start(&root, 1);
    let long_read = db.read(|pinned| {
        // The file must still be able to take these pages afterwards.
        (0..40).for_each(|_| _ = db.execute(&insert(), ()).unwrap());
        until(|| match db.execute(UPDATE, ()) {
            Err(Error::NotRun(Refusal::Full)) => true,
            result => result.map(|_| false).unwrap(),
        });
        assert!(size(&root, "-wal") > 100);
        rows(pinned, "SELECT count(*), max(n) FROM t")
    });
    assert_eq!(long_read.unwrap(), "256|2");
    until(|| size(&root, "-wal") == 0 && !has(&db, Condition::DiskFull));
    until(|| db.execute(UPDATE, ()).is_ok());
}

/// A member passes deletions on however full it is, and cannot know how many pages a write will
/// change.
#[test]
#[ignore = "slow: .ci/run runs it"]
fn no_batch_takes_the_space_that_the_checkpoint_needs_after_a_long_read_in_ci() {
    let Some(root) = enter_container() else {
        return;
    };
    let mut db = Sqlite::<App>::for_test(root.join("2/db"), &[SCHEMA]).unwrap();
    fs::write(root.join("2/filler"), vec![1; 150 * MIB as usize]).unwrap();
    let long_read = db.reader().unwrap();
    (0..12).for_each(|_| write(&mut db, &insert()));
    let mut updates = 0;
    let mut fits = |sql: &str| {
        let result = db
            .apply(statements(&[sql]), &at(2))
            .and_then(|_| db.commit(&BTreeMap::new()));
        db.rollback().unwrap();
        result.is_ok()
    };
    while fits(UPDATE) {
        updates += 1;
    }
    assert!(!fits("INSERT INTO t(body) VALUES(zeroblob(4e7))"));
    drop(long_read);
    until(|| size(&root, "-wal") == 0);
    assert!(fits(UPDATE));
    let all = "SELECT count(*), max(n) - 3, (SELECT * FROM pragma_quick_check) FROM t";
    assert_eq!(
        db.read(|connection| rows(connection, all)).unwrap(),
        format!("3072|{updates}|ok")
    );
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_dropped_table_returns_its_space_in_steps_on_a_nearly_full_disk_in_ci() {
    let Some(root) = enter_container() else {
        return;
    };
    let mut db = Sqlite::<App>::for_test(root.join("2/db"), &[SCHEMA]).unwrap();
    (0..8).for_each(|_| write(&mut db, &insert()));
    drop(db);
    let migrations = [
        SCHEMA,
        "CREATE TABLE kept AS SELECT * FROM t",
        "DROP TABLE t",
    ];
    drop(Sqlite::<App>::for_test(root.join("2/db"), &migrations[..2]).unwrap());
    fs::write(root.join("2/gap"), vec![1; 6 * MIB as usize]).unwrap();
    fill(&root.join("2/filler"));
    fs::remove_file(root.join("2/gap")).unwrap();

    let db = Sqlite::<App>::for_test(root.join("2/db"), &migrations).unwrap();
    let fingerprint = db.fingerprint().unwrap();
    let mut receiver = Sqlite::<App>::for_test(root.join("3"), &[]).unwrap();
    // An export is consistent while pages move.
    for mebibytes in [15, 12, 8] {
        until(|| size(&root, "") <= mebibytes);
        let mut export = Vec::new();
        db.export().unwrap()(&mut export).unwrap();
        receiver.import(&mut &export[..], &BTreeMap::new()).unwrap();
        assert_eq!(receiver.fingerprint().unwrap(), fingerprint);
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_quarter_of_the_disk_can_be_rebuilt_and_more_gets_a_warning_in_ci() {
    let Some(root) = enter_container() else {
        return;
    };
    let db = start(&root, 49);
    assert!(!has(&db, Condition::RebuildWouldNotFit));
    db.migrate(&[SCHEMA, REBUILD]).unwrap();
    until(|| size(&root, "") < 55);
    for _ in 0..12 {
        // The rebuild has nearly filled the disk, and the member notices only later that the space
        // is back.
        until(|| match db.execute(&insert(), ()) {
            Err(Error::NotRun(Refusal::Full)) => false,
            result => result.map(|_| true).unwrap(),
        });
    }
    until(|| has(&db, Condition::RebuildWouldNotFit) && db.member().latest().is_ready());
    db.execute("DELETE FROM t WHERE id <= 15 * 256", ())
        .unwrap();
    until(|| !has(&db, Condition::RebuildWouldNotFit));
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_peek_works_on_a_full_disk_in_ci() {
    let Some(root) = enter_container() else {
        return;
    };
    let db = start(&root, 1);
    let large = format!(
        "{} INSERT INTO t(body) SELECT zeroblob(1e6) FROM s",
        series(300)
    );
    let writer = db.clone();
    thread::spawn(move || writer.execute(&large, ()));
    until(|| has(&db, Condition::DiskFull));
    assert_eq!(
        db.peek(|connection| rows(connection, "SELECT count(*) FROM t"))
            .unwrap(),
        "256"
    );
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_connections_of_a_burst_are_kept_and_later_closed_in_ci() {
    let Some(root) = enter_container() else {
        return;
    };
    let db = Sqlite::<App>::for_test(root.join("2/db"), &[SCHEMA]).unwrap();
    let connections = || {
        let files = fs::read_dir("/proc/self/fd").unwrap().flatten();
        let files = files.flat_map(|entry| fs::read_link(entry.path()));
        files.filter(|path| path.ends_with("0.sqlite-wal")).count()
    };
    let before = connections();
    drop(Vec::from_iter((0..40).map(|_| db.reader().unwrap())));
    assert_eq!(connections(), before + 40);
    until(|| connections() == before + 16);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_backup_that_does_not_fit_leaves_no_file_in_ci() {
    let Some(root) = enter_container() else {
        return;
    };
    let (db, dir) = (start(&root, 4), root.join("1/db"));
    fill(&dir.join("filler"));
    let filler = fs::File::options().write(true).open(dir.join("filler"));
    let filler = filler.unwrap();
    while db.backup(dir.join("backup")).is_err() {
        let files = Vec::from_iter(dir.read_dir().unwrap().flatten());
        assert_eq!(files.len(), 1, "{files:?}");
        let length = filler.metadata().unwrap().len();
        filler.set_len(length - MIB / 16).unwrap();
    }
}

/// The caller of a long query waits for a checkpoint. Its own connection must be released by then,
/// or the checkpoint stays incomplete.
#[test]
fn the_first_write_after_a_long_query_starts_the_wal_over() {
    /// From this duration on, a query counts as long.
    const LONG: Duration = Duration::from_secs(2);
    let cluster = Cluster::new();
    let db = Db::open(cluster.alone("member")).unwrap();
    db.migrate(&[SCHEMA]).unwrap();
    db.execute(&insert(), ()).unwrap();
    // SQLite changes the salt in the header whenever it starts over.
    let salt = || fs::read(cluster.path("member/db/0.sqlite-wal")).unwrap()[16..24].to_vec();
    let pinned = db.peek(|_| {
        // The caller waits only if the WAL has reached half of its limit of 64 MiB.
        (0..34).for_each(|_| _ = db.execute(UPDATE, ()).unwrap());
        thread::sleep(LONG);
        Ok(salt())
    });
    db.execute(UPDATE, ()).unwrap();
    assert_ne!(salt(), pinned.unwrap());
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_wal_starts_over_between_two_long_queries_in_ci() {
    let Some(root) = enter_container() else {
        return;
    };
    let db = start(&root, 1);
    // Each query lasts longer than any wait for it, and sees 30 MiB of writes. Two of them would
    // exceed the bound.
    let look = |db: Db| {
        move |_: &_| {
            thread::sleep(Duration::from_secs(5));
            (0..30).for_each(|_| _ = db.execute(UPDATE, ()).unwrap());
            Ok(())
        }
    };
    for _ in 0..2 {
        db.peek(look(db.clone())).unwrap();
        block_on(db.peek_async(look(db.clone()))).unwrap();
        assert!(size(&root, "-wal") < 45, "{}", size(&root, "-wal"));
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn deleting_in_parts_keeps_the_list_of_free_pages_short_in_ci() {
    let mut member = Member::new(SCHEMA);
    (0..120).for_each(|_| write(&mut member.db, &insert()));
    for part in 1..=20 {
        write(
            &mut member.db,
            &format!("DELETE FROM t WHERE id <= {part} * 5 * 256"),
        );
        let free: u64 = member
            .query("PRAGMA freelist_count")
            .unwrap()
            .parse()
            .unwrap();
        assert!(free * 4096 < 40 * MIB, "{free} pages after part {part}");
    }
    let rest = "SELECT count(*), (SELECT * FROM pragma_quick_check) FROM t";
    assert_eq!(member.query(rest).unwrap(), "5120|ok");
}

/// The upkeep cuts the WAL to its committed part, and a batch that it has to wait for adds to that
/// part.
#[test]
fn making_space_for_a_checkpoint_keeps_the_open_batch() {
    let Some(root) = enter_container() else {
        return;
    };
    let open = || Sqlite::<App>::for_test(root.join("2/db"), &[SCHEMA]).unwrap();
    let blob = |bytes: u64| format!("INSERT INTO t(body) VALUES(zeroblob({bytes}))");
    let mut db = open();
    // This keeps the first row in the WAL, so that a checkpoint needs space for it.
    let long_read = db.reader().unwrap();
    write(&mut db, &blob(MIB / 2));
    db.apply(statements(&[blob(20 * MIB)]), &at(2))
        .unwrap()
        .unwrap();
    db.rollback().unwrap();
    db.apply(statements(&[blob(1)]), &at(2)).unwrap().unwrap();
    fill(&root.join("2/filler"));
    // Nothing shows that a round of the upkeep, which comes each second, is waiting for this batch.
    thread::sleep(Duration::from_secs(3));
    db.commit(&BTreeMap::new()).unwrap();
    until(|| size(&root, "-wal") < 20);
    fs::remove_file(root.join("2/filler")).unwrap();
    drop((long_read, db));
    let count = open().read(|connection| rows(connection, "SELECT count(*) FROM t"));
    assert_eq!(count.unwrap(), "2");
}
