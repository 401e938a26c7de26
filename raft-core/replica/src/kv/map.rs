//! An ordered map of which a clone costs nothing, so that nobody waits for an image.
//!
//! It is a B+ tree. A clone shares all nodes, and a change copies only the shared nodes on its way down.

#[cfg(test)]
mod tests;

use std::sync::Arc;

/// The largest number of entries in a node. Larger nodes are searched faster, and copied more slowly.
const FULL: usize = 16;

/// A smaller node is merged with its neighbour, if both fit into one.
const SPARSE: usize = FULL / 4;

#[derive(Clone, Debug)]
pub(crate) struct Map<K, V> {
    root: Node<K, V>,
    len: usize,
}

#[derive(Clone, Debug)]
enum Node<K, V> {
    Leaf(Items<K, V>),
    /// No key in a child is less than its own one here. The first child also takes lesser keys.
    Branch(Items<K, Node<K, V>>),
}

type Items<K, T> = Arc<Vec<(K, T)>>;

impl<K, V> Default for Map<K, V> {
    fn default() -> Self {
        Map {
            root: Node::Leaf(Arc::default()),
            len: 0,
        }
    }
}

impl<K: Ord + Clone, V: Clone> Map<K, V> {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn get(&self, key: &K) -> Option<&V> {
        let mut node = &self.root;
        loop {
            match node {
                Node::Branch(children) => node = &children[child_of(children, key)].1,
                Node::Leaf(entries) => {
                    let at = entries.binary_search_by(|(it, _)| it.cmp(key)).ok()?;
                    return Some(&entries[at].1);
                }
            }
        }
    }

    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        let (old, right) = self.root.insert(key, value);
        if let Some(right) = right {
            let left = std::mem::replace(&mut self.root, Node::Leaf(Arc::default()));
            // The first child's key is never read.
            let children = vec![(right.0.clone(), left), right];
            self.root = Node::Branch(Arc::new(children));
        }
        self.len += usize::from(old.is_none());
        old
    }

    pub(crate) fn remove(&mut self, key: &K) -> Option<V> {
        // Without this a key that is missing would copy shared nodes.
        self.get(key)?;
        let old = self.root.remove(key);
        while let Node::Branch(children) = &self.root
            && let [(_, only)] = children.as_slice()
        {
            self.root = only.clone();
        }
        self.len -= 1;
        old
    }

    /// Frees about `count` entries of a map that nobody reads any more, and returns the rest of `count`.
    pub(crate) fn free(&mut self, mut count: usize) -> usize {
        while count > 0 && self.len > 0 {
            count = count.saturating_sub(self.len.min(FULL));
            if self.root.free_leaf() {
                *self = Map::default();
            }
        }
        count
    }

    pub(crate) fn iter(&self) -> Iter<'_, K, V> {
        let mut iter = Iter::default();
        iter.descend(&self.root, None);
        iter
    }

    /// Begins at the first key that is not less than `key`.
    pub(crate) fn from(&self, key: &K) -> Iter<'_, K, V> {
        let mut iter = Iter::default();
        iter.descend(&self.root, Some(key));
        iter
    }
}

impl<K: Ord + Clone, V: Clone> Node<K, V> {
    /// Returns the old value, and the right half if the node was full.
    fn insert(&mut self, key: K, value: V) -> (Option<V>, Option<(K, Self)>) {
        match self {
            Node::Leaf(entries) => {
                let entries = Arc::make_mut(entries);
                match entries.binary_search_by(|(it, _)| it.cmp(&key)) {
                    Ok(at) => {
                        let old = std::mem::replace(&mut entries[at].1, value);
                        (Some(old), None)
                    }
                    Err(at) => {
                        let right = insert_at(entries, at, (key, value));
                        (None, right.map(|(key, right)| (key, Node::Leaf(right))))
                    }
                }
            }
            Node::Branch(children) => {
                let at = child_of(children, &key);
                let children = Arc::make_mut(children);
                let (old, right) = children[at].1.insert(key, value);
                let right = right.and_then(|right| insert_at(children, at + 1, right));
                (old, right.map(|(key, right)| (key, Node::Branch(right))))
            }
        }
    }

    fn remove(&mut self, key: &K) -> Option<V> {
        match self {
            Node::Leaf(entries) => {
                let at = entries.binary_search_by(|(it, _)| it.cmp(key)).ok()?;
                Some(Arc::make_mut(entries).remove(at).1)
            }
            Node::Branch(children) => {
                let at = child_of(children, key);
                let children = Arc::make_mut(children);
                let old = children[at].1.remove(key);
                if children[at].1.len() < SPARSE && children.len() > 1 {
                    merge(children, at.saturating_sub(1));
                }
                old
            }
        }
    }

    /// Drops the last leaf below this node. Returns whether the rest can be dropped at once.
    fn free_leaf(&mut self) -> bool {
        let Node::Branch(children) = self else {
            return true;
        };
        // Otherwise a clone owns the children, too.
        let Some(children) = Arc::get_mut(children) else {
            return true;
        };
        if children.last_mut().is_none_or(|(_, last)| last.free_leaf()) {
            children.pop();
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

fn child_of<K: Ord, T>(children: &[(K, T)], key: &K) -> usize {
    let greater = children.partition_point(|(it, _)| it <= key);
    greater.saturating_sub(1)
}

/// Returns the right half if there are too many items.
fn insert_at<K: Clone, T>(
    items: &mut Vec<(K, T)>,
    at: usize,
    item: (K, T),
) -> Option<(K, Items<K, T>)> {
    if items.len() == items.capacity() {
        // Otherwise a vector takes twice the memory that it had.
        items.reserve_exact(FULL + 1 - items.len());
    }
    items.insert(at, item);
    (items.len() > FULL).then(|| {
        // Keys that arrive in their order leave full nodes behind.
        let middle = if at == FULL { FULL } else { FULL / 2 };
        let right = items.split_off(middle);
        (right[0].0.clone(), Arc::new(right))
    })
}

/// Moves the child behind `left` into `left`, if there is room.
fn merge<K: Ord + Clone, V: Clone>(children: &mut Vec<(K, Node<K, V>)>, left: usize) {
    if children[left].1.len() + children[left + 1].1.len() > FULL {
        return;
    }
    match (children.remove(left + 1).1, &mut children[left].1) {
        (Node::Leaf(right), Node::Leaf(left)) => {
            Arc::make_mut(left).extend(Arc::unwrap_or_clone(right));
        }
        (Node::Branch(right), Node::Branch(left)) => {
            Arc::make_mut(left).extend(Arc::unwrap_or_clone(right));
        }
        _ => unreachable!("all leaves have the same depth"),
    }
}

/// Iterates over the entries in their order.
pub(crate) struct Iter<'a, K, V> {
    /// The children that follow, from the root down.
    branches: Vec<std::slice::Iter<'a, (K, Node<K, V>)>>,
    entries: std::slice::Iter<'a, (K, V)>,
}

impl<K, V> Default for Iter<'_, K, V> {
    fn default() -> Self {
        Iter {
            branches: Vec::new(),
            entries: [].iter(),
        }
    }
}

impl<'a, K: Ord, V> Iter<'a, K, V> {
    fn descend(&mut self, mut node: &'a Node<K, V>, from: Option<&K>) {
        loop {
            match node {
                Node::Branch(children) => {
                    let at = from.map_or(0, |key| child_of(children, key));
                    node = &children[at].1;
                    self.branches.push(children[at + 1..].iter());
                }
                Node::Leaf(entries) => {
                    let less = |key| entries.partition_point(|(it, _)| it < key);
                    self.entries = entries[from.map_or(0, less)..].iter();
                    return;
                }
            }
        }
    }
}

impl<'a, K: Ord, V> Iterator for Iter<'a, K, V> {
    type Item = &'a (K, V);

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(entry) = self.entries.next() {
                return Some(entry);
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
