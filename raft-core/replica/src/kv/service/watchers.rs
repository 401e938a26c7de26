//! The clients that wait for changes or for a time, and whether their member still learns of changes.

use std::collections::BTreeSet;
use std::time::Duration;

use raft_core::LogIndex;

use super::host::Host;
use crate::Refusal;
use crate::kv::contact::Contact;

/// The shortest time between two looks at the watchers, so that the changes of many entries share a packet.
const LOOK: Duration = Duration::from_millis(10);

pub(super) struct Watchers<H: Host> {
    clients: BTreeSet<usize>,
    /// The last entry of which they were told.
    told: LogIndex,
    /// When the next look is needed, and when it is allowed.
    needed: Option<Duration>,
    allowed: Duration,
    contact: Contact,
    /// The read that tells whether this member has contact.
    probe: Option<H::Read>,
}

impl<H: Host> Watchers<H> {
    pub(super) fn new() -> Self {
        Watchers {
            clients: BTreeSet::new(),
            told: LogIndex(0),
            needed: None,
            allowed: Duration::ZERO,
            contact: Contact::default(),
            probe: None,
        }
    }

    /// Until the next look, the client waits for a change, or for `until`.
    pub(super) fn add(&mut self, client: usize, until: Duration) {
        self.clients.insert(client);
        self.look_at(until);
    }

    pub(super) fn forget(&mut self, client: usize) {
        self.clients.remove(&client);
    }

    pub(super) fn look_at(&mut self, time: Duration) {
        self.needed = Some(self.needed.map_or(time, |needed| needed.min(time)));
    }

    pub(super) fn deadline(&mut self, host: &mut H) -> Option<Duration> {
        if !self.clients.is_empty()
            && self.needed != Some(Duration::ZERO)
            && host.changed(self.told).is_some()
        {
            self.look_at(Duration::ZERO);
        }
        Some(self.needed?.max(self.allowed))
    }

    /// If a look is due: takes the clients, and tells whether entries were applied.
    pub(super) fn look(&mut self, host: &mut H, now: Duration) -> Option<(BTreeSet<usize>, bool)> {
        self.deadline(host).filter(|due| *due <= now)?;
        (self.needed, self.allowed) = (None, now + LOOK);
        let applied = host.changed(self.told);
        self.told = applied.unwrap_or(self.told);
        Some((std::mem::take(&mut self.clients), applied.is_some()))
    }

    /// Why this member learns of no changes. Call it once a second while a client needs to know.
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
