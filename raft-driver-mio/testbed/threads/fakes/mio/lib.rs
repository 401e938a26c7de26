//! mio with real sockets and wakers, but a `Poll` that sleeps in the scheduler. All threads share
//! one of the operating system's, which must never block.

use std::io;
use std::os::fd::AsFd;
use std::time::Duration;

pub use mio::*;

pub struct Poll(mio::Poll);

impl Poll {
    pub fn new() -> io::Result<Poll> {
        mio::Poll::new().map(Poll)
    }

    pub fn registry(&self) -> &Registry {
        self.0.registry()
    }

    pub fn poll(&mut self, events: &mut Events, timeout: Option<Duration>) -> io::Result<()> {
        scheduler::sleep(self.registry().as_fd().try_clone_to_owned()?, timeout);
        self.0.poll(events, Some(Duration::ZERO))
    }
}
