//! Serves all clients of one member: schedules them fairly, batches their commands, and enforces
//! memory limits and timeouts.

mod admission;
mod batches;
mod client;
mod cluster;
mod dismissal;
mod host;
mod index;
mod sweep;
mod trie;
mod watchers;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::io::{Read, Write};
use std::sync::Arc;
use std::time::Duration;

use raft_replica::{CommandError, Refusal};
use tracing::warn;

use super::command::Command;
use super::connection::Settings;
use super::now::{Members, Now};
use super::screen::Screen;
use super::shared::{Load, Shared};
use super::store::Store;
use admission::Refusals;
use batches::{Reads, Writes};
use client::{Client, Served, Serving};
pub use host::Host;
use watchers::{Due, Watchers};

/// See [the log events](crate#log-events).
const TARGET: &str = "raft_replica::kv::service";

/// How much is read from a socket at a time, in bytes.
const READ_BUFFER_BYTES: usize = 16 << 10;

/// How long queued clients are served before the driver polls the sockets again.
const QUEUE_TIME_SLICE: Duration = Duration::from_millis(2);

/// How long a service that shuts down waits for results, and for clients to read them.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// Serves one member's store to Redis clients, without blocking on any of them.
///
/// A driver passes in the sockets that it [accepts](Service::accept), reports when they are
/// [ready](Service::ready), and calls [`turn`](Service::turn) to serve them. A socket `S` must
/// return [`WouldBlock`](std::io::ErrorKind::WouldBlock) instead of blocking. It can be as simple
/// as a pair of buffers. The service closes a socket by dropping it.
pub struct Service<H: Host, S> {
    settings: Arc<Settings>,
    shared: Arc<Shared>,
    members: Option<Arc<Members>>,
    load: Load,
    refusals: Refusals,
    clients: BTreeMap<usize, Client<S>>,
    /// The clients whose sockets have become ready.
    ready: Vec<usize>,
    /// The clients that have more work, in round-robin order.
    queue: VecDeque<usize>,
    writes: Writes<H>,
    reads: Reads<H>,
    /// Whether the state has been up to date since the start. Before that, it may not have the
    /// capacities that limit a write.
    has_caught_up: bool,
    /// The commands that arrived before that, or that need memory during a shortage. Each waits for
    /// a read. An outdated state could otherwise refuse a retry of `RAFT ONCE` whose reply is
    /// stored, or the update of a key that exists.
    held: BTreeMap<usize, Command>,
    /// The dismissed clients whose connections stay open while this member [attracts
    /// retries](Host::attracts_retries).
    deferred: BTreeSet<usize>,
    watchers: Watchers<H>,
    started: Duration,
    next_sweep: Duration,
    /// The last cluster time that the host reported, and the local time at which it first did.
    reported_time: Duration,
    reported_at: Duration,
    /// Scratch space for reading from any socket.
    buffer: Vec<u8>,
    /// Set by [`Service::shut_down`]: when the remaining connections are closed.
    closes_at: Option<Duration>,
}

impl<H: Host, S: Read + Write> Service<H, S> {
    /// Creates a service for at most `connections` clients. In all methods, `now` is the time on
    /// the member's monotonic clock.
    pub fn new(settings: Settings, connections: usize, now: Duration) -> Self {
        let shared = Arc::<Shared>::default();
        Service {
            settings: Arc::new(settings),
            shared: Arc::clone(&shared),
            members: None,
            load: Load {
                max_connections: connections,
                ..Load::default()
            },
            refusals: Refusals::default(),
            clients: BTreeMap::new(),
            ready: Vec::new(),
            queue: VecDeque::new(),
            writes: Writes::new(shared),
            reads: Reads::new(),
            has_caught_up: false,
            held: BTreeMap::new(),
            deferred: BTreeSet::new(),
            watchers: Watchers::new(),
            started: now,
            next_sweep: now,
            reported_time: Duration::ZERO,
            reported_at: now,
            buffer: vec![0; READ_BUFFER_BYTES],
            closes_at: None,
        }
    }

    /// The state that its connections share.
    pub fn shared(&self) -> &Arc<Shared> {
        &self.shared
    }

    /// Sets the password for the clients that are accepted from now on.
    pub fn set_password(&mut self, password: Option<&str>) {
        if self.settings.password.as_deref() != password {
            Arc::make_mut(&mut self.settings).password = password.map(str::to_owned);
        }
    }

    /// Reports that a socket has become writable or readable, or that its client has shut down the
    /// sending side.
    pub fn ready(&mut self, id: usize, has_input: bool, has_ended: bool) {
        if let Some(client) = self.clients.get_mut(&id) {
            client.notice(has_input, has_ended);
            self.ready.push(id);
        }
    }

    /// Begins to close all connections. Call this when the member has stopped, and continue the
    /// turns until the service [has shut down](Service::has_shut_down), which takes at most a
    /// second.
    ///
    /// A connection is closed once each command that has run has its reply. New writes neither run
    /// nor get a reply, so that a client library retries them elsewhere. If the service were simply
    /// dropped, a client could lose the result of a write that has run.
    pub fn shut_down(&mut self, now: Duration) {
        if self.closes_at.is_none() {
            self.closes_at = Some(now + SHUTDOWN_TIMEOUT);
            for (id, client) in &mut self.clients {
                client.assume_input();
                self.ready.push(*id);
            }
        }
    }

    /// Whether all connections have been closed after [`shut_down`](Service::shut_down).
    pub fn has_shut_down(&self) -> bool {
        self.closes_at.is_some() && self.clients.is_empty()
    }

    /// Serves the clients. Returns how long the driver may sleep before the next turn, unless a
    /// socket becomes ready or the host has a result. `unix` is the time since the Unix epoch.
    ///
    /// With [`Inline`](raft_replica::member::Inline), call this at each
    /// [`Output::Wait`](raft_replica::member::Output::Wait), and sleep for the shorter of the two
    /// durations. Do not take results from the member yourself, because the service collects them.
    pub fn turn(&mut self, host: &mut H, now: &dyn Fn() -> Duration, unix: Duration) -> Duration {
        let began = now();
        let members = self.members.clone();
        let cluster = self.cluster_time(host.time(), began);
        self.writes.time = cluster;
        let turn = &Serving {
            clock: now,
            now: Now {
                unix,
                cluster,
                members: members.as_deref(),
            },
        };
        // The version never decreases, and querying it may block on the state machine, so stop once
        // it is the latest.
        if self.load.version < <Store as raft_replica::StateMachine>::VERSION {
            self.load.version = host.version();
        }
        self.has_caught_up = self.has_caught_up || host.is_latest(began);
        self.shared.set_load(self.load);
        let mut ready = std::mem::take(&mut self.ready);
        if !self.deferred.is_empty() && !host.attracts_retries() {
            ready.extend(std::mem::take(&mut self.deferred));
        }
        let mut has_submitted = false;
        for id in ready.drain(..) {
            self.serve(host, id, turn);
            if self.writes.has_group(2) {
                self.writes.propose(host, now());
                has_submitted = true;
            }
        }
        self.ready = ready;
        has_submitted |= self.exchange(host, turn);
        self.check_watchers(host, now());
        self.serve_queue(host, turn);
        if began >= self.next_sweep {
            self.sweep(host, turn);
        }
        if self.closes_at.is_some_and(|at| at <= began) {
            while let Some((&id, _)) = self.clients.first_key_value() {
                self.close(host, id);
            }
        }
        if has_submitted && H::SHARES_THREAD {
            return Duration::ZERO;
        }
        self.deadline(host).saturating_sub(now())
    }

    fn cluster_time(&mut self, known: Duration, now: Duration) -> Duration {
        if known != self.reported_time {
            self.reported_time = known;
            self.reported_at = now;
        }
        known + now.saturating_sub(self.reported_at)
    }

    fn deadline(&mut self, host: &mut H) -> Duration {
        if self.shared.has_garbage() {
            self.watchers.check_soon();
        }
        let deadlines = [
            self.queue.front().map(|_| Duration::ZERO),
            self.writes.deadline(),
            self.reads.deadline(),
            self.watchers.deadline(host),
            self.closes_at.filter(|_| !self.clients.is_empty()),
        ];
        deadlines
            .into_iter()
            .flatten()
            .fold(self.next_sweep, Duration::min)
    }

    /// Submits the queued commands and reads to the host, and delivers results to the clients.
    /// Returns whether the host has new work.
    fn exchange(&mut self, host: &mut H, turn: &Serving) -> bool {
        let now = (turn.clock)();
        let deadlines = [self.reads.deadline(), self.writes.deadline()];
        let mut has_submitted = deadlines.into_iter().flatten().any(|due| due <= now);
        for (id, command) in std::mem::take(&mut self.writes.withheld) {
            self.hold(id, command);
        }
        self.reads.begin(host, now);
        self.writes.propose(host, now);
        let mut results = self.writes.results(host, now);
        if !results.is_empty() && self.writes.has_group(4) {
            // Propose first, so that these commands are replicated while the replies are written.
            self.writes.propose(host, now);
            results.extend(self.writes.results(host, now));
            has_submitted = true;
        }
        for (id, result) in results {
            if let Some(client) = self.clients.get_mut(&id) {
                client.answer(result);
                self.serve(host, id, turn);
            }
        }
        while let Some((ids, outcome)) = self.reads.ended(host, now) {
            self.has_caught_up |= outcome.is_ok();
            for id in ids {
                let Some(client) = self.clients.get_mut(&id) else {
                    continue;
                };
                match (self.held.remove(&id), outcome) {
                    (None, _) => client.caught_up(outcome),
                    (Some(command), Ok(())) => {
                        let has_refused = host.peek(|store| {
                            Screen::new(store, turn.now.cluster).is_some_and(|mut screen| {
                                client.refuse_writes(|write| screen.refusal(write))
                            })
                        });
                        if has_refused != Ok(true) {
                            self.writes.add(id, command);
                        }
                    }
                    (Some(_), Err(refusal)) => client.answer(Err(CommandError::Refused(refusal))),
                }
                self.serve(host, id, turn);
            }
        }
        has_submitted
    }

    fn serve(&mut self, host: &mut H, id: usize, turn: &Serving) {
        let Some(client) = self.clients.get_mut(&id) else {
            return;
        };
        self.shared
            .set_uptime((turn.clock)().saturating_sub(self.started));
        client.first_served.get_or_insert_with(turn.clock);
        self.load.memory -= client.memory;
        self.watchers.fast_forward(&mut client.connection);
        let served = client.serve(host, turn, &mut self.buffer, self.load.memory);
        if client.may_hide_end() && !host.has_leader() {
            // This must leave enough memory for the others, or it would get clients evicted.
            let allowance = self.settings.limits.clients / 2;
            let used = self.load.memory + client.connection.memory();
            client.look_for_end(&mut self.buffer, allowance.saturating_sub(used));
        }
        client.register(id, &mut self.watchers, self.started);
        self.load.memory += client.memory;
        let is_closing = self.closes_at.is_some();
        match served {
            Ok(Served::Waits) if is_closing && client.is_idle() => self.close(host, id),
            Ok(Served::Proposes(_)) if is_closing => {
                client.answer(Err(CommandError::Refused(Refusal::Stopped)));
                self.enqueue(id);
            }
            Ok(Served::Waits) => {}
            Ok(Served::HasMore) => self.enqueue(id),
            Ok(Served::Reads) => self.reads.add(id),
            Ok(Served::Proposes(command)) if !self.has_caught_up && !command.shrinks() => {
                self.hold(id, command);
            }
            Ok(Served::Proposes(command)) => self.writes.add(id, command),
            Ok(Served::Stuck) => self.evict(host, id, "a pipeline is above the limit `clients`"),
            Ok(Served::Closed) if client.dismissal.is_some() && host.attracts_retries() => {
                self.deferred.insert(id);
            }
            Ok(Served::Closed) | Err(_) => self.close(host, id),
        }
        if self.load.memory > self.settings.limits.clients {
            let largest = self.clients.iter().max_by_key(|(_, client)| client.memory);
            if let Some((&id, _)) = largest {
                self.evict(host, id, "clients take too much memory");
            }
        }
    }

    fn hold(&mut self, id: usize, command: Command) {
        self.held.insert(id, command);
        self.reads.add(id);
    }

    fn evict(&mut self, host: &mut H, id: usize, reason: &str) {
        let Some(client) = self.clients.get_mut(&id) else {
            return;
        };
        warn!(target: TARGET, event = "kv_disconnected", reason, bytes = client.memory);
        self.load.evicted += 1;
        let is_proposed = !self.writes.is_unproposed(id) && !self.held.contains_key(&id);
        self.load.memory -= client.memory;
        let has_replied = client.evict(is_proposed);
        self.load.memory += client.memory;
        if has_replied {
            self.end_wait(host, id);
            self.watchers.forget(id);
            self.enqueue(id);
        } else {
            self.close(host, id);
        }
    }

    fn close(&mut self, host: &mut H, id: usize) {
        self.end_wait(host, id);
        self.remove(id);
    }

    fn remove(&mut self, id: usize) {
        self.watchers.forget(id);
        if let Some(client) = self.clients.remove(&id) {
            self.load.memory -= client.memory;
        }
    }

    fn end_wait(&mut self, host: &mut H, id: usize) {
        if self.clients.get_mut(&id).is_some_and(Client::end_wait) {
            self.writes.forget(host, id);
            self.reads.forget(id);
            self.held.remove(&id);
        }
    }

    fn enqueue(&mut self, id: usize) {
        if let Some(client) = self.clients.get_mut(&id)
            && !std::mem::replace(&mut client.is_queued, true)
        {
            self.queue.push_back(id);
        }
    }

    fn serve_queue(&mut self, host: &mut H, turn: &Serving) {
        let end = (turn.clock)() + QUEUE_TIME_SLICE;
        while (turn.clock)() < end
            && let Some(id) = self.queue.pop_front()
        {
            if let Some(client) = self.clients.get_mut(&id) {
                client.is_queued = false;
                self.serve(host, id, turn);
            }
        }
    }

    /// Queues the clients for which a change has arrived, or whose timeout has passed.
    fn check_watchers(&mut self, host: &mut H, now: Duration) {
        let Some(due) = self.watchers.check(host, now) else {
            return;
        };
        self.shared.tidy();
        due.timed_out.iter().for_each(|id| self.enqueue(*id));
        self.wake(due);
    }

    fn wake(&mut self, due: Due) {
        for id in due.changed {
            if let Some(client) = self.clients.get_mut(&id) {
                client.connection.skip_to(due.skipped);
                client.connection.changed();
                self.enqueue(id);
            }
        }
    }
}

impl<H: Host, S> fmt::Debug for Service<H, S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Service")
            .field("clients", &self.clients.len())
            .field("load", &self.load)
            .finish_non_exhaustive()
    }
}
