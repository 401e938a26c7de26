//! The snapshot format of the store. Keys are written, verified and read one at a time, so that no
//! step needs a second copy of the state in memory.

use std::cell::Cell;
use std::fmt;
use std::hint::black_box;
use std::io::{self, BufRead, BufReader, Read};
use std::marker::PhantomData;
use std::sync::Arc;

use raft_replica::IMAGE_CHUNK;
use rmp::Marker;
use serde::de::{DeserializeOwned, SeqAccess, Visitor};
use serde::ser::SerializeSeq;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::bytes::{Bytes, Key, Reuse};
use crate::cursor::Cursor;
use crate::encoding::{decode, encode_to, invalid, read_bytes};
use crate::reply::Reply;

use super::capacities::Capacities;
use super::changes::Changes;
use super::data::Data;
use super::keys::{Entry, Keys, MISSING_KEY_BUCKETS, NEVER};
use super::replies::StoredReplies;
use super::tokens::Tokens;

/// A key and its value in a snapshot. The fields are serialized by name, so that a later version
/// can add more.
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
            horizon: Some(data.keys.horizon).filter(|horizon| *horizon > 0),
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

impl<A: Collect, E: Collect<Item = Saved<Bytes>>> Image<List<A>, List<E>> {
    /// Reads an image, to load or to verify it. Serde's streaming reader takes longer for a key
    /// than writing it did, so the keys are taken straight from the buffer. The fields must be
    /// stored by name, as in every release. This may consume bytes after the image.
    pub(super) fn read(from: &mut dyn Read) -> io::Result<Self> {
        let from = &mut BufReader::with_capacity(IMAGE_CHUNK, from);
        let (mut changes, mut replies, mut entries) = Default::default();
        // A copy of the image in which the large fields are empty. With it, serde still decides
        // which fields are required or repeated.
        let mut outline = Vec::new();
        let fields = rmp::decode::read_map_len(from).map_err(invalid)?;
        rmp::encode::write_map_len(&mut outline, fields)?;
        for _ in 0..fields {
            let name: String = decode(&mut *from)?;
            encode_to(&mut outline, &name)?;
            match &*name {
                "changes" => {
                    changes = decode(&mut *from)?;
                    encode_to(&mut outline, &Changes::default())?;
                }
                "answers" => {
                    replies = decode(&mut *from)?;
                    outline.push(Marker::FixArray(0).to_u8());
                }
                "entries" => {
                    entries = read_keys(from)?;
                    outline.push(Marker::FixArray(0).to_u8());
                }
                _ => outline.extend(read_bytes(from)?),
            }
        }
        Ok(Image {
            changes,
            replies,
            entries,
            ..decode(&mut BufReader::new(&mut &outline[..] as &mut dyn Read))?
        })
    }
}

fn read_keys<E: Collect<Item = Saved<Bytes>>>(
    from: &mut BufReader<&mut dyn Read>,
) -> io::Result<List<E>> {
    let mut keys = E::default();
    for _ in 0..rmp::decode::read_array_len(from).map_err(invalid)? {
        let mut cursor = Cursor(from.buffer());
        // Serde reads a key that has another form or crosses the end of the buffer, and refills the
        // buffer.
        let Some(saved) = read_usual_key(&mut cursor) else {
            keys.collect(decode(&mut *from)?);
            continue;
        };
        if E::KEEPS_ITEMS {
            keys.collect(Saved {
                key: saved.key.into(),
                value: saved.value.into(),
                index: saved.index,
                expiry: saved.expiry,
            });
        }
        from.consume(from.buffer().len() - cursor.0.len());
    }
    Ok(List(keys))
}

#[inline(always)]
fn read_usual_key<'a>(cursor: &mut Cursor<'a>) -> Option<Saved<&'a [u8]>> {
    let fields = cursor.marker()?;
    Some(Saved {
        key: cursor.after(b"\xa1k")?.bytes()?,
        value: cursor.after(b"\xa1v")?.bytes()?,
        index: cursor.after(b"\xa1i")?.number()?,
        expiry: match fields {
            Marker::FixMap(3) => None,
            Marker::FixMap(4) => Some((cursor.after(b"\xa1d\x92")?.number()?, cursor.number()?)),
            _ => return None,
        },
    })
}

/// Keys that are released as they are serialized.
pub(super) struct Unwritten(Cell<Keys>);

impl Serialize for Unwritten {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut keys = self.0.take();
        // Without a known length, the serializer would buffer all entries first.
        let mut list = serializer.serialize_seq(Some(keys.entries.len()))?;
        std::mem::take(&mut keys.entries).consume(|hashes, leaf| {
            // Touch all values in a tight loop, so that the CPU loads them in parallel.
            black_box(
                leaf.iter()
                    .fold(0, |sum, (_, entry)| sum ^ entry.value.touch()),
            );
            for (hash, (name, entry)) in hashes.iter().zip(leaf) {
                let unix = || keys.unix_expiry(&Key::stored(*hash, name.clone()), entry);
                list.serialize_element(&Saved {
                    key: name,
                    value: &entry.value,
                    index: entry.index,
                    expiry: (entry.due != NEVER).then(|| (entry.due, unix())),
                })?;
            }
            Ok(())
        })?;
        list.end()
    }
}

/// A part of the state that a snapshot stores as a list.
pub(super) trait Collect: Default {
    type Item: DeserializeOwned;
    /// If not, a reader need not allocate an item that it has validated.
    const KEEPS_ITEMS: bool = true;

    fn collect(&mut self, item: Self::Item);
}

impl Collect for Keys {
    type Item = Saved<Bytes>;

    fn collect(&mut self, saved: Saved<Bytes>) {
        let (due, unix) = saved.expiry.unwrap_or((NEVER, 0));
        let value = saved.value;
        let index = saved.index;
        let entry = Entry { value, due, index };
        self.put(saved.key.into(), entry, unix, Reuse::IfSimilar);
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
    const KEEPS_ITEMS: bool = false;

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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Store;
    use crate::encoding::encode;

    /// An image with a key that expires and one that does not.
    fn image() -> Vec<u8> {
        let mut store = Store::default();
        for (name, due) in [("brief", 70_000), ("lasting", NEVER)] {
            let value = Bytes::from("value");
            let index = 300;
            let key = Bytes::from(name).into();
            let entry = Entry { value, due, index };
            store.data.keys.put(key, entry, 9, Reuse::IfSimilar);
        }
        encode(&store)
    }

    /// Loads an image, and writes it again.
    fn reload(image: &mut dyn Read) -> Option<Vec<u8>> {
        Some(encode(&Store::from_image(Loaded::read(image).ok()?)))
    }

    #[test]
    fn the_shortcut_accepts_both_forms_of_a_key() {
        for expiry in [None, Some((1, u64::MAX))] {
            let bytes = encode(&Saved {
                key: Bytes::from("key"),
                value: Bytes::from(vec![0; 300]),
                index: 1 << 20,
                expiry,
            });
            let saved = read_usual_key(&mut Cursor(&bytes)).unwrap();
            assert_eq!((saved.key, saved.expiry), (&b"key"[..], expiry));
        }
    }

    #[test]
    fn the_buffer_may_end_anywhere_but_the_image_may_not() {
        let image = image();
        for at in 0..image.len() {
            let (start, end) = image.split_at(at);
            assert_eq!(reload(&mut start.chain(end)).as_ref(), Some(&image));
            assert!(Checked::read(&mut start.chain(end)).is_ok());
            assert!(Checked::read(&mut &*start).is_err());
        }
    }

    #[test]
    fn serde_reads_the_same_from_each_image_that_is_accepted() {
        let original = image();
        for (at, bit) in (0..original.len()).flat_map(|at| (0..8).map(move |bit| (at, bit))) {
            let mut image = original.clone();
            image[at] ^= 1 << bit;
            let ours = reload(&mut &image[..]);
            assert_eq!(Checked::read(&mut &image[..]).is_ok(), ours.is_some());
            if ours.is_some() {
                let serdes = decode::<Store>(&image[..]).ok();
                assert_eq!(serdes.as_ref().map(encode), ours);
            }
        }
    }
}
