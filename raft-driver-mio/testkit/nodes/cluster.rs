//! Runs nodes inside the test process, on ephemeral loopback ports.

use std::fmt::Debug;
use std::net::{SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::time::Duration;

use raft_driver_mio::error::{StartError, StoreError};
use raft_driver_mio::raft_core::{NodeId, Options, Term};
use raft_driver_mio::{Handle, Keyring, Settings, Start, Status, start};
use tempfile::TempDir;
use testkit::{directory, wait_for, wait_until};

/// The election timeout of a test's nodes. Their leases outlast a pause of two seconds, so a busy
/// machine changes no leader. A test may choose a shorter one only if it passes with any number of
/// elections.
pub const ELECTION_TIMEOUT: Duration = Duration::from_secs(3);
/// The lease that goes with it.
pub const LEASE_SECONDS: f64 = 2.4;

pub fn options() -> Options {
    Options {
        election_timeout: ELECTION_TIMEOUT,
        ..Options::default()
    }
}

/// The settings of node 1 as a cluster of its own. Its timeouts are the default ones, because no
/// other node can depose it.
pub fn alone(cluster: &str, state_dir: impl AsRef<Path>) -> Settings {
    let listen = SocketAddr::from(([127, 0, 0, 1], 0));
    let mut settings = Settings::new(cluster, NodeId(1), listen, state_dir.as_ref());
    settings.alone = true;
    settings
}

/// One node of a cluster, which can be restarted.
pub struct Member {
    pub id: NodeId,
    /// Holds the port while the node is down.
    pub socket: UdpSocket,
    pub state_dir: PathBuf,
    peers: Vec<(NodeId, SocketAddr)>,
    keys: Keyring,
}

/// The nodes of a cluster and their data directories.
pub struct Cluster {
    pub members: Vec<Member>,
    pub dir: TempDir,
    /// The content of their key file.
    pub key: String,
}

impl Cluster {
    /// Binds the sockets of nodes 1, 2, ... before any of them starts, so that no other process
    /// takes their ports.
    pub fn bind(count: u64, ip: &str) -> Option<Cluster> {
        Cluster::bind_in(directory(), count, ip)
    }

    pub fn bind_in(dir: TempDir, count: u64, ip: &str) -> Option<Cluster> {
        let secrets = directory();
        let key = secrets.path().join("key");
        Keyring::write_new(&key).expect("a key");
        let keys = Keyring::read(&key).expect("a key");
        let sockets: Vec<UdpSocket> = (0..count)
            .map(|_| UdpSocket::bind((ip, 0)).ok())
            .collect::<Option<_>>()?;
        let address = |socket: &UdpSocket| socket.local_addr().expect("an address");
        let addresses: Vec<_> = (1..).map(NodeId).zip(sockets.iter().map(address)).collect();
        let member = |(id, socket)| Member {
            id,
            socket,
            state_dir: dir.path().join(id.to_string()),
            peers: addresses
                .iter()
                .copied()
                .filter(|(peer, _)| *peer != id)
                .collect(),
            keys: keys.clone(),
        };
        let members = (1..).map(NodeId).zip(sockets).map(member).collect();
        let key = std::fs::read_to_string(key).expect("a key");
        Some(Cluster { members, dir, key })
    }

    pub fn start(&self) -> Vec<Handle> {
        self.members
            .iter()
            .map(|member| member.start(true))
            .collect()
    }

    pub fn member(&self, id: NodeId) -> &Member {
        self.members
            .iter()
            .find(|member| member.id == id)
            .expect("a member")
    }
}

impl Member {
    pub fn address(&self) -> SocketAddr {
        self.socket.local_addr().expect("an address")
    }

    pub fn settings(&self, first_start: bool) -> Settings {
        let socket = self.socket.try_clone().expect("a socket");
        let mut settings = Settings::new("test", self.id, socket, &self.state_dir);
        settings.peers = self
            .peers
            .iter()
            .map(|(id, address)| (*id, (*address).into()))
            .collect();
        settings.alone = self.peers.is_empty();
        settings.keys = Some(self.keys.clone());
        if first_start {
            settings = settings.with_start(Start::Found);
        }
        settings.options = options();
        settings
    }

    pub fn start(&self, first_start: bool) -> Handle {
        when_free(|| start(self.settings(first_start)))
    }
}

/// Starts a node in a previously used directory, retrying while it is locked. A process forked by a
/// parallel test holds a copy of the lock until its exec.
pub fn when_free<T: Debug>(start: impl Fn() -> Result<T, StartError>) -> T {
    let mut started = start();
    wait_until("the lock is free", || {
        let locked = matches!(started, Err(StartError::Store(StoreError::Locked { .. })));
        if locked {
            started = start();
        }
        !locked
    });
    started.expect("a node")
}

/// Waits until one of `nodes` leads with a lease.
pub fn leader(nodes: &[Handle]) -> (Handle, Term) {
    let leads = |node: &Handle| Some((node.clone(), led(node)?));
    let (node, term) = wait_for("a leader with a lease", || nodes.iter().find_map(leads));
    // The lease is published in the middle of a turn. A status request waits until that turn has
    // published the rest.
    status(&node);
    (node, term)
}

/// The term in which `node` leads with a lease now.
pub fn led(node: &Handle) -> Option<Term> {
    node.lease().map(|(term, _)| term)
}

/// All nodes except `node`.
pub fn others(nodes: &[Handle], node: &Handle) -> Vec<Handle> {
    nodes
        .iter()
        .filter(|other| other.id() != node.id())
        .cloned()
        .collect()
}

pub fn status(node: &Handle) -> Status {
    node.status().expect("a running node")
}
