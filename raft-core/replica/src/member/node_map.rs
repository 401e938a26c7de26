//! A map with at most one value for each node of a cluster.
//!
//! The member has about 25 of them. A `BTreeMap` for each would be a quarter of this crate's
//! machine code, which every application compiles.

use raft_core::NodeId;

/// A list that is sorted by id. Its methods behave like those of a `BTreeMap`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NodeMap<V>(Vec<(NodeId, V)>);

impl<V> Default for NodeMap<V> {
    fn default() -> Self {
        NodeMap(Vec::new())
    }
}

impl<V> NodeMap<V> {
    /// The position of an id, or the position at which it would be inserted. There are too few
    /// nodes for a binary search to pay.
    fn search(&self, id: NodeId) -> Result<usize, usize> {
        let mut at = 0;
        while at < self.0.len() && self.0[at].0 < id {
            at += 1;
        }
        if at < self.0.len() && self.0[at].0 == id {
            Ok(at)
        } else {
            Err(at)
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn contains_key(&self, id: &NodeId) -> bool {
        self.search(*id).is_ok()
    }

    pub(crate) fn get(&self, id: &NodeId) -> Option<&V> {
        Some(&self.0[self.search(*id).ok()?].1)
    }

    pub(crate) fn get_mut(&mut self, id: &NodeId) -> Option<&mut V> {
        let at = self.search(*id).ok()?;
        Some(&mut self.0[at].1)
    }

    pub(crate) fn get_or_insert_with(&mut self, id: NodeId, new: impl FnOnce() -> V) -> &mut V {
        let at = match self.search(id) {
            Ok(at) => at,
            Err(at) => {
                self.0.insert(at, (id, new()));
                at
            }
        };
        &mut self.0[at].1
    }

    pub(crate) fn get_or_default(&mut self, id: NodeId) -> &mut V
    where
        V: Default,
    {
        self.get_or_insert_with(id, V::default)
    }

    pub(crate) fn insert(&mut self, id: NodeId, value: V) -> Option<V> {
        match self.search(id) {
            Ok(at) => Some(std::mem::replace(&mut self.0[at].1, value)),
            Err(at) => {
                self.0.insert(at, (id, value));
                None
            }
        }
    }

    pub(crate) fn remove(&mut self, id: &NodeId) -> Option<V> {
        Some(self.0.remove(self.search(*id).ok()?).1)
    }

    pub(crate) fn retain(&mut self, mut keep: impl FnMut(&NodeId, &mut V) -> bool) {
        self.0.retain_mut(|(id, value)| keep(id, value));
    }

    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&NodeId, &V)> + Clone {
        self.0.iter().map(|(id, value)| (id, value))
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (&NodeId, &mut V)> {
        self.0.iter_mut().map(|(id, value)| (&*id, value))
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &NodeId> + Clone {
        self.0.iter().map(|(id, _)| id)
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &V> + Clone {
        self.0.iter().map(|(_, value)| value)
    }

    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.0.iter_mut().map(|(_, value)| value)
    }
}

impl<V> FromIterator<(NodeId, V)> for NodeMap<V> {
    fn from_iter<I: IntoIterator<Item = (NodeId, V)>>(entries: I) -> Self {
        let mut map = NodeMap::default();
        for (id, value) in entries {
            map.insert(id, value);
        }
        map
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn it_behaves_like_an_ordered_map() {
        fn agrees(changes: Vec<(u8, u8, u8)>) -> bool {
            let mut map = NodeMap::default();
            let mut model = BTreeMap::new();
            changes.into_iter().all(|(kind, id, value)| {
                let id = NodeId(u64::from(id % 8));
                let has_same_result = match kind % 3 {
                    0 => map.insert(id, value) == model.insert(id, value),
                    1 => map.remove(&id) == model.remove(&id),
                    _ => map.get_or_insert_with(id, || value) == model.entry(id).or_insert(value),
                };
                has_same_result && map.get(&id) == model.get(&id) && map.iter().eq(&model)
            })
        }
        testkit::seeded::check(100, 50, agrees as fn(_) -> bool);
    }
}
