//! HTTP for monitors and load balancers.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};

use raft_driver_mio::Status;
use raft_driver_mio::control::{Request, client};
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::common::hosts::{Hosts, Node, leader, raft, said};
use crate::common::{PATIENCE, wait_until};

/// The HTTP address of node `id`.
pub(crate) fn http_address(hosts: &Hosts, id: u64) -> String {
    hosts.nth_address(id, 1)
}

pub(crate) fn start(hosts: &Hosts, id: u64) -> Node {
    let node = hosts.start(id, &[&format!("--http={}", http_address(hosts, id))]);
    node.line(&["event=http"]);
    node
}

fn connect(http_address: &str) -> TcpStream {
    let stream = TcpStream::connect(http_address).expect("a listener");
    stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    stream
}

/// Sends `bytes` and returns the whole response.
fn converse(http_address: &str, bytes: &[u8]) -> String {
    let mut stream = connect(http_address);
    // The server may close before it has read everything.
    let _ = stream.write_all(bytes);
    let mut response = Vec::new();
    let _ = stream.read_to_end(&mut response);
    String::from_utf8_lossy(&response).into_owned()
}

/// Sends a request, and returns the status, headers and body of the response.
pub(crate) fn ask(http_address: &str, method: &str, path: &str) -> (u16, String, String) {
    let request = format!("{method} {path} HTTP/1.1\r\nHost: {http_address}\r\n\r\n");
    let response = converse(http_address, request.as_bytes());
    let (head, body) = response.split_once("\r\n\r\n").expect("a head");
    let status = head.split(' ').nth(1).and_then(|code| code.parse().ok());
    (status.expect("a status"), head.to_owned(), body.to_owned())
}

fn get(http_address: &str, path: &str) -> (u16, Value) {
    let (status, _, body) = ask(http_address, "GET", path);
    (status, serde_json::from_str(&body).expect("JSON"))
}

/// Retries while the node's event loop is too slow to respond, as on a busy machine.
fn get_from_loop(http_address: &str, path: &str) -> (u16, Value) {
    let mut response = (0, Value::Null);
    wait_until("the loop answers", || {
        response = get(http_address, path);
        response.1 != json!({ "alive": false }) && response.1 != json!({ "ready": false })
    });
    response
}

#[test]
fn a_node_is_ready_when_it_has_joined() {
    let hosts = Hosts::new(3);
    let nodes = hosts.start_all();
    leader(&nodes);
    let at = http_address(&hosts, 4);
    let fourth = hosts.start(4, &["--join", &format!("--http={at}")]);
    fourth.line(&["event=http"]);
    let (status, body) = get_from_loop(&at, "/readyz");
    assert_eq!((status, &body["joined"]), (503, &false.into()), "{body}");
    let added = hosts.ask(1, &["add", &format!("4={}", hosts.address(4))]);
    assert_eq!(added.0, Some(0), "{added:?}");
    wait_until("it is ready", || get(&at, "/readyz").0 == 200);
}

#[test]
fn a_node_that_lost_its_disk_and_bootstraps_again_waits() {
    let hosts = Hosts::new(3);
    let mut nodes = hosts.start_all();
    let first = leader(&nodes);
    let lost = first % 3 + 1;
    for node in &nodes {
        node.wait_for_log("event=admitted");
    }
    nodes[lost as usize - 1].kill();
    std::fs::remove_dir_all(hosts.state_dir(lost)).expect("a directory");
    let lost = start(&hosts, lost);
    lost.line(&["event=waiting", "is already running", "--auto"]);
}

#[test]
fn a_load_balancer_finds_the_leader() {
    let hosts = Hosts::new(3);
    let mut nodes = vec![start(&hosts, 1)];
    let one = http_address(&hosts, 1);
    assert_eq!(get(&one, "/leader").0, 503);
    assert_eq!(get(&one, "/readyz").0, 503, "no leader, no use");
    assert_eq!(get_from_loop(&one, "/livez").0, 200);
    nodes.extend([start(&hosts, 2), start(&hosts, 3)]);
    let first = leader(&nodes);
    for id in 1..=3 {
        let at = http_address(&hosts, id);
        let (status, body) = get(&at, "/leader");
        assert_eq!(status, if id == first { 200 } else { 503 }, "{body}");
        assert_eq!(
            (&body["active"], &body["leader"]),
            (&(id == first).into(), &first.into())
        );
        assert_eq!(
            body["lease_remaining_seconds"].as_f64() > Some(0.0),
            id == first
        );
        wait_until("it is ready", || get(&at, "/readyz").0 == 200);
        let (status, body) = get_from_loop(&at, "/status");
        assert_eq!(status, 200);
        let status: Status = serde_json::from_value(body).expect("a status");
        assert_eq!((status.node_id.0, status.voters), (id, 3));
    }
    // An isolated leader stops when its lease ends.
    let state_dir = &nodes[first as usize - 1].state_dir;
    client::ask(state_dir, &Request::Isolate { on: true }).expect("cut off");
    wait_until("its lease ends", || {
        get(&http_address(&hosts, first), "/leader").0 == 503
    });
    let leads = |id| get(&http_address(&hosts, id), "/leader").0 == 200;
    wait_until("another leads", || {
        (1..=3).any(|id| id != first && leads(id))
    });
}

#[test]
fn a_leader_that_must_wait_for_a_kill_delay_is_not_active() {
    let started = |hosts: &Hosts, kill_delay: &str| {
        let http = format!("--http={}", http_address(hosts, 1));
        hosts.start(1, &[&http, &format!("--kill-delay={kill_delay}")])
    };
    let hosts = Hosts::new(1);
    let at = http_address(&hosts, 1);
    let node = started(&hosts, "1h");
    node.line(&["event=lease_gained"]);
    wait_until("it has a lease", || {
        let left = node.status().map(|status| status.lease_remaining_seconds);
        left > Some(0.0)
    });
    let status = node.status().expect("a status");
    assert!(!status.active, "{status:?}");
    let (status, body) = get(&at, "/leader");
    assert_eq!((status, &body["active"]), (503, &false.into()), "{body}");
    let (_, _, metrics) = ask(&at, "GET", "/metrics");
    let metric = metrics
        .lines()
        .find(|line| line.starts_with("raft_is_leader{"));
    assert!(
        metric.is_some_and(|line| line.ends_with(" 0")),
        "{metric:?}"
    );
    let (code, out, _) = hosts.ask(1, &["is-leader"]);
    assert_eq!(code, Some(1), "{out}");
    wait_until("the node answers before the timeout", || {
        let (code, _, words) = hosts.ask(1, &["wait", "--leader", "--timeout=100ms"]);
        assert_eq!(code, Some(124), "{words}");
        words.contains("not active")
    });

    let hosts = Hosts::new(1);
    let at = http_address(&hosts, 1);
    let _node = hosts.start(1, &[super::QUICK, "--http", &at, "--kill-delay=500ms"]);
    let (code, _, words) = hosts.ask(1, &["wait", "--leader"]);
    assert_eq!(code, Some(0), "{words}");
    wait_until("it says yes", || {
        hosts.ask(1, &["is-leader", "-q"]).0 == Some(0) && get(&at, "/leader").0 == 200
    });
}

#[test]
fn invalid_requests_get_an_error_status() {
    let hosts = Hosts::new(1);
    let _node = start(&hosts, 1);
    let at = http_address(&hosts, 1);
    wait_until("it leads", || get(&at, "/leader").0 == 200);
    for (method, expected) in [("HEAD", ""), ("OPTIONS", "{\"alive\":true}\n")] {
        let (status, head, body) = ask(&at, method, "/livez");
        assert_eq!((status, body.as_str()), (200, expected), "{method}");
        assert!(head.contains("Content-Length: 15\r"), "{head}");
    }
    for target in ["/leader?check=1", "http://host:80/leader?to=http://other/"] {
        assert_eq!(ask(&at, "GET", target).0, 200, "{target}");
    }
    assert_eq!(ask(&at, "GET", "/").0, 404);
    let (status, head, _) = ask(&at, "POST", "/leader");
    assert_eq!(status, 405);
    assert!(head.contains("Allow: GET, HEAD, OPTIONS"), "{head}");
    let many = "GET / HTTP/1.1\r\n".to_owned() + &"A: b\r\n".repeat(100) + "\r\n";
    for (bytes, status) in [
        (&b"\0\xff\xfe nothing\r\n\r\n"[..], "400"),
        (b"GET /leader HTTP/9.9\r\n\r\n", "400"),
        (b"GET /leader HTTP/1.1\r\nno header\r\n\r\n", "400"),
        (&[b'G'; 100_000], "431"),
        (many.as_bytes(), "431"),
    ] {
        let response = converse(&at, bytes);
        assert!(
            response.starts_with(&format!("HTTP/1.1 {status} ")),
            "{response}"
        );
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn slow_and_many_clients_block_neither_the_node_nor_others_in_ci() {
    let hosts = Hosts::new(3);
    let nodes: Vec<Node> = (1..=3).map(|id| start(&hosts, id)).collect();
    let first = leader(&nodes);
    let at = http_address(&hosts, first);
    let status = |node: &Node| node.status().expect("a status");
    let node = &nodes[first as usize - 1];
    let before = status(node);
    // Clients that send nothing, send half a request, or do not read the response.
    let silent: Vec<TcpStream> = (0..100).map(|_| connect(&at)).collect();
    let endless: Vec<TcpStream> = (0..100)
        .map(|_| {
            let mut stream = connect(&at);
            let _ = stream.write_all(b"GET /metrics HTTP/1.1\r\nA: ");
            stream
        })
        .collect();
    for _ in 0..100 {
        let mut stream = connect(&at);
        let _ = stream.write_all(b"GET /metrics HTTP/1.1\r\n\r\n");
    }
    wait_until("another client is served", || {
        converse(&at, b"GET /leader HTTP/1.1\r\n\r\n").starts_with("HTTP/1.1 200")
    });
    // All were disconnected, because there are fewer slots.
    let mut first_of_them = &silent[0];
    assert_eq!(first_of_them.read(&mut [0]).unwrap_or(0), 0);
    drop(endless);
    let after = status(node);
    assert_eq!((after.term, after.leader), (before.term, before.leader));
    assert!(after.active);
}

#[test]
fn a_silent_client_is_disconnected_after_a_timeout() {
    let hosts = Hosts::new(1);
    let _node = start(&hosts, 1);
    let mut stream = connect(&http_address(&hosts, 1));
    stream.write_all(b"GET ").expect("a listener");
    assert_eq!(stream.read_to_end(&mut Vec::new()).expect("an end"), 0);
    // So is a client that keeps sending after its response.
    let mut stream = connect(&http_address(&hosts, 1));
    stream
        .write_all(b"GET /livez HTTP/1.1\r\n\r\n")
        .expect("a listener");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("a response");
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
    stream.shutdown(Shutdown::Both).expect("an end");
}

#[test]
fn a_public_address_needs_an_option_and_a_taken_port_creates_no_state() {
    let hosts = Hosts::new(1);
    let refused = |more: &[&str]| said(raft(hosts.options(1)).arg("--init").args(more));
    let (code, _, words) = refused(&["--http=0.0.0.0:7401"]);
    assert_eq!(code, Some(78));
    assert!(
        words.contains("--http-public") && words.contains("0.0.0.0:7401"),
        "{words}"
    );
    let taken = TcpListener::bind(http_address(&hosts, 1)).expect("the loopback");
    let (code, _, words) = refused(&[&format!("--http={}", http_address(&hosts, 1))]);
    assert_eq!(code, Some(1));
    assert!(words.contains(&http_address(&hosts, 1)), "{words}");
    assert!(
        !std::fs::exists(hosts.path(1)).expect("a readable directory"),
        "it made state"
    );
    drop(taken);

    let node = hosts.start(1, &["--http=0.0.0.0:0", "--http-public", super::QUICK]);
    let line = node.line(&["event=http"]);
    let (_, port) = line.rsplit_once(':').expect("an address");
    wait_until("it is served", || {
        get(&format!("127.0.0.1:{port}"), "/leader").0 == 200
    });
    node.signal(Signal::TERM);
}
