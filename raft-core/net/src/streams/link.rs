//! One QUIC connection to or from a peer.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use quinn_proto::{
    Connection, ConnectionEvent, ConnectionHandle, Dir, Endpoint, Event, StreamEvent, Transmit,
};
use raft_core::NodeId;

use super::config::{KEEP_ALIVE, idle_timeout};
use super::inbox::{Arrived, Inbox, Malformed};
use super::outbox::Outbox;
use crate::transport::{BootId, Challenge};

/// A connection attempt is abandoned after this time, so that the next attempt can present a newer
/// challenge. On distant links, it gets this many election timeouts, which outlast any round trip
/// with which a leader stays in office.
const MIN_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);
const HANDSHAKE_TIMEOUTS: u32 = 2;

/// One process of a peer at one address. Its connections are closed when any of these fields
/// changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Remote {
    pub(crate) id: NodeId,
    pub(crate) run: BootId,
    pub(crate) address: SocketAddr,
    /// Incremented whenever the peer is heard after a silence. The old connection has backed off
    /// its retransmissions by then, and would be slow to notice that the peer is back.
    pub(crate) contact: u32,
}

/// A connection and its buffers. Data flows in one direction, from the node that opened the
/// connection.
pub(super) struct Link {
    pub(super) remote: Remote,
    pub(super) handle: ConnectionHandle,
    pub(super) connection: Connection,
    pub(super) side: Side,
    pub(super) is_connected: bool,
    /// Whether anything has happened since the connection last had nothing to send. This avoids
    /// polling idle connections, which is costly.
    pub(super) may_send: bool,
    /// The connection's next timeout, cached while `may_send` is false.
    timer: Option<Instant>,
    handshake_deadline: Instant,
    heard_at: Instant,
    /// An outgoing connection is closed after this much silence. QUIC extends its idle timeout with
    /// the round trip, so after a queue of many seconds it would keep waiting on a path that works
    /// again.
    max_silence: Duration,
    /// The shorter limit, until the receiver has confirmed the handshake. It may have abandoned its
    /// half, and then ignores the retransmissions of the handshake without a reset.
    unconfirmed_silence: Option<Duration>,
    /// For an outgoing connection, the challenge that its Initial packet presents.
    presented_challenge: Option<Challenge>,
}

pub(super) enum Side {
    Sends(Outbox),
    Receives { inbox: Inbox, is_readable: bool },
}

/// How a connection's state changed while its events were processed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    None,
    Connected,
    /// `is_drained` is true if the QUIC endpoint has already dropped the connection.
    Lost {
        is_drained: bool,
    },
}

impl Link {
    pub(super) fn new(
        remote: Remote,
        (handle, connection): (ConnectionHandle, Connection),
        side: Side,
        now: Instant,
        election_timeout: Duration,
    ) -> Link {
        let handshake_timeout = MIN_HANDSHAKE_TIMEOUT.max(HANDSHAKE_TIMEOUTS * election_timeout);
        Link {
            remote,
            handle,
            connection,
            unconfirmed_silence: matches!(side, Side::Sends(_)).then_some(handshake_timeout),
            side,
            is_connected: false,
            may_send: true,
            timer: None,
            handshake_deadline: now + handshake_timeout,
            heard_at: now,
            max_silence: KEEP_ALIVE + idle_timeout(election_timeout),
            presented_challenge: None,
        }
    }

    /// Records the challenge that the Initial packet of this outgoing connection presents.
    pub(super) fn presenting(self, challenge: Challenge) -> Link {
        Link {
            presented_challenge: Some(challenge),
            ..self
        }
    }

    pub(super) fn sends_to(&self, peer: NodeId) -> bool {
        self.remote.id == peer && matches!(self.side, Side::Sends(_))
    }

    pub(super) fn receives_from(&self, peer: NodeId) -> bool {
        self.remote.id == peer && matches!(self.side, Side::Receives { .. })
    }

    pub(super) fn is_readable(&self) -> bool {
        matches!(
            self.side,
            Side::Receives {
                is_readable: true,
                ..
            }
        )
    }

    pub(super) fn receive(&mut self, now: Instant, datagram: ConnectionEvent) {
        self.heard_at = now;
        self.connection.handle_event(datagram);
        self.unconfirmed_silence
            .take_if(|_| self.connection.stats().frame_rx.handshake_done > 0);
    }

    /// Processes the connection's pending events.
    pub(super) fn process_events(&mut self, endpoint: &mut Endpoint) -> Change {
        self.may_send = true;
        let mut is_drained = false;
        let mut lost = false;
        let was_connected = self.is_connected;
        while let Some(event) = self.connection.poll_endpoint_events() {
            is_drained |= event.is_drained();
            if let Some(event) = endpoint.handle_event(self.handle, event) {
                self.connection.handle_event(event);
            }
        }
        while let Some(event) = self.connection.poll() {
            match (event, &mut self.side) {
                (Event::Connected, _) => self.is_connected = true,
                (Event::ConnectionLost { .. }, _) => lost = true,
                (
                    Event::Stream(StreamEvent::Opened { .. } | StreamEvent::Readable { .. }),
                    Side::Receives { is_readable, .. },
                ) => *is_readable = true,
                _ => {}
            }
        }
        match (lost || is_drained, was_connected || !self.is_connected) {
            (true, _) => Change::Lost { is_drained },
            (false, true) => Change::None,
            (false, false) => Change::Connected,
        }
    }

    /// Returns the next arrival on this connection.
    pub(super) fn next(&mut self) -> Result<Option<Arrived>, Malformed> {
        let Side::Receives { inbox, is_readable } = &mut self.side else {
            return Ok(None);
        };
        while let Some(stream) = self.connection.streams().accept(Dir::Uni) {
            inbox.open(stream);
        }
        self.may_send = true;
        let next = inbox.next(&mut self.connection)?;
        *is_readable = next.is_some();
        Ok(next)
    }

    /// Moves queued data into the connection, and returns the next datagrams to send.
    pub(super) fn transmit(
        &mut self,
        now: Instant,
        max_datagrams: usize,
        buffer: &mut Vec<u8>,
    ) -> Option<Transmit> {
        if !self.may_send {
            return None;
        }
        if let Side::Sends(outbox) = &mut self.side
            && self.is_connected
        {
            outbox.fill(&mut self.connection);
        }
        self.poll_transmit(now, max_datagrams, buffer)
    }

    /// Returns the next datagrams to send, without taking more data from the outbox.
    pub(super) fn poll_transmit(
        &mut self,
        now: Instant,
        max_datagrams: usize,
        buffer: &mut Vec<u8>,
    ) -> Option<Transmit> {
        // With segmentation offload, the kernel handles the batch as one datagram, which is limited
        // to 64 KiB including headers.
        let fitting = usize::from(65_000 / self.connection.current_mtu());
        let transmit = self
            .connection
            .poll_transmit(now, max_datagrams.min(fitting), buffer);
        self.may_send = transmit.is_some();
        if !self.may_send {
            self.timer = self.connection.poll_timeout();
        }
        Some(Transmit {
            destination: self.remote.address,
            ..transmit?
        })
    }

    /// Whether this connection attempt has had no response and presents an outdated challenge. The
    /// peer would ignore every retransmission.
    pub(super) fn is_outdated(&self, challenge: Challenge) -> bool {
        !self.is_connected
            && self
                .presented_challenge
                .is_some_and(|shown| shown != challenge)
            && self.connection.stats().udp_rx.datagrams == 0
    }

    /// When this connection is abandoned, unless it makes progress.
    fn expiry(&self) -> Option<Instant> {
        match (self.is_connected, &self.side) {
            (false, _) => Some(self.handshake_deadline),
            (true, Side::Sends(_)) => {
                Some(self.heard_at + self.unconfirmed_silence.unwrap_or(self.max_silence))
            }
            (true, Side::Receives { .. }) => None,
        }
    }

    pub(super) fn is_overdue(&self, now: Instant) -> bool {
        self.expiry().is_some_and(|at| at <= now)
    }

    pub(super) fn deadline(&mut self) -> Option<Instant> {
        let timer = if self.may_send {
            self.connection.poll_timeout()
        } else {
            self.timer
        };
        timer.into_iter().chain(self.expiry()).min()
    }
}
