//! The framing of TCP connections. Two endpoints exchange numbered packets over streams that the
//! input divides, corrupts and resets.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use arbitrary::Arbitrary;
use raft_core::message::{Heartbeat, Round};
use raft_core::{Config, Membership, Message, NodeId, Options, Term};
use raft_driver_mio::raft_net::{Connection, Drops, Endpoint, Event, Settings, Sink, Transmit};
use raft_driver_sim::{Random, Stream};
use raft_replica::files::Identity;
use raft_replica::member::{Input, Packet};

/// Strangers, the accepted connections of a peer, and the opened ones.
const MAX_CONNECTIONS: usize = 64 + 8 + 2;
const MAX_STEPS: usize = 200;
const TICK: Duration = Duration::from_millis(100);
/// Enough for the greetings of a corrupted connection to time out, and for a new one.
const RECOVERY_TICKS: u32 = 50;

/// An input.
#[derive(Arbitrary, Debug)]
pub struct Run(Vec<(bool, Step)>);

/// Something that happens to one of the two nodes. The first number selects a connection.
#[derive(Arbitrary, Debug)]
enum Step {
    Send,
    /// Time passes, and all bytes arrive.
    Tick,
    Wait(u8),
    Deliver(u8, u8),
    Inject(u8, Vec<u8>),
    Reset(u8),
    Strangers(u8),
}

#[derive(Default)]
struct Pipe {
    is_opened: bool,
    other_end: Option<Connection>,
    bytes: Vec<u8>,
}

#[derive(Default)]
struct Sockets(BTreeMap<Connection, Pipe>);

impl Sink for Sockets {
    fn send(&mut self, _: Transmit<'_>, _: &mut Drops) -> bool {
        true
    }

    fn connect(&mut self, connection: Connection, _: SocketAddr, _: Option<u16>) {
        self.0.entry(connection).or_default().is_opened = true;
    }

    fn write(&mut self, connection: Connection, bytes: &[u8]) -> usize {
        self.0.get_mut(&connection).unwrap().bytes.extend(bytes);
        bytes.len()
    }

    fn close(&mut self, connection: Connection) {
        self.0.remove(&connection);
    }
}

struct Node {
    endpoint: Endpoint,
    sockets: Sockets,
    peer: NodeId,
    /// The numbers of the latest heartbeat that it has sent, and of the latest that it has
    /// received.
    sent: u64,
    received: u64,
}

fn address(id: NodeId) -> SocketAddr {
    ([192, 0, 2, id.0 as u8], 7400).into()
}

impl Node {
    fn new(id: NodeId, peer: NodeId) -> Node {
        let identity = Identity::new("fuzz", id, Membership::new(&[id, peer]).unwrap());
        let config = Config::new(id, Options::default()).unwrap();
        let mut settings = Settings::new(identity, &config, address(id), Instant::now());
        settings.peers = vec![(peer, address(peer).into())];
        settings.tcp = true;
        let random = Box::new(Random::new(id.0, Stream::Network));
        Node {
            endpoint: Endpoint::new(Duration::ZERO, &settings, random),
            sockets: Sockets::default(),
            peer,
            sent: 0,
            received: 0,
        }
    }

    fn pick(&self, number: u8) -> Option<Connection> {
        let all = &self.sockets.0;
        all.keys()
            .nth(usize::from(number) % all.len().max(1))
            .copied()
    }

    fn accept(&mut self, now: Duration, other_end: Option<Connection>) -> Connection {
        let id = self.endpoint.accepted(now, address(NodeId(9)));
        self.sockets.0.entry(id).or_default().other_end = other_end;
        id
    }

    fn send(&mut self, now: Duration) {
        self.sent += 1;
        let term = Term(1);
        let round = Round(self.sent);
        let lease = Duration::ZERO;
        let packet = Packet::Message(Message::Heartbeat(Heartbeat { term, round, lease }));
        self.endpoint.send(now, self.peer, packet);
    }

    fn receive(&mut self, now: Duration, id: Connection, mut bytes: &[u8]) {
        while let Some(event) = self.endpoint.receive_on(now, id, &mut bytes) {
            if let Event::Input(Input::Packet { packet, .. }) = event
                && let Packet::Message(Message::Heartbeat(heartbeat)) = packet
            {
                self.received = heartbeat.round.0;
            }
        }
        assert!(bytes.is_empty());
    }

    fn deliver(&mut self, now: Duration, id: Connection, most: usize, other: &mut Node) {
        let pipe = self.sockets.0.get_mut(&id).unwrap();
        if pipe.is_opened && pipe.other_end.is_none() {
            pipe.other_end = Some(other.accept(now, Some(id)));
        }
        let bytes = pipe.bytes.drain(..most.min(pipe.bytes.len()));
        if let Some(to) = pipe.other_end {
            other.receive(now, to, bytes.as_slice());
        }
    }

    fn flush(&mut self, now: Duration) {
        self.endpoint.flush(now, &mut self.sockets);
        assert!(self.sockets.0.len() <= MAX_CONNECTIONS);
        assert!(self.endpoint.deadline() > now);
    }

    fn deliver_all(&mut self, now: Duration, other: &mut Node) {
        self.flush(now);
        for id in self.sockets.0.keys().copied().collect::<Vec<_>>() {
            self.deliver(now, id, usize::MAX, other);
        }
    }
}

impl Run {
    /// Panics if an endpoint exceeds a limit, or if the two do not reach each other again.
    pub fn check(self) {
        let [mut a, mut b] = [(1, 2), (2, 1)].map(|ids| Node::new(NodeId(ids.0), NodeId(ids.1)));
        let mut now = Duration::ZERO;
        let ticks = |count| (0..count).flat_map(|_| [(true, Step::Send), (false, Step::Tick)]);
        let steps = ticks(5).chain(self.0.into_iter().take(MAX_STEPS));
        for (is_a, step) in steps.chain(ticks(RECOVERY_TICKS)) {
            let (own, other) = if is_a {
                (&mut a, &mut b)
            } else {
                (&mut b, &mut a)
            };
            match step {
                Step::Send => own.send(now),
                Step::Tick => {
                    now += TICK;
                    for _ in 0..2 {
                        own.deliver_all(now, other);
                        other.deliver_all(now, own);
                    }
                }
                Step::Wait(time) => now += TICK * u32::from(time) / 8,
                Step::Deliver(number, most) => {
                    if let Some(id) = own.pick(number) {
                        own.deliver(now, id, most.into(), other);
                    }
                }
                // A stream that is corrupted in the middle may look alive, so it is reset
                // afterwards.
                Step::Inject(number, bytes) => {
                    if let Some(id) = own.pick(number) {
                        own.receive(now, id, &bytes);
                        own.endpoint.closed(id);
                    }
                }
                Step::Reset(number) => own
                    .pick(number)
                    .into_iter()
                    .for_each(|id| own.endpoint.closed(id)),
                Step::Strangers(count) => (0..count).for_each(|_| _ = own.accept(now, None)),
            }
            own.flush(now);
        }
        assert_eq!(b.received, a.sent);
    }
}
