//! The processes of a service, and an HTTP client for them.

use std::io::{self, Read, Write};
use std::net::{TcpStream, UdpSocket};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use raft_driver_mio::Keyring;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

pub const NODES: [u16; 3] = [1, 2, 3];
/// Only a test that has already failed waits this long.
const PATIENCE: Duration = Duration::from_secs(300);

/// Polls until `attempt` returns something.
#[track_caller]
pub fn until<T>(mut attempt: impl FnMut() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        if let Some(value) = attempt() {
            return value;
        }
        assert!(began.elapsed() < PATIENCE, "the condition never held");
        std::thread::sleep(Duration::from_millis(10));
    }
}

pub struct Service {
    pub root: TempDir,
    /// The path of its binary.
    program: &'static str,
    /// Its port makes the loopback address of this cluster unique.
    claim: UdpSocket,
}

impl Service {
    pub fn new(program: &'static str) -> Service {
        let (root, claim) = (
            TempDir::new().unwrap(),
            UdpSocket::bind("127.0.0.1:0").unwrap(),
        );
        Keyring::write_new(&root.path().join("key")).unwrap();
        Service {
            root,
            program,
            claim,
        }
    }

    fn address(&self, id: u16) -> String {
        let [high, low] = self.claim.local_addr().unwrap().port().to_be_bytes();
        format!("127.{high}.{low}.1:{}", 7500 + id)
    }

    pub fn start(&self, id: u16, args: &[&str], changes: &[(&str, &str)]) -> Process {
        let peers = NODES.map(|id| format!("{id}={}", self.address(id)));
        let child = Command::new(self.program)
            .args(args)
            .envs([("RAFT_KEY_FILE", "key"), ("BACKUP_DIR", ".")])
            .envs(["RAFT_ID", "RAFT_STATE_DIR"].map(|name| (name, id.to_string())))
            .envs(["RAFT_LISTEN", "HTTP"].map(|name| (name, self.address(id))))
            .env("RAFT_PEER", peers.join(","))
            .envs(changes.iter().copied())
            .current_dir(&self.root)
            .stdout(Stdio::null())
            .spawn();
        Process(child.unwrap())
    }

    /// Returns the status code and the body. Without a `body`, this is a GET.
    pub fn call(&self, id: u16, path: &str, body: &str) -> io::Result<(u16, String)> {
        let mut stream = TcpStream::connect(self.address(id))?;
        stream.set_read_timeout(Some(PATIENCE))?;
        let (method, length) = (if body.is_empty() { "GET" } else { "POST" }, body.len());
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

pub struct Process(Child);

impl Process {
    pub fn stop(mut self, signal: Signal) {
        kill_process(Pid::from_child(&self.0), signal).unwrap();
        assert!(until(|| self.0.try_wait().unwrap()).success());
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = (self.0.kill(), self.0.wait());
    }
}
