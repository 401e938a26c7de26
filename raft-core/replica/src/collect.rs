//! Builds ordered maps without the cost of `collect` at compile time.

use std::collections::BTreeMap;

/// `collect` would sort the entries first, and compile a whole sorting algorithm for each place
/// that calls it. In a debug build, all these copies together are a twentieth of this crate.
pub(crate) fn map_of<K: Ord, V>(entries: impl IntoIterator<Item = (K, V)>) -> BTreeMap<K, V> {
    let mut map = BTreeMap::new();
    map.extend(entries);
    map
}
