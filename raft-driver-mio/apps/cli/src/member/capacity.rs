//! Tells the other members how much data this one can hold, and when its memory runs short, so that
//! none of them accepts more.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::{Duration, Instant};
use std::{io, thread};

use raft_driver_mio::Replicated;
use raft_driver_mio::status::Condition;
use raft_kv::{MemoryGuard, Shared, Store};
use tracing::info;

use super::limits::{Capacity, Sizes};
use super::memory;

/// The announcement is checked repeatedly, because the log may still be replaying, and a snapshot
/// from an older release omits it.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The interval while an announcement waits for a leader. Until it is committed, members with more
/// memory do not know this one's limit.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// Keeps the announcement up to date and frees flushed keys, until the node stops. A member without
/// `--kv` stores the keys too, so it also needs this.
pub(super) fn announce(
    store: Replicated<Store>,
    clients: Option<Arc<Shared>>,
    sizes: &Sizes,
) -> io::Result<()> {
    let max_memory = sizes.store.memory;
    let memory = sizes.total.zip(sizes.capacity);
    if let Some((limit, capacity)) = memory {
        log_limit(&store, limit, capacity.planned.min(max_memory));
        let store = store.clone();
        let thread = thread::Builder::new().name("raft-resident".to_owned());
        let clients = clients.unwrap_or_default();
        thread.spawn(move || report_shortages(&store, &clients, limit))?;
    }
    let run = move || {
        let capacity = memory.map(|(limit, capacity)| choose(&store, limit, capacity, max_memory));
        maintain(&store, capacity);
    };
    let thread = thread::Builder::new().name("raft-capacity".to_owned());
    thread.spawn(run).map(drop)
}

/// `capacity` is what this node lets the store hold, which can be less than it announces.
fn log_limit(store: &Replicated<Store>, limit: u64, capacity: u64) {
    info!(event = "memory_limit", node = store.id().0, limit, capacity);
}

/// Chooses the capacity by the size of the store, which is only known once this member has caught
/// up.
fn choose(store: &Replicated<Store>, limit: u64, capacity: Capacity, max_memory: u64) -> u64 {
    while capacity.planned < capacity.for_large_store
        && let status = store.latest()
        && !status.stopped
    {
        let is_large = |store: &Store| store.exceeds(capacity.planned);
        match status.leader.map(|_| store.read(is_large)) {
            Some(Ok(true)) => {
                log_limit(store, limit, capacity.for_large_store.min(max_memory));
                return capacity.for_large_store;
            }
            Some(Ok(false)) => break,
            Some(Err(_)) => thread::sleep(CHECK_INTERVAL),
            None => thread::sleep(RETRY_INTERVAL),
        }
    }
    capacity.planned
}

fn maintain(store: &Replicated<Store>, capacity: Option<u64>) {
    let due = |state: &Store| {
        let announcement = state.announcement(store.id(), capacity);
        let cleanup = state.cleanup().map(|command| (command, RETRY_INTERVAL));
        announcement
            .map(|command| (command, CHECK_INTERVAL))
            .or(cleanup)
    };
    while let Ok(due) = store.try_peek(due) {
        let status = store.latest();
        thread::sleep(match due {
            _ if status.stopped => return,
            // A pending proposal would make an orderly stop wait for a leader.
            Some(_) if status.leader.is_none() => RETRY_INTERVAL,
            // After a failure, the next check proposes it again.
            Some((command, pause)) => store.propose(command).map_or(CHECK_INTERVAL, |_| pause),
            None => CHECK_INTERVAL,
        });
    }
}

/// Watches the memory of this process until the node stops.
fn report_shortages(store: &Replicated<Store>, clients: &Shared, total: u64) {
    let mut guard = MemoryGuard::new(store.id());
    let started = Instant::now();
    // Dropping a report would abandon it. Behind a long queue, each renewal would then withdraw the
    // previous one, and none would be sent.
    let mut pending = Vec::new();
    while let status = store.latest()
        && !status.stopped
    {
        let Some(resident) = memory::resident() else {
            thread::sleep(CHECK_INTERVAL);
            continue;
        };
        // The kernel and other programs have a part of the machine's memory.
        let reachable =
            memory::available().map_or(total, |available| available.saturating_add(resident));
        // Peeking waits for the entry that is being applied, and a scan may have to end sooner.
        let retains_old_values =
            || clients.has_scans() || store.try_peek(Store::retains_old_values) == Ok(true);
        let pause = guard.check(resident, total.min(reachable), retains_old_values);
        clients.allow_scans(guard.allows_scans());
        store.set_condition(Condition::MemoryShort, guard.is_short());
        if let Some(report) = status.leader.and_then(|_| guard.report(started.elapsed())) {
            pending.push(store.proposal(report).in_any_order());
        }
        // Even if this member is slow to apply a report, it must go on measuring, and renew the
        // report on time.
        let context = &mut Context::from_waker(Waker::noop());
        pending.retain_mut(|report| Pin::new(report).poll(context).is_pending());
        thread::sleep(pause);
    }
}
