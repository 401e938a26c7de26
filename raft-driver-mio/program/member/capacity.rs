//! Tells the other members how much data this one can hold, so that none of them accepts more.

use std::time::Duration;
use std::{io, thread};

use raft_driver_mio::Replicated;
use raft_driver_mio::kv::Store;
use tracing::info;

use super::limits::Sizes;

/// The announcement is checked repeatedly, because the log may still be replaying, and a snapshot from an older release omits it.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The interval while an announcement waits for a leader. Until it is committed, members with more memory do not know this one's limit.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// Keeps the announcement up to date until the node stops. A member without `--kv` stores the keys too, so it also needs this.
pub(super) fn announce(store: Replicated<Store>, sizes: &Sizes) -> io::Result<()> {
    let (node, capacity) = (store.id().0, sizes.capacity);
    if let Some(limit) = sizes.total {
        info!(event = "memory_limit", node, limit, capacity);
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
