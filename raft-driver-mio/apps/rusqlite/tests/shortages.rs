//! A member outlasts a full disk, a quota and a lack of file descriptors.
#![cfg(target_os = "linux")]

use std::os::unix::fs::MetadataExt;
use std::{env, fs, fs::File, io::ErrorKind::StorageFull, iter, path::Path, process, thread};

use raft_driver_mio::Database;
use raft_rusqlite::{Db, Error};
use rustix::io::Errno;
use rustix::process::{Resource, getrlimit, setrlimit};

use crate::cluster::{Cluster, until};
use crate::member::{Member, rows, series};

const CHILD: &str = "SQLITE_TEST_CHILD";
const SCHEMA: &str = "CREATE TABLE t(v)";
const COUNT: &str = "SELECT count(*) FROM t";

/// These shortages affect a whole process. So this runs the current test again in one of its own,
/// and returns true only there.
fn enter_process(prepare: fn(&mut process::Command, &Path)) -> bool {
    if env::var_os(CHILD).is_some() {
        return true;
    }
    let dir = tempfile::tempdir().unwrap();
    let test = thread::current();
    let mut child = testkit::child_test(test.name().unwrap());
    child
        .env(CHILD, "")
        .env("TMPDIR", dir.path())
        .current_dir(&dir);
    prepare(&mut child, dir.path());
    let output = String::from_utf8(child.output().unwrap().stdout).unwrap();
    assert!(output.contains(" 1 passed"), "{output}");
    false
}

fn preload_failing_writes(child: &mut process::Command, dir: &Path) {
    let library = dir.join("failing_writes.so");
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/failing_writes.c");
    let mut cc = process::Command::new("cc");
    cc.args(["-shared", "-fPIC", source, "-o"]).arg(&library);
    assert!(cc.status().unwrap().success());
    child.env("LD_PRELOAD", library);
}

fn limit_descriptors(count: u64) {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = Some(count);
    setrlimit(Resource::Nofile, limit).unwrap();
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_member_waits_while_its_disk_or_its_quota_is_full_in_ci() {
    if !enter_process(preload_failing_writes) {
        return;
    }
    let cluster = Cluster::new();
    let db = Db::open(cluster.alone("db")).unwrap();
    db.migrate(&[SCHEMA]).unwrap();
    // The member refuses writes for a moment after a shortage.
    let insert = |size| {
        until(
            || match db.execute("INSERT INTO t VALUES(zeroblob(?))", [size]) {
                Err(Error::NotRun(_)) if db.member().failure().is_none() => false,
                result => result.unwrap().changes() == 1,
            },
        )
    };
    // A small write fails in `commit`, and one that is larger than SQLite's cache in `apply`.
    let cases = [Errno::NOSPC, Errno::DQUOT].map(|error| [(error, 1), (error, 5_000_000)]);
    for (count, (error, size)) in (1..).zip(cases.concat()) {
        fs::write("errno", error.raw_os_error().to_string()).unwrap();
        thread::scope(|scope| {
            scope.spawn(|| insert(size));
            until(|| fs::remove_file("failed").is_ok());
            fs::remove_file("errno").unwrap();
        });
        assert_eq!(
            db.read(|connection| rows(connection, COUNT)).unwrap(),
            count.to_string()
        );
        let _ = fs::remove_file("failed");
    }
}

/// A new log segment and a snapshot each create a file.
#[test]
fn a_member_writes_and_compacts_while_its_application_holds_all_descriptors() {
    if !enter_process(|_, _| ()) {
        return;
    }
    let cluster = Cluster::new();
    limit_descriptors(128);
    let db = Db::open(cluster.alone("db")).unwrap();
    db.migrate(&[SCHEMA]).unwrap();
    let held = Vec::from_iter(iter::from_fn(|| File::open("/dev/null").ok()));
    for _ in 0..3 {
        db.execute("INSERT INTO t VALUES(?)", [vec![0u8; 100_000]])
            .unwrap();
        db.member().compact().unwrap();
    }
    drop(held);
    assert_eq!(db.read(|connection| rows(connection, COUNT)).unwrap(), "3");
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_database_commits_and_checkpoints_without_file_descriptors_in_ci() {
    if !enter_process(|_, _| ()) {
        return;
    }
    let mut member = Member::new(SCHEMA);
    limit_descriptors(0);
    // Only a checkpoint makes this file grow.
    let file = member.dir.path().join("0.sqlite");
    until(|| {
        member
            .execute("INSERT INTO t VALUES(zeroblob(30000))")
            .unwrap();
        member.commit();
        file.metadata().unwrap().len() > 100_000
    });
    member.db.rollback().unwrap();
    member.db.sync().unwrap();
    assert_eq!(member.db.progress().unwrap().len(), 1);
}

#[test]
fn an_import_names_a_lack_of_descriptors_and_works_afterwards() {
    if !enter_process(preload_failing_writes) {
        return;
    }
    let mut member = Member::new(SCHEMA);
    member.execute("INSERT INTO t VALUES(1)").unwrap();
    member.commit();
    let mut export = Vec::new();
    member.db.export().unwrap()(&mut export).unwrap();
    let mut lacks_descriptors = || {
        let result = member.db.import(&mut &export[..], &Default::default());
        result
            .inspect_err(|error| {
                assert_eq!(error.kind(), StorageFull, "{error}");
                assert!(error.to_string().contains("many open files"), "{error}");
            })
            .is_err()
    };
    // Another thread has closed a file between SQLite's two attempts.
    fs::write("busy", "").unwrap();
    assert!(lacks_descriptors());
    fs::remove_file("busy").unwrap();

    limit_descriptors(128);
    let mut held = Vec::from_iter(iter::from_fn(|| File::open("/dev/null").ok()));
    while lacks_descriptors() {
        held.pop().unwrap();
    }
    drop(held);
    assert_eq!(member.query(COUNT).unwrap(), "1");
}

#[test]
fn a_temp_table_returns_its_disk_space() {
    if !enter_process(|_, _| ()) {
        return;
    }
    let mut member = Member::new(SCHEMA);
    let fill = format!(
        "CREATE TEMP TABLE x AS {} SELECT zeroblob(100000) AS v FROM s",
        series(60)
    );
    member
        .migrate(&format!(
            "{fill}; UPDATE x SET v = zeroblob(99999) || 1; DROP TABLE x"
        ))
        .unwrap();
    member.commit();
    let open = fs::read_dir("/proc/self/fd").unwrap().flatten();
    let unlinked = open
        .flat_map(|entry| fs::metadata(entry.path()))
        .filter(|metadata| metadata.nlink() == 0);
    let size: u64 = unlinked.map(|metadata| metadata.len()).sum();
    assert_eq!(size, 0);
    member.execute("SELECT changes()").unwrap();
}
