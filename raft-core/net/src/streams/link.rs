//! One connection.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use quinn_proto::{Connection, ConnectionHandle, Dir, Endpoint, Event, StreamEvent, Transmit};
use raft_core::NodeId;

use super::inbox::{Arrived, Inbox, Malformed};
use super::outbox::Outbox;
use crate::transport::{BootId, Challenge};

/// A connection that takes longer to begin is given up. The next attempt shows a newer challenge.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);

/// One run of a peer at one address. The connections to it end when any of this changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Remote {
    pub(crate) id: NodeId,
    pub(crate) run: BootId,
    pub(crate) address: SocketAddr,
    /// Counts how often the peer was heard again after a silence. The old connection would probe the network less and
    /// less often, and so find out late that the peer is back.
    pub(crate) contact: u32,
}

/// A connection, and what it carries: it sends if this node began it, and receives otherwise.
pub(super) struct Link {
    pub(super) remote: Remote,
    pub(super) handle: ConnectionHandle,
    pub(super) connection: Connection,
    pub(super) side: Side,
    pub(super) is_connected: bool,
    /// Whether anything has happened since the connection had nothing to send. To ask it costs more.
    pub(super) may_send: bool,
    /// The connection's next timer at that moment.
    timer: Option<Instant>,
    began: Instant,
    /// The challenge that the first packet shows.
    shows: Option<Challenge>,
}

pub(super) enum Side {
    Sends(Outbox),
    Receives { inbox: Inbox, is_readable: bool },
}

/// What the events of a connection mean for the endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    None,
    Connected,
    /// `forgotten`: the endpoint knows it already.
    Lost {
        forgotten: bool,
    },
}

impl Link {
    pub(super) fn new(
        remote: Remote,
        (handle, connection): (ConnectionHandle, Connection),
        side: Side,
        now: Instant,
    ) -> Link {
        Link {
            remote,
            handle,
            connection,
            side,
            is_connected: false,
            may_send: true,
            timer: None,
            began: now,
            shows: None,
        }
    }

    /// A connection that this node begins. Its first packet shows this challenge.
    pub(super) fn showing(self, challenge: Challenge) -> Link {
        Link {
            shows: Some(challenge),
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

    /// Takes the events of the connection.
    pub(super) fn settle(&mut self, endpoint: &mut Endpoint) -> Change {
        self.may_send = true;
        let (mut forgotten, mut lost, was_connected) = (false, false, self.is_connected);
        while let Some(event) = self.connection.poll_endpoint_events() {
            forgotten |= event.is_drained();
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
        match (lost || forgotten, was_connected || !self.is_connected) {
            (true, _) => Change::Lost { forgotten },
            (false, true) => Change::None,
            (false, false) => Change::Connected,
        }
    }

    /// The next thing that arrived as a whole.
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

    /// The next datagrams to send.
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

    /// The same, but nothing more leaves the outbox.
    pub(super) fn poll_transmit(
        &mut self,
        now: Instant,
        max_datagrams: usize,
        buffer: &mut Vec<u8>,
    ) -> Option<Transmit> {
        // Joined datagrams pass the kernel as one, which has at most 64 KiB with its headers.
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

    /// Whether the peer has not answered yet, and has another challenge by now. It ignores the old one, however often it comes.
    pub(super) fn is_outdated(&self, challenge: Challenge) -> bool {
        !self.is_connected
            && self.shows.is_some_and(|shown| shown != challenge)
            && self.connection.stats().udp_rx.datagrams == 0
    }

    pub(super) fn is_overdue(&self, now: Instant) -> bool {
        !self.is_connected && now >= self.began + HANDSHAKE_TIMEOUT
    }

    pub(super) fn deadline(&mut self) -> Option<Instant> {
        let handshake = (!self.is_connected).then_some(self.began + HANDSHAKE_TIMEOUT);
        let timer = match self.may_send {
            true => self.connection.poll_timeout(),
            false => self.timer,
        };
        timer.into_iter().chain(handshake).min()
    }
}
