//! A hook that outlives its kill does not block its node.

use std::fs;

use raft_driver_mio::control::{Request, client};
use raft_driver_mio::raft_core::NodeId;
use raft_driver_mio::status::Condition;
use rustix::process::Signal;

use super::hooks::hook;
use super::hung::Unkillable;
use crate::common::hosts::{Hosts, Node, leader};
use crate::common::wait_until;

/// A node with all three hooks. Each hangs once if the file `hang-NAME-ID` exists.
fn node(hosts: &Hosts, id: u64) -> Node {
    let option = |name| {
        let request = hosts.path(format!("hang-{name}-{id}"));
        let pid = hosts.path("hung");
        let script = format!("if rm {request} 2>&-; then echo $$ > {pid}; exec sleep 10000; fi");
        format!("--on-{name}={}", hook(hosts, id, name, &script))
    };
    let options = ["leader", "follower", "change"].map(option);
    let options = options.each_ref().map(String::as_str);
    hosts.start(id, &[&options[..], &["--hook-timeout=4s"]].concat())
}

fn request_hang(hosts: &Hosts, name: &str, id: u64) {
    fs::write(hosts.path(format!("hang-{name}-{id}")), "").expect("a file");
}

/// Makes the hook that hangs unkillable, and waits until its node has reported it.
fn survivor(hosts: &Hosts, node: &Node) -> Unkillable {
    let pid = hosts.pids("hung", 1)[0];
    let survivor = Unkillable::new(pid);
    node.line(&["event=hook_survived", &format!("pid={pid}")]);
    node.wait_for_condition(Condition::ProgramDown, true);
    node.wait_for_condition(Condition::Unfit, true);
    survivor
}

/// How many hooks of this name a node has begun. The empty name counts all.
fn runs(hosts: &Hosts, name: &str, id: u64) -> usize {
    let is_match = |line: &&str| {
        let mut words = line.split(' ');
        words.next().is_some_and(|hook| hook.starts_with(name))
            && words.next() == Some(&id.to_string())
    };
    hosts.written().lines().filter(is_match).count()
}

fn is_active(node: &Node) -> bool {
    node.status().is_some_and(|status| status.active)
}

fn transfer(from: &Node, to: &Node) -> bool {
    let to = Some(NodeId(to.id));
    client::ask(&from.state_dir, &Request::Transfer { to }).is_ok()
}

/// Two nodes, of which the first leads and has begun its `--on-leader`.
fn pair(hosts: &Hosts) -> [Node; 2] {
    let mut nodes = [1, 2].map(|id| node(hosts, id));
    let first = leader(&nodes);
    nodes.sort_by_key(|node| node.id != first);
    wait_until("the service is on", || runs(hosts, "leader", first) > 0);
    nodes
}

#[test]
fn a_node_takes_no_leadership_back_until_its_hook_is_gone() {
    let hosts = Hosts::new(2);
    let [first, second] = pair(&hosts);
    request_hang(&hosts, "follower", first.id);
    wait_until("a transfer begins", || transfer(&first, &second));
    let survivor = survivor(&hosts, &first);
    let begun = runs(&hosts, "", first.id);
    wait_until("the other serves", || runs(&hosts, "leader", second.id) > 0);
    wait_until("it knows of the problem", || {
        let log = second.status().and_then(|status| status.log);
        let mut members = log.into_iter().flat_map(|log| log.members);
        members.any(|member| member.conditions.contains(&Condition::ProgramDown))
    });
    assert!(!transfer(&second, &first));
    assert_eq!(runs(&hosts, "", first.id), begun);

    drop(survivor);
    first.wait_for_condition(Condition::ProgramDown, false);
    wait_until("it may lead again", || transfer(&second, &first));
    wait_until("it serves", || runs(&hosts, "leader", first.id) > 1);
}

#[test]
fn a_leader_whose_service_did_not_start_transfers_and_still_stops() {
    let hosts = Hosts::new(2);
    let [first, mut second] = pair(&hosts);
    request_hang(&hosts, "leader", second.id);
    wait_until("a transfer begins", || transfer(&first, &second));
    let _survivor = survivor(&hosts, &second);
    let begun = runs(&hosts, "", second.id);
    wait_until("the other serves", || runs(&hosts, "leader", first.id) > 1);
    second.signal(Signal::TERM);
    assert_eq!(second.wait(), Some(1));
    assert_eq!(runs(&hosts, "", second.id), begun);
}

#[test]
fn a_leader_whose_service_runs_stays_beside_a_stuck_on_change() {
    let hosts = Hosts::new(2);
    let [first, second] = pair(&hosts);
    wait_until("a transfer begins", || transfer(&first, &second));
    wait_until("the other serves", || runs(&hosts, "leader", second.id) > 0);
    // This makes the `--on-change` that follows the next `--on-leader` hang.
    let request = hosts.path(format!("hang-change-{}", first.id));
    hook(&hosts, first.id, "leader", &format!("touch {request}"));
    wait_until("it may lead again", || transfer(&second, &first));
    let survivor = survivor(&hosts, &first);
    assert!(is_active(&first));

    drop(survivor);
    first.wait_for_condition(Condition::ProgramDown, false);
    first.wait_for_condition(Condition::Unfit, false);
    assert!(is_active(&first));
    assert_eq!(runs(&hosts, "leader", second.id), 1);
}

#[test]
fn a_follower_with_a_stuck_on_change_stops_in_order() {
    let hosts = Hosts::new(2);
    request_hang(&hosts, "change", 1);
    let mut node = node(&hosts, 1);
    let _survivor = survivor(&hosts, &node);
    node.signal(Signal::TERM);
    assert_eq!(node.wait(), Some(0));
    assert_eq!(runs(&hosts, "change", 1), 1);
}
