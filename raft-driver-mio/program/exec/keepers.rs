//! Manages the supervisor's keeper process, and replaces it if it dies.

use std::ffi::OsString;
use std::io;
use std::process::Stdio;
use std::sync::mpsc::Sender;
use std::time::{Duration, Instant};

use raft_core::NodeId;
use rustix::process::Pid;
use tracing::error;

use super::descendants::Descendants;
use super::events::{Event, SharedLink, lock};
use super::link::Keeper;
use super::protocol::Order;

/// The minimum time between two keeper starts.
const MIN_RESTART_INTERVAL: Duration = Duration::from_secs(1);

/// A process that is still there this long after SIGKILL is reported. The kill is then repeated at the same interval.
pub(super) const KILL_TIME: Duration = Duration::from_secs(1);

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
    /// Whether processes of a lost keeper have outlived their kill. No other keeper may start until they are gone.
    pub(super) has_survivors: bool,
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
            has_survivors: false,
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

    pub(super) fn pid(&self) -> Option<Pid> {
        self.current.as_ref().map(Keeper::pid)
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
    /// reparented to this process, and must be killed here. Repeat this while there are survivors.
    pub(super) fn clean_up(&mut self, node: NodeId, program: Option<Pid>) {
        *lock(&self.link) = None;
        if let Some(mut keeper) = self.current.take() {
            // A keeper that was stopped for a long time has lost its connection, but is still alive.
            keeper.kill();
            keeper.wait();
        }
        let is_first = !self.has_survivors;
        let deadline = Instant::now() + if is_first { KILL_TIME } else { Duration::ZERO };
        self.has_survivors = !self
            .descendants
            .kill_until(Some(deadline), program, |_, _| {});
        if is_first && self.has_survivors {
            let pids = self.descendants.children().unwrap_or_default();
            let pids = Vec::from_iter(pids.iter().map(Pid::to_string)).join(",");
            let remedy = "two instances may run: kill these processes and their descendants before you restart this node, whose stop \
                          waits for them; unless they were blocked on a device, then run raft exec as their user, or give it CAP_KILL";
            error!(event = "program_survived", node = node.0, pids, remedy);
        }
    }
}
