//! The names that the type of a value has supplied. Its encoding does not tell them from its data.

use std::collections::BTreeSet;

use twox_hash::XxHash64;

use super::fingerprint::mix;

/// Bounds the memory for a type that presents its data as names.
const MAX_NAMES: usize = 10_000;

#[derive(Default)]
pub(super) struct Names {
    pub(super) fields: Hashes,
    /// The fields that `skip_serializing_if` has left out.
    pub(super) omitted: Hashes,
    /// The fields of structs with `flatten`, which do not say what they leave out.
    pub(super) flattened: Hashes,
    pub(super) variants: Hashes,
    /// The name with the length of each tuple struct and tuple variant.
    pub(super) tuples: Hashes,
    /// The [`place`] of each field that was written, and of each that was left out.
    pub(super) places: Hashes,
    pub(super) omitted_places: Hashes,
    /// The fields that hold a map or an enum, whose keys may look like the names of fields.
    pub(super) keyed: Hashes,
    /// The hash of the name of the field that is being visited.
    pub(super) enclosing: u64,
}

/// Stands for the field around those of the state itself.
pub(super) const OUTERMOST: u64 = 0;

/// Tells a field from its namesakes in other structs. The arguments are hashes of names.
pub(super) fn place(enclosing: u64, field: u64) -> u64 {
    mix(enclosing, field)
}

impl Names {
    /// Records a field, and returns the value that `enclosing` must get back after it.
    #[cold]
    pub(super) fn enter(&mut self, name: &str) -> u64 {
        let field = hash(name.as_bytes());
        self.fields.insert(field);
        self.places.insert(place(self.enclosing, field));
        std::mem::replace(&mut self.enclosing, field)
    }

    #[cold]
    pub(super) fn omit(&mut self, name: &str) {
        let field = hash(name.as_bytes());
        self.omitted.insert(field);
        self.omitted_places.insert(place(self.enclosing, field));
    }
}

#[derive(Default)]
pub(super) struct Hashes(pub(super) BTreeSet<u64>);

pub(super) fn hash(text: &[u8]) -> u64 {
    XxHash64::oneshot(0, text)
}

impl Hashes {
    #[cold]
    pub(super) fn add(&mut self, name: &str) {
        self.insert(hash(name.as_bytes()));
    }

    pub(super) fn insert(&mut self, hash: u64) {
        self.0.insert(hash);
        // Which ones stay must not depend on the order of a hash map.
        if self.0.len() > MAX_NAMES {
            self.0.pop_last();
        }
    }
}
