//! Runs the README's commands for the binary, with `raft exec` moved to loopback.
#![cfg(target_os = "linux")]

use crate::common::hosts::{Hosts, Node, leader, raft, said};
use crate::common::wait_until;

const README: &str = include_str!("../../../../README.md");

/// A document's code blocks in one language.
fn blocks(document: &str, language: &str) -> Vec<String> {
    let blocks = document.split("```").skip(1).step_by(2);
    let code = |block: &str| Some(block.strip_prefix(language)?.split_once('\n')?.1.to_owned());
    blocks.filter_map(code).collect()
}

/// The words after `start` in the README's first command that starts with it.
fn arguments(start: &str) -> Vec<String> {
    let commands = blocks(README, "sh").concat().replace("\\\n", "");
    let rest = commands.lines().find_map(|line| line.strip_prefix(start));
    let words = rest.expect(start).split_whitespace();
    words
        .take_while(|word| *word != "#")
        .map(str::to_owned)
        .collect()
}

#[test]
fn the_exec_command_is_valid_and_runs() {
    let hosts = Hosts::new(3);
    let commands = blocks(README, "sh").concat();
    for line in commands
        .lines()
        .filter(|line| line.starts_with("raft keygen"))
    {
        let words = line.split_whitespace().take_while(|word| *word != "#");
        let (code, _, error) = said(raft(words.skip(1)).current_dir(&hosts.dir));
        assert_eq!(code, Some(0), "{error}");
    }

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
                "--http" => hosts.nth_address(id, 1),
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
    assert_eq!(arguments("raft members")[0], "--state-dir");
    wait_until("the cluster is healthy", || {
        let (_, members, _) = hosts.ask(1, &["members"]);
        members.contains("healthy, tolerates 1 failure")
    });
    let kv = |id, words: &[&str]| hosts.ask(id, &[&["kv"], words].concat());
    let (code, _, error) = kv(1, &["set", "cursor", "17"]);
    assert_eq!(code, Some(0), "{error}");
    assert_eq!(kv(2, &["get", "cursor"]).1.trim(), "17");
}

/// The repository has several packages with binaries, so cargo needs a package name.
#[test]
fn the_install_command_names_this_package() {
    let start = "cargo install --locked --profile dist --git URL";
    let package = env!("CARGO_PKG_NAME");
    assert_eq!(arguments(start), [package]);
    let tutorial = include_str!("../../../docs/manual/tutorial.md");
    assert!(tutorial.contains(&format!("`{start} {package}`")));
}
