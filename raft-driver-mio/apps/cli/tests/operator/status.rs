//! `raft status`: every field, and the reports of the peers.

use raft_driver_mio::control::{Request, client};
use raft_driver_mio::status::TIMING_BOUNDS;
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::common::hosts::{Hosts, Node, leader, raft, said};
use crate::common::wait_until;

fn three(hosts: &Hosts) -> Vec<Node> {
    (1..=3).map(|id| hosts.start(id, &[])).collect()
}

fn json_of(hosts: &Hosts, id: u64, more: &[&str]) -> (Option<i32>, Value) {
    let (code, out, words) = hosts.ask(id, &[&["status", "--json"], more].concat());
    (
        code,
        serde_json::from_str(&out).unwrap_or_else(|_| panic!("{out}{words}")),
    )
}

/// The fields of an object, and their JSON types.
fn kinds(value: &Value) -> Vec<(&str, &'static str)> {
    let kind = |value: &Value| match value {
        Value::Null => "null",
        Value::Bool(_) => "bool",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    };
    let fields = value.as_object().expect("an object");
    fields
        .iter()
        .map(|(name, value)| (name.as_str(), kind(value)))
        .collect()
}

/// Checks that `value` has exactly these fields, and that the documentation names them. Each type
/// precedes its fields.
fn assert_fields(value: &Value, expected: &[(&str, &str)]) {
    let mut all: Vec<(&str, &str)> = expected
        .iter()
        .flat_map(|(kind, names)| names.split(' ').map(|name| (name, *kind)))
        .collect();
    all.sort_unstable();
    let text = include_str!("../../../../docs/reference/status.md");
    for (name, _) in &all {
        let named = text.contains(&format!("`{name}`"));
        assert!(named, "docs/reference/status.md lacks {name}");
    }
    assert_eq!(kinds(value), all);
}

fn assert_timings(value: &Value) {
    assert_fields(
        value,
        &[("number", "count sum last max"), ("array", "buckets")],
    );
    let buckets = value["buckets"].as_array().map(Vec::len);
    assert_eq!(buckets, Some(TIMING_BOUNDS.len()));
}

fn assert_log(log: &Value) {
    let mut log = log.clone();
    // It is null until the first scheduled comparison.
    log["comparison"] = Value::Null;
    assert_fields(
        &log,
        &[
            (
                "number",
                "last commit applied snapshot bytes refused active_version supported_version spare_voters",
            ),
            ("bool", "has_room removed stopping term_committed rehearsal"),
            ("object", "sync_seconds"),
            (
                "array",
                "members lost refused_joins missing differing unreachable excluded version_held_by",
            ),
            (
                "null",
                "waits_for cannot_commit cannot_export max_version other_cluster comparison rehearsal_hold overloaded_leader",
            ),
        ],
    );
    assert_timings(&log["sync_seconds"]);
    let member = &log["members"][0];
    assert_fields(
        member,
        &[
            ("number", "id lacks"),
            ("bool", "votes learner extra caught_up cannot_export"),
            ("null", "trouble doubt"),
            ("array", "conditions"),
            ("string", "address"),
        ],
    );
}

/// Schema 1 as in docs/reference/status.md. Fields may be added there and here, but not removed.
#[test]
fn the_fields_of_the_status_are_documented() {
    let hosts = Hosts::new(3);
    let nodes = three(&hosts);
    let first = leader(&nodes);
    let mut status = Value::Null;
    wait_until("all have answered, also a heartbeat", || {
        let code;
        (code, status) = json_of(&hosts, first, &["--all", "--timeout=60s"]);
        code == Some(0) && status["peers"][0]["last_ack_seconds"].is_number()
    });
    assert_fields(
        &status,
        &[
            (
                "bool",
                "ok active paused fit handing_over witness isolated tcp restoring embedded",
            ),
            ("string", "cluster version listen role leader_address"),
            (
                "number",
                "schema seq node_id pid term leader round voted_for voters voters_reachable leader_changes",
            ),
            ("number", "lease_remaining_seconds uptime_seconds"),
            (
                "number",
                "datagrams_sent datagrams_received bytes_sent bytes_received",
            ),
            ("object", "dropped elections sync_seconds loop_seconds log"),
            ("array", "peers conditions"),
            (
                "null",
                "program program_health lost needed_election_timeout_seconds",
            ),
        ],
    );
    assert_fields(&status["elections"], &[("number", "won lost timeout")]);
    assert_timings(&status["sync_seconds"]);
    assert_timings(&status["loop_seconds"]);
    assert_log(&status["log"]);
    let peer = &status["peers"][0];
    assert_fields(
        peer,
        &[
            ("number", "id last_received_seconds last_ack_seconds"),
            ("string", "name address carrier"),
            ("object", "rtt_seconds reported"),
        ],
    );
    assert_timings(&peer["rtt_seconds"]);
    assert_fields(
        &peer["reported"],
        &[
            (
                "number",
                "age_seconds term leader lease_remaining_seconds uptime_seconds voters_reachable commit",
            ),
            ("bool", "active paused fit witness"),
            ("string", "role version"),
        ],
    );
    let listen = hosts.address(first);
    let expected = json!({
        "schema": 1, "cluster": "raft", "node_id": first, "role": "leader", "leader": first,
        "leader_address": listen, "listen": listen, "active": true, "voted_for": first, "voters": 3,
        "paused": false, "fit": true, "witness": false, "version": env!("CARGO_PKG_VERSION"),
    });
    for (field, value) in expected.as_object().expect("fields") {
        assert_eq!(&status[field], value, "{field}");
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn status_all_shows_the_reports_of_the_peers_and_marks_silent_ones_in_ci() {
    let hosts = Hosts::new(3);
    let nodes = three(&hosts);
    let first = leader(&nodes);
    let asked = first % 3 + 1;
    let silent = (first + 1) % 3 + 1;
    wait_until("all have answered", || {
        hosts.ask(asked, &["status", "--all"]).0 == Some(0)
    });
    assert_eq!(hosts.ask(silent, &["pause"]).0, Some(0));
    let (code, all) = json_of(&hosts, asked, &["--all", "--timeout=60s"]);
    assert_eq!(code, Some(0), "{all}");
    let peer = |all: &Value, id: u64| {
        let peers = all["peers"].as_array().expect("peers");
        let found = peers.iter().find(|peer| peer["id"] == id);
        found.expect("a peer")["reported"].clone()
    };
    let leading = json!({
        "role": "leader", "active": true, "leader": first, "term": all["term"], "paused": false,
        "version": env!("CARGO_PKG_VERSION"),
    });
    let following = json!({
        "role": "follower", "active": false, "leader": first, "term": all["term"], "paused": true,
        "lease_remaining_seconds": 0.0,
    });
    for (id, expected) in [(first, leading), (silent, following)] {
        let said = peer(&all, id);
        for (field, value) in expected.as_object().expect("fields") {
            assert_eq!(&said[field], value, "{id}: {field}");
        }
    }

    nodes[silent as usize - 1].signal(Signal::STOP);
    let without_one = |more: &[&str], part: &str| {
        let mut response = Default::default();
        wait_until("the running nodes answer before the timeout", || {
            response = hosts.ask(
                asked,
                &[&["status", "--all", "--timeout=300ms"], more].concat(),
            );
            response.1.matches(part).count() == 1
        });
        response
    };
    let (code, text, _) = without_one(&[], "  does not respond");
    assert_eq!(code, Some(1), "{text}");
    let row = |id: u64| {
        let row = text
            .lines()
            .find(|line| line.starts_with(&format!("{id} ")));
        row.expect("a row").split_whitespace().collect::<Vec<_>>()
    };
    let version = env!("CARGO_PKG_VERSION");
    assert_eq!(row(first)[1..4], [&hosts.address(first), "leader", version]);
    assert_eq!(row(silent)[2..5], ["voter", "-", "-"]);
    assert_eq!(row(silent)[6..8], ["s", "ago"]);
    // Its earlier report must not be shown.
    let (code, all, _) = without_one(&["--json"], "\"reported\":null");
    let all = serde_json::from_str(&all).expect("JSON");
    assert_eq!((code, peer(&all, silent)), (Some(1), Value::Null));

    // The status for a missing leader has precedence over the one for a silent peer.
    for node in nodes.iter().filter(|node| node.id != asked) {
        node.signal(Signal::KILL);
    }
    wait_until("no leader is known", || {
        hosts.ask(asked, &["status", "--all", "--timeout=100ms"]).0 == Some(2)
    });
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn each_member_gives_the_same_verdict_as_the_cluster_shrinks_in_ci() {
    let hosts = Hosts::new(3);
    let mut nodes = three(&hosts);
    let first = leader(&nodes);
    let second = first % 3 + 1;
    let third = (first + 1) % 3 + 1;
    nodes.push(hosts.start(4, &["--join"]));
    let fourth = format!("4={}", hosts.address(4));
    assert_eq!(hosts.ask(first, &["add", "--learner", &fourth]).0, Some(0));
    let expect = |ids: &[u64], verdict: &str, status: i32| {
        for id in ids {
            for (command, status) in [(&["status", "--all"][..], status), (&["members"], 0)] {
                wait_until(&format!("node {id} says {verdict}"), || {
                    let (code, text, _) = hosts.ask(*id, command);
                    code == Some(status) && text.lines().last() == Some(verdict)
                });
            }
        }
    };
    expect(&[1, 2, 3, 4], "healthy, tolerates 1 failure", 0);
    nodes[third as usize - 1].kill();
    let degraded = format!("degraded, tolerates no failure: node {third} does not respond");
    expect(&[first, second, 4], &degraded, 1);
    wait_until("the leader names the remedy for member_impaired", || {
        let has_remedy = |id| hosts.ask(id, &["status"]).1.contains("see raft members");
        has_remedy(first) || has_remedy(second)
    });
    nodes[second as usize - 1].kill();
    let lost = "unavailable, no majority: this node reaches 1 of 3 voters, and needs 2";
    expect(&[first, 4], lost, 2);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn waiting_and_transfers_work_while_the_node_accepts_no_further_watcher_in_ci() {
    let hosts = Hosts::new(3);
    let nodes = three(&hosts);
    let first = leader(&nodes);
    let watch = || {
        let mut watch = client::watch(&hosts.state_dir(first)).ok()?;
        watch.next(None).is_ok().then_some(watch)
    };
    let _watchers: Vec<_> = std::iter::from_fn(watch).collect();
    for command in [&["wait", "--ready", "--timeout=1m"][..], &["transfer"]] {
        let (code, _, error) = hosts.ask(first, command);
        assert_eq!(code, Some(0), "{error}");
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn many_requests_for_reports_send_few_datagrams_in_ci() {
    let hosts = Hosts::new(3);
    let nodes = three(&hosts);
    leader(&nodes);
    wait_until("all have answered", || {
        hosts.ask(1, &["status", "--all"]).0 == Some(0)
    });
    let began = std::time::Instant::now();
    let before = nodes[0].status().expect("a status");
    for _ in 0..2_000 {
        client::ask(&nodes[0].state_dir, &Request::AskPeers).expect("a response");
    }
    let after = nodes[0].status().expect("a status");
    // 20 requests per second to each of two peers, and as many datagrams each for heartbeats and
    // for responses.
    let seconds = began.elapsed().as_secs() + 2;
    let most = seconds * (2 * 20 + 2 * 20 + 40);
    let sent = after.datagrams_sent - before.datagrams_sent;
    assert!(sent <= most, "{sent} in less than {seconds} s");
}

#[test]
fn a_remedy_in_the_status_names_a_command_also_in_json() {
    let hosts = Hosts::new(2);
    let mut alone = hosts.options(1);
    alone.retain(|option| !option.starts_with("--peer"));
    alone.extend(["--alone", "--auto"].map(String::from));
    let _alone = Node::spawn(raft(alone), 1, hosts.state_dir(1));
    let mut waiting = raft(hosts.options(2));
    waiting.arg("--auto");
    let waiting = Node::spawn(waiting, 2, hosts.state_dir(2));
    wait_until("node 2 waits to be added", || {
        let remedy = waiting.status().and_then(|status| status.log?.waits_for);
        remedy.is_some_and(|remedy| remedy.contains("has no member"))
    });
    for arguments in [&["status"][..], &["status", "--json"]] {
        let (_, text, _) = said(&mut hosts.command(2, arguments));
        assert!(
            text.contains("the cluster has no member 2: add it with raft add"),
            "{text}"
        );
    }
}
