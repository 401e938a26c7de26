//! Kills real processes at the worst moments, while clients write to all of them.
//!
//! `SQLITE_TEST_MB` sets the size of the database, and `SQLITE_TEST_PROGRAM` another build.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::time::Duration;
use std::{env, fs, thread};

use serde_json::json;

use crate::cluster::{Client, Cluster, NODES, ROW, size, until};

fn cluster() -> Cluster {
    let built = env!("CARGO_BIN_EXE_raft-sqlite");
    Cluster::new(env::var("SQLITE_TEST_PROGRAM").unwrap_or(built.into()))
}

#[derive(Default)]
struct Load {
    next_key: AtomicU64,
    acknowledged: Mutex<BTreeSet<u64>>,
    /// For each node, how many requests it has accepted without ever responding.
    cut_off: [AtomicU64; 4],
    is_over: AtomicBool,
}

impl Load {
    /// The table has no unique key, so a command that ran twice would leave two rows.
    fn write(&self, client: Client, id: u16) {
        while !self.is_over.load(SeqCst) {
            let key = self.next_key.fetch_add(1, SeqCst);
            let body = json!([
                ["INSERT INTO keys VALUES(?)", [key]],
                ["UPDATE total SET n = n + 1", []],
            ]);
            match client.call(id, "/execute", &body.to_string()) {
                Ok((200, _)) => _ = self.acknowledged.lock().unwrap().insert(key),
                Ok((code, body)) => assert_eq!(code, 503, "{body}"),
                Err(error) if error.kind() == ErrorKind::ConnectionRefused => {}
                Err(_) => _ = self.cut_off[id as usize].fetch_add(1, SeqCst),
            }
            thread::sleep(Duration::from_millis(5));
        }
    }

    fn await_writes(&self) {
        let count = || self.acknowledged.lock().unwrap().len();
        let goal = count() + 20;
        until(|| (count() >= goal).then_some(()));
    }
}

/// Stops the clients even if the test panics.
struct Stop<'a>(&'a Load);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.is_over.store(true, SeqCst);
    }
}

/// Repeats a kill until it has hit its phase.
fn repeat(what: &str, mut hits: impl FnMut() -> bool) {
    let attempt = (1..=20).find(|_| hits());
    println!("{what}: hit in attempt {}", attempt.expect(what));
}

fn kill_during_writes(cluster: &mut Cluster, load: &Load, victims: fn(u16) -> Vec<u16>) -> bool {
    let victims = victims(cluster.client.healthy_leader());
    let cut_off = || {
        victims
            .iter()
            .map(|id| load.cut_off[*id as usize].load(SeqCst))
            .sum::<u64>()
    };
    load.await_writes();
    let before = cut_off();
    victims.iter().for_each(|id| cluster.kill(*id));
    victims.iter().for_each(|id| cluster.start(*id));
    cluster.client.healthy_leader();
    cut_off() > before
}

/// Deletes a part of a node's files while it is down.
fn delete(cluster: &mut Cluster, id: u16, part: &str) {
    cluster.kill(id);
    fs::remove_dir_all(cluster.path(id, part)).unwrap();
    cluster.start(id);
}

/// Deletes a part of a follower, and kills the node on which the phase then creates its file. The
/// file is renamed at the end of the phase, so the kill was in time if it is still there.
fn kill_in_phase(cluster: &mut Cluster, part: &str, (folder, extension): (&str, &str)) -> bool {
    let (client, follower) = (cluster.client, cluster.client.healthy_leader() % 3 + 1);
    // An export that is left from the previous transfer could be used again.
    let has_export = |id| size(&cluster.path(id, "raft/snapshots")) > 100_000;
    until(|| (!NODES.into_iter().any(has_export)).then_some(()));
    delete(cluster, follower, part);
    thread::scope(|scope| {
        let read = scope.spawn(|| client.sql(follower, "/query", "SELECT 1"));
        let found = until(|| {
            let file = |id| Some((id, cluster.file(id, folder, extension)?));
            let found = NODES.into_iter().find_map(file);
            (found.is_some() || read.is_finished()).then_some(found)
        });
        found.is_some_and(|(id, file)| {
            cluster.kill(id);
            let was_in_time = file.exists();
            cluster.start(id);
            was_in_time
        })
    })
}

fn inject_faults(cluster: &mut Cluster, load: &Load) {
    repeat("leader", || {
        kill_during_writes(cluster, load, |it| vec![it])
    });
    repeat("follower", || {
        kill_during_writes(cluster, load, |it| vec![it % 3 + 1])
    });
    for (what, deleted, phase) in [
        (
            "export after deleting the database",
            "db",
            ("raft/snapshots", "tmp"),
        ),
        (
            "download after deleting the data directory",
            "raft",
            ("raft/snapshots", "part"),
        ),
        ("import after deleting both", "", ("db", "import")),
        ("import beside the old database", "raft", ("db", "import")),
    ] {
        repeat(what, || kill_in_phase(cluster, deleted, phase));
        verify(cluster.client, load);
    }
    let leader = cluster.client.healthy_leader();
    delete(cluster, leader, "db");
    repeat("all", || {
        kill_during_writes(cluster, load, |_| NODES.into())
    });
    load.await_writes();
}

/// Every acknowledged row exists exactly once on every node, and no command has run in part.
fn verify(client: Client, load: &Load) {
    let acknowledged = load.acknowledged.lock().unwrap().clone();
    for id in NODES {
        let whole =
            "SELECT count(*) = (SELECT n FROM total), count(*) = count(DISTINCT key) FROM keys";
        assert_eq!(
            client.sql(id, "/query", whole),
            json!([[1, 1]]),
            "node {id}"
        );
        let rows = client.sql(id, "/query", "SELECT key FROM keys");
        let keys = rows.as_array().unwrap().iter();
        let keys: BTreeSet<_> = keys.map(|it| it[0].as_u64().unwrap()).collect();
        let lost: Vec<_> = acknowledged.difference(&keys).collect();
        assert!(lost.is_empty(), "node {id} has lost {lost:?}");
    }
}

#[test]
fn every_acknowledged_row_exists_once_on_every_node() {
    let megabytes = env::var("SQLITE_TEST_MB").map_or(8, |it| it.parse().unwrap());
    let (mut cluster, load) = (cluster(), &Load::default());
    let client = cluster.client;
    NODES.into_iter().for_each(|id| cluster.start(id));
    client.fill(megabytes);
    client.sql(1, "/execute", "CREATE TABLE IF NOT EXISTS keys(key)");
    client.sql(
        1,
        "/execute",
        "CREATE TABLE IF NOT EXISTS total AS SELECT 0 AS n",
    );
    thread::scope(|scope| {
        let _stop = Stop(load);
        for id in NODES {
            scope.spawn(move || load.write(client, id));
        }
        inject_faults(&mut cluster, load);
    });
    verify(client, load);
    println!(
        "{} acknowledged rows",
        load.acknowledged.lock().unwrap().len()
    );

    // A write without a response may still be applied, so this compares only the earlier rows.
    let last = &client.sql(1, "/query", "SELECT max(rowid) FROM keys")[0][0];
    let digest = format!("SELECT sum(rowid * key) FROM keys WHERE rowid <= {last}");
    let digests = NODES.map(|id| client.sql(id, "/query", &digest));
    assert!(digests.iter().all(|it| *it == digests[0]), "{digests:?}");
    let ballast =
        format!("SELECT count(*) FROM ballast WHERE body = printf('%.{ROW}c', char(97 + id % 26))");
    for id in NODES {
        assert_eq!(
            client.sql(id, "/query", &ballast)[0][0],
            megabytes * 1_000_000 / ROW
        );
    }
    for id in NODES {
        cluster.kill(id);
        let db = rusqlite::Connection::open(cluster.file(id, "db", "sqlite").unwrap()).unwrap();
        let result = db.query_row("PRAGMA integrity_check", [], |row| row.get(0));
        assert_eq!(result, Ok("ok".to_owned()));
    }
}

#[test]
fn one_command_starts_three_nodes() {
    let mut cluster = Cluster::new(env!("CARGO_BIN_EXE_raft-sqlite"));
    let client = cluster.client;
    cluster.start(0);
    client.sql(
        1,
        "/execute",
        "CREATE TABLE IF NOT EXISTS t AS SELECT 7 AS a",
    );
    assert_eq!(client.sql(3, "/query", "SELECT a FROM t"), json!([[7]]));
    let refused = client.call(2, "/query", r#"[["DELETE FROM t", []]]"#);
    assert_eq!(refused.unwrap(), (400, "a query must not write".into()));
}
