//! A process for each of three members. Each reads one order from its standard input, and responds
//! with one line.

use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use std::{fs, sync::Mutex};

use raft_rusqlite::{Db, NodeId, Settings, Start};
use tempfile::TempDir;

use crate::systems::{CREATE, megabyte};

pub const NODES: [usize; 3] = [1, 2, 3];
/// A snapshot without data is smaller than this.
pub const MIN_DATA: u64 = 100_000;
const PATIENCE: Duration = Duration::from_secs(600);

/// Polls until `attempt` returns something.
#[track_caller]
pub fn until<T>(mut attempt: impl FnMut() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        if let Some(value) = attempt() {
            return value;
        }
        assert!(began.elapsed() < PATIENCE, "the condition never held");
        std::thread::sleep(Duration::from_millis(2));
    }
}

/// Runs a member. The orders are `read`, `write`, `leader`, and the number of a megabyte to insert.
pub fn serve(id: usize, dir: &Path, host: Ipv4Addr) {
    let address = |id| SocketAddr::from((host, 7500 + id as u16));
    let mut settings = Settings::new("sqlite", NodeId(id as u64), address(id), dir);
    settings.peers = NODES
        .map(|id| (NodeId(id as u64), address(id).into()))
        .into();
    let db = Db::open(settings.with_start(Start::Auto)).unwrap();
    db.migrate(&[CREATE, "CREATE TABLE writes(a)"]).unwrap();
    let leader_of_all = || {
        let status = db.member().status().unwrap();
        let voters = status
            .log?
            .members
            .iter()
            .filter(|member| member.votes)
            .count();
        status.leader.filter(|_| voters == NODES.len())
    };
    for order in std::io::stdin().lines() {
        match order.unwrap().as_str() {
            "read" => _ = until(|| db.query("SELECT max(id) FROM t", (), |_| Ok(())).ok()),
            "write" => _ = until(|| db.execute("INSERT INTO writes VALUES(1)", ()).ok()),
            "leader" => print!("{}", until(leader_of_all).0),
            number => _ = db.transaction(megabyte(number.parse().unwrap())).unwrap(),
        }
        println!();
    }
}

pub struct Cluster {
    processes: [Option<Mutex<Child>>; 4],
    root: TempDir,
    /// Its port makes the loopback address of this cluster unique.
    claim: UdpSocket,
}

impl Cluster {
    pub fn new() -> Cluster {
        Cluster {
            processes: Default::default(),
            root: TempDir::new().unwrap(),
            claim: UdpSocket::bind("127.0.0.1:0").unwrap(),
        }
    }

    pub fn start(&mut self, id: usize) {
        let [high, low] = self.claim.local_addr().unwrap().port().to_be_bytes();
        let process = Command::new(std::env::current_exe().unwrap())
            .args(["node", &id.to_string()])
            .arg(self.path(id, ""))
            .arg(format!("127.{high}.{low}.1"))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn();
        self.processes[id] = Some(Mutex::new(process.unwrap()));
    }

    pub fn kill(&mut self, id: usize) {
        if let Some(process) = self.processes[id].take() {
            let mut process = process
                .into_inner()
                .unwrap_or_else(|poisoned| poisoned.into_inner());
            process.kill().and_then(|()| process.wait()).unwrap();
        }
    }

    pub fn ask(&self, id: usize, order: &str) -> String {
        let mut process = self.processes[id].as_ref().unwrap().lock().unwrap();
        writeln!(process.stdin.as_ref().unwrap(), "{order}").unwrap();
        let mut lines = BufReader::new(process.stdout.as_mut().unwrap()).lines();
        lines.next().expect("the member has exited").unwrap()
    }

    /// Waits until all three members serve reads and vote, and returns the leader.
    pub fn healthy_leader(&self) -> usize {
        let [.., leader] = NODES.map(|id| {
            self.ask(id, "read");
            self.ask(id, "leader")
        });
        leader.parse().unwrap()
    }

    pub fn path(&self, id: usize, part: &str) -> PathBuf {
        self.root.path().join(format!("{id}/{part}"))
    }

    /// A file of a member that has this extension, and holds data.
    pub fn file(&self, id: usize, part: &str, extension: &str) -> Option<PathBuf> {
        let files = fs::read_dir(self.path(id, part)).ok()?.flatten();
        let mut files = files.map(|entry| entry.path());
        files.find(|file| {
            file.extension().is_some_and(|own| own == extension) && size(file) > MIN_DATA
        })
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        NODES.into_iter().for_each(|id| self.kill(id));
    }
}

/// The size of a file, or of all files below a directory.
pub fn size(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| size(&entry.path())).sum(),
        Err(_) => path.metadata().map_or(0, |metadata| metadata.len()),
    }
}
