//! No command, flag, key, variable, route, metric, log event or JSON field may disappear unnoticed.
//! `interface.txt` lists them.

use std::fs;
use std::net::UdpSocket;
use std::process::Stdio;
use std::time::{Duration, Instant};

use serde_json::Value;

use super::QUICK;
use super::http::{ask, http_address};
use crate::common::PATIENCE;
use crate::common::hosts::{Hosts, Node, Process, raft, said};
use crate::troubleshooting::sources;

/// The owners and names in the lines `KIND OWNER: NAME NAME`.
fn released(kind: &str) -> Vec<(&'static str, &'static str)> {
    let lines = include_str!("interface.txt").lines();
    let lines = lines.filter_map(|line| line.strip_prefix(kind)?.split_once(": "));
    let names = lines.flat_map(|(owner, names)| names.split(' ').map(|name| (owner.trim(), name)));
    let names: Vec<_> = names.collect();
    assert!(!names.is_empty(), "the list has no {kind}");
    names
}

/// Whether the value has the field `a.b`. An array has the fields of its elements.
fn has(value: &Value, path: &str) -> bool {
    match (value, path.split_once('.')) {
        (Value::Array(items), _) => items.iter().any(|item| has(item, path)),
        (_, Some((first, rest))) => has(&value[first], rest),
        (_, None) => value.get(path).is_some(),
    }
}

/// Waits until `fetch` has shown each name for its owner. Some appear only after an event.
fn find_all<T>(kind: &str, fetch: impl Fn(&str) -> T, shows: impl Fn(&T, &str) -> bool) {
    let mut missing = released(kind);
    let began = Instant::now();
    while let Some((asked, _)) = missing.first().copied() {
        assert!(began.elapsed() < PATIENCE, "{kind}: gone: {missing:?}");
        let response = fetch(asked);
        missing.retain(|(owner, name)| *owner != asked || !shows(&response, name));
        std::thread::sleep(Duration::from_millis(10));
    }
}

#[test]
#[cfg(target_os = "linux")]
#[ignore = "slow: .ci/run runs it"]
fn released_commands_and_flags_remain_in_ci() {
    for (_, command) in released("commands") {
        let (code, _, words) = said(raft(command.split('/')).arg("-h"));
        assert_eq!(code, Some(0), "{words}");
    }
    let is_known = |command: &str, flag: &str| {
        let (code, _, words) =
            said(raft(command.split('/')).args([flag.trim_end_matches('='), "-V"]));
        if flag.ends_with('=') {
            words.contains("a value is required")
        } else {
            code == Some(0)
        }
    };
    for (commands, flag) in released("flags") {
        for command in commands.split(' ') {
            assert!(is_known(command, flag), "{command} {flag}");
        }
    }
    assert!(!is_known("node", "--none") && !is_known("node", "--none="));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "it needs raft exec")]
fn released_keys_and_variables_remain() {
    let hosts = Hosts::new(1);
    let line = |(_, key)| match key {
        "id" => "id = 1\n".to_owned(),
        "witness" => "witness = true\n".to_owned(),
        key => format!("{key} = {:?}\n", hosts.path(1)),
    };
    let [keys, of_node] =
        ["keys", "node keys"].map(|kind| released(kind).into_iter().map(line).collect::<String>());
    fs::write(hosts.path("all"), format!("{keys}[[node]]\n{of_node}")).expect("a file");
    // An unknown key would be status 78.
    let (code, _, words) = said(&mut raft(["status", "--config", &hosts.path("all")]));
    assert_eq!(code, Some(3), "{words}");

    let mut node = hosts.member("node", 1, &["--exit"]);
    node.envs(released("variables").iter().map(|(_, name)| (name, "")));
    let (code, _, log) = said(node.env("RAFT_NONE", ""));
    let unknown = log.matches("event=unknown_variable").count();
    assert_eq!((code, unknown), (Some(0), 1), "{log}");
}

/// Tests share the environment of their process, so this searches the code of `Settings::from_env`
/// for the names.
#[test]
fn released_variables_of_the_library_remain() {
    for (_, name) in released("library variables") {
        let mut settings = raft_driver_mio::error::Setting::ALL.iter();
        assert!(
            settings.any(|setting| setting.variable() == name),
            "gone: {name}"
        );
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "it needs raft exec")]
fn released_routes_metrics_and_fields_remain() {
    let hosts = Hosts::new(2);
    // The child fails, so each member gains and loses leadership.
    let _nodes = [1, 2].map(|id| {
        let mut command = hosts.member("exec", id, &[QUICK, "--http", &http_address(&hosts, id)]);
        command.args(["--kv", &hosts.address(id), "--", "false"]);
        let node = Node::spawn(command, id, hosts.state_dir(id));
        node.wait_for_log("event=http");
        node
    });
    let json = |text: String| serde_json::from_str(&text).unwrap_or_default();
    let run = |command: &str| {
        json(
            said(
                hosts
                    .command(1, &command.split(' ').collect::<Vec<_>>())
                    .arg("--json"),
            )
            .1,
        )
    };
    find_all("json", run, has);
    let get = |route: &str| ask(&http_address(&hosts, 1), "GET", route).2;
    find_all("route", |route| json(get(route)), has);
    let noise = UdpSocket::bind("127.0.0.1:0").expect("the loopback");
    noise.send_to(b"12345", hosts.address(1)).expect("sent");
    let has_metric = |text: &String, name: &str| {
        let (name, label) = name.split_once('.').unwrap_or((name, "node"));
        let name = format!("{name}{{cluster=");
        let label = format!(",{label}=");
        text.lines()
            .any(|line| line.starts_with(&name) && line.contains(&label))
    };
    find_all("metrics", |_| get("/metrics"), has_metric);
}

/// Most events need a rare fault, so this searches the code for their names.
#[test]
#[ignore = "slow: .ci/run runs it"]
fn released_log_events_remain_in_ci() {
    let code = sources().concat();
    for (kind, prefix) in [("events", "event = "), ("chosen events", "")] {
        for (_, name) in released(kind) {
            assert!(code.contains(&format!("{prefix}{name:?}")), "gone: {name}");
        }
    }
}

#[test]
fn released_hook_variables_remain() {
    let hosts = Hosts::new(1);
    let output = fs::File::create(hosts.path("output")).expect("a file");
    let options = [QUICK, "--on-follower=env", "--on-change=cat"];
    let mut command = hosts.member("node", 1, &options);
    command.stdout(output).stderr(Stdio::null());
    let _node = Process(command.spawn().expect("a process"));
    let read = |_: &str| fs::read_to_string(hosts.path("output")).expect("a file");
    find_all("hook variables", read, |text, name| {
        text.contains(&format!("{name}="))
    });
    find_all("hook fields", read, |text, name| {
        text.contains(&format!("{name:?}:"))
    });
}
