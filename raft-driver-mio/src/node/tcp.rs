//! The node's TCP listener and connections. The endpoint decides when they are opened and closed.

use std::io::{self, ErrorKind, Read, Write};
use std::net::SocketAddr;
use std::time::Duration;

use mio::event::Event as Readiness;
use mio::net::{TcpListener, TcpStream};
use mio::{Interest, Registry, Token};
use raft_net::{Connection, Endpoint, Event};
use rustix::io::Errno;
use socket2::{Domain, SockRef, Socket, Type};

use super::sources::{Outcome, Sources};
use crate::clock::now;
use crate::system::{CONNECTING, limit_segments, unless_closed};

/// The token of the listener. The connections use the following ones.
pub(crate) const LISTENER: Token = Token(1 << 16);
const READ_SIZE: usize = 1 << 16;
/// Each connection is read before this many more are accepted, so a flood cannot displace one whose
/// greeting has arrived.
const MAX_ACCEPTS_PER_TURN: usize = 16;
/// An attempt that the endpoint gives up sooner says nothing about its source address.
const UNREACHABLE_AFTER: Duration = Duration::from_secs(1);

pub(crate) struct Tcp {
    listener: TcpListener,
    sources: Sources,
    /// Whether the kernel may hold connections to accept.
    pub(super) is_acceptable: bool,
    registry: Registry,
    /// Indexed by token.
    streams: Vec<Option<Stream>>,
    /// The slot that was read last, so that connections take turns.
    turn: usize,
    buffer: Vec<u8>,
    /// The part of `buffer` that the endpoint has yet to process, and its connection.
    unread: Option<(Connection, usize, usize)>,
    /// The connections whose end the endpoint has yet to learn.
    failed: Vec<Connection>,
    pub(super) bytes_sent: u64,
    pub(super) bytes_received: u64,
}

struct Stream {
    id: Connection,
    socket: TcpStream,
    /// `None` once the connection is established, or has failed.
    attempt: Option<Attempt>,
    is_readable: bool,
    is_writable: bool,
}

#[derive(Clone, Copy)]
struct Attempt {
    from: Option<SocketAddr>,
    to: SocketAddr,
    began: Duration,
    /// A limit that is not set yet. macOS accepts it only on an established connection.
    max_segment: Option<u16>,
}

fn outcome_of(error: &io::Error) -> Outcome {
    match error.kind() {
        ErrorKind::ConnectionRefused | ErrorKind::ConnectionReset => Outcome::Refused,
        _ => Outcome::Unreachable,
    }
}

fn open(attempt: &mut Attempt) -> io::Result<TcpStream> {
    let Attempt { from, to, .. } = *attempt;
    let socket = Socket::new(Domain::for_address(to), Type::STREAM, None)?;
    socket.set_nonblocking(true)?;
    // Windows rejects this while the socket is connecting.
    socket.set_tcp_nodelay(true)?;
    from.map_or(Ok(()), |address| socket.bind(&address.into()))?;
    attempt
        .max_segment
        .take_if(|size| limit_segments(&socket, *size).is_ok());
    match socket.connect(&to.into()) {
        Err(error) if Errno::from_io_error(&error) != Some(CONNECTING) => Err(error),
        Ok(()) | Err(_) => Ok(TcpStream::from_std(socket.into())),
    }
}

impl Tcp {
    pub(super) fn new(
        mut listener: TcpListener,
        listen: SocketAddr,
        registry: &Registry,
    ) -> io::Result<Tcp> {
        registry.register(&mut listener, LISTENER, Interest::READABLE)?;
        Ok(Tcp {
            listener,
            sources: Sources::new(listen),
            is_acceptable: true,
            registry: registry.try_clone()?,
            streams: Vec::new(),
            turn: 0,
            buffer: vec![0; READ_SIZE],
            unread: None,
            failed: Vec::new(),
            bytes_sent: 0,
            bytes_received: 0,
        })
    }

    pub(super) fn ready(&mut self, event: &Readiness) {
        let Some(slot) = event.token().0.checked_sub(LISTENER.0 + 1) else {
            return self.is_acceptable = true;
        };
        if let Some(Some(stream)) = self.streams.get_mut(slot) {
            stream.is_readable |= event.is_readable() || event.is_read_closed() || event.is_error();
            stream.is_writable |= event.is_writable();
            if let Some(attempt) = stream.attempt {
                let outcome = match stream.socket.take_error() {
                    Ok(Some(error)) => outcome_of(&error),
                    _ if stream.socket.peer_addr().is_ok() => Outcome::Established,
                    _ => return,
                };
                stream.attempt = None;
                self.sources.learn(attempt.from, attempt.to, outcome);
                if let Some(size) = attempt.max_segment {
                    let _ = limit_segments(&SockRef::from(&stream.socket), size);
                }
            }
        }
    }

    /// Whether there is work that no readiness event will announce.
    pub(super) fn has_more(&self) -> bool {
        self.is_acceptable
            || self.unread.is_some()
            || !self.failed.is_empty()
            || self
                .streams
                .iter()
                .flatten()
                .any(|stream| stream.is_readable)
    }

    fn add(
        &mut self,
        id: Connection,
        mut socket: TcpStream,
        attempt: Option<Attempt>,
    ) -> io::Result<()> {
        let free = self.streams.iter().position(Option::is_none);
        let slot = free.unwrap_or(self.streams.len());
        let interest = Interest::READABLE | Interest::WRITABLE;
        self.registry
            .register(&mut socket, Token(LISTENER.0 + 1 + slot), interest)?;
        let stream = Some(Stream {
            id,
            socket,
            attempt,
            is_readable: attempt.is_none(),
            is_writable: attempt.is_none(),
        });
        match self.streams.get_mut(slot) {
            Some(place) => *place = stream,
            None => self.streams.push(stream),
        }
        Ok(())
    }

    /// Accepts connections, and reports those that have failed.
    pub(super) fn serve(&mut self, endpoint: &mut Endpoint) {
        for _ in 0..MAX_ACCEPTS_PER_TURN {
            if !self.is_acceptable {
                break;
            }
            match self.listener.accept() {
                Ok((socket, source)) => {
                    let id = endpoint.accepted(now(), source);
                    let added = unless_closed(socket.set_nodelay(true))
                        .and_then(|()| self.add(id, socket, None));
                    self.failed.extend(added.is_err().then_some(id));
                }
                Err(error)
                    if matches!(
                        error.kind(),
                        ErrorKind::ConnectionAborted | ErrorKind::ConnectionReset
                    ) => {}
                Err(error) => {
                    if error.kind() != ErrorKind::WouldBlock {
                        let drops = endpoint.drops_mut();
                        drops.warn(now(), "accept_failed", None, None, Some(&error));
                    }
                    self.is_acceptable = false;
                }
            }
        }
        self.failed.drain(..).for_each(|id| endpoint.closed(id));
    }

    /// Passes bytes to the endpoint, up to its next event. Returns their number and the event, or
    /// `None` if nothing is readable.
    pub(super) fn receive(&mut self, endpoint: &mut Endpoint) -> Option<(usize, Option<Event>)> {
        let (id, start, end) = self.unread.take().or_else(|| self.read())?;
        let mut bytes = self.buffer.get(start..end)?;
        let event = endpoint.receive_on(now(), id, &mut bytes);
        let next = end - bytes.len();
        self.unread = (next < end).then_some((id, next, end));
        Some((next - start, event))
    }

    fn read(&mut self) -> Option<(Connection, usize, usize)> {
        for _ in 0..self.streams.len() {
            self.turn = (self.turn + 1) % self.streams.len();
            let place = self.streams.get_mut(self.turn)?;
            let Some(stream) = place.as_mut().filter(|stream| stream.is_readable) else {
                continue;
            };
            match stream.socket.read(&mut self.buffer) {
                Ok(length @ 1..) => {
                    self.bytes_received += length as u64;
                    return Some((stream.id, 0, length));
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => stream.is_readable = false,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Ok(0) | Err(_) => self.failed.extend(place.take().map(|stream| stream.id)),
            }
        }
        None
    }

    pub(super) fn connect(&mut self, id: Connection, mut to: SocketAddr, max_segment: Option<u16>) {
        // The UDP socket of a dual-stack node needs mapped addresses, which not every system
        // accepts for TCP.
        to.set_ip(to.ip().to_canonical());
        let from = self.sources.choose(to);
        let began = now();
        let mut attempt = Attempt {
            from,
            to,
            began,
            max_segment,
        };
        let opened =
            open(&mut attempt).inspect_err(|error| self.sources.learn(from, to, outcome_of(error)));
        let added = opened.and_then(|socket| self.add(id, socket, Some(attempt)));
        self.failed.extend(added.is_err().then_some(id));
    }

    pub(super) fn write(&mut self, id: Connection, bytes: &[u8]) -> usize {
        let mut streams = self.streams.iter_mut().flatten();
        let Some(stream) = streams.find(|stream| stream.id == id && stream.is_writable) else {
            return 0;
        };
        let mut written = 0;
        // A short write is not enough, because mio guarantees another event only after
        // `WouldBlock`.
        while written < bytes.len() {
            match stream.socket.write(&bytes[written..]) {
                Ok(length @ 1..) => written += length,
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                // The connection is closed when a read has found its end, so that the peer's last
                // bytes are not lost.
                Ok(0) | Err(_) => {
                    stream.is_readable = true;
                    break;
                }
            }
        }
        stream.is_writable = written == bytes.len();
        self.bytes_sent += written as u64;
        written
    }

    pub(super) fn close(&mut self, id: Connection) {
        // The listener may have been waiting for a descriptor.
        self.is_acceptable = true;
        for place in &mut self.streams {
            let attempt = place
                .take_if(|stream| stream.id == id)
                .and_then(|stream| stream.attempt);
            if let Some(failed) =
                attempt.filter(|attempt| attempt.began + UNREACHABLE_AFTER <= now())
            {
                self.sources
                    .learn(failed.from, failed.to, Outcome::Unreachable);
            }
        }
    }

    /// Closes all connections, for a node that is isolated.
    pub(super) fn close_all(&mut self) {
        self.unread = None;
        self.failed
            .extend(self.streams.drain(..).flatten().map(|stream| stream.id));
    }
}

#[cfg(test)]
mod tests;
