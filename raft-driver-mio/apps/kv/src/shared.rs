//! The state that the connections of one member share. None of it is replicated.
#![allow(
    clippy::disallowed_types,
    reason = "connections share this, and any thread may serve them"
)]

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use raft_core::NodeId;

use super::call::{Call, Evaluate, Parsed};
use super::command::Write;
use super::limits::{Limits, once_memory};
use super::now::{Leader, Now};
use super::scripts::{RefusedScript, Scripts};
use super::store::{Garbage, Keys, Store, micros};

/// How many keys one call of [`Shared::tidy`] frees.
const KEYS_FREED_PER_CALL: usize = 5_000;

/// How many discarded views of the keys may wait to be freed incrementally. Any further view is
/// freed immediately.
const MAX_DISCARDED_VIEWS: usize = 16;

/// The clock, counters and script cache that a member's connections share. See
/// [`Connection::sharing`](super::Connection::sharing).
#[derive(Debug, Default)]
pub struct Shared {
    /// The uptime in microseconds plus one, or 0 if the driver does not set it.
    uptime: AtomicU64,
    pub(crate) counters: Counters,
    load: Mutex<Load>,
    /// The ids of the cluster's members, if the driver has reported them.
    member_ids: Mutex<Option<Vec<NodeId>>>,
    leader: Mutex<Leader>,
    scripts: Mutex<Scripts>,
    views: Mutex<Views>,
    garbage: Mutex<Vec<Garbage>>,
}

/// The keys that the running scans read.
#[derive(Debug, Default)]
struct Views {
    open: Vec<Arc<Keys>>,
    are_refused: bool,
}

/// The statistics for `INFO` that the service maintains.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Load {
    /// The connection limit.
    pub(crate) max_connections: usize,
    /// The number of connections that were rejected at that limit.
    pub(crate) rejected: u64,
    /// The memory of all clients.
    pub(crate) memory: usize,
    /// The number of clients that were disconnected at the `clients` limit.
    pub(crate) evicted: u64,
    /// The [version](raft_replica::Replica::version) that all members support.
    pub(crate) version: u32,
    /// Whether this member's state is reported as differing.
    pub(crate) differs: bool,
    /// The cluster id, or 0 if it is unknown.
    pub(crate) cluster_id: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub(crate) connected: Counter,
    pub(crate) blocked: Counter,
    pub(crate) subscribed: Counter,
    pub(crate) connections: Counter,
    pub(crate) commands: Counter,
    pub(crate) errors: Counter,
    pub(crate) received: Counter,
    pub(crate) sent: Counter,
    pub(crate) hits: Counter,
    pub(crate) misses: Counter,
}

#[derive(Debug, Default)]
pub(crate) struct Counter(AtomicU64);

impl Counter {
    pub(crate) fn add(&self, count: usize) {
        self.0.fetch_add(count as u64, Relaxed);
    }

    /// Updates a gauge when a client enters or leaves a state.
    pub(crate) fn change(&self, was_in: bool, is_in: bool) {
        match (was_in, is_in) {
            (false, true) => self.add(1),
            (true, false) => drop(self.0.fetch_sub(1, Relaxed)),
            _ => {}
        }
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Relaxed)
    }
}

impl Shared {
    /// Sets the time since the server started, measured on a monotonic clock. Call it before
    /// serving a connection. Otherwise timeouts use [`Now::cluster`], which can move backwards when
    /// the leader changes.
    pub fn set_uptime(&self, uptime: Duration) {
        self.uptime.store(micros(uptime) + 1, Relaxed);
    }

    /// Sets the statistics for `INFO`.
    pub(crate) fn set_load(&self, load: Load) {
        *lock(&self.load) = load;
    }

    pub(crate) fn leader(&self) -> Leader {
        *lock(&self.leader)
    }

    pub(crate) fn set_leader(&self, leader: Leader) {
        *lock(&self.leader) = leader;
    }

    pub(crate) fn set_member_ids(&self, ids: Vec<NodeId>) {
        *lock(&self.member_ids) = Some(ids);
    }

    /// The memory for keys that the smallest member of the cluster has.
    pub(crate) fn capacity(&self, store: &Store) -> u64 {
        let ids = lock(&self.member_ids);
        store.capacity(|node| ids.as_ref().is_none_or(|ids| ids.contains(&node)))
    }

    /// Whether the service has reported that some member supports only store version 1.
    pub(crate) fn has_version_1_member(&self) -> bool {
        lock(&self.load).version == 1
    }

    /// Returns the scripts that were rejected since the last call, for logging. If there were many,
    /// only the first few are kept.
    pub fn take_refused_scripts(&self) -> Vec<RefusedScript> {
        std::mem::take(&mut self.scripts().unreported)
    }

    /// Frees some of the old values that finished scans have left behind. Call it every few
    /// milliseconds.
    pub fn tidy(&self) {
        Garbage::free(&mut lock(&self.garbage), KEYS_FREED_PER_CALL);
    }

    pub(crate) fn has_garbage(&self) -> bool {
        !lock(&self.garbage).is_empty()
    }

    /// With `false`, ends all backups and scans, frees the old values that they retain, and refuses
    /// new ones. Pass it [the guard's decision](crate::MemoryGuard::allows_scans) after each
    /// measurement. It takes effect even while another thread applies a large entry.
    pub fn allow_scans(&self, are_allowed: bool) {
        let mut views = lock(&self.views);
        views.are_refused = !are_allowed;
        if !are_allowed {
            let ended = std::mem::take(&mut views.open);
            // Freeing takes long, so it must not keep the clients waiting for a lock.
            drop(views);
            let garbage = std::mem::take(&mut *lock(&self.garbage));
            drop((ended, garbage));
        }
    }

    /// Whether a backup or a scan retains old values. This never waits for the state machine.
    pub fn has_scans(&self) -> bool {
        !lock(&self.views).open.is_empty()
    }

    /// Retains the current keys for a scan, unless scans are refused.
    pub(crate) fn open_view(&self, keys: &Keys) -> Option<Weak<Keys>> {
        let mut views = lock(&self.views);
        if views.are_refused {
            return None;
        }
        Some(Arc::downgrade(views.open.push_mut(Arc::new(keys.clone()))))
    }

    pub(crate) fn close_view(&self, view: &Weak<Keys>) {
        let is_same = |keys: &mut Arc<Keys>| Arc::as_ptr(keys) == view.as_ptr();
        let closed = lock(&self.views).open.extract_if(.., is_same).next();
        if let Some(keys) = closed {
            self.discard(Arc::unwrap_or_clone(keys).clear());
        }
    }

    fn discard(&self, keys: Garbage) {
        let mut garbage = lock(&self.garbage);
        garbage.push(keys);
        Garbage::free(&mut garbage, KEYS_FREED_PER_CALL);
        garbage.truncate(MAX_DISCARDED_VIEWS);
    }

    pub(crate) fn scripts(&self) -> MutexGuard<'_, Scripts> {
        lock(&self.scripts)
    }

    /// The current time on the clock that timeouts use.
    pub(crate) fn time(&self, now: &Now) -> Duration {
        let uptime = self.uptime.load(Relaxed).checked_sub(1);
        uptime.map_or(now.cluster, Duration::from_micros)
    }

    /// The member-local fields of `INFO`, as section, name and value.
    pub(crate) fn info(
        &self,
        store: &Store,
        limits: &Limits,
        now: &Now,
    ) -> Vec<(&'static str, &'static str, u64)> {
        let counters = &self.counters;
        let load = *lock(&self.load);
        let uptime = self.time(now).as_secs();
        let (keys, replies) = store.memory();
        let scripts = self.scripts();
        let limit = limits.memory.min(self.capacity(store));
        vec![
            ("Server", "uptime_in_seconds", uptime),
            ("Server", "uptime_in_days", uptime / 86_400),
            ("Server", "store_version", load.version.into()),
            ("Server", "fencing_term", store.fencing_term()),
            ("Server", "state_differs", load.differs.into()),
            ("Server", "raft_cluster_id", load.cluster_id),
            ("Server", "raft_max_request", limits.request as u64),
            ("Clients", "connected_clients", counters.connected.get()),
            ("Clients", "blocked_clients", counters.blocked.get()),
            ("Clients", "pubsub_clients", counters.subscribed.get()),
            ("Clients", "maxclients", load.max_connections as u64),
            ("Memory", "used_memory_dataset", keys),
            ("Memory", "used_memory_once", replies),
            ("Memory", "maxmemory", limit),
            ("Memory", "maxmemory_once", once_memory(limit)),
            ("Memory", "mem_clients_normal", load.memory as u64),
            ("Memory", "number_of_cached_scripts", scripts.len() as u64),
            (
                "Stats",
                "total_connections_received",
                counters.connections.get(),
            ),
            ("Stats", "total_commands_processed", counters.commands.get()),
            ("Stats", "total_net_input_bytes", counters.received.get()),
            ("Stats", "total_net_output_bytes", counters.sent.get()),
            ("Stats", "total_error_replies", counters.errors.get()),
            ("Stats", "rejected_connections", load.rejected),
            ("Stats", "evicted_clients", load.evicted),
            ("Stats", "expired_keys", store.changes().expired),
            // A full store rejects writes instead of evicting keys.
            ("Stats", "evicted_keys", 0),
            ("Stats", "keyspace_hits", counters.hits.get()),
            ("Stats", "keyspace_misses", counters.misses.get()),
            ("Stats", "refused_scripts", scripts.refused),
        ]
    }
}

impl Evaluate for Shared {
    fn by_text(&self, call: &Call) -> Parsed<Write> {
        let mut scripts = self.scripts();
        let name = scripts.load(call.arguments.at(1))?;
        scripts.write(&name, call)
    }

    fn by_name(&self, call: &Call) -> Parsed<Write> {
        self.scripts()
            .write(&call.word(1).to_ascii_lowercase(), call)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
