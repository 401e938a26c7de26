//! Nodes on loopback ports, whose state is the list of the commands that they have applied.

use std::cell::Cell;
use std::net::UdpSocket;

use raft_core::{LogIndex, NodeId};
use raft_driver_mio::{Replicated, Settings, Start, replicate};
use raft_replica::{At, StateMachine};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

/// This also keeps the reserve small, which each run has to write.
const MAX_LOG: u64 = 16 << 10;

thread_local! {
    /// The highest index that any state machine has begun to apply. A faster node could have
    /// acknowledged it, so later reads must see it. All threads of a run share this, and no thread
    /// switch comes with it.
    pub(crate) static COMMITTED: Cell<u64> = const { Cell::new(0) };
}

/// The log index of each command, and the command.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Applied(pub(crate) Vec<(u64, u64)>);

impl StateMachine for Applied {
    type Command = u64;
    type Answer = u64;

    fn apply(&mut self, command: u64, at: &At) -> u64 {
        let LogIndex(index) = at.index;
        COMMITTED.set(COMMITTED.get().max(index));
        std::thread::yield_now();
        self.0.push((index, command));
        index
    }
}

pub(crate) type Node = Replicated<Applied>;

pub(crate) struct Cluster {
    sockets: Vec<UdpSocket>,
    dir: TempDir,
}

impl Cluster {
    pub(crate) fn new(size: usize) -> Cluster {
        COMMITTED.set(0);
        let bind = |_| UdpSocket::bind("127.0.0.1:0").expect("a port");
        let dir = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir());
        Cluster {
            sockets: (0..size).map(bind).collect(),
            dir: dir.expect("a directory"),
        }
    }

    /// Returns once all nodes serve clients.
    pub(crate) fn start(&self, is_first: bool) -> Vec<Node> {
        let all = || (1..).map(NodeId).zip(&self.sockets);
        let start = |(id, socket): (NodeId, &UdpSocket)| {
            let socket = socket.try_clone().expect("a socket");
            let dir = self.dir.path();
            let mut settings = Settings::new("test", id, socket, dir.join(id.to_string()));
            let peers =
                all().map(|(id, socket)| (id, socket.local_addr().expect("an address").into()));
            settings.peers = peers.collect();
            settings.alone = self.sockets.len() == 1;
            // Creating the user's key would draw from the seed, and only in the first run.
            settings.insecure = true;
            if is_first {
                settings = settings.with_start(Start::Found);
            }
            settings.max_log = MAX_LOG;
            replicate(settings, Applied::default()).expect("a node")
        };
        let nodes: Vec<Node> = all().map(start).collect();
        for node in &nodes {
            node.propose(0).expect("a leader");
        }
        nodes
    }
}
