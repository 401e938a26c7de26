//! The state as bytes. Entries are written and read one by one, so an image needs no second copy of them.

use std::fmt;
use std::sync::Arc;

use serde::de::{SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::kv::bytes::{Bytes, Key};

use super::{Answers, Entry, Keys, MISSING, NEVER, Store, changes};

/// An entry in an image. It names its parts, so that a newer program can add some.
#[derive(Serialize, Deserialize)]
struct Saved {
    #[serde(rename = "k")]
    key: Key,
    #[serde(rename = "v")]
    value: Bytes,
    #[serde(rename = "i")]
    index: u64,
    #[serde(rename = "d", default, skip_serializing_if = "Option::is_none")]
    expiry: Option<(u64, u64)>,
}

#[derive(Serialize)]
struct Image<'a> {
    created: Vec<(usize, u64)>,
    changes: changes::Saved,
    answers: &'a Answers,
    entries: Entries<'a>,
    /// Not in version 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    horizon: Option<u64>,
}

struct Entries<'a>(&'a Keys);

impl Serialize for Store {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let created = self.keys.created.iter().copied().enumerate();
        let image = Image {
            created: created.filter(|(_, index)| *index > 0).collect(),
            changes: (&self.changes).into(),
            answers: &self.answers,
            entries: Entries(&self.keys),
            horizon: Some(self.keys.horizon).filter(|it| *it > 0),
        };
        image.serialize(serializer)
    }
}

impl Serialize for Entries<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let entries = self.0.entries.iter().map(|(key, entry)| Saved {
            key: key.clone(),
            value: entry.value.clone(),
            index: entry.index,
            expiry: (entry.due != NEVER).then(|| (entry.due, self.0.unix_expiry(key, entry))),
        });
        // Its length must be known, or the format keeps all of them first.
        serializer.collect_seq(Counted(entries, self.0.entries.len()))
    }
}

/// An iterator that knows its length.
pub(super) struct Counted<I>(pub(super) I, pub(super) usize);

impl<I: Iterator> Iterator for Counted<I> {
    type Item = I::Item;

    fn next(&mut self) -> Option<I::Item> {
        self.0.next()
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.1, Some(self.1))
    }
}

#[derive(Deserialize)]
struct Restored {
    created: Vec<(usize, u64)>,
    changes: changes::Saved,
    #[serde(default)]
    answers: Answers,
    entries: RestoredEntries,
    #[serde(default)]
    horizon: Option<u64>,
}

struct RestoredEntries(Keys);

impl<'de> Deserialize<'de> for Store {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let image = Restored::deserialize(deserializer)?;
        let mut created = vec![0; MISSING];
        for (place, index) in image.created {
            created[place % MISSING] = index;
        }
        let mut keys = image.entries.0;
        keys.created = Arc::new(created);
        keys.advance(image.horizon.unwrap_or(0));
        Ok(Store {
            keys,
            changes: image.changes.into(),
            answers: image.answers,
            ..Store::default()
        })
    }
}

impl<'de> Deserialize<'de> for RestoredEntries {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Reader;
        impl<'de> Visitor<'de> for Reader {
            type Value = RestoredEntries;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("entries")
            }

            fn visit_seq<A: SeqAccess<'de>>(self, mut entries: A) -> Result<Self::Value, A::Error> {
                let mut keys = Keys::default();
                while let Some(saved) = entries.next_element::<Saved>()? {
                    let (due, unix) = saved.expiry.unwrap_or((NEVER, 0));
                    let entry = Entry {
                        value: saved.value,
                        due,
                        index: saved.index,
                    };
                    keys.put(saved.key, entry, unix);
                }
                Ok(RestoredEntries(keys))
            }
        }
        deserializer.deserialize_seq(Reader)
    }
}
