//! A node as a systemd unit. The test plays the service manager.

use std::fs::File;
use std::os::fd::AsFd;
use std::os::unix::net::UnixDatagram;
use std::process::Stdio;
use std::time::Duration;

use rustix::process::Signal;

use crate::common::PATIENCE;
use crate::common::hosts::{Hosts, Node, raft};

struct Manager {
    hosts: Hosts,
    socket: UnixDatagram,
}

impl Manager {
    fn new() -> Manager {
        let hosts = Hosts::new(1);
        let socket = UnixDatagram::bind(hosts.path("notify")).expect("a socket");
        socket.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        Manager { hosts, socket }
    }

    fn start(&self, watchdog: Option<Duration>) -> Node {
        let mut command = raft(self.hosts.options(1));
        command.args(["--init", self.hosts.election_timeout]);
        command.env("NOTIFY_SOCKET", self.hosts.path("notify"));
        command.env_remove("WATCHDOG_PID");
        match watchdog {
            Some(allowed) => command.env("WATCHDOG_USEC", allowed.as_micros().to_string()),
            None => command.env_remove("WATCHDOG_USEC"),
        };
        Node::spawn(command, 1, self.hosts.path(1))
    }

    fn notification(&self) -> String {
        let mut buffer = [0; 1024];
        let length = self.socket.recv(&mut buffer).expect("a notice");
        String::from_utf8_lossy(&buffer[..length]).into_owned()
    }

    /// Waits for a notification with this prefix, and returns all notifications up to and including
    /// it.
    fn wait_for(&self, start: &str) -> Vec<String> {
        let mut all = Vec::new();
        loop {
            all.push(self.notification());
            if all
                .last()
                .is_some_and(|notification| notification.starts_with(start))
            {
                return all;
            }
        }
    }
}

#[test]
fn the_service_manager_gets_ready_status_and_stopping() {
    let manager = Manager::new();
    let mut node = manager.start(None);
    assert_eq!(manager.notification(), "READY=1\n", "before anything else");
    assert!(node.status().is_some(), "ready and not there");
    manager.wait_for("STATUS=leader term ");
    node.signal(Signal::HUP);
    let reloading = manager.wait_for("RELOADING=1\n").pop().expect("a notice");
    let (_, at) = reloading.split_once("MONOTONIC_USEC=").expect("a time");
    assert!(at.trim().parse::<u64>().expect("a number") > 0);
    manager.wait_for("READY=1\n");
    node.signal(Signal::TERM);
    let rest = manager.wait_for("STOPPING=1\n");
    assert!(
        rest.iter()
            .all(|notification| notification != "WATCHDOG=1\n"),
        "nobody asked for it"
    );
    assert_eq!(node.wait(), Some(0));
}

#[test]
#[cfg(target_os = "linux")]
fn the_socket_may_have_an_abstract_name() {
    use std::os::linux::net::SocketAddrExt;
    let hosts = Hosts::new(1);
    let name = hosts.path("notify");
    let address = std::os::unix::net::SocketAddr::from_abstract_name(&name).expect("a name");
    let socket = UnixDatagram::bind_addr(&address).expect("a socket");
    socket.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    let mut command = hosts.member("node", 1, &[]);
    command.env("NOTIFY_SOCKET", format!("@{name}"));
    let manager = Manager { hosts, socket };
    let _node = Node::spawn(command, 1, manager.hosts.path(1));
    assert_eq!(manager.notification(), "READY=1\n");
}

#[test]
fn the_watchdog_is_notified_while_the_node_responds() {
    let manager = Manager::new();
    let mut node = manager.start(Some(Duration::from_millis(200)));
    for _ in 0..3 {
        manager.wait_for("WATCHDOG=1\n");
    }
    node.signal(Signal::TERM);
    assert_eq!(node.wait(), Some(0));
    manager.socket.set_nonblocking(true).expect("a mode");
    let mut buffer = [0; 1024];
    while manager.socket.recv(&mut buffer).is_ok() {}
}

/// The address is reserved for documentation, and a node without peers sends nothing.
#[test]
fn a_node_that_waits_for_its_address_has_started_and_feeds_the_watchdog() {
    let manager = Manager::new();
    let mut command =
        raft("node --id=1 --alone --auto --insecure --listen=192.0.2.99:7400".split(' '));
    command.arg("--state-dir").arg(manager.hosts.state_dir(1));
    command.env("NOTIFY_SOCKET", manager.hosts.path("notify"));
    command
        .env_remove("WATCHDOG_PID")
        .env("WATCHDOG_USEC", "200000");
    let _node = Node::spawn(command, 1, manager.hosts.path(1));
    manager.wait_for("READY=1\nSTATUS=waiting for the address 192.0.2.99:7400\n");
    manager.wait_for("WATCHDOG=1\n");
}

#[test]
fn lines_for_the_journal_have_a_priority_and_no_time() {
    let hosts = Hosts::new(1);
    let log = hosts.path("log");
    let file = File::create(&log).expect("a file");
    let stat = rustix::fs::fstat(file.as_fd()).expect("a file");
    let stream = format!("{}:{}", stat.st_dev, stat.st_ino);
    let mut command = raft(hosts.options(1));
    command.arg("--init").env("JOURNAL_STREAM", stream);
    let child = command.stderr(Stdio::from(file)).spawn();
    let mut node = crate::common::hosts::Process(child.expect("raft starts"));
    let read = || std::fs::read_to_string(&log).expect("a log");
    crate::common::wait_until("it leads", || read().contains("event=lease_gained"));
    node.signal(Signal::TERM);
    assert_eq!(node.wait(), Some(0));
    let lines = read();
    // A busy machine causes warnings.
    let starts = ["<6>level=info event=", "<4>level=warn event="];
    assert!(
        lines
            .lines()
            .all(|line| starts.iter().any(|start| line.starts_with(start))),
        "{lines}"
    );

    // The variable is inherited, but this output goes to a pipe.
    let mut command = raft(hosts.options(1));
    command.env("JOURNAL_STREAM", "1:1");
    let node = Node::spawn(command, 1, hosts.path(1));
    assert!(node.line(&["event=ready"]).starts_with("ts=2"));
}

/// The number of seconds that follows these words in turn.
fn seconds_after(text: &str, words: &[&str]) -> u64 {
    let mut rest = text;
    for word in words {
        rest = rest.split_once(word).expect(word).1;
    }
    let (number, _) = rest.split_once('s').expect("a unit");
    number.parse().expect("a number")
}

#[test]
fn the_unit_waits_for_the_slowest_stop_with_default_timeouts() {
    /// The time for kills, and for the node's own stop.
    const MARGIN: u64 = 15;
    let unit = include_str!("../../deploy/raft.service");
    let options = include_str!("../../../../docs/reference/options.md");
    let limit = seconds_after(unit, &["\nTimeoutStopSec="]);
    let hook = seconds_after(options, &["RAFT_HOOK_TIMEOUT]", "[default: "]);
    let program = seconds_after(options, &["RAFT_STOP_TIMEOUT]", "[default: "]);
    // One hook is running, and `--on-follower` and `--on-change` follow.
    assert!(limit >= program.max(3 * hook) + MARGIN);
}

/// By default, systemd gives up after five starts within ten seconds.
#[test]
fn the_unit_restarts_without_a_limit() {
    let unit = include_str!("../../deploy/raft.service");
    let (general, service) = unit.split_once("[Service]").expect("a section");
    assert!(general.contains("\nStartLimitIntervalSec=0\n"));
    assert!(service.contains("\nRestart=on-failure\nRestartSec="));
}

#[test]
#[cfg_attr(
    not(target_os = "linux"),
    ignore = "its socket has a long path, which needs /proc"
)]
fn the_control_socket_goes_to_the_first_usable_runtime_directory() {
    let hosts = Hosts::new(1);
    let mut command = hosts.member("node", 1, &[]);
    for folder in ["1", "first", "second"] {
        std::fs::create_dir(hosts.path(folder)).expect("a folder");
    }
    // This keeps the socket out of the data directory.
    File::create(hosts.path("1/control")).expect("a file");
    let folders = ["missing", "first", "second"].map(|name| hosts.path(name));
    command.env("RUNTIME_DIRECTORY", folders.join(":"));
    let node = Node::spawn(command, 1, hosts.state_dir(1));
    node.wait_for_log("event=ready");
    let entries = folders.map(|folder| std::fs::read_dir(folder).map_or(0, Iterator::count));
    assert_eq!(entries, [0, 1, 0]);
    assert!(node.status().is_some());
}
