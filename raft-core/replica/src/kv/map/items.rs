//! The content of one node of a map.

use std::ops::Deref;

/// The largest number of items in a node. Larger nodes are searched faster, and copied more slowly.
pub(super) const FULL: usize = 32;

/// The ranks in one line of the cache.
const LINE: usize = 8;

/// A node grows by so many items at a time. Doubling would leave a third of the memory unused.
const GROWTH: usize = 4;

/// A key whose order mostly follows from a number.
pub(crate) trait Ranked: Ord + Clone {
    /// No key is less.
    fn least() -> Self;

    /// A greater key never has a lesser rank.
    fn rank(&self) -> u64;
}

/// Items in the order of their keys. The ranks lie side by side, so a search reads no item but the right one.
#[derive(Clone, Debug)]
// The list comes first, in the same line of the cache as the count of an `Arc`.
#[repr(C)]
pub(super) struct Items<K, T> {
    list: Vec<(K, T)>,
    /// Filled up with the greatest number.
    ranks: [u64; FULL],
}

impl<K, T> Default for Items<K, T> {
    fn default() -> Self {
        Items {
            list: Vec::new(),
            ranks: [u64::MAX; FULL],
        }
    }
}

impl<K, T> Deref for Items<K, T> {
    type Target = [(K, T)];

    fn deref(&self) -> &[(K, T)] {
        &self.list
    }
}

impl<K: Ranked, T> Items<K, T> {
    pub(super) fn new(list: Vec<(K, T)>) -> Self {
        let ranks = std::array::from_fn(|at| list.get(at).map_or(u64::MAX, |it| it.0.rank()));
        Items { list, ranks }
    }

    /// The number of lesser ranks. Unlike the steps of a binary search, its reads do not wait for each other.
    #[inline(always)]
    pub(super) fn below(&self, rank: u64) -> usize {
        let mut line = 0;
        for next in 1..FULL / LINE {
            line += LINE * usize::from(self.ranks[next * LINE] < rank);
        }
        let mut count = line;
        for other in &self.ranks[line..line + LINE] {
            count += usize::from(*other < rank);
        }
        count
    }

    /// The place of a key, or the place where it belongs.
    #[inline]
    pub(super) fn search(&self, key: &K) -> Result<usize, usize> {
        let rank = key.rank();
        let first = self.below(rank);
        let mut end = first;
        while self.ranks.get(end) == Some(&rank) && end < self.len() {
            end += 1;
        }
        match self[first..end].binary_search_by(|(it, _)| it.cmp(key)) {
            Ok(at) => Ok(first + at),
            Err(at) => Err(first + at),
        }
    }

    /// The place of the last key that is not greater.
    #[inline]
    pub(super) fn floor(&self, key: &K) -> usize {
        self.search(key).unwrap_or_else(|at| at.saturating_sub(1))
    }

    pub(super) fn at_mut(&mut self, at: usize) -> &mut T {
        &mut self.list[at].1
    }

    pub(super) fn item_mut(&mut self, at: usize) -> (&K, &mut T) {
        let (key, value) = &mut self.list[at];
        (key, value)
    }

    /// Returns the right half if the node was full.
    pub(super) fn insert(&mut self, at: usize, item: (K, T)) -> Option<Self> {
        if self.len() == FULL {
            // Keys that arrive in their order leave full nodes behind.
            let middle = if at == FULL { FULL } else { FULL / 2 };
            let mut right = Items::new(self.list.split_off(middle));
            self.ranks[middle..].fill(u64::MAX);
            self.list.shrink_to(middle + GROWTH);
            match at.checked_sub(middle) {
                Some(at) => right.insert(at, item),
                None => self.insert(at, item),
            };
            return Some(right);
        }
        self.list.reserve_exact(GROWTH - self.len() % GROWTH);
        self.ranks.copy_within(at..FULL - 1, at + 1);
        self.ranks[at] = item.0.rank();
        self.list.insert(at, item);
        None
    }

    pub(super) fn remove(&mut self, at: usize) -> T {
        self.ranks.copy_within(at + 1.., at);
        self.ranks[FULL - 1] = u64::MAX;
        self.list.remove(at).1
    }

    /// Adds greater items, for which there is room.
    pub(super) fn append(&mut self, right: Self) {
        self.ranks[self.list.len()..][..right.len()].copy_from_slice(&right.ranks[..right.len()]);
        self.list.reserve_exact(right.len());
        self.list.extend(right.list);
    }
}
