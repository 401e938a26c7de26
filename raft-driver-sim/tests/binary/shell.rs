//! Runs `raft-sim` from a POSIX shell, with paths that contain `~`, variables or spaces, and with
//! files as Windows saves them.

use std::assert_matches;
use std::fs;
use std::path::Path;
use std::process::Command;

use raft_driver_sim::campaign::swarm::Swarm;
use raft_driver_sim::timeline::Recording;
use tempfile::TempDir;

use super::input::SCENARIO;

/// A working directory with a file of each kind, and with the home directory `home`.
struct Files(TempDir);

impl Files {
    fn new() -> Files {
        let files = Files(TempDir::new().expect("a directory"));
        files.write("scenario.toml", SCENARIO);
        let mut swarm = Swarm::with_nodes(1, 1);
        swarm.steps.clear();
        swarm.duration = Default::default();
        files.write(
            "failure",
            &serde_json::to_string_pretty(&swarm).expect("JSON"),
        );
        files.run("raft-sim run --scenario scenario.toml --trace trace");
        files.run("raft-sim explore --plain --network two-way --threads 1 --trace violation");
        files
    }

    fn write(&self, name: &str, text: &str) {
        let path = self.0.path().join(name);
        fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
        fs::write(path, text).expect("a file");
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.0.path().join(name)).expect(name)
    }

    /// Runs a line in a shell, and returns its output. A replayed violation ends with status 1.
    fn run(&self, line: &str) -> String {
        let programs = Path::new(env!("CARGO_BIN_EXE_raft-sim")).parent();
        let output = Command::new("/bin/sh")
            .args(["-c", &format!("{line} 2>&1")])
            .current_dir(&self.0)
            .env("PATH", programs.expect("a directory"))
            .env("HOME", self.0.path().join("home"))
            .output()
            .expect("a shell");
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        assert_matches!(output.status.code(), Some(0 | 1), "{line}: {text}");
        text
    }
}

/// Every command that reads a file, and its file. The first four record a run.
const READERS: [(&str, &str); 6] = [
    ("raft-sim run --scenario", "scenario.toml"),
    ("raft-sim run --failure", "failure"),
    ("raft-sim run --explored", "violation"),
    ("raft-sim view", "trace"),
    ("raft-sim swarm --replay", "failure"),
    ("raft-sim explore --replay", "violation"),
];

#[test]
fn every_file_is_read_as_windows_saves_it_and_found_in_the_home_directory() {
    let files = Files::new();
    for (command, name) in READERS {
        let expected = files.run(&format!("{command} {name}"));
        let saved = format!("\u{feff}{}\n\n \n", files.read(name)).replace('\n', "\r\n");
        files.write("home/saved", &saved);
        for path in [
            "home/saved",
            "'~/saved'",
            "'$HOME/saved'",
            "'${HOME}/saved'",
        ] {
            assert_eq!(files.run(&format!("{command} {path}")), expected);
        }
    }
}

#[test]
fn only_a_variable_that_is_set_is_expanded() {
    let files = Files::new();
    let written = |typed: &str, found: &str| {
        files.run(&format!("NAME=b raft-sim view trace '--trace={typed}'"));
        assert_eq!(files.read(found), files.read("trace"));
    };
    files.write("home/other", "");
    written("~/a", "home/a");
    written("home/$NAME", "home/b");
    written("a$NO_VARIABLE", "a$NO_VARIABLE");
    written("a$$NAME", "a$NAME");
}

#[test]
fn a_printed_command_runs_in_a_shell() {
    let files = Files::new();
    let odd = "it's a (file).x";
    // Remove the command from the trace, so that it resembles the trace of a real node.
    files.write(
        "trace",
        &files.read("trace").replace("\"command\":", "\"other\":"),
    );
    for (command, name) in &READERS[..4] {
        files.write(odd, &files.read(name));
        let first = files.run(&format!("{command} \"{odd}\" --trace out"));
        let traces = Recording::read_all(files.read("out").as_bytes()).expect("a trace");
        let printed = traces[0].header.command.as_ref().expect("a command");
        assert!(printed.starts_with(command), "{printed}");
        assert_eq!(files.run(printed), first);
    }
    let found = files.run("raft-sim explore --plain --network two-way '--trace=-a b'");
    let (_, printed) = found.split_once("to replay it: ").expect("a command");
    assert!(files.run(printed.trim()).contains("violated: "));
}
