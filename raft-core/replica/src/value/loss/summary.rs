//! Compares a state with the one that another binary had after the same entry.
//!
//! The type may have changed in between. So a field is compared only if both states have it, with the same structure.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::census::{ANY_KEY, Census, Grain};
use super::{InMemory, State, is_declared, undeclared};
use crate::value::fields::SENTINEL_NUMBER;
use crate::value::fingerprint::mix;
use crate::value::state::Form;

/// A few sums for each field of a state. It is stored, so a release that computes them differently must rename its fields.
#[derive(Serialize, Deserialize)]
pub(crate) struct Summary {
    /// A hash of the names of all variants.
    variants: u64,
    /// By a hash of the way to the field.
    fields: BTreeMap<u64, Sums>,
}

#[derive(Serialize, Deserialize)]
struct Sums {
    path: String,
    structure: u64,
    is_empty: bool,
    numbers: u64,
    texts: u64,
    #[serde(skip)]
    sample: Option<Range<u64>>,
}

/// A buffer that refuses to grow beyond a length.
struct Bounded(Vec<u8>, u64);

impl Write for Bounded {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match (self.0.len() + bytes.len()) as u64 > self.1 {
            true => Err(io::ErrorKind::FileTooLarge.into()),
            false => Write::write(&mut self.0, bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn encode(state: InMemory<'_>, limit: u64) -> io::Result<Vec<u8>> {
    let mut image = Bounded(Vec::new(), limit);
    state.0.write(Form::Plain, &mut image).map(|()| image.0)
}

impl Summary {
    /// Fails early if the state's encoding is longer than `limit`. A stop waits for this, so it decodes nothing: `Deserialize` may be slow.
    pub(crate) fn of(state: InMemory<'_>, limit: u64) -> io::Result<Summary> {
        // Only this pass has a limit on its recursion.
        let names = state.0.names(limit)?;
        encode(state, limit)?;
        // A tuple struct may have gained an element with a default.
        let tuples = names.tuples.0.iter().copied().fold(0, mix);
        let census = Census::of(state, &names, Form::Plain, Grain::Fields)?;
        let (mut ways, mut fields) = (Vec::new(), BTreeMap::new());
        for (index, field) in census.0.iter().enumerate() {
            let (counts, way) = (
                &field.counts,
                mix(*ways.get(field.parent).unwrap_or(&0), field.key),
            );
            let children = field
                .children
                .keys()
                .copied()
                .filter(|it| *it != ANY_KEY)
                .fold(0, mix);
            // A key of a map is mistaken for a field if it has the name of one, which may be new.
            ways.push(if census.is_struct(index) {
                way
            } else {
                mix(way, children)
            });
            let kinds = u64::from(counts.texts != 0);
            let lists = if counts.lists > 0 { tuples } else { 0 };
            let sums = Sums {
                sample: counts.sample.clone(),
                path: census.path(index),
                structure: [counts.occurrences, kinds, lists]
                    .into_iter()
                    .fold(children, mix),
                is_empty: [counts.numbers, counts.texts] == [0; 2] && field.children.is_empty(),
                numbers: mix(counts.numbers, counts.maps),
                // The order of the bytes does not count, because a text may list the items of a hash set.
                texts: counts.bytes.0.into_iter().fold(counts.keys, mix),
            };
            fields.insert(way, sums);
        }
        let variants = names.variants.0.into_iter().fold(0, mix);
        Ok(Summary { variants, fields })
    }

    fn values(&self, way: u64) -> Option<[u64; 2]> {
        self.fields.get(&way).map(|it| [it.numbers, it.texts])
    }

    /// The fields that have other values in this state.
    pub(crate) fn changed_fields(
        &self,
        state: InMemory<'_>,
        limit: u64,
        dropped: &[&str],
    ) -> io::Result<Vec<String>> {
        let now = Summary::of(state, limit)?;
        // An alias may have renamed a variant.
        let compares_texts = self.variants == now.variants;
        // A field that is empty now may have become a cache.
        let has_changed = |before: &Sums, after: &Sums| {
            before.structure == after.structure
                && !after.is_empty
                && (before.numbers != after.numbers
                    || compares_texts && before.texts != after.texts)
        };
        let mut changed = Vec::from_iter(now.fields.iter().filter(|(way, after)| {
            self.fields
                .get(way)
                .is_some_and(|before| has_changed(before, after))
                && !is_declared(&after.path, dropped)
        }));
        if changed.is_empty() {
            return Ok(Vec::new());
        }
        // The content of a cache depends on its process. So a field counts only if it reads back, and depends on the stored value. No
        // trial can show that for a state that reads back only in the tree form, so this fails then.
        let image = encode(state, limit)?;
        let summarize = |copy: Box<dyn State>| Summary::of(InMemory(&*copy), limit);
        let copy = summarize(state.0.read(&mut &*image)?)?;
        changed.retain(|(way, _)| copy.values(**way) == now.values(**way));
        let values_after_trial = |way, place: Range<u64>| {
            let (head, tail) = (
                image.get(..place.start as usize)?,
                image.get(place.end as usize..)?,
            );
            state
                .0
                .read(&mut head.chain(SENTINEL_NUMBER).chain(tail))
                .and_then(summarize)
                .ok()?
                .values(way)
        };
        // After the first loss, the alarm is right anyway.
        let lost = changed.into_iter().skip_while(|(way, it)| {
            it.sample
                .clone()
                .and_then(|place| values_after_trial(**way, place))
                == now.values(**way)
        });
        Ok(undeclared(
            lost.map(|(_, it)| it.path.clone()).collect(),
            dropped,
        ))
    }
}
