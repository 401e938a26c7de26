//! A peer list that all nodes share, and the addresses that are advertised to clients.

use std::fs;
use std::io::BufRead;
use std::net::TcpStream;

use rustix::process::Signal;

use crate::common::hosts::{Hosts, Node, leader, raft, said};
use crate::common::redis::{Client, responses};
use crate::common::{PATIENCE, bind_udp, has_second_address, wait_until};

fn start(hosts: &Hosts, id: u64, more: &[&str]) -> Node {
    hosts.write_secret(&format!("password{id}"), "secret");
    let mut command = hosts.command(id, &["node", "--init", hosts.election_timeout]);
    command.arg(format!("--id={id}")).args(more);
    command.args(["--kv-password-file", &hosts.path(format!("password{id}"))]);
    Node::spawn(command, id, hosts.path(id))
}

/// The address at which a node serves the store.
fn store(node: &Node) -> String {
    let line = node.line(&["kv_ready"]);
    let (_, listen) = line.split_once("listen=").expect("an address");
    listen.trim().replace("0.0.0.0", "127.0.0.1")
}

/// The addresses in a `SENTINEL` response.
fn sentinel(store: &str, question: &str) -> Vec<String> {
    let text = responses(store, &format!("AUTH secret\r\nSENTINEL {question} raft"));
    let words: Vec<_> = text.lines().filter(|line| !line.starts_with('$')).collect();
    let facts = words.windows(4).filter(|words| words[0] == "ip");
    facts
        .map(|words| format!("{}:{}", words[1], words[3]))
        .collect()
}

#[test]
fn all_nodes_accept_the_same_list_of_peers() {
    if !has_second_address() {
        return;
    }
    let hosts = Hosts::new(3);
    let on_second_host = |address: &str| address.replace("127.0.0.1", "127.0.0.2");
    let [one, three] = [1, 3].map(|id| hosts.address(id));
    let two = on_second_host(&one);
    let peers = format!("--peer=1={one},2={two},3={three}");
    let nodes = [1, 2, 3].map(|id| start(&hosts, id, &[&peers, "--kv=0.0.0.0:0"]));
    leader(&nodes);
    for node in &nodes {
        node.signal(Signal::HUP);
        node.line(&["event=reloaded"]);
        let status = node.status().expect("a status");
        assert_eq!((status.voters, status.peers.len()), (3, 2));
    }
    // Node 3 has another UDP port, so the port of its store cannot be inferred.
    let own = store(&nodes[0]);
    let alike = on_second_host(&own);
    wait_until("two stores", || sentinel(&own, "SENTINELS") == [&*alike]);
}

#[test]
fn a_node_advertises_its_own_entry_in_the_peer_list() {
    let hosts = Hosts::new(1);
    let kv = format!("--kv={}", hosts.address(1));
    let node = hosts.start(1, &["--peer=1=one.invalid:7", &kv, super::QUICK]);
    node.line(&["kv_ready"]);
    assert_eq!(said(&mut raft(["kv", "set", "a", "1", &kv])).0, Some(0));
    wait_until("the name is in the log", || {
        let files = fs::read_dir(hosts.path("1/log")).expect("a log").flatten();
        let mut contents = files.filter_map(|file| fs::read(file.path()).ok());
        contents.any(|bytes| bytes.windows(13).any(|window| window == b"one.invalid:7"))
    });
}

#[test]
fn each_node_of_a_file_has_its_own_store_and_http() {
    let hosts = Hosts::new(3);
    let entry = |id| {
        format!(
            "[[node]]\nid = {id}\naddress = {:?}\nhttp = {:?}\n",
            hosts.address(id),
            hosts.nth_address(id, 1)
        )
    };
    let file = hosts.path("cluster.toml");
    let one = hosts.nth_address(1, 2);
    let text = [
        entry(1) + &format!("kv = {one:?}\nwitness = true\n"),
        entry(2) + "kv = '0.0.0.0:0'\nkv-address = 'two.invalid:2'\n",
        entry(3) + "witness = true\n",
    ];
    fs::write(&file, text.concat()).expect("a file");
    let nodes = [1, 2, 3].map(|id| start(&hosts, id, &["--config", &file]));
    assert_eq!(leader(&nodes), 2);
    for id in 1..=3 {
        TcpStream::connect(hosts.nth_address(id, 1)).expect("HTTP");
    }
    for store in nodes[..2].iter().map(store) {
        wait_until("the leader", || {
            sentinel(&store, "MASTER") == ["two.invalid:2"]
        });
    }
    assert_eq!(sentinel(&one, "SENTINELS"), ["two.invalid:2"]);
    let mut set = raft(["kv", "set", "a", "1", "--config", &file]);
    let (status, _, error) = said(set.args(["--kv-password-file", &hosts.path("password1")]));
    assert_eq!(status, Some(0), "{error}");

    fs::write(&file, text.concat().replace("two.", "new.")).expect("a file");
    nodes[0].signal(Signal::HUP);
    wait_until("the new name", || {
        sentinel(&one, "MASTER") == ["new.invalid:2"]
    });
}

#[test]
fn the_sentinel_port_announces_the_leader_after_a_failover() {
    let hosts = Hosts::new(3);
    let store = |id| hosts.nth_address(id, 1);
    let stores = [1, 2, 3].map(|id| format!("{id}={}", store(id)));
    let mut nodes = [1, 2, 3].map(|id| {
        let options = [
            format!("--kv={}", store(id)),
            format!("--kv-sentinel={}", hosts.nth_address(id, 2)),
            format!("--kv-address={}", stores.join(",")),
        ];
        let node = hosts.start(id, &options.each_ref().map(String::as_str));
        node.line(&["kv_ready"]);
        node
    });
    let old = leader(&nodes);
    let asked = hosts.nth_address(old % 3 + 1, 2);
    wait_until("the leader is named", || {
        sentinel(&asked, "MASTER") == [store(old)]
    });
    let mut all = sentinel(&asked, "SENTINELS");
    all.push(asked.clone());
    all.sort();
    assert_eq!(all, [1, 2, 3].map(|id| hosts.nth_address(id, 2)));
    let mut client = Client::connect(&asked);
    client.send("ROLE\r\nSUBSCRIBE +switch-master\r\n");
    let mut lines = client.0.lines().map(|result| result.expect("a line"));
    assert_eq!(lines.nth(2).as_deref(), Some("sentinel"));
    assert!(lines.any(|line| line == ":1"));
    nodes[old as usize - 1].kill();
    let survivors = (1..=3).filter(|id| *id != old);
    let endings: Vec<_> = survivors.map(|id| store(id).replace(':', " ")).collect();
    assert!(lines.any(
        |line| line.starts_with("raft ") && endings.iter().any(|ending| line.ends_with(ending))
    ));
}

#[test]
fn a_store_on_loopback_gets_no_public_sentinel() {
    let options = ["--kv=127.0.0.1:0", "--kv-sentinel=0.0.0.0:0", "--insecure"];
    let (status, error) = Hosts::new(1).refusal(1, &options);
    assert_eq!(status, Some(78));
    assert!(
        error.contains("kv-sentinel: 0.0.0.0:0 is not loopback"),
        "{error}"
    );
}

/// A peer that does not know the node would otherwise warn about its first datagrams.
#[test]
fn a_node_introduces_itself_before_it_sends_anything_else() {
    let hosts = Hosts::new(2);
    let peer = bind_udp(&hosts.address(2));
    peer.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    let kv = format!("--kv={}", hosts.address(1));
    let _node = hosts.start(1, &[&kv, "--election-timeout=30s"]);
    let mut datagram = [0; 1500];
    peer.recv(&mut datagram).expect("a datagram");
    assert_eq!(&datagram[..5], b"\xc0call");
}
