//! Compares a state with the one that another binary had after the same entry.
//!
//! The type may have changed in between. So a field is compared only if both states have it, with the same structure.

use std::collections::BTreeMap;
use std::io::{self, Write};

use serde::{Deserialize, Serialize};

use super::census::{ANY_KEY, Census};
use super::{InMemory, undeclared};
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

#[derive(PartialEq, Serialize, Deserialize)]
struct Sums {
    path: String,
    structure: u64,
    is_empty: bool,
    numbers: u64,
    texts: u64,
}

/// A buffer that refuses to grow beyond a length.
struct Bounded(Vec<u8>, u64);

impl Write for Bounded {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match (self.0.len() + bytes.len()) as u64 > self.1 {
            true => Err(io::ErrorKind::FileTooLarge.into()),
            false => self.0.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Summary {
    /// Leaves out the fields that do not read back, because the content of a cache depends on when its process has started. Fails early if
    /// the state's encoding is longer than `limit`.
    pub(crate) fn of(state: InMemory<'_>, limit: u64) -> io::Result<Summary> {
        let read_back = |form| {
            let mut image = Bounded(Vec::new(), limit);
            state
                .0
                .write(form, &mut image)
                .map(|()| state.0.read(&mut &*image.0))
        };
        let copy = read_back(Form::Plain)?.or_else(|_| read_back(Form::Tree)?)?;
        let copy = InMemory(&*copy);
        let mut summary = Summary::with_caches(copy)?;
        if copy.tally(Form::Plain)? != state.tally(Form::Plain)? {
            let original = Summary::with_caches(state)?;
            summary
                .fields
                .retain(|way, it| original.fields.get(way) == Some(it));
        }
        Ok(summary)
    }

    fn with_caches(state: InMemory<'_>) -> io::Result<Summary> {
        let names = state.0.names()?;
        let census = Census::of(state, &names, Form::Plain)?;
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
            let sums = Sums {
                path: census.path(index),
                structure: [counts.occurrences, kinds].into_iter().fold(children, mix),
                is_empty: [counts.numbers, counts.texts] == [0; 2] && field.children.is_empty(),
                numbers: mix(counts.numbers, counts.maps),
                texts: mix(counts.texts, counts.keys),
            };
            fields.insert(way, sums);
        }
        let variants = names.variants.0.into_iter().fold(0, mix);
        Ok(Summary { variants, fields })
    }

    /// The fields that have other values `now`.
    pub(crate) fn changed_fields(&self, now: &Summary, dropped: &[&str]) -> Vec<String> {
        // An alias may have renamed a variant.
        let compares_texts = self.variants == now.variants;
        // A field that is empty now may have become a cache.
        let has_changed = |before: &Sums, after: &Sums| {
            before.structure == after.structure
                && !after.is_empty
                && (before.numbers != after.numbers
                    || compares_texts && before.texts != after.texts)
        };
        let changed = self.fields.iter().filter(|(way, before)| {
            now.fields
                .get(way)
                .is_some_and(|it| has_changed(before, it))
        });
        undeclared(changed.map(|(_, it)| it.path.clone()).collect(), dropped)
    }
}
