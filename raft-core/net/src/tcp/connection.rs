//! One TCP connection: its greetings, its signs of life and its deadlines.
//!
//! Three greetings begin a connection. The opener sends a nonce, the acceptor echoes it and sends
//! its own, and the opener echoes that. The nonces are separate from the challenges of frames,
//! which must reach only a peer's configured address.
//!
//! A sign of life is an empty record. The acceptor sends one only in response to bytes, so it shows
//! that both directions work.
//!
//! Any other record before the third greeting closes the connection, and is counted like a dropped
//! datagram.

use std::net::SocketAddr;
use std::time::Duration;

use raft_core::NodeId;

use super::records::{MAX_RECORD, Queue, Reader};
use crate::io::{Connection, Sink};
use crate::transport::{Challenge, DropReason, MAX_DATAGRAM, Transport};

/// After how many election timeouts without a byte each end closes. The opener sends a sign of life
/// in each.
const OPENER_TIMEOUTS: u32 = 3;
const ACCEPTOR_TIMEOUTS: u32 = 4;
/// The greetings must end within this many election timeouts, or within the minimum, which lets the
/// kernel repeat a lost SYN.
const GREETING_TIMEOUTS: u32 = 4;
const MIN_GREETING_TIME: Duration = Duration::from_secs(2);

/// A node opens one connection of each kind to a peer, so that heartbeats never wait behind
/// entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lane {
    Frames,
    Streams,
}

impl Lane {
    pub(super) const ALL: [Lane; 2] = [Lane::Frames, Lane::Streams];

    /// How many bytes may wait for the socket.
    pub(super) const fn limit(self) -> usize {
        match self {
            Lane::Frames => 32 << 10,
            Lane::Streams => 1 << 20,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// An accepted connection awaits its first greeting.
    Anonymous,
    /// This end awaits the echo of its nonce from this node.
    Greeting(NodeId, Challenge),
    Fresh(NodeId),
}

#[derive(Debug)]
pub(super) struct End {
    pub(super) id: Connection,
    pub(super) address: SocketAddr,
    /// `None` if the connection was accepted.
    pub(super) lane: Option<Lane>,
    pub(super) phase: Phase,
    /// Whether the socket has taken a byte, which shows that the connection is established.
    pub(super) has_written: bool,
    /// Whether a successor is being opened. This one is used until that is fresh, and then expires,
    /// because it sends no signs of life.
    pub(super) is_retired: bool,
    pub(super) began: Duration,
    pub(super) heard: Duration,
    next_sign: Duration,
    pub(super) reader: Reader,
    pub(super) queue: Queue,
}

impl End {
    pub(super) fn accepted(id: Connection, now: Duration, address: SocketAddr) -> End {
        End {
            id,
            address,
            lane: None,
            phase: Phase::Anonymous,
            has_written: false,
            is_retired: false,
            began: now,
            heard: now,
            next_sign: now,
            reader: Reader::default(),
            queue: Queue::default(),
        }
    }

    pub(super) fn peer(&self) -> Option<NodeId> {
        match self.phase {
            Phase::Anonymous => None,
            Phase::Greeting(id, _) | Phase::Fresh(id) => Some(id),
        }
    }

    pub(super) fn is_fresh(&self) -> bool {
        matches!(self.phase, Phase::Fresh(_))
    }

    pub(super) fn max_record(&self) -> usize {
        if self.is_fresh() {
            MAX_RECORD
        } else {
            MAX_DATAGRAM
        }
    }

    pub(super) fn limit(&self) -> usize {
        self.lane.unwrap_or(Lane::Frames).limit()
    }

    /// Queues a record, and returns whether it fits.
    pub(super) fn push(&mut self, now: Duration, record: &[u8]) -> bool {
        self.queue.push(now, record, self.limit())
    }

    /// Sends a greeting with a new nonce.
    pub(super) fn greet(
        &mut self,
        now: Duration,
        to: NodeId,
        echo: Challenge,
        transport: &mut Transport,
    ) {
        let nonce = transport.draw_nonce();
        self.phase = Phase::Greeting(to, nonce);
        self.push(now, transport.seal_greeting(to, nonce, echo));
    }

    /// Handles a record before the connection is fresh.
    pub(super) fn greeted(
        &mut self,
        now: Duration,
        record: &[u8],
        transport: &mut Transport,
    ) -> Result<(), DropReason> {
        let (from, nonce, echo) = transport.open_greeting(record)?;
        match self.phase {
            Phase::Anonymous => self.greet(now, from, nonce, transport),
            Phase::Greeting(peer, own) if (from, echo) == (peer, own) => {
                self.phase = Phase::Fresh(peer);
                if self.lane.is_some() {
                    self.push(now, transport.seal_greeting(peer, own, nonce));
                }
            }
            Phase::Greeting(..) | Phase::Fresh(_) => return Err(DropReason::Unauthentic),
        }
        Ok(())
    }

    /// Notes that bytes have arrived.
    pub(super) fn hear(&mut self, now: Duration, timeout: Duration) {
        self.heard = now;
        if self.lane.is_none() {
            self.send_sign(now, now + timeout / 2);
        }
    }

    /// Sends a sign of life if one is due, and no other before `next`.
    pub(super) fn send_sign(&mut self, now: Duration, next: Duration) {
        if self.is_fresh() && !self.is_retired && self.next_sign <= now {
            self.next_sign = next;
            if self.queue.len() == 0 {
                self.queue.shrink();
                self.push(now, &[]);
            }
        }
    }

    /// When the connection is closed. Bytes postpone that only if it `is_trusted`.
    pub(super) fn expires(&self, is_trusted: bool, timeout: Duration) -> Duration {
        match (is_trusted, self.lane) {
            (false, _) => self.began + MIN_GREETING_TIME.max(timeout * GREETING_TIMEOUTS),
            (true, Some(_)) => self.heard + timeout * OPENER_TIMEOUTS,
            (true, None) => self.heard + timeout * ACCEPTOR_TIMEOUTS,
        }
    }

    pub(super) fn write(&mut self, sink: &mut dyn Sink) {
        self.queue.write(|bytes| {
            let taken = sink.write(self.id, bytes);
            self.has_written |= taken > 0;
            taken
        });
    }
}

#[cfg(test)]
mod tests {
    use raft_core::{Config, Membership, Options};
    use raft_replica::files::Identity;

    use super::*;
    use crate::TimingDigest;

    /// A node whose random bytes count up.
    fn transport(id: u64) -> Transport {
        let members = Membership::new(&[NodeId(1), NodeId(2)]).unwrap();
        let config = Config::new(NodeId(id), Options::default()).unwrap();
        let timing = TimingDigest::new(&config, Duration::ZERO);
        let mut next = 100 * id as u8;
        let identity = Identity::new("test", NodeId(id), members);
        Transport::new(&identity, timing, None, move |bytes| {
            for byte in bytes {
                next += 1;
                *byte = next;
            }
        })
    }

    /// The three greetings and a sign of life, as 0.1.4 writes them to its sockets.
    #[test]
    fn golden_bytes() {
        let now = Duration::ZERO;
        let address = SocketAddr::from(([127, 0, 0, 1], 1));
        let end = || End::accepted(Connection(0), now, address);
        let mut ends = [(end(), transport(1)), (end(), transport(2))];
        let (opener, transport) = &mut ends[0];
        opener.lane = Some(Lane::Frames);
        opener.greet(now, NodeId(2), Challenge::default(), transport);
        let take = |end: &mut End| {
            let mut written = Vec::new();
            end.queue.write(|bytes| {
                written.extend(bytes);
                bytes.len()
            });
            written
        };
        let greetings = [0, 1, 0].map(|from| {
            let written = take(&mut ends[from].0);
            let (receiver, transport) = &mut ends[1 - from];
            receiver.greeted(now, &written[2..], transport).unwrap();
            written
                .iter()
                .map(|byte| format!("{byte:02x}"))
                .collect::<String>()
        });
        let expected = [
            "290020000c7e7fd80102656667684c991f56b9ddf6007172737475767778000000000000000087c9ea352c",
            "290020000c7e7fd80201c9cacbcc4c991f56b9ddf600d5d6d7d8d9dadbdc7172737475767778870688035a",
            "290020000c7e7fd80102656667684c991f56b9ddf6007172737475767778d5d6d7d8d9dadbdc87ba268343",
        ];
        assert_eq!(greetings, expected);
        assert!(ends.iter().all(|(end, _)| end.is_fresh()));
        ends[0].0.send_sign(now, now);
        assert_eq!(take(&mut ends[0].0), [0, 0]);
    }
}
