//! The set of visited states. Each state is a row of words. The set is split into 64 parts, each
//! with its own lock, so that threads rarely contend.

use std::sync::{Mutex, MutexGuard, PoisonError};

const PARTS: usize = 64;
/// The number of rows in a block. Allocating in blocks lets the set grow without copying rows.
const BLOCK_ROWS: usize = 1 << 12;

/// Hashes a row. Rows are also compared word for word, so a collision cannot lose a state. Trailing
/// zeros are ignored, so widening a row does not change its hash.
fn hash(row: &[u64]) -> u64 {
    let end = row
        .iter()
        .rposition(|word| *word != 0)
        .map_or(0, |last| last + 1);
    row[..end].iter().fold(0x243f_6a88_85a3_08d3, |hash, word| {
        let product = u128::from(hash ^ word) * u128::from(0x9e37_79b9_7f4a_7c15_u64);
        // Different words can have the product 0, so a constant is added.
        (product as u64 ^ (product >> 64) as u64).wrapping_add(0x1319_8a2e_0370_7344)
    })
}

/// The number of a state: `index * PARTS + part`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Number(pub(super) u64);

impl Number {
    fn new(part: usize, index: usize) -> Number {
        Number((index * PARTS + part) as u64)
    }

    fn part(self) -> usize {
        (self.0 % PARTS as u64) as usize
    }

    fn index(self) -> usize {
        (self.0 / PARTS as u64) as usize
    }
}

/// A range of consecutive states in one part, which one thread expands.
#[derive(Clone, Copy, Debug)]
pub(super) struct Chunk {
    part: usize,
    from: usize,
    to: usize,
}

struct Part {
    /// Rows of `width` words, each followed by the number of its parent state.
    blocks: Vec<Vec<u64>>,
    len: usize,
    /// A hash table with open addressing. A free slot is 0. Any other holds the low 32 bits of the
    /// hash in its upper half, and the row's index plus 1 in its lower half.
    slots: Vec<u64>,
    /// The range of rows in the current level of the search.
    level: (usize, usize),
    /// The number of states that the rows represent without symmetry reduction.
    represented: u64,
}

/// How many states are buffered for a part before they are inserted.
const BATCH_ROWS: usize = 48;

/// States waiting to be inserted, grouped by part. Cache misses on the hash table dominate the
/// search, and inserting in batches lets the processor overlap them.
pub(super) struct Batch {
    parts: Vec<Waiting>,
}

#[derive(Default)]
struct Waiting {
    rows: Vec<u64>,
    /// For each row: its hash, its parent state, and the number of states that it represents.
    origins: Vec<(u64, Number, u32)>,
}

pub(super) struct Store {
    parts: Vec<Mutex<Part>>,
    width: usize,
}

impl Store {
    pub(super) fn new(width: usize) -> Store {
        let part = |_| {
            Mutex::new(Part {
                blocks: Vec::new(),
                len: 0,
                slots: vec![0; 64],
                level: (0, 0),
                represented: 0,
            })
        };
        let parts = (0..PARTS).map(part).collect();
        Store { parts, width }
    }

    /// The number of words in a row.
    pub(super) fn width(&self) -> usize {
        self.width
    }

    fn lock(&self, part: usize) -> MutexGuard<'_, Part> {
        let part = &self.parts[part];
        part.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn batch(&self) -> Batch {
        Batch {
            parts: (0..PARTS).map(|_| Waiting::default()).collect(),
        }
    }

    /// Adds a state, at the latest when the batch is flushed.
    pub(super) fn insert(&self, batch: &mut Batch, row: &[u64], from: Number, represents: u32) {
        let hash = hash(row);
        let part = (hash >> 58) as usize;
        let waiting = &mut batch.parts[part];
        waiting.rows.extend_from_slice(row);
        waiting.origins.push((hash, from, represents));
        if waiting.origins.len() == BATCH_ROWS {
            self.lock(part).insert_all(waiting, row.len());
        }
    }

    pub(super) fn flush(&self, batch: &mut Batch) {
        for (part, waiting) in batch.parts.iter_mut().enumerate() {
            self.lock(part).insert_all(waiting, self.width);
        }
    }

    /// The number of a state, if it is in the set.
    pub(super) fn find(&self, row: &[u64]) -> Option<Number> {
        let hash = hash(row);
        let part = (hash >> 58) as usize;
        let index = self.lock(part).find(row, hash).ok()?;
        Some(Number::new(part, index))
    }

    /// Makes the states found since the last call the current level.
    pub(super) fn advance(&self) {
        for part in 0..PARTS {
            let mut part = self.lock(part);
            part.level = (part.level.1, part.len);
        }
    }

    /// The current level, in chunks of at most `size` states.
    pub(super) fn level(&self, size: usize) -> Vec<Chunk> {
        self.chunks(size, |part| part.level)
    }

    /// All states, in chunks of at most `size` states.
    pub(super) fn all(&self, size: usize) -> Vec<Chunk> {
        self.chunks(size, |part| (0, part.len))
    }

    fn chunks(&self, size: usize, range_of: impl Fn(&Part) -> (usize, usize)) -> Vec<Chunk> {
        let chunks = (0..PARTS).flat_map(|part| {
            let (start, end) = range_of(&self.lock(part));
            let chunk = move |from| Chunk {
                part,
                from,
                to: end.min(from + size),
            };
            (start..end).step_by(size).map(chunk)
        });
        chunks.collect()
    }

    /// Copies the rows and the numbers of a chunk.
    pub(super) fn read(&self, chunk: Chunk, rows: &mut Vec<u64>, numbers: &mut Vec<Number>) {
        rows.clear();
        numbers.clear();
        let part = self.lock(chunk.part);
        for index in chunk.from..chunk.to {
            rows.extend_from_slice(&part.row(index, self.width)[..self.width]);
            numbers.push(Number::new(chunk.part, index));
        }
    }

    /// The row of a state, and the number of its parent. The initial state is its own parent.
    pub(super) fn get(&self, number: Number) -> (Vec<u64>, Number) {
        let part = self.lock(number.part());
        let row = part.row(number.index(), self.width);
        (row[..self.width].to_vec(), Number(row[self.width]))
    }

    /// The number of states, and the number of states that they represent.
    pub(super) fn len(&self) -> (u64, u64) {
        (0..PARTS).fold((0, 0), |(len, represented), part| {
            let part = self.lock(part);
            (len + part.len as u64, represented + part.represented)
        })
    }

    /// The size in memory.
    pub(super) fn bytes(&self) -> u64 {
        let words = |part| {
            let part = self.lock(part);
            part.blocks.iter().map(Vec::capacity).sum::<usize>() + part.slots.capacity()
        };
        (0..PARTS).map(words).sum::<usize>() as u64 * 8
    }

    /// Widens the rows with zeros.
    pub(super) fn widen(&mut self, width: usize) {
        let old = self.width + 1;
        let new = width + 1;
        for part in &mut self.parts {
            let part = part.get_mut().unwrap_or_else(PoisonError::into_inner);
            for block in &mut part.blocks {
                let mut wider = Vec::with_capacity(BLOCK_ROWS * new);
                for row in block.chunks(old) {
                    wider.extend_from_slice(&row[..old - 1]);
                    wider.resize(wider.len() + new - old, 0);
                    wider.push(row[old - 1]);
                }
                *block = wider;
            }
        }
        self.width = width;
    }
}

impl Part {
    fn row(&self, index: usize, width: usize) -> &[u64] {
        let at = index % BLOCK_ROWS * (width + 1);
        &self.blocks[index / BLOCK_ROWS][at..=at + width]
    }

    /// The index of a row, or else the free slot in which to insert it.
    fn find(&self, row: &[u64], hash: u64) -> Result<usize, usize> {
        let mask = self.slots.len() - 1;
        let tag = hash & 0xffff_ffff;
        let mut slot = tag as usize & mask;
        loop {
            let entry = self.slots[slot];
            if entry == 0 {
                return Err(slot);
            }
            let index = (entry & 0xffff_ffff) as usize - 1;
            if entry >> 32 == tag && self.row(index, row.len())[..row.len()] == *row {
                return Ok(index);
            }
            slot = (slot + 1) & mask;
        }
    }

    fn insert_all(&mut self, waiting: &mut Waiting, width: usize) {
        self.load(waiting, width);
        for (row, origin) in waiting.rows.chunks(width).zip(&waiting.origins) {
            self.insert(row, *origin);
        }
        waiting.rows.clear();
        waiting.origins.clear();
    }

    /// Prefetches the slots and then the rows that `insert` will need.
    fn load(&self, waiting: &Waiting, width: usize) {
        let mask = self.slots.len() - 1;
        let mut slots = [0; BATCH_ROWS];
        for (slot, (hash, ..)) in slots.iter_mut().zip(&waiting.origins) {
            *slot = self.slots[(hash & 0xffff_ffff) as usize & mask];
        }
        let mut touched = 0;
        for (slot, (hash, ..)) in slots.iter().zip(&waiting.origins) {
            if *slot != 0 && slot >> 32 == hash & 0xffff_ffff {
                touched ^= self.row((slot & 0xffff_ffff) as usize - 1, width)[0];
            }
        }
        std::hint::black_box(touched);
    }

    fn insert(&mut self, row: &[u64], (hash, from, represents): (u64, Number, u32)) {
        let Err(slot) = self.find(row, hash) else {
            return;
        };
        if self.len.is_multiple_of(BLOCK_ROWS) {
            let block = Vec::with_capacity(BLOCK_ROWS * (row.len() + 1));
            self.blocks.push(block);
        }
        let block = &mut self.blocks[self.len / BLOCK_ROWS];
        block.extend_from_slice(row);
        block.push(from.0);
        self.slots[slot] = hash << 32 | (self.len as u64 + 1);
        self.len += 1;
        self.represented += u64::from(represents);
        if self.len * 4 > self.slots.len() * 3 {
            self.grow();
        }
    }

    /// Doubles the table.
    fn grow(&mut self) {
        let mask = self.slots.len() * 2 - 1;
        let mut slots = vec![0; mask + 1];
        for entry in self.slots.iter().filter(|entry| **entry != 0) {
            let mut slot = (entry >> 32) as usize & mask;
            while slots[slot] != 0 {
                slot = (slot + 1) & mask;
            }
            slots[slot] = *entry;
        }
        self.slots = slots;
    }
}
