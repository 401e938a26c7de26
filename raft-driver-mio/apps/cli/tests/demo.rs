//! Runs `raft demo` with real processes, sockets and signals.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use crate::common::directory;

fn demo(directory: &Path, arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_raft"));
    command.arg("demo").args(arguments);
    command.env("TMPDIR", directory);
    command
}

/// The processes whose command line names `directory`.
fn processes(directory: &Path) -> Vec<String> {
    let name = directory.to_str().expect("UTF-8");
    let output = Command::new("ps").args(["-axww", "-o", "args="]).output();
    let lines = String::from_utf8_lossy(&output.expect("ps runs").stdout).into_owned();
    let ours = lines.lines().filter(|line| line.contains(name));
    ours.map(str::to_owned).collect()
}

fn assert_nothing_is_left(directory: &Path) {
    assert_eq!(processes(directory), Vec::<String>::new());
    assert_eq!(
        std::fs::read_dir(directory).expect("a directory").count(),
        0
    );
}

#[test]
fn no_increment_is_lost_when_the_leader_is_killed() {
    let directory = directory();
    let output = demo(directory.path(), &["--kills=2"])
        .output()
        .expect("it runs");
    let text = String::from_utf8_lossy(&output.stdout);
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    for count in [101, 202] {
        assert!(text.contains(&format!("at count {count}: ")), "{text}");
    }
    assert!(text.contains("203 increments, none lost"), "{text}");
    assert_nothing_is_left(directory.path());
}

/// Starts a demo that runs until it is interrupted.
fn long_run(directory: &Path) -> (Child, impl Iterator<Item = String>) {
    let mut command = demo(directory, &["--kills=65535"]);
    let mut child = command.stdout(Stdio::piped()).spawn().expect("it runs");
    let stdout = BufReader::new(child.stdout.take().expect("a pipe"));
    let mut lines = stdout.lines().map_while(Result::ok);
    assert!(lines.any(|line| line.contains("a counter on three members")));
    (child, lines)
}

fn signal(child: &Child, signal: Signal) {
    kill_process(Pid::from_child(child), signal).expect("a running process");
}

#[test]
fn an_interrupted_demo_leaves_nothing_behind() {
    let directory = directory();
    let (mut child, lines) = long_run(directory.path());
    assert!(!processes(directory.path()).is_empty());
    signal(&child, Signal::INT);
    assert_eq!(child.wait().expect("an end").code(), Some(130));
    drop(lines);
    assert_nothing_is_left(directory.path());
}

#[test]
fn a_demo_that_is_killed_leaves_no_process_behind() {
    let directory = directory();
    let (mut child, _lines) = long_run(directory.path());
    signal(&child, Signal::KILL);
    child.wait().expect("an end");
    let start = Instant::now();
    while !processes(directory.path()).is_empty() {
        assert!(
            start.elapsed() < Duration::from_secs(120),
            "processes are left"
        );
        std::thread::sleep(Duration::from_millis(5));
    }
}

#[test]
fn the_demo_exits_when_its_output_is_closed() {
    let directory = directory();
    let (mut child, lines) = long_run(directory.path());
    drop(lines);
    assert_eq!(child.wait().expect("an end").code(), Some(141));
    assert_nothing_is_left(directory.path());
}
