//! The settings of real members.

use std::net::{SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use raft_driver_mio::Condition;
use raft_rusqlite::{Db, NodeId, Procedure, Settings, Start};
use rustix::process::{Resource, getrlimit, setrlimit};
use tempfile::TempDir;

pub(crate) const NODES: [u64; 3] = [1, 2, 3];
const OPEN_FILES: u64 = 4096;
/// Only a test that has already failed waits this long.
pub(crate) const PATIENCE: Duration = Duration::from_secs(120);
/// A pause of two seconds, as on a busy machine, changes no leader.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(3);

#[track_caller]
pub(crate) fn until(mut condition: impl FnMut() -> bool) {
    let began = Instant::now();
    while !condition() {
        assert!(began.elapsed() < PATIENCE, "the condition never held");
        std::thread::sleep(Duration::from_millis(10));
    }
}

pub(crate) struct Cluster {
    dir: TempDir,
    /// They keep the ports while a member is down. Other loopback addresses do not exist on macOS.
    sockets: [UdpSocket; 3],
}

impl Cluster {
    pub(crate) fn new() -> Cluster {
        // The members of all tests share this process, and macOS begins with a limit of 256 files.
        let mut limit = getrlimit(Resource::Nofile);
        limit.current = limit.current.map(|it| it.max(OPEN_FILES));
        let _ = setrlimit(Resource::Nofile, limit);
        Cluster {
            dir: TempDir::new().unwrap(),
            sockets: NODES.map(|_| UdpSocket::bind("127.0.0.1:0").unwrap()),
        }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub(crate) fn settings(&self, id: u64) -> Settings {
        let socket = |id: u64| &self.sockets[id as usize - 1];
        let mut settings = settings(self.dir.path(), id, |id| socket(id).local_addr().unwrap());
        settings.listen = socket(id).try_clone().unwrap().into();
        settings.options.election_timeout = ELECTION_TIMEOUT;
        settings
    }

    pub(crate) fn alone(&self, name: &str) -> Settings {
        let mut settings = Settings::new(
            "test",
            NodeId(1),
            SocketAddr::from(([127, 0, 0, 1], 0)),
            self.path(name),
        );
        settings.alone = true;
        let start = if self.path(name).join("raft").exists() {
            Start::Restart
        } else {
            Start::Found
        };
        settings.with_start(start)
    }
}

pub(crate) fn settings(dir: &Path, id: u64, address: impl Fn(u64) -> SocketAddr) -> Settings {
    let mut settings = Settings::new("test", NodeId(id), address(id), dir.join(id.to_string()));
    settings.peers = NODES.map(|id| (NodeId(id), address(id).into())).into();
    settings.max_log = 1 << 20;
    settings.with_start(Start::Auto)
}

pub(crate) fn has<P: Procedure>(db: &Db<P>, condition: Condition) -> bool {
    db.member().latest().conditions.contains(&condition)
}

pub(crate) fn stop<P: Procedure>(db: Db<P>) {
    db.member().shutdown(raft_driver_mio::Work::Ended);
    db.member().join().unwrap();
}
