//! Commands for a running node.

use std::assert_matches;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::process::Stdio;
use std::time::Duration;

use raft_driver_mio::Status;
use raft_driver_mio::control::client::{self, AskError};
use raft_driver_mio::control::{Request, SOCKET_NAME};
use rustix::process::Signal;

use crate::common::hosts::{Hosts, Lines, Node, Process, leader, raft, said};
use crate::common::{ELECTION_TIMEOUT, wait_until};

fn three(hosts: &Hosts) -> Vec<Node> {
    (1..=3).map(|id| hosts.start(id, &[])).collect()
}

/// A node of 1, 2 and 3 other than `id`.
fn other(id: u64) -> u64 {
    id % 3 + 1
}

/// Starts a command, and returns its process and the lines that it prints.
fn follow(hosts: &Hosts, id: u64, arguments: &[&str]) -> (Process, Lines) {
    let mut command = hosts.command(id, arguments);
    let child = command.stdout(Stdio::piped()).spawn();
    let mut child = child.expect("raft starts");
    let lines = Lines::of(child.stdout.take().expect("a pipe"));
    (Process(child), lines)
}

#[test]
fn exit_statuses_report_the_leader() {
    let hosts = Hosts::new(3);
    for command in [
        &["leader"][..],
        &["is-leader"],
        &["watch"],
        &["pause"],
        &["step-down"],
    ] {
        let (code, out, words) = hosts.ask(1, command);
        assert_eq!((code, out.as_str()), (Some(3), ""), "{command:?}: {words}");
        assert!(words.contains("control.sock"), "{words}");
    }
    let mut nodes = vec![hosts.start(1, &[])];
    nodes[0].line(&["event=ready"]);
    let (code, out, words) = hosts.ask(1, &["leader"]);
    assert_eq!((code, out.as_str()), (Some(2), ""));
    assert_eq!(words, "raft leader: no leader is known\n");
    let (code, _, words) = hosts.ask(1, &["remove", "2", "--timeout=10ms"]);
    assert_eq!(code, Some(124));
    assert!(
        words.contains("timeout: this node has not joined"),
        "{words}"
    );
    assert!(words.contains("raft status"), "{words}");
    let (code, out, _) = hosts.ask(1, &["is-leader"]);
    assert_eq!((code, out.as_str()), (Some(2), "no: no leader known\n"));

    nodes.extend([hosts.start(2, &[]), hosts.start(3, &[])]);
    let first = leader(&nodes);
    for id in 1..=3 {
        let (code, out, _) = hosts.ask(id, &["leader"]);
        assert_eq!(code, Some(0));
        assert_eq!(out, format!("{first} {}\n", hosts.address(first)));
    }
    let (_, out, _) = hosts.ask(first, &["leader", "--json"]);
    let json: serde_json::Value = serde_json::from_str(&out).expect("JSON");
    assert_eq!(
        (&json["id"], &json["address"]),
        (&first.into(), &hosts.address(first).into())
    );
    let term = json["term"].as_u64().expect("a term");
    let (code, out, _) = hosts.ask(first, &["is-leader"]);
    assert_eq!((code, out), (Some(0), format!("yes: term {term}\n")));
    let (code, out, words) = hosts.ask(other(first), &["is-leader", "-q"]);
    assert_eq!((code, out.as_str(), words.as_str()), (Some(1), "", ""));
    let (code, out, _) = hosts.ask(other(first), &["is-leader"]);
    assert_eq!(code, Some(1));
    assert_eq!(
        out,
        format!("no: leader {first} at {}\n", hosts.address(first))
    );
}

#[test]
fn transfer_ends_when_the_other_node_leads() {
    let hosts = Hosts::new(3);
    let nodes = three(&hosts);
    let first = leader(&nodes);
    let to = other(first);
    let (code, _, words) = hosts.ask(to, &["transfer"]);
    assert_eq!(code, Some(1));
    assert_eq!(words, "raft transfer: this node does not lead\n");
    let (code, _, words) = hosts.ask(first, &["transfer", "9"]);
    assert_eq!(code, Some(1));
    assert!(words.contains("not another voter"), "{words}");

    let (code, out, words) = hosts.ask(first, &["transfer", &to.to_string()]);
    assert_eq!(code, Some(0), "{words}");
    assert!(
        out.starts_with(&format!("node {to} leads in term ")),
        "{out}"
    );
    assert_eq!(leader(&nodes), to);
    let (code, _, words) = hosts.ask(to, &["step-down"]);
    assert_eq!(code, Some(0), "{words}");
    assert_eq!(hosts.ask(to, &["step-down"]).0, Some(1));
}

/// Stops `dead`, and transfers the leadership of `first` to it before `first` notices.
fn transfer_to_stopped_node(
    hosts: &Hosts,
    nodes: &[Node],
    (first, dead): (u64, u64),
    timeout: &str,
) -> (Option<i32>, String) {
    let arguments = ["transfer", "--timeout", timeout, &dead.to_string()];
    let process = &nodes[dead as usize - 1].process;
    loop {
        process.signal(Signal::STOP);
        let (code, _, words) = hosts.ask(first, &arguments);
        // A new cluster writes its own entries, so the stopped node may lag.
        if !words.contains("is not responding") && !words.contains("can take over now") {
            return (code, words);
        }
        process.signal(Signal::CONT);
        assert_eq!(leader(nodes), first);
    }
}

#[test]
fn a_transfer_to_a_stopped_node_times_out() {
    let hosts = Hosts::new(3);
    let nodes = three(&hosts);
    let first = leader(&nodes);
    let dead = other(first);
    // So that no other node becomes the leader.
    for id in [first, other(dead)] {
        assert_eq!(hosts.ask(id, &["pause"]).0, Some(0));
    }
    let (code, words) = transfer_to_stopped_node(&hosts, &nodes, (first, dead), "100ms");
    assert_eq!(code, Some(124), "{words}");
    assert!(words.contains("timeout: "), "{words}");
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_failed_transfer_names_the_leader_in_ci() {
    for itself in [true, false] {
        let hosts = Hosts::new(3);
        let nodes = three(&hosts);
        let first = leader(&nodes);
        let dead = other(first);
        let third = other(dead);
        let paused = if itself { third } else { first };
        assert_eq!(hosts.ask(paused, &["pause"]).0, Some(0));
        let (code, words) = transfer_to_stopped_node(&hosts, &nodes, (first, dead), "2m");
        assert_eq!(code, Some(1), "{words}");
        let says = if itself {
            format!("node {first} was re-elected in term ")
        } else {
            format!("node {third} was elected in term ")
        };
        assert!(words.contains(&says), "{words}");
    }
}

#[test]
fn commands_wait_for_a_hanging_node_no_longer_than_their_timeout() {
    let hosts = Hosts::new(1);
    let node = hosts.start(1, &[]);
    wait_until("it answers", || node.status().is_some());
    node.signal(Signal::STOP);
    for command in ["status", "leader", "is-leader"] {
        let (code, _, words) = hosts.ask(1, &[command, "--timeout", "70ms"]);
        assert_eq!(code, Some(3), "{words}");
        assert!(words.contains("no response within 0.07 s"), "{words}");
    }
    let (code, _, words) = hosts.ask(1, &["wait", "--any", "--timeout", "70ms"]);
    assert_eq!(code, Some(124), "{words}");
    // The first if the connection was accepted in time.
    let says = ["the node has not responded", "no response within 0"];
    assert!(words.contains("timeout: "), "{words}");
    assert!(says.iter().any(|says| words.contains(says)), "{words}");
    node.signal(Signal::CONT);
    let (code, _, words) = hosts.ask(1, &["leader", "--timeout", "100s"]);
    assert_ne!(code, Some(3), "{words}");
}

#[test]
#[cfg_attr(
    not(target_os = "linux"),
    ignore = "other systems refuse a connection if the queue is full"
)]
fn a_full_queue_of_connections_does_not_block_a_command() {
    use rustix::net::{AddressFamily, SocketAddrUnix, SocketType, bind, listen, socket};

    let dir = tempfile::tempdir().expect("a directory");
    let address = SocketAddrUnix::new(dir.path().join(SOCKET_NAME)).expect("a path");
    let node = socket(AddressFamily::UNIX, SocketType::STREAM, None).expect("a socket");
    bind(&node, &address).expect("a place");
    listen(&node, 0).expect("a queue");
    let timeout = Duration::from_millis(10);
    // It fills the queue, even if the time of each request is over before it connects.
    let _queued = UnixStream::connect(dir.path().join(SOCKET_NAME)).expect("a place in the queue");
    for _ in 0..3 {
        let silent = client::ask_within(dir.path(), &Request::Status, timeout);
        assert_matches!(silent, Err(AskError::Silent { .. }), "{silent:?}");
    }
    match client::watch_within(dir.path(), timeout) {
        Err(AskError::Silent {
            timeout: within, ..
        }) => assert_eq!(within, timeout),
        watched => panic!("{watched:?}"),
    }
    let state_dir = dir.path().to_str().expect("a path in UTF-8");
    let (code, _, words) = said(&mut raft([
        "wait",
        "--any",
        "--timeout",
        "70ms",
        "--state-dir",
        state_dir,
    ]));
    assert_eq!(code, Some(124), "{words}");
    let says = "timeout: ";
    assert!(
        words.contains(says) && words.contains("no response within 0"),
        "{words}"
    );
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_transfer_to_a_paused_node_is_refused_and_changes_nothing_in_ci() {
    let hosts = Hosts::new(3);
    let nodes = three(&hosts);
    let first = leader(&nodes);
    let to = other(first);
    let third = other(other(first));
    for id in [to, third] {
        assert_eq!(hosts.ask(id, &["pause"]).0, Some(0));
    }
    let status = || nodes[first as usize - 1].status().expect("a status");
    let transfer = ["transfer", &to.to_string()];
    let (code, _, words) = hosts.ask(first, &transfer);
    assert_eq!(code, Some(1), "{words}");
    assert!(words.contains(&format!("node {to} would not campaign")));
    wait_until("it leads", || status().active);

    assert_eq!(hosts.ask(third, &["resume"]).0, Some(0));
    let mut before = status();
    nodes[to as usize - 1].signal(Signal::STOP);
    let silent = |seconds: f64| seconds > ELECTION_TIMEOUT.as_secs_f64();
    wait_until("it is silent", || {
        before = status();
        let peer = before.peers.iter().find(|peer| peer.id.0 == to);
        peer.expect("a peer")
            .last_received_seconds
            .is_some_and(silent)
    });
    let (code, _, words) = hosts.ask(first, &transfer);
    assert_eq!(code, Some(1), "{words}");
    assert!(
        words.contains(&format!("node {to} is not responding")),
        "{words}"
    );
    let after = status();
    assert!(after.active);
    assert_eq!(after.term, before.term);
}

#[test]
fn a_node_is_paused_until_it_is_resumed() {
    let hosts = Hosts::new(1);
    let node = hosts.start(1, &[]);
    node.line(&["event=lease_gained"]);
    assert_eq!(hosts.ask(1, &["pause"]).0, Some(0));
    assert!(node.status().expect("a status").paused);
    let (_watch, lines) = follow(&hosts, 1, &["watch"]);
    assert!(lines.find(&["node 1", "active"]).ends_with("paused"));
    assert_eq!(hosts.ask(1, &["resume"]).0, Some(0));
    wait_until("the watch shows it", || {
        !lines.next().expect("a change").contains("paused")
    });
    assert!(!node.status().expect("a status").paused);
}

#[test]
fn signals_log_the_status_and_give_up_the_leadership() {
    let hosts = Hosts::new(3);
    let mut nodes = three(&hosts);
    let first = leader(&nodes);
    let node = &mut nodes[first as usize - 1];
    node.signal(Signal::USR1);
    let line = node.line(&["event=status"]);
    assert!(
        line.contains("role=leader") && line.contains("active=true"),
        "{line}"
    );
    node.signal(Signal::USR2);
    node.line(&["event=leadership_lost", "reason=transfer"]);
    wait_until("another leads", || leader(&nodes) != first);
    let node = &mut nodes[first as usize - 1];
    node.signal(Signal::USR2);
    node.line(&["event=step_down_refused", "does not lead"]);
    node.signal(Signal::QUIT);
    let line = node.line(&["event=status"]);
    assert!(
        line.contains("role=follower") && line.contains("active=false"),
        "{line}"
    );
    assert_eq!(node.wait(), Some(0));
}

#[test]
fn watch_prints_every_change_and_ends_with_the_node() {
    let hosts = Hosts::new(3);
    let mut nodes = three(&hosts);
    let first = leader(&nodes);
    let (mut watch, lines) = follow(&hosts, first, &["watch", "--json"]);
    let next = || -> Option<Status> {
        let line = lines.next()?;
        Some(serde_json::from_str(&line).expect("JSON"))
    };
    let before = next().expect("the state");
    assert!(before.active);
    assert_eq!((before.schema, before.node_id.0), (1, first));
    assert_eq!(
        before.leader_address.map(|at| at.to_string()),
        Some(hosts.address(first))
    );
    assert_eq!(hosts.ask(first, &["transfer"]).0, Some(0));
    let mut last = before.clone();
    while last.leader.is_none() || last.leader == before.leader {
        let change = next().expect("a change");
        assert_ne!(change, last, "a line that tells of nothing");
        assert!(change.seq >= last.seq && change.term >= last.term);
        // The leader stays active while its successor receives the rest of the log.
        let is_catching_up = change.handing_over && change.term == before.term;
        assert!(!change.active || is_catching_up, "{change:?}");
        last = change;
    }
    let lost = last.lost.expect("the end of its leadership");
    assert_eq!((lost.term, lost.reason.as_str()), (before.term, "transfer"));

    let node = nodes.iter_mut().find(|node| node.id == first);
    node.expect("a node").signal(Signal::KILL);
    while next().is_some() {}
    assert_eq!(watch.wait(), Some(3));
}

#[test]
fn watchers_are_never_replaced_and_one_too_many_is_told_the_limit() {
    let hosts = Hosts::new(1);
    let node = hosts.start(1, &[]);
    node.line(&["event=lease_gained"]);
    let watchers = [(); 64].map(|()| {
        let mut watch = client::watch(&node.state_dir).expect("a socket");
        watch.next(None).expect("the first state");
        watch
    });
    let (code, _, words) = hosts.ask(1, &["watch"]);
    assert!(code != Some(0) && words.contains("64 clients"), "{words}");
    node.ask(&Request::Pause);
    for mut watch in watchers {
        while !watch.next(None).expect("a node").expect("a change").paused {}
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_slow_watcher_gets_the_latest_state_and_blocks_nobody_in_ci() {
    let hosts = Hosts::new(1);
    let node = hosts.start(1, &[]);
    node.line(&["event=lease_gained"]);
    let mut idle = UnixStream::connect(node.state_dir.join("control.sock")).expect("a socket");
    idle.write_all(b"{\"command\":\"watch\"}\n")
        .expect("a node");
    // The node must have begun the watch before the first change.
    let mut idle = BufReader::new(idle);
    idle.read_line(&mut String::new()).expect("the first state");
    // More changes than fit into a socket buffer.
    let mut busy = UnixStream::connect(node.state_dir.join("control.sock")).expect("a socket");
    let responses = Lines::of(busy.try_clone().expect("a socket"));
    const CHANGES: usize = 20_000;
    for _ in 0..CHANGES / 100 {
        let turns = "{\"command\":\"pause\"}\n{\"command\":\"resume\"}\n".repeat(50);
        busy.write_all(turns.as_bytes()).expect("a node");
    }
    busy.write_all(b"{\"command\":\"pause\"}\n")
        .expect("a node");
    for _ in 0..=CHANGES {
        assert_eq!(responses.next().as_deref(), Some("{\"ok\":true}"));
    }
    let lines = Lines::of(idle);
    let mut received = 0;
    loop {
        received += 1;
        let line = lines.next().expect("the node is there");
        let change: Status = serde_json::from_str(&line).expect("JSON");
        // The latest, unless more follows; the test hangs if the latest never comes.
        if change.paused && client::status(&node.state_dir).expect("a status").paused {
            break;
        }
        assert!(received <= CHANGES + 2, "more lines than changes");
    }
}

#[test]
fn wait_ends_when_its_condition_holds_or_after_its_timeout() {
    let hosts = Hosts::new(3);
    let (code, _, words) = hosts.ask(1, &["wait", "--any", "--timeout", "100ms"]);
    assert_eq!(code, Some(124));
    assert!(
        words.contains("timeout: ") && words.contains("control.sock"),
        "{words}"
    );
    assert_eq!(hosts.ask(1, &["wait"]).0, Some(2), "for what?");

    // Started before the nodes.
    let waiting = |id: u64, what: &str| {
        let child = hosts.command(id, &["wait", what]).spawn();
        Process(child.expect("raft starts"))
    };
    let mut any: Vec<Process> = (1..=3).map(|id| waiting(id, "--any")).collect();
    let mut to_lead: Vec<Process> = (1..=3).map(|id| waiting(id, "--leader")).collect();
    let nodes = three(&hosts);
    for wait in &mut any {
        assert_eq!(wait.wait(), Some(0));
    }
    let first = leader(&nodes) as usize;
    assert_eq!(to_lead[first - 1].wait(), Some(0));
    let follower = other(first as u64);
    assert!(
        to_lead[follower as usize - 1]
            .0
            .try_wait()
            .expect("a child")
            .is_none()
    );
    wait_until("the node answers before the timeout", || {
        let (code, _, words) = hosts.ask(follower, &["wait", "--leader", "--timeout", "100ms"]);
        assert_eq!(code, Some(124));
        words.contains("follower") && words.contains("leader ")
    });
    let mut at_once = hosts.command(first as u64, &["wait", "--leader", "--timeout", "1h"]);
    assert_eq!(said(&mut at_once).0, Some(0));
    hosts.ask(first as u64, &["transfer", &follower.to_string()]);
    assert_eq!(to_lead[follower as usize - 1].wait(), Some(0));
    wait_until("all follow", || leader(&nodes) == follower);
}
