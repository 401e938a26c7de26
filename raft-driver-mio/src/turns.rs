//! The node's thread, which runs a turn of the event loop and then sleeps until a socket or timer
//! is ready. While it sleeps, other threads may run turns.

use std::io::ErrorKind;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use mio::{Events, Poll};
use tracing::info;

use crate::clock::now;
use crate::command::{Turns, Wakeup};
use crate::error::NodeError;
use crate::node::Driver;

struct Slot {
    /// `None` after the node has stopped.
    driver: Option<Driver>,
    /// The latest time at which the node's thread will wake up.
    wakes_at: Duration,
}

/// `poll` rounds its timeout up to this, so a deadline that moves forward by less is no reason to
/// wake the thread.
const POLL_RESOLUTION: Duration = Duration::from_millis(1);

impl Turns for Mutex<Slot> {
    fn try_turn(&self) -> bool {
        let Ok(mut slot) = self.try_lock() else {
            return false;
        };
        let wakes_at = slot.wakes_at;
        let due = slot.driver.as_mut().and_then(Driver::take_guest_turn);
        due.is_some_and(|due| wakes_at <= due + POLL_RESOLUTION)
    }
}

/// Ensures that the driver is dropped on the node's thread, even after a panic, because dropping it
/// joins the other threads.
struct Owner(Arc<Mutex<Slot>>);

impl Drop for Owner {
    fn drop(&mut self) {
        let mut slot = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let _driver = slot.driver.take();
        drop(slot);
    }
}

pub(crate) fn run(mut driver: Driver, mut poll: Poll, wakeup: &Wakeup) {
    let shared = Arc::clone(&driver.shared);
    let node = driver.member.settings().config.id().0;
    let term = driver.member.state().current_term().0;
    info!(event = "ready", node, term, listen = %driver.network.listen);
    driver.refresh_address();
    driver.process_outputs();
    let owner = Owner(Arc::new(Mutex::new(Slot {
        driver: Some(driver),
        wakes_at: Duration::ZERO,
    })));
    wakeup
        .node
        .get_or_init(|| Arc::downgrade(&owner.0) as Weak<dyn Turns>);
    // The driver is dropped afterwards. That fails the pending calls, whose callers then look for
    // the cause, and it waits for a state machine that may hang.
    match take_turns(&owner, &mut poll, wakeup) {
        Ok(()) => info!(event = "stopped", node),
        Err(error) => shared.fail(error),
    }
}

fn take_turns(owner: &Owner, poll: &mut Poll, wakeup: &Wakeup) -> Result<(), NodeError> {
    let mut events = Events::with_capacity(64);
    loop {
        wakeup.reset();
        let mut slot = owner.0.lock().map_err(|_| NodeError::Panicked)?;
        let driver = slot.driver.as_mut().ok_or(NodeError::Panicked)?;
        let due = driver.take_own_turn(&events).unwrap_or_default();
        if let Some(result) = driver.take_end() {
            return result;
        }
        slot.wakes_at = due;
        drop(slot);
        let wait =
            Some(due.saturating_sub(now())).filter(|wait| !wait.is_zero() && wakeup.may_sleep());
        match poll.poll(&mut events, Some(wait.unwrap_or_default())) {
            Err(error) if error.kind() != ErrorKind::Interrupted => {
                return Err(NodeError::Poll(error));
            }
            Ok(()) | Err(_) => {}
        }
    }
}
