//! Hooks of `raft node`.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use raft_driver_mio::control::{Request, client};
use raft_driver_mio::status::Condition;
use rustix::process::{Pid, Signal, kill_process};

use super::members::runs;
use crate::common::hosts::{Hosts, Node, leader};
use crate::common::{LEASE_SECONDS, wait_for, wait_until};

/// A hook that writes its notification to the ledger, and then runs the script `then`.
pub(super) fn hook(hosts: &Hosts, id: u64, name: &str, then: &str) -> String {
    let path = hosts.path(format!("{name}-{id}"));
    let ledger = hosts.path("ledger");
    // Write the ledger last, because a test that has seen the line may kill the hook.
    let script = format!(
        "#!/bin/sh\nread -r json\ntest on-{name} = $RAFT_HOOK || exit 1\n\
         echo \"$json\" >> {ledger}.json\n\
         echo \"{name} $RAFT_NODE_ID $RAFT_EVENT $RAFT_TERM\" >> {ledger}\n{then}\n"
    );
    // Write the script from another process, because a file that this process has open for writing
    // cannot be executed.
    let written = Command::new("sh")
        .args(["-c", "printf '%s' \"$1\" > \"$0\" && chmod 700 \"$0\""])
        .args([&path, &script])
        .status();
    assert!(written.expect("a shell").success());
    path
}

/// The first term comes from the clock, so these lines count the terms from 1 instead.
fn lines(hosts: &Hosts) -> Vec<String> {
    let mut before_first = None;
    let renumber = |line: &str| {
        let (start, term) = line.rsplit_once(' ').unwrap_or_default();
        match term.parse::<u64>() {
            Ok(term @ 1_000_000..) => {
                format!("{start} {}", term - *before_first.get_or_insert(term - 1))
            }
            _ => line.to_owned(),
        }
    };
    hosts.written().lines().map(renumber).collect()
}

fn wait_for_lines(hosts: &Hosts, expected: &[&str]) {
    wait_until(&format!("{expected:?}"), || {
        let lines = lines(hosts);
        assert!(lines.len() <= expected.len(), "{lines:?}");
        lines == expected
    });
}

/// A node with two hooks, which run these scripts.
fn node(hosts: &Hosts, id: u64, on_leader: &str, on_follower: &str, options: &[&str]) -> Node {
    let arguments = [
        format!("--on-leader={}", hook(hosts, id, "leader", on_leader)),
        format!("--on-follower={}", hook(hosts, id, "follower", on_follower)),
    ];
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    hosts.start(id, &[&arguments[..], options].concat())
}

#[test]
fn hooks_run_in_order_and_on_follower_runs_first() {
    let hosts = Hosts::new(1);
    let mut node = node(&hosts, 1, "", "", &[]);
    wait_for_lines(&hosts, &["follower 1 no_leader 0", "leader 1 leader 1"]);
    node.signal(Signal::TERM);
    assert_eq!(node.wait(), Some(0));
    wait_for_lines(
        &hosts,
        &[
            "follower 1 no_leader 0",
            "leader 1 leader 1",
            "follower 1 stopping 1",
        ],
    );
    let json = fs::read_to_string(hosts.path("ledger.json")).expect("the input");
    let second = json.lines().nth(1).expect("a line");
    let notification: serde_json::Value = serde_json::from_str(second).expect("JSON");
    let address = notification["leader_address"].as_str().expect("an address");
    assert!(address.starts_with("127."), "{notification}");
    let expected = serde_json::json!({
        "schema": 1, "hook": "on-leader", "event": "leader", "seq": notification["seq"], "cluster": "raft", "node_id": 1, "term": notification["term"],
        "leader_id": 1, "leader_address": address, "lease_seconds": LEASE_SECONDS,
        "state_dir": hosts.path("1"), "kv": null,
    });
    assert_eq!(notification, expected);
    assert!(notification["seq"].as_u64() > Some(0));
    // The log has the same values.
    let log = node.log();
    for (line, name) in json
        .lines()
        .zip(["on-follower", "on-leader", "on-follower"])
    {
        let notification: serde_json::Value = serde_json::from_str(line).expect("JSON");
        assert_eq!(notification["hook"], name);
        let logged = format!(
            "occasion={} term={} seq={}",
            notification["event"].as_str().expect("a word"),
            notification["term"],
            notification["seq"]
        );
        assert!(log.contains(&logged), "{logged}: {log}");
    }
}

#[test]
fn a_transfer_waits_for_on_follower_and_the_next_node_starts_at_once() {
    let hosts = Hosts::new(3);
    let mut nodes = [1, 2, 3].map(|id| node(&hosts, id, "", "", &[]));
    let leads = |hosts: &Hosts| {
        let lines = lines(hosts);
        let last = lines
            .iter()
            .rfind(|line| line.starts_with("leader"))
            .cloned()?;
        let words: Vec<u64> = last
            .split(' ')
            .filter_map(|word| word.parse().ok())
            .collect();
        Some((words[0], words[1]))
    };
    leader(&nodes);
    wait_until("a leader", || leads(&hosts).is_some());
    let (first, term) = leads(&hosts).expect("a leader");
    let index = usize::try_from(first - 1).expect("an index");
    nodes[index].signal(Signal::TERM);
    assert_eq!(nodes[index].wait(), Some(0));
    wait_until("another leader", || {
        leads(&hosts) > Some((0, 0)) && leads(&hosts).is_some_and(|(id, _)| id != first)
    });
    let (second, next) = leads(&hosts).expect("a leader");
    assert_eq!(next, term + 1);
    let index = usize::try_from(second - 1).expect("an index");
    nodes[index].wait_for_log("predecessor_stopped=true");
    let lines = lines(&hosts);
    let stopped = format!("follower {first} stopping {term}");
    let started = format!("leader {second} leader {next}");
    let place = |line: &String| lines.iter().position(|other| other == line);
    assert!(
        place(&stopped).is_some() && place(&stopped) < place(&started),
        "{lines:?}"
    );
}

// Jobs that checked `raft is-leader` may still be running, so the successor must wait for the kill
// delay.
#[test]
#[ignore = "slow: .ci/run runs it"]
fn without_on_follower_the_successor_is_not_told_that_all_work_has_ended_in_ci() {
    for (options, transfer) in [
        (&[][..], false),
        (&[], true),
        (&["--on-change=/bin/true"], false),
        (&["--on-change=/bin/true"], true),
    ] {
        let hosts = Hosts::new(2);
        let mut nodes = [1, 2].map(|id| hosts.start(id, options));
        // Only a follower that has caught up can take over.
        let first = leader(&nodes);
        nodes.sort_by_key(|node| node.id != first);
        let [leader, successor] = &nodes;
        if transfer {
            let request = Request::Transfer { to: None };
            wait_until("the transfer begins", || {
                client::ask(&leader.state_dir, &request).is_ok()
            });
        } else {
            leader.signal(Signal::TERM);
        }
        successor.line(&["event=leadership_gained", "predecessor_stopped=false"]);
    }
}

// A job that started during --on-follower would overlap with the successor's work, because the
// successor does not wait.
#[test]
fn the_node_is_not_active_while_on_follower_runs() {
    let hosts = Hosts::new(1);
    let raft = env!("CARGO_BIN_EXE_raft");
    let ask = format!(
        "{raft} is-leader --state-dir \"$RAFT_STATE_DIR\" > {}-$RAFT_EVENT",
        hosts.path("answer")
    );
    let mut node = node(&hosts, 1, "", &format!("{ask}\nexit 0"), &[]);
    wait_until("it is active", || {
        hosts.ask(1, &["is-leader", "-q"]).0 == Some(0)
    });
    node.signal(Signal::TERM);
    assert_eq!(node.wait(), Some(0));
    let response = fs::read_to_string(hosts.path("answer-stopping")).expect("a response");
    assert!(response.starts_with("no"), "{response}");
}

#[test]
fn a_lost_lease_kills_on_leader_and_runs_on_follower() {
    let hosts = Hosts::new(2);
    let slow = "sleep 10000";
    let options = ["--prefer=1"];
    let first = node(&hosts, 1, slow, "", &options);
    let _second = hosts.start(2, &["--witness", "--prefer=1"]);
    wait_until("it leads", || {
        lines(&hosts).iter().any(|line| line.starts_with("leader"))
    });
    first.ask(&Request::Isolate { on: true });
    first.wait_for_log("event=hook_interrupted");
    wait_until("on-follower", || {
        lines(&hosts)
            .last()
            .is_some_and(|line| line.starts_with("follower"))
    });
    assert_eq!(lines(&hosts).len(), 3, "{:?}", lines(&hosts));
}

#[test]
fn on_leader_waits_for_the_kill_delay() {
    let hosts = Hosts::new(1);
    let mut waits = node(&hosts, 1, "", "", &["--kill-delay=1h"]);
    waits.wait_for_log("event=lease_gained");
    waits.signal(Signal::TERM);
    assert_eq!(waits.wait(), Some(0));
    assert_eq!(lines(&hosts), ["follower 1 no_leader 0"]);

    // No event announces the end of the delay.
    let hosts = Hosts::new(1);
    let _node = node(&hosts, 1, "", "", &["--kill-delay=1s"]);
    wait_for_lines(&hosts, &["follower 1 no_leader 0", "leader 1 leader 1"]);
}

#[test]
fn a_failed_on_leader_transfers_leadership() {
    let hosts = Hosts::new(2);
    // If the second node is elected first, it transfers leadership to the first.
    let options = ["--prefer=1", "--take-back"];
    let first = node(&hosts, 1, "exit 1", "", &options);
    let second = node(&hosts, 2, "", "", &options);
    first.wait_for_log("event=leadership_given_up");
    let order = ["leader 1", "follower 1", "leader 2"];
    wait_until("the other one leads after it", || {
        let lines = lines(&hosts);
        let mut lines = lines.iter();
        let follows = |start: &&str| lines.any(|line| line.starts_with(*start));
        order.iter().all(follows)
    });
    second.wait_for_log("predecessor_stopped=true");
}

#[test]
fn a_hook_that_succeeds_resets_the_back_off() {
    let hosts = Hosts::new(2);
    let gate = hosts.path("gate");
    let done = hosts.path("done");
    let node = node(
        &hosts,
        1,
        &format!("test -e {gate} && touch {done}"),
        "",
        &[],
    );
    let _witness = hosts.start(2, &["--witness"]);
    let first_delays = || {
        let log = node.log();
        let failures = log
            .lines()
            .filter(|line| line.contains("event=leadership_given_up"));
        failures.filter(|line| line.contains("seconds=1.0")).count()
    };
    wait_until("on-leader fails", || first_delays() == 1);
    node.wait_for_condition(Condition::ProgramDown, true);
    fs::write(&gate, "").expect("a file");
    wait_until("on-leader succeeds", || {
        fs::exists(&done).is_ok_and(|done| done)
    });
    node.wait_for_condition(Condition::ProgramDown, false);
    fs::remove_file(&gate).expect("a file");
    node.ask(&Request::Isolate { on: true });
    wait_until("on-follower runs", || {
        lines(&hosts)
            .last()
            .is_some_and(|line| line.starts_with("follower"))
    });
    node.ask(&Request::Isolate { on: false });
    wait_until("on-leader fails after the first delay again", || {
        first_delays() == 2
    });
}

#[test]
fn a_node_whose_on_follower_fails_does_not_campaign_and_exits_with_an_error() {
    let hosts = Hosts::new(1);
    let gate = hosts.path("gate");
    let mut node = node(&hosts, 1, "", &format!("test -e {gate}"), &[]);
    node.wait_for_log("event=hook_failed");
    let status = node.ask(&Request::Status);
    assert_eq!(status["fit"], false);
    assert_eq!(status["role"], "follower");
    fs::write(&gate, "").expect("a file");
    wait_until("it leads", || {
        lines(&hosts).iter().any(|line| line == "leader 1 leader 1")
    });
    fs::remove_file(&gate).expect("a file");
    node.signal(Signal::TERM);
    assert_eq!(node.wait(), Some(1));
    assert!(node.log().contains("--on-follower"), "{}", node.log());
}

#[test]
fn on_change_runs_for_every_leader_change() {
    let hosts = Hosts::new(3);
    let change = format!("--on-change={}", hook(&hosts, 1, "change", ""));
    let mut nodes: Vec<Node> = vec![hosts.start(1, &[&change, "--witness"])];
    nodes.extend([2, 3].map(|id| hosts.start(id, &[])));
    let notification = |after: usize| -> Option<(usize, u64)> {
        let lines = lines(&hosts);
        let follower = |line: &String| line.starts_with("change 1 follower");
        let place = after + lines.get(after..)?.iter().position(follower)?;
        Some((place, lines[place].rsplit(' ').next()?.parse().ok()?))
    };
    wait_until("a leader", || notification(0).is_some());
    let (place, term) = notification(0).expect("a leader");
    let leads = |node: &Node| node.log().contains("event=lease_gained");
    wait_until("a lease", || nodes.iter().any(leads));
    let leader = nodes.iter_mut().find(|node| leads(node));
    leader.expect("a leader").kill();
    wait_until("another leader", || {
        // On a busy machine the node may lose the old leader and find it again first.
        let mut later = place + 1..lines(&hosts).len();
        later.any(|after| notification(after).is_some_and(|(_, next)| next > term))
    });
    nodes[0].signal(Signal::TERM);
    assert_eq!(nodes[0].wait(), Some(0));
    assert!(
        lines(&hosts)
            .last()
            .expect("a line")
            .starts_with("change 1 stopping")
    );
}

#[test]
fn hooks_can_be_given_in_the_file() {
    let hosts = Hosts::new(1);
    let leader = hook(&hosts, 1, "leader", "");
    let file = hosts.path("node.toml");
    fs::write(
        &file,
        format!("on-leader = {leader:?}\nhook-timeout = \"5s\"\n"),
    )
    .expect("a file");
    let mode = fs::Permissions::from_mode(0o600);
    fs::set_permissions(&file, mode).expect("a mode");
    let config = format!("--config={}", file);
    let _node = hosts.start(1, &[&config]);
    wait_for_lines(&hosts, &["leader 1 leader 1"]);
}

/// A script that starts a service in the hook's process group, and appends its pid to the file
/// `services`.
fn starts_service(hosts: &Hosts) -> String {
    let file = hosts.path("services");
    format!("sleep 10000 <&- >&- 2>&- & echo $! >> {file}")
}

#[test]
fn a_running_hook_dies_with_its_node_but_the_service_of_a_finished_one_lives() {
    let hosts = Hosts::new(1);
    let starts = starts_service(&hosts);
    let hangs = format!("{starts}; wait");
    let mut node = node(&hosts, 1, &hangs, &starts, &["--hook-timeout=1h"]);
    let services = hosts.pids("services", 2);
    node.kill();
    wait_until("the running hook is dead", || !runs(services[1]));
    assert!(runs(services[0]));
    kill_process(services[0], Signal::KILL).expect("it runs");
}

#[test]
fn a_hook_that_times_out_is_killed_with_its_children() {
    let hosts = Hosts::new(1);
    let hangs = format!("{}; wait", starts_service(&hosts));
    let node = node(&hosts, 1, &hangs, "", &["--hook-timeout=1s"]);
    let service = wait_for("a service", || {
        let pids = fs::read_to_string(hosts.path("services")).ok()?;
        Pid::from_raw(pids.split_once('\n')?.0.parse().ok()?)
    });
    node.line(&["event=hook_failed", "longer than 1s"]);
    wait_until("the child is dead", || !runs(service));
}

#[test]
fn the_log_says_why_a_hook_has_failed() {
    for (script, reason) in [
        ("exit 3", "status 3"),
        ("kill -9 $$", "signal"),
        ("rm $0; exit 1", "not found"),
    ] {
        let hosts = Hosts::new(1);
        node(&hosts, 1, "", script, &[]).line(&["event=hook_failed", reason]);
    }
}

#[test]
fn a_hook_inherits_few_variables() {
    let hosts = Hosts::new(1);
    let script = format!(
        "echo \"${{PATH:+path}}$SECRET\" >> {}",
        hosts.path("ledger")
    );
    let option = format!("--on-leader={}", hook(&hosts, 1, "leader", &script));
    let mut command = hosts.member("node", 1, &[&option]);
    command.env("SECRET", "secret");
    let _node = Node::spawn(command, 1, hosts.state_dir(1));
    wait_for_lines(&hosts, &["leader 1 leader 1", "path"]);
}

#[test]
fn a_hook_can_use_a_store_with_a_password() {
    let hosts = Hosts::new(1);
    let password = hosts.path("password");
    let stored = hosts.path("stored");
    fs::write(&password, "secret").expect("a file");
    let script = format!(
        "{} kv set key value && touch {stored}",
        env!("CARGO_BIN_EXE_raft")
    );
    let options = ["--kv", &hosts.address(1), "--kv-password-file", &password];
    let _node = node(&hosts, 1, &script, "", &options);
    wait_until("the hook has stored its key", || {
        fs::metadata(&stored).is_ok()
    });
}

#[test]
fn the_workers_of_a_killed_hook_die_with_it() {
    let hosts = Hosts::new(1);
    let is_killed = format!("{}; kill -9 $$", starts_service(&hosts));
    let _node = node(&hosts, 1, &is_killed, "", &[]);
    let worker = hosts.pids("services", 1)[0];
    wait_until("the worker is dead", || !runs(worker));
}
