//! All clients of one member: their turns, their memory and their timeouts.

mod batches;
mod client;
mod host;
mod watchers;

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::io::{Read, Write};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use tracing::warn;

use super::connection::{Connection, Settings};
use super::now::{Members, Now};
use super::shared::{Load, Shared};
use super::store::Store;
use batches::{Reads, Writes};
use client::{Client, Served, Serving};
pub use host::Host;
use watchers::Watchers;

/// How much is read from a socket at a time, in bytes.
const CHUNK: usize = 16 << 10;

/// How often the remains of clients are dropped, and the contact of watchers is checked.
const SWEEP: Duration = Duration::from_secs(1);

/// How long the clients with long work are served before the driver looks at the sockets again.
const ROUND: Duration = Duration::from_millis(2);

/// Serves the store of one member to clients of Redis, and waits for none of them.
///
/// A driver [accepts](Service::accept) sockets, tells when they are [ready](Service::ready), and gives the service its
/// [turns](Service::turn). A socket `S` must return [`WouldBlock`](std::io::ErrorKind::WouldBlock) instead of waiting, and a pair of
/// buffers will do. The service drops it to close it.
pub struct Service<H: Host, S> {
    settings: Arc<Settings>,
    shared: Arc<Shared>,
    members: Option<Arc<Members>>,
    load: Load,
    clients: BTreeMap<usize, Client<S>>,
    /// The clients whose sockets have news.
    ready: Vec<usize>,
    /// The clients that have more work, in the order of their turns.
    queue: VecDeque<usize>,
    writes: Writes<H>,
    reads: Reads<H>,
    watchers: Watchers<H>,
    started: Duration,
    next_sweep: Duration,
    /// The host's latest time of the cluster, and since when it is known.
    cluster_time: (Duration, Duration),
    /// For bytes from any client.
    buffer: Vec<u8>,
}

impl<H: Host, S: Read + Write> Service<H, S> {
    /// A service for at most so many `connections`. `now` is always the time of the member's monotonic clock.
    pub fn new(settings: Settings, connections: usize, now: Duration) -> Self {
        Service {
            settings: Arc::new(settings),
            shared: Arc::default(),
            members: None,
            load: Load {
                most_connections: connections,
                ..Load::default()
            },
            clients: BTreeMap::new(),
            ready: Vec::new(),
            queue: VecDeque::new(),
            writes: Writes::new(),
            reads: Reads::new(),
            watchers: Watchers::new(),
            started: now,
            next_sweep: now,
            cluster_time: (Duration::ZERO, now),
            buffer: vec![0; CHUNK],
        }
    }

    /// Tells the members for `SENTINEL`, this one first.
    pub fn set_members(&mut self, members: Members) {
        self.members = Some(Arc::new(members));
    }

    /// Sets the password for the clients that are accepted from now on.
    pub fn set_password(&mut self, password: Option<&str>) {
        if self.settings.password.as_deref() != password {
            Arc::make_mut(&mut self.settings).password = password.map(str::to_owned);
        }
    }

    /// Takes a client, or refuses it at the limit. No earlier client had its `id`. If this member listens on all its addresses,
    /// `reached` is the one that the client has used.
    pub fn accept(&mut self, id: usize, mut socket: S, reached: Option<IpAddr>) {
        let most = self.load.most_connections;
        if self.clients.len() >= most {
            self.load.rejected += 1;
            warn!(event = "kv_refused", reason = "too many clients", most);
            let error = format!(
                "-ERR {most} clients are connected to this member, the limit `connections`\r\n"
            );
            // If there is no room even for this, the end of the connection says enough.
            let _ = socket.write_all(error.as_bytes());
            return;
        }
        let (settings, shared) = (Arc::clone(&self.settings), Arc::clone(&self.shared));
        let connection = Connection::sharing(id as u64, settings, shared);
        self.clients
            .insert(id, Client::new(connection, socket, reached));
        self.ready.push(id);
    }

    /// A socket has new room or new input, or its client has ended the input.
    pub fn ready(&mut self, id: usize, has_input: bool, has_ended: bool) {
        if let Some(client) = self.clients.get_mut(&id) {
            client.notice(has_input, has_ended);
            self.ready.push(id);
        }
    }

    /// Serves the clients. Returns how long the next turn can wait, unless a socket or the host has news. `unix` is the time since 1970.
    ///
    /// With [`Inline`](crate::member::Inline), take a turn at each [`Output::Wait`](crate::member::Output::Wait), and sleep for the
    /// shorter of the two times. Leave its answers to the service.
    pub fn turn(&mut self, host: &mut H, now: &dyn Fn() -> Duration, unix: Duration) -> Duration {
        let (began, members) = (now(), self.members.clone());
        let cluster = self.cluster_time(host.time(), began);
        let turn = &Serving {
            clock: now,
            now: Now {
                unix,
                cluster,
                members: members.as_deref(),
            },
        };
        // The version never falls, and asking for it may wait for the state machine.
        if self.load.version < <Store as crate::StateMachine>::VERSION {
            self.load.version = host.version();
        }
        self.shared.set_load(self.load);
        let mut ready = std::mem::take(&mut self.ready);
        let mut has_asked = false;
        for id in ready.drain(..) {
            self.serve(host, id, turn);
            if self.writes.has_group(2) {
                self.writes.propose(host, now());
                has_asked = true;
            }
        }
        self.ready = ready;
        has_asked |= self.exchange(host, turn);
        self.look(host, now());
        self.serve_queue(host, turn);
        if began >= self.next_sweep {
            self.sweep(host, turn);
        }
        if has_asked && H::SHARES_THREAD {
            return Duration::ZERO;
        }
        self.deadline(host).saturating_sub(now())
    }

    fn cluster_time(&mut self, known: Duration, now: Duration) -> Duration {
        if known != self.cluster_time.0 {
            self.cluster_time = (known, now);
        }
        known + now.saturating_sub(self.cluster_time.1)
    }

    fn deadline(&mut self, host: &mut H) -> Duration {
        if self.shared.has_garbage() {
            self.watchers.look_at(Duration::ZERO);
        }
        let deadlines = [
            self.queue.front().map(|_| Duration::ZERO),
            self.writes.deadline(),
            self.reads.deadline(),
            self.watchers.deadline(host),
        ];
        deadlines
            .into_iter()
            .flatten()
            .fold(self.next_sweep, Duration::min)
    }

    /// Gives the host the commands and reads that have gathered, and the clients the results. Returns whether the host has new work.
    fn exchange(&mut self, host: &mut H, turn: &Serving) -> bool {
        let now = (turn.clock)();
        let deadlines = [self.reads.deadline(), self.writes.deadline()];
        let mut has_asked = deadlines.into_iter().flatten().any(|due| due <= now);
        self.reads.begin(host, now);
        self.writes.propose(host, now);
        let mut answers = self.writes.answers(host, now);
        if !answers.is_empty() && self.writes.has_group(4) {
            // The members work on these commands while the answers are written.
            self.writes.propose(host, now);
            answers.extend(self.writes.answers(host, now));
            has_asked = true;
        }
        for (id, answer) in answers {
            if let Some(client) = self.clients.get_mut(&id) {
                client.answer(answer);
                self.serve(host, id, turn);
            }
        }
        while let Some((ids, outcome)) = self.reads.ended(host, now) {
            for id in ids {
                if let Some(client) = self.clients.get_mut(&id) {
                    client.caught_up(outcome);
                    self.serve(host, id, turn);
                }
            }
        }
        has_asked
    }

    fn serve(&mut self, host: &mut H, id: usize, turn: &Serving) {
        let Some(client) = self.clients.get_mut(&id) else {
            return;
        };
        self.shared
            .set_uptime((turn.clock)().saturating_sub(self.started));
        self.load.memory -= client.memory;
        let served = client.serve(host, turn, &mut self.buffer, self.load.memory);
        self.load.memory += client.memory;
        if let Some(until) = client.watches_until(self.started) {
            self.watchers.add(id, until);
        }
        match served {
            Ok(Served::Waits) => {}
            Ok(Served::HasMore) => self.enqueue(id),
            Ok(Served::Reads) => self.reads.add(id),
            Ok(Served::Proposes(command)) => self.writes.add(id, command),
            Ok(Served::Stuck) => self.evict(host, id, "a pipeline is above the limit `clients`"),
            Ok(Served::Closed) | Err(_) => self.close(host, id),
        }
        if self.load.memory > self.settings.limits.clients {
            let greediest = self.clients.iter().max_by_key(|(_, it)| it.memory);
            if let Some((&id, _)) = greediest {
                self.evict(host, id, "clients take too much memory");
            }
        }
    }

    fn evict(&mut self, host: &mut H, id: usize, reason: &str) {
        let bytes = self.clients.get(&id).map(|client| client.memory);
        warn!(event = "kv_disconnected", reason, bytes);
        self.load.evicted += 1;
        self.close(host, id);
    }

    fn close(&mut self, host: &mut H, id: usize) {
        self.end_wait(host, id);
        self.watchers.forget(id);
        if let Some(client) = self.clients.remove(&id) {
            self.load.memory -= client.memory;
        }
    }

    fn end_wait(&mut self, host: &mut H, id: usize) {
        if self.clients.get_mut(&id).is_some_and(Client::end_wait) {
            self.writes.forget(host, id);
            self.reads.forget(id);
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
        let end = (turn.clock)() + ROUND;
        while (turn.clock)() < end
            && let Some(id) = self.queue.pop_front()
        {
            if let Some(client) = self.clients.get_mut(&id) {
                client.is_queued = false;
                self.serve(host, id, turn);
            }
        }
    }

    /// Queues the watchers if there are changes, or if they have waited for long enough.
    fn look(&mut self, host: &mut H, now: Duration) {
        let Some((ids, has_changed)) = self.watchers.look(host, now) else {
            return;
        };
        self.shared.tidy();
        for id in ids {
            let Some(client) = self.clients.get_mut(&id) else {
                continue;
            };
            if has_changed {
                client.connection.changed();
            }
            if let Some(until) = client.watches_until(self.started) {
                // A client in the queue must hear of further changes, too.
                self.watchers.add(id, until);
                if has_changed || until <= now {
                    self.enqueue(id);
                }
            }
        }
    }

    fn sweep(&mut self, host: &mut H, turn: &Serving) {
        let now = (turn.clock)();
        self.next_sweep = now + SWEEP;
        self.shared.set_uptime(now.saturating_sub(self.started));
        self.load.memory = self
            .clients
            .values_mut()
            .map(|client| client.clean(&turn.now))
            .sum();
        for script in self.shared.take_refused_scripts() {
            warn!(
                event = "kv_script_refused",
                sha1 = script.sha1,
                reason = script.reason
            );
        }
        if self
            .clients
            .values()
            .any(|it| it.connection.needs_contact())
            && let Some(reason) = self.watchers.lost_contact(host, now)
        {
            let clients = self.clients.iter_mut();
            let ended: Vec<_> = clients
                .filter_map(|(id, it)| it.connection.cut_off(reason).then_some(*id))
                .collect();
            warn!(event = "kv_watches_ended", %reason, clients = ended.len());
            for id in ended {
                self.end_wait(host, id);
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
