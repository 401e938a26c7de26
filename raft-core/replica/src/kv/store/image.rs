//! The snapshot format of the store. Keys are written, verified and read one at a time, so that no step needs a second copy of the state in
//! memory.

use std::cell::Cell;
use std::fmt;
use std::hint::black_box;
use std::marker::PhantomData;
use std::sync::Arc;

use serde::de::{DeserializeOwned, SeqAccess, Visitor};
use serde::ser::SerializeSeq;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::kv::bytes::{Bytes, Key};
use crate::kv::reply::Reply;

use super::capacities::Capacities;
use super::changes::Changes;
use super::data::Data;
use super::keys::{Entry, Keys, MISSING_KEY_BUCKETS, NEVER};
use super::replies::StoredReplies;
use super::tokens::Tokens;

/// A key and its value in a snapshot. The fields are serialized by name, so that a later version can add more.
#[derive(Serialize, Deserialize)]
pub(super) struct Saved<B> {
    #[serde(rename = "k")]
    key: B,
    #[serde(rename = "v")]
    value: B,
    #[serde(rename = "i")]
    index: u64,
    #[serde(rename = "d", default, skip_serializing_if = "Option::is_none")]
    expiry: Option<(u64, u64)>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Image<A, E> {
    created: Vec<(usize, u64)>,
    changes: Changes,
    #[serde(default, rename = "answers")]
    replies: A,
    entries: E,
    /// This field and `tokens` are absent in store version 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    horizon: Option<u64>,
    #[serde(default, skip_serializing_if = "Tokens::is_unused")]
    tokens: Tokens,
    /// Releases before 0.1.2 ignore this field.
    #[serde(default, skip_serializing_if = "Capacities::is_empty")]
    capacities: Capacities,
}

pub(super) type Loaded = Image<List<StoredReplies>, List<Keys>>;
pub(super) type Checked = Image<List<Dropped<StoredReplies>>, List<Dropped<Keys>>>;

impl Image<StoredReplies, Unwritten> {
    /// Captures the state. The result can be serialized only once.
    pub(super) fn new(
        data: &Data,
        replies: &StoredReplies,
        tokens: Tokens,
        capacities: &Capacities,
    ) -> Self {
        let created = data.keys.created.iter().copied().enumerate();
        Image {
            created: created.filter(|(_, index)| *index > 0).collect(),
            changes: data.changes.clone(),
            replies: replies.clone(),
            entries: Unwritten(Cell::new(data.keys.clone())),
            horizon: Some(data.keys.horizon).filter(|it| *it > 0),
            tokens,
            capacities: capacities.clone(),
        }
    }
}

impl Loaded {
    pub(super) fn into_parts(self) -> (Data, StoredReplies, Tokens, Capacities) {
        let mut created = vec![0; MISSING_KEY_BUCKETS];
        for (bucket, index) in self.created {
            created[bucket % MISSING_KEY_BUCKETS] = index;
        }
        let mut keys = self.entries.0;
        keys.created = Arc::new(created);
        keys.advance(self.horizon.unwrap_or(0));
        let data = Data::new(keys, self.changes);
        (data, self.replies.0, self.tokens, self.capacities)
    }
}

/// Keys that are released as they are serialized.
pub(super) struct Unwritten(Cell<Keys>);

impl Serialize for Unwritten {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut keys = self.0.take();
        // Without a known length, the serializer would buffer all entries first.
        let mut list = serializer.serialize_seq(Some(keys.entries.len()))?;
        std::mem::take(&mut keys.entries).consume(|leaf| {
            // Touch all values in a tight loop, so that the CPU loads them in parallel.
            for (_, entry) in leaf {
                black_box((entry.value.first().copied(), entry.value.last().copied()));
            }
            leaf.iter().try_for_each(|(key, entry)| {
                list.serialize_element(&Saved {
                    key: key.name(),
                    value: &entry.value,
                    index: entry.index,
                    expiry: (entry.due != NEVER).then(|| (entry.due, keys.unix_expiry(key, entry))),
                })
            })
        })?;
        list.end()
    }
}

/// A part of the state that a snapshot stores as a list.
pub(super) trait Collect: Default {
    type Item: DeserializeOwned;

    fn collect(&mut self, item: Self::Item);
}

impl Collect for Keys {
    type Item = Saved<Bytes>;

    fn collect(&mut self, saved: Saved<Bytes>) {
        let (due, unix) = saved.expiry.unwrap_or((NEVER, 0));
        let (value, index) = (saved.value, saved.index);
        self.put(saved.key.into(), Entry { value, due, index }, unix);
    }
}

impl Collect for StoredReplies {
    type Item = (Key, u64, Reply);

    fn collect(&mut self, (id, due, reply): Self::Item) {
        self.insert(id, due, reply);
    }
}

/// Deserializes the items of `C` and discards them, to verify a snapshot without loading it.
#[derive(Default)]
pub(super) struct Dropped<C>(PhantomData<C>);

impl<C: Collect> Collect for Dropped<C> {
    type Item = C::Item;

    fn collect(&mut self, _: C::Item) {}
}

#[derive(Default)]
pub(super) struct List<C>(C);

impl<'de, C: Collect> Deserialize<'de> for List<C> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(List::default())
    }
}

impl<'de, C: Collect> Visitor<'de> for List<C> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut items: A) -> Result<Self, A::Error> {
        while let Some(item) = items.next_element()? {
            self.0.collect(item);
        }
        Ok(self)
    }
}
