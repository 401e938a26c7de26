//! An ordered map that is cloned in constant time, so that taking a snapshot does not block
//! commands.
//!
//! It is a copy-on-write B+ tree. A clone shares all nodes, and an update copies only the shared
//! nodes on its path from the root.

mod items;
#[cfg(test)]
mod tests;

use std::sync::Arc;

pub(crate) use items::Ranked;
use items::{Items, MAX_ITEMS};

/// How many keys are looked up together. A CPU can have about this many cache misses outstanding.
pub(crate) const LOOKUP_BATCH: usize = 16;

/// A node with fewer items is merged with its neighbour, if both fit into one node.
const MERGE_THRESHOLD: usize = MAX_ITEMS / 4;

#[derive(Clone, Debug)]
pub(crate) struct Map<K: Ranked, V> {
    root: Node<K::Rest, V>,
    len: usize,
}

#[derive(Clone, Debug)]
enum Node<K, V> {
    Leaf(Arc<Items<K, V>>),
    /// Each child is stored with a lower bound for its keys.
    Branch(Arc<Items<K, Node<K, V>>>),
}

impl<K: Ranked, V> Default for Map<K, V> {
    fn default() -> Self {
        Map {
            root: Node::Leaf(Arc::default()),
            len: 0,
        }
    }
}

impl<K: Ranked, V: Clone> Map<K, V> {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn get(&self, key: &K) -> Option<&V> {
        let mut node = &self.root;
        let key = key.parts();
        loop {
            match node {
                Node::Branch(children) => node = &children[children.floor(key)].1,
                Node::Leaf(entries) => {
                    let at = entries.search(key).ok()?;
                    return Some(&entries[at].1);
                }
            }
        }
    }

    /// Returns the stored key and its value. Copies the shared nodes on the path, even if the key
    /// is missing.
    pub(crate) fn get_mut(&mut self, key: &K) -> Option<(&K::Rest, &mut V)> {
        let mut node = &mut self.root;
        let key = key.parts();
        loop {
            match node {
                Node::Branch(children) => {
                    let at = children.floor(key);
                    node = Arc::make_mut(children).at_mut(at);
                }
                Node::Leaf(entries) => {
                    let at = entries.search(key).ok()?;
                    return Some(Arc::make_mut(entries).item_mut(at));
                }
            }
        }
    }

    /// For each of the first [`LOOKUP_BATCH`] ranks, finds an entry with that rank or a nearby one.
    /// The searches descend in lockstep, so that their cache misses overlap.
    pub(crate) fn near(&self, ranks: &[u64]) -> [Option<&(K::Rest, V)>; LOOKUP_BATCH] {
        let mut nodes = [&self.root; LOOKUP_BATCH];
        let mut found = [None; LOOKUP_BATCH];
        let mut is_done = ranks.is_empty();
        while !is_done {
            // A CPU looks only some 200 instructions ahead, so the loads of all searches overlap
            // only in a loop that does nothing else.
            let touch = |sum, node: &&Node<K::Rest, V>| match node {
                Node::Branch(children) => sum ^ children.touch(),
                Node::Leaf(entries) => sum ^ entries.touch(),
            };
            std::hint::black_box(nodes.iter().take(ranks.len()).fold(0, touch));
            for (at, &rank) in ranks.iter().take(LOOKUP_BATCH).enumerate() {
                match nodes[at] {
                    Node::Branch(children) => {
                        nodes[at] =
                            &children[children.below(rank.saturating_add(1)).saturating_sub(1)].1
                    }
                    Node::Leaf(entries) => {
                        found[at] = entries.get(entries.below(rank));
                        is_done = true;
                    }
                }
            }
        }
        found
    }

    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        let (old, right) = self.root.insert(key.parts(), value);
        if let Some(right) = right {
            let left = std::mem::replace(&mut self.root, Node::Leaf(Arc::default()));
            let mut children = Items::default();
            children.insert(0, 0, (Default::default(), left));
            right.add_to(&mut children, 1);
            self.root = Node::Branch(Arc::new(children));
        }
        self.len += usize::from(old.is_none());
        old
    }

    pub(crate) fn remove(&mut self, key: &K) -> Option<V> {
        // Check first, so that removing a missing key does not copy shared nodes.
        self.get(key)?;
        let old = self.root.remove(key.parts());
        while let Node::Branch(children) = &self.root
            && let [(_, only)] = &children[..]
        {
            self.root = only.clone();
        }
        self.len -= 1;
        old
    }

    /// Frees about `count` entries of a map that is no longer read. Returns the unused part of
    /// `count`.
    pub(crate) fn free(&mut self, mut count: usize) -> usize {
        while count > 0 && self.len > 0 {
            count = count.saturating_sub(self.len.min(MAX_ITEMS));
            if self.root.free_leaf() {
                *self = Map::default();
            }
        }
        count
    }

    /// Visits the ranks and the entries of each leaf in order, and releases the leaf right after
    /// visiting it. The clone for a snapshot therefore retains only the old values that it has not
    /// written yet.
    pub(crate) fn consume<E>(
        self,
        mut visit: impl FnMut(&[u64], &[(K::Rest, V)]) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut rest = vec![self.root];
        while let Some(node) = rest.pop() {
            match node {
                Node::Leaf(entries) => visit(entries.ranks(), &entries)?,
                Node::Branch(children) => {
                    rest.extend(children.iter().rev().map(|(_, node)| node.clone()))
                }
            }
        }
        Ok(())
    }

    pub(crate) fn iter(&self) -> Iter<'_, K::Rest, V> {
        let mut iter = Iter::default();
        iter.descend(&self.root, None);
        iter
    }

    /// Iterates from the first key that is not less than `key`.
    pub(crate) fn from(&self, key: &K) -> Iter<'_, K::Rest, V> {
        let mut iter = Iter::default();
        iter.descend(&self.root, Some(key.parts()));
        iter
    }
}

impl<K: Ord + Clone, V: Clone> Node<K, V> {
    /// Returns the old value, and the new right sibling if the node was split.
    fn insert(&mut self, key: (u64, &K), value: V) -> (Option<V>, Option<Self>) {
        match self {
            Node::Leaf(entries) => match (entries.search(key), Arc::make_mut(entries)) {
                (Ok(at), entries) => (Some(std::mem::replace(entries.at_mut(at), value)), None),
                (Err(at), entries) => {
                    let right = entries.insert(at, key.0, (key.1.clone(), value));
                    (None, right.map(Arc::new).map(Node::Leaf))
                }
            },
            Node::Branch(children) => {
                let at = children.floor(key);
                let children = Arc::make_mut(children);
                let (old, right) = children.at_mut(at).insert(key, value);
                let right = right.and_then(|right| right.add_to(children, at + 1).map(Arc::new));
                (old, right.map(Node::Branch))
            }
        }
    }

    /// Inserts a non-empty node into its parent, under its first key.
    fn add_to(self, parent: &mut Items<K, Self>, at: usize) -> Option<Items<K, Self>> {
        let (rank, key) = match &self {
            Node::Leaf(entries) => (entries.ranks()[0], &entries[0].0),
            Node::Branch(children) => (children.ranks()[0], &children[0].0),
        };
        parent.insert(at, rank, (key.clone(), self))
    }

    fn remove(&mut self, key: (u64, &K)) -> Option<V> {
        match self {
            Node::Leaf(entries) => {
                let at = entries.search(key).ok()?;
                Some(Arc::make_mut(entries).remove(at))
            }
            Node::Branch(children) => {
                let at = children.floor(key);
                let children = Arc::make_mut(children);
                let old = children.at_mut(at).remove(key);
                if children[at].1.len() < MERGE_THRESHOLD && children.len() > 1 {
                    merge(children, at.saturating_sub(1));
                }
                old
            }
        }
    }

    /// Drops the last leaf below this node. Returns whether dropping the remainder is cheap.
    fn free_leaf(&mut self) -> bool {
        let Node::Branch(children) = self else {
            return true;
        };
        // If a clone shares the children, dropping them only decrements a reference count.
        let Some(children) = Arc::get_mut(children) else {
            return true;
        };
        if let Some(last) = children.len().checked_sub(1)
            && children.at_mut(last).free_leaf()
        {
            children.remove(last);
        }
        children.is_empty()
    }

    fn len(&self) -> usize {
        match self {
            Node::Leaf(entries) => entries.len(),
            Node::Branch(children) => children.len(),
        }
    }
}

/// Merges the child after `left` into `left`, if both fit into one node.
fn merge<K: Ord + Clone, V: Clone>(children: &mut Items<K, Node<K, V>>, left: usize) {
    if children[left].1.len() + children[left + 1].1.len() > MAX_ITEMS {
        return;
    }
    match (children.remove(left + 1), children.at_mut(left)) {
        (Node::Leaf(right), Node::Leaf(left)) => {
            Arc::make_mut(left).append(Arc::unwrap_or_clone(right));
        }
        (Node::Branch(right), Node::Branch(left)) => {
            Arc::make_mut(left).append(Arc::unwrap_or_clone(right));
        }
        _ => unreachable!("all leaves have the same depth"),
    }
}

/// Iterates in key order. An item has the rank of a key, the [rest](Ranked::Rest) of the key, and
/// the value.
pub(crate) struct Iter<'a, K, V> {
    /// The unvisited children at each level, from the root down.
    branches: Vec<std::slice::Iter<'a, (K, Node<K, V>)>>,
    entries: std::iter::Zip<std::slice::Iter<'a, u64>, std::slice::Iter<'a, (K, V)>>,
}

impl<K, V> Default for Iter<'_, K, V> {
    fn default() -> Self {
        Iter {
            branches: Vec::new(),
            entries: [].iter().zip(&[]),
        }
    }
}

impl<'a, K: Ord, V> Iter<'a, K, V> {
    fn descend(&mut self, mut node: &'a Node<K, V>, from: Option<(u64, &K)>) {
        loop {
            match node {
                Node::Branch(children) => {
                    let at = from.map_or(0, |key| children.floor(key));
                    node = &children[at].1;
                    self.branches.push(children[at + 1..].iter());
                }
                Node::Leaf(entries) => {
                    let less = |key| entries.search(key).unwrap_or_else(|at| at);
                    let at = from.map_or(0, less);
                    self.entries = entries.ranks()[at..].iter().zip(&entries[at..]);
                    return;
                }
            }
        }
    }
}

impl<'a, K: Ord, V> Iterator for Iter<'a, K, V> {
    type Item = (u64, &'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some((rank, (key, value))) = self.entries.next() {
                return Some((*rank, key, value));
            }
            match self.branches.last_mut()?.next() {
                Some((_, node)) => self.descend(node, None),
                None => {
                    self.branches.pop();
                }
            }
        }
    }
}
