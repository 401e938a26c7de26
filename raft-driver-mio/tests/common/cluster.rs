//! Runs nodes inside the test process, on ephemeral loopback ports.

use std::fmt::Debug;
use std::net::{SocketAddr, UdpSocket};
use std::path::PathBuf;

use raft_driver_mio::raft_core::{NodeId, Term};
use raft_driver_mio::{Handle, Keyring, Settings, Start, StartError, Status, StoreError, start};
use tempfile::TempDir;

use super::wait_until;

/// One node of a cluster, which can be restarted.
pub(crate) struct Member {
    pub(crate) id: NodeId,
    /// Holds the port while the node is down.
    pub(crate) socket: UdpSocket,
    pub(crate) state_dir: PathBuf,
    peers: Vec<(NodeId, SocketAddr)>,
    keys: Keyring,
}

/// The nodes of a cluster and their data directories.
pub(crate) struct Cluster {
    pub(crate) members: Vec<Member>,
    _dir: TempDir,
}

impl Cluster {
    /// Binds the sockets of nodes 1, 2, ... before any of them starts, so that no other process takes their ports.
    pub(crate) fn bind(count: u64, ip: &str) -> Option<Cluster> {
        let dir = super::directory();
        let key = dir.path().join("key");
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
        Some(Cluster { members, _dir: dir })
    }

    pub(crate) fn start(&self) -> Vec<Handle> {
        self.members
            .iter()
            .map(|member| member.start(true))
            .collect()
    }

    pub(crate) fn member(&self, id: NodeId) -> &Member {
        self.members
            .iter()
            .find(|member| member.id == id)
            .expect("a member")
    }
}

impl Member {
    pub(crate) fn settings(&self, first_start: bool) -> Settings {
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
        settings.options = super::options();
        settings
    }

    pub(crate) fn start(&self, first_start: bool) -> Handle {
        when_free(|| start(self.settings(first_start)))
    }
}

/// Starts a node in a previously used directory, retrying while it is locked. A process forked by a parallel test holds a copy of the lock
/// until its exec.
pub(crate) fn when_free<T: Debug>(start: impl Fn() -> Result<T, StartError>) -> T {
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
pub(crate) fn leader(nodes: &[Handle]) -> (Handle, Term) {
    let mut found = None;
    wait_until("a leader with a lease", || {
        found = nodes
            .iter()
            .find_map(|node| Some((node.clone(), led(node)?)));
        found.is_some()
    });
    let (node, term) = found.expect("a leader");
    // The lease is published in the middle of a turn. A status request waits until that turn has published the rest.
    status(&node);
    (node, term)
}

/// The term in which `node` leads with a lease now.
pub(crate) fn led(node: &Handle) -> Option<Term> {
    node.lease().map(|(term, _)| term)
}

/// All nodes except `node`.
pub(crate) fn others(nodes: &[Handle], node: &Handle) -> Vec<Handle> {
    nodes
        .iter()
        .filter(|other| other.id() != node.id())
        .cloned()
        .collect()
}

pub(crate) fn status(node: &Handle) -> Status {
    node.status().expect("a running node")
}
