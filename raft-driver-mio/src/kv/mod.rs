//! The key/value store on each member, for clients of Redis: [`serve`] it beside [`replicate`](crate::replicate).
//!
//! One thread serves all clients and waits for none of them. `docs/kv.md` of this crate tells what clients may rely on.

mod batches;
mod client;

use std::collections::BTreeMap;
use std::io::{self, ErrorKind, Write};
use std::net::{SocketAddr, TcpListener as StdTcpListener};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::Wake;
use std::thread::JoinHandle;
use std::time::{Duration, Instant, SystemTime};

use mio::net::TcpListener;
use mio::{Events, Interest, Poll, Token, Waker};
use raft_core::LogIndex;
use raft_replica::kv::{Command, Members, Now};
use rustix::net::sockopt;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tracing::{info, warn};

use crate::replicate::Replicated;

pub use raft_replica::kv::{Limits, Settings, Store};

use batches::Batches;
use client::Client;

const LISTENER: Token = Token(0);
const WAKER: Token = Token(1);
/// The first token of a client.
const FIRST: usize = 2;

/// How many connections [`serve`] takes. Each idle one needs a file and about a kilobyte.
pub const CONNECTIONS: usize = 10_000;

/// How many files are left for the log and the network.
const OWN_FILES: u64 = 200;

/// How much a client sends in one turn, in bytes.
const CHUNK: usize = 16 << 10;

/// How often a member looks for changes that clients follow, and for keys that end next. Keys that end within this time share an entry.
const LOOK: Duration = Duration::from_millis(10);

/// How often clients that wait for too long are looked for, also those that were not accepted for lack of files.
const SWEEP: Duration = Duration::from_secs(1);

/// How long a client may be silent before the system asks whether its host is still there.
const KEEPALIVE: Duration = Duration::from_secs(300);

/// A running server. It ends when it is dropped, and with its member.
#[derive(Debug)]
#[must_use = "the server ends when it is dropped"]
pub struct Server {
    address: SocketAddr,
    ends: Arc<AtomicBool>,
    waker: Arc<Waker>,
    thread: Option<JoinHandle<()>>,
}

impl Server {
    /// The address on which it listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.ends.store(true, Ordering::Relaxed);
        let _ = self.waker.wake();
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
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
    let address = listener.local_addr()?;
    if !address.ip().is_loopback() && settings.password.is_none() {
        let text = format!("{address} is not loopback: give a password, or listen on loopback");
        return Err(io::Error::new(ErrorKind::InvalidInput, text));
    }
    listener.set_nonblocking(true)?;
    let poll = Poll::new()?;
    let mut listener = TcpListener::from_std(listener);
    poll.registry()
        .register(&mut listener, LISTENER, Interest::READABLE)?;
    let waker = Arc::new(Waker::new(poll.registry(), WAKER)?);
    let ends = Arc::new(AtomicBool::new(false));
    let service = Service {
        poll,
        listener,
        address,
        store,
        settings: Arc::new(settings),
        clients: BTreeMap::new(),
        most_clients: allow_files(connections),
        memory: 0,
        next_client: FIRST,
        batches: Batches::default(),
        applied: LogIndex(0),
        awake: Arc::new(Awake {
            clients: Mutex::default(),
            waker: Arc::clone(&waker),
        }),
        ends: Arc::clone(&ends),
        may_accept: true,
        buffer: vec![0; CHUNK],
    };
    let thread = std::thread::Builder::new().name("raft-kv".to_owned());
    let thread = thread.spawn(move || service.run())?;
    Ok(Server {
        address,
        ends,
        waker,
        thread: Some(thread),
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

struct Service {
    poll: Poll,
    listener: TcpListener,
    address: SocketAddr,
    store: Replicated<Store>,
    settings: Arc<Settings>,
    clients: BTreeMap<usize, Client>,
    most_clients: usize,
    /// The memory of all clients.
    memory: usize,
    next_client: usize,
    batches: Batches,
    /// The last entry of which the clients that follow changes were told.
    applied: LogIndex,
    awake: Arc<Awake>,
    ends: Arc<AtomicBool>,
    /// Whether clients may wait to be accepted.
    may_accept: bool,
    /// For bytes from any client.
    buffer: Vec<u8>,
}

/// The clients whose command has an answer, or whose read may begin.
struct Awake {
    clients: Mutex<Vec<usize>>,
    waker: Arc<Waker>,
}

/// Wakes one client.
struct WakeClient(usize, Arc<Awake>);

impl Wake for WakeClient {
    fn wake(self: Arc<Self>) {
        let WakeClient(client, awake) = &*self;
        let mut clients = awake.clients.lock().unwrap_or_else(PoisonError::into_inner);
        clients.push(*client);
        // The first one wakes the thread for all.
        if clients.len() == 1 {
            drop(clients);
            let _ = awake.waker.wake();
        }
    }
}

impl Service {
    fn run(mut self) {
        let mut events = Events::with_capacity(1024);
        let (mut look_at, mut swept) = (Instant::now(), Instant::now());
        let mut members = self.members();
        // There is no such client.
        let waker = Arc::new(WakeClient(LISTENER.0, Arc::clone(&self.awake))).into();
        info!(event = "kv_ready", node = self.store.id().0, listen = %self.address);
        while !self.ends.load(Ordering::Relaxed) && !self.store.latest().stopped {
            let wait = match self.batches.can_propose() {
                // Other clients may have sent something meanwhile.
                true => Duration::ZERO,
                false => look_at.saturating_duration_since(Instant::now()),
            };
            match self.poll.poll(&mut events, Some(wait)) {
                Err(error) if error.kind() != ErrorKind::Interrupted => {
                    return warn!(event = "kv_failed", %error);
                }
                Ok(()) | Err(_) => {}
            }
            let now = self.now(&members);
            for event in &events {
                match event.token() {
                    LISTENER => self.may_accept = true,
                    WAKER => {}
                    Token(id) => {
                        if let Some(client) = self.clients.get_mut(&id) {
                            client.notice(event);
                            self.serve(id, &now);
                        }
                    }
                }
            }
            self.accept();
            let clients = &self.awake.clients;
            let awake =
                std::mem::take(&mut *clients.lock().unwrap_or_else(PoisonError::into_inner));
            for client in awake {
                self.serve(client, &now);
            }
            self.batches.propose(&self.store);
            for (id, answer) in self.batches.answers(&waker) {
                if let Some(client) = self.clients.get_mut(&id) {
                    client.answer(answer);
                    self.serve(id, &now);
                }
            }
            if look_at <= Instant::now() {
                look_at = Instant::now() + self.end_keys();
                self.tell_followers(&now);
            }
            if swept.elapsed() >= SWEEP {
                swept = Instant::now();
                let clients = self.clients.values_mut();
                clients.for_each(|client| client.sweep(&now));
                members = self.members();
                self.may_accept = true;
            }
        }
    }

    fn now<'a>(&self, members: &'a Members) -> Now<'a> {
        Now {
            unix: SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default(),
            cluster: self.store.time(),
            members: Some(members),
        }
    }

    /// The members that this member's clients can reach: only itself on loopback, and otherwise all, on the same port.
    fn members(&self) -> Members {
        let status = self.store.latest();
        let mut hosts = vec![self.address.ip()];
        let mut leader = 0;
        if !self.address.ip().is_loopback() {
            for peer in &status.peers {
                let Some(address) = peer.address else {
                    continue;
                };
                if status.leader == Some(peer.id) {
                    leader = hosts.len();
                }
                hosts.push(address.ip());
            }
        }
        let port = self.address.port();
        let addresses = hosts.iter().map(|host| (host.to_string(), port));
        Members {
            cluster: status.cluster,
            addresses: addresses.collect(),
            leader,
        }
    }

    fn accept(&mut self) {
        while self.may_accept {
            let accepted = self.listener.accept().and_then(|(mut socket, _)| {
                socket.set_nodelay(true)?;
                // A host that has vanished says nothing.
                sockopt::set_socket_keepalive(&socket, true)?;
                sockopt::set_tcp_keepidle(&socket, KEEPALIVE)?;
                let host = socket.local_addr()?.ip().to_canonical();
                let host = self.address.ip().is_unspecified().then_some(host);
                let both = Interest::READABLE | Interest::WRITABLE;
                self.poll
                    .registry()
                    .register(&mut socket, Token(self.next_client), both)?;
                Ok((socket, host))
            });
            match accepted {
                Ok(socket) if self.clients.len() < self.most_clients => {
                    let id = self.next_client;
                    self.next_client += 1;
                    let waker = Arc::new(WakeClient(id, Arc::clone(&self.awake))).into();
                    let client = Client::new(id as u64, socket, Arc::clone(&self.settings), waker);
                    self.clients.insert(id, client);
                }
                Ok((mut socket, _)) => {
                    let most = self.most_clients;
                    warn!(event = "kv_refused", reason = "too many clients", most);
                    // If there is no room even for this, the end of the connection says enough.
                    let _ = write!(
                        socket,
                        "-ERR {most} clients are connected to this member\r\n"
                    );
                }
                Err(error) => {
                    self.may_accept = false;
                    if error.kind() != ErrorKind::WouldBlock {
                        warn!(event = "kv_refused", %error);
                    }
                }
            }
        }
    }

    fn serve(&mut self, id: usize, now: &Now) {
        let Some(client) = self.clients.get_mut(&id) else {
            return;
        };
        self.memory -= client.memory;
        let members = client.host.and_then(|host| {
            let mut members = now.members?.clone();
            members.addresses.first_mut()?.0 = host.to_string();
            Some(members)
        });
        let members = members.as_ref().or(now.members);
        let now = &Now { members, ..*now };
        let served = client.serve(&self.store, now, &mut self.buffer);
        self.memory += client.memory;
        match served {
            Ok(client::Served::Waits) => {}
            // After the other clients.
            Ok(client::Served::HasMore) => client.wake(),
            Ok(client::Served::Proposes(command)) => self.batches.add(id, command),
            Ok(client::Served::Closed) | Err(_) => self.close(id),
        }
        if self.memory > self.settings.limits.clients {
            let greediest = self.clients.iter().max_by_key(|(_, it)| it.memory);
            if let Some((&id, client)) = greediest {
                warn!(
                    event = "kv_disconnected",
                    reason = "clients take too much memory",
                    bytes = client.memory
                );
                self.close(id);
            }
        }
    }

    fn close(&mut self, id: usize) {
        if let Some(client) = self.clients.remove(&id) {
            self.memory -= client.memory;
            self.batches.forget(id);
        }
    }

    /// Serves the clients that wait for changes, if there are any, or if they have waited for long enough.
    fn tell_followers(&mut self, now: &Now) {
        let applied = self.store.applied();
        let has_changed = std::mem::replace(&mut self.applied, applied) != applied;
        let clients = self.clients.iter_mut();
        let due: Vec<usize> = clients
            .filter_map(|(id, client)| client.is_due(has_changed, now).then_some(*id))
            .collect();
        for client in due {
            self.serve(client, now);
        }
    }

    /// A key exists until an entry removes it. Without other traffic, the leader adds an empty one. Returns when to look again.
    fn end_keys(&self) -> Duration {
        let next = self.store.peek(Store::next_expiry);
        let Some(next) = next.filter(|_| self.store.lease().is_some()) else {
            return LOOK;
        };
        let rest = next.saturating_sub(self.store.time());
        if rest.is_zero() {
            // Its answer does not matter, and it is repeated if it gets lost.
            drop(self.store.try_propose(Command::default()));
            return LOOK;
        }
        rest.min(LOOK)
    }
}
