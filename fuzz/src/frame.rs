//! Datagrams between two nodes. The input loses, replays, changes, truncates and forges frames.
//!
//! A node must accept only frames that the other one encrypted and authenticated, and none that is
//! older than the receiver's previous challenge. Without a key, the input also forges frames with a
//! correct checksum, to reach the code after the checksum test.

use core::time::Duration;

use arbitrary::Arbitrary;
use raft_core::{Config, Membership, Message, NodeId, Options, Term, wire};
use raft_driver_mio::Status;
use raft_driver_mio::raft_net::{
    Keyring, MAX_DATAGRAM, Opened, PeerAddress, PeerReport, Piece, Probe, TimingDigest, Transport,
};
use raft_driver_mio::raft_replica::files::{Identity, MAX_TERM};
use raft_driver_sim::{Random, Stream};
use rand_core::Rng;

use crate::message::Fields;

const CLUSTER: &str = "fuzz";
const NODES: [NodeId; 2] = [NodeId(1), NodeId(300)];
/// Further operations of an input are ignored.
const MAX_OPERATIONS: usize = 300;

/// A link with or without a key, and what happens on it.
#[derive(Debug, Arbitrary)]
pub struct Run<'a> {
    has_key: bool,
    seed: u64,
    operations: Vec<Operation<'a>>,
}

#[derive(Debug, Arbitrary)]
enum Operation<'a> {
    Send {
        end: bool,
        content: u8,
        fields: Fields,
    },
    /// An earlier frame arrives, counted from the latest.
    Arrive(u8),
    /// An earlier frame arrives with changed bits.
    Changed {
        age: u8,
        place: u16,
        bits: u8,
    },
    /// An earlier frame arrives with another length.
    Length {
        age: u8,
        length: u16,
    },
    Any {
        end: bool,
        bytes: &'a [u8],
    },
    /// A frame with these bytes between a correct header and a correct checksum, if there is no
    /// key.
    Forged {
        end: bool,
        inner: &'a [u8],
    },
    Decode(&'a [u8]),
    RenewChallenge {
        end: bool,
    },
    Restart {
        end: bool,
    },
}

/// The content of a frame.
#[derive(Clone, Debug, PartialEq)]
enum Content {
    Empty,
    Message(Message),
    StatusRequest,
    Status(PeerReport),
    Call(PeerAddress),
    Datagram(Vec<u8>),
    Handshake(Piece),
    Probe(Probe),
}

impl Content {
    fn new(content: u8, fields: Fields) -> Self {
        match content % 12 {
            0 => Content::Empty,
            1 => Content::StatusRequest,
            2 => Content::Status(status(fields.number, fields.kind)),
            3 => Content::Call(PeerAddress::Name {
                host: format!("host{}", fields.number),
                port: 7400,
            }),
            4 => Content::Datagram(vec![fields.kind; fields.number as usize % 129]),
            5 => {
                let handshake = vec![fields.kind; fields.number as usize % 4097].into();
                Content::Handshake(Piece::split(&handshake).last().expect("a piece"))
            }
            6 => Content::Probe(Probe {
                is_long: fields.kind & 1 != 0,
                is_answer: fields.kind & 2 != 0,
            }),
            _ => Content::Message(fields.message()),
        }
    }
}

fn status(number: u64, flags: u8) -> PeerReport {
    let flag = |bit: u8| flags & 1 << bit != 0;
    let mut status = Status::default();
    status.term = Term(number);
    status.leader = flag(0).then_some(NodeId(number));
    status.active = flag(1);
    // Only an active node has a lease.
    status.lease_remaining_seconds = if flag(1) { number as f64 } else { 0.0 };
    status.paused = flag(2);
    status.fit = flag(3);
    status.witness = flag(4);
    status.uptime_seconds = number as f64;
    status.voters_reachable = flags.into();
    status.version = "10.100.10000-rc.1000".to_owned();
    (&status).into()
}

struct Frame {
    to: usize,
    bytes: Vec<u8>,
    content: Content,
    /// The receiver's epoch when the frame was sent.
    epoch: Epoch,
}

/// The restarts of a node, and the renewals of its challenge since the last one.
type Epoch = (u64, u64);

struct Link {
    has_key: bool,
    ends: [Transport; 2],
    epochs: [Epoch; 2],
    frames: Vec<Frame>,
    seeds: Random,
}

impl Run<'_> {
    /// Runs the input.
    ///
    /// # Panics
    ///
    /// If a check fails.
    pub fn check(self) {
        let mut link = Link::new(self.has_key, self.seed);
        for operation in self.operations.iter().take(MAX_OPERATIONS) {
            link.apply(operation);
        }
    }
}

impl Link {
    fn new(has_key: bool, seed: u64) -> Link {
        let mut seeds = random(seed);
        Link {
            has_key,
            ends: [0, 1].map(|end| transport(end, has_key, seeds.next_u64())),
            epochs: [(0, 0); 2],
            frames: Vec::new(),
            seeds,
        }
    }

    fn apply(&mut self, operation: &Operation<'_>) {
        match *operation {
            Operation::Send {
                end,
                content,
                fields,
            } => self.send(usize::from(end), Content::new(content, fields)),
            Operation::Arrive(age) => self.arrive(age),
            Operation::Changed { age, place, bits } => {
                if let Some((to, mut bytes)) = self.recorded(age) {
                    let place = usize::from(place) % bytes.len();
                    bytes[place] ^= bits;
                    self.corrupt(to, &bytes, bits != 0);
                }
            }
            Operation::Length { age, length } => {
                if let Some((to, mut bytes)) = self.recorded(age) {
                    let was = bytes.len();
                    bytes.resize(usize::from(length) % (2 * MAX_DATAGRAM), 0);
                    self.corrupt(to, &bytes, bytes.len() != was);
                }
            }
            Operation::Any { end, bytes } => self.open_anything(usize::from(end), bytes),
            Operation::Forged { end, inner } => {
                if !self.has_key {
                    let forged = forge(usize::from(end), inner);
                    self.open_anything(usize::from(end), &forged);
                    self.open_anything(usize::from(end), &[b"\xc0more", &forged[..]].concat());
                    self.forge_addresses(usize::from(end), inner);
                }
            }
            Operation::Decode(bytes) => decode(bytes),
            Operation::RenewChallenge { end } => {
                self.ends[usize::from(end)].renew_challenge();
                self.epochs[usize::from(end)].1 += 1;
            }
            Operation::Restart { end } => {
                let seed = self.seeds.next_u64();
                self.ends[usize::from(end)] = transport(usize::from(end), self.has_key, seed);
                self.epochs[usize::from(end)] = (self.epochs[usize::from(end)].0 + 1, 0);
            }
        }
    }

    fn send(&mut self, end: usize, content: Content) {
        let to = 1 - end;
        let from = &mut self.ends[end];
        let bytes = match &content {
            Content::Empty => from.seal(NODES[to], None),
            Content::Message(message) => from.seal(NODES[to], Some(message)),
            Content::StatusRequest => from.seal_question(NODES[to]),
            Content::Status(status) => from.seal_report(NODES[to], status.clone()),
            Content::Call(address) => from.seal_call(NODES[to], address),
            Content::Datagram(bytes) => from.seal_datagram(NODES[to], bytes.clone().into()),
            Content::Handshake(piece) => from.seal_hello(NODES[to], piece.clone()),
            Content::Probe(probe) => from.seal_probe(NODES[to], *probe),
        }
        .to_vec();
        assert!(!bytes.is_empty() && bytes.len() <= MAX_DATAGRAM);
        self.transmit(to, bytes, content);
    }

    /// A correct call and a correct referral, with any bytes as their address.
    fn forge_addresses(&mut self, to: usize, address: &[u8]) {
        let empty = self.ends[1 - to].seal(NODES[to], None);
        // Between the header and the checksum.
        let body = &empty[9..empty.len() - 4];
        let kinds: [&[u8]; 2] = [&[0x82, 1], &[0x86, 7, 0, 0, 0, 0, 0, 0, 0]];
        for frame in kinds.map(|kind| forge(to, &[body, kind, address].concat())) {
            self.open_anything(to, &frame);
            self.open_anything(to, &[b"\xc0call", &frame[..]].concat());
        }
    }

    fn transmit(&mut self, to: usize, bytes: Vec<u8>, content: Content) {
        let epoch = self.epochs[to];
        self.frames.push(Frame {
            to,
            bytes,
            content,
            epoch,
        });
    }

    fn place(&self, age: u8) -> Option<usize> {
        let count = self.frames.len();
        (count > 0).then(|| count - 1 - usize::from(age) % count)
    }

    fn recorded(&self, age: u8) -> Option<(usize, Vec<u8>)> {
        let frame = &self.frames[self.place(age)?];
        Some((frame.to, frame.bytes.clone()))
    }

    fn arrive(&mut self, age: u8) {
        let Some(place) = self.place(age) else {
            return;
        };
        let Frame {
            to,
            ref bytes,
            ref content,
            epoch,
        } = self.frames[place];
        let call = self.ends[to].open_call(bytes);
        if let Content::Call(address) = content {
            return assert_eq!(call, Some(Ok((NODES[1 - to], address.clone()))));
        }
        assert_eq!(call, None);
        let (sender, opened) = match self.ends[to].open(bytes) {
            Opened::Message { from, message } => (from, Content::Message(message)),
            Opened::Datagram { from, bytes } => (from, Content::Datagram(bytes.into())),
            Opened::Hello { from, piece } => (from, Content::Handshake(piece)),
            Opened::Probe { from, probe } => (from, Content::Probe(probe)),
            Opened::Empty { from } => (from, Content::Empty),
            Opened::Question { from } => (from, Content::StatusRequest),
            Opened::Report { from, report } => (from, Content::Status(report)),
            Opened::Stale { from, answer } => {
                assert_eq!(from, NODES[1 - to]);
                check_response(answer, bytes);
                let answer = answer.to_vec();
                return self.transmit(1 - to, answer, Content::Empty);
            }
            Opened::Dropped(reason) => {
                let refused =
                    matches!(content, Content::Message(message) if message.term() >= MAX_TERM);
                let restarted = self.epochs[1 - to].0 > 0;
                return assert!(
                    refused || restarted,
                    "a correct frame is dropped: {reason:?}"
                );
            }
        };
        // The receiver's current and previous challenges are valid.
        let now = self.epochs[to];
        assert!(
            now.0 == epoch.0 && now.1 <= epoch.1 + 1,
            "a replayed frame is opened"
        );
        assert_eq!((sender, &opened), (NODES[1 - to], content));
    }

    fn corrupt(&mut self, to: usize, bytes: &[u8], changed: bool) {
        if let Some(call) = self.ends[to].open_call(bytes) {
            return assert!(!changed || call.is_err(), "a changed call is opened");
        }
        let opened = self.ends[to].open(bytes);
        // The checksum of four bytes detects each single changed byte.
        let dropped = matches!(opened, Opened::Dropped(_));
        assert!(!changed || dropped, "a changed frame is opened: {opened:?}");
    }

    fn open_anything(&mut self, end: usize, bytes: &[u8]) {
        if let Some(Ok((from, address))) = self.ends[end].open_call(bytes) {
            assert!(!self.has_key, "a forged call is opened");
            assert_eq!(address.to_string().parse(), Ok(address));
            return check_response(self.ends[end].seal(from, None), bytes);
        }
        match self.ends[end].open(bytes) {
            Opened::Dropped(_) => return,
            Opened::Stale { answer, .. } => return check_response(answer, bytes),
            Opened::Message { message, .. } => assert!(message.term() < MAX_TERM),
            Opened::Question { from } => {
                check_response(
                    self.ends[end].seal_report(from, status(u64::MAX, u8::MAX)),
                    bytes,
                );
            }
            _ => {}
        }
        assert!(!self.has_key, "a forged frame is opened");
    }
}

/// The sender's address may be forged, so a response that is longer than its request would allow
/// amplification attacks.
fn check_response(response: &[u8], request: &[u8]) {
    assert!(
        response.len() <= request.len(),
        "a response longer than its request"
    );
}

/// A message that can be decoded must survive encoding.
fn decode(bytes: &[u8]) {
    if let Ok(message) = wire::decode(bytes) {
        let mut buffer = [0; wire::MAX_LEN];
        assert_eq!(
            wire::decode(wire::encode(&message, &mut buffer)),
            Ok(message)
        );
    }
}

fn random(seed: u64) -> Random {
    Random::new(seed, Stream::Script)
}

/// Makes a frame to `to` without a key. `raft-core/net/tests/frame/format.rs` describes the bytes.
fn forge(to: usize, inner: &[u8]) -> Vec<u8> {
    let mut frame = vec![0x20, 0];
    frame.extend_from_slice(&crc32fast::hash(CLUSTER.as_bytes()).to_le_bytes());
    for node in [NODES[1 - to], NODES[to]] {
        let mut rest = node.0;
        while rest >= 0x80 {
            frame.push(rest as u8 | 0x80);
            rest >>= 7;
        }
        frame.push(rest as u8);
    }
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&(CLUSTER.len() as u64).to_le_bytes());
    hasher.update(CLUSTER.as_bytes());
    hasher.update(&frame);
    hasher.update(inner);
    frame.extend_from_slice(inner);
    frame.extend_from_slice(&hasher.finalize().to_le_bytes());
    frame
}

fn transport(end: usize, has_key: bool, seed: u64) -> Transport {
    let config = Config::new(NODES[end], Options::default()).expect("valid options");
    let members = Membership::new(&NODES).expect("two voters");
    let identity = Identity::new(CLUSTER, NODES[end], members);
    let timing = TimingDigest::new(&config, Duration::ZERO);
    let mut random = random(seed);
    Transport::new(&identity, timing, has_key.then(keys), move |buffer| {
        random.fill_bytes(buffer);
    })
}

fn keys() -> Keyring {
    Keyring::parse(&format!("1:{}", "5a".repeat(32))).expect("a key")
}
