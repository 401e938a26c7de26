//! The content of log entries, which is opaque to the core.

use alloc::vec;
use alloc::vec::Vec;

/// The content of a batch of entries. The driver chooses the type, for example a `Vec` with one
/// `Option<Command>` per entry, which is what [`MemoryLog`](crate::engine::MemoryLog) stores.
///
/// A node without a log uses `()`. A simulation that replicates positions only uses `u32`, the
/// number of entries.
pub trait Payload {
    /// A single entry without a command: a membership change, or a leader's no-op entry.
    fn blank() -> Self;

    /// The number of entries.
    fn len(&self) -> u32;

    /// Whether there are no entries.
    fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Drops the first `count` entries, because the log holds them already.
    fn skip(&mut self, count: u32);

    /// Moves the entries of `later` to the end of this batch, so that consecutive proposals become
    /// one write. Returns whether it did. The default implementation does nothing and returns
    /// `false`.
    fn absorb(&mut self, later: &mut Self) -> bool {
        let _ = later;
        false
    }
}

impl Payload for () {
    fn blank() -> Self {}

    fn len(&self) -> u32 {
        0
    }

    fn skip(&mut self, _: u32) {}
}

impl Payload for u32 {
    fn blank() -> Self {
        1
    }

    fn len(&self) -> u32 {
        *self
    }

    fn skip(&mut self, count: u32) {
        *self = self.saturating_sub(count);
    }

    fn absorb(&mut self, later: &mut Self) -> bool {
        let Some(sum) = self.checked_add(*later) else {
            return false;
        };
        *self = sum;
        *later = 0;
        true
    }
}

impl<T: Default> Payload for Vec<T> {
    fn blank() -> Self {
        vec![T::default()]
    }

    fn len(&self) -> u32 {
        u32::try_from(Vec::len(self)).unwrap_or(u32::MAX)
    }

    fn skip(&mut self, count: u32) {
        let count = usize::try_from(count).unwrap_or(usize::MAX);
        self.drain(..count.min(Vec::len(self)));
    }

    #[inline]
    fn absorb(&mut self, later: &mut Self) -> bool {
        self.append(later);
        true
    }
}
