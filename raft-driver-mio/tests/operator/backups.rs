//! Backups and restores destroy nothing unasked.

use std::fs;
use std::io::{BufReader, Write};
use std::net::TcpListener;

use super::kv::{done, one, request, run};

fn names(folder: &std::path::Path) -> Vec<String> {
    let files = fs::read_dir(folder).expect("a directory");
    let names = files.map(|it| it.expect("a file").file_name().into_string());
    let mut names: Vec<String> = names.map(|it| it.expect("a name")).collect();
    names.sort();
    names
}

#[test]
fn the_backup_of_a_lost_cluster_is_kept_once_and_can_be_restored() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = |name: &str| folder.path().join(name).display().to_string();
    let (file, kept) = (path("backup"), path("backup.kept-1"));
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
    let released = "tests/released/894b54cf/log/backup.jsonl";
    let released = format!("{}/{released}", env!("CARGO_MANIFEST_DIR"));
    let released = fs::read(released).expect("a file");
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
    assert_eq!(names(folder.path()), ["backup", "backup.kept-1"]);
}
