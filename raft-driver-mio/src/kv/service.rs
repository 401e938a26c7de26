//! The thread that serves all clients.

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, ErrorKind, Write};
use std::net::{SocketAddr, TcpListener as StdTcpListener};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{self, Context, Wake};
use std::time::{Duration, Instant, SystemTime};

use mio::net::TcpListener;
use mio::{Events, Interest, Poll, Token, Waker};
use raft_core::LogIndex;
use raft_replica::kv::{Command, Connection, Contact, Load, Members, Now, Settings, Shared, Store};
use rustix::net::sockopt;
use tracing::{info, warn};

use super::batches::Batches;
use super::client::{CatchUp, Client, Served};
use crate::replicate::Replicated;

const LISTENER: Token = Token(0);
const WAKER: Token = Token(1);
/// The first token of a client.
const FIRST: usize = 2;

/// How much a client sends in one turn, in bytes.
const CHUNK: usize = 16 << 10;

/// How often a member looks for changes that clients follow, and for keys that expire next. Keys that expire within this time share an entry.
const LOOK: Duration = Duration::from_millis(10);

/// How often clients that wait for too long are looked for, also those that were not accepted for lack of files.
const SWEEP: Duration = Duration::from_secs(1);

/// How long a client may be silent before the system asks whether its host is still there.
const KEEPALIVE: Duration = Duration::from_secs(300);

/// How long the clients with long work are served before the sockets are looked at again.
const ROUND: Duration = Duration::from_millis(2);

pub(super) struct Service {
    poll: Poll,
    listener: TcpListener,
    address: SocketAddr,
    store: Replicated<Store>,
    settings: Arc<Settings>,
    clients: BTreeMap<usize, Client>,
    /// The clients that have more work, in the order of their turns.
    queue: VecDeque<usize>,
    shared: Arc<Shared>,
    load: Load,
    started: Instant,
    contact: Contact,
    /// The read that tells whether this member has contact.
    probe: Option<CatchUp>,
    next_client: usize,
    batches: Batches,
    /// The last entry of which the clients that follow changes were told.
    applied: LogIndex,
    awake: Arc<Awake>,
    pub(super) ends: Arc<AtomicBool>,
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
    pub(super) fn new(
        listener: StdTcpListener,
        store: Replicated<Store>,
        settings: Settings,
        connections: usize,
    ) -> io::Result<(Service, Arc<Waker>)> {
        let address = listener.local_addr()?;
        let mut load = Load::default();
        load.most_connections = connections;
        listener.set_nonblocking(true)?;
        let poll = Poll::new()?;
        let mut listener = TcpListener::from_std(listener);
        poll.registry()
            .register(&mut listener, LISTENER, Interest::READABLE)?;
        let waker = Arc::new(Waker::new(poll.registry(), WAKER)?);
        let service = Service {
            poll,
            listener,
            address,
            store,
            settings: Arc::new(settings),
            clients: BTreeMap::new(),
            queue: VecDeque::new(),
            shared: Arc::default(),
            load,
            started: Instant::now(),
            contact: Contact::default(),
            probe: None,
            next_client: FIRST,
            batches: Batches::default(),
            applied: LogIndex(0),
            awake: Arc::new(Awake {
                clients: Mutex::default(),
                waker: Arc::clone(&waker),
            }),
            ends: Arc::default(),
            may_accept: true,
            buffer: vec![0; CHUNK],
        };
        Ok((service, waker))
    }

    pub(super) fn run(mut self) {
        let mut events = Events::with_capacity(1024);
        let (mut look_at, mut swept) = (Instant::now(), Instant::now());
        let mut members = self.members();
        // There is no such client.
        let waker = Arc::new(WakeClient(LISTENER.0, Arc::clone(&self.awake))).into();
        info!(event = "kv_ready", node = self.store.id().0, listen = %self.address);
        while !self.ends.load(Ordering::Relaxed) && !self.store.latest().stopped {
            let wait = match self.batches.can_propose() || !self.queue.is_empty() {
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
            self.shared.set_load(self.load);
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
                look_at = Instant::now() + self.expire_keys();
                self.queue_due();
                self.shared.tidy();
                self.load.version = self.store.version();
            }
            self.serve_queue(&now);
            if swept.elapsed() >= SWEEP {
                swept = Instant::now();
                self.sweep(&now);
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
                Ok(socket) if self.clients.len() < self.load.most_connections => {
                    let id = self.next_client;
                    self.next_client += 1;
                    let waker = Arc::new(WakeClient(id, Arc::clone(&self.awake))).into();
                    let (settings, shared) = (Arc::clone(&self.settings), Arc::clone(&self.shared));
                    let connection = Connection::sharing(id as u64, settings, shared);
                    let client = Client::new(connection, socket, waker);
                    self.clients.insert(id, client);
                }
                Ok((mut socket, _)) => {
                    self.load.rejected += 1;
                    let most = self.load.most_connections;
                    warn!(event = "kv_refused", reason = "too many clients", most);
                    // If there is no room even for this, the end of the connection says enough.
                    let _ = write!(
                        socket,
                        "-ERR {most} clients are connected to this member, the limit `connections`\r\n"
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
        self.load.memory -= client.memory;
        let members = client.host.and_then(|host| {
            let mut members = now.members?.clone();
            members.addresses.first_mut()?.0 = host.to_string();
            Some(members)
        });
        let members = members.as_ref().or(now.members);
        let now = &Now { members, ..*now };
        self.shared.set_uptime(self.started.elapsed());
        let served = client.serve(&self.store, now, &mut self.buffer, self.load.memory);
        self.load.memory += client.memory;
        match served {
            Ok(Served::Waits) => {}
            Ok(Served::HasMore) => {
                if !std::mem::replace(&mut client.is_queued, true) {
                    self.queue.push_back(id);
                }
            }
            Ok(Served::Stuck) => self.evict(id, "a pipeline is above the limit `clients`"),
            Ok(Served::Proposes(command)) => self.batches.add(id, command),
            Ok(Served::Closed) | Err(_) => self.close(id),
        }
        if self.load.memory > self.settings.limits.clients {
            let greediest = self.clients.iter().max_by_key(|(_, it)| it.memory);
            if let Some((&id, _)) = greediest {
                self.evict(id, "clients take too much memory");
            }
        }
    }

    fn evict(&mut self, id: usize, reason: &str) {
        let bytes = self.clients.get(&id).map(|client| client.memory);
        warn!(event = "kv_disconnected", reason, bytes);
        self.load.evicted += 1;
        self.close(id);
    }

    fn close(&mut self, id: usize) {
        if let Some(client) = self.clients.remove(&id) {
            self.load.memory -= client.memory;
            self.batches.forget(id);
        }
    }

    /// Queues the clients that wait for changes, if there are any, or if they have waited for long enough.
    fn queue_due(&mut self) {
        let applied = self.store.applied();
        let has_changed = std::mem::replace(&mut self.applied, applied) != applied;
        let uptime = self.started.elapsed();
        for (id, client) in &mut self.clients {
            if client.is_due(has_changed, uptime) && !std::mem::replace(&mut client.is_queued, true)
            {
                self.queue.push_back(*id);
            }
        }
    }

    fn serve_queue(&mut self, now: &Now) {
        let end = Instant::now() + ROUND;
        while Instant::now() < end
            && let Some(id) = self.queue.pop_front()
        {
            if let Some(client) = self.clients.get_mut(&id) {
                client.is_queued = false;
                self.serve(id, now);
            }
        }
    }

    fn sweep(&mut self, now: &Now) {
        let uptime = self.started.elapsed();
        self.shared.set_uptime(uptime);
        self.clients
            .values_mut()
            .for_each(|client| client.sweep(now));
        self.load.memory = self.clients.values().map(|client| client.memory).sum();
        for script in self.shared.take_refused_scripts() {
            warn!(
                event = "kv_script_refused",
                sha1 = script.sha1,
                reason = script.reason
            );
        }
        let mut context = Context::from_waker(task::Waker::noop());
        if let Some(probe) = &mut self.probe
            && let task::Poll::Ready(outcome) = probe.as_mut().poll(&mut context)
        {
            self.probe = None;
            self.contact.answer(outcome.map(drop));
        }
        if !self
            .clients
            .values()
            .any(|it| it.connection.needs_contact())
        {
            return;
        }
        if self.contact.ask(uptime) {
            self.probe = Some(Box::pin(self.store.catch_up()));
        }
        if let Some(reason) = self.contact.lost(uptime) {
            let mut clients = 0;
            for (id, client) in &mut self.clients {
                if client.cut_off(reason) {
                    self.batches.forget(*id);
                    clients += 1;
                }
            }
            warn!(event = "kv_watches_ended", %reason, clients);
        }
    }

    /// Only an entry makes a key expire. Without other traffic, the leader adds an empty one. Returns when to look again.
    fn expire_keys(&self) -> Duration {
        let next = self.store.try_peek(Store::next_expiry).ok().flatten();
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
