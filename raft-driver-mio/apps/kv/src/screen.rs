//! Decides which writes may enter the log during a [shortage of memory](super::pressure): those
//! that need no new memory.
//!
//! Reads, deletes, lock renewals, counters and values that are no longer than the old ones
//! continue. The decision is made before the proposal, because a refused write in the log would
//! itself take memory, and because every release must apply an entry alike. A write can therefore
//! still race with a delete, but it then takes no more than its key has just freed.

use std::collections::BTreeSet;
use std::time::Duration;

use super::budget::discarded;
use super::bytes::{Bytes, Key, MAX_INLINE_BYTES};
use super::command::{Command, Expiry, Returns, When, Write};
use super::pressure::{Severity, Shortage};
use super::reply::Reply;
use super::restore;
use super::store::Store;

/// Judges the writes of one client, in their order.
pub(crate) struct Screen<'a> {
    store: &'a Store,
    shortage: Shortage,
    /// The keys whose allocations the earlier writes may have freed.
    freed: BTreeSet<Key>,
    has_flushed: bool,
}

impl<'a> Screen<'a> {
    /// `None` unless there is a shortage at this cluster time.
    pub(crate) fn new(store: &'a Store, time: Duration) -> Option<Screen<'a>> {
        store.shortage(time).map(|shortage| Screen {
            store,
            shortage,
            freed: BTreeSet::new(),
            has_flushed: false,
        })
    }

    pub(crate) fn accepts_all(mut self, command: &Command) -> bool {
        command.writes.iter().all(|write| self.accepts(write))
    }

    /// The error for the next write, unless it may be proposed.
    pub(crate) fn refusal(&mut self, write: &Write) -> Option<Reply> {
        if self.accepts(write) {
            return None;
        }
        let node = self.shortage.node;
        let remedy = match self.shortage.severity {
            Severity::Short => "",
            Severity::Retaining => "wait for the end of its snapshot, backup or scan, ",
        };
        let text = format!(
            "OOM command not allowed when node {node} is nearly out of memory: {remedy}restart that node to compact its memory, give it \
             more, or delete keys"
        );
        let error = Reply::Error(text.into());
        Some(match write {
            Write::Transaction { script: None, .. } => discarded(&error),
            _ => error,
        })
    }

    fn accepts(&mut self, write: &Write) -> bool {
        match write {
            Write::Set(set) => restore::is_mark(set) || self.fits(&set.key, &set.value, &set.when),
            Write::SetMany { pairs, when, .. } => {
                pairs.iter().all(|(key, value)| self.fits(key, value, when))
            }
            // Every number is stored inline.
            Write::Add { key, .. } => self.fits(key, &Bytes::default(), &When::Always),
            Write::Delete { keys, when } => {
                let may_match = |key: &&Key| match when {
                    When::Equal(value) => self.store.value(key) == Some(value),
                    _ => true,
                };
                self.freed.extend(keys.iter().filter(may_match).cloned());
                true
            }
            Write::Take { key }
            | Write::Expire {
                key,
                expiry: Expiry::In { millis: 0, .. },
                ..
            } => {
                self.freed.insert(key.clone());
                true
            }
            Write::Flush => {
                self.has_flushed = true;
                true
            }
            // It stores a number in an existing key, or nothing.
            Write::Transaction {
                script: Some(Returns::Counter),
                ..
            } => true,
            Write::Transaction { steps, .. } => steps.iter().all(|step| self.accepts(step)),
            Write::Once { id, .. } => self.store.has_reply(id),
            Write::Append { .. } | Write::Publish { .. } => false,
            Write::Expire { .. } | Write::Raise(_) | Write::Read(_) => true,
        }
    }

    /// Whether `value` can take the place of the key's current one.
    fn fits(&mut self, key: &Key, value: &Bytes, when: &When) -> bool {
        let old = match when {
            // The write replaces this value or none, so the renewal of a lock that was lost gets
            // its usual reply.
            When::Equal(old) => Some(old),
            _ => self.store.value(key),
        };
        // The holder of a lost lock must get its usual reply.
        let Some(old) = old else {
            return *when == When::Exists;
        };
        if value.len() <= MAX_INLINE_BYTES {
            if *when != When::Missing {
                self.freed.insert(key.clone());
            }
            return true;
        }
        let may_be_freed = self.has_flushed || self.freed.contains(key);
        match self.shortage.severity {
            _ if may_be_freed && !matches!(when, When::Equal(_)) => false,
            Severity::Short => value.len() <= old.len(),
            Severity::Retaining => value == old,
        }
    }
}
