//! Limits how long a future waits, without the timers of a runtime.
//!
//! The member's threads may hang in the disk or the state machine just when a timeout is needed, so
//! the timers have a thread of their own. All timeouts are equally long. A new one therefore never
//! expires before that thread's next wakeup, and need not notify it.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::Poll;
use std::time::{Duration, Instant};

use super::oneshot::{OneshotReceiver, OneshotSender, oneshot, push};
use crate::worker::spawn;

/// The shortest pause of the thread, so that it handles a stream of timeouts in batches.
const RESOLUTION: Duration = Duration::from_millis(50);

pub(super) struct Timeouts {
    length: Duration,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// In the order of their deadlines. Dropping a supplier wakes its task.
    timers: Vec<(Instant, OneshotSender<()>)>,
    /// The thread starts with the first timer, and exits when this is dropped.
    thread: Option<Sender<()>>,
}

impl Timeouts {
    pub(super) fn new(length: Duration) -> Arc<Timeouts> {
        let state = Mutex::default();
        Arc::new(Timeouts { length, state })
    }

    /// Returns `None` on timeout. That happens at once if the system refuses the thread, because
    /// the wait might otherwise never end.
    pub(super) async fn limit<F: Future>(self: &Arc<Self>, future: F) -> Option<F::Output> {
        let mut future = pin!(future);
        let mut timer = None;
        poll_fn(|context| {
            if let Poll::Ready(output) = future.as_mut().poll(context) {
                return Poll::Ready(Some(output));
            }
            let timer = timer.get_or_insert_with(|| self.start_timer());
            Pin::new(timer).poll(context).map(|_| None)
        })
        .await
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn start_timer(self: &Arc<Self>) -> OneshotReceiver<()> {
        let (sender, timer) = oneshot();
        let mut state = self.state();
        if state.thread.is_none() {
            let timeouts = Arc::downgrade(self);
            let (sender, dropped) = channel();
            match spawn("raft-timeouts", move || run(&timeouts, &dropped)) {
                Ok(_) => state.thread = Some(sender),
                Err(_) => return timer,
            }
        }
        push(&mut state.timers, Instant::now() + self.length, sender);
        timer
    }

    /// Wakes the tasks whose time is up, and returns the earliest time at which that can happen
    /// again.
    fn expire(&self) -> Instant {
        let mut state = self.state();
        let now = Instant::now();
        let count = state.timers.partition_point(|(due, _)| *due <= now);
        let expired: Vec<_> = state.timers.drain(..count).collect();
        let next = state
            .timers
            .first()
            .map_or(now + self.length, |timer| timer.0);
        // Unlock first, because a waker may poll its task at once.
        drop(state);
        drop(expired);
        next
    }
}

fn run(timeouts: &Weak<Timeouts>, dropped: &Receiver<()>) {
    let expire = || Some(timeouts.upgrade()?.expire());
    while let Some(next) = expire() {
        let pause = next.saturating_duration_since(Instant::now());
        if dropped.recv_timeout(pause.max(RESOLUTION)) == Err(RecvTimeoutError::Disconnected) {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::super::oneshot::wait;
    use super::*;

    const HOUR: Duration = Duration::from_hours(1);

    #[test]
    fn a_future_times_out_even_if_the_thread_was_idle() {
        let timeouts = Timeouts::new(Duration::from_millis(1));
        for _ in 0..3 {
            let mut limited = pin!(timeouts.limit(pending::<()>()));
            assert_eq!(wait(&mut limited, Duration::from_secs(120)), Some(None));
        }
    }

    #[test]
    fn a_future_that_is_ready_needs_no_thread() {
        let timeouts = Timeouts::new(HOUR);
        let mut limited = pin!(timeouts.limit(ready(7)));
        assert_eq!(wait(&mut limited, Duration::ZERO), Some(Some(7)));
        assert!(timeouts.state().thread.is_none());
    }

    #[test]
    fn dropped_futures_take_no_memory_and_the_others_keep_waiting() {
        let timeouts = Timeouts::new(HOUR);
        let mut kept = timeouts.start_timer();
        (0..1_000).for_each(|_| drop(timeouts.start_timer()));
        timeouts.expire();
        assert!(timeouts.state().timers.len() < 10);
        assert_eq!(wait(&mut kept, Duration::ZERO), None);
    }
}
