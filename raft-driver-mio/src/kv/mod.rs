//! The key/value store on each member, for clients of Redis: [`serve`] it beside [`replicate`](crate::replicate).
//!
//! The state machine's thread runs the [`Service`](raft_replica::kv::Service) for all clients. `docs/kv.md` of this crate tells what clients may rely on.

mod access;
mod host;
mod sockets;
mod tls;

use std::io;
use std::net::{SocketAddr, TcpListener as StdTcpListener};
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::replicate::{Replicated, Tenant};

pub use access::Access;
pub use raft_replica::kv::{Limits, Settings, Store};

use sockets::{Signal, Sockets};

/// How many connections [`serve`] takes. Each idle one needs a file and about a kilobyte.
pub const CONNECTIONS: usize = 10_000;

/// How many files are left for the log and the network.
const OWN_FILES: u64 = 200;

/// A running server. It ends when it is dropped, and with its member.
#[derive(Debug)]
#[must_use = "the server ends when it is dropped"]
pub struct Server {
    address: SocketAddr,
    signal: Arc<Signal>,
    /// It ends when all sockets are closed.
    running: Mutex<Receiver<()>>,
}

impl Server {
    /// The address on which it listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Replaces password, certificate and addresses. Open connections keep the old password and certificate.
    ///
    /// # Errors
    ///
    /// There is no password, and the server listens beyond loopback.
    pub fn replace_access(&self, access: Access) -> io::Result<()> {
        access.check(self.address)?;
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

/// Serves the store of this member to clients of Redis.
///
/// # Errors
///
/// The system refuses a socket, a thread or `epoll`. An address beyond loopback without a password is refused, too: everybody who
/// reaches it could change everything.
pub fn serve(
    listener: StdTcpListener,
    store: Replicated<Store>,
    settings: Settings,
) -> io::Result<Server> {
    serve_at_most(listener, store, settings, CONNECTIONS)
}

/// As [`serve`], with another limit of connections. The hard limit of open files may allow fewer.
///
/// # Errors
///
/// Those of [`serve`].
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

/// As [`serve_at_most`], also with TLS and the addresses of the members.
///
/// # Errors
///
/// Those of [`serve`].
pub fn serve_with(
    listener: StdTcpListener,
    store: Replicated<Store>,
    limits: Limits,
    connections: usize,
    access: Access,
) -> io::Result<Server> {
    let address = listener.local_addr()?;
    access.check(address)?;
    let password = access.password.clone();
    let settings = Settings { limits, password };
    let sockets = Sockets::new(listener, store.clone(), settings, allow_files(connections))?;
    *sockets.signal.access() = access;
    let signal = Arc::clone(&sockets.signal);
    let (runs, running) = channel();
    let serve: Tenant = Box::new(move |apply| {
        sockets.run(apply);
        drop(runs);
    });
    if let Some(serve) = store.share_thread(Arc::clone(&signal).into(), serve) {
        crate::worker::spawn("raft-kv", || serve(&mut || true))?;
    }
    Ok(Server {
        address,
        signal,
        running: running.into(),
    })
}

/// Lets this process open a file for each client, and returns how many clients there may be.
fn allow_files(connections: usize) -> usize {
    let limit = getrlimit(Resource::Nofile);
    let wanted = (connections as u64).saturating_add(OWN_FILES);
    let most = limit.maximum.unwrap_or(wanted).min(wanted);
    if limit.current.is_some_and(|current| current < most) {
        let current = Some(most);
        // The system allows every number up to the maximum.
        let _ = setrlimit(Resource::Nofile, Rlimit { current, ..limit });
    }
    most.saturating_sub(OWN_FILES) as usize
}
