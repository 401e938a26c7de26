//! A node on a real socket, and a peer that the test scripts. The test has the key and the socket
//! of node 2.

use std::net::UdpSocket;
use std::time::Duration;

use raft_driver_mio::raft_core::message::{Heartbeat, Round};
use raft_driver_mio::raft_core::state::RoleKind;
use raft_driver_mio::raft_core::{Message, NodeId, Term};
use raft_driver_mio::raft_net::{MAX_DATAGRAM, Opened};
use raft_driver_mio::{Handle, Settings, start};

use crate::common::cluster::{Cluster, status, when_free};
use crate::common::{PATIENCE, wait_until};
use test_nodes::impostor::Impostor;

/// How many datagrams are sent before waiting for their arrival, so that the socket's buffer cannot
/// overflow.
const BATCH: usize = 16;
/// Long enough that the node's timers never fire during a test.
const ELECTION_TIMEOUT: Duration = Duration::from_hours(1);

pub(crate) struct Duel {
    cluster: Cluster,
    pub(crate) node: Handle,
    pub(crate) peer: Impostor,
    /// The socket of the peer.
    pub(crate) socket: UdpSocket,
}

/// Everything that a forged or replayed datagram must leave unchanged.
#[derive(Debug, PartialEq)]
pub(crate) struct Decisions {
    pub(crate) term: Term,
    voted_for: Option<NodeId>,
    leader: Option<NodeId>,
    role: RoleKind,
    round: Round,
    state_file_writes: u64,
}

pub(crate) fn decided(node: &Handle) -> Decisions {
    let status = status(node);
    Decisions {
        term: status.term,
        voted_for: status.voted_for,
        leader: status.leader,
        role: status.role,
        round: status.round,
        state_file_writes: status.sync_seconds.count,
    }
}

/// Sends all datagrams and waits until the node has read them.
pub(crate) fn deliver(node: &Handle, from: &UdpSocket, datagrams: &[Vec<u8>]) {
    for batch in datagrams.chunks(BATCH) {
        let received = status(node).datagrams_received;
        for datagram in batch {
            from.send_to(datagram, node.local_address()).expect("sent");
        }
        let all = received + batch.len() as u64;
        wait_until("all datagrams are read", || {
            status(node).datagrams_received >= all
        });
    }
}

impl Duel {
    pub(crate) fn connected() -> Duel {
        let cluster = Cluster::bind(3, "127.0.0.1").expect("the loopback");
        let node = start(settings(&cluster, true)).expect("a node");
        let Settings { options, .. } = settings(&cluster, false);
        let peer = Impostor::new("test", NodeId(2), &options, &cluster.key);
        let socket = cluster.members[1].socket.try_clone().expect("a socket");
        let mut duel = Duel {
            cluster,
            node,
            peer,
            socket,
        };
        duel.connect();
        duel
    }

    /// Exchanges challenges, until the node accepts the peer's datagrams.
    pub(crate) fn connect(&mut self) {
        let mut known = false;
        wait_until("the node responds", || {
            // Repeat: the node responds within a rate limit, which others may have used up.
            self.send(None);
            let mut buffer = [0; MAX_DATAGRAM];
            let timeout = Some(Duration::from_millis(50));
            self.socket.set_read_timeout(timeout).expect("a timeout");
            while !known && let Ok(length) = self.socket.recv(&mut buffer) {
                match self.peer.0.open(&buffer[..length]) {
                    Opened::Stale { answer, .. } => {
                        // A response still in flight would count as the datagram of the next
                        // `deliver`.
                        deliver(&self.node, &self.socket, &[answer.to_vec()]);
                    }
                    Opened::Dropped(reason) => panic!("{reason}"),
                    _ => known = true,
                }
            }
            known
        });
        let timeout = Some(PATIENCE);
        self.socket.set_read_timeout(timeout).expect("a timeout");
        let stale = self.stale();
        self.send(None);
        assert_eq!(self.stale(), stale, "the node rejects its peer");
    }

    /// How many datagrams the node has dropped because they echo no valid challenge.
    pub(crate) fn stale(&self) -> u64 {
        let dropped = status(&self.node).dropped;
        let reasons = ["stale", "stale_elsewhere"].iter();
        reasons.filter_map(|reason| dropped.get(*reason)).sum()
    }

    /// Sends a message, waits until the node has read it, and returns its datagram.
    pub(crate) fn send(&mut self, message: Option<&Message>) -> Vec<u8> {
        let datagram = self.peer.seal(self.node.id(), message);
        deliver(&self.node, &self.socket, std::slice::from_ref(&datagram));
        datagram
    }

    /// Restarts the node from its data directory, and discards what it sent before.
    pub(crate) fn restart_node(&mut self) {
        self.node.abort();
        self.node.join().expect("a clean exit");
        self.socket.set_nonblocking(true).expect("a mode");
        while self.socket.recv(&mut [0; MAX_DATAGRAM]).is_ok() {}
        self.socket.set_nonblocking(false).expect("a mode");
        self.node = when_free(|| start(settings(&self.cluster, false)));
    }

    /// Checks that the node still works: it follows a leader of a higher term.
    pub(crate) fn assert_alive(&mut self) {
        let term = Term(status(&self.node).term.0 + 1);
        self.send(Some(&heartbeat(term, 1)));
        let status = status(&self.node);
        assert_eq!((status.term, status.leader), (term, Some(NodeId(2))));
    }
}

fn settings(cluster: &Cluster, first_start: bool) -> Settings {
    let mut settings = cluster.members[0].settings(first_start);
    settings.options.election_timeout = ELECTION_TIMEOUT;
    settings
}

pub(crate) fn heartbeat(term: Term, round: u64) -> Message {
    Message::Heartbeat(Heartbeat {
        term,
        round: Round(round),
        lease: Duration::from_millis(800),
    })
}
