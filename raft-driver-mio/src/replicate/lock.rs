//! A read-write lock on which threads block, and which tasks can await.
//!
//! The state machine may hold the lock for seconds, and a task that blocked on it would stall its
//! executor. So a task waits to be woken instead. A busy writer would take the lock again before
//! that task is polled, and so starve it. The writer therefore pauses for the tasks that it has
//! woken, but only for a limited time, because their executor may be slow to poll them, or never do
//! so.
//!
//! A reader may read again while it holds the lock. With a plain `RwLock`, it would queue behind a
//! writer that is waiting for it.

use std::ops::Deref;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard};
use std::time::{Duration, Instant};

use super::oneshot::{OneshotReceiver, OneshotSender, oneshot};

/// How long the writer pauses for a woken task. The pause doubles each time that the task comes too
/// late, up to the maximum.
const FIRST_PAUSE: Duration = Duration::from_millis(1);
const MAX_PAUSE: Duration = Duration::from_millis(100);

/// A woken task holds this until it has read. Nothing is sent: the channel disconnects when the
/// last one is dropped.
type Pass = Sender<()>;

pub(super) struct Lock<T> {
    /// Is taken before `value` and released after it, so a writer never waits for `value` itself.
    gate: RwLock<()>,
    value: RwLock<T>,
    queue: Mutex<Queue>,
}

pub(super) struct ReadGuard<'a, T> {
    value: RwLockReadGuard<'a, T>,
    _gate: RwLockReadGuard<'a, ()>,
}

impl<T> Deref for ReadGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

#[derive(Default)]
struct Queue {
    /// The threads that hold the write lock or wait for it. While there is none, taking the read
    /// lock does not block.
    writers: usize,
    tasks: Vec<OneshotSender<Pass>>,
    /// The longest pause that one of the tasks needs.
    pause: Duration,
    /// The tasks that were woken last, and until when a writer waits for them.
    woken: Option<(Receiver<()>, Instant)>,
}

/// Wakes the tasks when the last writer leaves, even if it panics.
struct Writer<'a, T>(&'a Lock<T>);

impl<T> Drop for Writer<'_, T> {
    fn drop(&mut self) {
        let mut queue = self.0.queue();
        queue.writers -= 1;
        if queue.writers > 0 || queue.tasks.is_empty() {
            return;
        }
        let tasks = std::mem::take(&mut queue.tasks);
        let (pass, passes) = channel();
        queue.woken = Some((passes, Instant::now() + std::mem::take(&mut queue.pause)));
        // Unlock first, because a waker may poll its task at once.
        drop(queue);
        tasks.into_iter().for_each(|task| task.send(pass.clone()));
    }
}

impl<T> Lock<T> {
    pub(super) fn new(value: T) -> Self {
        Lock {
            gate: RwLock::new(()),
            value: RwLock::new(value),
            queue: Mutex::default(),
        }
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn write<R>(&self, change: impl FnOnce(&mut T) -> R) -> R {
        let woken = self.queue().woken.take();
        if let Some((passes, until)) = woken {
            let _ = passes.recv_timeout(until.saturating_duration_since(Instant::now()));
        }
        self.queue().writers += 1;
        let _writer = Writer(self);
        let _gate = self.gate.write().unwrap_or_else(PoisonError::into_inner);
        let mut value = self.value.write().unwrap_or_else(PoisonError::into_inner);
        change(&mut value)
    }

    /// Blocks while a thread writes.
    pub(super) fn read(&self) -> ReadGuard<'_, T> {
        let _gate = self.gate.read().unwrap_or_else(PoisonError::into_inner);
        let value = self.read_again();
        ReadGuard { value, _gate }
    }

    /// For a thread that already holds the read lock. This never blocks.
    pub(super) fn read_again(&self) -> RwLockReadGuard<'_, T> {
        self.value.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Is pending while a thread writes.
    pub(super) async fn reading<R>(&self, look: impl FnOnce(&T) -> R) -> R {
        let mut pause = FIRST_PAUSE;
        let mut pass = None;
        loop {
            let woken = match self.read_or_enqueue(pause) {
                Ok(value) => return look(&value),
                Err(woken) => woken,
            };
            drop(pass);
            pass = woken.await;
            pause = MAX_PAUSE.min(pause * 2);
        }
    }

    fn read_or_enqueue(&self, pause: Duration) -> Result<ReadGuard<'_, T>, OneshotReceiver<Pass>> {
        let mut queue = self.queue();
        if queue.writers == 0 {
            return Ok(self.read());
        }
        // Remove cancelled tasks before the list grows, so that timeouts do not leak memory while
        // the writer is stuck.
        if queue.tasks.len() == queue.tasks.capacity() {
            queue.tasks.retain(OneshotSender::is_awaited);
            let waiting = queue.tasks.len();
            queue.tasks.reserve(waiting);
        }
        let (sender, woken) = oneshot();
        queue.tasks.push(sender);
        queue.pause = queue.pause.max(pause);
        Err(woken)
    }
}

#[cfg(test)]
mod tests {
    use std::pin::{Pin, pin};
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::task::{Context, Waker};

    use super::super::oneshot::wait;
    use super::*;

    fn is_pending(future: Pin<&mut impl Future>) -> bool {
        future
            .poll(&mut Context::from_waker(Waker::noop()))
            .is_pending()
    }

    #[test]
    fn tasks_that_are_dropped_or_never_polled_again_do_not_stop_the_writer() {
        let lock = Lock::new(0);
        let mut forgotten = pin!(lock.reading(|value| *value));
        lock.write(|_| {
            assert!(is_pending(forgotten.as_mut()));
            assert!((0..1_000).all(|_| is_pending(pin!(lock.reading(|_| ())))));
            assert!(lock.queue().tasks.len() < 10);
        });
        lock.write(|value| *value = 7);
        assert_eq!(wait(&mut forgotten, Duration::ZERO), Some(7));
    }

    #[test]
    fn a_writer_that_never_rests_does_not_starve_a_task() {
        let lock = Lock::new(());
        let is_done = AtomicBool::new(false);
        let mut task = pin!(lock.reading(|_| ()));
        std::thread::scope(|scope| {
            scope.spawn(|| {
                while !is_done.load(Ordering::SeqCst) {
                    lock.write(|_| std::thread::sleep(5 * FIRST_PAUSE));
                }
            });
            // This executor is slow: it polls only now and then.
            let is_served = (0..5_000).any(|_| {
                std::thread::sleep(12 * FIRST_PAUSE);
                !is_pending(task.as_mut())
            });
            is_done.store(true, Ordering::SeqCst);
            assert!(is_served);
        });
    }
}
