//! Streams over real sockets. This measures a bulk transfer, and heartbeats beside it:
//! `cargo test --release -p raft-driver-mio --lib -- --ignored --nocapture speed`

use std::net::UdpSocket;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use mio::{Events, Poll, Token, Waker};
use raft_core::message::{Heartbeat, HeartbeatResponse, Round};
use raft_core::{Config, LogIndex, Membership, Message, NodeId, Options, Term};
use raft_net::{Event, Settings};
use raft_replica::files::Identity;
use raft_replica::member::{Channel, Input, LinkEvent, LinkOrder, Packet};
use socket2::SockRef;

use super::Network;
use crate::clock::now;

const A: NodeId = NodeId(1);
const B: NodeId = NodeId(2);
/// A timeout that only a hung test reaches.
const TEST_TIMEOUT: Duration = Duration::from_secs(120);
const BYTES: usize = 1 << 30;
const HEARTBEAT: Duration = Duration::from_millis(5);

/// One node of two.
struct Node {
    network: Network,
    received: Vec<Packet>,
    credit: usize,
    poll: Poll,
}

impl Node {
    fn turn(&mut self) {
        while let Some(event) = self.network.receive(true) {
            if let Event::Input(Input::Packet { packet, .. }) = event {
                self.received.push(packet);
            }
        }
        self.network.flush(self.poll.registry());
        while let Some(event) = self.network.endpoint.next_event() {
            if let Event::Input(Input::Link { event, .. }) = event
                && let LinkEvent::Room(_, credit) = event
            {
                self.credit = credit;
            }
        }
    }

    fn request_credit(&mut self) {
        let order = LinkOrder::Connect(B, Channel::Bulk);
        self.network.endpoint.obey(now(), order);
    }
}

fn connected() -> [Node; 2] {
    let [one, two] = [(); 2].map(|()| UdpSocket::bind("127.0.0.1:0").unwrap());
    let [a, b] = [&one, &two].map(|socket| socket.local_addr().unwrap());
    let mut nodes = [(A, one, (B, b.into())), (B, two, (A, a.into()))].map(|(id, socket, peer)| {
        let identity = Identity::new("test", id, Membership::new(&[A, B]).unwrap());
        let config = Config::new(id, Options::default()).unwrap();
        let listen = socket.local_addr().unwrap();
        let mut settings = Settings::new(identity, &config, listen, Instant::now());
        // Long enough that a pause on a busy machine is not mistaken for a network outage.
        settings.election_timeout = TEST_TIMEOUT;
        settings.peers = vec![peer];
        socket.set_nonblocking(true).unwrap();
        SockRef::from(&socket)
            .set_recv_buffer_size(1 << 19)
            .unwrap();
        let poll = Poll::new().unwrap();
        let waker = Arc::new(Waker::new(poll.registry(), Token(1)).unwrap());
        Node {
            network: Network::new(settings, false, (socket, None), poll.registry(), waker).unwrap(),
            received: Vec::new(),
            credit: 0,
            poll,
        }
    });
    nodes[0].request_credit();
    run_until(&mut nodes, |[a, _]| a.credit > 0);
    nodes
}

fn run_until(nodes: &mut [Node; 2], condition: impl Fn(&[Node; 2]) -> bool) {
    let deadline = now() + TEST_TIMEOUT;
    while !condition(nodes) {
        assert!(now() < deadline);
        for node in nodes.iter_mut() {
            // Instead of epoll.
            node.network.socket.is_readable = true;
            node.turn();
        }
    }
}

/// Runs with and without segmentation offload.
#[test]
fn frames_arrive_whole_and_in_order() {
    for joins in [true, false] {
        let mut nodes = connected();
        for node in nodes.iter_mut().filter(|_| !joins) {
            node.network.socket.offload = None;
        }
        let frames = [0, 1, 1000, 3_000_000, 5].map(|size| Bytes::from(vec![size as u8; size]));
        for mut frame in frames.clone() {
            let parts = vec![frame.split_to(frame.len() / 3), frame];
            nodes[0].network.send(B, Packet::Frame(parts));
        }
        run_until(&mut nodes, |[_, b]| b.received.len() == frames.len());
        assert!(nodes[1].received == frames.map(|frame| Packet::Frame(vec![frame])));
    }
}

#[test]
#[ignore = "it measures"]
fn speed_of_a_bulk_transfer_and_of_heartbeats_beside_it() {
    let [mut leader, mut follower] = connected();
    let done = AtomicBool::new(false);
    let began = Instant::now();
    let processor = processor_seconds();
    let (sent, mut delays) = thread::scope(|scope| {
        scope.spawn(|| follow(&mut follower, &done));
        lead(&mut leader, &done)
    });
    let gigabytes = BYTES as f64 / 1e9;
    println!(
        "{:.0} MB/s, {:.1} processor seconds per GB for both nodes",
        gigabytes * 1000.0 / began.elapsed().as_secs_f64(),
        (processor_seconds() - processor) / gigabytes,
    );
    delays.sort_unstable();
    let at = |percent: usize| delays[(delays.len() - 1) * percent / 100];
    println!(
        "{} of {sent} heartbeats were acknowledged, after {:?} (median), {:?} (99 %), {:?} (longest)",
        delays.len(),
        at(50),
        at(99),
        at(100)
    );
    for node in [leader, follower] {
        println!(
            "dropped at {}: {:?}",
            node.network.listen,
            node.network.endpoint.drops().counts()
        );
    }
}

/// Sends the bulk data along with heartbeats. Returns the number of heartbeats, and the round-trip
/// time of each response.
fn lead(node: &mut Node, done: &AtomicBool) -> (usize, Vec<Duration>) {
    let piece = Bytes::from(vec![7; 1 << 18]);
    let mut left = BYTES;
    let mut sent = Vec::<Instant>::new();
    let mut delays = Vec::new();
    node.network.send(B, Packet::BulkBegan(Bytes::new()));
    while !done.load(Ordering::Relaxed) {
        if sent.last().is_none_or(|at| at.elapsed() >= HEARTBEAT) {
            sent.push(Instant::now());
            let heartbeat = Message::Heartbeat(Heartbeat {
                term: Term(1),
                round: Round(sent.len() as u64),
                lease: Duration::ZERO,
            });
            node.network.send(B, Packet::Message(heartbeat));
        }
        while left > 0 && node.credit > 0 {
            node.network.send(B, Packet::Bulk(piece.clone()));
            node.credit = node.credit.saturating_sub(piece.len());
            left -= piece.len();
            if left == 0 {
                node.network.send(B, Packet::BulkEnded { complete: true });
            } else if node.credit == 0 {
                node.request_credit();
            }
        }
        node.turn();
        for event in node.received.drain(..) {
            if let Packet::Message(message) = event
                && let Message::HeartbeatResponse(response) = message
            {
                delays.push(sent[response.round.0 as usize - 1].elapsed());
            }
        }
        wait(node, sent.last().map(|at| *at + HEARTBEAT));
    }
    (sent.len(), delays)
}

/// Receives the bulk data, and responds to heartbeats.
fn follow(node: &mut Node, done: &AtomicBool) {
    let mut received = 0;
    while !done.load(Ordering::Relaxed) {
        wait(node, None);
        node.turn();
        for event in node.received.drain(..) {
            match event {
                Packet::Message(message) => {
                    let Message::Heartbeat(heartbeat) = message else {
                        continue;
                    };
                    let response = Message::HeartbeatResponse(HeartbeatResponse {
                        term: heartbeat.term,
                        success: true,
                        round: heartbeat.round,
                        can_campaign: true,
                        commit: LogIndex(0),
                    });
                    node.network.send(A, Packet::Message(response));
                }
                Packet::Bulk(bytes) => received += bytes.len(),
                Packet::BulkEnded { .. } => done.store(true, Ordering::Relaxed),
                _ => {}
            }
        }
    }
    assert_eq!(received, BYTES);
}

/// Waits as the loop of a node does.
fn wait(node: &mut Node, until: Option<Instant>) {
    let mut timeout = if node.network.has_more(true) {
        Duration::ZERO
    } else {
        node.network.endpoint.deadline().saturating_sub(now())
    };
    if let Some(until) = until {
        timeout = timeout.min(until.saturating_duration_since(Instant::now()));
    }
    let mut events = Events::with_capacity(8);
    node.poll.poll(&mut events, Some(timeout)).expect("epoll");
    if !events.is_empty() {
        node.network.socket.is_readable = true;
    }
}

#[cfg(windows)]
fn processor_seconds() -> f64 {
    f64::NAN
}

#[cfg(unix)]
fn processor_seconds() -> f64 {
    use rustix::time::{ClockId, clock_gettime};

    let time = clock_gettime(ClockId::ProcessCPUTime);
    time.tv_sec as f64 + time.tv_nsec as f64 / 1e9
}
