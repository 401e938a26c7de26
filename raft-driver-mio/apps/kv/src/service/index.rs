//! Finds the clients that a change concerns, so that the cost of a write does not depend on how
//! many clients wait for other keys.
//!
//! The index examines each change once. It keeps this invariant: up to [`Index::seen`], a client
//! has been woken for every change that matches its interests. A client that has not been woken can
//! therefore skip all those changes.

use std::collections::BTreeSet;

use super::trie::{Trie, Walk};
use crate::budget::{Budget, STEPS_PER_SLICE};
use crate::bytes::Bytes;
use crate::interest::{Interest, KEYEVENT_CHANNEL, KEYSPACE_CHANNEL, Topic};
use crate::store::{ChangeId, ChangeRef, Event, Store, matches};

/// The work for one change. Beyond it, all clients are woken, and each matches its own patterns
/// while it takes turns with the others.
const MAX_STEPS_PER_CHANGE: u64 = STEPS_PER_SLICE;

#[derive(Debug, Default)]
pub(super) struct Index {
    /// The patterns of each [`Topic`].
    tries: [Trie; 3],
    clients: BTreeSet<(Interest, usize)>,
    /// The last change that has been examined.
    pub(super) seen: ChangeId,
}

/// The result of examining some changes.
pub(super) struct Woken {
    pub(super) clients: BTreeSet<usize>,
    /// Whether changes remain, because the work for one slice is done.
    pub(super) has_more: bool,
}

impl Index {
    pub(super) fn is_empty(&self) -> bool {
        self.clients.is_empty()
    }

    pub(super) fn insert(&mut self, interest: &Interest, client: usize) {
        if self.clients_of(interest).next().is_none() {
            self.tries[interest.topic as usize].insert(&interest.pattern);
        }
        self.clients.insert((interest.clone(), client));
    }

    pub(super) fn remove(&mut self, interest: &Interest, client: usize) {
        self.clients.remove(&(interest.clone(), client));
        if self.clients_of(interest).next().is_none() {
            self.tries[interest.topic as usize].remove(&interest.pattern);
        }
    }

    fn clients_of(&self, interest: &Interest) -> impl Iterator<Item = usize> + use<'_> {
        let range = (interest.clone(), 0)..=(interest.clone(), usize::MAX);
        self.clients.range(range).map(|(_, client)| *client)
    }

    /// Examines the next changes.
    pub(super) fn advance(&mut self, store: &Store) -> Woken {
        let found = self.search(store);
        let last = store.changes().last();
        let Some((search, seen)) = found else {
            self.seen = last;
            let clients = self.clients.iter().map(|(_, client)| *client).collect();
            let has_more = false;
            return Woken { clients, has_more };
        };
        let mut clients = BTreeSet::new();
        for (topic, pattern) in search.matched {
            let pattern = pattern.clone();
            clients.extend(self.clients_of(&Interest { topic, pattern }));
        }
        if search.is_flushed {
            let streams = self.clients.iter();
            let streams = streams.take_while(|(interest, _)| interest.topic == Topic::Key);
            clients.extend(streams.map(|(_, client)| *client));
        }
        self.seen = seen;
        let has_more = seen < last;
        Woken { clients, has_more }
    }

    /// Returns the matches and the last examined change, or `None` if any client may be concerned.
    fn search(&self, store: &Store) -> Option<(Search<'_>, ChangeId)> {
        let mut search = Search::default();
        let starts = self.starts()?;
        let mut work = 0;
        // If changes have been discarded, for example by a snapshot, the clients must learn that
        // they may have missed some.
        for change in store.changes().after(self.seen)? {
            search.steps = MAX_STEPS_PER_CHANGE;
            search.examine(change, &starts)?;
            work += 1 + MAX_STEPS_PER_CHANGE - search.steps;
            if work > STEPS_PER_SLICE {
                return Some((search, change.id));
            }
        }
        Some((search, store.changes().last()))
    }

    fn starts(&self) -> Option<[Start<'_>; 4]> {
        let start = |topic, head| {
            let trie = &self.tries[topic as usize];
            let mut walk = if trie.is_empty() {
                Walk::default()
            } else {
                Walk::new(trie)
            };
            walk.feed(head, &mut { MAX_STEPS_PER_CHANGE })?;
            Some(Start { topic, head, walk })
        };
        Some([
            start(Topic::Key, b"")?,
            start(Topic::Message, b"")?,
            start(Topic::Notification, KEYSPACE_CHANNEL)?,
            start(Topic::Notification, KEYEVENT_CHANNEL)?,
        ])
    }
}

/// The state of a topic's automaton after the bytes with which all its texts begin.
struct Start<'a> {
    topic: Topic,
    head: &'static [u8],
    walk: Walk<'a>,
}

#[derive(Default)]
struct Search<'a> {
    matched: BTreeSet<(Topic, &'a Bytes)>,
    is_flushed: bool,
    /// The events whose channel has been matched. It does not depend on the key.
    events: Vec<Event>,
    walk: Walk<'a>,
    /// The steps that remain for the current change.
    steps: u64,
}

impl<'a> Search<'a> {
    /// Returns `None` if the change needs too much work.
    fn examine(&mut self, change: ChangeRef, starts: &[Start<'a>; 4]) -> Option<()> {
        let [keys, messages, keyspace, keyevent] = starts;
        match change.event() {
            Event::Message(_) => self.find(messages, change.key)?,
            Event::Flushed => self.is_flushed = true,
            event => {
                self.find(keys, change.key)?;
                self.find(keyspace, change.key)?;
                if !self.events.contains(event) {
                    self.events.push(event.clone());
                    self.find(keyevent, event.name().as_bytes())?;
                }
            }
        }
        Some(())
    }

    fn find(&mut self, start: &Start<'a>, text: &[u8]) -> Option<()> {
        if start.walk.has_ended() {
            return Some(());
        }
        self.walk.reset_to(&start.walk);
        self.walk.feed(text, &mut self.steps)?;
        for pattern in self.walk.candidates() {
            let mut budget = Budget::new(Some(self.steps));
            if !self.matched.contains(&(start.topic, pattern))
                && matches(pattern, &[start.head, text].concat(), &mut budget).ok()?
            {
                self.matched.insert((start.topic, pattern));
            }
            self.steps = self.steps.checked_sub(1 + budget.steps)?;
        }
        Some(())
    }
}
