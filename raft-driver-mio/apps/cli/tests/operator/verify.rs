//! `raft verify`, and `raft backup` to standard output.

use std::collections::BTreeMap;
use std::fs::{self, File, FileTimes};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::UNIX_EPOCH;

use rustix::process::Signal;

use super::QUICK;
use crate::common::hosts::{Hosts, Node, raft, said};
use crate::common::skip::skip;

/// A node with two keys, and the option with the address of its store.
fn one() -> (Hosts, Node, String) {
    let hosts = Hosts::new(1);
    let kv = format!("--kv={}", hosts.address(1));
    let node = hosts.start(1, &[&kv, QUICK]);
    node.line(&["kv_ready"]);
    for key in ["a", "b"] {
        assert_eq!(said(&mut raft(["kv", "set", key, "kept", &kv])).0, Some(0));
    }
    (hosts, node, kv)
}

fn verify(path: impl AsRef<Path>) -> (Option<i32>, String) {
    let (status, text, error) = said(raft(["verify"]).arg(path.as_ref()));
    (status, text + &error)
}

/// The path, and everything below it.
fn tree(path: &Path) -> Vec<PathBuf> {
    let entries = path.read_dir().into_iter().flatten().flatten();
    let below = entries.flat_map(|entry| tree(&entry.path()));
    below.chain([path.to_owned()]).collect()
}

#[test]
fn a_backup_on_standard_output_is_restored_unless_it_is_cut_off() {
    let (hosts, _node, kv) = one();
    let empty = hosts.dir.path().join("empty");
    fs::create_dir(&empty).expect("a directory");
    let mut command = raft(["backup", "-", &kv]);
    let (status, backup, error) = said(command.current_dir(&empty).env("TMPDIR", &empty));
    assert_eq!((status, error.as_str()), (Some(0), ""));
    assert_eq!(said(&mut raft(["kv", "del", "a", &kv])).0, Some(0));
    let read = |arguments: &[&str], text: &str| {
        fs::write(hosts.path("input"), text).expect("a file");
        let input = File::open(hosts.path("input")).expect("a file");
        said(raft(arguments).stdin(input).env("TMPDIR", &empty))
    };
    let restore = ["restore", "-", "--same-cluster", &kv];
    let first_line = backup.find('\n').expect("a line") + 1;
    for length in [0, 5, first_line, backup.len() - 2] {
        for command in [&["verify", "-"][..], &restore] {
            let (status, _, error) = read(command, &backup[..length]);
            assert_eq!(status, Some(1), "{error}");
            assert!(error.contains("truncated or corrupt"), "{error}");
        }
    }
    assert_eq!(
        read(&["verify", "-"], &backup).1,
        "-: intact backup of 2 keys\n"
    );
    assert_eq!(read(&restore, &backup).1, "2 keys\n");
    assert_eq!(said(&mut raft(["kv", "get", "a", &kv])).1, "kept\n");
    assert_eq!(tree(&empty), [empty]);
}

#[test]
fn an_unusable_tmpdir_or_destination_has_its_own_remedy() {
    let (hosts, _node, kv) = one();
    let (_, _, error) = said(raft(["restore", "-", &kv]).env("TMPDIR", hosts.path("missing")));
    assert!(error.contains("TMPDIR must be"), "{error}");
    assert!(!error.contains("another backup"), "{error}");
    let folder = hosts.path("folder");
    fs::create_dir(&folder).expect("a directory");
    let (_, _, error) = said(&mut raft(["backup", &folder, &kv]));
    assert!(error.contains("- to write to standard output"), "{error}");
}

#[test]
fn a_file_named_dash_is_never_read_in_place_of_a_pipe() {
    let (hosts, _node, kv) = one();
    let run = |arguments: &[&str], input: Stdio| {
        said(raft(arguments).current_dir(hosts.dir.path()).stdin(input))
    };
    let value = || said(&mut raft(["kv", "get", "a", &kv])).1;
    assert_eq!(run(&["backup", "./-", &kv], Stdio::null()).0, Some(0));
    assert_eq!(said(&mut raft(["kv", "set", "a", "newer", &kv])).0, Some(0));
    let restore = ["restore", "-", "--same-cluster", &kv];
    for command in [&["verify", "-"][..], &restore] {
        let file = tempfile::tempfile().expect("a file");
        for input in [Stdio::piped(), file.into(), Stdio::null()] {
            let (status, _, error) = run(command, input);
            assert_eq!(status, Some(1), "{error}");
            assert!(error.contains("pass ./-"), "{error}");
        }
    }
    assert_eq!(value(), "newer\n");
    assert_eq!(run(&["verify", "./-"], Stdio::piped()).0, Some(0));
    let restore = ["restore", "./-", "--same-cluster", &kv];
    assert_eq!(run(&restore, Stdio::null()).1, "2 keys\n");
    assert_eq!(value(), "kept\n");
}

#[test]
#[cfg(target_os = "linux")]
fn a_backup_fails_on_a_terminal_a_closed_pipe_and_a_full_disk() {
    let (_hosts, _node, kv) = one();
    let device = |path| File::options().write(true).open(path).expect(path).into();
    let (reader, writer) = std::os::unix::net::UnixStream::pair().expect("sockets");
    // Unlike a drop, this also affects the copies in other tests' child processes.
    reader.shutdown(std::net::Shutdown::Both).expect("a socket");
    let outputs: [(std::os::fd::OwnedFd, _); 3] = [
        (device("/dev/ptmx"), "is a terminal"),
        (writer.into(), "the backup is incomplete"),
        (device("/dev/full"), "the backup is incomplete"),
    ];
    for (output, words) in outputs {
        let ended = raft(["backup", "-", &kv]).stdout(output).output();
        let ended = ended.expect("raft starts");
        let error = String::from_utf8_lossy(&ended.stderr);
        assert_eq!(ended.status.code(), Some(1), "{error}");
        assert!(error.contains(words), "{error}");
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_directories_and_backups_of_all_releases_are_intact_in_ci() {
    let folder = tempfile::tempdir().expect("a directory");
    crate::released::unpack_all(folder.path());
    let files = tree(folder.path());
    let states = files.iter().filter(|path| path.ends_with("state"));
    let backups = files.iter().filter(|path| path.ends_with("backup.jsonl"));
    // The backup of an application is an image, like the initial state.
    let images = files.iter().filter(|path| path.ends_with("founding"));
    let directories = states.filter_map(|state| state.parent());
    let is_placeholder =
        |path: &PathBuf| fs::read(path).is_ok_and(|content| content.starts_with(b"raftgap1"));
    let mut checked = 0;
    let mut without_state = 0;
    for path in directories.chain(backups.chain(images).map(PathBuf::as_path)) {
        let (status, text) = verify(path);
        assert!(status == Some(0) && text.contains(": intact"), "{text}");
        let has_placeholder = tree(path).iter().any(is_placeholder);
        assert_eq!(text.contains("without a state"), has_placeholder, "{text}");
        checked += 1;
        without_state += u32::from(has_placeholder);
    }
    assert!(checked >= 30 && without_state > 0, "{checked}");
}

#[test]
fn a_directory_is_verified_only_when_stopped_and_nothing_in_it_changes() {
    let (hosts, mut node, _) = one();
    let (status, _, error) = hosts.ask(1, &["verify"]);
    assert_eq!(status, Some(75), "{error}");
    assert!(error.contains("the node is running"), "{error}");
    node.kill();

    let dir = hosts.state_dir(1);
    let paths = tree(&dir);
    for file in paths.iter().filter_map(|path| File::open(path).ok()) {
        // Even with `relatime`, a read updates an access time this old.
        let times = FileTimes::new().set_accessed(UNIX_EPOCH);
        file.set_times(times).expect("an own file");
    }
    let times = || -> BTreeMap<_, _> {
        let of = |metadata: fs::Metadata| {
            (
                metadata.atime(),
                metadata.modified().ok(),
                metadata.ctime(),
                metadata.ctime_nsec(),
            )
        };
        let all = paths.iter();
        all.map(|path| (path, path.metadata().map(of).ok()))
            .collect()
    };
    let before = times();
    let (status, text) = verify(&dir);
    assert!(status == Some(0) && text.ends_with(": intact\n"), "{text}");
    if cfg!(target_os = "linux") {
        assert_eq!(times(), before);
    }

    fs::remove_file(dir.join("lock")).expect("a file");
    assert_eq!(verify(&dir).0, Some(0));
    assert!(!dir.join("lock").exists());
    let (status, _, error) = said(&mut raft(["verify"]));
    assert!(status == Some(78) && error.contains("a backup"), "{error}");
    let (status, text) = verify(hosts.dir.path());
    assert!(
        status == Some(1) && text.contains("not a data directory"),
        "{text}"
    );
}

#[test]
fn a_directory_on_a_read_only_mount_is_verified() {
    let (hosts, mut node, _) = one();
    let on_mount = |words: &[&str]| {
        let script = r#"mount --bind "$0" "$0"; mount -o remount,bind,ro "$0"; exec "$@""#;
        let mut command = Command::new("unshare");
        command.args(["--map-root-user", "--mount", "sh", "-ec", script]);
        let output = command.arg(hosts.path(1)).args(words).output();
        output.ok().and_then(|output| output.status.code())
    };
    if on_mount(&["true"]) != Some(0) {
        return skip("namespaces");
    }
    let words = [env!("CARGO_BIN_EXE_raft"), "verify", &hosts.path(1)];
    assert_eq!(on_mount(&words), Some(75));
    node.kill();
    assert_eq!(on_mount(&words), Some(0));
}

#[test]
fn a_node_starts_after_a_torn_write_but_not_after_damage_as_verify_says() {
    let (hosts, mut node, kv) = one();
    node.signal(Signal::TERM);
    assert_eq!(node.wait(), Some(0));
    // A start cuts off the zeros that were written ahead.
    assert_eq!(hosts.refusal(1, &["--exit"]).0, Some(0));
    let log = hosts.state_dir(1).join("log/0000000001");
    let intact = fs::read(&log).expect("a log");

    let mut damaged = intact.clone();
    let value = intact.windows(4).position(|bytes| bytes == b"kept");
    damaged[value.expect("a value")] ^= 1;
    fs::write(&log, damaged).expect("a log");
    let (status, text) = verify(hosts.path(1));
    let (refused, error) = hosts.refusal(1, &[]);
    assert_eq!((status, refused), (Some(1), Some(78)), "{text}");
    let cause = text.strip_prefix("raft verify: ").expect("an error");
    assert!(error.contains(cause.trim_end()), "{text}{error}");

    fs::write(&log, [&intact[..], b"torn"].concat()).expect("a log");
    let (status, text) = verify(hosts.path(1));
    assert!(status == Some(0) && text.contains("torn write"), "{text}");
    let node = hosts.start(1, &[&kv, QUICK]);
    node.line(&["event=log_cut"]);
    node.line(&["kv_ready"]);
    assert_eq!(said(&mut raft(["kv", "get", "b", &kv])).1, "kept\n");
}

#[test]
#[cfg(target_os = "linux")]
#[ignore = "slow: .ci/run runs it"]
fn a_long_line_is_refused_under_a_memory_cap_in_ci() {
    let hosts = Hosts::new(1);
    let numbers = "1,".repeat(5 << 20);
    let escapes = "\x7f".repeat(30 << 20);
    for line in [
        format!(r#"{{"key":"a","value":[{numbers}1]}}"#),
        format!(r#"{{"key":"a","value":["{escapes}"]}}"#),
        format!(r#"{{"key":"a","value":"b","expires":"{escapes}"}}"#),
        format!(r#"{{"keys":"{escapes}"}}"#),
        format!(r#""{escapes}""#),
    ] {
        fs::write(hosts.path("backup"), &line).expect("a file");
        let mut capped = Command::new("sh");
        capped.args([
            "-c",
            r#"ulimit -c 0; ulimit -d 262144; exec "$0" verify "$1""#,
        ]);
        let (status, _, error) =
            said(capped.args([env!("CARGO_BIN_EXE_raft"), &hosts.path("backup")]));
        assert!(
            status == Some(1) && error.contains("corrupt"),
            "{}: {error}",
            &line[..30]
        );
    }
}
