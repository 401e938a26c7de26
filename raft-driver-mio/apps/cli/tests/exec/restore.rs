//! No program runs while a backup is restored.

use raft_driver_mio::control::Request;

use super::members::runs;
use crate::common::hosts::{Hosts, Node, leader, raft, said, take_leader};
use crate::common::redis::Client;
use crate::common::wait_until;

/// Records the cursor that it finds at its start, and overwrites it when it is asked to stop.
const PROGRAM: &str = r#"
    trap '"$0" kv set cursor stale; echo saved >> $TEST_LEDGER; exit' TERM
    echo "found $("$0" kv get cursor)" >> $TEST_LEDGER
    while :; do sleep 0.05; done"#;

/// The limits put each key into a batch of its own, and let a large value interrupt a restore.
fn start(hosts: &Hosts, id: u64, more: &[&str]) -> Node {
    let options = [
        "--kv-max-request=1024",
        "--kv-max-value=1024",
        &format!("--kv={}", hosts.address(id)),
        "--insecure",
        "--stop-timeout=1h",
    ];
    hosts.start_program(
        id,
        &[&options, more].concat(),
        &["sh", "-c", PROGRAM, env!("CARGO_BIN_EXE_raft")],
    )
}

fn run(hosts: &Hosts, id: u64, arguments: &[&str]) -> (Option<i32>, String, String) {
    said(raft(arguments).args(["--kv", &hosts.address(id)]))
}

/// Writes a backup with the cursor, and then a value of `size` bytes.
fn backup(hosts: &Hosts, size: usize) -> String {
    let line =
        |key, value: &str| serde_json::json!({ "key": key, "value": value }).to_string() + "\n";
    let lines = line("cursor", "50000") + &line("other", &"v".repeat(size));
    let last = serde_json::json!({ "keys": 2, "crc32": crc32fast::hash(lines.as_bytes()) });
    std::fs::write(hosts.path("backup"), format!("{lines}{last}\n")).expect("a file");
    hosts.path("backup")
}

fn wait_for_line(hosts: &Hosts, line: &str) {
    wait_until(line, || hosts.written().lines().last() == Some(line));
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn an_interrupted_restore_holds_the_program_across_leaders_until_it_is_repeated_or_released_in_ci()
{
    let hosts = Hosts::new(3);
    let mut nodes = Vec::from_iter((1..=3).map(|id| start(&hosts, id, &[])));
    wait_for_line(&hosts, "found ");
    let file = hosts.path("backup");
    for remedy in [&["restore", &file][..], &["kv", "del", "__raft_restore__"]] {
        leader(&nodes);
        let (code, _, error) = run(&hosts, 1, &["restore", &backup(&hosts, 2000)]);
        assert!(code == Some(3) && error.contains("partial"), "{error}");
        let written = hosts.written();
        assert!(written.ends_with("saved\n"), "{written}");

        nodes.clear();
        nodes.extend((1..=3).map(|id| start(&hosts, id, &[])));
        nodes
            .iter()
            .for_each(|node| node.wait_for_log("event=program_held"));
        nodes[1].wait_for_condition(raft_driver_mio::status::Condition::Restoring, true);
        let (_, status, _) = hosts.ask(2, &["status"]);
        assert!(
            status.contains("repeat it") && status.contains("raft kv del __raft_restore__"),
            "{status}"
        );
        let (_, copy, warning) = run(&hosts, 1, &["backup", "--force", "-"]);
        assert!(
            !copy.contains("__raft") && warning.contains("only some of the keys"),
            "{warning}"
        );
        let (_, _, warning) = run(
            &hosts,
            1,
            &["restore", "--same-cluster", &backup(&hosts, 1)],
        );
        assert!(warning.contains("does not finish"), "{warning}");
        assert_eq!(hosts.written(), written);

        assert_eq!(run(&hosts, 1, remedy).0, Some(0));
        wait_for_line(&hosts, "found 50000");
    }

    drop(take_leader(&mut nodes));
    let (code, _, warning) = run(&hosts, nodes[0].id, &["restore", &file]);
    assert!(
        code == Some(0) && warning.contains("do not respond"),
        "{warning}"
    );
}

#[test]
fn with_once_the_node_exits_after_the_restore() {
    let hosts = Hosts::new(1);
    let mut node = start(&hosts, 1, &["--once"]);
    wait_for_line(&hosts, "found ");
    assert_eq!(run(&hosts, 1, &["restore", &backup(&hosts, 1)]).0, Some(0));
    assert_eq!(
        (node.wait(), &*hosts.written()),
        (Some(75), "found \nsaved\n")
    );
}

#[test]
fn the_backup_of_a_full_store_fits_beside_the_mark() {
    let hosts = Hosts::new(1);
    let node = hosts.start(
        1,
        &[
            &format!("--kv={}", hosts.address(1)),
            "--insecure",
            "--kv-max-memory=2000",
            "--kv-max-value=1024",
        ],
    );
    node.wait_for_log("kv_ready");
    let mut client = Client::connect(hosts.address(1));
    let file = hosts.path("backup");
    let keys = (0..)
        .take_while(|key| client.ask(&format!("SET {key} v")) == "+OK")
        .count();
    assert_eq!(run(&hosts, 1, &["backup", &file]).0, Some(0));
    for _ in 0..2 {
        let (code, _, error) = run(&hosts, 1, &["restore", &file]);
        assert_eq!(code, Some(0), "{error}");
        assert_eq!(client.ask("DBSIZE"), format!(":{keys}"));
        assert!(client.ask("SET more v").starts_with("-OOM"));
        assert_eq!(client.ask("FLUSHALL"), "+OK");
    }
}

#[test]
fn a_restore_needs_no_lease() {
    let hosts = Hosts::new(1);
    let _node = start(&hosts, 1, &[]);
    wait_for_line(&hosts, "found ");
    assert_eq!(hosts.ask(1, &["pause"]).0, Some(0));
    let (code, _, error) = run(&hosts, 1, &["restore", &backup(&hosts, 1)]);
    assert_eq!(code, Some(0), "{error}");
    assert_eq!(hosts.ask(1, &["resume"]).0, Some(0));
    wait_for_line(&hosts, "found 50000");
}

/// The program ignores the stop signal, and its lease outlasts the next leader's attempt to reach
/// its node.
#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_restore_waits_until_the_program_of_a_leader_that_is_cut_off_is_dead_in_ci() {
    let hosts = Hosts::new(3);
    let program = "trap '' TERM; echo $$ >> $TEST_LEDGER; while :; do sleep 0.2; done";
    let mut nodes = Vec::from_iter((1..=3).map(|id| {
        let store = format!("--kv={}", hosts.address(id));
        let options = ["--grace=15s", "--kill-delay=17s", "--insecure", &store];
        hosts.start_program(id, &options, &["sh", "-c", program])
    }));
    let instance = hosts.pids("ledger", 1)[0];
    leader(&nodes);
    let (former, _) = take_leader(&mut nodes);
    former.ask(&Request::Isolate { on: true });
    wait_until("another node leads", || {
        let mut all = nodes.iter().filter_map(Node::status);
        all.any(|status| status.leader == Some(status.node_id))
    });
    let (code, _, error) = run(&hosts, nodes[0].id, &["restore", &backup(&hosts, 1)]);
    assert_eq!(code, Some(0), "{error}");
    assert!(!runs(instance));
}
