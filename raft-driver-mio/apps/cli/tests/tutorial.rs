//! Runs the commands of docs/manual/tutorial.md in one shell, and compares their output with the
//! document.
#![cfg(target_os = "linux")]

use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::{env, fs};

use rustix::process::{Signal, kill_process_group};
use tempfile::TempDir;

use crate::common::hosts::{Lines, Process};
use crate::common::{ELECTION_TIMEOUT, Ports, directory, wait_until};

/// The shell prints this after each step, followed by the exit status of the step's last command.
const STATUS_PREFIX: &str = "step exited with ";

/// An `sh` block, and the `text` block that follows it, if any.
struct Step<'a> {
    commands: &'a str,
    output: Option<&'a str>,
}

fn steps(document: &str) -> Vec<Step<'_>> {
    let mut steps: Vec<Step> = Vec::new();
    for block in document.split("```").skip(1).step_by(2) {
        match block.split_once('\n').expect("a fenced block") {
            ("sh", commands) => steps.push(Step {
                commands,
                output: None,
            }),
            ("text", output) => steps.last_mut().expect("commands").output = Some(output),
            (language, _) => panic!("a block in {language:?} would go untested"),
        }
    }
    steps
}

/// A shell in an empty directory. It has its own process group, so that the nodes can be killed
/// with it.
struct Shell {
    process: Process,
    stdout: Lines,
    dir: TempDir,
}

impl Shell {
    fn start() -> Shell {
        let dir = directory();
        let binaries = Path::new(env!("CARGO_BIN_EXE_raft")).parent();
        let binaries = binaries.expect("a directory").display();
        let path = format!("{binaries}:{}", env::var("PATH").expect("a PATH"));
        let mut child = Command::new("sh")
            .env_clear()
            .env("PATH", path)
            .env("RAFT_ELECTION_TIMEOUT", format!("{ELECTION_TIMEOUT:?}"))
            .current_dir(&dir)
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("a shell");
        let mut shell = Shell {
            stdout: Lines::of(child.stdout.take().expect("a pipe")),
            process: Process(child),
            dir,
        };
        // The trap stops the nodes even if this process is killed.
        shell.run("exec 2> shell.log; trap 'kill 0' EXIT");
        shell
    }

    /// Returns the standard output, or `None` if the last command failed.
    fn run(&mut self, commands: &str) -> Option<String> {
        let stdin = self.process.0.stdin.as_mut().expect("a pipe");
        writeln!(stdin, "{commands}\necho \"{STATUS_PREFIX}$?\"").expect("a running shell");
        let mut output = String::new();
        loop {
            let line = self.stdout.next().expect("a running shell");
            match line.strip_prefix(STATUS_PREFIX) {
                Some(status) => return (status == "0").then_some(output),
                None => output += &(line + "\n"),
            }
        }
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        let _ = kill_process_group(self.process.pid(), Signal::KILL);
        if std::thread::panicking() {
            eprintln!("output:\n{}", self.stdout.text());
            for name in ["shell.log", "node1.log", "node2.log", "node3.log"] {
                let log = fs::read_to_string(self.dir.path().join(name));
                eprintln!("{name}:\n{}", log.unwrap_or_default());
            }
        }
    }
}

/// Column widths depend on the length of the address, so spacing is ignored.
fn has_same_words(left: &str, right: &str) -> bool {
    left.split_whitespace().eq(right.split_whitespace())
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_tutorial_works_as_printed_in_ci() {
    let ports = Ports::claim();
    let mut document = include_str!("../../../docs/manual/tutorial.md").to_owned();
    for (printed, own) in [7401, 7402, 7403, 6381, 6382, 6383]
        .iter()
        .zip(ports.base() + 1..)
    {
        document = document.replace(&format!(":{printed}"), &format!(":{own}"));
    }
    let steps = steps(&document);
    assert!(steps.iter().any(|step| step.output.is_some()));

    let mut shell = Shell::start();
    for Step { commands, output } in steps {
        match output {
            None => assert!(shell.run(commands).is_some(), "failed: {commands}"),
            // A follower can lag for a moment, so steps that show output must be safe to repeat.
            Some(expected) => wait_until(&format!("{commands}prints\n{expected}"), || {
                let actual = shell.run(commands);
                actual.is_some_and(|actual| has_same_words(&actual, expected))
            }),
        }
    }
}
