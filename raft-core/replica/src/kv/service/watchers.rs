//! Tracks the clients that wait for changes or a timeout, and checks that this member still receives changes.

use std::collections::BTreeSet;
use std::time::Duration;

use raft_core::LogIndex;

use super::host::Host;
use crate::Refusal;
use crate::kv::contact::Contact;

/// The minimum interval between two checks of the watchers, so that the changes of many entries share one packet.
const MIN_CHECK_INTERVAL: Duration = Duration::from_millis(10);

pub(super) struct Watchers<H: Host> {
    clients: BTreeSet<usize>,
    /// The last entry that the clients were notified of.
    notified: LogIndex,
    /// When the next check is needed. It does not happen before `allowed`.
    needed: Option<Duration>,
    allowed: Duration,
    contact: Contact,
    /// The read that tests whether this member has contact with the cluster.
    probe: Option<H::Read>,
}

impl<H: Host> Watchers<H> {
    pub(super) fn new() -> Self {
        Watchers {
            clients: BTreeSet::new(),
            notified: LogIndex(0),
            needed: None,
            allowed: Duration::ZERO,
            contact: Contact::default(),
            probe: None,
        }
    }

    /// Registers a client that waits for a change, or until `until`. The registration lasts until the next check.
    pub(super) fn add(&mut self, client: usize, until: Duration) {
        self.clients.insert(client);
        self.check_at(until);
    }

    pub(super) fn forget(&mut self, client: usize) {
        self.clients.remove(&client);
    }

    pub(super) fn check_at(&mut self, time: Duration) {
        self.needed = Some(self.needed.map_or(time, |needed| needed.min(time)));
    }

    pub(super) fn deadline(&mut self, host: &mut H) -> Option<Duration> {
        if !self.clients.is_empty()
            && self.needed != Some(Duration::ZERO)
            && host.changed(self.notified).is_some()
        {
            self.check_at(Duration::ZERO);
        }
        Some(self.needed?.max(self.allowed))
    }

    /// If a check is due, removes and returns all clients, and whether entries have been applied.
    pub(super) fn check(&mut self, host: &mut H, now: Duration) -> Option<(BTreeSet<usize>, bool)> {
        self.deadline(host).filter(|due| *due <= now)?;
        self.needed = None;
        self.allowed = now + MIN_CHECK_INTERVAL;
        let applied = host.changed(self.notified);
        self.notified = applied.unwrap_or(self.notified);
        Some((std::mem::take(&mut self.clients), applied.is_some()))
    }

    /// Returns the reason if this member no longer receives changes. Call it once a second while a client waits for changes.
    pub(super) fn lost_contact(&mut self, host: &mut H, now: Duration) -> Option<Refusal> {
        if let Some(outcome) = self.probe.as_mut().and_then(|probe| host.caught_up(probe)) {
            self.probe = None;
            self.contact.answer(outcome);
        }
        if self.contact.ask(now) {
            self.probe = Some(host.begin_read(now));
        }
        self.contact.lost(now)
    }
}
