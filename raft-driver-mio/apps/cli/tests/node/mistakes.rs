//! Misconfigurations between hosts. The nodes drop the affected datagrams, count them, and log the
//! sender's id and address.

use std::collections::BTreeMap;
use std::fs;
use std::net::UdpSocket;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use raft_driver_mio::raft_core::{NodeId, Term};
use rustix::process::Signal;

use crate::common::hosts::{Hosts, Node, leader, raft, take_leader};
use crate::common::{Done, wait_until};

/// Starts node `id` with its usual options, some of them replaced by `others`.
fn start(hosts: &Hosts, id: u64, state_dir: u64, others: &[String]) -> Node {
    let name = |option: &String| option.split('=').next().map(str::to_owned);
    let mut options = hosts.options(id);
    options.retain(|option| !others.iter().any(|other| name(other) == name(option)));
    let mut command = raft(options);
    command.args(others);
    command.arg(hosts.election_timeout);
    Node::spawn(command, id, hosts.state_dir(state_dir))
}

fn dropped(node: &Node) -> BTreeMap<String, u64> {
    node.status().expect("a running node").dropped
}

#[test]
fn a_node_of_another_cluster_is_reported_and_ignored() {
    let hosts = Hosts::new(3);
    let node = hosts.start(1, &["--init"]);
    let other = hosts.start(2, &["--init", "--cluster=other"]);
    let from = |id| format!("address={}", hosts.address(id));
    node.line(&["event=dropped", "reason=other_cluster", &from(2)]);
    other.line(&["event=dropped", "reason=other_cluster", &from(1)]);
    let status = node.status().expect("a running node");
    assert_eq!((status.term, status.leader), (Term(0), None));
    assert!(
        status
            .peers
            .iter()
            .all(|peer| peer.last_received_seconds.is_none())
    );
}

#[test]
fn a_node_with_another_timing_is_reported_and_ignored() {
    let hosts = Hosts::new(3);
    let node = hosts.start(1, &["--init"]);
    let other = hosts.start(2, &["--init", "--heartbeat=60ms"]);
    let address = format!("address={}", hosts.address(2));
    let line = node.line(&["event=dropped", "reason=other_timing", "peer=2", &address]);
    assert!(line.contains("remedy=\"give all nodes the same"), "{line}");
    other.line(&["event=dropped", "reason=other_timing", "peer=1"]);
    assert_eq!(node.status().expect("a running node").leader, None);
}

/// There is at most one warning a second, however many datagrams are dropped.
#[test]
fn warnings_about_dropped_datagrams_are_rate_limited() {
    let hosts = Hosts::new(3);
    let mut node = hosts.start(1, &["--init", "--cluster=other"]);
    node.line(&["event=ready"]);
    let start = std::time::Instant::now();
    // A peer that gets no response keeps retrying.
    let peer = hosts.start(2, &["--init", "--heartbeat=1ms", "--election-timeout=5ms"]);
    wait_until("many are dropped", || {
        dropped(&node)
            .get("other_cluster")
            .is_some_and(|count| *count > 500)
    });
    drop(peer);
    node.signal(Signal::TERM);
    assert_eq!(node.wait(), Some(0));
    let most = start.elapsed().as_secs() + 1;
    let lines = node.rest();
    let warnings = lines
        .iter()
        .filter(|line| line.contains("reason=other_cluster"));
    assert!(
        (1..=most).contains(&(warnings.count() as u64)),
        "{lines:#?}"
    );
}

/// Copies the files of a node, as a copy of its virtual machine does.
fn copy_state(hosts: &Hosts, node: &Node, to: u64) {
    // A running node may write between the copies of two files.
    node.signal(Signal::STOP);
    let from = &node.state_dir;
    let to = hosts.state_dir(to);
    fs::create_dir_all(to.join("log")).expect("a directory");
    fs::copy(from.join("state"), to.join("state")).expect("a copy");
    for entry in fs::read_dir(from.join("log")).expect("a log") {
        let entry = entry.expect("a file");
        fs::copy(entry.path(), to.join("log").join(entry.file_name())).expect("a copy");
    }
    node.signal(Signal::CONT);
}

/// Forwards each datagram to both nodes, as a network does in which two hosts have one address.
fn deliver_to_both(at: &UdpSocket, addresses: [&str; 2], done: &AtomicBool) {
    let mut buffer = [0; 1500];
    let timeout = Some(Duration::from_millis(10));
    at.set_read_timeout(timeout).expect("a timeout");
    while !done.load(Ordering::Relaxed) {
        if let Ok(length) = at.recv(&mut buffer) {
            for address in addresses {
                // The node may not have started yet.
                let _ = at.send_to(&buffer[..length], address);
            }
        }
    }
}

#[test]
fn two_nodes_with_one_id_and_address_are_reported() {
    let hosts = Hosts::new(2);
    let address = hosts.address(2);
    let at = crate::common::bind_udp(&address);
    let [meant, clone] = [1, 2].map(|n| hosts.nth_address(2, n));
    let done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| deliver_to_both(&at, [&meant, &clone], &done));
        let _done = Done(&done);
        let listen = |address: &str| format!("--listen={address}");
        let node = hosts.start(1, &["--init"]);
        let first = start(&hosts, 2, 2, &[listen(&meant), "--init".to_owned()]);
        first.line(&["event=ready"]);
        node.line(&["event=transition", "leader="]);
        // A copy of the state, as in a copied virtual machine.
        copy_state(&hosts, &first, 4);
        let state_dir = format!("--state-dir={}", hosts.path("4"));
        let second = start(&hosts, 2, 4, &[listen(&clone), state_dir]);
        second.line(&["event=ready"]);
        let line = node.line(&["event=dropped", "reason=cloned_id", "peer=2"]);
        assert!(line.contains(&meant) || line.contains(&clone), "{line}");
        assert!(dropped(&node)["cloned_id"] > 0);
    });
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_copy_of_a_node_at_another_address_is_reported_and_ignored_in_ci() {
    let hosts = Hosts::new(3);
    let mut nodes = hosts.start_all();
    let (first, term) = take_leader(&mut nodes);
    let meant = &nodes[0];
    copy_state(&hosts, meant, 4);
    let elsewhere = hosts.nth_address(meant.id, 1);
    let options = [
        format!("--listen={elsewhere}"),
        format!("--state-dir={}", hosts.path("4")),
    ];
    let copy = start(&hosts, meant.id, 4, &options);
    copy.line(&["event=ready"]);
    let peer = format!("peer={}", meant.id);
    let address = format!("address={elsewhere}");
    let line = first.line(&["event=dropped", "reason=stale_elsewhere", &peer, &address]);
    assert!(line.contains("two nodes use its id"), "{line}");
    // The copy gets no responses, so it warns its own operator.
    copy.line(&["event=no_peer_heard", "no other host uses the id"]);
    assert!(dropped(&first)["stale_elsewhere"] > 0);
    let copied = copy.status().expect("a running node");
    assert_eq!(copied.leader, None);
    let status = meant.status().expect("a running node");
    assert_eq!((status.term, status.leader), (term, Some(NodeId(first.id))));
}

/// The log decides who is a member. Otherwise {1, 4} and {2, 3} would each elect a leader.
#[test]
fn another_list_of_peers_at_a_restart_changes_no_members() {
    let hosts = Hosts::new(3);
    let mut nodes = hosts.start_all();
    leader(&nodes);
    let mut first = nodes.remove(0);
    first.signal(Signal::TERM);
    assert_eq!(first.wait(), Some(0));
    let mut options = hosts.options(1);
    options.retain(|option| !option.starts_with("--peer"));
    options.push(hosts.election_timeout.to_owned());
    let mut command = raft(&options);
    command.arg(format!(
        "--peer=2={},4={}",
        hosts.address(2),
        hosts.address(4)
    ));
    let mut first = Node::spawn(command, 1, hosts.state_dir(1));
    let line = first.line(&["event=other_members", "members=1,2,3", "named=1,2,4"]);
    assert!(line.contains("raft members"), "{line}");
    // It finds node 3 by the log.
    let heard = |node: &Node| {
        let peers = node.status().map_or(Vec::new(), |status| status.peers);
        peers
            .iter()
            .filter(|peer| peer.last_received_seconds.is_some())
            .count()
    };
    wait_until("both others are heard", || heard(&first) == 2);
    first.kill();
    // So it needs no list at all.
    first = Node::spawn(raft(&options), 1, hosts.state_dir(1));
    wait_until("both others are heard", || heard(&first) == 2);
    assert!(
        !first.log().contains("event=other_members"),
        "{}",
        first.log()
    );
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_forgotten_peer_is_named_with_its_remedy_in_ci() {
    let hosts = Hosts::new(3);
    let mut node = hosts.start(1, &["--init"]);
    let _other = start(
        &hosts,
        2,
        2,
        &[
            format!("--peer=1={}", hosts.address(1)),
            "--init".to_owned(),
        ],
    );
    node.line(&["event=waiting", "node 2 lists other members"]);
    // The node has not bootstrapped, so its list can still be corrected.
    node.kill();
    let peer = format!("--peer=2={}", hosts.address(2));
    let node = start(&hosts, 1, 1, &[peer, "--init".to_owned()]);
    node.line(&["event=admitted"]);
}
