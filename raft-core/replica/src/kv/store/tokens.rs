//! Fencing tokens: the index of an entry, plus an offset that a recovery or a restore raises.
//!
//! Both raise the term to the milliseconds since 1970, and tokens follow it to the microseconds. A cluster takes longer than that
//! for an election and for an entry, so the lost cluster has reached neither number.

use serde::{Deserialize, Serialize};

use crate::fencing::LEAP;

const TOKENS_PER_TERM: u64 = 1_000;

/// Tokens follow no higher term, and so stay below 2^53: some clients read them as floating-point numbers. It is the year 2255.
pub(crate) const LAST_TERM: u64 = 9_000_000_000_000;

/// All zero in version 1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Tokens {
    offset: u64,
    /// The term of the last entry.
    term: u64,
    /// The highest term that `RAFT RAISE` has asked for.
    least_term: u64,
}

impl Tokens {
    /// An entry begins.
    pub(super) fn advance(&mut self, term: u64, index: u64) {
        if term.saturating_sub(self.term) >= LEAP {
            self.offset = self.offset.saturating_add(LEAP);
        }
        if term >= LEAP {
            let least = term.min(LAST_TERM) * TOKENS_PER_TERM;
            self.offset = self.offset.max(least.saturating_sub(index));
        }
        self.term = term;
    }

    pub(super) fn of(&self, index: u64) -> u64 {
        index.saturating_add(self.offset)
    }

    /// Asks the members for a term, and returns the present one.
    pub(super) fn raise(&mut self, term: u64) -> u64 {
        self.least_term = self.least_term.max(term.min(LAST_TERM));
        self.term
    }

    pub(super) fn least_term(&self) -> u64 {
        self.least_term
    }

    pub(super) fn covering_term(&self, index: u64) -> u64 {
        self.term.max(self.of(index) / TOKENS_PER_TERM)
    }

    pub(super) fn is_unused(&self) -> bool {
        *self == Tokens::default()
    }
}
