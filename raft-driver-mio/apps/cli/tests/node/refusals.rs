//! Invalid options. The error gives the cause and the remedy, and no files are created.

use rustix::process::Signal;

use crate::common::hosts::{Hosts, Node, finish, output, raft, stderr};

/// Runs `raft node` with a wrong configuration. Returns one line, or the usage after an option that
/// cannot be parsed.
fn refused(options: &[&str]) -> String {
    let output = finish(raft(["node"]).args(options));
    let words = stderr(&output);
    match output.status.code() {
        Some(2) => {}
        code => assert_eq!(
            (
                code,
                words
                    .lines()
                    .filter(|line| !line.contains("event=starting"))
                    .count()
            ),
            (Some(78), 1),
            "{words}"
        ),
    }
    assert!(
        !words.contains("Settings::") && !words.contains("heartbeat_interval"),
        "{words}"
    );
    words
}

#[test]
fn wrong_options_are_named_with_a_remedy() {
    let hosts = Hosts::new(3);
    let state = format!("--state-dir={}", hosts.path("1"));
    let rest = ["--id=1", "--listen=127.0.0.1:0", &state, "--init"];
    let with = |more: &[&'static str]| refused(&[&rest[..], more].concat());
    let cases: [(String, &[&str]); 10] = [
        (refused(&["--id=1"]), &["listen: ", "--listen"]),
        (refused(&rest[..2]), &["state-dir: ", "--state-dir"]),
        (with(&["--peer=2"]), &["`2`", "ID=HOST:PORT"]),
        (
            with(&["--peer=2=localhost"]),
            &["node 2", "localhost", "HOST:PORT"],
        ),
        (
            with(&["--peer=2=[::1]:7402"]),
            &["node 2", "[::1]:7402", "IPv4 or IPv6"],
        ),
        (
            with(&["--peer=2=127.0.0.1:1", "--peer=3=127.0.0.1:1"]),
            &["2 and 3", "127.0.0.1:1"],
        ),
        (
            with(&["--heartbeat=200ms"]),
            &["--heartbeat", "200ms", "a third"],
        ),
        (with(&["--cluster=no name"]), &["cluster", "`no name`"]),
        (
            with(&["--key-file=/nonexistent/key"]),
            &["/nonexistent/key"],
        ),
        (with(&["--log-level=loud"]), &["loud", "debug"]),
    ];
    for (words, parts) in cases {
        assert!(
            parts.iter().all(|part| words.contains(part)),
            "{words} does not contain all of {parts:?}"
        );
    }
    let words = refused(&["--id=1", "--listen=0.0.0.0:0", &state, "--init"]);
    assert!(
        words.contains("keygen") && words.contains("--insecure"),
        "{words}"
    );
    for (option, part) in [
        ("--heartbeat=50", "50ms"),
        ("--listen=host.example:7401", "not a valid listen address"),
    ] {
        let output = output(&["node", option]);
        assert_eq!(output.status.code(), Some(2));
        assert!(stderr(&output).contains(part), "{}", stderr(&output));
    }
    assert!(
        !hosts.state_dir(1).exists(),
        "a wrong option left something behind"
    );
}

#[test]
fn an_unusable_file_is_named_with_its_option() {
    let hosts = Hosts::new(3);
    let words = refused(&["--config=/nonexistent/file"]);
    assert!(words.contains("config: /nonexistent/file: "), "{words}");
    assert!(words.contains("specify a readable text file"), "{words}");
    let said = finish(&mut raft(["man", "--out=/nonexistent"]));
    let words = stderr(&said);
    assert_eq!(said.status.code(), Some(1), "{words}");
    assert!(words.contains("out: /nonexistent/raft.1: "), "{words}");
    assert!(words.contains("writable directory to --out"), "{words}");
    for state in ["/nonexistent/file", &hosts.path("")] {
        let said = finish(raft(["fence", "--term=1", "--state", state]).args(["--", "true"]));
        let words = stderr(&said);
        assert_eq!(said.status.code(), Some(125), "{words}");
        assert!(words.contains(&format!("state: {state}: ")), "{words}");
        assert!(words.contains("specify a file"), "{words}");
    }
}

#[test]
fn a_misspelt_variable_causes_a_warning() {
    let hosts = Hosts::new(3);
    let mut command = raft(hosts.options(1));
    command.arg("--init");
    command
        .env("RAFT_KEY_FIEL", "/etc/key")
        .env("RAFT_TERM", "7");
    let mut node = Node::spawn(command, 1, hosts.state_dir(1));
    node.line(&[
        "level=warn",
        "event=unknown_variable",
        "variable=RAFT_KEY_FIEL",
        "remedy=\"correct the name",
    ]);
    node.wait_for_log("event=ready");
    node.signal(Signal::TERM);
    assert_eq!(node.wait(), Some(0));
    let more = node.rest();
    assert!(!more.iter().any(|line| line.contains("RAFT_")), "{more:?}");
}

#[test]
fn peer_options_name_each_voter_once() {
    let hosts = Hosts::new(3);
    let state = format!("--state-dir={}", hosts.path("1"));
    let rest = ["--id=1", "--listen=127.0.0.1:7402", &state, "--init"];
    let cases: [(&[&str], &[&str]); 5] = [
        (&[], &["--peer", "--alone", "elects itself"]),
        (
            &["--alone", "--peer=2=127.0.0.1:7403"],
            &["alone: ", "--peer"],
        ),
        (
            &["--peer=1=127.0.0.1:7403,1=127.0.0.1:7404"],
            &["node 1 is listed twice"],
        ),
        (
            &["--peer=1=127.0.0.1:7402"],
            &["no peers are configured", "--alone"],
        ),
        (
            &["--peer=2=127.0.0.1:7402"],
            &["node 2", "same address", "127.0.0.1:7402"],
        ),
    ];
    for (more, parts) in cases {
        let words = refused(&[&rest[..], more].concat());
        assert!(
            parts.iter().all(|part| words.contains(part)),
            "{words} does not contain all of {parts:?}"
        );
    }
    assert!(!hosts.state_dir(1).exists());
}

#[test]
fn a_hook_that_cannot_be_run_is_refused_at_the_start() {
    let hosts = Hosts::new(3);
    let state = format!("--state-dir={}", hosts.path("1"));
    let rest = [
        "--id=1",
        "--listen=127.0.0.1:0",
        "--alone",
        &state,
        "--init",
    ];
    for (hook, parts) in [
        (
            "--on-leader=/nonexistent/hook",
            ["on-leader: ", "not found"],
        ),
        ("--on-follower=/etc/passwd", ["on-follower: ", "executed"]),
        ("--on-change=no-such-hook", ["on-change: ", "not found"]),
    ] {
        let words = refused(&[&rest[..], &[hook]].concat());
        assert!(
            parts.iter().all(|part| words.contains(part)),
            "{words} does not contain all of {parts:?}"
        );
    }
    assert!(!hosts.state_dir(1).exists());
}
