//! A node outlasts a full disk, a quota and a lack of file descriptors.
#![cfg(target_os = "linux")]

use std::{collections::BTreeMap, collections::BTreeSet, io::Read, net::TcpStream, path::Path};
use std::{env, fs, process::Command, thread, time::Duration};

use raft_driver_mio::raft_core::{LogIndex, Term};
use raft_driver_mio::raft_replica::{At, Database};
use raft_sqlite::Sqlite;
use rustix::io::Errno;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::json;
use tempfile::TempDir;

use crate::cluster::{Cluster, size, until};
use crate::sql::command;

const PROGRAM: &str = env!("CARGO_BIN_EXE_raft-sqlite");
const CREATE: &str = "CREATE TABLE IF NOT EXISTS t(k PRIMARY KEY, v)";
const COUNT: &str = "SELECT count(*) FROM t";

/// Starts three nodes, the first one with `command`.
fn cluster(command: Command) -> Cluster {
    let mut cluster = Cluster::new(PROGRAM);
    cluster.start_with(1, command);
    [2, 3].into_iter().for_each(|id| cluster.start(id));
    cluster.client.sql(2, "/execute", CREATE);
    cluster.client.healthy_leader();
    cluster
}

#[test]
fn a_node_waits_while_its_disk_or_its_quota_is_full() {
    let (dir, mut command) = (TempDir::new().unwrap(), Command::new(PROGRAM));
    let library = dir.path().join("failing_writes.so");
    let source = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../rusqlite/tests/failing_writes.c"
    );
    let mut cc = Command::new("cc");
    cc.args(["-shared", "-fPIC", source, "-o"]).arg(&library);
    assert!(cc.status().unwrap().success());
    command.env("LD_PRELOAD", &library);
    let mut cluster = cluster(command);
    let (client, root) = (cluster.client, cluster.path(1, ".."));
    // A small write fails in `commit`, and one that is larger than SQLite's cache in `apply`.
    let cases = [Errno::NOSPC, Errno::DQUOT].map(|error| [(error, 1), (error, 5_000_000)]);
    for (key, (error, size)) in cases.concat().into_iter().enumerate() {
        let insert = format!("REPLACE INTO t VALUES({key}, zeroblob({size}))");
        fs::write(root.join("errno"), error.raw_os_error().to_string()).unwrap();
        thread::scope(|scope| {
            scope.spawn(|| client.sql(2, "/execute", &insert));
            until(|| fs::remove_file(root.join("failed")).ok());
            fs::remove_file(root.join("errno")).unwrap();
        });
        assert_eq!(client.sql(1, "/query", COUNT), json!([[key + 1]]));
        let _ = fs::remove_file(root.join("failed"));
    }
    cluster.kill(1);
}

/// A vote, a new log segment and a snapshot each create a file, and the node would stop if it could not.
#[test]
fn a_node_votes_and_compacts_while_clients_hold_all_the_descriptors_they_can() {
    const LIMIT: usize = 128;
    let mut cluster = cluster(Command::new(PROGRAM));
    let client = cluster.client;
    // This makes another node the leader.
    cluster.kill(1);
    client.sql(2, "/execute", CREATE);
    let mut command = Command::new("sh");
    let script = format!(r#"ulimit -Sn {LIMIT} && exec "$0" "$1""#);
    command.args(["-c", &script, PROGRAM]);
    cluster.start_with(1, command);
    let leader = client.healthy_leader();

    let connect = |_| TcpStream::connect((client.0, 7501)).unwrap();
    let idle: Vec<_> = (0..LIMIT).map(connect).collect();
    let mut response = String::new();
    (&idle[LIMIT - 1]).read_to_string(&mut response).unwrap();
    assert!(response.contains("503") && response.contains("too many connections"));

    // From here on, every majority needs node 1.
    let (killed, other) = if leader == 2 { (2, 3) } else { (3, 2) };
    cluster.kill(killed);
    let list = |folder| {
        let files = fs::read_dir(cluster.path(1, folder)).unwrap();
        let files = files.map(|it| it.unwrap().path());
        files
            .filter(|it| it.extension() != Some("tmp".as_ref()))
            .collect::<BTreeSet<_>>()
    };
    let (segments, snapshots) = (list("raft/log"), list("raft/snapshots"));
    let write = json!([["REPLACE INTO t VALUES(1, ?)", ["x".repeat(1 << 20)]]]).to_string();
    while list("raft/log") == segments || list("raft/snapshots") == snapshots {
        client.retry(other, "/execute", &write);
    }
    drop(idle);
    assert_eq!(client.sql(1, "/query", COUNT), json!([[1]]));
    cluster.kill(1);
}

/// The limit applies to a whole process, so this test runs itself in another one.
#[test]
fn the_database_commits_and_checkpoints_without_file_descriptors() {
    let Some(dir) = env::var_os("SQLITE_TEST_CHILD_DIR") else {
        let (dir, test) = (TempDir::new().unwrap(), thread::current());
        let mut child = Command::new(env::current_exe().unwrap());
        child.args(["--exact", test.name().unwrap()]);
        let output = child.env("SQLITE_TEST_CHILD_DIR", dir.path()).output();
        let output = String::from_utf8(output.unwrap().stdout).unwrap();
        return assert!(output.contains(" 1 passed"), "{output}");
    };
    let mut db = Sqlite::open(dir.as_ref()).unwrap();
    let none = Rlimit {
        current: Some(0),
        ..getrlimit(Resource::Nofile)
    };
    setrlimit(Resource::Nofile, none).unwrap();
    let at = At {
        index: LogIndex(1),
        term: Term(1),
        time: Duration::ZERO,
        seed: 0,
        version: Sqlite::VERSION,
    };
    let insert = command(&[CREATE, "INSERT INTO t(v) VALUES(zeroblob(30000))"]);
    let progress = BTreeMap::from([(0, Some(vec![1]))]);
    // Only a checkpoint makes this file grow.
    let file = Path::new(&dir).join("0.sqlite");
    until(|| {
        db.apply(insert.clone(), &at).unwrap().unwrap();
        db.commit(&progress).unwrap();
        (size(&file) > 100_000).then_some(())
    });
    db.rollback().unwrap();
    db.sync().unwrap();
    assert_eq!(db.progress().unwrap().len(), 1);
}
