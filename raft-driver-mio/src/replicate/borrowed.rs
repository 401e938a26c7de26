//! Lets the state machine's thread borrow the thread of a lane, so that memory is allocated there.

use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use crate::node::LaneWork;

/// A lane that takes longer to begin the work is busy with a job of its own. That can take seconds,
/// and commands must not wait for it.
const PATIENCE: Duration = Duration::from_millis(20);

/// Runs `work` on the lane's thread, or on this one if the lane is busy. Returns when the work has
/// ended.
pub(super) fn run_on<T: Send + 'static>(
    lane: &Sender<LaneWork>,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    let slot = Arc::new(Mutex::new(Some(work)));
    let take = move || slot.lock().unwrap_or_else(PoisonError::into_inner).take();
    let take_there = take.clone();
    let (sender, result) = channel();
    let _ = lane.send(LaneWork::Borrowed(Box::new(move || {
        let _ = take_there().map(|work| sender.send(work()));
    })));
    result
        .recv_timeout(PATIENCE)
        .unwrap_or_else(|_| match take() {
            Some(work) => work(),
            None => result.recv().expect("the lane's thread has panicked"),
        })
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};
    use std::thread;

    use super::*;

    fn run(work: LaneWork) {
        match work {
            LaneWork::Borrowed(run) => run(),
            LaneWork::Job(_) => unreachable!(),
        }
    }

    #[test]
    fn an_idle_lane_runs_the_work() {
        let (lane, queue) = channel();
        let worker = thread::spawn(move || queue.into_iter().for_each(run));
        // On a busy machine, the lane may be too late for some attempts.
        assert!(
            (0..1_000).any(|_| run_on(&lane, || thread::current().id()) == worker.thread().id())
        );
    }

    #[test]
    fn the_caller_runs_the_work_once_if_the_lane_is_busy() {
        let (lane, queue) = channel();
        let runs = Arc::new(AtomicU32::new(0));
        let counter = Arc::clone(&runs);
        assert_eq!(
            run_on(&lane, move || counter.fetch_add(1, Ordering::SeqCst)),
            0
        );
        // The queue no longer refers to anything of the work.
        assert_eq!(Arc::strong_count(&runs), 1);
        queue.try_iter().for_each(run);
        assert_eq!(runs.load(Ordering::SeqCst), 1);
    }
}
