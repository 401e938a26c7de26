//! `raft kv`, `raft backup` and `raft restore`.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::process::{Command, Stdio};
use std::time::Instant;

use raft_driver_mio::control::Request;

use super::QUICK;
use crate::common::hosts::{Hosts, Lines, Node, Process, leader, raft, said, take_leader};
use crate::common::redis::Client;
use crate::common::wait_until;

/// The option of a node and of its clients. TCP and UDP may have the same address.
pub(super) fn at(hosts: &Hosts, id: u64) -> String {
    format!("--kv={}", hosts.address(id))
}

/// Runs `raft`, and returns its exit status and its output.
pub(super) fn run(arguments: &[&str]) -> (i32, String) {
    let (status, text, error) = said(&mut raft(arguments));
    (status.expect("an end"), text + &error)
}

/// One node, and the option with its address.
pub(super) fn one() -> (Hosts, Node, String) {
    let hosts = Hosts::new(1);
    let at = at(&hosts, 1);
    let node = hosts.start(1, &[&at, QUICK]);
    node.line(&["kv_ready"]);
    node.line(&["event=admitted"]);
    (hosts, node, at)
}

pub(super) fn done(text: &str) -> (i32, String) {
    (0, text.to_owned())
}

#[test]
fn an_operator_reads_and_changes_keys() {
    let hosts = Hosts::new(1);
    let config = hosts.path("raft.toml");
    let password = hosts.path("password");
    fs::write(&password, "secret\n").expect("a file");
    let address = hosts.address(1);
    let text =
        format!("kv = {address:?}\nkv-password-file = \"$CREDENTIALS_DIRECTORY/password\"\n");
    fs::write(&config, text).expect("a file");
    let with_credentials = |mut command: Command| {
        command.env("CREDENTIALS_DIRECTORY", hosts.dir.path());
        command
    };
    let command = hosts.member("node", 1, &["--config", &config, QUICK]);
    let node = Node::spawn(with_credentials(command), 1, hosts.state_dir(1));
    node.line(&["kv_ready"]);
    let kv = |arguments: &[&str]| {
        let command = raft([&["kv", "--config", &config], arguments].concat());
        let (status, text, error) = said(&mut with_credentials(command));
        (status.expect("an end"), text + &error)
    };
    assert_eq!(kv(&["get", "a"]), (1, String::new()));
    assert_eq!(kv(&["set", "a", "-5"]), done(""));
    assert_eq!(kv(&["get", "a"]), done("-5\n"));
    assert_eq!(kv(&["del", "a"]), done(""));
    assert_eq!(kv(&["get", "a"]), (1, String::new()));
    assert_eq!(kv(&["set", "a", "1", "--ttl=1ms"]), done(""));
    crate::common::wait_until("the key has expired", || kv(&["get", "a"]).0 == 1);

    for command in ["get", "watch"] {
        let (status, error) = run(&["kv", command, "a", &at(&hosts, 1)]);
        assert_eq!(status, 3, "{error}");
        assert!(error.contains("NOAUTH"), "{error}");
    }
    let (status, error) = run(&["kv", "get", "a"]);
    assert_eq!(status, 78, "{error}");
    assert!(error.contains("kv: missing: pass --kv"), "{error}");
    let (status, error) = run(&["kv", "get", "a", &at(&hosts, 2)]);
    assert_eq!(status, 3, "{error}");
    assert!(error.contains("a member is running there"), "{error}");
}

/// Splits a line of a backup at its expiry, if it has one.
fn split_date(line: &str) -> (&str, Option<i64>) {
    match line.rsplit_once(",\"expires\":") {
        Some((entry, date)) => (entry, Some(date.trim_end_matches('}').parse().unwrap())),
        None => (line, None),
    }
}

#[test]
fn a_restored_store_is_the_one_of_the_backup() {
    let (hosts, _node, at) = one();
    let mut client = Client::connect(hosts.address(1));
    let mut send = |command: &str| {
        client.send(command);
        assert_eq!(client.line(), "+OK\r\n");
    };
    let value = "é\\n".repeat(200_000);
    for command in [
        "SET text \"a\\n\\x00\\\"\"\r\n",
        "SET \"\\xff\" \"\\xfe\"\r\n",
        "SET ends 1 EX 1000\r\n",
        "SET ended 1 EX 1000\r\n",
        &format!(
            "*3\r\n$3\r\nSET\r\n$5\r\nlarge\r\n${}\r\n{value}\r\n",
            value.len()
        ),
    ] {
        send(command);
    }
    for first in (0..5_000).step_by(500) {
        let pairs = (first..first + 500).map(|key| format!(" key:{key} {key}"));
        send(&format!("MSET{}\r\n", pairs.collect::<String>()));
    }
    let [first, second] = ["first", "second"].map(|name| hosts.path(name));
    fs::write(&first, "").expect("a file");
    assert_eq!(run(&["backup", &first, &at]), done("5005 keys\n"));

    send("FLUSHALL\r\n");
    send("SET text other\r\n");
    let began = Instant::now();
    assert_eq!(
        run(&["restore", "--same-cluster", &first, &at]),
        done("5005 keys\n")
    );
    assert_eq!(run(&["backup", &second, &at]), done("5005 keys\n"));
    // A lifetime counts from its log entry, so a write that waits postpones the expiry. A backup
    // ignores up to a second of that.
    let possible_delays = 1_000..=began.elapsed().as_millis() as i64;
    let [first, second] = [first, second].map(|path| fs::read_to_string(path).expect("a file"));
    // The last line has a checksum of the others, and the term, which can change between the two
    // backups.
    let [before, after] = [&first, &second].map(|text| text.lines().rev().skip(1).map(split_date));
    assert_eq!(first.lines().count(), second.lines().count());
    for ((entry, date), (restored, restored_date)) in before.zip(after) {
        assert!(entry == restored, "{entry:.80} became {restored:.80}");
        assert_eq!(date.is_some(), restored_date.is_some(), "{entry:.80}");
        let delay = restored_date.unwrap_or(0) - date.unwrap_or(0);
        let is_possible = delay == 0 || possible_delays.contains(&delay);
        assert!(is_possible, "{entry:.80} has moved by {delay} ms");
    }
    assert!(first.contains("{\"key\":[255],\"value\":[254]}\n"));
    let files = fs::read_dir(hosts.dir.path()).expect("a directory");
    let names = files.map(|file| file.expect("a file").file_name());
    assert!(
        !names
            .into_iter()
            .any(|name| name.to_string_lossy().starts_with('.'))
    );
}

#[test]
fn a_restore_says_that_keys_had_expired() {
    let (hosts, _node, at) = one();
    let lines = "{\"key\":\"a\",\"value\":\"1\",\"expires\":1000}\n\
                 {\"key\":\"b\",\"value\":\"2\",\"expires\":7000000000000}\n";
    let file = hosts.path("backup");
    let crc32 = crc32fast::hash(lines.as_bytes());
    fs::write(&file, format!("{lines}{{\"keys\":2,\"crc32\":{crc32}}}\n")).expect("a file");
    let (status, text) = run(&["restore", "--same-cluster", &file, &at]);
    assert!(status == 0 && text.contains("1 of 2 keys"), "{text}");
    assert!(!text.contains("differs"), "{text}");
}

#[test]
fn a_backup_from_a_differing_member_warns_and_stays_valid() {
    let (hosts, mut node, at) = one();
    assert_eq!(run(&["kv", "set", "a", "1", &at]), done(""));
    node.kill();
    // The report of node 1, as 0.1.3 stores it. Without another member, no comparison clears it.
    let id = 1_u64.to_le_bytes();
    let report = [&id[..], &crc32fast::hash(&id).to_le_bytes()].concat();
    fs::write(hosts.state_dir(1).join("differences"), report).expect("a file");
    let node = hosts.start(1, &[&at, QUICK]);
    node.line(&["kv_ready"]);
    let file = hosts.path("backup");
    for target in [&file, "-"] {
        wait_until("the backup warns", || {
            let (status, _, error) = said(&mut raft(["backup", target, &at]));
            status == Some(0) && error.contains("warning: the state of the member")
        });
    }
    let output = fs::File::create(&file).expect("a file");
    let mut merged = raft(["backup", "-", &at]);
    merged
        .stderr(output.try_clone().expect("a file"))
        .stdout(output);
    assert!(merged.status().expect("a process").success());
    assert_eq!(run(&["verify", &file]).0, 0);
}

#[test]
fn a_damaged_backup_changes_nothing() {
    let (hosts, _node, at) = one();
    let file = hosts.path("backup");
    for key in ["a", "b"] {
        assert_eq!(run(&["kv", "set", key, "old", &at]), done(""));
    }
    assert_eq!(run(&["backup", &file, &at]), done("2 keys\n"));
    assert_eq!(run(&["kv", "set", "a", "new", &at]), done(""));
    let good = fs::read_to_string(&file).expect("a file");
    let lines: Vec<&str> = good.split_inclusive('\n').collect();
    for damaged in [
        String::new(),
        lines[..2].concat(),
        lines[1..].concat(),
        good[..good.len() - 9].to_owned(),
        good.replacen("\"term\":", "\"term\":1", 1),
        good.replacen("old", "odd", 1),
        [&good, lines[0]].concat(),
    ] {
        fs::write(&file, &damaged).expect("a file");
        let (status, error) = run(&["restore", &file, &at]);
        assert_eq!(status, 1, "{damaged}: {error}");
        assert!(
            error.contains("truncated or corrupt") && error.contains("nothing has changed"),
            "{error}"
        );
        assert_eq!(run(&["kv", "get", "a", &at]), done("new\n"));
    }
    for path in ["/dev/null", &hosts.path("none/backup"), "/"] {
        let (status, error) = run(&["backup", path, &at]);
        assert_eq!(status, 1, "{error}");
        assert!(error.contains(path), "{error}");
    }
}

/// Reads a request of `raft`, and returns its words.
pub(super) fn request(input: &mut impl BufRead) -> Vec<String> {
    let mut line = || {
        let mut line = String::new();
        input.read_line(&mut line).expect("a line");
        line.trim_end().to_owned()
    };
    let count = line()[1..].parse().expect("a number");
    (0..count).map(|_| (line(), line()).1).collect()
}

#[test]
fn a_backup_replaces_what_a_killed_one_has_left() {
    let (hosts, _node, at) = one();
    let dir = hosts.path("backups");
    fs::create_dir(&dir).expect("a directory");
    let file = format!("{dir}/backup");
    // This store never responds.
    let store = TcpListener::bind("127.0.0.1:0").expect("a port");
    let silent = format!("--kv={}", store.local_addr().expect("an address"));
    for _ in 0..2 {
        let mut backup = Process(raft(["backup", &file, &silent]).spawn().expect("a process"));
        let (socket, _) = store.accept().expect("a client");
        // Keep the socket open, or the command would exit and clean up before it is killed.
        assert_eq!(request(&mut BufReader::new(&socket))[0], "INFO");
        backup.kill();
    }
    let names = || {
        let files = fs::read_dir(&dir).expect("a directory");
        let names = files.map(|file| file.expect("a file").file_name());
        names.collect::<Vec<_>>()
    };
    assert_eq!(names(), ["backup.part"]);
    assert_eq!(run(&["backup", &file, &at]), done("0 keys\n"));
    assert_eq!(names(), ["backup"]);
}

/// The store discards old changes, so a watch on idle keys must not keep an old cursor.
#[test]
fn a_watch_of_idle_keys_continues_from_the_latest_change() {
    let store = TcpListener::bind("127.0.0.1:0").expect("a port");
    let at = format!("--kv={}", store.local_addr().expect("an address"));
    let watch = raft(["kv", "watch", "quiet", &at]).spawn();
    let _watch = Process(watch.expect("a process"));
    let (mut socket, _) = store.accept().expect("a client");
    let mut input = BufReader::new(socket.try_clone().expect("a socket"));
    let mut last = 0;
    let mut seen = Vec::new();
    while seen.len() < 3 {
        let words = request(&mut input);
        let response = match &*words[1] {
            "LAST" => {
                last += 1;
                format!("$3\r\n{last}-0\r\n")
            }
            "SCAN" => "*2\r\n$1\r\n0\r\n*0\r\n".to_owned(),
            _ => {
                seen.extend(words.last().cloned());
                "*-1\r\n".to_owned()
            }
        };
        socket.write_all(response.as_bytes()).expect("sent");
    }
    assert_eq!(seen, ["1-0", "2-0", "3-0"]);
}

/// If clients used up its file descriptors, it could not write its state, and would exit.
#[test]
fn a_member_reserves_file_descriptors_for_itself() {
    let hosts = Hosts::new(1);
    let node = hosts.member("node", 1, &[&at(&hosts, 1), "--insecure", QUICK]);
    let mut limited = Command::new("sh");
    limited.args(["-c", "ulimit -n 210; exec \"$0\" \"$@\""]);
    limited.arg(node.get_program()).args(node.get_args());
    for (name, _) in node.get_envs() {
        limited.env_remove(name);
    }
    let node = Node::spawn(limited, 1, hosts.state_dir(1));
    node.line(&["kv_ready"]);
    let connect = || Client::connect(hosts.address(1));
    let clients: Vec<Client> = (0..10).map(|_| connect()).collect();
    assert_eq!(
        connect().line(),
        "-ERR 10 clients are connected to this member, the limit `connections`\r\n"
    );
    drop(clients);
    crate::common::wait_until("there is room", || {
        run(&["kv", "set", "a", "1", &at(&hosts, 1)]).0 == 0
    });
}

#[test]
fn a_watch_continues_after_a_failover_and_a_restart() {
    let hosts = Hosts::new(3);
    let start = |id| hosts.start(id, &[&at(&hosts, id)]);
    let mut nodes: Vec<Node> = (1..=3).map(start).collect();
    leader(&nodes);
    let set = |id, key: &str, value: &str| {
        assert_eq!(run(&["kv", "set", key, value, &at(&hosts, id)]), done(""));
    };
    set(1, "c/a", "1");
    set(1, "c/b", "1");
    set(2, "other", "1");
    // It watches the leader, which then crashes.
    let (mut lost, _) = take_leader(&mut nodes);
    let mut command = raft(["kv", "watch", "c/", &at(&hosts, lost.id)]);
    let child = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn();
    let mut watch = Process(child.expect("raft starts"));
    let lines = Lines::of(watch.0.stdout.take().expect("a pipe"));
    let next = || lines.next().expect("a line");
    assert_eq!(next(), r#"{"key":"c/a","value":"1"}"#);
    assert_eq!(next(), r#"{"key":"c/b","value":"1"}"#);
    let other = nodes[0].id;
    set(other, "c/a", "2");
    assert_eq!(next(), r#"{"key":"c/a","value":"2"}"#);
    lost.kill();
    set(other, "c/a", "3");
    assert_eq!(run(&["kv", "del", "c/b", &at(&hosts, other)]), done(""));
    let _again = start(lost.id);
    assert_eq!(next(), r#"{"key":"c/b","value":null}"#);
    assert_eq!(next(), r#"{"key":"c/a","value":"3"}"#);
    set(other, "c/c", "1");
    assert_eq!(next(), r#"{"key":"c/c","value":"1"}"#);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_watch_reports_a_member_that_is_cut_off_and_ends_on_a_removed_one_in_ci() {
    let hosts = Hosts::new(3);
    let nodes = [1, 2, 3].map(|id| hosts.start(id, &[&at(&hosts, id)]));
    leader(&nodes);
    let set = |value| assert_eq!(run(&["kv", "set", "a", value, &at(&hosts, 1)]), done(""));
    set("old");
    let mut command = raft(["kv", "watch", "a", &at(&hosts, 3)]);
    let child = command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn();
    let mut watch = Process(child.expect("raft starts"));
    let values = Lines::of(watch.0.stdout.take().expect("a pipe"));
    let errors = Lines::of(watch.0.stderr.take().expect("a pipe"));
    values.find(&["old"]);
    nodes[2].ask(&Request::Isolate { on: true });
    set("new");
    errors.find(&["may be out of date"]);
    nodes[2].ask(&Request::Isolate { on: false });
    errors.find(&["responding again"]);
    values.find(&["new"]);
    assert_eq!(hosts.ask(1, &["remove", "3"]).0, Some(0));
    errors.find(&["removed"]);
    assert_eq!(watch.wait(), Some(3));
}

#[test]
fn the_limits_of_the_store_are_options() {
    let hosts = Hosts::new(1);
    let at = at(&hosts, 1);
    let file = hosts.path("file");
    let (code, words) = hosts.refusal(1, &["--init", &at, "--kv-max-request=64MiB"]);
    assert!(code == Some(78) && !hosts.state_dir(1).exists(), "{words}");
    fs::write(&file, "kv-max-key = 3").expect("a file");
    let mut command = hosts.member(
        "node",
        1,
        &[&at, QUICK, "--config", &file, "--kv-max-connections=1"],
    );
    command.env("RAFT_KV_MAX_VALUE", "2MiB");
    let node = Node::spawn(command, 1, hosts.state_dir(1));
    node.line(&["kv_ready"]);
    let connect = || Client::connect(hosts.address(1));
    let mut client = connect();
    for (key, size, part) in [
        ("abc", 2 << 20, "+OK"),
        ("abcd", 1, "`key`, 3 "),
        ("a", (2 << 20) + 1, "`value`"),
    ] {
        let length = key.len();
        let value = "v".repeat(size);
        client.send(&format!(
            "*3\r\n$3\r\nSET\r\n${length}\r\n{key}\r\n${size}\r\n{value}\r\n"
        ));
        let response = client.line();
        assert!(response.contains(part), "{response}");
    }
    Lines::of(connect().0).find(&["-ERR 1 client"]);
}

/// A client that retries only once must not reach the stopping member again.
#[test]
fn a_stopping_member_closes_its_port_before_its_connections() {
    let hosts = Hosts::new(3);
    let mut nodes = Vec::from_iter((1..=3).map(|id| hosts.start(id, &[&at(&hosts, id)])));
    leader(&nodes);
    let (old, _) = take_leader(&mut nodes);
    old.wait_for_log("kv_ready");
    let mut client = Client::connect(hosts.address(old.id));
    assert_eq!(client.ask("INCR a"), ":1");
    old.signal(rustix::process::Signal::TERM);
    while client.0.get_mut().write_all(b"INCR a\r\n").is_ok()
        && client
            .0
            .read_line(&mut String::new())
            .is_ok_and(|length| length > 0)
    {}
    assert!(std::net::TcpStream::connect(hosts.address(old.id)).is_err());
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_store_that_keeps_refusing_connections_has_a_condition_and_stays_ready_in_ci() {
    let hosts = Hosts::new(1);
    let refused = raft_driver_mio::status::Condition::ClientsRefused;
    let at = at(&hosts, 1);
    let node = hosts.start(1, &[&at, QUICK, "--kv-max-connections=2"]);
    node.line(&["kv_ready"]);
    let connect = || std::net::TcpStream::connect(hosts.address(1)).expect("a connection");
    let leaked = [connect(), connect()];
    wait_until("the condition", || {
        drop(connect());
        node.status()
            .is_some_and(|status| status.conditions.contains(&refused) && status.is_ready())
    });
    assert!(hosts.ask(1, &["members"]).1.contains("keeps refusing"));
    drop(leaked);
    node.wait_for_condition(refused, false);
}

#[test]
fn the_data_directory_leads_to_the_store_and_its_password() {
    let hosts = Hosts::new(1);
    hosts.write_secret("pass$word", "secret\n");
    let options = [&*at(&hosts, 1), "--kv-password-file=pass$$word", QUICK];
    let mut command = hosts.member("node", 1, &options);
    command.current_dir(&hosts.dir);
    let node = Node::spawn(command, 1, hosts.state_dir(1));
    node.wait_for_log("event=ready");
    let backup = hosts.path("backup");
    for (arguments, output) in [
        (&["kv", "set", "a", "1"][..], ""),
        (&["backup", &backup], "1 keys\n"),
        (&["restore", "--same-cluster", &backup], "1 keys\n"),
    ] {
        let (status, text, error) = hosts.ask(1, arguments);
        assert_eq!((status, &*text), (Some(0), output), "{error}");
    }

    let get = |flags: &[&str], variable: &str, value: &str| {
        said(raft(["kv", "get", "a"]).args(flags).env(variable, value))
    };
    let state_dir = hosts.path(1);
    let nowhere = hosts.address(2);
    let flag = format!("--state-dir={state_dir}");
    assert_eq!(get(&[], "RAFT_STATE_DIR", &state_dir).1, "1\n");
    assert_eq!(get(&[&flag], "RAFT_KV", &nowhere).1, "1\n");
    assert_eq!(get(&[&flag], "RAFT_KV_PASSWORD_FILE", "missing").1, "1\n");
    // The password of this node must not go to an address that the user has chosen.
    for flags in [&[&*at(&hosts, 1)][..], &[&at(&hosts, 1), &flag]] {
        let (_, _, error) = get(flags, "RAFT_STATE_DIR", &state_dir);
        assert!(error.contains("NOAUTH"), "{error}");
    }
}

#[test]
fn the_data_directory_of_a_node_without_a_store_is_an_error() {
    let hosts = Hosts::new(1);
    let (status, _, error) = hosts.ask(1, &["kv", "get", "a"]);
    assert_eq!(status, Some(3), "{error}");
    let _nodes = hosts.start_all();
    let (status, _, error) = hosts.ask(1, &["kv", "get", "a"]);
    assert_eq!(status, Some(78), "{error}");
    assert!(error.contains("serves no store"), "{error}");
}
