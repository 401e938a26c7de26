//! A node outlasts a full disk, a quota and a lack of file descriptors.
#![cfg(target_os = "linux")]

use std::io::{Read, Write};
use std::net::TcpStream;
use std::{fs, process::Command, thread, time::Duration};

use rustix::io::Errno;
use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};
use serde_json::json;
use tempfile::TempDir;

use crate::cluster::{Cluster, until};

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
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/failing_writes.c");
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

#[test]
fn clients_cannot_use_up_the_file_descriptors() {
    const LIMIT: usize = 128;
    let mut command = Command::new("sh");
    command.args([
        "-c",
        &format!(r#"ulimit -Sn {LIMIT} && exec "$0" "$1""#),
        PROGRAM,
    ]);
    let mut cluster = cluster(command);
    let client = cluster.client;
    let connect = |_| TcpStream::connect((client.0, 7501)).unwrap();
    let idle: Vec<_> = (0..LIMIT).map(connect).collect();
    let mut response = String::new();
    (&idle[LIMIT - 1]).read_to_string(&mut response).unwrap();
    assert!(response.contains("503") && response.contains("too many connections"));
    client.sql(2, "/execute", "REPLACE INTO t VALUES(1, 1)");
    drop(idle);
    assert_eq!(client.sql(1, "/query", COUNT), json!([[1]]));
    cluster.kill(1);
}

#[test]
fn a_node_without_file_descriptors_still_commits() {
    let mut command = Command::new("sh");
    command.args(["-c", r#"echo $$ >pid && exec "$0" "$1""#, PROGRAM]);
    let mut cluster = cluster(command);
    let client = cluster.client;
    let pid = fs::read_to_string(cluster.path(1, "../pid")).unwrap();
    let pid = Pid::from_raw(pid.trim().parse().unwrap());
    let streams = [(); 4].map(|()| TcpStream::connect((client.0, 7501)).unwrap());
    // The node accepts connections in order, so it then has those above.
    client.sql(1, "/execute", CREATE);
    let usual = getrlimit(Resource::Nofile);
    let current = Some(0);
    prlimit(pid, Resource::Nofile, Rlimit { current, ..usual }).unwrap();
    for mut stream in streams {
        // Give a checkpoint the time to become due.
        thread::sleep(Duration::from_millis(150));
        let body = r#"[["REPLACE INTO t VALUES(1, 1)", []]]"#;
        let headers = format!(
            "content-type: application/json\r\ncontent-length: {}",
            body.len()
        );
        write!(stream, "POST /execute HTTP/1.0\r\n{headers}\r\n\r\n{body}").unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        assert!(response.starts_with("HTTP/1.0 200"), "{response}");
    }
    prlimit(pid, Resource::Nofile, usual).unwrap();
    assert_eq!(client.sql(1, "/query", COUNT), json!([[1]]));
    cluster.kill(1);
}
