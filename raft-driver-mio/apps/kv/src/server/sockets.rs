//! The event loop that serves the sockets of all clients.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::{SocketAddr, TcpListener as StdTcpListener};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Wake;
use std::time::{Duration, Instant, SystemTime};

use mio::net::TcpListener;
use mio::{Events, Interest, Poll, Registry, Token, Waker};
use raft_core::NodeId;
use raft_driver_mio::Replicated;
use raft_driver_mio::status::Condition;
use raft_replica::member::Cause;
use rustix::net::sockopt;
use tracing::{info, warn};

use super::access::Access;
use super::host::Member;
use super::system::{failed, unless_closed};
use super::tls::{self, Stream};
use crate::{Host, Leader, Service, Settings, Store};

/// See [the log events](crate#log-events).
const TARGET: &str = "raft_driver_mio::kv::sockets";

const LISTENER: Token = Token(0);
const SENTINEL: Token = Token(1);
const WAKER: Token = Token(2);

/// What the system calls here are for.
const SERVE: &str = "serve the store's clients";

/// How often to refresh the member list and the statistics, and to retry connections that could not
/// be accepted for lack of file descriptors.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);
/// The store counts as full if it has no space for a key of this size, such as a lock.
const SMALL_KEY_BYTES: u64 = 1024;

/// How soon to look again if the node has a new leader, but has not published its status yet, if it
/// waits for its successor, or if connections wait for a place.
const STATUS_DELAY: Duration = Duration::from_millis(10);

/// The idle time after which TCP keepalive probes start.
const KEEPALIVE: Duration = Duration::from_secs(300);

/// The most connections that may wait to be accepted. The kernel has its own limit.
const MAX_BACKLOG: usize = 65_535;

pub(super) struct Sockets {
    poll: Poll,
    /// `None` once the clients must go to other members.
    listener: Option<TcpListener>,
    address: SocketAddr,
    sentinel: Option<TcpListener>,
    /// The leader that the service was last told of.
    leader: Option<NodeId>,
    last_token: Token,
    member: Member,
    pub(super) service: Service<Member, Stream>,
    /// Whether any client has used TLS. The handshake advances during reads, so a writable socket
    /// must then trigger a read too.
    has_tls: bool,
    tls: Arc<tls::Shared>,
    pub(super) signal: Arc<Signal>,
}

/// Lets other threads wake the loop, stop it, or replace its secrets.
pub(super) struct Signal {
    waker: Waker,
    is_woken: AtomicBool,
    is_stopping: AtomicBool,
    access: Mutex<Access>,
    /// A recent copy, so that a scrape never waits for the loop or for the state machine.
    statistics: Mutex<BTreeMap<&'static str, u64>>,
    registry: Registry,
    /// A listener for Sentinel clients that the loop has yet to take.
    sentinel: Mutex<Option<TcpListener>>,
}

impl std::fmt::Debug for Signal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Signal").finish_non_exhaustive()
    }
}

impl Signal {
    pub(super) fn access(&self) -> MutexGuard<'_, Access> {
        self.access.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn statistics(&self) -> MutexGuard<'_, BTreeMap<&'static str, u64>> {
        self.statistics
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn sentinel(&self) -> MutexGuard<'_, Option<TcpListener>> {
        self.sentinel.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn add_sentinel(&self, listener: StdTcpListener) -> io::Result<()> {
        // Lock first, so that the loop finds the listener when it handles its first event.
        let mut slot = self.sentinel();
        *slot = Some(register(listener, &self.registry, SENTINEL, MAX_BACKLOG)?);
        Ok(())
    }

    pub(super) fn end(&self) {
        self.is_stopping.store(true, Ordering::SeqCst);
        let _ = self.waker.wake();
    }
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        // One system call covers all wakeups until the next turn.
        if !self.is_woken.swap(true, Ordering::SeqCst) {
            let _ = self.waker.wake();
        }
    }
}

impl Sockets {
    pub(super) fn new(
        listener: StdTcpListener,
        store: Replicated<Store>,
        settings: Settings,
        connections: usize,
    ) -> io::Result<Sockets> {
        let poll = Poll::new().map_err(failed("epoll_create1", SERVE))?;
        let listener = register(listener, poll.registry(), LISTENER, connections)?;
        let registry = poll.registry().try_clone();
        let signal = Arc::new(Signal {
            waker: Waker::new(poll.registry(), WAKER)
                .map_err(failed("eventfd2 or epoll_ctl", SERVE))?,
            is_woken: false.into(),
            is_stopping: false.into(),
            access: Mutex::default(),
            statistics: Mutex::default(),
            registry: registry.map_err(failed("fcntl(F_DUPFD)", SERVE))?,
            sentinel: Mutex::default(),
        });
        Ok(Sockets {
            poll,
            address: listener.local_addr()?,
            listener: Some(listener),
            sentinel: None,
            leader: None,
            last_token: WAKER,
            member: Member::new(store, Arc::clone(&signal).into()),
            service: Service::new(settings, connections, Duration::ZERO),
            has_tls: false,
            tls: Arc::default(),
            signal,
        })
    }

    /// `apply` applies committed entries: see [`Replicated::run_event_loop`].
    pub(super) fn run(mut self, apply: &mut dyn FnMut() -> bool) {
        let mut events = Events::with_capacity(1024);
        let started = Instant::now();
        let mut wait = Duration::ZERO;
        let mut next_refresh = started;
        let mut has_stopped = false;
        let mut is_deferring = false;
        info!(
            target: TARGET,
            event = "kv_ready",
            node = self.member.store.id().0,
            listen = %self.address
        );
        while !self.service.has_shut_down() {
            match self.poll.poll(&mut events, Some(wait)) {
                Err(error) if error.kind() != ErrorKind::Interrupted => {
                    self.member
                        .store
                        .set_condition(Condition::StoreFailed, true);
                    return warn!(target: TARGET, event = "kv_failed", %error);
                }
                Ok(()) | Err(_) => {}
            }
            if self.signal.is_woken.load(Ordering::SeqCst) {
                // While the flag is set, the results of the first call cause no system call. The
                // second call applies entries that arrived before the flag was cleared.
                apply();
                self.signal.is_woken.store(false, Ordering::SeqCst);
                has_stopped |= !apply();
            }
            let mut may_accept = next_refresh <= Instant::now();
            if may_accept {
                next_refresh = Instant::now() + REFRESH_INTERVAL;
                self.tls.report_failures();
                self.refresh_statistics(started.elapsed());
            }
            if may_accept || self.has_new_leader() {
                self.refresh_members();
            }
            let cluster_id = self.member.store.cluster_id();
            self.service.set_cluster_id(cluster_id);
            may_accept |= self.report_ready(&events) || is_deferring;
            has_stopped |=
                self.member.has_stopped() || self.signal.is_stopping.load(Ordering::SeqCst);
            // A leader listens until it has a successor, because the other members name it to their
            // Sentinel clients until then.
            let has_other_leader = self
                .leader
                .is_some_and(|leader| leader != self.member.store.id());
            if has_stopped || has_other_leader && self.member.attracts_retries() {
                self.stop_listening();
            }
            if has_stopped {
                self.service.shut_down(started.elapsed());
            }
            let unix = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
            wait = self
                .service
                .turn(&mut self.member, &|| started.elapsed(), unix);
            if self.has_new_leader() || self.member.attracts_retries() {
                wait = wait.min(STATUS_DELAY);
            }
            if self.has_tls && self.tls.pacing().has_deferred() {
                wait = Duration::ZERO;
            }
            // Accept after the turn, which frees the slots of closed connections. A new socket is
            // writable, so the next poll returns at once.
            if may_accept && self.member.is_listening {
                is_deferring = !self.accept_all(started.elapsed());
            }
            if is_deferring {
                wait = wait.min(STATUS_DELAY);
            }
        }
        for condition in [Condition::StoreFull, Condition::ClientsRefused] {
            self.member.store.set_condition(condition, false);
        }
    }

    fn refresh_statistics(&mut self, now: Duration) {
        let refuses = self.service.keeps_refusing(now);
        self.member
            .store
            .set_condition(Condition::ClientsRefused, refuses);
        let statistics = self.service.statistics(&self.member);
        let is_used_up = |used, limit| {
            let memory = statistics.get(used).zip(statistics.get(limit));
            memory.is_some_and(|(used, limit)| *used > 0 && used + SMALL_KEY_BYTES > *limit)
        };
        let is_full = is_used_up("used_memory_dataset", "maxmemory")
            || is_used_up("used_memory_once", "maxmemory_once");
        self.member
            .store
            .set_condition(Condition::StoreFull, is_full);
        *self.signal.statistics() = statistics;
    }

    /// This must precede the closing of connections, or a client's retry could reach this member
    /// again.
    fn stop_listening(&mut self) {
        if std::mem::take(&mut self.member.is_listening) {
            self.listener = None;
            self.sentinel = None;
            *self.signal.sentinel() = None;
            self.refresh_members();
        }
    }

    /// Tells the service which clients to serve. Returns whether a listener is ready.
    fn report_ready(&mut self, events: &Events) -> bool {
        let mut may_accept = false;
        for event in events {
            match event.token() {
                LISTENER | SENTINEL => may_accept = true,
                WAKER => {}
                Token(id) => {
                    let has_ended = event.is_read_closed() || event.is_error();
                    let has_input = event.is_readable() || self.has_tls;
                    self.service.ready(id, has_input, has_ended);
                }
            }
        }
        if self.has_tls {
            for id in self.tls.pacing().begin_iteration() {
                self.service.ready(id, true, false);
            }
        }
        may_accept
    }

    /// This is much cheaper than getting the status.
    fn has_new_leader(&self) -> bool {
        self.member.store.leader() != self.leader
    }

    fn refresh_members(&mut self) {
        let status = self.member.store.latest();
        let members = status.log.iter().flat_map(|log| &log.members);
        let ids: Vec<_> = members.map(|member| member.id).collect();
        // A node that is still joining knows no members. All capacities count until it does.
        if !ids.is_empty() {
            self.service.set_member_ids(ids);
        }
        self.service.set_differs(status.differs());
        let cause = status.log.as_ref().and_then(|log| log.cannot_commit);
        self.leader = status.leader;
        let members = self.signal.access().members(status, self.address);
        self.service.set_leader(match self.leader {
            // A member that does not know the leader's address would name its own.
            _ if !self.member.is_listening && members.leader == 0 => Leader::Lost,
            _ if matches!(cause, Some(Cause::NoLeader | Cause::MajorityLost)) => Leader::Lost,
            Some(id) => Leader::Known(id),
            None => Leader::Pending,
        });
        self.service.set_members(members);
    }

    /// Returns false if connections have to wait. The two ports take turns, so that a flood on one
    /// leaves places for the other.
    fn accept_all(&mut self, now: Duration) -> bool {
        if let Some(new) = self.signal.sentinel().take() {
            self.sentinel = Some(new);
        }
        let mut listeners = vec![LISTENER, SENTINEL];
        while !listeners.is_empty() && !self.service.awaits_login(now) {
            let turn = self.last_token.0 % listeners.len();
            if let Err(error) = self.accept(listeners[turn]) {
                listeners.remove(turn);
                if error.kind() != ErrorKind::WouldBlock {
                    self.service.count_refusal();
                    warn!(target: TARGET, event = "kv_refused", %error);
                }
            }
        }
        listeners.is_empty()
    }

    fn accept(&mut self, token: Token) -> io::Result<()> {
        let listener = match token {
            SENTINEL => &self.sentinel,
            _ => &self.listener,
        };
        let listener = listener.as_ref().ok_or(ErrorKind::WouldBlock)?;
        let (mut socket, _) = match listener.accept() {
            // The client has left already, which must not delay those behind it.
            Err(error) if error.kind() == ErrorKind::ConnectionAborted => return Ok(()),
            accepted => accepted?,
        };
        unless_closed(socket.set_nodelay(true))
            .map_err(failed("setsockopt(TCP_NODELAY)", SERVE))?;
        // Without keepalive, a connection to a crashed host would stay open forever.
        unless_closed(sockopt::set_socket_keepalive(&socket, true))
            .map_err(failed("setsockopt(SO_KEEPALIVE)", SERVE))?;
        unless_closed(sockopt::set_tcp_keepidle(&socket, KEEPALIVE))
            .map_err(failed("setsockopt(TCP_KEEPIDLE)", SERVE))?;
        let local = socket.local_addr().or_else(|_| listener.local_addr())?;
        let reached = local.ip().to_canonical();
        let access = self.signal.access();
        let is_configured = access.configured(self.member.store.id()).is_some();
        let reached = (self.address.ip().is_unspecified() && !is_configured).then_some(reached);
        self.last_token.0 += 1;
        let both = Interest::READABLE | Interest::WRITABLE;
        self.poll
            .registry()
            .register(&mut socket, self.last_token, both)?;
        let socket = Stream::new(socket, access.tls.clone(), self.last_token.0, &self.tls)?;
        self.has_tls |= access.tls.is_some();
        self.service.set_password(access.password.as_deref());
        let id = self.last_token.0;
        let offset = i32::from(local.port()) - i32::from(self.address.port());
        match token {
            SENTINEL => self.service.accept_sentinel(id, socket, reached, offset),
            _ => self.service.accept(id, socket, reached),
        }
        Ok(())
    }
}

fn register(
    listener: StdTcpListener,
    registry: &Registry,
    token: Token,
    backlog: usize,
) -> io::Result<TcpListener> {
    // After a failover, all clients connect at once. With the standard library's backlog of 128,
    // the rest would wait a second to retry.
    rustix::net::listen(&listener, backlog.clamp(128, MAX_BACKLOG) as i32)
        .map_err(failed("listen", SERVE))?;
    listener
        .set_nonblocking(true)
        .map_err(failed("ioctl(FIONBIO)", SERVE))?;
    let mut listener = TcpListener::from_std(listener);
    registry
        .register(&mut listener, token, Interest::READABLE)
        .map_err(failed("epoll_ctl", SERVE))?;
    Ok(listener)
}
