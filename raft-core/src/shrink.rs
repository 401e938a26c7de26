//! Gives back the memory that a burst has left in a queue. It would otherwise add up over the nodes
//! of a process.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

/// A queue may always keep this many bytes, so that light traffic causes no allocations.
const KEPT_BYTES: usize = 2_048;

/// A queue shrinks once its capacity exceeds its length by this factor.
const MAX_SLACK: usize = 4;

pub(crate) trait Shrink {
    fn shrink(&mut self);
}

fn is_oversized<T>(length: usize, capacity: usize) -> bool {
    capacity / MAX_SLACK > length && capacity.saturating_mul(size_of::<T>()) > KEPT_BYTES
}

impl<T> Shrink for Vec<T> {
    fn shrink(&mut self) {
        if is_oversized::<T>(self.len(), self.capacity()) {
            self.shrink_to_fit();
        }
    }
}

impl<T> Shrink for VecDeque<T> {
    fn shrink(&mut self) {
        if is_oversized::<T>(self.len(), self.capacity()) {
            self.shrink_to_fit();
        }
    }
}
