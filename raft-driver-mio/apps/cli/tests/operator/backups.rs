//! Backups and restores destroy nothing unasked.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};

use super::kv::{done, one, request, run};
use crate::common::redis::Client;

fn names(folder: &std::path::Path) -> Vec<String> {
    let files = fs::read_dir(folder).expect("a directory");
    let names = files.map(|result| result.expect("a file").file_name().into_string());
    let mut names: Vec<String> = names.map(|result| result.expect("a name")).collect();
    names.sort();
    names
}

#[test]
fn the_backup_of_a_lost_cluster_is_kept_once_and_can_be_restored() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = |name: &str| folder.path().join(name).display().to_string();
    let file = path("backup");
    let kept = path("backup.kept-1");
    let (_hosts, _node, lost) = one();
    for value in ["first", "precious"] {
        assert_eq!(run(&["kv", "set", "a", value, &lost]), done(""));
        assert_eq!(run(&["backup", &file, &lost]), done("1 keys\n"));
    }
    let precious = fs::read(&file).expect("a file");

    let (_hosts, _node, new) = one();
    let (status, text) = run(&["backup", &file, &new]);
    assert!(status == 0 && text.contains(&kept), "{text}");
    assert_eq!(run(&["backup", &file, &new]), done("0 keys\n"));
    assert_eq!(run(&["restore", &kept, &new]), done("1 keys\n"));
    for _ in 0..2 {
        assert_eq!(run(&["backup", &file, &new]), done("1 keys\n"));
    }
    assert_eq!(names(folder.path()), ["backup", "backup.kept-1"]);

    // Equal keys are no sign of the same cluster, and a kept file is never replaced.
    let (status, text) = run(&["backup", &file, &lost]);
    assert!(status == 0 && text.contains("backup.kept-2"), "{text}");
    assert_eq!(fs::read(&kept).expect("a file"), precious);
}

#[test]
fn a_file_that_names_no_cluster_is_kept() {
    let (hosts, _node, at) = one();
    let released = crate::released::V0_1_4.read("log/backup.jsonl");
    for (name, content) in [("released", &released[..]), ("other", b"no backup")] {
        let file = hosts.path(name);
        fs::write(&file, content).expect("a file");
        let (status, text) = run(&["backup", &file, &at]);
        assert!(status == 0 && text.contains("warning"), "{text}");
        assert_eq!(fs::read(file + ".kept-1").expect("a file"), content);
    }
}

#[test]
fn with_a_member_that_names_no_cluster_only_a_much_smaller_backup_keeps_the_file() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("backup").display().to_string();
    let store = TcpListener::bind("127.0.0.1:0").expect("a port");
    let at = format!("--kv={}", store.local_addr().expect("an address"));
    for (length, is_kept) in [(1000, false), (600, false), (100, true)] {
        let value = "x".repeat(length);
        let (status, text) = std::thread::scope(|scope| {
            let backup = scope.spawn(|| run(&["backup", &file, &at]));
            let (mut socket, _) = store.accept().expect("a client");
            let mut input = BufReader::new(socket.try_clone().expect("a socket"));
            // The cluster id, the keys, the term, and whether the state differs.
            for _ in 0..4 {
                let response = match &*request(&mut input)[0] {
                    "INFO" => "$0\r\n\r\n".to_owned(),
                    _ => format!("*4\r\n:0\r\n$1\r\na\r\n${length}\r\n{value}\r\n$0\r\n\r\n"),
                };
                socket.write_all(response.as_bytes()).expect("sent");
            }
            backup.join().expect("no panic")
        });
        assert_eq!((status, text.contains("kept")), (0, is_kept), "{text}");
    }
    assert_eq!(names(folder.path()), ["backup", "backup.larger-1"]);
}

#[test]
fn a_much_smaller_backup_keeps_the_previous_one_among_a_limited_number() {
    let (_hosts, _node, at) = one();
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("backup").display().to_string();
    let is_kept = |letter: &str, length| {
        assert_eq!(
            run(&["kv", "set", "a", &letter.repeat(length), &at]),
            done("")
        );
        let (status, text) = run(&["backup", &file, &at]);
        assert_eq!(status, 0, "{text}");
        text.contains("less than half as large")
    };
    let exists = |letter: &str| {
        let read = |name| fs::read_to_string(folder.path().join(name)).expect("a file");
        names(folder.path())
            .into_iter()
            .any(|name| read(name).contains(&letter.repeat(100)))
    };
    assert!(!is_kept("A", 50_000) && !is_kept("A", 30_000));
    // Regular purges take all the names.
    for letter in ["A", "B", "C", "D", "E"] {
        assert!(!is_kept(letter, 50_000) && is_kept("x", 1));
    }
    // After a mistaken deletion, a small state grows and shrinks.
    assert!(!is_kept("P", 10_000) && is_kept("x", 1));
    for _ in 0..6 {
        assert!(!is_kept("x", 1000) && is_kept("x", 1));
    }
    assert_eq!(
        ["A", "B", "C", "D", "E", "P"].map(exists),
        [false, false, true, true, true, true]
    );
    assert_eq!(names(folder.path()).len(), 6);
}

/// Writes a backup in which each key has the value `old`.
fn write_backup(file: &str, keys: &[(String, Option<u64>)]) {
    let line = |(key, expires): &(String, Option<u64>)| {
        serde_json::json!({ "key": key, "value": "old", "expires": expires }).to_string() + "\n"
    };
    let lines: String = keys.iter().map(line).collect();
    let keys = keys.len();
    let crc32 = crc32fast::hash(lines.as_bytes());
    let last = serde_json::json!({ "keys": keys, "crc32": crc32 });
    fs::write(file, format!("{lines}{last}\n")).expect("a file");
}

#[test]
fn a_restore_leaves_existing_keys_with_an_expiry_alone_unless_it_is_told_otherwise() {
    let (hosts, _node, at) = one();
    let mut client = Client::connect(hosts.address(1));
    let file = hosts.path("backup");
    let mut ask = |command: String| {
        client.send(&(command + "\r\n"));
        client.line()
    };
    let in_backup = [
        ("past", Some(1000)),
        ("future", Some(7_000_000_000_000)),
        ("never", None),
    ];
    let mut keys = Vec::new();
    for (name, expires) in in_backup {
        assert_eq!(ask(format!("SET lock-{name} new EX 100000")), "+OK\r\n");
        assert_eq!(ask(format!("SET plain-{name} new")), "+OK\r\n");
        keys.extend(["lock", "plain", "absent"].map(|kind| (format!("{kind}-{name}"), expires)));
    }
    write_backup(&file, &keys);
    let locks = in_backup.map(|(name, _)| format!("lock-{name}"));
    let tokens = locks.clone().map(|key| ask(format!("RAFT INDEX {key}")));
    let assert_restored = |kind: &str| {
        for (name, expires) in in_backup {
            let expected = match expires {
                Some(1000) if kind == "plain" => done("new\n"),
                Some(1000) => (1, String::new()),
                _ => done("old\n"),
            };
            assert_eq!(
                run(&["kv", "get", &format!("{kind}-{name}"), &at]),
                expected
            );
        }
    };

    let (status, text) = run(&["restore", "--same-cluster", &file, &at]);
    assert!(status == 0 && text.starts_with("7 keys\n"), "{text}");
    assert!(text.contains("has skipped 2:"), "{text}");
    assert!(text.contains("3 of 5 keys with an expiry"), "{text}");
    ["plain", "absent"].into_iter().for_each(assert_restored);
    assert_eq!(ask("TTL plain-never".to_owned()), ":-1\r\n");
    assert_ne!(ask("TTL plain-future".to_owned()), ":-1\r\n");
    for (key, token) in locks.iter().zip(tokens) {
        assert_eq!(text.contains(key), key != "lock-past", "{text}");
        assert_eq!(ask(format!("RAFT INDEX {key}")), token);
        assert_eq!(ask(format!("SET {key} second NX")), "$-1\r\n");
    }

    let (status, text) = run(&[
        "restore",
        "--same-cluster",
        "--overwrite-expiring",
        &file,
        &at,
    ]);
    assert!(status == 0 && text.starts_with("9 keys\n"), "{text}");
    ["lock", "plain"].into_iter().for_each(assert_restored);
}

/// The keys fill several batches.
#[test]
fn a_restore_counts_all_keys_that_it_leaves_alone_and_names_the_first() {
    let (hosts, _node, at) = one();
    let mut client = Client::connect(hosts.address(1));
    let file = hosts.path("backup");
    let keys: Vec<_> = (0..300).map(|key| (format!("{key:0>900}"), None)).collect();
    for ((key, _), expiry) in keys.iter().zip(["", " EX 100000"].iter().cycle()) {
        client.send(&format!("SET {key} new{expiry}\r\n"));
    }
    keys.iter()
        .for_each(|_| assert_eq!(client.line(), "+OK\r\n"));
    write_backup(&file, &keys);
    let (status, text) = run(&["restore", &file, &at]);
    assert!(status == 0 && text.starts_with("150 keys\n"), "{text}");
    assert!(text.contains(" and 130 more"), "{text}");
    assert_eq!(run(&["kv", "get", &keys[298].0, &at]), done("old\n"));
    assert_eq!(run(&["kv", "get", &keys[299].0, &at]), done("new\n"));
}

#[test]
fn a_backup_to_a_symbolic_link_writes_its_target() {
    let (hosts, _node, at) = one();
    let link = hosts.path("link");
    let disk = hosts.path("disk");
    std::os::unix::fs::symlink("disk/backup", &link).expect("a link");
    assert_eq!(run(&["backup", &link, &at]).0, 1);
    fs::create_dir(&disk).expect("a folder");
    // The target exists only in the second round.
    for value in ["first", "second"] {
        assert_eq!(run(&["kv", "set", "a", value, &at]), done(""));
        assert_eq!(run(&["backup", &link, &at]), done("1 keys\n"));
        assert!(
            fs::read_to_string(hosts.path("disk/backup"))
                .expect("a file")
                .contains(value)
        );
    }
    assert_eq!(names(disk.as_ref()), ["backup"]);
}

/// A proxy holds the writes back until the operator has released the program.
#[test]
fn a_restore_that_has_lost_its_mark_writes_nothing() {
    let (hosts, _node, at) = one();
    let file = hosts.path("backup");
    write_backup(&file, &[("cursor".to_owned(), None)]);
    let proxy = TcpListener::bind("127.0.0.1:0").expect("a port");
    let through = format!("--kv={}", proxy.local_addr().expect("an address"));
    let restore = std::thread::spawn(move || run(&["restore", &file, &through]));
    let (mut client, _) = proxy.accept().expect("a client");
    let mut store = TcpStream::connect(hosts.address(1)).expect("a store");
    let requests = BufReader::new(client.try_clone().expect("a socket"));
    let mut replies = store.try_clone().expect("a socket");
    std::thread::spawn(move || std::io::copy(&mut replies, &mut client));
    for line in requests.lines().map_while(Result::ok) {
        if line == "cursor" {
            assert_eq!(run(&["kv", "del", "__raft_restore__", &at]), done(""));
            assert_eq!(run(&["kv", "set", "cursor", "new", &at]), done(""));
        }
        store.write_all((line + "\r\n").as_bytes()).expect("sent");
    }
    let (status, text) = restore.join().expect("no panic");
    assert!(
        status == 3 && text.contains("has deleted the key"),
        "{text}"
    );
    assert_eq!(run(&["kv", "get", "cursor", &at]), done("new\n"));
}

#[test]
fn a_backup_during_an_unfinished_restore_must_be_forced_and_replaces_no_file() {
    let (hosts, _node, at) = one();
    let file = hosts.path("backup");
    assert_eq!(run(&["kv", "set", "cursor", "17", &at]), done(""));
    assert_eq!(run(&["backup", &file, &at]).0, 0);
    let complete = fs::read(&file).expect("a file");
    assert_eq!(run(&["kv", "del", "cursor", &at]), done(""));
    assert_eq!(
        run(&["kv", "set", "__raft_restore__", "restoring 1-0", &at]),
        done("")
    );
    let new = hosts.path("new");
    for words in [&[&*file][..], &[&new], &["-"], &["--force", &file]] {
        let (status, text) = run(&[&["backup", &at], words].concat());
        assert!(status == 1 && text.contains("finish the restore"), "{text}");
        assert!(!text.contains("crc32"), "{text}");
    }
    assert_eq!(fs::read(&file).expect("a file"), complete);
    assert!(!fs::exists(&new).expect("a folder"));
    assert_eq!(run(&["backup", "--force", &new, &at]).0, 0);
    assert_eq!(run(&["verify", &new]).0, 0);
}
