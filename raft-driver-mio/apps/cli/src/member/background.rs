//! Background tasks for calls that can block on the node, and so on its disk. Each task has its own
//! thread.

use std::io;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;

/// A task that runs whenever it is requested. Requests that arrive before it begins are merged into
/// one.
#[derive(Debug)]
pub(crate) struct Task(SyncSender<()>);

impl Task {
    pub(crate) fn start(name: &str, mut work: impl FnMut() + Send + 'static) -> io::Result<Task> {
        let (sender, requests) = sync_channel(1);
        thread::Builder::new()
            .name(name.to_owned())
            .spawn(move || requests.iter().for_each(|()| work()))?;
        Ok(Task(sender))
    }

    pub(crate) fn request(&self) {
        // This fails if a request is already pending.
        let _ = self.0.try_send(());
    }
}
