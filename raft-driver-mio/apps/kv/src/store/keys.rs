//! The keys with their values and expiries.

use std::hint::black_box;
use std::sync::Arc;

use crate::bytes::{Bytes, Key, Reuse};
use crate::command::Version;
use crate::map::{LOOKUP_BATCH, Map};

/// The maximum number of expired or flushed keys that are removed per entry, so that no command
/// waits for a million removals.
pub(super) const MAX_REMOVALS_PER_ENTRY: usize = 1_000;

/// The memory that a key counts for, in addition to its name and value. All members must agree on
/// it, so it must never change.
pub(crate) const KEY_OVERHEAD: u64 = 170;

/// The expiry time of a key that does not expire.
pub(super) const NEVER: u64 = u64::MAX;

/// Missing keys are hashed into this many buckets, each of which has one [`Version`].
pub(super) const MISSING_KEY_BUCKETS: usize = 1024;

/// All keys. Cloning is cheap.
#[derive(Clone, Debug)]
pub(crate) struct Keys {
    /// Includes overdue keys. See `horizon`.
    pub(super) entries: Map<Key, Entry>,
    /// The keys that expire, ordered by cluster time in microseconds. Each value is the expiry as
    /// Unix time in milliseconds, for `EXPIRETIME` and similar commands.
    pub(super) expiring: Map<(u64, Key), u64>,
    pub(super) memory: u64,
    /// For each bucket, the last log entry that created a key in it. This lets `WATCH` detect that
    /// a missing key was created and deleted again.
    pub(super) created: Arc<Vec<u64>>,
    /// Keys that expired before this time are overdue: they are hidden from commands, but not
    /// removed yet. Always 0 in store version 1.
    pub(super) horizon: u64,
    overdue: usize,
    /// Its reference count is the number of clones.
    clones: Arc<()>,
}

#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) value: Bytes,
    /// When the key expires, in microseconds of cluster time, or [`NEVER`].
    pub(super) due: u64,
    /// The fencing token of the last log entry that changed the key.
    pub(super) index: u64,
}

impl Entry {
    fn memory(&self, key: &Key) -> u64 {
        KEY_OVERHEAD + key.name().len() as u64 + self.value.len() as u64
    }
}

/// Keys that are no longer read. They are freed incrementally, because freeing a million keys takes
/// a second.
#[derive(Clone, Debug)]
pub(crate) struct Garbage(Map<Key, Entry>, Map<(u64, Key), u64>);

impl Garbage {
    /// Frees about `count` keys from `heap`.
    pub(crate) fn free(heap: &mut Vec<Garbage>, mut count: usize) {
        while count > 0
            && let Some(Garbage(entries, expiring)) = heap.last_mut()
        {
            count = entries.free(count).min(expiring.free(count));
            if entries.len() + expiring.len() == 0 {
                heap.pop();
            }
        }
    }
}

impl Default for Keys {
    fn default() -> Self {
        Keys {
            entries: Map::default(),
            expiring: Map::default(),
            memory: 0,
            created: Arc::new(vec![0; MISSING_KEY_BUCKETS]),
            horizon: 0,
            overdue: 0,
            clones: Arc::default(),
        }
    }
}

impl Keys {
    pub(super) fn get(&self, key: &Key) -> Option<&Entry> {
        self.entries.get(key).filter(|entry| self.is_live(entry))
    }

    /// Loads the keys of the next commands into the CPU cache. Otherwise each command would wait
    /// for three consecutive cache misses.
    pub(super) fn prefetch<'a>(
        &self,
        keys: impl Iterator<Item = &'a Key>,
    ) -> [Option<&(Bytes, Entry)>; LOOKUP_BATCH] {
        let mut hashes = [0; LOOKUP_BATCH];
        let mut count = 0;
        for key in keys.take(LOOKUP_BATCH) {
            hashes[count] = key.hash();
            count += 1;
        }
        let near = self.entries.near(&hashes[..count]);
        // The entries have the addresses of the names and values, so they are loaded first, in a
        // loop of their own.
        let found = || near.iter().flatten();
        black_box(found().fold(0, |sum, (name, entry)| {
            sum ^ name.len() as u64 ^ entry.index
        }));
        black_box(found().fold(0, |sum, (name, entry)| {
            sum ^ name.first().unwrap_or(&0) ^ entry.value.touch()
        }));
        near
    }

    /// The values of the first [`LOOKUP_BATCH`] keys, which are looked up together.
    pub(crate) fn values<'a>(
        &self,
        keys: impl Iterator<Item = &'a Key> + Clone,
    ) -> impl Iterator<Item = Option<&Bytes>> {
        keys.clone().zip(self.prefetch(keys)).map(|(key, near)| {
            let entry = match near {
                Some((found, entry)) if found == key.name() && self.is_live(entry) => Some(entry),
                _ => self.get(key),
            };
            entry.map(|entry| &entry.value)
        })
    }

    pub(super) fn is_live(&self, entry: &Entry) -> bool {
        entry.due >= self.horizon
    }

    pub(super) fn is_overdue(&self, key: &Key) -> bool {
        self.overdue > 0
            && self
                .entries
                .get(key)
                .is_some_and(|entry| !self.is_live(entry))
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len() - self.overdue
    }

    pub(crate) fn with_expiry(&self) -> usize {
        self.expiring.len() - self.overdue
    }

    pub(super) fn has_clones(&self) -> bool {
        Arc::strong_count(&self.clones) > 1
    }

    pub(super) fn memory_of(&self, key: &Key) -> u64 {
        self.entries.get(key).map_or(0, |entry| entry.memory(key))
    }

    /// Hides the keys that expired before `horizon`.
    pub(super) fn advance(&mut self, horizon: u64) {
        let live = self.expiring.from(&(self.horizon, Key::first(0)));
        self.overdue += live.take_while(|(due, ..)| *due < horizon).count();
        self.horizon = self.horizon.max(horizon);
    }

    pub(crate) fn clear(&mut self) -> Garbage {
        self.memory = 0;
        self.overdue = 0;
        Garbage(
            std::mem::take(&mut self.entries),
            std::mem::take(&mut self.expiring),
        )
    }

    pub(super) fn remove(&mut self, key: &Key) -> Option<Entry> {
        let entry = self.entries.remove(key)?;
        self.memory -= entry.memory(key);
        self.overdue -= usize::from(!self.is_live(&entry));
        if entry.due != NEVER {
            self.expiring.remove(&(entry.due, key.clone()));
        }
        Some(entry)
    }

    /// Adds or replaces an entry. `unix` is its expiry as Unix time in milliseconds. Returns the
    /// old value if only a clone has prevented the reuse of its allocation.
    pub(super) fn put(&mut self, key: Key, entry: Entry, unix: u64, reuse: Reuse) -> Option<Bytes> {
        self.memory += entry.memory(&key);
        self.overdue += usize::from(!self.is_live(&entry));
        let found = self.entries.get_mut(&key);
        if entry.due != NEVER {
            // Use the stored key, so that both maps share the allocation of a long name.
            let name = found.as_ref().map_or(key.name(), |(stored, _)| stored);
            let stored = Key::stored(key.hash(), name.clone());
            self.expiring.insert((entry.due, stored), unix);
        }
        let Some((_, old)) = found else {
            Arc::make_mut(&mut self.created)[bucket_of(&key)] = entry.index;
            self.entries.insert(key, entry);
            return None;
        };
        self.memory -= old.memory(&key);
        self.overdue -= usize::from(old.due < self.horizon);
        if old.due != NEVER && old.due != entry.due {
            self.expiring.remove(&(old.due, key));
        }
        old.due = entry.due;
        old.index = entry.index;
        old.value.overwrite(entry.value, reuse)
    }

    /// Takes the value of a key, which keeps an empty one.
    pub(super) fn take_value(&mut self, key: &Key) -> Option<Bytes> {
        self.get(key)?;
        let value = std::mem::take(&mut self.entries.get_mut(key)?.1.value);
        self.memory -= value.len() as u64;
        Some(value)
    }

    /// Moves the value of a key back into the allocation of its `old` one, if it fits.
    pub(super) fn move_into(&mut self, key: &Key, old: Bytes, reuse: Reuse) {
        if let Some((_, entry)) = self.entries.get_mut(key) {
            let value = std::mem::replace(&mut entry.value, old);
            entry.value.overwrite(value, reuse);
        }
    }

    /// When a key expires, as Unix time in milliseconds, or 0 if it does not expire.
    pub(super) fn unix_expiry(&self, key: &Key, entry: &Entry) -> u64 {
        let unix = self.expiring.get(&(entry.due, key.clone()));
        unix.copied().unwrap_or(0)
    }

    pub(crate) fn version(&self, key: &Key) -> Version {
        match self.get(key) {
            Some(entry) => Version {
                exists: true,
                index: entry.index,
            },
            None => Version {
                exists: false,
                index: self.created[bucket_of(key)],
            },
        }
    }

    pub(super) fn is_unchanged(&self, watched: &[(Key, Version)]) -> bool {
        let mut watched = watched.iter();
        watched.all(|(key, version)| self.version(key) == *version)
    }
}

/// The bucket of a key in [`Keys::created`].
fn bucket_of(key: &Key) -> usize {
    key.hash() as usize % MISSING_KEY_BUCKETS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_that_gets_a_new_expiry_keeps_its_name_once() {
        let mut keys = Keys::default();
        for due in [1, 2] {
            let value = Bytes::default();
            let index = 0;
            let key = Bytes::from(vec![b'k'; 1_000]).into();
            keys.put(key, Entry { value, due, index }, 0, Reuse::IfSimilar);
        }
        let (_, stored, _) = keys.entries.iter().next().unwrap();
        let (due, expiring, _) = keys.expiring.iter().next().unwrap();
        assert_eq!((due, expiring.name().as_ptr()), (2, stored.as_ptr()));
    }
}
