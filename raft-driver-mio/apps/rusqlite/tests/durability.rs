//! The rules that keep acknowledged writes through a power cut, a crash, a restore or a damaged
//! file. Killing processes rarely or never shows that one of them is broken.

use std::task::{Context, Waker};
use std::{collections::BTreeMap, env, fs, io, pin::pin, process};

use futures_lite::future::block_on;
use raft_driver_mio::Database;
use raft_rusqlite::{Connection, Db, Sqlite};
use tempfile::TempDir;

use crate::cluster::{Cluster, NODES};
use crate::member::{App, Member, at, rows, statements};

const SCHEMA: &str = "CREATE TABLE notes(body)";
const INSERT: &str = "INSERT INTO notes VALUES('kept')";
const SELECT: &str = "SELECT body FROM notes";

#[test]
#[ignore = "another test runs it under strace"]
fn traced_sync() {
    let mut member = Member::new(SCHEMA);
    member.execute(INSERT).unwrap();
    member.commit();
    println!("sync begins");
    member.db.sync().unwrap();
    println!("sync has returned");
}

/// After `sync`, the member deletes entries from its log. Their rows may exist only in the
/// write-ahead log.
#[test]
fn sync_makes_the_write_ahead_log_durable() {
    let strace = || process::Command::new("strace");
    if !strace()
        .arg("true")
        .output()
        .is_ok_and(|output| output.status.success())
    {
        return testkit::skip::skip("strace");
    }
    let output = strace()
        .args(["-f", "-y", "-e", "trace=write,fsync,fdatasync"])
        .arg(env::current_exe().unwrap())
        .args(["--ignored", "--nocapture", "durability::traced_sync"])
        .output()
        .unwrap();
    let trace = String::from_utf8_lossy(&output.stderr);
    let is_synced = trace
        .lines()
        .skip_while(|line| !line.contains("sync begins"))
        .take_while(|line| !line.contains("sync has returned"))
        .any(|line| line.contains("sync(") && line.contains(".sqlite-wal>"));
    assert!(output.status.success() && is_synced, "{trace}");
}

/// After a restart, rows without their progress would be written again.
#[test]
fn rows_commit_only_together_with_their_progress() {
    let mut member = Member::new(SCHEMA);
    member.execute(INSERT).unwrap();
    // A record above the limit of a blob ends the commit where a crash could.
    let progress = BTreeMap::from([(1, Some(vec![0; (64 << 20) + 1]))]);
    assert!(member.db.commit(&progress).is_err());
    assert_eq!(member.restart().query(SELECT).unwrap(), "");
}

#[test]
fn a_backup_of_a_lagging_member_has_every_acknowledged_write() {
    let cluster = Cluster::new();
    let members = NODES.map(|id| Db::open(cluster.settings(id)).unwrap());
    members.iter().for_each(|db| db.migrate(&[SCHEMA]).unwrap());
    let [writer, _, lagging] = &members;
    lagging.member().isolate(true).unwrap();
    // The member handles requests in order, so it is cut off when this returns.
    lagging.member().status().unwrap();
    writer.execute(INSERT, ()).unwrap();

    let mut backup = pin!(lagging.backup_async(cluster.path("lagging")));
    assert!(
        backup
            .as_mut()
            .poll(&mut Context::from_waker(Waker::noop()))
            .is_pending()
    );
    // If the first backup did not wait, it would pin its state long before a later one is complete.
    writer.backup(cluster.path("later")).unwrap();
    lagging.member().isolate(false).unwrap();
    block_on(backup).unwrap();
    let copy = Connection::open(cluster.path("lagging")).unwrap();
    assert_eq!(rows(&copy, SELECT).unwrap(), "kept");
}

/// The write succeeds on the other members. If it only failed here, this one would continue without
/// it.
#[test]
fn a_write_that_meets_a_damaged_page_stops_its_member() {
    let mut intact = Member::new(SCHEMA);
    let [page, size] = [
        "SELECT rootpage FROM sqlite_schema WHERE name = 'notes'",
        "PRAGMA page_size",
    ]
    .map(|sql| intact.query(sql).unwrap().parse::<usize>().unwrap());
    // An export is the file without a write-ahead log, which would have an intact copy of the page.
    let mut file = Vec::new();
    let dir = TempDir::new().unwrap();
    intact.db.export().unwrap()(&mut file).unwrap();
    file[(page - 1) * size..][..size].fill(0);
    fs::write(dir.path().join("0.sqlite"), file).unwrap();

    let mut damaged = Sqlite::<App>::open(dir.path()).unwrap();
    let error = damaged.apply(statements(&[INSERT]), &at(2)).unwrap_err();
    // For a full disk, the member would retry instead.
    assert_ne!(error.kind(), io::ErrorKind::StorageFull);
}
