//! A value that another thread will supply: a future, which can also be waited for without a runtime.

use std::panic::{RefUnwindSafe, UnwindSafe};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake};
use std::thread::Thread;
use std::time::{Duration, Instant};

use futures_channel::oneshot;

/// The receiving end.
#[derive(Debug)]
pub(crate) struct Promise<T>(oneshot::Receiver<T>);

/// The supplying end. If it is dropped, the promise yields `None`.
#[derive(Debug)]
pub(crate) struct Supplier<T>(oneshot::Sender<T>);

pub(crate) fn promise<T>() -> (Supplier<T>, Promise<T>) {
    let (sender, receiver) = oneshot::channel();
    (Supplier(sender), Promise(receiver))
}

impl<T> Supplier<T> {
    pub(crate) fn supply(self, value: T) {
        // The receiver may have left.
        let _ = self.0.send(value);
    }

    /// Whether somebody still has the promise.
    pub(crate) fn is_awaited(&self) -> bool {
        !self.0.is_canceled()
    }
}

impl<T> Promise<T> {
    /// The value, if it has arrived.
    pub(crate) fn take(&mut self) -> Option<T> {
        self.0.try_recv().ok().flatten()
    }
}

// Public types hold promises. The channel moves a value whole, so no panic leaves it half changed.
impl<T> UnwindSafe for Promise<T> {}
impl<T> RefUnwindSafe for Promise<T> {}

impl<T> Future for Promise<T> {
    type Output = Option<T>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<T>> {
        Pin::new(&mut self.0).poll(context).map(Result::ok)
    }
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// Waits for a future on this thread. `None` after the timeout.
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
