//! Nodes with --tcp.

use std::net::{TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};

use raft_driver_mio::status::Carrier;
use rustix::process::Signal;

use crate::common::hosts::{Hosts, Node, Process, leader, raft, said};
use crate::common::skip::skip;
use crate::common::{Done, has_second_address, wait_until};

fn store(hosts: &Hosts, id: u64) -> String {
    format!("--kv={}", hosts.nth_address(id, 1))
}

fn wait_for_carriers(nodes: &[Node], carrier: impl Fn(u64, u64) -> Carrier) {
    wait_until("each node has its carriers", || {
        nodes.iter().all(|node| {
            let peers = node.status().map(|status| status.peers).unwrap_or_default();
            peers.len() == 2
                && peers
                    .iter()
                    .all(|peer| peer.carrier == carrier(node.id, peer.id.0))
        })
    });
}

/// The proxy passes no UDP, accepts connections while a node is down, checks its health, and hides
/// all source addresses.
#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_cluster_runs_behind_haproxy_in_ci() {
    let hosts = Hosts::new(3);
    let published = |id| hosts.nth_address(id, 2);
    let mut config =
        "defaults\n mode tcp\n timeout connect 1s\n timeout client 1m\n timeout server 1m\n"
            .to_owned();
    for id in 1..=3 {
        let front = published(id);
        let back = hosts.address(id);
        config +=
            &format!("listen n{id}\n bind {front}\n server n {back} check inter 200 rise 1\n");
    }
    std::fs::write(hosts.path("haproxy.cfg"), config).expect("a file");
    let mut command = Command::new("haproxy");
    command.args(["-db", "-n", "100", "-f", &hosts.path("haproxy.cfg")]);
    let Ok(_proxy) = command.stderr(Stdio::null()).spawn().map(Process) else {
        return skip("haproxy");
    };
    let start = |id| {
        let mut options = hosts.options(id);
        options.retain(|option| !option.starts_with("--peer"));
        options.extend((1..=3).map(|peer| format!("--peer={peer}={}", published(peer))));
        options.extend(["--auto", "--tcp", hosts.election_timeout].map(str::to_owned));
        options.extend([store(&hosts, id), "--insecure".to_owned()]);
        Node::spawn(raft(options), id, hosts.state_dir(id))
    };
    let mut nodes = [1, 2, 3].map(start);
    let first = leader(&nodes);
    let value = "x".repeat(100_000);
    let written = said(&mut raft(["kv", "set", "a", &value, &store(&hosts, first)]));
    assert_eq!(written.0, Some(0), "{written:?}");

    // The node must fetch everything through the proxy.
    let wiped = first % 3 + 1;
    nodes[wiped as usize - 1].kill();
    std::fs::remove_dir_all(hosts.state_dir(wiped)).expect("a directory");
    nodes[wiped as usize - 1] = start(wiped);
    wait_until("it has healed", || {
        said(&mut raft(["kv", "get", "a", &store(&hosts, wiped)]))
            .1
            .trim()
            == value
    });
    wait_for_carriers(&nodes, |_, _| Carrier::Tcp);
    wait_until("all report", || {
        hosts.ask(wiped, &["status", "--all"]).0 == Some(0)
    });
    assert!(hosts.ask(first, &["status"]).1.contains("over TCP"));
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_cluster_switches_to_tcp_and_back_under_writes_in_ci() {
    let hosts = Hosts::new(3);
    let start = |id, is_tcp: bool| {
        let mut options = hosts.options(id);
        options.extend([
            "--auto".to_owned(),
            hosts.election_timeout.to_owned(),
            store(&hosts, id),
            "--insecure".to_owned(),
        ]);
        options.extend(is_tcp.then(|| "--tcp".to_owned()));
        Node::spawn(raft(options), id, hosts.state_dir(id))
    };
    let mut nodes = [1, 2, 3].map(|id| start(id, false));
    leader(&nodes);
    assert!(TcpStream::connect(hosts.address(1)).is_err());
    let done = AtomicBool::new(false);
    let written = AtomicU64::new(0);
    std::thread::scope(|scope| {
        let _done = Done(&done);
        scope.spawn(|| {
            for id in (1..=3).cycle().take_while(|_| !done.load(SeqCst)) {
                let next = (written.load(SeqCst) + 1).to_string();
                let set = said(&mut raft(["kv", "set", "n", &next, &store(&hosts, id)]));
                written.fetch_add((set.0 == Some(0)).into(), SeqCst);
            }
        });
        for (is_tcp, id) in [true, false]
            .into_iter()
            .flat_map(|is_tcp| [1, 2, 3].map(|id| (is_tcp, id)))
        {
            let before = written.load(SeqCst);
            let was_leader = leader(&nodes) == id;
            let term = |nodes: &[Node]| nodes[id as usize % 3].status().expect("a status").term.0;
            let first_term = term(&nodes);
            let node = &mut nodes[id as usize - 1];
            node.signal(Signal::TERM);
            assert_eq!(node.wait(), Some(0));
            *node = start(id, is_tcp);
            wait_for_carriers(&nodes, |from, to| {
                if [from, to].iter().all(|end| (*end <= id) == is_tcp) {
                    Carrier::Tcp
                } else {
                    Carrier::Udp
                }
            });
            wait_until("the client writes", || written.load(SeqCst) > before + 5);
            leader(&nodes);
            assert!(was_leader || term(&nodes) == first_term, "{id}");
        }
    });
    let read = said(&mut raft(["kv", "get", "n", &store(&hosts, 1)])).1;
    assert!(read.trim().parse::<u64>().expect("a number") >= written.load(SeqCst));
}

#[test]
fn a_tcp_port_that_is_in_use_is_refused() {
    let hosts = Hosts::new(1);
    let _other = std::net::TcpListener::bind(hosts.address(1)).expect("a port");
    let (_, error) = hosts.refusal(1, &["--init", "--tcp"]);
    assert!(
        error.contains("cannot be bound for TCP") && error.contains("--tcp"),
        "{error}"
    );
}

#[test]
fn a_node_connects_from_its_listen_address() {
    if !has_second_address() {
        return;
    }
    let hosts = Hosts::new(2);
    let peer = TcpListener::bind(hosts.address(1)).expect("a port");
    let mut options = hosts.options(2);
    for option in &mut options {
        *option = option.replace("--listen=127.0.0.1", "--listen=127.0.0.2");
    }
    options.extend(["--auto", "--tcp"].map(str::to_owned));
    let _node = Node::spawn(raft(options), 2, hosts.state_dir(2));
    peer.set_nonblocking(true).expect("a socket");
    wait_until("it connects from there", || {
        let source = peer.accept().map(|accepted| accepted.1.ip().to_string());
        source.is_ok_and(|address| address == "127.0.0.2")
    });
}
