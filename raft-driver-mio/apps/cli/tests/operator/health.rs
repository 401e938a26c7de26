//! Members behind published ports, on a network whose MTU is too small at first.

use std::net::UdpSocket;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use super::http::{ask, http_address};
use crate::common::hosts::{Hosts, Node, raft};
use crate::common::{Done, bind_udp, wait_until};

fn published(hosts: &Hosts, id: u64) -> String {
    hosts.nth_address(id, 2)
}

/// Passes datagrams on to a node, which sees its own published port as their source.
fn forward(socket: &UdpSocket, to: &str, longest: &AtomicUsize, done: &AtomicBool) {
    let mut buffer = [0; 2000];
    let timeout = Some(Duration::from_millis(50));
    socket.set_read_timeout(timeout).expect("a timeout");
    while !done.load(Relaxed) {
        if let Ok(length) = socket.recv(&mut buffer)
            && length <= longest.load(Relaxed)
        {
            // The node may not run yet.
            let _ = socket.send_to(&buffer[..length], to);
        }
    }
}

fn start(hosts: &Hosts, id: u64) -> Node {
    let mut options = hosts.options(id);
    options.retain(|option| !option.starts_with("--peer"));
    options.push(format!("--peer={}={}", 3 - id, published(hosts, 3 - id)));
    options.extend([
        format!("--http={}", http_address(hosts, id)),
        "--init".to_owned(),
        hosts.election_timeout.to_owned(),
    ]);
    Node::spawn(raft(options), id, hosts.state_dir(id))
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_small_mtu_shows_in_log_status_and_readiness_until_it_is_raised_in_ci() {
    let hosts = Hosts::new(2);
    let longest = &AtomicUsize::new(1199);
    let done = &AtomicBool::new(false);
    std::thread::scope(|scope| {
        let _done = Done(done);
        let nodes = [1, 2].map(|id| {
            let socket = bind_udp(&published(&hosts, id));
            let to = hosts.address(id);
            scope.spawn(move || forward(&socket, &to, longest, done));
            start(&hosts, id)
        });
        let ready = |node: &Node| ask(&http_address(&hosts, node.id), "GET", "/readyz").0;
        for node in &nodes {
            node.line(&["event=cannot_commit", "raise the MTU"]);
            wait_until("the status names the cause", || {
                let (code, text, _) = hosts.ask(node.id, &["status"]);
                code == Some(1) && text.contains("cannot commit: the MTU")
            });
            assert_eq!(ready(node), 503);
        }
        longest.store(1200, Relaxed);
        for node in &nodes {
            node.line(&["event=can_commit"]);
            wait_until("it is ready", || ready(node) == 200);
        }
    });
}
