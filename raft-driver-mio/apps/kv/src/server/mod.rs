//! Serves the store on real sockets. The [`Service`](crate::Service) makes all decisions, and runs
//! on the state machine's thread.

mod access;
mod host;
mod metrics;
mod sockets;
mod system;
mod tls;

use std::io;
use std::net::{SocketAddr, TcpListener as StdTcpListener};
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex};

use raft_driver_mio::Replicated;
use raft_driver_mio::driver::MetricsWriter;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

pub use access::Access;

use crate::{Limits, Settings, Shared, Store};
use sockets::{Signal, Sockets};

/// The connection limit of [`serve`]. Each idle connection uses a file descriptor and about a
/// kilobyte.
pub const CONNECTIONS: usize = 10_000;

/// File descriptors reserved for the log and the network.
const RESERVED_FILES: u64 = 200;

/// A running server. It stops when it is dropped, or when its member stops. It first replies to the
/// requests that it has received, which takes at most a second.
#[derive(Debug)]
#[must_use = "the server stops when it is dropped"]
pub struct Server {
    address: SocketAddr,
    is_insecure: bool,
    signal: Arc<Signal>,
    shared: Arc<Shared>,
    /// An empty text with the labels of every metric.
    metrics: MetricsWriter,
    /// Disconnects when all sockets are closed.
    running: Mutex<Receiver<()>>,
}

impl Server {
    /// The address on which it listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The state that its connections share.
    pub fn shared(&self) -> &Arc<Shared> {
        &self.shared
    }

    /// Also serves clients on a port that identifies itself as a Redis sentinel, for libraries that
    /// check this. It has the store's password and certificate. A second call replaces the port.
    ///
    /// # Errors
    ///
    /// The socket cannot be registered, or it is not on loopback although the store is, and so may
    /// lack a password.
    pub fn serve_sentinel(&self, listener: StdTcpListener) -> io::Result<()> {
        let address = listener.local_addr()?;
        let store = self.address;
        if store.ip().is_loopback() && !address.ip().is_loopback() {
            let text = format!("{address} is not loopback, but the store on {store} is");
            return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
        }
        self.signal.add_sentinel(listener)
    }

    /// Replaces the password, the certificate and the addresses. Open connections keep the old
    /// password and certificate.
    ///
    /// # Errors
    ///
    /// The [password](Access::password) is required, and missing.
    pub fn replace_access(&self, access: Access) -> io::Result<()> {
        access.check(self.address, self.is_insecure)?;
        *self.signal.access() = access;
        Ok(())
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.signal.end();
        let _ = self.running.get_mut().map(|running| running.recv());
    }
}

/// Serves this member's store to Redis clients.
///
/// # Errors
///
/// Fails if a socket, a thread or an `epoll` instance cannot be created. Also fails without a
/// password, unless the address is on loopback and the node is
/// [`insecure`](raft_driver_mio::Settings::insecure).
pub fn serve(
    listener: StdTcpListener,
    store: Replicated<Store>,
    settings: Settings,
) -> io::Result<Server> {
    serve_at_most(listener, store, settings, CONNECTIONS)
}

/// Like [`serve`], with a custom connection limit. The hard limit on open files may reduce it.
///
/// # Errors
///
/// As for [`serve`].
pub fn serve_at_most(
    listener: StdTcpListener,
    store: Replicated<Store>,
    settings: Settings,
    connections: usize,
) -> io::Result<Server> {
    let access = Access {
        password: settings.password,
        ..Access::default()
    };
    serve_with(listener, store, settings.limits, connections, access)
}

/// Like [`serve_at_most`], with TLS and the members' advertised addresses.
///
/// # Errors
///
/// As for [`serve`].
pub fn serve_with(
    listener: StdTcpListener,
    store: Replicated<Store>,
    limits: Limits,
    connections: usize,
    access: Access,
) -> io::Result<Server> {
    let address = listener.local_addr()?;
    let is_insecure = store.node().is_insecure();
    access.check(address, is_insecure)?;
    let password = access.password.clone();
    let settings = Settings { limits, password };
    let sockets = Sockets::new(
        listener,
        store.clone(),
        settings,
        raise_file_limit(connections),
    )?;
    *sockets.signal.access() = access;
    let signal = Arc::clone(&sockets.signal);
    let shared = Arc::clone(sockets.service.shared());
    let (runs, running) = channel();
    store.run_event_loop("raft-kv", Arc::clone(&signal).into(), move |apply| {
        sockets.run(apply);
        drop(runs);
    })?;
    Ok(Server {
        address,
        is_insecure,
        signal,
        shared,
        metrics: MetricsWriter::new(&store),
        running: running.into(),
    })
}

/// Raises the open file limit to fit `connections` clients, and returns how many do fit.
fn raise_file_limit(connections: usize) -> usize {
    let limit = getrlimit(Resource::Nofile);
    let wanted = (connections as u64).saturating_add(RESERVED_FILES);
    let most = limit.maximum.unwrap_or(wanted).min(wanted);
    if limit.current.is_some_and(|current| current < most) {
        let current = Some(most);
        // Raising the soft limit up to the hard limit is always allowed.
        let _ = setrlimit(Resource::Nofile, Rlimit { current, ..limit });
    }
    most.saturating_sub(RESERVED_FILES) as usize
}
