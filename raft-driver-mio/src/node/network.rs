//! The datagrams of a node, and the periodic work that keeps them flowing.

#[cfg(feature = "replication")]
mod streams;
#[cfg(all(test, feature = "replication"))]
mod tests;

use std::net::SocketAddr;
use std::time::Duration;

#[cfg(feature = "replication")]
use bytes::Bytes;
use mio::net::UdpSocket;
use raft_core::{Message, NodeId};
use raft_replica::member::{LinkEvent, LinkOrder, Packet};
use tracing::{debug, info, warn};

use super::peers::Peers;
use super::socket::{Drops, Socket};
use crate::address::{PeerAddress, check_peer};
use crate::clock::Instant;
use crate::error::ReplaceError;
use crate::status::Status;
use crate::transport::resolve::{Lookup, Resolver};
#[cfg(feature = "replication")]
use crate::transport::streams::Streams;
use crate::transport::{Keyring, Opened, Transport};

/// An idle peer is heard every third interval of maintenance. After this many, the network was interrupted.
const QUIET_INTERVALS: u32 = 4;
/// A peer counts as silent after this many intervals of maintenance without a fresh datagram.
const SILENT_INTERVALS: u32 = 12;

pub(crate) struct Network {
    id: NodeId,
    listen: SocketAddr,
    pub(super) socket: Socket,
    transport: Transport,
    resolver: Resolver,
    pub(super) peers: Peers,
    pub(super) drops: Drops,
    /// Whether all datagrams are dropped, for tests and demonstrations.
    pub(super) is_isolated: bool,
    /// The election timeout.
    interval: Duration,
    next_maintenance: Instant,
    /// Whether the latest maintenance renewed the challenges.
    renewed: bool,
    /// When the operator is told that no peer answers.
    warn_of_silence: Option<Instant>,
    /// Whether a node has called that is none of the peers.
    #[cfg(feature = "replication")]
    heard_stranger: bool,
    #[cfg(feature = "replication")]
    streams: streams::StreamIo,
}

/// What the network brought.
pub(crate) enum Received {
    /// There is nothing more to do about it.
    Nothing,
    Message {
        from: NodeId,
        message: Message,
    },
    /// A peer asks for this node's report.
    ReportRequest {
        from: NodeId,
    },
    /// A frame that a peer wrote. Frames of one peer keep their order.
    #[cfg(feature = "replication")]
    Frame {
        from: NodeId,
        frame: Bytes,
    },
    /// A bulk transfer begins. One that went on before has ended.
    #[cfg(feature = "replication")]
    BulkBegan {
        from: NodeId,
        header: Bytes,
    },
    #[cfg(feature = "replication")]
    Bulk {
        from: NodeId,
        bytes: Bytes,
    },
    /// A bulk transfer has ended, `complete` if its sender has sent all.
    #[cfg(feature = "replication")]
    BulkEnded {
        from: NodeId,
        complete: bool,
    },
}

impl Received {
    /// The sender and its packet. A request for a report has none.
    pub(crate) fn into_packet(self) -> Option<(NodeId, Option<Packet>)> {
        Some(match self {
            Received::Nothing => return None,
            Received::ReportRequest { from } => (from, None),
            Received::Message { from, message } => (from, Some(Packet::Message(message))),
            Received::Frame { from, frame } => (from, Some(Packet::Frame(vec![frame]))),
            Received::BulkBegan { from, header } => (from, Some(Packet::BulkBegan(header))),
            Received::Bulk { from, bytes } => (from, Some(Packet::Bulk(bytes))),
            Received::BulkEnded { from, complete } => (from, Some(Packet::BulkEnded { complete })),
        })
    }
}

impl Network {
    pub(crate) fn new(
        id: NodeId,
        listen: SocketAddr,
        socket: UdpSocket,
        mut transport: Transport,
        resolver: Resolver,
        configured: &[(NodeId, PeerAddress)],
        interval: Duration,
    ) -> Network {
        let now = Instant::now();
        let socket = Socket::new(socket);
        let mut peers = Peers::default();
        peers.set(configured, listen);
        transport.set_peers(&ids(configured));
        Network {
            #[cfg(feature = "replication")]
            heard_stranger: false,
            #[cfg(feature = "replication")]
            streams: streams::StreamIo::new(&transport, &socket),
            id,
            listen,
            socket,
            transport,
            resolver,
            warn_of_silence: (!configured.is_empty()).then_some(now + interval * SILENT_INTERVALS),
            peers,
            drops: Drops::new(id),
            is_isolated: false,
            interval,
            next_maintenance: now,
            renewed: true,
        }
    }

    pub(crate) fn listen(&self) -> SocketAddr {
        self.listen
    }

    pub(crate) fn socket_is_ready(&mut self) {
        self.socket.is_readable = true;
    }

    /// Whether datagrams may wait.
    #[cfg(not(feature = "replication"))]
    pub(crate) fn has_more(&self) -> bool {
        self.socket.has_more()
    }

    /// When the network has something to do without a datagram.
    #[cfg(not(feature = "replication"))]
    pub(crate) fn next_deadline(&self) -> Instant {
        self.next_maintenance
    }

    /// The next datagram, opened. `None` if none waits.
    #[cfg(not(feature = "replication"))]
    pub(crate) fn receive(&mut self) -> Option<Received> {
        self.receive_datagram()
    }

    pub(crate) fn next_maintenance(&self) -> Instant {
        self.next_maintenance
    }

    /// Sends a message, or with `None` an empty frame with our challenge.
    pub(crate) fn send(&mut self, to: NodeId, message: Option<&Message>) {
        let silence = self.interval * QUIET_INTERVALS;
        let peer = self.peers.get_mut(to);
        let Some(peer) = peer.filter(|peer| peer.is_there(self.listen, silence)) else {
            return;
        };
        if self.is_isolated {
            return self.drops.count("isolated");
        }
        let Some(address) = peer.address else {
            return self.drops.count("unresolved");
        };
        peer.was_contacted = true;
        let datagram = self.transport.seal(to, message);
        self.socket.send(datagram, address, &mut self.drops);
    }

    /// Asks all peers for their reports.
    pub(crate) fn request_reports(&mut self) {
        if self.is_isolated || !self.peers.may_request_reports(Instant::now()) {
            return;
        }
        let silence = self.interval * QUIET_INTERVALS;
        for peer in self.peers.iter() {
            if let Some(address) = peer.address
                && peer.is_there(self.listen, silence)
            {
                let datagram = self.transport.seal_question(peer.id);
                self.socket.send(datagram, address, &mut self.drops);
            }
        }
    }

    /// Answers a peer that asked for this node's report, within its rate limit.
    pub(crate) fn send_report(&mut self, to: NodeId, status: &Status) {
        if let Some(peer) = self.peers.get_mut(to)
            && let Some(address) = peer.address
            && peer.may_get_report(Instant::now())
        {
            let datagram = self.transport.seal_report(to, status);
            self.socket.send(datagram, address, &mut self.drops);
        }
    }

    /// Opens the next datagram. `None` if none waits.
    fn receive_datagram(&mut self) -> Option<Received> {
        let (datagram, source) = self.socket.receive(&mut self.drops)?;
        if self.is_isolated {
            self.drops.count("isolated");
            return Some(Received::Nothing);
        }
        #[cfg(feature = "replication")]
        if Streams::is_theirs(datagram) {
            // As it is configured: a source may carry more than an address and a port.
            if let Some(address) = self.peers.at(source).find_map(|peer| peer.address) {
                let (peers, transport, drops) = (&self.peers, &self.transport, &mut self.drops);
                let streams = &mut self.streams;
                if let Some(answer) = streams.receive(datagram, address, peers, transport, drops) {
                    self.socket.send(answer, address, drops);
                }
            } else if let Some(peer) = self.peers.elsewhere(source) {
                let drops = &mut self.drops;
                drops.warn("stream_elsewhere", Some(peer), Some(source), None);
            } else {
                // The other datagrams of the sender cause a warning, which names the reason.
                self.drops.count("stream_unknown");
            }
            return Some(Received::Nothing);
        }
        let silence = self.interval * QUIET_INTERVALS;
        match self.transport.open(datagram) {
            Opened::Message { from, message } => {
                self.peers.heard(from, source, silence);
                return Some(Received::Message { from, message });
            }
            Opened::Empty { from } => {
                // The first frame of a peer answers ours, and was sent before the peer knew our challenge. A second one
                // tells it. Only once, so that answers end.
                if self.peers.heard(from, source, silence) {
                    self.send(from, None);
                }
            }
            Opened::Question { from } => {
                self.peers.heard(from, source, silence);
                return Some(Received::ReportRequest { from });
            }
            Opened::Report { from, status } => {
                self.peers.heard(from, source, silence);
                if let Some(peer) = self.peers.get_mut(from) {
                    peer.report = Some((Instant::now(), status));
                }
            }
            Opened::Stale { from, answer } => {
                if let Some(peer) = self.peers.get_mut(from) {
                    if peer.is_elsewhere(source) {
                        self.drops
                            .warn("stale_elsewhere", Some(from), Some(source), None);
                    } else {
                        self.drops.count("stale");
                    }
                    // Never to the source address, which can be forged.
                    if let Some(address) = peer.address
                        && peer.may_get_answer(Instant::now())
                    {
                        peer.was_contacted = true;
                        self.socket.send(answer, address, &mut self.drops);
                    }
                }
            }
            Opened::Dropped(reason) => {
                #[cfg(feature = "replication")]
                {
                    self.heard_stranger |= reason == crate::transport::DropReason::UnknownPeer;
                }
                let peer = self.transport.sender();
                self.drops.warn(reason.name(), peer, Some(source), None);
            }
        }
        Some(Received::Nothing)
    }

    /// The work of each election timeout T. Every second time it renews our challenges. In between it sends an empty
    /// frame with the new challenge to each peer that got no datagram since then, so that an election need not begin
    /// with an exchange of challenges. Thus a recorded datagram is fresh for at most 4 T.
    pub(crate) fn maintain(&mut self) {
        let now = Instant::now();
        // After the machine slept, neither of our challenges may count.
        let late = now.saturating_duration_since(self.next_maintenance) >= self.interval;
        self.next_maintenance = now + self.interval;
        // An error may have hidden waiting datagrams.
        self.socket.is_readable = true;
        self.renewed = late || !self.renewed;
        if self.renewed {
            self.transport.renew_challenge();
            if late {
                self.transport.renew_challenge();
            }
            self.peers
                .iter_mut()
                .for_each(|peer| peer.was_contacted = false);
        } else {
            for peer in self.peers.uncontacted() {
                self.send(peer, None);
            }
        }
        self.resolve_names();
        if self.warn_of_silence.is_some_and(|at| at <= now) {
            self.warn_of_silence = None;
            self.warn_if_unheard();
        }
    }

    /// Peers answer only their configured addresses. So a node that uses the id of another node hears nothing.
    fn warn_if_unheard(&self) {
        if self.peers.iter().all(|peer| peer.last_received.is_none()) {
            warn!(event = "no_peer_heard", node = self.id.0, listen = %self.listen,
                remedy = "see that the peers run and that UDP passes both ways; their logs name what they drop. Make sure \
                          that no other host uses the id of this node");
        }
    }

    /// Looks up the names of silent peers, and new names.
    fn resolve_names(&mut self) {
        let (now, silence) = (Instant::now(), self.interval * SILENT_INTERVALS);
        for peer in self.peers.iter_mut() {
            if let Some((host, port)) = peer.name_to_resolve(now, silence) {
                self.resolver.resolve(peer.id, host, port);
            }
        }
    }

    pub(crate) fn serve_resolver(&mut self) {
        while let Some(lookup) = self.resolver.finished() {
            let Lookup {
                id,
                host,
                port,
                result,
            } = lookup;
            let name = PeerAddress::Name { host, port };
            let Some(peer) = self.peers.get_mut(id) else {
                continue;
            };
            peer.resolver_answered();
            if peer.name != name {
                // It got a new name in the meantime.
                self.resolve_names();
                continue;
            }
            let (node, name, listen) = (self.id.0, &name.to_string(), self.listen);
            match result {
                Ok(addresses) if peer.resolved(&addresses, listen) => {
                    let address = peer.address.map(|address| address.to_string());
                    info!(event = "resolved", node, peer = id.0, name, address);
                    if peer.address == Some(listen) && !peer.is_former {
                        warn!(
                            event = "unresolved",
                            node,
                            peer = id.0,
                            name,
                            error = "it is the address of this node",
                            remedy =
                                "correct the name of the peer, or the name service of this host"
                        );
                    }
                    self.send(id, None);
                }
                Ok(_) if peer.address.is_none() => {
                    warn!(event = "unresolved", node, peer = id.0, name, %listen, error = "no usable address",
                        remedy = "give the name an address of the family that this node listens on");
                }
                Ok(_) => debug!(event = "resolved", node, peer = id.0, name),
                Err(error) => warn!(event = "unresolved", node, peer = id.0, name, %error,
                    remedy = "correct the name of the peer, or the name service of this host"),
            }
        }
    }

    pub(crate) fn replace_keys(&mut self, keys: Keyring) {
        let opens: Vec<_> = keys.iter().map(|key| key.id.to_string()).collect();
        info!(
            event = "keys_replaced",
            node = self.id.0,
            seals_with = keys.first().id,
            opens = opens.join(",")
        );
        self.transport.replace_keys(Some(keys));
        #[cfg(feature = "replication")]
        self.replace_stream_keys();
    }

    /// Checks new addresses. A node without a log `keeps_peers`.
    pub(crate) fn check_addresses(
        &self,
        peers: &[(NodeId, PeerAddress)],
        keeps_peers: bool,
    ) -> Result<(), ReplaceError> {
        let mut ids = ids(peers);
        ids.sort_unstable();
        if keeps_peers && !self.peers.iter().map(|peer| peer.id).eq(ids) {
            return Err(ReplaceError::OtherPeers);
        }
        for (id, address) in peers {
            check_peer(*id, address, self.listen).map_err(ReplaceError::Address)?;
        }
        Ok(())
    }

    pub(crate) fn send_packet(&mut self, to: NodeId, packet: Packet) {
        match packet {
            Packet::Message(message) => self.send(to, Some(&message)),
            Packet::Frame(parts) => self.write(to, &parts),
            Packet::BulkBegan(header) => self.begin_bulk(to, header),
            Packet::Bulk(bytes) => self.write_bulk(to, bytes),
            Packet::BulkEnded { .. } => self.end_bulk(to),
        }
    }

    pub(crate) fn obey(&mut self, order: LinkOrder) {
        match order {
            LinkOrder::Peers(peers) => {
                let parsed: Vec<_> = peers
                    .iter()
                    .filter_map(|peer| Some((peer.id, peer.address.parse().ok()?)))
                    .collect();
                self.set_peers(&parsed, |id| {
                    peers.iter().any(|peer| peer.id == id && peer.is_former)
                });
            }
            LinkOrder::Connect(peer, channel) => self.want(peer, channel),
            LinkOrder::Reset(peer) => self.reset(peer),
        }
    }

    pub(crate) fn end_turn(
        &mut self,
        registry: &mio::Registry,
        is_hungry: bool,
    ) -> Vec<(NodeId, LinkEvent)> {
        self.serve_resolver();
        self.set_hungry(is_hungry);
        self.flush(registry);
        let mut events = self.link_events();
        events.extend(
            std::mem::take(&mut self.heard_stranger).then_some((self.id, LinkEvent::Called(None))),
        );
        events
    }

    /// Replaces the peers. What is known about those that stay, stays.
    pub(crate) fn set_peers(
        &mut self,
        peers: &[(NodeId, PeerAddress)],
        is_former: impl Fn(NodeId) -> bool,
    ) {
        self.transport.set_peers(&ids(peers));
        let moved = self.peers.set(peers, self.listen);
        for peer in self.peers.iter_mut() {
            peer.is_former = is_former(peer.id);
        }
        for id in moved {
            if let Some(peer) = self.peers.get(id) {
                let (node, peer, name) = (self.id.0, id.0, peer.name.to_string());
                info!(event = "address_replaced", node, peer, name);
            }
            self.send(id, None);
        }
        self.resolve_names();
    }
}

fn ids(peers: &[(NodeId, PeerAddress)]) -> Vec<NodeId> {
    peers.iter().map(|(id, _)| *id).collect()
}
