//! The sealed datagrams of a node, and the periodic work that keeps them flowing.

use std::collections::VecDeque;
use std::io;
use std::mem::take;
use std::net::SocketAddr;
use std::time::Duration;

use raft_core::NodeId;
use raft_replica::member::{LinkEvent, Packet};
use tracing::{info, warn};

use crate::address::PeerAddress;
use crate::calls::Calls;
use crate::drops::Drops;
use crate::io::{Event, Lookup, Sink, Transmit};
use crate::keys::Keyring;
use crate::peers::Peers;
use crate::rate::RateLimit;
use crate::settings::Settings;
use crate::transport::{DropReason, Opened, PeerReport, Piece, Probe, Transport};

/// An idle peer is heard every third interval of maintenance. After this many, the network was interrupted.
const QUIET_INTERVALS: u32 = 4;
/// A node warns if it has heard no peer after this many intervals of maintenance.
const SILENT_INTERVALS: u32 = 12;
/// How many datagrams may wait. Streams can fill the socket's send buffer, and lost heartbeats would cause elections.
const MAX_UNSENT: usize = 256;

#[derive(Debug)]
pub(crate) struct Datagrams {
    pub(crate) id: NodeId,
    listen: SocketAddr,
    pub(crate) transport: Transport,
    pub(crate) peers: Peers,
    pub(crate) drops: Drops,
    /// The address in this node's calls.
    pub(crate) address: Option<PeerAddress>,
    calls: Calls,
    strangers: RateLimit,
    /// At most eight for each peer.
    pub(crate) lookups: Vec<Lookup>,
    unsent: VecDeque<(SocketAddr, Vec<u8>)>,
    /// The buffer of the latest sent datagram, for the next one.
    spare: Vec<u8>,
    /// The election timeout.
    pub(crate) interval: Duration,
    pub(crate) next_maintenance: Duration,
    /// Whether the latest maintenance renewed the challenges.
    renewed: bool,
    /// When the operator is told that no peer answers.
    warn_of_silence: Option<Duration>,
}

impl Datagrams {
    pub(crate) fn new(now: Duration, settings: &Settings, mut transport: Transport) -> Datagrams {
        let (id, interval) = (settings.identity.id(), settings.election_timeout);
        let mut peers = Peers::default();
        peers.set(&settings.peers, settings.listen, now);
        transport.seed_nonces();
        transport.set_peers(&peers.ids(|_| true));
        Datagrams {
            id,
            listen: settings.listen,
            transport,
            peers,
            drops: Drops::new(id),
            address: None,
            calls: Calls::new(interval),
            strangers: RateLimit::default(),
            lookups: Vec::new(),
            unsent: VecDeque::new(),
            spare: Vec::new(),
            interval,
            next_maintenance: now,
            renewed: true,
            warn_of_silence: (!settings.peers.is_empty())
                .then_some(now + interval * SILENT_INTERVALS),
        }
    }

    /// A reachable peer is heard within this time.
    pub(crate) fn quiet(&self) -> Duration {
        self.interval * QUIET_INTERVALS
    }

    /// Whether this node sends to a peer unasked.
    pub(crate) fn sends_to(&self, now: Duration, id: NodeId) -> bool {
        let peer = self.peers.get(id);
        peer.is_some_and(|peer| peer.is_there(self.listen, self.quiet(), now))
    }

    /// Sends a packet of [`Channel::Datagram`](raft_replica::member::Channel::Datagram).
    pub(crate) fn send(&mut self, now: Duration, to: NodeId, packet: Packet) {
        if !self.sends_to(now, to) {
            return;
        }
        match packet {
            Packet::Message(message) => _ = self.transport.seal(to, Some(&message)),
            Packet::Datagram(bytes) if bytes.len() <= Packet::MAX_DATAGRAM => {
                _ = self.transport.seal_datagram(to, bytes)
            }
            Packet::Hello(hello) if hello.len() <= Packet::MAX_HELLO => {
                if let (quiet, Some(peer)) = (self.quiet(), self.peers.get_mut(to)) {
                    peer.follow_earlier_release(quiet, now);
                }
                return Piece::split(&hello).for_each(|piece| {
                    _ = self.transport.seal_hello(to, piece);
                    self.send_sealed(to);
                });
            }
            _ => return self.drops.count("send_too_long"),
        }
        self.send_sealed(to);
    }

    /// Sends an empty frame with our challenge.
    fn greet(&mut self, now: Duration, to: NodeId) {
        if self.sends_to(now, to) {
            _ = self.transport.seal(to, None);
            self.send_sealed(to);
        }
    }

    /// Queues the datagram that was sealed last. It never goes to the source of another one, which can be forged.
    fn send_sealed(&mut self, to: NodeId) {
        let Some(peer) = self.peers.get_mut(to) else {
            return;
        };
        let Some(address) = peer.address else {
            return self.drops.count("unresolved");
        };
        let datagram = self.transport.take_sealed(take(&mut self.spare));
        // An earlier release learns no challenge from a disguised frame.
        peer.was_contacted |= !Transport::is_disguised(&datagram);
        self.queue(address, datagram);
    }

    pub(crate) fn queue(&mut self, to: SocketAddr, datagram: Vec<u8>) {
        match self.unsent.len() < MAX_UNSENT {
            true => self.unsent.push_back((to, datagram)),
            false => self.drops.count("send_would_block"),
        }
    }

    /// False if the sink is full.
    pub(crate) fn flush(&mut self, sink: &mut dyn Sink) -> bool {
        while let Some((to, bytes)) = self.unsent.front_mut() {
            let (to, length) = (*to, None);
            if !sink.send(Transmit { to, bytes, length }, &mut self.drops) {
                return false;
            }
            self.spare = take(bytes);
            self.unsent.pop_front();
        }
        true
    }

    pub(crate) fn request_reports(&mut self, now: Duration) {
        if !self.peers.may_request_reports(now) {
            return;
        }
        for id in self.peers.ids(|peer| self.sends_to(now, peer.id)) {
            _ = self.transport.seal_question(id);
            self.send_sealed(id);
        }
    }

    pub(crate) fn send_report(&mut self, now: Duration, to: NodeId, report: PeerReport) {
        let peer = self.peers.get_mut(to);
        if peer.is_some_and(|peer| peer.may_get_report(now)) {
            _ = self.transport.seal_report(to, report);
            self.send_sealed(to);
        }
    }

    pub(crate) fn receive(
        &mut self,
        now: Duration,
        datagram: &[u8],
        source: SocketAddr,
    ) -> Option<Event> {
        let (from, packet) = match self.transport.open(datagram) {
            Opened::Message { from, message } => (from, Some(Packet::Message(message))),
            Opened::Datagram { from, bytes } => (from, Some(Packet::Datagram(bytes))),
            Opened::Hello { from, piece } => {
                let pieces = self.peers.get_mut(from)?.hello.get_or_insert_default();
                (from, pieces.add(piece).map(Packet::Hello))
            }
            Opened::Empty { from } => {
                // The first frame of a contact answers ours, and was sent before the peer knew our challenge. A second one
                // tells it. Only once, so that answers end.
                if self.heard(now, from, source)? {
                    self.greet(now, from);
                }
                return None;
            }
            Opened::Question { from } => {
                self.heard(now, from, source);
                return Some(Event::ReportRequest(from));
            }
            Opened::Report { from, report } => {
                self.peers.get_mut(from)?.report = Some((now, report));
                (from, None)
            }
            Opened::Probe { from, probe } => {
                let peer = self.peers.get_mut(from)?;
                if probe.is_answer {
                    peer.answered[usize::from(probe.is_long)] = true;
                } else if peer.may_get_report(now) {
                    self.send_probe(from, probe.is_long, true);
                }
                (from, None)
            }
            Opened::Stale { from, .. } => {
                self.answer_stale(now, from, source);
                return None;
            }
            Opened::Dropped(reason) => return self.refuse(now, reason, source),
        };
        self.heard(now, from, source);
        Some(Event::packet(from, packet?))
    }

    /// Records a fresh frame, and returns whether it begins a contact.
    fn heard(&mut self, now: Duration, from: NodeId, source: SocketAddr) -> Option<bool> {
        let (quiet, peer) = (self.quiet(), self.peers.get_mut(from)?);
        // Before the hint: a fresh frame shows that the present address works.
        let is_new_contact = peer.heard(source, quiet, now);
        self.lookups.extend(peer.hint(source, quiet, now));
        Some(is_new_contact)
    }

    fn answer_stale(&mut self, now: Duration, from: NodeId, source: SocketAddr) {
        let (quiet, Some(peer)) = (self.quiet(), self.peers.get_mut(from)) else {
            return;
        };
        self.lookups.extend(peer.hint(source, quiet, now));
        if !peer.is_elsewhere(source) {
            self.drops.count("stale");
        } else if peer.keeps_straying(quiet, now) {
            self.drops
                .warn(now, "stale_elsewhere", Some(from), Some(source), None);
        } else {
            self.drops.count("stale_elsewhere");
        }
        // The answer replaces no greeting: if the frame came from a copy of the peer, the peer itself finds the answer stale.
        if let Some(address) = peer.address
            && peer.may_get_answer(now)
        {
            let answer = self.transport.take_sealed(take(&mut self.spare));
            self.queue(address, answer);
        }
    }

    pub(crate) fn send_probe(&mut self, to: NodeId, is_long: bool, is_answer: bool) {
        _ = self.transport.seal_probe(to, Probe { is_long, is_answer });
        self.send_sealed(to);
    }

    pub(crate) fn refuse(
        &mut self,
        now: Duration,
        reason: DropReason,
        source: SocketAddr,
    ) -> Option<Event> {
        let (name, peer) = (reason.name(), self.transport.sender());
        self.drops.warn(now, name, peer, Some(source), None);
        (reason == DropReason::UnknownPeer && self.strangers.allows(1, self.interval / 4, now))
            .then(|| Event::link(self.id, LinkEvent::Called(None)))
    }

    /// Takes an authentic call. It can correct the address of a silent caller, but never that of another peer.
    pub(crate) fn called(
        &mut self,
        now: Duration,
        from: NodeId,
        address: &PeerAddress,
    ) -> Option<Event> {
        let is_news = self.peers.get(from).is_none_or(|peer| {
            peer.is_caller && peer.name != *address && !peer.is_heard_within(self.quiet(), now)
        });
        (is_news && from != self.id && self.calls.admit(now, from, address))
            .then(|| Event::link(from, LinkEvent::Called(Some(address.to_string()))))
    }

    /// Tells the peers that do not answer where this node is. They may never have heard of it.
    fn call_silent_peers(&mut self, now: Duration) {
        for id in self.peers.ids(|peer| peer.silence(now) >= self.quiet()) {
            if let Some(address) = &self.address
                && self.sends_to(now, id)
            {
                _ = self.transport.seal_call(id, address);
                self.send_sealed(id);
            }
        }
    }

    /// The work of each election timeout T. Every second time it renews our challenges. In between it sends an empty
    /// frame with the new challenge to each peer that got no datagram since then, so that an election need not begin
    /// with an exchange of challenges. Thus a recorded datagram is fresh for at most 4 T.
    pub(crate) fn maintain(&mut self, now: Duration) {
        let Some(delay) = now.checked_sub(self.next_maintenance) else {
            return;
        };
        // After the machine slept, neither of our challenges may count.
        let late = delay >= self.interval;
        self.next_maintenance = now + self.interval;
        self.renewed = late || !self.renewed;
        self.search(now);
        if self.renewed {
            self.transport.seed_nonces();
            self.transport.renew_challenge();
            if late {
                self.transport.renew_challenge();
            }
            self.peers
                .iter_mut()
                .for_each(|peer| peer.was_contacted = false);
        } else {
            for peer in self.peers.ids(|peer| !peer.was_contacted) {
                self.greet(now, peer);
            }
            self.call_silent_peers(now);
        }
        if self.warn_of_silence.take_if(|at| *at <= now).is_some() {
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

    /// Looks up new names and those of silent peers, and greets these peers at their next addresses.
    fn search(&mut self, now: Duration) {
        let (quiet, mut moved) = (self.quiet(), Vec::new());
        for peer in self.peers.iter_mut() {
            self.lookups.extend(peer.lookup(quiet, now));
            if !peer.is_heard_within(quiet, now) && peer.tries_next_address(self.interval, now) {
                moved.push(peer.id);
            }
        }
        moved.into_iter().for_each(|id| self.greet(now, id));
    }

    pub(crate) fn resolved(
        &mut self,
        now: Duration,
        lookup: Lookup,
        result: io::Result<Vec<SocketAddr>>,
    ) {
        if let Some(peer) = self.peers.get_mut(lookup.id)
            && peer.resolved(now, (self.id, self.listen), lookup, result)
        {
            let id = peer.id;
            self.greet_at_new_address(now, id);
        }
    }

    fn greet_at_new_address(&mut self, now: Duration, id: NodeId) {
        // A call gets this one answer, which is shorter.
        if self.peers.get(id).is_some_and(|peer| peer.is_caller) || self.sends_to(now, id) {
            _ = self.transport.seal(id, None);
            self.send_sealed(id);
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
    }

    /// Replaces the peers. Those that stay keep their state.
    pub(crate) fn set_peers(
        &mut self,
        now: Duration,
        peers: &[(NodeId, PeerAddress)],
        is_former: impl Fn(NodeId) -> bool,
    ) {
        let is_new = |(id, name): &&(NodeId, PeerAddress)| {
            self.peers.get(*id).is_none_or(|peer| peer.name != *name)
        };
        let new: Vec<NodeId> = peers.iter().filter(is_new).map(|(id, _)| *id).collect();
        let moved = self.peers.set(peers, self.listen, now);
        self.transport.set_peers(&self.peers.ids(|_| true));
        for peer in self.peers.iter_mut() {
            peer.is_former = is_former(peer.id);
            if new.contains(&peer.id) && self.calls.has(now, peer.id, &peer.name) {
                (peer.is_caller, peer.last_received) = (true, None);
            }
        }
        for id in moved {
            let Some(peer) = self.peers.get(id) else {
                continue;
            };
            let (node, name) = (self.id.0, peer.name.to_string());
            info!(event = "address_replaced", node, peer = id.0, name);
            self.greet_at_new_address(now, id);
        }
        self.search(now);
    }
}
