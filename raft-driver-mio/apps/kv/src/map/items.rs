//! The content of one node of a map.

use std::ops::Deref;

/// The maximum number of items in a node. Larger nodes make searches faster and copies slower.
pub(super) const MAX_ITEMS: usize = 32;

/// The number of ranks in one cache line.
const RANKS_PER_CACHE_LINE: usize = 8;

/// A node grows by this many items at a time. Doubling would leave a third of the memory unused.
const GROWTH: usize = 4;

/// A key that is ordered primarily by a number, its rank. A map stores the rank apart from the rest
/// of the key.
pub(crate) trait Ranked {
    /// Orders the keys of one rank. The default must be the smallest.
    type Rest: Ord + Clone + Default;

    /// The rank, and the rest.
    fn parts(&self) -> (u64, &Self::Rest);
}

/// Items sorted by key. Their ranks are stored only in a separate array, so a search reads only the
/// items with a matching rank.
#[derive(Clone, Debug)]
// The list comes first, so that it shares a cache line with the reference count of the `Arc`.
#[repr(C)]
pub(super) struct Items<K, T> {
    list: Vec<(K, T)>,
    /// Unused slots hold `u64::MAX`.
    ranks: [u64; MAX_ITEMS],
}

impl<K, T> Default for Items<K, T> {
    fn default() -> Self {
        Items {
            list: Vec::new(),
            ranks: [u64::MAX; MAX_ITEMS],
        }
    }
}

impl<K, T> Deref for Items<K, T> {
    type Target = [(K, T)];

    fn deref(&self) -> &[(K, T)] {
        &self.list
    }
}

impl<K: Ord, T> Items<K, T> {
    pub(super) fn ranks(&self) -> &[u64] {
        &self.ranks[..self.len()]
    }

    /// Loads the ranks into the CPU cache. Pass the result to `black_box`, or the loads are
    /// optimized away.
    #[inline(always)]
    pub(super) fn touch(&self) -> u64 {
        // The array is not aligned, so its end may be in a further line.
        let lines = 0..MAX_ITEMS / RANKS_PER_CACHE_LINE;
        lines.fold(self.ranks[MAX_ITEMS - 1], |sum, line| {
            sum ^ self.ranks[line * RANKS_PER_CACHE_LINE]
        })
    }

    /// Counts the ranks that are less than `rank`. Unlike in a binary search, most loads do not
    /// depend on each other.
    #[inline(always)]
    pub(super) fn below(&self, rank: u64) -> usize {
        let mut line = 0;
        for next in 1..MAX_ITEMS / RANKS_PER_CACHE_LINE {
            line +=
                RANKS_PER_CACHE_LINE * usize::from(self.ranks[next * RANKS_PER_CACHE_LINE] < rank);
        }
        let mut count = line;
        for other in &self.ranks[line..line + RANKS_PER_CACHE_LINE] {
            count += usize::from(*other < rank);
        }
        count
    }

    /// The position of a key, or the position at which it would be inserted.
    #[inline]
    pub(super) fn search(&self, (rank, key): (u64, &K)) -> Result<usize, usize> {
        let first = self.below(rank);
        let mut end = first;
        while self.ranks.get(end) == Some(&rank) && end < self.len() {
            end += 1;
        }
        match self[first..end].binary_search_by(|(own, _)| own.cmp(key)) {
            Ok(at) => Ok(first + at),
            Err(at) => Err(first + at),
        }
    }

    /// The position of the last key that is not greater than `key`.
    #[inline]
    pub(super) fn floor(&self, key: (u64, &K)) -> usize {
        self.search(key).unwrap_or_else(|at| at.saturating_sub(1))
    }

    pub(super) fn at_mut(&mut self, at: usize) -> &mut T {
        &mut self.list[at].1
    }

    pub(super) fn item_mut(&mut self, at: usize) -> (&K, &mut T) {
        let (key, value) = &mut self.list[at];
        (key, value)
    }

    /// Returns the new right sibling if the node was split.
    pub(super) fn insert(&mut self, at: usize, rank: u64, item: (K, T)) -> Option<Self> {
        if self.len() == MAX_ITEMS {
            // Splitting at the end keeps nodes full when keys are inserted in ascending order.
            let middle = if at == MAX_ITEMS {
                MAX_ITEMS
            } else {
                MAX_ITEMS / 2
            };
            let mut right = Items {
                list: self.list.split_off(middle),
                ..Items::default()
            };
            right.ranks[..MAX_ITEMS - middle].copy_from_slice(&self.ranks[middle..]);
            self.ranks[middle..].fill(u64::MAX);
            self.list.shrink_to(middle + GROWTH);
            match at.checked_sub(middle) {
                Some(at) => right.insert(at, rank, item),
                None => self.insert(at, rank, item),
            };
            return Some(right);
        }
        self.list.reserve_exact(GROWTH - self.len() % GROWTH);
        self.ranks.copy_within(at..MAX_ITEMS - 1, at + 1);
        self.ranks[at] = rank;
        self.list.insert(at, item);
        None
    }

    pub(super) fn remove(&mut self, at: usize) -> T {
        self.ranks.copy_within(at + 1.., at);
        self.ranks[MAX_ITEMS - 1] = u64::MAX;
        self.list.remove(at).1
    }

    /// Appends items with greater keys. They must fit into this node.
    pub(super) fn append(&mut self, right: Self) {
        self.ranks[self.list.len()..][..right.len()].copy_from_slice(&right.ranks[..right.len()]);
        self.list.reserve_exact(right.len());
        self.list.extend(right.list);
    }
}
