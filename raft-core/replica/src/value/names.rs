//! The names that the type of a value has supplied. Its encoding does not tell them from its data.

use std::collections::BTreeSet;

use twox_hash::XxHash64;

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
