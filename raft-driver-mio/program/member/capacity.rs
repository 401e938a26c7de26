//! Tells the other members how much data this one can hold, and when its memory runs short, so that none of them accepts more.

use std::time::{Duration, Instant};
use std::{io, thread};

use raft_driver_mio::Replicated;
use raft_driver_mio::kv::Store;
use raft_driver_mio::status::Condition;
use raft_replica::kv::MemoryGuard;
use tracing::info;

use super::limits::Sizes;
use super::memory;

/// The announcement is checked repeatedly, because the log may still be replaying, and a snapshot from an older release omits it.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The interval while an announcement waits for a leader. Until it is committed, members with more memory do not know this one's limit.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// Keeps the announcement up to date until the node stops. A member without `--kv` stores the keys too, so it also needs this.
pub(super) fn announce(store: Replicated<Store>, sizes: &Sizes) -> io::Result<()> {
    let (node, capacity) = (store.id().0, sizes.capacity);
    if let Some(limit) = sizes.total {
        info!(event = "memory_limit", node, limit, capacity);
        let (store, thread) = (
            store.clone(),
            thread::Builder::new().name("raft-resident".to_owned()),
        );
        thread.spawn(move || report_shortages(&store, limit))?;
    }
    let check = move || {
        while let Ok(due) = store.try_peek(|it| it.announcement(store.id(), capacity)) {
            let status = store.latest();
            thread::sleep(match due {
                _ if status.stopped => return,
                // A pending proposal would make an orderly stop wait for a leader.
                Some(_) if status.leader.is_none() => RETRY_INTERVAL,
                Some(command) => {
                    // After a failure, the next check proposes it again.
                    let _ = store.propose(command);
                    CHECK_INTERVAL
                }
                None => CHECK_INTERVAL,
            });
        }
    };
    let thread = thread::Builder::new().name("raft-capacity".to_owned());
    thread.spawn(check).map(drop)
}

/// Watches the memory of this process until the node stops.
fn report_shortages(store: &Replicated<Store>, total: u64) {
    let mut guard = MemoryGuard::new(store.id());
    while let status = store.latest()
        && !status.stopped
    {
        let Some(resident) = memory::resident() else {
            thread::sleep(CHECK_INTERVAL);
            continue;
        };
        // The kernel and other programs have a part of the machine's memory.
        let reachable = memory::available().map_or(total, |it| it.saturating_add(resident));
        let (report, pause) = guard.check(resident, total.min(reachable));
        store.set_condition(Condition::MemoryShort, guard.is_short());
        let began = Instant::now();
        if let (Some(report), Some(_)) = (report, status.leader) {
            // Even if this member is slow to apply a report, it must renew it on time.
            let _ = store.proposal(report).wait(pause);
        }
        thread::sleep(pause.saturating_sub(began.elapsed()));
    }
}
