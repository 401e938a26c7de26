//! `raft node` and the commands around it.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use raft_driver_mio::control::{Request, client};
use raft_driver_mio::raft_core::NodeId;
use raft_driver_mio::{Settings, Start, Status};
use rustix::process::{Pid, Signal, kill_process};

use crate::common::hosts::{
    Hosts, Node, Process, finish, leader, output, raft, stderr, take_leader,
};
use crate::common::{LEASE_SECONDS, PATIENCE, wait_until};

#[test]
fn a_killed_leader_is_replaced_and_sigterm_transfers_leadership() {
    let hosts = Hosts::new(3);
    let mut nodes = hosts.start_all();
    let (mut first, term) = take_leader(&mut nodes);
    let lease = format!("lease={LEASE_SECONDS}");
    first.line(&["event=lease_gained", &format!("term={term}"), &lease]);
    first.signal(Signal::KILL);
    assert_eq!(first.wait(), None);

    let (second, next) = take_leader(&mut nodes);
    assert!(next > term, "{next} is not above {term}");
    // The state is there, and the stale control socket does no harm.
    let again = hosts.start(first.id, &[]);
    let ready = again.line(&["event=ready"]);
    assert!(!ready.contains("term=0 "), "{ready}");
    again.line(&[
        "event=transition",
        "role=follower",
        &format!("leader={}", second.id),
    ]);

    nodes.extend([again, second]);
    // Only a follower that has caught up can take over.
    leader(&nodes);
    let (mut second, term) = take_leader(&mut nodes);
    second.signal(Signal::TERM);
    assert_eq!(second.wait(), Some(0));
    // A slow disk may have cost it an earlier term.
    let lost = second.line(&["event=leadership_lost", &format!("term={term} ")]);
    assert!(lost.contains("reason=transfer"), "{lost}");
    assert!(!second.state_dir.join("control.sock").exists());
    let (mut third, last) = take_leader(&mut nodes);
    assert!(last > next);
    // Jobs that checked the lease may still be running on the old leader.
    third.line(&["event=leadership_gained", "predecessor_stopped=false"]);
    // The last node has no successor, and still exits with status 0.
    for (node, signal) in nodes.iter_mut().zip([Signal::INT, Signal::TERM]) {
        node.signal(signal);
        assert_eq!(node.wait(), Some(0));
    }
    third.signal(Signal::TERM);
    assert_eq!(third.wait(), Some(0));
}

#[test]
fn a_second_signal_ends_a_node_that_waits_for_a_successor() {
    let hosts = Hosts::new(3);
    let start = |id| hosts.start(id, &["--init", "--election-timeout=5s", "--prefer=1,2,3"]);
    let mut nodes: Vec<_> = (1..=3).map(start).collect();
    leader(&nodes);
    let (mut first, _) = take_leader(&mut nodes);
    // The successor never responds, so the node would wait for the election timeout.
    nodes.iter().for_each(|node| node.signal(Signal::STOP));
    first.signal(Signal::TERM);
    first.line(&["event=stopping"]);
    first.signal(Signal::TERM);
    assert_eq!(first.wait(), Some(128 + 15));
}

#[test]
fn only_an_explicit_first_start_makes_state() {
    let hosts = Hosts::new(1);
    let (code, words) = hosts.refusal(1, &[]);
    assert_eq!(code, Some(78), "{words}");
    assert!(
        words.contains("must not start with --init") && words.contains("raft node: "),
        "{words}"
    );
    assert!(
        !hosts.state_dir(1).exists(),
        "a refused start left something behind"
    );

    let mut node = hosts.start(1, &["--init"]);
    node.line(&["event=admitted"]);
    let (code, words) = hosts.refusal(1, &[]);
    assert_eq!(code, Some(1), "{words}");
    assert!(words.contains("another process"), "{words}");
    node.signal(Signal::TERM);
    assert_eq!(node.wait(), Some(0));

    let (code, words) = hosts.refusal(1, &["--init"]);
    assert_eq!(code, Some(78), "{words}");
    assert!(words.contains("leave out --init"), "{words}");
    let (code, words) = hosts.refusal(1, &["--cluster=other"]);
    assert_eq!(code, Some(78), "{words}");

    // Errors that a restart cannot fix have another status than those that it may fix.
    let file = hosts.state_dir(1).join("state");
    let whole = fs::read(&file).expect("state");
    let mut damaged = whole.clone();
    damaged[whole.len() / 2] ^= 1;
    for state in [&damaged[..], &whole[..whole.len() - 1], &[]] {
        fs::write(&file, state).expect("a file");
        let (code, words) = hosts.refusal(1, &[]);
        assert_eq!(code, Some(78), "{words}");
        assert!(words.contains(file.to_str().expect("UTF-8")), "{words}");
        assert_eq!(fs::read(&file).expect("state"), state);
    }
}

#[test]
fn bootstrapping_a_single_node_requires_the_option_alone() {
    let hosts = Hosts::new(3);
    let mut options = hosts.options(1);
    options.retain(|option| !option.starts_with("--peer="));
    options.push("--init".to_owned());
    let refused = finish(&mut raft(&options));
    assert_eq!(refused.status.code(), Some(78));
    let words = stderr(&refused);
    let parts = ["--peer", "--alone", "elects itself"];
    assert!(parts.iter().all(|part| words.contains(part)), "{words}");
    options.push("--alone".to_owned());
    let alone = Node::spawn(raft(&options), 1, hosts.state_dir(1));
    alone.line(&["event=lease_gained", "term=1"]);
}

#[test]
fn a_first_start_that_cannot_bind_leaves_no_state() {
    let hosts = Hosts::new(3);
    let _taken = crate::common::bind_udp(&hosts.address(1));
    let (code, words) = hosts.refusal(1, &["--init"]);
    assert_eq!(code, Some(1), "{words}");
    assert!(words.contains(&hosts.address(1)), "{words}");
    assert!(!hosts.state_dir(1).exists());
}

#[test]
fn a_file_gives_the_same_options_and_the_command_line_wins() {
    let hosts = Hosts::new(3);
    let file = hosts.path("node.toml");
    let listen = hosts.address(1);
    let state = hosts.path("1");
    let key = hosts.path("key");
    let text = format!(
        "cluster = \"file\"\nid = 9\nlisten = {listen:?}\npeer = [\"2={}\"]\nstate-dir = {state:?}\n\
         key-file = {key:?}\nheartbeat = \"10ms\"\nelection-timeout = \"1h\"\nwitness = true\n",
        hosts.address(2)
    );
    fs::write(&file, &text).expect("a file");
    let config = format!("--config={file}");
    let command = ["node", &config, "--id=1", "--init"];
    let node = Node::spawn(raft(command), 1, hosts.state_dir(1));
    node.line(&["event=ready", "node=1", &listen]);
    let status = node.status().expect("a status");
    assert_eq!(
        (status.cluster.as_str(), status.node_id),
        ("file", NodeId(1))
    );
    assert_eq!(status.peers.len(), 1);
    assert!(status.witness);

    for (text, parts) in [
        ("heartbaet = \"10ms\"", ["heartbaet", "node.toml"]),
        ("heartbeat = \"10\"", ["`10`", "node.toml"]),
        ("heartbeat = 10", ["`10`", "a number and a unit"]),
        ("election-timeout = 1.5", ["`1.5`", "such as 50ms"]),
        (
            "listen = \"host.example:7401\"",
            ["`host.example:7401`", "not a valid listen address"],
        ),
        ("alone = 2", ["alone", "node.toml"]),
    ] {
        fs::write(&file, text).expect("a file");
        let output = output(&command);
        assert_eq!(output.status.code(), Some(78));
        let words = stderr(&output);
        assert!(
            parts.iter().all(|part| words.contains(part)),
            "{words} does not contain all of {parts:?}"
        );
    }
    let alone = format!("listen = {listen:?}\nstate-dir = {state:?}\nalone = true\n");
    fs::write(&file, alone + "peer = [\"2=127.0.0.1:7402\"]").expect("a file");
    let both = output(&command);
    assert_eq!(both.status.code(), Some(78));
    assert!(stderr(&both).contains("--alone"), "{}", stderr(&both));
    let output = output(&["node", "--config=/nonexistent/file"]);
    assert_eq!(output.status.code(), Some(78));
    assert!(stderr(&output).contains("/nonexistent/file"));
}

#[test]
fn a_key_file_is_private_and_never_overwritten() {
    let hosts = Hosts::new(3);
    let file = hosts.path("new-key");
    assert_eq!(output(&["keygen", &file]).status.code(), Some(0));
    let key = fs::read(&file).expect("a key");
    assert_eq!(
        fs::metadata(&file).expect("a key").permissions().mode() & 0o777,
        0o600
    );
    let refused = output(&["keygen", &file]);
    assert_eq!(refused.status.code(), Some(1));
    assert!(stderr(&refused).contains(&file), "{}", stderr(&refused));
    assert_eq!(fs::read(&file).expect("a key"), key);
    fs::set_permissions(&file, fs::Permissions::from_mode(0o644)).expect("a mode");
    let (code, words) = hosts.refusal(1, &["--init", &format!("--key-file={file}")]);
    assert_ne!(code, Some(0), "{words}");
}

#[test]
fn the_status_names_the_leader() {
    let hosts = Hosts::new(3);
    let state = hosts.path("1");
    let arguments = ["status", "--state-dir", &state];
    let unreachable = output(&arguments);
    assert_eq!(unreachable.status.code(), Some(3));
    assert!(
        stderr(&unreachable).contains("control.sock"),
        "{}",
        stderr(&unreachable)
    );

    let mut nodes = vec![hosts.start(1, &["--init"])];
    nodes[0].line(&["event=ready"]);
    assert_eq!(output(&arguments).status.code(), Some(2));
    nodes.extend([hosts.start(2, &["--init"]), hosts.start(3, &["--init"])]);
    wait_until("node 1 knows a leader", || {
        output(&arguments).status.code() == Some(0)
    });
    let text = output(&arguments);
    let text = String::from_utf8_lossy(&text.stdout);
    assert!(
        text.contains("raft: node 1 at ") && text.contains("\n  node 3 at "),
        "{text}"
    );
    let json = output(&["status", "--json", "--state-dir", &state]);
    let status: Status = serde_json::from_slice(&json.stdout).expect("JSON");
    assert_eq!((status.schema, status.node_id), (1, NodeId(1)));

    nodes[0].signal(Signal::STOP);
    // The signal may reach the node's threads after a request.
    let mut stopped = unreachable;
    wait_until("the node does not respond", || {
        stopped = output(&arguments);
        stopped.status.code() == Some(3)
    });
    let words = stderr(&stopped);
    assert!(
        words.contains("no response within 5 s: the process is hung or stopped"),
        "{words}"
    );
}

/// Sends `text` to a control socket. Returns at most `lines` responses, or fewer if the node closes
/// the connection.
fn converse(socket: &Path, text: &[u8], lines: usize) -> Vec<serde_json::Value> {
    let mut stream = UnixStream::connect(socket).expect("a control socket");
    stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    // The node may close the connection before all is written.
    let _ = stream.write_all(text);
    let responses = BufReader::new(stream)
        .lines()
        .map_while(Result::ok)
        .take(lines);
    responses
        .map(|line| serde_json::from_str(&line).expect("JSON"))
        .collect()
}

#[test]
fn the_control_socket_takes_requests_of_its_owner_and_withstands_the_rest() {
    let hosts = Hosts::new(3);
    let node = hosts.start(1, &["--init"]);
    node.line(&["event=ready"]);
    let socket = hosts.state_dir(1).join("control.sock");
    assert_eq!(
        fs::metadata(&socket)
            .expect("a socket")
            .permissions()
            .mode()
            & 0o777,
        0o600
    );

    for wrong in [
        "\n",
        "no JSON\n",
        "{\"command\":\"sing\"}\n",
        "{\"command\":\"isolate\"}\n",
        "\u{0}\n",
    ] {
        let responses = converse(&socket, wrong.as_bytes(), 1);
        assert_eq!(responses[0]["ok"], false, "{wrong:?}");
    }
    let endless = converse(&socket, &[b'x'; 100_000], 9);
    assert_eq!(endless.len(), 1, "the node goes on listening to it");
    assert!(
        endless[0]["error"]
            .as_str()
            .is_some_and(|error| error.contains("longer"))
    );
    // Pipelined requests get their responses in order.
    let many = "{\"command\":\"status\"}\n".repeat(200);
    assert_eq!(converse(&socket, many.as_bytes(), 200).len(), 200);
    // Several clients are served at the same time.
    let pair = [(); 2].map(|()| UnixStream::connect(&socket).expect("a place"));
    for client in &pair {
        client.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    }
    for turn in [0, 1, 0, 1] {
        let mut client = &pair[turn];
        client
            .write_all(b"{\"command\":\"status\"}\n")
            .expect("a listener");
        let mut response = String::new();
        BufReader::new(client)
            .read_line(&mut response)
            .expect("a response");
        assert!(response.contains("\"ok\":true"), "{response}");
    }
    // A new client evicts idle ones.
    let silent: Vec<_> = (0..100)
        .map(|_| UnixStream::connect(&socket).expect("a place"))
        .collect();
    let ask = |request| client::ask(&node.state_dir, &request);
    ask(Request::Isolate { on: true }).expect("isolated");
    assert!(node.status().expect("a status").isolated);
    ask(Request::Pause).expect("paused");
    assert!(node.status().expect("a status").paused);
    ask(Request::Resume).expect("resumed");
    let error = ask(Request::Transfer { to: None }).expect_err("it does not lead");
    assert_eq!(error.to_string(), "this node does not lead");
    // The node has closed the connection of the first silent client.
    let mut first = &silent[0];
    first.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    let mut reason = String::new();
    first.read_to_string(&mut reason).expect("an end");
    assert!(reason.contains("limit of 80 connections"), "{reason}");
}

#[test]
fn a_long_data_directory_has_its_control_socket() {
    let hosts = Hosts::new(3);
    let start = |dir: &Path| {
        let listen: SocketAddr = "127.0.0.1:0".parse().expect("an address");
        let mut settings = Settings::new("test", NodeId(1), listen, dir).with_start(Start::Found);
        settings.alone = true;
        settings.control_socket = true;
        raft_driver_mio::start(settings)
    };
    // A socket address holds 107 bytes on Linux.
    for length in (104..=110).chain([250]) {
        let rest = length - hosts.path("").len() - "/control.sock".len();
        let dir = PathBuf::from(hosts.path("x".repeat(rest)));
        let _node = start(&dir).expect("a node");
        client::status(&dir).expect("a status");
        assert!(dir.join("control.sock").exists() && !dir.join("control").exists());
    }
}

#[test]
fn a_stale_control_socket_is_replaced() {
    let hosts = Hosts::new(3);
    // The remains of a node that was killed while it made the socket.
    let private = hosts.state_dir(1).join("control");
    fs::create_dir_all(&private).expect("a directory");
    let leftover = std::os::unix::net::UnixListener::bind(private.join("sock"));
    drop(leftover.expect("a socket"));
    let node = hosts.start(1, &["--init"]);
    node.line(&["event=ready"]);
    assert!(node.status().is_some());
    assert!(!private.exists());
}

#[test]
fn an_unread_log_does_not_stop_the_node() {
    // Far more lines than the pipe and the logger's queue hold, in batches whose responses fit into
    // the socket's buffer.
    const BATCHES: usize = 100;
    const BATCH: usize = 100;
    let hosts = Hosts::new(3);
    let mut command = raft(hosts.options(1));
    command.arg("--init");
    // The node logs nothing else in the meantime.
    command.arg("--election-timeout=1h");
    let child = command.stderr(Stdio::piped()).spawn();
    let mut child = Process(child.expect("raft starts"));
    let log = child.0.stderr.take().expect("a pipe");
    let state_dir = hosts.state_dir(1);
    wait_until("it answers", || client::status(&state_dir).is_ok());
    // Each request logs a line.
    let requests = "{\"command\":\"isolate\",\"on\":true}\n".repeat(BATCH);
    let socket = state_dir.join("control.sock");
    for _ in 0..BATCHES {
        assert_eq!(converse(&socket, requests.as_bytes(), BATCH).len(), BATCH);
    }

    // When somebody reads the log again, it says how many lines are missing.
    let mut log = BufReader::new(log).lines().map_while(Result::ok);
    let mut written = 0;
    let mut dropped = 0;
    while written + dropped < BATCHES * BATCH {
        let line = log.next().expect("the log ended");
        if line.contains("event=isolated") {
            written += 1;
        } else if let Some((_, count)) = line.split_once(" event=lines_dropped count=") {
            dropped += count.parse::<usize>().expect("a number");
        }
    }
    assert_eq!(written + dropped, BATCHES * BATCH);
    assert!(dropped > 0, "the node kept all of it");
    let pid = Pid::from_child(&child.0);
    kill_process(pid, Signal::TERM).expect("a running process");
    assert!(log.any(|line| line.contains("event=stopped")));
    assert_eq!(child.wait(), Some(0));
}

#[test]
fn a_warning_about_a_dropped_datagram_names_its_source() {
    let hosts = Hosts::new(3);
    let node = hosts.start(1, &["--init"]);
    node.line(&["event=ready"]);
    let outsider = std::net::UdpSocket::bind("127.0.0.1:0").expect("the loopback");
    outsider.send_to(b"12345", hosts.address(1)).expect("sent");
    let address = outsider.local_addr().expect("an address");
    node.line(&["event=dropped", "count=1", &format!("address={address}")]);
}

#[test]
fn a_peer_whose_name_leads_to_the_node_itself_is_reported() {
    let hosts = Hosts::new(2);
    // No test binds such a port by chance, and no two processes have the same one at the same time.
    let port = 10_000 + std::process::id() % 20_000;
    let mut options = hosts.options(1);
    options.retain(|option| {
        !["--peer", "--listen"]
            .iter()
            .any(|prefix| option.starts_with(prefix))
    });
    options.push(format!("--listen=127.0.0.1:{port}"));
    options.push(format!("--peer=2=localhost:{port}"));
    options.push("--init".to_owned());
    let node = Node::spawn(raft(options), 1, hosts.state_dir(1));
    node.line(&["event=unresolved", "peer=2", "the address of this node"]);
}

#[test]
fn help_and_version_are_there() {
    for command in ["node", "keygen", "status", "demo"] {
        let help = output(&[command, "--help"]);
        assert_eq!(help.status.code(), Some(0));
        assert!(!help.stdout.is_empty());
    }
    let help = output(&["kv", "set", "--help"]);
    let help = String::from_utf8_lossy(&help.stdout);
    for part in ["New value", "Exit status"] {
        assert!(help.contains(part), "{help}");
    }
    let version = output(&["--version"]);
    let version = String::from_utf8_lossy(&version.stdout);
    assert_eq!(version.trim(), concat!("raft ", env!("CARGO_PKG_VERSION")));
}

#[test]
fn a_node_without_a_majority_logs_it_once() {
    let hosts = Hosts::new(3);
    let options = ["--init", "--election-timeout=150ms"];
    let [mut node, second, third] = [1, 2, 3].map(|id| hosts.start(id, &options));
    node.line(&["event=admitted"]);
    drop((second, third));
    node.kill();
    let mut node = hosts.start(1, &options[1..]);
    let campaigns = || node.status().map_or(0, |status| status.elections.timeout);
    wait_until("it campaigns in vain", || campaigns() >= 4);
    node.signal(Signal::TERM);
    assert_eq!(node.wait(), Some(0));
    let log = node.rest();
    let said = |line: &&String| line.contains("reason=no_majority");
    assert_eq!(log.iter().filter(said).count(), 1, "{log:?}");
}
