//! Tracks the clients that wait for changes or a timeout, and checks that this member still
//! receives changes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft_core::LogIndex;
use raft_replica::Refusal;

use super::host::Host;
use super::index::Index;
use crate::connection::Connection;
use crate::contact::Contact;
use crate::interest::Interest;
use crate::store::ChangeId;

/// After a check, the next one waits this long for the check itself and for each client that was
/// woken. So a few clients get each change at once, and many get the changes of several entries in
/// one packet.
const PAUSE_PER_CLIENT: Duration = Duration::from_micros(100);
const MAX_PAUSE: Duration = Duration::from_millis(10);

pub(super) struct Watchers<H: Host> {
    clients: BTreeMap<usize, Watcher>,
    index: Index,
    timeouts: BTreeSet<(Duration, usize)>,
    /// The last entry whose changes the index has examined.
    examined: LogIndex,
    /// Whether a check is needed whatever the clients wait for. No check happens before `allowed`.
    is_needed: bool,
    allowed: Duration,
    contact: Contact,
    /// The read that tests whether this member has contact with the cluster.
    probe: Option<H::Read>,
}

/// What one client waits for.
#[derive(Default)]
struct Watcher {
    /// The interests of its `XREAD`, and those of its subscriptions. They have no topic in common.
    interests: [Vec<Interest>; 2],
    memory: usize,
    until: Duration,
}

/// The clients that must be served after a check.
pub(super) struct Due {
    /// The clients that a change concerns. No change up to `skipped` does.
    pub(super) changed: BTreeSet<usize>,
    pub(super) skipped: ChangeId,
    pub(super) timed_out: Vec<usize>,
}

impl<H: Host> Watchers<H> {
    pub(super) fn new() -> Self {
        Watchers {
            clients: BTreeMap::new(),
            index: Index::default(),
            timeouts: BTreeSet::new(),
            examined: LogIndex(0),
            is_needed: false,
            allowed: Duration::ZERO,
            contact: Contact::default(),
            probe: None,
        }
    }

    /// Lets a client skip the changes that did not concern it. Call this before it is served.
    pub(super) fn fast_forward(&self, connection: &mut Connection) {
        if connection.follows() {
            connection.skip_to(self.index.seen);
        }
    }

    /// Records that a client waits for a change, or until `until`. Call this after it has been
    /// served. Returns the memory that this takes.
    pub(super) fn update(
        &mut self,
        client: usize,
        connection: &mut Connection,
        until: Duration,
    ) -> usize {
        if self.index.is_empty() {
            // Changes are not examined while no client waits for any.
            self.index.seen = connection.seen().unwrap_or_default();
            self.examined = LogIndex(0);
        }
        let watcher = self.clients.entry(client).or_default();
        let new = [
            connection.new_stream_interests(),
            connection.new_subscription_interests(),
        ];
        for (old, new) in watcher.interests.iter_mut().zip(new) {
            if let Some(new) = new.filter(|new| new != old) {
                old.iter()
                    .for_each(|interest| self.index.remove(interest, client));
                new.iter()
                    .for_each(|interest| self.index.insert(interest, client));
                watcher.memory -= old.iter().map(Interest::memory).sum::<usize>();
                watcher.memory += new.iter().map(Interest::memory).sum::<usize>();
                *old = new;
            }
        }
        self.timeouts.remove(&(watcher.until, client));
        watcher.until = until;
        if until < Duration::MAX {
            self.timeouts.insert((until, client));
        }
        watcher.memory
    }

    pub(super) fn forget(&mut self, client: usize) {
        if let Some(watcher) = self.clients.remove(&client) {
            self.timeouts.remove(&(watcher.until, client));
            for interest in watcher.interests.iter().flatten() {
                self.index.remove(interest, client);
            }
        }
    }

    /// All clients, for a change that is not in the log.
    pub(super) fn all(&self) -> Due {
        Due {
            changed: self.clients.keys().copied().collect(),
            skipped: self.index.seen,
            timed_out: Vec::new(),
        }
    }

    /// Requests a check even if no client is due.
    pub(super) fn check_soon(&mut self) {
        self.is_needed = true;
    }

    pub(super) fn deadline(&mut self, host: &mut H) -> Option<Duration> {
        self.is_needed =
            self.is_needed || (!self.index.is_empty() && host.changed(self.examined).is_some());
        let due = if self.is_needed {
            Duration::ZERO
        } else {
            self.timeouts.first()?.0
        };
        Some(due.max(self.allowed))
    }

    /// If a check is due, returns the clients to serve.
    pub(super) fn check(&mut self, host: &mut H, now: Duration) -> Option<Due> {
        self.deadline(host).filter(|due| *due <= now)?;
        self.is_needed = false;
        let mut due = Due {
            changed: BTreeSet::new(),
            skipped: self.index.seen,
            timed_out: Vec::new(),
        };
        while self.timeouts.first().is_some_and(|(at, _)| *at <= now) {
            due.timed_out
                .extend(self.timeouts.pop_first().map(|(_, client)| client));
        }
        if !self.index.is_empty()
            && let Some(applied) = host.changed(self.examined)
        {
            match host.peek(|store| self.index.advance(store)) {
                Ok(woken) if woken.has_more => {
                    self.allowed = now;
                    due.changed = woken.clients;
                    return Some(due);
                }
                Ok(woken) => due.changed = woken.clients,
                // The state machine has panicked. Each client finds that out when it is served.
                Err(_) => due.changed = self.clients.keys().copied().collect(),
            }
            self.examined = applied;
        }
        let woken = due.changed.len() + due.timed_out.len();
        self.allowed = now + MAX_PAUSE.min(PAUSE_PER_CLIENT * (1 + woken as u32));
        Some(due)
    }

    /// Returns the reason if this member no longer receives changes. Call it once a second while a
    /// client waits for changes.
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
