//! The processes of a service, and an HTTP client for them.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};

use raft_driver_mio::Keyring;
use rustix::process::Signal;
use tempfile::TempDir;
use testkit::{PATIENCE, Ports, Process, directory};

pub const NODES: [u64; 3] = [1, 2, 3];

pub struct Service {
    pub root: TempDir,
    /// The path of its binary.
    program: &'static str,
    ports: Ports,
}

impl Service {
    pub fn new(program: &'static str) -> Service {
        let root = directory();
        let ports = Ports::claim();
        Keyring::write_new(&root.path().join("key")).unwrap();
        Service {
            root,
            program,
            ports,
        }
    }

    pub fn start(&self, id: u64, args: &[&str], changes: &[(&str, &str)]) -> Process {
        let peers = NODES.map(|id| format!("{id}={}", self.ports.address(id)));
        let child = Command::new(self.program)
            .args(args)
            .envs([("RAFT_KEY_FILE", "key"), ("BACKUP_DIR", ".")])
            .envs(["RAFT_ID", "RAFT_STATE_DIR"].map(|name| (name, id.to_string())))
            .envs(["RAFT_LISTEN", "HTTP"].map(|name| (name, self.ports.address(id))))
            .env("RAFT_PEER", peers.join(","))
            .envs(changes.iter().copied())
            .current_dir(&self.root)
            .stdout(Stdio::null())
            .spawn();
        Process(child.unwrap())
    }

    /// Returns the status code and the body. Without a `body`, this is a GET.
    pub fn call(&self, id: u64, path: &str, body: &str) -> io::Result<(u16, String)> {
        let mut stream = TcpStream::connect(self.ports.address(id))?;
        stream.set_read_timeout(Some(PATIENCE))?;
        let method = if body.is_empty() { "GET" } else { "POST" };
        let length = body.len();
        let request = format!("{method} {path} HTTP/1.0\r\ncontent-length: {length}\r\n\r\n{body}");
        stream.write_all(request.as_bytes())?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        let (head, body) = response
            .split_once("\r\n\r\n")
            .ok_or(io::ErrorKind::UnexpectedEof)?;
        Ok((head[9..12].parse().unwrap(), body.into()))
    }
}

pub fn stop(mut process: Process, signal: Signal) {
    process.signal(signal);
    assert_eq!(process.wait(), Some(0));
}
