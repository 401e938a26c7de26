//! Moves datagrams between the socket and the endpoint, and host names between the endpoint and the
//! resolver.

#[cfg(all(test, feature = "replication"))]
mod tests;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use getrandom::SysRng;
use mio::net::{TcpListener, UdpSocket};
use mio::{Interest, Registry, Waker};
use raft_core::NodeId;
use raft_net::{Endpoint, Event, Settings};
use raft_replica::member::{Input, Packet};
use rand_core::UnwrapErr;

use super::resolve::Resolver;
use super::socket::{SOCKET, Socket};
use super::tcp::Tcp;
use crate::address::{PeerAddress, check_loopback, check_peer};
use crate::clock::now;
use crate::error::ReplaceError;

/// How many bytes one turn reads from the socket. Reading more would delay the timers.
const MAX_BYTES_PER_TURN: usize = 256 << 10;
/// The fixed cost of a datagram, in bytes, which is charged against the limit in addition to its
/// length.
const DATAGRAM_COST: usize = 1 << 10;

/// The bound sockets of a node.
pub(crate) type Sockets = (std::net::UdpSocket, Option<TcpListener>);

pub(crate) struct Network {
    /// Whether all peers must be on loopback, because the node uses the key of its user.
    pub(super) needs_loopback: bool,
    pub(crate) listen: SocketAddr,
    pub(super) socket: Socket,
    pub(super) endpoint: Endpoint,
    pub(super) resolver: Resolver,
    /// The bytes charged since `receive` last returned `None`.
    taken: usize,
    taken_by_tcp: usize,
}

impl Network {
    pub(crate) fn new(
        mut settings: Settings,
        needs_loopback: bool,
        (socket, listener): Sockets,
        registry: &Registry,
        waker: Arc<Waker>,
    ) -> io::Result<Network> {
        let mut socket = UdpSocket::from_std(socket);
        registry.register(&mut socket, SOCKET, Interest::READABLE)?;
        let mut socket = Socket::new(socket);
        socket.tcp = listener
            .map(|listener| Tcp::new(listener, settings.listen, registry))
            .transpose()?;
        settings.tcp = socket.tcp.is_some();
        socket.request_buffers(settings.receive_window as usize / 2);
        settings.may_fragment = socket.may_fragment();
        Ok(Network {
            needs_loopback,
            listen: settings.listen,
            socket,
            endpoint: Endpoint::new(now(), &settings, Box::new(UnwrapErr(SysRng))),
            resolver: Resolver::new(waker, settings.listen),
            taken: 0,
            taken_by_tcp: 0,
        })
    }

    /// Returns the next incoming event, or `None` if there is none or this turn's limit is reached.
    pub(super) fn receive(&mut self, reads_streams: bool) -> Option<Event> {
        let is_isolated = self.socket.is_isolated;
        // TCP comes first, so that a flood of datagrams cannot starve it.
        if let Some(tcp) = &mut self.socket.tcp {
            if is_isolated {
                tcp.close_all();
            }
            while self.taken_by_tcp < MAX_BYTES_PER_TURN
                && let Some((bytes, event)) = tcp.receive(&mut self.endpoint)
            {
                self.taken_by_tcp += DATAGRAM_COST + bytes;
                if event.is_some() {
                    return event;
                }
            }
        }
        while self.taken < MAX_BYTES_PER_TURN
            && let Some((datagram, source)) = self.socket.receive(self.endpoint.drops_mut())
        {
            self.taken += DATAGRAM_COST + datagram.len();
            if is_isolated {
                self.endpoint.drops_mut().count("isolated");
            } else if let Some(event) = self.endpoint.receive(now(), datagram, source) {
                return Some(event);
            }
        }
        // Stream data has a budget of its own, because it may have been buffered during earlier
        // turns.
        if reads_streams
            && self.taken < 2 * MAX_BYTES_PER_TURN
            && let Some(event) = self.endpoint.read(now())
        {
            if let Event::Input(Input::Packet { packet, .. }) = &event {
                self.taken += packet.size();
            }
            return Some(event);
        }
        self.taken = 0;
        self.taken_by_tcp = 0;
        None
    }

    /// Whether `receive` may return more.
    pub(super) fn has_more(&self, reads_streams: bool) -> bool {
        self.socket.has_more() || reads_streams && self.endpoint.is_readable()
    }

    /// Datagrams are sent immediately, because this thread may block on the disk next.
    pub(super) fn send(&mut self, to: NodeId, packet: Packet) {
        self.endpoint.send(now(), to, packet);
        self.endpoint.flush_datagrams(&mut self.socket);
    }

    /// Collects resolver results and sends pending data, at the end of a turn.
    pub(super) fn flush(&mut self, registry: &Registry) {
        let now = now();
        while let Some((lookup, result)) = self.resolver.finished() {
            self.endpoint.resolved(now, lookup, result);
        }
        if let Some(tcp) = &mut self.socket.tcp {
            tcp.serve(&mut self.endpoint);
        }
        let is_full = !self.endpoint.flush(now, &mut self.socket);
        if let Err(error) = self.socket.set_writable_interest(registry, is_full) {
            let drops = self.endpoint.drops_mut();
            drops.warn(now, "send_failed", None, None, Some(&error));
        }
    }

    /// Validates new addresses. `keeps_peers` is set for a node without a log, whose set of peers
    /// cannot change.
    pub(crate) fn check_addresses(
        &self,
        peers: &[(NodeId, PeerAddress)],
        keeps_peers: bool,
    ) -> Result<(), ReplaceError> {
        let mut ids = peers.iter().map(|(id, _)| *id).collect::<Vec<_>>();
        ids.sort_unstable();
        if keeps_peers && !self.endpoint.peers().map(|peer| peer.id).eq(ids) {
            return Err(ReplaceError::OtherPeers);
        }
        for (id, address) in peers {
            check_peer(*id, address, self.listen).map_err(ReplaceError::Address)?;
            if self.needs_loopback {
                check_loopback(address).map_err(ReplaceError::Address)?;
            }
        }
        Ok(())
    }
}
