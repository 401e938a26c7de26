//! Runs nodes as `raft` processes, each on its own ports of 127.0.0.1.

use std::ffi::OsStr;
use std::fs::{self, Permissions};
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};

use raft_driver_mio::control::{Request, client};
use raft_driver_mio::raft_core::Term;
use raft_driver_mio::status::Member;
use raft_driver_mio::{Keyring, Status};
use rustix::process::{Pid, Signal};
use tempfile::TempDir;

pub(crate) use super::{Lines, Process};
use super::{Ports, wait_for, wait_until};

/// Node ids are below this. Three ports for each fill a block of [`Ports`].
const ID_LIMIT: u64 = 10;

/// A command for the `raft` binary, without any options from the test's environment.
pub(crate) fn raft<A: AsRef<OsStr>>(arguments: impl IntoIterator<Item = A>) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_raft"));
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("RAFT_") {
            command.env_remove(name);
        }
    }
    command.args(arguments).stdin(Stdio::null());
    command
}

/// Runs a command to completion.
pub(crate) fn finish(command: &mut Command) -> Output {
    let child = command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn();
    let mut process = Process(child.expect("raft starts"));
    let stdout = drain(process.0.stdout.take());
    let stderr = drain(process.0.stderr.take());
    Output {
        status: process.wait_for_status(),
        stdout: stdout.join().expect("its output"),
        stderr: stderr.join().expect("its output"),
    }
}

fn drain(pipe: Option<impl Read + Send + 'static>) -> std::thread::JoinHandle<Vec<u8>> {
    std::thread::spawn(|| {
        let mut bytes = Vec::new();
        pipe.expect("a pipe").read_to_end(&mut bytes).expect("read");
        bytes
    })
}

pub(crate) fn output(arguments: &[&str]) -> Output {
    finish(&mut raft(arguments))
}

pub(crate) fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// Runs a command to completion, and returns its exit status, standard output and standard error.
pub(crate) fn said(command: &mut Command) -> (Option<i32>, String, String) {
    let output = finish(command);
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    (output.status.code(), stdout, stderr(&output))
}

/// What the nodes of one cluster have in common.
pub(crate) struct Hosts {
    pub(crate) dir: TempDir,
    ports: Ports,
    count: u64,
    /// The option for nodes that do not set their own. It is [`super::ELECTION_TIMEOUT`] by
    /// default.
    pub(crate) election_timeout: &'static str,
}

impl Hosts {
    /// The initial members are 1 to `count`. Further nodes can join them.
    pub(crate) fn new(count: u64) -> Hosts {
        let dir = super::directory();
        Keyring::write_new(&dir.path().join("key")).expect("a key");
        Hosts {
            dir,
            ports: Ports::claim(),
            count,
            election_timeout: "--election-timeout=3s",
        }
    }

    /// An address that no other test has.
    pub(crate) fn address(&self, id: u64) -> String {
        self.nth_address(id, 0)
    }

    /// Each node has the addresses 0, 1 and 2.
    pub(crate) fn nth_address(&self, id: u64, n: u64) -> String {
        assert!((1..ID_LIMIT).contains(&id) && n <= 2);
        self.ports.address(n * ID_LIMIT + id)
    }

    pub(crate) fn path(&self, name: impl ToString) -> String {
        let path = self.dir.path().join(name.to_string());
        path.to_str().expect("UTF-8").to_owned()
    }

    /// Edits the file in place, if it exists.
    pub(crate) fn write_secret(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).expect("a file");
        fs::set_permissions(self.path(name), Permissions::from_mode(0o600)).expect("a mode");
    }

    pub(crate) fn state_dir(&self, id: u64) -> PathBuf {
        self.path(id).into()
    }

    /// `node` and the options of node `id`, without --init.
    pub(crate) fn options(&self, id: u64) -> Vec<String> {
        let mut options = vec![
            "node".to_owned(),
            format!("--id={id}"),
            format!("--listen={}", self.address(id)),
            format!("--state-dir={}", self.path(id)),
            format!("--key-file={}", self.path("key")),
        ];
        let peers = (1..=self.count).filter(|peer| *peer != id);
        options.extend(peers.map(|peer| format!("--peer={peer}={}", self.address(peer))));
        if self.count == 1 {
            options.push("--alone".to_owned());
        }
        options
    }

    /// `raft node` or `raft exec` for node `id`, with `--init` at its first start unless it joins.
    /// Its store needs no password.
    pub(crate) fn member(&self, subcommand: &str, id: u64, more: &[&str]) -> Command {
        let mut command = raft([subcommand]);
        command.args(&self.options(id)[1..]).args(more);
        command.env("RAFT_INSECURE", "true");
        let is_first = !more
            .iter()
            .any(|option| ["--init", "--join"].contains(option));
        if !self.state_dir(id).exists() && is_first {
            command.arg("--init");
        }
        if !more
            .iter()
            .any(|option| option.starts_with("--election-timeout"))
        {
            command.arg(self.election_timeout);
        }
        command
    }

    /// Starts `raft node`.
    pub(crate) fn start(&self, id: u64, more: &[&str]) -> Node {
        Node::spawn(self.member("node", id, more), id, self.state_dir(id))
    }

    pub(crate) fn start_all(&self) -> Vec<Node> {
        ready((1..=self.count).map(|id| self.start(id, &[])))
    }

    /// Runs `raft node`, which is expected to fail at startup. Returns its exit status and its
    /// error message.
    pub(crate) fn refusal(&self, id: u64, more: &[&str]) -> (Option<i32>, String) {
        let output = finish(raft(self.options(id)).args(more));
        (output.status.code(), stderr(&output))
    }

    /// A subcommand that targets the running node `id`.
    pub(crate) fn command(&self, id: u64, arguments: &[&str]) -> Command {
        let mut command = raft(arguments);
        command.args(["--state-dir", &self.path(id)]);
        command
    }

    pub(crate) fn ask(&self, id: u64, arguments: &[&str]) -> (Option<i32>, String, String) {
        said(&mut self.command(id, arguments))
    }
}

/// A running node.
pub(crate) struct Node {
    pub(crate) id: u64,
    pub(crate) process: Process,
    pub(crate) lines: Lines,
    pub(crate) state_dir: PathBuf,
}

impl Node {
    pub(crate) fn spawn(mut command: Command, id: u64, state_dir: impl Into<PathBuf>) -> Node {
        let child = command.stdin(Stdio::null()).stderr(Stdio::piped()).spawn();
        let mut child = child.expect("raft starts");
        let lines = Lines::of(child.stderr.take().expect("a pipe"));
        Node {
            id,
            process: Process(child),
            lines,
            state_dir: state_dir.into(),
        }
    }

    /// Waits for a log line that contains all of `parts` and has not been returned before. Several
    /// threads write the log, so the line may precede those of earlier calls.
    pub(crate) fn line(&self, parts: &[&str]) -> String {
        self.lines.take(parts)
    }

    /// Reads the remaining lines until the log is closed.
    pub(crate) fn rest(&self) -> Vec<String> {
        std::iter::from_fn(|| self.lines.next()).collect()
    }

    /// The log so far.
    pub(crate) fn log(&self) -> String {
        self.lines.text()
    }

    /// Waits until any line of the log contains `text`.
    pub(crate) fn wait_for_log(&self, text: &str) {
        wait_until(text, || self.log().contains(text));
    }

    pub(crate) fn status(&self) -> Option<Status> {
        client::status(&self.state_dir).ok()
    }

    pub(crate) fn wait_for_condition(
        &self,
        condition: raft_driver_mio::status::Condition,
        holds: bool,
    ) {
        wait_until(&format!("{condition:?} is {holds}"), || {
            self.status()
                .is_some_and(|status| status.conditions.contains(&condition) == holds)
        });
    }

    pub(crate) fn ask(&self, request: &Request) -> serde_json::Value {
        client::ask(&self.state_dir, request).expect("a response")
    }

    pub(crate) fn pid(&self) -> Pid {
        self.process.pid()
    }

    pub(crate) fn signal(&self, signal: Signal) {
        self.process.signal(signal);
    }

    /// Waits for the node to exit and its log to close, and returns the exit status.
    pub(crate) fn wait(&mut self) -> Option<i32> {
        let status = self.process.wait();
        self.lines.wait_for_end();
        status
    }

    pub(crate) fn kill(&mut self) {
        self.process.kill();
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("node {}:\n{}", self.id, self.log());
        }
    }
}

/// Waits until all nodes handle requests and signals. Two of three can elect a leader before the
/// third has started.
pub(crate) fn ready(nodes: impl Iterator<Item = Node>) -> Vec<Node> {
    let nodes: Vec<Node> = nodes.collect();
    for node in &nodes {
        node.wait_for_log("event=ready");
    }
    nodes
}

/// Waits until one node is the active leader, and all others follow it and have caught up.
pub(crate) fn leader(nodes: &[Node]) -> u64 {
    wait_for("one leads and the others follow", || {
        let all: Vec<Status> = nodes.iter().filter_map(Node::status).collect();
        let active = all.iter().find(|status| status.active)?;
        let has_log = |member: &Member| member.lacks == Some(0);
        let follows = |status: &Status| status.leader == Some(active.node_id);
        let is_settled = active.log.as_ref()?.members.iter().all(has_log)
            && all.len() == nodes.len()
            && all.iter().all(follows);
        is_settled.then_some(active.node_id.0)
    })
}

/// Waits until one of `nodes` is the active leader, and removes it from the list.
pub(crate) fn take_leader(nodes: &mut Vec<Node>) -> (Node, Term) {
    let (index, term) = wait_for("a leader", || {
        let mut all = nodes.iter().map(Node::status).enumerate();
        all.find_map(|(index, status)| Some((index, status.filter(|status| status.active)?.term)))
    });
    (nodes.remove(index), term)
}
