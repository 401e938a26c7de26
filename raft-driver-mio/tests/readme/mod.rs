//! Runs the manual's first program exactly as printed. The README shows a part of it.
//!
//! The other files here contain that chapter's Rust code. The simulator's tests run `check.rs`, and
//! share `machine.rs`.
#![cfg(target_os = "linux")]

use std::io::Write;
use std::net::{TcpListener, UdpSocket};
use std::process::{Command, Stdio};

use crate::common::{Lines, Process, directory, wait_until};

// These are never compiled as modules. Declaring them makes `cargo fmt` check the printed code.
#[cfg(any())]
mod check;
#[cfg(any())]
mod machine;
#[cfg(any())]
mod program;

/// Set in the processes that run the example.
const RUN_EXAMPLE: &str = "TEST_README_EXAMPLE";
/// The UDP ports that the example binds on 127.0.0.1.
const PORTS: [u16; 3] = [7411, 7412, 7413];

const CHAPTER: &str = include_str!("../../docs/manual/first-program.md");

fn readme() -> String {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../README.md");
    std::fs::read_to_string(path).expect("the README")
}

/// A document's code blocks in one language.
fn blocks(document: &str, language: &str) -> Vec<String> {
    let blocks = document.split("```").skip(1).step_by(2);
    let code = |block: &str| Some(block.strip_prefix(language)?.split_once('\n')?.1.to_owned());
    blocks.filter_map(code).collect()
}

/// Waits until the example's ports are free. The returned listener is a lock that keeps concurrent
/// test runs from using them.
fn reserve_ports() -> TcpListener {
    let is_free = |port: &u16| UdpSocket::bind(("127.0.0.1", *port)).is_ok();
    let mut lock = None;
    wait_until("the ports of the first program are free", || {
        let listener = TcpListener::bind(("127.0.0.1", PORTS[0])).ok();
        lock = listener.filter(|_| PORTS.iter().all(is_free));
        lock.is_some()
    });
    lock.expect("a lock")
}

mod printed {
    include!("program.rs");

    /// Hides the crate, to give the program an election timeout that suits a busy machine.
    mod raft_driver_mio {
        pub(super) use ::raft_driver_mio::{At, NodeId, Settings, Start, StateMachine};
        use ::raft_driver_mio::{Replicated, error::StartError};

        pub(super) fn replicate(
            mut settings: Settings,
            visits: super::Visits,
        ) -> Result<Replicated<super::Visits>, StartError> {
            settings.options = crate::common::options();
            ::raft_driver_mio::replicate(settings, visits)
        }
    }

    #[test]
    #[ignore = "another test runs it as a process"]
    fn member() {
        if std::env::var_os(super::RUN_EXAMPLE).is_some() {
            main().expect("no error");
        }
    }
}

fn program() -> String {
    include_str!("program.rs").replace("include!(\"machine.rs\");\n", include_str!("machine.rs"))
}

#[test]
fn the_manual_shows_the_tested_code() {
    let tested = [&program(), include_str!("check.rs")];
    assert_eq!(blocks(CHAPTER, "rust"), tested);
}

#[test]
fn the_readme_shows_parts_of_the_same_program() {
    // The core and the SQLite crate test their own blocks.
    let [_core, machine, _sqlite] = &blocks(&readme(), "rust")[..] else {
        panic!("each block of Rust in the README needs a test");
    };
    let (implementation, start) = machine.rsplit_once("\n\n").expect("two parts");
    for part in [implementation, start] {
        assert!(program().contains(part), "{part}");
    }
}

fn example(id: &str, dir: &tempfile::TempDir) -> Command {
    assert!(CHAPTER.contains(&format!("`cargo run -- {id}`")));
    let mut command = Command::new(std::env::current_exe().expect("a path"));
    // The example reads the id from its first argument. The harness treats it as a filter that
    // matches no test.
    command.args([
        id,
        "--exact",
        "readme::printed::member",
        "--ignored",
        "--nocapture",
    ]);
    command.env(RUN_EXAMPLE, "1").current_dir(dir);
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    command
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_example_names_a_missing_member_when_its_call_times_out_in_ci() {
    let _ports = reserve_ports();
    let dir = directory();
    let Process(member) = &mut Process(
        example("1", &dir)
            .stderr(Stdio::piped())
            .spawn()
            .expect("it runs"),
    );
    writeln!(member.stdin.as_mut().expect("a pipe"), "home").expect("a reader");
    Lines::of(member.stderr.take().expect("a pipe")).find(&["node 2 has not responded"]);
}

#[test]
fn the_example_runs_as_printed_and_keeps_its_count_across_a_restart() {
    let _ports = reserve_ports();
    let dir = directory();
    let mut count = 0;
    for _start in 0..2 {
        let mut members =
            ["1", "2", "3"].map(|id| Process(example(id, &dir).spawn().expect("it runs")));
        for Process(member) in &mut members {
            count += 1;
            writeln!(member.stdin.as_mut().expect("a pipe"), "home").expect("a reader");
            let line = Lines::of(member.stdout.take().expect("a pipe")).find(&["visit "]);
            assert!(line.ends_with(&format!("visit {count}, 1 pages")), "{line}");
        }
    }
}
