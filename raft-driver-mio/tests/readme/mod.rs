//! The programs and commands of the README. Their settings are validated as printed, and then run on the loopback.
//!
//! The other files here are the page's code, letter for letter. The simulator's tests run `check.rs`.
#![cfg(all(feature = "cli", target_os = "linux"))]

use std::io::Write;
use std::process::{Command, Stdio};

use crate::common::hosts::{Hosts, Lines, Node, Process, leader, raft, said};

/// The first bytes of the addresses on the page.
const PRINTED: &str = "10.0.0.";
/// The variable that tells a member the bytes to use instead.
const SUBNET: &str = "TEST_SUBNET";

/// The page's blocks of code in one language.
fn blocks(language: &str) -> Vec<String> {
    let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../README.md"));
    let page = page.expect("the README");
    let blocks = page.split("```").skip(1).step_by(2);
    let code = |block: &str| Some(block.strip_prefix(language)?.split_once('\n')?.1.to_owned());
    blocks.filter_map(code).collect()
}

/// The words after `start` in the page's first command that begins with it.
fn arguments(start: &str) -> Vec<String> {
    let commands = blocks("sh").concat().replace("\\\n", "");
    let rest = commands.lines().find_map(|line| line.strip_prefix(start));
    let words = rest.expect(start).split_whitespace();
    words
        .take_while(|word| *word != "#")
        .map(str::to_owned)
        .collect()
}

/// Three hosts with the page's key, and the first bytes of their addresses.
fn hosts() -> (Hosts, String) {
    let hosts = Hosts::new(3);
    let (code, _, error) = said(
        raft(["keygen"])
            .args(arguments("raft keygen"))
            .current_dir(&hosts.dir),
    );
    assert_eq!(code, Some(0), "{error}");
    let subnet = hosts.address(1).replace("1:7400", "");
    (hosts, subnet)
}

mod printed {
    /// The library, with a `replicate` that moves the member to the loopback.
    mod raft_driver_mio {
        use std::net::SocketAddr;

        pub(super) use ::raft_driver_mio::{Keyring, Settings, raft_core, raft_replica};
        use ::raft_driver_mio::{Replicated, StartError};

        use super::Visits;
        use crate::readme::{PRINTED, SUBNET};

        pub(super) fn replicate(
            mut settings: Settings,
            state: Visits,
        ) -> Result<Replicated<Visits>, StartError> {
            settings.validate().expect("valid settings as printed");
            let subnet = std::env::var(SUBNET).expect("a subnet");
            let moved = |address: String| -> SocketAddr {
                let rest = address.strip_prefix(PRINTED).expect("a known subnet");
                format!("{subnet}{rest}").parse().expect("an address")
            };
            settings.listen =
                moved(settings.listen.address().expect("an address").to_string()).into();
            for (_, address) in &mut settings.peers {
                *address = moved(address.to_string()).into();
            }
            ::raft_driver_mio::replicate(settings, state)
        }
    }

    include!("machine.rs");
    include!("program.rs");

    #[test]
    #[ignore = "another test runs it as a process"]
    fn member() {
        if std::env::var_os(super::SUBNET).is_some() {
            main().expect("no error");
        }
    }
}

#[test]
fn the_page_prints_the_tested_code() {
    let program = concat!(include_str!("machine.rs"), "\n", include_str!("program.rs"));
    assert_eq!(blocks("rust"), [program, include_str!("check.rs")]);
}

#[test]
fn the_first_program_counts_on_three_hosts_and_after_a_restart() {
    let (hosts, subnet) = hosts();
    let printed = arguments("cargo run -- 1");
    let mut count = 0;
    for more in [&printed[..], &[]] {
        let mut members = ["1", "2", "3"].map(|id| {
            let mut command = Command::new(std::env::current_exe().expect("a path"));
            // The harness takes the program's arguments for names of tests.
            command.arg(id).args(more);
            command.args([
                "--exact",
                "readme::printed::member",
                "--ignored",
                "--nocapture",
            ]);
            command.env(SUBNET, &subnet).current_dir(&hosts.dir);
            command.stdin(Stdio::piped()).stdout(Stdio::piped());
            Process(command.spawn().expect("it runs"))
        });
        for Process(member) in &mut members {
            count += 1;
            writeln!(member.stdin.as_mut().expect("a pipe"), "home").expect("a reader");
            let line = Lines::of(member.stdout.take().expect("a pipe")).find(&["visit "]);
            assert!(line.ends_with(&format!("visit {count}, 1 pages")), "{line}");
        }
    }
}

#[test]
fn the_command_for_one_active_host_is_valid_and_runs() {
    let (hosts, _) = hosts();
    let printed = arguments("raft exec");
    let options = printed.split(|word| word == "--").next().expect("options");
    let (code, _, error) = said(raft(["check-config"]).args(options).current_dir(&hosts.dir));
    assert_eq!(code, Some(0), "{error}");

    let nodes = [1, 2, 3].map(|id| {
        let mut command = raft(["exec"]);
        let mut previous = "";
        for word in options {
            command.arg(match previous {
                "--id" => id.to_string(),
                "--peer" => [1, 2, 3]
                    .map(|peer| format!("{peer}={}", hosts.address(peer)))
                    .join(","),
                "--state-dir" => hosts.path(id),
                "--kv" => hosts.address(id),
                _ if word.contains([':', '/']) => panic!("{word} may lead out of this test"),
                _ => word.clone(),
            });
            previous = word;
        }
        command
            .args(["--", "sleep", "10000"])
            .current_dir(&hosts.dir);
        Node::spawn(command, id, hosts.state_dir(id))
    });
    nodes[leader(&nodes) as usize - 1].line(&["event=program_started"]);
    let kv = |id, words: &[&str]| said(raft(["kv", "--kv", &hosts.address(id)]).args(words));
    let (code, _, error) = kv(1, &["set", "cursor", "17"]);
    assert_eq!(code, Some(0), "{error}");
    assert_eq!(kv(2, &["get", "cursor"]).1.trim(), "17");
}

/// The repository has several packages with programs, so cargo refuses a URL alone.
#[test]
fn the_install_command_names_this_package() {
    assert_eq!(
        arguments("cargo install"),
        [
            "--locked",
            "--profile",
            "dist",
            "--git",
            "URL",
            env!("CARGO_PKG_NAME")
        ]
    );
}
