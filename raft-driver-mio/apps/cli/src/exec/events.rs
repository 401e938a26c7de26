//! The supervisor's helper threads, which report events and forward lease extensions to the keeper.

use std::io;
use std::sync::mpsc::Sender;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use raft_driver_mio::{Handle, Work};
use signal_hook::iterator::Signals;

use super::link::Link;
use super::protocol::{Notice, Order, nanoseconds};
use crate::member::Restores;
use crate::member::background::Task;

/// Timeout when nothing is due.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_hours(1);

/// What wakes the driver.
pub(super) enum Input {
    /// The state of the node changed.
    Changed,
    Signal(i32),
    /// The node has responded to the leadership transfer request.
    TransferFinished,
    /// A notice from the keeper with this number, or `None` when its connection closes.
    Keeper(u64, Option<Notice>),
    /// The same from the keeper of the health checks.
    HealthKeeper(u64, Option<Notice>),
}

/// The connection to the current keeper, shared with the thread that extends the lease.
pub(super) type SharedLink = Arc<Mutex<Option<Link>>>;

pub(super) fn report_changes(handle: &Handle, restores: &Restores, events: &Sender<Input>) {
    let sender = events.clone();
    restores
        .on_change
        .get_or_init(|| Box::new(move || _ = sender.send(Input::Changed)));
    let mut states = handle.subscribe();
    let events = events.clone();
    thread::spawn(move || {
        while states.wait_changed(Duration::MAX).is_some() && events.send(Input::Changed).is_ok() {}
    });
}

pub(super) fn report_signals(mut signals: Signals, events: &Sender<Input>) {
    let events = events.clone();
    thread::spawn(move || {
        for signal in &mut signals {
            let _ = events.send(Input::Signal(signal));
        }
    });
}

/// Starts the task that transfers leadership after the child has exited.
pub(super) fn start_transfer_task(handle: &Handle, events: &Sender<Input>) -> io::Result<Task> {
    let handle = handle.clone();
    let events = events.clone();
    Task::start("raft-hand-over", move || {
        // This fails if no other node can take over, or if this one is not the leader.
        let _ = handle.hand_over(None, Work::Ended);
        let _ = events.send(Input::TransferFinished);
    })
}

/// Forwards each lease extension to the keeper, on a thread that nothing else can block.
pub(super) fn extend_lease(handle: &Handle, link: &SharedLink) {
    let handle = handle.clone();
    let link = Arc::clone(link);
    thread::spawn(move || {
        let mut seen = None;
        while !handle.latest().stopped {
            let lease = handle.wait_lease(seen, IDLE_TIMEOUT);
            if let (Some((term, until)), Some(link)) = (lease, &*lock(&link)) {
                link.send(&Order::Extend {
                    term: term.0,
                    until: nanoseconds(until.since_start()),
                });
            }
            seen = lease;
        }
    });
}

pub(super) fn lock(link: &Mutex<Option<Link>>) -> MutexGuard<'_, Option<Link>> {
    link.lock().unwrap_or_else(PoisonError::into_inner)
}
