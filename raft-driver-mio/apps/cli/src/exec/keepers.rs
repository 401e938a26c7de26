//! Starts and kills the supervisor's keeper processes, of which there is one at a time.

use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::process::Stdio;
use std::sync::mpsc::Sender;
use std::time::{Duration, Instant};

use rustix::process::Pid;

use super::descendants::Descendants;
use super::events::{Input, SharedLink, lock};
use super::link::Keeper;
use super::protocol::Order;

pub(super) struct Keepers {
    command: Vec<OsString>,
    grace: Duration,
    descendants: Descendants,
    /// The file with the node's prepared transfer, which each keeper receives.
    transfer_file: Option<File>,
    events: Sender<Input>,
    link: SharedLink,
    current: Option<Keeper>,
    /// The number of keepers started so far, which identifies the current one.
    number: u64,
}

impl Keepers {
    pub(super) fn new(
        command: Vec<OsString>,
        grace: Duration,
        descendants: Descendants,
        transfer_file: Option<File>,
        events: Sender<Input>,
    ) -> Keepers {
        Keepers {
            command,
            grace,
            descendants,
            transfer_file,
            events,
            link: SharedLink::default(),
            current: None,
            number: 0,
        }
    }

    pub(super) fn link(&self) -> &SharedLink {
        &self.link
    }

    pub(super) fn start(&mut self) -> io::Result<()> {
        self.number += 1;
        let number = self.number;
        let events = self.events.clone();
        let report = move |notice| drop(events.send(Input::Keeper(number, notice)));
        let file = self.transfer_file.as_ref();
        let keeper = Keeper::start(&self.command, self.grace, Stdio::inherit(), file, report)?;
        *lock(&self.link) = Some(keeper.link());
        self.current = Some(keeper);
        Ok(())
    }

    pub(super) fn pid(&self) -> Option<Pid> {
        self.current.as_ref().map(Keeper::pid)
    }

    /// Whether the keeper with this number is the current one. What an earlier one still reports is
    /// out of date.
    pub(super) fn is_current(&self, number: u64) -> bool {
        number == self.number && self.current.is_some()
    }

    /// Sends an order to the keeper, if there is one.
    pub(super) fn send(&self, order: &Order) {
        lock(&self.link).iter().for_each(|link| link.send(order));
    }

    /// Lets the keeper outlive this process, so that it can send the prepared transfer.
    pub(super) fn leave_running(&mut self) {
        if self.transfer_file.is_some() {
            std::mem::forget(self.current.take());
        }
    }

    /// Kills the keeper, and with it the child.
    pub(super) fn kill(&mut self) {
        self.current.iter_mut().for_each(Keeper::kill);
    }

    /// Kills the keeper, `group`, and all other descendants of this process. The error lists the
    /// pids that are left after `patience`.
    pub(super) fn kill_orphans(
        &mut self,
        group: Option<u32>,
        patience: Duration,
    ) -> Result<(), String> {
        *lock(&self.link) = None;
        if let Some(mut keeper) = self.current.take() {
            // A keeper that has hung for a long time has lost its connection, but is still alive.
            keeper.kill();
            keeper.wait();
        }
        let group = group.and_then(|group| Pid::from_raw(group.try_into().ok()?));
        let deadline = Some(Instant::now() + patience);
        if self.descendants.kill_until(deadline, group, |_, _| {}) {
            return Ok(());
        }
        let pids = self.descendants.children().unwrap_or_default();
        Err(Vec::from_iter(pids.iter().map(Pid::to_string)).join(","))
    }
}
