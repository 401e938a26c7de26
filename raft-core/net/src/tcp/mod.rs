//! Carries the endpoint's datagrams over TCP.
//!
//! The layers above still send datagrams to addresses. A datagram takes a [connection](connection)
//! if this node has opened one to that address and the expected peer has greeted it there, and UDP
//! otherwise. Connections are opened only to configured addresses, and only while datagrams go
//! there, so the rules about who may be contacted apply unchanged.
//!
//! Challenges therefore never travel on an accepted connection, whose other end could be any host.
//! It carries back only its greeting, signs of life, and the response to a former cluster. Source
//! addresses play no part, so there are no detours over TCP.

mod connection;
mod records;
mod route;

use std::mem::take;
use std::net::SocketAddr;
use std::time::Duration;

use raft_core::NodeId;

use crate::datagrams::Datagrams;
use crate::drops::Drops;
use crate::io::{Carrier, Connection, Sink, Transmit};
use crate::transport::{Challenge, DropReason, Transport};
use connection::{End, Lane, Phase};
use route::{MAX_MISSED, Route};

/// The limit on accepted connections that are not fresh, or not from a peer. A new one displaces
/// the oldest that has not greeted, or else the oldest.
const MAX_STRANGERS: usize = 64;
/// The limit on the other accepted connections of each node id. A peer needs two, and the rest is
/// for its former ones and for clones.
const MAX_PER_PEER: usize = 8;
/// For how many election timeouts an address keeps its connections after a datagram. Even an idle
/// peer gets one within three.
const WANTED_TIMEOUTS: u32 = 5;
/// Stale frames for this many election timeouts are more than a restart of their sender causes.
const STALE_TIMEOUTS: u32 = 2;
/// While they continue, a connection is replaced at this age in election timeouts.
const RETIREMENT_TIMEOUTS: u32 = 8;
/// A segment of this size fits into the MTU of 1,280 bytes that the transport requires. Some paths
/// drop larger packets without an ICMP message, which stalls TCP for good. So frames always use
/// this size, and streams do once their connection alone has stalled.
const SMALL_SEGMENT: u16 = 1_220;

#[derive(Debug)]
pub(crate) struct Tcp {
    /// The election timeout.
    timeout: Duration,
    lease: Duration,
    /// The time of the latest call that had one.
    now: Duration,
    /// By ascending id, and so by age.
    ends: Vec<End>,
    next_id: u64,
    /// In the order of the peers.
    routes: Vec<Route>,
    /// The connections that the driver has yet to close.
    closing: Vec<Connection>,
    deadline: Duration,
}

/// A datagram that has arrived over TCP.
pub(crate) struct Arrival<'a> {
    pub(crate) datagram: &'a [u8],
    pub(crate) from: NodeId,
    pub(crate) source: SocketAddr,
}

impl Tcp {
    pub(crate) fn new(now: Duration, timeout: Duration, lease: Duration) -> Tcp {
        Tcp {
            timeout,
            lease,
            now,
            ends: Vec::new(),
            next_id: 0,
            routes: Vec::new(),
            closing: Vec::new(),
            deadline: Duration::MAX,
        }
    }

    pub(crate) fn set_time(&mut self, now: Duration) {
        self.now = now;
    }

    pub(crate) fn deadline(&self) -> Duration {
        self.deadline
    }

    fn new_end(&mut self, address: SocketAddr) -> End {
        self.next_id += 1;
        End::accepted(Connection(self.next_id), self.now, address)
    }

    fn end_mut(&mut self, id: Connection) -> Option<&mut End> {
        self.ends.iter_mut().find(|end| end.id == id)
    }

    fn is_trusted(&self, end: &End) -> bool {
        matches!(end.phase, Phase::Fresh(id) if self.routes.iter().any(|route| route.peer == id))
    }

    fn strangers(&self) -> impl Iterator<Item = &End> {
        let accepted = self.ends.iter().filter(|end| end.lane.is_none());
        accepted.filter(|end| !self.is_trusted(end))
    }

    fn accepted_from(&self, peer: NodeId) -> impl Iterator<Item = &End> {
        let accepted = self.ends.iter().filter(|end| end.lane.is_none());
        accepted.filter(move |end| end.phase == Phase::Fresh(peer))
    }

    pub(crate) fn accept(
        &mut self,
        now: Duration,
        source: SocketAddr,
        drops: &mut Drops,
    ) -> Connection {
        self.now = now;
        // Whoever lacks the key cannot greet, and so cannot displace a member that has.
        let rank = |end: &&End| (end.phase != Phase::Anonymous, end.id);
        while self.strangers().count() >= MAX_STRANGERS
            && let Some(oldest) = self.strangers().min_by_key(rank).map(|end| end.id)
        {
            drops.count("connection_evicted");
            self.close(oldest);
        }
        let end = self.new_end(source);
        let id = end.id;
        self.ends.push(end);
        id
    }

    /// Forgets a connection, and has the driver close it.
    pub(crate) fn close(&mut self, id: Connection) {
        let Some(end) = self.ends.extract_if(.., |end| end.id == id).next() else {
            return;
        };
        self.closing.push(id);
        if let (Some(lane), Phase::Fresh(peer)) = (end.lane, end.phase)
            && let Some(route) = self.routes.iter_mut().find(|route| route.peer == peer)
            && let Some(attempts) = route.attempts.get_mut(lane as usize)
        {
            attempts.hurry(end.began, self.lease);
        }
    }

    fn close_matching(&mut self, which: impl Fn(&Tcp, &End) -> bool) {
        while let Some(id) = self
            .ends
            .iter()
            .find(|end| which(self, end))
            .map(|end| end.id)
        {
            self.close(id);
        }
    }

    /// Takes one record off `bytes`, and returns it if it is a datagram. It takes all bytes if they
    /// hold no record, or if the connection is closed.
    pub(crate) fn receive<'a, 'b: 'a>(
        &mut self,
        now: Duration,
        id: Connection,
        bytes: &mut &'b [u8],
        spare: &'a mut Vec<u8>,
        datagrams: &mut Datagrams,
    ) -> Option<Arrival<'a>> {
        self.now = now;
        let timeout = self.timeout;
        let Some(end) = self.end_mut(id) else {
            *bytes = &[];
            return None;
        };
        end.hear(now, timeout);
        let source = end.address;
        let (reason, sender) = match (end.reader.next(bytes, end.max_record(), spare), end.phase) {
            (Err(_), _) => (DropReason::Malformed, None),
            (Ok(None), _) | (Ok(Some([])), Phase::Fresh(_)) => return None,
            (Ok(Some(datagram)), Phase::Fresh(from)) => {
                return Some(Arrival {
                    datagram,
                    from,
                    source,
                });
            }
            (Ok(Some(record)), _) => match end.greeted(now, record, &mut datagrams.transport) {
                Ok(()) => {
                    let phase = end.phase;
                    let lane = end.lane;
                    self.follow_greeting(id, phase, lane, datagrams);
                    return None;
                }
                Err(reason) => (reason, datagrams.transport.sender()),
            },
        };
        datagrams
            .drops
            .warn(now, reason.name(), sender, Some(source), None);
        self.close(id);
        None
    }

    fn follow_greeting(
        &mut self,
        id: Connection,
        phase: Phase,
        lane: Option<Lane>,
        datagrams: &mut Datagrams,
    ) {
        match (phase, lane) {
            // The peer is back, so waiting for the next attempt or the kernel's next SYN would only
            // lose time.
            (Phase::Greeting(peer, _), None) => {
                if let Some(route) = self.routes.iter_mut().find(|route| route.peer == peer)
                    && route.restarts.allows(1, self.timeout, self.now)
                {
                    route
                        .attempts
                        .iter_mut()
                        .for_each(|attempt| attempt.next = self.now);
                    route.wanted_until = if datagrams.sends_to(self.now, peer) {
                        self.now + self.timeout * WANTED_TIMEOUTS
                    } else {
                        route.wanted_until
                    };
                    self.close_matching(|_, end| {
                        end.lane.is_some() && end.peer() == Some(peer) && !end.has_written
                    });
                }
            }
            (Phase::Fresh(peer), None) => {
                let oldest = self.accepted_from(peer).next().map(|end| end.id);
                if let Some(id) = oldest.filter(|_| self.accepted_from(peer).count() > MAX_PER_PEER)
                {
                    datagrams.drops.count("connection_evicted");
                    self.close(id);
                }
            }
            // What was sent so far took UDP, which may be blocked.
            (Phase::Fresh(peer), Some(Lane::Frames)) => {
                let route = self.routes.iter_mut().find(|route| route.peer == peer);
                let missed = route
                    .map(|route| take(&mut route.missed))
                    .unwrap_or_default();
                for (time, frame) in missed {
                    if self.now < time + self.lease {
                        self.send_on(id, &frame, &mut datagrams.drops);
                    }
                }
                datagrams.send_challenge_to_new_address(self.now, peer);
            }
            _ => {}
        }
    }

    /// Sends a datagram on this very connection, such as the news of a recovery where a former
    /// cluster has spoken.
    pub(crate) fn send_on(&mut self, id: Connection, datagram: &[u8], drops: &mut Drops) {
        let now = self.now;
        if !self.end_mut(id).is_some_and(|end| end.push(now, datagram)) {
            drops.count("send_would_block");
        }
    }

    /// Follows changes of the peers and their addresses.
    fn follow_peers(&mut self, datagrams: &Datagrams) {
        let current = datagrams
            .peers
            .iter()
            .map(|peer| (peer.id, peer.configured()));
        if self
            .routes
            .iter()
            .map(|route| (route.peer, route.address))
            .eq(current)
        {
            return;
        }
        let mut before = take(&mut self.routes);
        for peer in datagrams.peers.iter() {
            let is_kept =
                |route: &mut Route| (route.peer, route.address) == (peer.id, peer.configured());
            let kept = before.extract_if(.., is_kept).next();
            self.routes
                .push(kept.unwrap_or(Route::new(peer.id, peer.configured())));
        }
        self.close_matching(|tcp, end| end.lane.is_some() && tcp.route_of(end).is_none());
    }

    fn route_of(&self, end: &End) -> Option<&Route> {
        let is_its =
            |route: &&Route| (Some(route.peer), route.address) == (end.peer(), Some(end.address));
        self.routes.iter().find(is_its)
    }

    /// A sink that takes the datagrams for which a connection exists, and passes the others to
    /// `udp`.
    pub(crate) fn router<'a>(
        &'a mut self,
        datagrams: &Datagrams,
        udp: &'a mut dyn Sink,
    ) -> Router<'a> {
        self.follow_peers(datagrams);
        Router { tcp: self, udp }
    }

    /// A proxy that is pointed at another host keeps its established connections. That host then
    /// never gets our challenge, so its frames stay stale, and only a new connection reaches it. It
    /// may also be a clone, so the present connections must work until then.
    fn retire_doubtful_connections(&mut self, datagrams: &Datagrams) {
        for peer in datagrams.peers.iter() {
            let Some(stale) = peer.latest_stale_after(self.timeout * STALE_TIMEOUTS) else {
                continue;
            };
            let is_its = |end: &End| end.lane.is_some() && end.phase == Phase::Fresh(peer.id);
            let ends = || self.ends.iter().filter(|end| is_its(end));
            if ends().any(|end| end.began + self.timeout * RETIREMENT_TIMEOUTS <= stale)
                && !ends().any(|end| end.is_retired)
            {
                self.ends
                    .iter_mut()
                    .for_each(|end| end.is_retired |= is_its(end));
            }
        }
    }

    /// Closes and opens connections, and queues the signs of life.
    pub(crate) fn serve(&mut self, datagrams: &mut Datagrams, sink: &mut dyn Sink) {
        let now = self.now;
        let timeout = self.timeout;
        for route in &mut self.routes {
            let end = |lane| {
                let is_it =
                    |end: &&End| (end.lane, end.phase) == (Some(lane), Phase::Fresh(route.peer));
                self.ends.iter().filter(|end| !end.is_retired).find(is_it)
            };
            if let (Some(frames), Some(streams)) = (end(Lane::Frames), end(Lane::Streams)) {
                route.needs_small_segments |=
                    streams.expires(true, timeout) <= now && now < frames.heard + 2 * timeout;
            }
        }
        self.close_matching(|tcp, end| {
            end.expires(tcp.is_trusted(end), timeout) <= now
                || end.lane.is_some()
                    && tcp
                        .route_of(end)
                        .is_none_or(|route| route.wanted_until <= now)
        });
        self.closing.drain(..).for_each(|id| sink.close(id));
        self.retire_doubtful_connections(datagrams);
        self.deadline = Duration::MAX;
        for index in 0..self.routes.len() {
            for lane in Lane::ALL {
                self.open(index, lane, &mut datagrams.transport, sink);
            }
        }
        for end in &mut self.ends {
            if end.queue.drop_stale(now, timeout) {
                datagrams.drops.count("send_would_block");
            }
            if end.lane.is_some() {
                // This adds no wakeup to those of an idle driver.
                end.send_sign(now, datagrams.next_maintenance);
            }
        }
        let expiries = self.ends.iter();
        let expiries = expiries.map(|end| end.expires(self.is_trusted(end), timeout));
        self.deadline = expiries.fold(self.deadline, Duration::min);
        for peer in datagrams.peers.iter_mut() {
            let is_its = |end: &End| {
                (end.phase, end.lane) == (Phase::Fresh(peer.id), Some(Lane::Frames))
                    && Some(end.address) == peer.address
            };
            peer.carrier = if self.ends.iter().any(is_its) {
                Carrier::Tcp
            } else {
                Carrier::Udp
            };
        }
        debug_assert_eq!(self.check(), Ok(()));
    }

    fn open(&mut self, route: usize, lane: Lane, transport: &mut Transport, sink: &mut dyn Sink) {
        let now = self.now;
        let Some(route) = self.routes.get_mut(route) else {
            return;
        };
        let peer = route.peer;
        let is_open =
            |end: &End| end.lane == Some(lane) && end.peer() == Some(peer) && !end.is_retired;
        let (Some(address), Some(attempts)) =
            (route.address, route.attempts.get_mut(lane as usize))
        else {
            return;
        };
        if route.wanted_until <= now || self.ends.iter().any(is_open) {
            return;
        }
        if now < attempts.next {
            self.deadline = self.deadline.min(attempts.next);
            return;
        }
        attempts.begin(now, self.timeout);
        let is_small = lane == Lane::Frames || route.needs_small_segments;
        let mut end = self.new_end(address);
        end.lane = Some(lane);
        end.greet(now, peer, Challenge::default(), transport);
        sink.connect(end.id, address, is_small.then_some(SMALL_SEGMENT));
        self.ends.push(end);
    }

    pub(crate) fn write(&mut self, sink: &mut dyn Sink) {
        self.ends.iter_mut().for_each(|end| end.write(sink));
    }

    /// Returns the invariant that does not hold.
    fn check(&self) -> Result<(), &'static str> {
        let ensure = |holds: bool, invariant| holds.then_some(()).ok_or(invariant);
        for end in &self.ends {
            ensure(
                end.lane.is_none() || self.route_of(end).is_some(),
                "an opened connection leads to its peer's configured address",
            )?;
            let is_twin = |other: &&End| {
                (other.lane, other.peer(), other.is_retired)
                    == (end.lane, end.peer(), end.is_retired)
            };
            ensure(
                end.lane.is_none() || self.ends.iter().filter(is_twin).count() == 1,
                "a peer has one connection in each lane, and at most one that is retired",
            )?;
            ensure(end.queue.len() <= 2 * end.limit(), "queues are bounded")?;
        }
        ensure(
            self.routes
                .iter()
                .all(|route| route.missed.len() <= MAX_MISSED),
            "the missed frames are limited",
        )?;
        let mut counts = self
            .routes
            .iter()
            .map(|route| self.accepted_from(route.peer));
        ensure(
            counts.all(|ends| ends.count() <= MAX_PER_PEER),
            "the connections of a peer are limited",
        )
    }
}

pub(crate) struct Router<'a> {
    tcp: &'a mut Tcp,
    udp: &'a mut dyn Sink,
}

impl Sink for Router<'_> {
    fn send(&mut self, transmit: Transmit<'_>, drops: &mut Drops) -> bool {
        let now = self.tcp.now;
        let tcp = &mut *self.tcp;
        for route in &mut tcp.routes {
            if route.address == Some(transmit.to) {
                route.wanted_until = now + tcp.timeout * WANTED_TIMEOUTS;
            }
        }
        let lane = if Transport::is_quic(transmit.bytes) {
            Lane::Streams
        } else {
            Lane::Frames
        };
        let leads_there =
            |end: &&mut End| end.address == transmit.to && end.lane == Some(lane) && end.is_fresh();
        let Some(end) = tcp.ends.iter_mut().rfind(leads_there) else {
            let is_its =
                |route: &&mut Route| route.address == Some(transmit.to) && lane == Lane::Frames;
            for route in tcp.routes.iter_mut().filter(is_its) {
                route.miss(now, transmit.bytes);
            }
            return self.udp.send(transmit, drops);
        };
        for datagram in transmit.datagrams() {
            if !end.push(now, datagram) {
                drops.count("send_would_block");
            }
        }
        true
    }

    fn max_joined(&self) -> usize {
        self.udp.max_joined()
    }
}
