//! Manages the supervisor's keeper process, and replaces it if it dies.

use std::ffi::OsString;
use std::io;
use std::process::Stdio;
use std::sync::mpsc::Sender;
use std::time::{Duration, Instant};

use rustix::process::Pid;

use super::descendants::Descendants;
use super::events::{Event, SharedLink, lock};
use super::link::Keeper;
use super::protocol::Order;

/// The minimum time between two keeper starts.
const MIN_RESTART_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Keepers {
    command: Vec<OsString>,
    grace: Duration,
    descendants: Descendants,
    events: Sender<Event>,
    link: SharedLink,
    current: Option<Keeper>,
    /// The number of keepers started so far, which identifies the current one.
    number: u64,
    last_start: Option<Instant>,
}

impl Keepers {
    pub(super) fn new(
        command: Vec<OsString>,
        grace: Duration,
        descendants: Descendants,
        events: Sender<Event>,
    ) -> Keepers {
        Keepers {
            command,
            grace,
            descendants,
            events,
            link: SharedLink::default(),
            current: None,
            number: 0,
            last_start: None,
        }
    }

    pub(super) fn link(&self) -> &SharedLink {
        &self.link
    }

    /// When the next keeper may start, or `None` if one is running.
    pub(super) fn next_start(&self) -> Option<Instant> {
        match self.last_start {
            _ if self.current.is_some() => None,
            None => Some(Instant::now()),
            Some(at) => Some(at + MIN_RESTART_INTERVAL),
        }
    }

    pub(super) fn start(&mut self) -> io::Result<()> {
        self.number += 1;
        self.last_start = Some(Instant::now());
        let (number, events) = (self.number, self.events.clone());
        let keeper = Keeper::start(&self.command, self.grace, Stdio::inherit(), move |notice| {
            let _ = events.send(Event::Keeper(number, notice));
        })?;
        *lock(&self.link) = Some(keeper.link());
        self.current = Some(keeper);
        Ok(())
    }

    /// Whether the keeper with this number is the current one.
    pub(super) fn is_current(&self, number: u64) -> bool {
        number == self.number
    }

    /// Returns false if there is no keeper.
    pub(super) fn send(&self, order: &Order) -> bool {
        let link = lock(&self.link);
        link.as_ref().inspect(|link| link.send(order)).is_some()
    }

    /// Kills the keeper, and with it the child.
    pub(super) fn kill(&mut self) {
        self.current.iter_mut().for_each(Keeper::kill);
    }

    /// Cleans up after a keeper whose connection has closed. The kernel kills the child of a dead keeper, but the child's descendants are
    /// reparented to this process, and must be killed here.
    pub(super) fn clean_up(&mut self, program: Option<Pid>) {
        *lock(&self.link) = None;
        if let Some(mut keeper) = self.current.take() {
            // A keeper that was stopped for a long time has lost its connection, but is still alive.
            keeper.kill();
            keeper.wait();
        }
        self.descendants.kill(program, |_, _| {});
    }
}
