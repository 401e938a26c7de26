//! A oneshot channel whose receiver is a future, and a way to block on a future without a runtime.

use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::Thread;
use std::time::{Duration, Instant};

/// The receiving end.
#[derive(Debug)]
pub(crate) struct OneshotReceiver<T>(Arc<Mutex<Slot<T>>>);

/// The sending end. If it is dropped, the channel yields `None`. Unlike with a channel, the value
/// can be stored while a lock is held, and the receiver woken after the lock is released.
#[derive(Debug)]
pub(crate) struct OneshotSender<T>(Option<Arc<Mutex<Slot<T>>>>);

#[derive(Debug)]
enum Slot<T> {
    Open(Option<Waker>),
    Closed(Option<T>),
}

fn lock<T>(slot: &Mutex<T>) -> MutexGuard<'_, T> {
    slot.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(crate) fn oneshot<T>() -> (OneshotSender<T>, OneshotReceiver<T>) {
    let slot = Arc::new(Mutex::new(Slot::Open(None)));
    (
        OneshotSender(Some(Arc::clone(&slot))),
        OneshotReceiver(slot),
    )
}

/// Adds a waiter. Abandoned waiters are removed before the list grows, so that timeouts do not leak
/// memory.
pub(super) fn push<K, T>(
    waiting: &mut Vec<(K, OneshotSender<T>)>,
    key: K,
    sender: OneshotSender<T>,
) {
    if waiting.len() == waiting.capacity() {
        waiting.retain(|(_, sender)| sender.is_awaited());
        waiting.reserve(waiting.len());
    }
    waiting.push((key, sender));
}

impl<T> OneshotSender<T> {
    pub(crate) fn send(mut self, value: T) {
        self.close(Some(value)).into_iter().for_each(Waker::wake);
    }

    #[must_use = "wake the receiver"]
    pub(crate) fn close(&mut self, value: Option<T>) -> Option<Waker> {
        match std::mem::replace(&mut *lock(&*self.0.take()?), Slot::Closed(value)) {
            Slot::Open(waker) => waker,
            Slot::Closed(_) => None,
        }
    }

    /// Whether the receiver still exists.
    pub(crate) fn is_awaited(&self) -> bool {
        self.0
            .as_ref()
            .is_some_and(|slot| Arc::strong_count(slot) > 1)
    }
}

impl<T> Drop for OneshotSender<T> {
    fn drop(&mut self) {
        self.close(None).into_iter().for_each(Waker::wake);
    }
}

impl<T> OneshotReceiver<T> {
    /// Whether no value is there, and none will arrive.
    pub(super) fn is_closed_and_empty(&self) -> bool {
        matches!(*lock(&self.0), Slot::Closed(None))
    }

    /// The value, if it has arrived.
    pub(crate) fn take(&mut self) -> Option<T> {
        match &mut *lock(&self.0) {
            Slot::Open(_) => None,
            Slot::Closed(value) => value.take(),
        }
    }
}

impl<T> Drop for OneshotReceiver<T> {
    fn drop(&mut self) {
        if Arc::strong_count(&self.0) > 1 {
            // Drop the waker, which would otherwise keep its task alive.
            let _waker = std::mem::replace(&mut *lock(&self.0), Slot::Closed(None));
        }
    }
}

impl<T> Future for OneshotReceiver<T> {
    type Output = Option<T>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<T>> {
        let _earlier = match &mut *lock(&self.0) {
            Slot::Open(waker) => waker.replace(context.waker().clone()),
            Slot::Closed(value) => return Poll::Ready(value.take()),
        };
        Poll::Pending
    }
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// Blocks this thread on a future. Returns `None` on timeout.
pub(crate) fn wait<F: Future + Unpin>(future: &mut F, timeout: Duration) -> Option<F::Output> {
    let waker = Arc::new(Unpark(std::thread::current())).into();
    let mut context = Context::from_waker(&waker);
    let began = Instant::now();
    loop {
        if let Poll::Ready(value) = Pin::new(&mut *future).poll(&mut context) {
            return Some(value);
        }
        let left = timeout.checked_sub(began.elapsed())?;
        std::thread::park_timeout(left);
    }
}
