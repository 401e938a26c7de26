//! Chooses commands that let the state grow. With the usual mix, expiry and deletions keep
//! collections far below their limits.

use core::mem::{Discriminant, discriminant};
use std::collections::HashMap;

/// How many commands are drawn in search of one that does not shrink the state.
const DRAWS: usize = 8;

pub(super) struct Growth<C> {
    size: usize,
    /// By how many bytes each variant has changed the size of the state in total.
    effects: HashMap<Discriminant<C>, i64>,
}

impl<C> Growth<C> {
    pub(super) fn new(size: usize) -> Self {
        Growth {
            size,
            effects: HashMap::new(),
        }
    }

    pub(super) fn record(&mut self, command: &C, size: usize) {
        *self.effects.entry(discriminant(command)).or_default() += size as i64 - self.size as i64;
        self.size = size;
    }

    pub(super) fn choose(&self, mut draw: impl FnMut() -> C) -> C {
        let shrinks = |command: &C| {
            self.effects
                .get(&discriminant(command))
                .is_some_and(|effect| *effect < 0)
        };
        let found = core::iter::repeat_with(&mut draw)
            .take(DRAWS)
            .find(|command| !shrinks(command));
        found.unwrap_or_else(draw)
    }
}
