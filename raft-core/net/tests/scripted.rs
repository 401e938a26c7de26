//! An election-only node, and a peer that the test scripts. The peer has the cluster key, so its
//! datagrams are genuine.
//!
//! The clock stands still unless the test advances it, so every change of the node's state is
//! caused by a datagram.

use std::mem::take;
use std::net::SocketAddr;
use std::time::Duration;

use raft_core::message::{
    Heartbeat, HeartbeatResponse, RequestPreVote, RequestPreVoteResponse, RequestVote,
    RequestVoteResponse, Round, TimeoutNow,
};
use raft_core::state::RoleKind;
use raft_core::{LogIndex, Message, NodeId, Term};
use raft_net::{Opened, Transport};
use raft_replica::member::{Start, View};

use crate::frame::nodes::{A, B, VOTERS, transport};
use crate::network::{Mode, Network, Node, address, cluster_key, settings};

pub(crate) const NODE: NodeId = A;
pub(crate) const PEER: NodeId = B;

/// An address that belongs to no member.
pub(crate) fn unknown_address() -> SocketAddr {
    address(NodeId(99))
}

/// Everything that a forged or replayed datagram must leave unchanged.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Decisions {
    pub(crate) term: Term,
    voted_for: Option<NodeId>,
    leader: Option<NodeId>,
    role: RoleKind,
    round: Round,
    state_file_writes: u64,
}

pub(crate) struct Scripted {
    pub(crate) network: Network,
    pub(crate) peer: Transport,
}

impl Scripted {
    /// The node and the peer have exchanged challenges, so each accepts the other's datagrams.
    pub(crate) fn connected() -> Scripted {
        let mut network = Network::default();
        network.start(settings(NODE, &VOTERS, Start::Found), Mode::ElectionOnly);
        let peer = transport(PEER, 1, Some(cluster_key()));
        let mut scripted = Scripted { network, peer };
        scripted.connect();
        scripted
    }

    pub(crate) fn connect(&mut self) {
        for _ in 0..2 {
            self.send(None);
            self.receive();
        }
        let stale = self.stale();
        self.send(None);
        assert_eq!(self.stale(), stale, "the node rejects its peer");
    }

    pub(crate) fn node(&self) -> &Node {
        self.network.node(NODE)
    }

    pub(crate) fn view(&self) -> View {
        *self.node().member().view()
    }

    pub(crate) fn decisions(&self) -> Decisions {
        let member = self.node().member();
        let view = self.view();
        Decisions {
            term: view.term,
            voted_for: view.voted_for,
            leader: view.leader,
            role: view.role,
            round: member.state().round(),
            state_file_writes: member.stats().sync_seconds.count,
        }
    }

    /// How many datagrams the node has dropped because they echo no valid challenge.
    pub(crate) fn stale(&self) -> u64 {
        self.node().dropped("stale") + self.node().dropped("stale_elsewhere")
    }

    pub(crate) fn deliver_from(&mut self, source: SocketAddr, datagrams: &[Vec<u8>]) {
        let now = self.network.now;
        for datagram in datagrams {
            self.network.node_mut(NODE).receive(now, datagram, source);
        }
    }

    /// Delivers datagrams from the address of the peer.
    pub(crate) fn deliver(&mut self, datagrams: &[Vec<u8>]) {
        self.deliver_from(address(PEER), datagrams);
    }

    /// Sends a message from the peer, and returns its datagram.
    pub(crate) fn send(&mut self, message: Option<&Message>) -> Vec<u8> {
        let datagram = self.peer.seal(NODE, message).to_vec();
        self.deliver(std::slice::from_ref(&datagram));
        datagram
    }

    /// Removes the datagrams that the node has sent, and returns those for the peer.
    pub(crate) fn take_sent(&mut self) -> Vec<Vec<u8>> {
        let mut sent = take(&mut self.network.undelivered);
        sent.append(&mut self.network.node_mut(NODE).outbox);
        sent.retain(|(to, _)| *to == address(PEER));
        sent.into_iter().map(|(_, datagram)| datagram).collect()
    }

    /// Returns the messages that the node has sent to the peer. The peer responds to stale
    /// datagrams with its challenge.
    pub(crate) fn receive(&mut self) -> Vec<Message> {
        let mut messages = Vec::new();
        for datagram in self.take_sent() {
            match self.peer.open(&datagram) {
                Opened::Message { message, .. } => messages.push(message),
                Opened::Stale { answer, .. } => {
                    let response = answer.to_vec();
                    self.deliver(&[response]);
                }
                Opened::Dropped(reason) => panic!("{reason}"),
                _ => {}
            }
        }
        messages
    }

    pub(crate) fn restart_node(&mut self) {
        let settings = settings(NODE, &VOTERS, Start::Restart);
        self.network.start(settings, Mode::ElectionOnly);
    }

    pub(crate) fn restart_peer(&mut self) {
        self.take_sent();
        self.peer = transport(PEER, 2, Some(cluster_key()));
    }

    /// Checks that the node still works: it follows a leader of a higher term.
    #[track_caller]
    pub(crate) fn assert_alive(&mut self) {
        let term = Term(self.view().term.0 + 1);
        self.send(Some(&heartbeat(term, 1)));
        assert_eq!((self.view().term, self.view().leader), (term, Some(PEER)));
    }
}

pub(crate) fn heartbeat(term: Term, round: u64) -> Message {
    Message::Heartbeat(Heartbeat {
        term,
        round: Round(round),
        lease: Duration::from_millis(800),
    })
}

/// One message of each kind. In this order they make the node follow, vote, follow again, and
/// campaign for `term` + 2.
pub(crate) fn each_kind(term: Term) -> [Message; 9] {
    let next = Term(term.0 + 1);
    let last_log = Default::default();
    let nonce = 1;
    [
        heartbeat(term, 1),
        Message::RequestPreVote(RequestPreVote {
            prospective_term: next,
            last_log,
            nonce,
        }),
        Message::RequestPreVoteResponse(RequestPreVoteResponse {
            term,
            nonce,
            vote_granted: true,
            leading: false,
        }),
        heartbeat(term, 2),
        Message::RequestVote(RequestVote {
            term: next,
            last_log,
            leadership_transfer: true,
        }),
        Message::RequestVoteResponse(RequestVoteResponse {
            term: next,
            vote_granted: true,
        }),
        heartbeat(next, 1),
        Message::HeartbeatResponse(HeartbeatResponse {
            term: next,
            success: true,
            round: Round(1),
            can_campaign: true,
            commit: LogIndex(0),
        }),
        Message::TimeoutNow(TimeoutNow {
            term: next,
            stopped: false,
        }),
    ]
}
