//! The keys and their history of changes, and the write operations that update both.

use crate::budget::Budget;
use crate::bytes::{Bytes, Key, Reuse};
use crate::command::{Expiry, Only, Set, When};
use crate::limits::limit_exceeded;
use crate::map::LOOKUP_BATCH;
use crate::reply::{Refused, Reply};
use crate::request::integer;

use super::change::{ChangeId, Event};
use super::changes::Changes;
use super::keys::{Entry, Garbage, KEY_OVERHEAD, Keys, MAX_REMOVALS_PER_ENTRY, NEVER};

/// Copying this many bytes costs one step of work.
const BYTES_PER_STEP: usize = 16;

/// An upper bound for the number of keys that one command can add.
const MAX_KEYS_PER_COMMAND: usize = 400_000;

/// How many flushed keys an entry without commands frees. That takes a few milliseconds.
const KEYS_FREED_PER_EMPTY_ENTRY: usize = 50_000;

/// The context in which a log entry is applied: its index, fencing token and time, and the limits
/// of the member that proposed it.
#[derive(Clone, Copy)]
pub(super) struct ApplyContext {
    pub(super) index: u64,
    pub(super) token: u64,
    pub(super) now: u64,
    pub(super) memory: u64,
    pub(super) value: u64,
    /// Memory other than that of the keys that counts towards the limit.
    pub(super) other_memory: u64,
    /// Whether the entry follows the rules of store version 1.
    pub(super) is_version_1: bool,
    /// This may differ between members, because it changes neither the state nor a reply.
    pub(super) reuse: Reuse,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Data {
    pub(super) keys: Keys,
    pub(super) changes: Changes,
    /// The keys that `FLUSHALL` has removed, but that have not been freed yet.
    flushed: Vec<Garbage>,
    /// The memory of the keys that the current entry has written.
    written: usize,
    /// The old values that the current entry could not overwrite, for example because the savepoint
    /// of a transaction shared them.
    displaced: Vec<(Key, Bytes)>,
    /// One for each open transaction. A script in a transaction is a nested one.
    savepoints: Vec<Savepoint>,
}

/// The state before a transaction, for rolling it back.
#[derive(Clone, Debug)]
struct Savepoint {
    keys: Keys,
    last: ChangeId,
    flushed: usize,
}

impl Data {
    pub(super) fn new(keys: Keys, changes: Changes) -> Data {
        Data {
            keys,
            changes,
            flushed: Vec::new(),
            written: 0,
            displaced: Vec::new(),
            savepoints: Vec::new(),
        }
    }

    /// Expires keys before an entry is applied. Only the time in an entry makes a key expire, never
    /// a local clock, so all members agree on which keys exist.
    pub(super) fn begin(&mut self, context: &ApplyContext) {
        if !context.is_version_1 {
            self.keys.advance(context.now.saturating_add(1));
        }
        let memory = match context.reuse {
            Reuse::IfSimilar => context.memory,
            // Keep as few changes as the smallest limit would.
            Reuse::Always => 1,
        };
        self.changes.advance(context.index, context.now, memory);
        self.changes.ends_at_flush = !context.is_version_1;
        for _ in 0..MAX_REMOVALS_PER_ENTRY {
            match self.keys.expiring.iter().next() {
                Some((due, key, _)) if due <= context.now => {
                    self.expire(&key.clone(), context.index)
                }
                _ => return,
            };
        }
    }

    /// Reuses the displaced values and frees some flushed keys, after an entry has been applied.
    pub(super) fn end(&mut self, context: &ApplyContext) {
        for (key, old) in std::mem::take(&mut self.displaced) {
            if !old.is_shared() {
                self.keys.move_into(&key, old, context.reuse);
            }
        }
        // Free garbage at least as fast as new keys are written. The factor 2 allows for leaves
        // that are half empty.
        let written = std::mem::take(&mut self.written) / KEY_OVERHEAD as usize;
        Garbage::free(
            &mut self.flushed,
            MAX_REMOVALS_PER_ENTRY + 2 * written.min(MAX_KEYS_PER_COMMAND),
        );
    }

    /// Frees many more flushed keys, in an entry for which no client waits.
    pub(super) fn reclaim(&mut self) {
        Garbage::free(&mut self.flushed, KEYS_FREED_PER_EMPTY_ENTRY);
    }

    pub(super) fn has_flushed_keys(&self) -> bool {
        !self.flushed.is_empty()
    }

    pub(super) fn begin_transaction(&mut self) {
        self.savepoints.push(Savepoint {
            keys: self.keys.clone(),
            last: self.changes.last(),
            flushed: self.flushed.len(),
        });
    }

    pub(super) fn commit(&mut self) {
        self.savepoints.pop();
    }

    pub(super) fn roll_back(&mut self) {
        if let Some(before) = self.savepoints.pop() {
            self.keys = before.keys;
            self.changes.undo_after(before.last);
            self.flushed.truncate(before.flushed);
        }
    }

    fn expire(&mut self, key: &Key, index: u64) {
        self.keys.remove(key);
        self.changes.add(index, Event::Expired, key.name());
    }

    pub(super) fn flush(&mut self, index: u64) {
        if self.keys.entries.len() > 0 {
            self.flushed.push(self.keys.clear());
        }
        self.changes.add(index, Event::Flushed, &Bytes::default());
    }

    /// Enforces the memory limit. At the limit, only writes that would grow the state are rejected.
    /// `new` has the keys, and the lengths of their new values.
    pub(super) fn check_memory<'a>(
        &self,
        new: impl IntoIterator<Item = (&'a Key, usize), IntoIter: Clone>,
        context: &ApplyContext,
        budget: &mut Budget,
    ) -> Result<(), Refused> {
        let size = |(key, length): (&Key, usize)| KEY_OVERHEAD + (key.name().len() + length) as u64;
        let used = self.keys.memory + context.other_memory;
        let new = new.into_iter();
        if used + new.clone().map(size).sum::<u64>() <= context.memory {
            return Ok(());
        }
        let mut new: Vec<_> = new.collect();
        if !context.is_version_1 {
            // A key that is listed twice frees its old value only once, and keeps the last new
            // value.
            new.reverse();
            new.sort_by_key(|(key, _)| *key);
            new.dedup_by_key(|(key, _)| *key);
        }
        let grows: u64 = new.iter().copied().map(size).sum();
        let shrinks: u64 = new.iter().map(|(key, _)| self.keys.memory_of(key)).sum();
        if grows > shrinks && used + grows - shrinks > context.memory {
            let limit = context.memory;
            let text = format!(
                "OOM command not allowed when used memory > 'maxmemory': the limit `memory` is {limit} bytes. Delete keys"
            );
            return Err(budget.refuse(Reply::Error(text.into())));
        }
        Ok(())
    }

    pub(super) fn delete(&mut self, key: &Key, context: &ApplyContext) -> Option<Bytes> {
        if self.keys.is_overdue(key) {
            return None;
        }
        let entry = self.keys.remove(key)?;
        self.changes.add(context.index, Event::Deleted, key.name());
        Some(entry.value)
    }

    pub(super) fn set(
        &mut self,
        set: Set,
        context: &ApplyContext,
        budget: &mut Budget,
    ) -> Result<Reply, Refused> {
        let old = set.get.then(|| self.keys.get(&set.key)).flatten();
        let old_value = old.map(|old| old.value.clone());
        let is_allowed = self.allows(&set.key, &set.when);
        if is_allowed {
            self.check_memory([(&set.key, set.value.len())], context, budget)?;
            self.replace(set.key, set.value, set.expiry, Event::Set, context);
        }
        Ok(match (set.get, is_allowed) {
            (true, _) => Reply::value(old_value),
            (false, true) => Reply::OK,
            (false, false) => Reply::Nil,
        })
    }

    pub(super) fn set_many(
        &mut self,
        pairs: Vec<(Key, Bytes)>,
        expiry: Expiry,
        when: &When,
        counts: bool,
        context: &ApplyContext,
        budget: &mut Budget,
    ) -> Result<Reply, Refused> {
        if !pairs.iter().all(|(key, _)| self.allows(key, when)) {
            return Ok(Reply::Integer(0));
        }
        self.check_memory(
            pairs.iter().map(|(key, value)| (key, value.len())),
            context,
            budget,
        )?;
        let count = if counts { pairs.len() } else { 1 };
        let mut pairs = pairs.into_iter();
        while pairs.len() > 0 {
            self.keys
                .prefetch(pairs.as_slice().iter().map(|(key, _)| key));
            for (key, value) in pairs.by_ref().take(LOOKUP_BATCH) {
                self.replace(key, value, expiry, Event::Set, context);
            }
        }
        Ok(match when {
            When::Always => Reply::OK,
            _ => Reply::count(count),
        })
    }

    pub(super) fn add(
        &mut self,
        key: Key,
        by: i64,
        context: &ApplyContext,
        budget: &mut Budget,
    ) -> Result<Reply, Refused> {
        let old = self.keys.get(&key).map(|entry| integer(&entry.value));
        let old = old.unwrap_or(Some(0)).ok_or(Reply::NO_INTEGER)?;
        let overflow = Reply::error("ERR increment or decrement would overflow");
        let new = old.checked_add(by).ok_or(overflow)?;
        let value = Bytes::from(new.to_string().as_str());
        self.check_memory([(&key, value.len())], context, budget)?;
        self.replace(key, value, Expiry::Keep, Event::Increased, context);
        Ok(Reply::Integer(new))
    }

    pub(super) fn append(
        &mut self,
        key: Key,
        more: &[u8],
        context: &ApplyContext,
        budget: &mut Budget,
    ) -> Result<Reply, Refused> {
        let length = self.keys.get(&key).map_or(0, |old| old.value.len()) + more.len();
        if length as u64 > context.value {
            return Err(budget.refuse(limit_exceeded("value", context.value, "the value")));
        }
        budget.work((length / BYTES_PER_STEP) as u64)?;
        self.check_memory([(&key, length)], context, budget)?;
        let mut value = self.keys.take_value(&key).unwrap_or_default();
        // A savepoint that shares the value would force a copy in each transaction. Appending
        // leaves the old bytes as they are, so the savepoint can let go of them meanwhile.
        let mut released = Vec::new();
        for savepoint in &mut self.savepoints {
            if let Some((_, saved)) = savepoint.keys.entries.get_mut(&key)
                && value.can_grow_beside(&saved.value, more.len())
            {
                let saved_length = std::mem::take(&mut saved.value).len();
                released.push((saved, saved_length));
            }
        }
        value.append(more, context.reuse);
        for (saved, saved_length) in released {
            saved.value = value.prefix(saved_length);
        }
        self.replace(key, value, Expiry::Keep, Event::Appended, context);
        Ok(Reply::count(length))
    }

    fn replace(
        &mut self,
        key: Key,
        value: Bytes,
        expiry: Expiry,
        event: Event,
        context: &ApplyContext,
    ) {
        if self.keys.is_overdue(&key) {
            self.expire(&key, context.index);
        }
        self.written += KEY_OVERHEAD as usize + key.name().len() + value.len();
        let before = || {
            let old = self.keys.get(&key);
            old.map_or((NEVER, 0), |old| {
                (old.due, self.keys.unix_expiry(&key, old))
            })
        };
        let (due, unix) = match expiry {
            Expiry::Never => (NEVER, 0),
            Expiry::Keep => before(),
            Expiry::In { millis, unix } => (due(context.now, millis), unix),
            Expiry::Later(millis) => {
                let (begin, unix) = before();
                (due(begin, millis), unix.saturating_add(millis))
            }
        };
        let entry = Entry {
            value,
            due,
            index: context.token,
        };
        if let Some(old) = self.keys.put(key.clone(), entry, unix, context.reuse) {
            self.displaced.push((key.clone(), old));
        }
        if due <= context.now {
            self.keys.remove(&key);
            self.changes.add(context.index, Event::Deleted, key.name());
            return;
        }
        let also_expires = event == Event::Set && due != NEVER && expiry != Expiry::Keep;
        self.changes.add(context.index, event, key.name());
        if also_expires {
            self.changes.add(context.index, Event::Expires, key.name());
        }
    }

    pub(super) fn set_expiry(
        &mut self,
        key: Key,
        expiry: Expiry,
        only: Only,
        get: bool,
        context: &ApplyContext,
    ) -> Reply {
        let Some(old) = self.keys.get(&key) else {
            return if get { Reply::Nil } else { Reply::Integer(0) };
        };
        let value = old.value.clone();
        let before = old.due;
        let after = match expiry {
            Expiry::Never => NEVER,
            Expiry::Keep => before,
            Expiry::In { millis, .. } => due(context.now, millis),
            Expiry::Later(millis) => due(before, millis),
        };
        let has_one = before != NEVER;
        let changes = match only {
            // Removing the expiry from a key that has none is not a change.
            Only::Always => has_one || after != NEVER,
            Only::Without => !has_one,
            Only::With => has_one,
            Only::Earlier => before < after,
            Only::Later => after < before,
            Only::WithLater => has_one && after < before,
        };
        if changes {
            let event = match after {
                NEVER => Event::Persists,
                _ => Event::Expires,
            };
            self.replace(key, value.clone(), expiry, event, context);
        }
        if get {
            Reply::Bytes(value)
        } else {
            Reply::count(changes.into())
        }
    }

    pub(super) fn allows(&self, key: &Key, when: &When) -> bool {
        let value = || self.keys.get(key).map(|entry| &entry.value);
        match when {
            When::Always => true,
            When::Missing => value().is_none(),
            When::Exists => value().is_some(),
            When::Equal(expected) => value() == Some(expected),
            When::Differs(other) => value() != Some(other),
        }
    }
}

/// The time `millis` after `begin`, in microseconds. Entry times are truncated to microseconds, so
/// one is added to keep a key from expiring early.
fn due(begin: u64, millis: u64) -> u64 {
    let rounding = u64::from(millis > 0);
    let micros = millis.saturating_mul(1_000).saturating_add(rounding);
    begin.saturating_add(micros).min(NEVER - 1)
}
