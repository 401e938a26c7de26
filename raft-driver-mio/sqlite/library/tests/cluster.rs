//! The settings of real members.

use std::net::{SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use raft_driver_mio::Condition;
use raft_rusqlite::{Db, NodeId, Procedure, Settings, Start};
use tempfile::TempDir;

pub const NODES: [u64; 3] = [1, 2, 3];
/// Only a test that has already failed waits this long.
const PATIENCE: Duration = Duration::from_secs(300);

#[track_caller]
pub fn until(mut condition: impl FnMut() -> bool) {
    let began = Instant::now();
    while !condition() {
        assert!(began.elapsed() < PATIENCE, "the condition never held");
        std::thread::sleep(Duration::from_millis(10));
    }
}

pub struct Cluster {
    dir: TempDir,
    /// Its port makes the loopback address of this cluster unique.
    claim: UdpSocket,
}

impl Cluster {
    pub fn new() -> Cluster {
        Cluster {
            dir: TempDir::new().unwrap(),
            claim: UdpSocket::bind("127.0.0.1:0").unwrap(),
        }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub fn settings(&self, id: u64) -> Settings {
        settings(self.dir.path(), self.claim.local_addr().unwrap().port(), id)
    }

    pub fn alone(&self, name: &str) -> Settings {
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

pub fn settings(dir: &Path, claim: u16, id: u64) -> Settings {
    let [high, low] = claim.to_be_bytes();
    let address = |id| SocketAddr::from(([127, high, low, 1], 7500 + id as u16));
    let mut settings = Settings::new("test", NodeId(id), address(id), dir.join(id.to_string()));
    settings.peers = NODES.map(|id| (NodeId(id), address(id).into())).into();
    settings.max_log = 1 << 20;
    settings.with_start(Start::Auto)
}

pub fn has<P: Procedure>(db: &Db<P>, condition: Condition) -> bool {
    db.member().latest().conditions.contains(&condition)
}

pub fn stop<P: Procedure>(db: Db<P>) {
    db.member().shutdown(raft_driver_mio::Work::Ended);
    db.member().join().unwrap();
}
