//! Decides which connections a service takes at its limit. Clients without the password cannot keep
//! out those that have it.

use std::io::{Read, Write};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use tracing::warn;

use super::client::Client;
use super::{Host, Service};
use crate::connection::{Connection, Port};

/// See [the log events](crate#log-events).
const TARGET: &str = "raft_replica::kv::service::admission";

/// How long a client has for its TLS handshake and `AUTH` while others wait for its place.
const LOGIN_TIME: Duration = Duration::from_millis(500);

/// Refusals are reported once they have gone on for this long, and until there has been none for as
/// long. A burst of clients after a failover is shorter.
const REFUSAL_TIME: Duration = Duration::from_secs(10);

/// The recent connections that were refused.
#[derive(Default)]
pub(super) struct Refusals {
    has_new: bool,
    /// When the first and the latest one were noticed.
    period: Option<(Duration, Duration)>,
}

impl Refusals {
    fn have_lasted(&mut self, now: Duration, is_at_limit: bool) -> bool {
        if std::mem::take(&mut self.has_new) {
            self.period.get_or_insert((now, now)).1 = now;
        }
        // At the limit, a pause only means that no client has tried.
        self.period
            .take_if(|(_, latest)| !is_at_limit && now >= *latest + REFUSAL_TIME);
        self.period
            .is_some_and(|(first, latest)| latest >= first + REFUSAL_TIME)
    }
}

impl<H: Host, S: Read + Write> Service<H, S> {
    /// Adds a client, or rejects it if the connection limit is reached. `id` must not have been
    /// used before. If this member listens on all addresses, `reached` is the local address that
    /// the client connected to.
    ///
    /// At the limit, a client that has not authenticated is disconnected instead, the lowest id
    /// first. Otherwise anyone could lock out the clients that have the password.
    pub fn accept(&mut self, id: usize, mut socket: S, reached: Option<IpAddr>) {
        let most = self.load.max_connections;
        if self.clients.len() >= most && !self.evict_unauthenticated() {
            self.load.rejected += 1;
            self.count_refusal();
            warn!(target: TARGET, event = "kv_refused", reason = "too many clients", most);
            let error = format!(
                "-ERR {most} clients are connected to this member, the limit `connections`\r\n"
            );
            // If even this write fails, closing the connection is enough of a signal.
            let _ = socket.write_all(error.as_bytes());
            return;
        }
        let settings = Arc::clone(&self.settings);
        let shared = Arc::clone(&self.shared);
        let connection = Connection::sharing(id as u64, settings, shared);
        self.clients
            .insert(id, Client::new(connection, socket, reached));
        self.ready.push(id);
    }

    /// Like [`accept`](Service::accept), for a client on a port that identifies itself as a
    /// sentinel, and serves no keys. `port_offset` is that port's number minus the store's.
    /// `SENTINEL SENTINELS` assumes the same offset on the other members.
    pub fn accept_sentinel(
        &mut self,
        id: usize,
        socket: S,
        reached: Option<IpAddr>,
        port_offset: i32,
    ) {
        self.accept(id, socket, reached);
        if let Some(client) = self.clients.get_mut(&id) {
            let offset = port_offset;
            client.connection.set_port(Port::Sentinel { offset });
        }
    }

    /// Whether new connections should wait in the listener's backlog for now. Otherwise clients
    /// without the password that keep reconnecting would displace each real one before its `AUTH`
    /// arrives.
    pub fn awaits_login(&self, now: Duration) -> bool {
        let is_recent =
            |client: &Client<S>| client.first_served.is_none_or(|at| now < at + LOGIN_TIME);
        self.clients.len() >= self.load.max_connections
            && self
                .first_unauthenticated()
                .is_some_and(|(_, client)| is_recent(client))
    }

    /// Notes a connection that could not be accepted, for example because the driver has no file
    /// descriptor left.
    pub fn count_refusal(&mut self) {
        self.refusals.has_new = true;
    }

    /// Whether new connections have been refused for a while. Call this about once a second.
    pub fn keeps_refusing(&mut self, now: Duration) -> bool {
        let is_at_limit = self.clients.len() >= self.load.max_connections;
        self.refusals.have_lasted(now, is_at_limit)
    }

    fn first_unauthenticated(&self) -> Option<(&usize, &Client<S>)> {
        self.clients
            .iter()
            .find(|(_, client)| !client.connection.is_authenticated())
    }

    /// Returns whether there was such a client. It cannot be waiting for a proposal or a read.
    fn evict_unauthenticated(&mut self) -> bool {
        let Some((&id, _)) = self.first_unauthenticated() else {
            return false;
        };
        let reason = "it has not authenticated, and the limit `connections` is reached";
        warn!(target: TARGET, event = "kv_disconnected", reason);
        self.load.rejected += 1;
        self.remove(id);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds in which refusals are reported.
    fn reported(refused_at: &[u64], at_limit_until: u64) -> Vec<u64> {
        let mut refusals = Refusals::default();
        let is_reported = |second: &u64| {
            refusals.has_new |= refused_at.contains(second);
            refusals.have_lasted(Duration::from_secs(*second), *second < at_limit_until)
        };
        (0..200).filter(is_reported).collect()
    }

    #[test]
    fn only_lasting_refusals_are_reported_and_only_until_clients_get_in_again() {
        assert!(reported(&[0, 1, 9], 200).is_empty());
        assert!(reported(&[0, 60, 120], 0).is_empty());
        assert_eq!(reported(&[0, 5, 10, 15], 0), Vec::from_iter(10..25));
        assert_eq!(reported(&[0, 60], 150), Vec::from_iter(60..150));
    }
}
