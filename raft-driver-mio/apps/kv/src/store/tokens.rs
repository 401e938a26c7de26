//! Fencing tokens, which must keep increasing even after a disaster recovery or a restore from
//! backup has lost log entries.
//!
//! A token is the index of an entry plus an offset. A bootstrap, a recovery or a restore raises the
//! term to the Unix time in milliseconds, and the offset then raises the tokens to the Unix time in
//! microseconds. An election takes longer than a millisecond and an entry longer than a
//! microsecond, so the lost cluster cannot have reached either number.

use serde::{Deserialize, Serialize};

/// The least step by which [`term_after_loss`](raft_replica::term_after_loss) raises the term. It
/// decides the effect of stored entries, so it can never change.
pub(crate) const LEAP: u64 = 1_000_000;

const TOKENS_PER_TERM: u64 = 1_000;

/// The highest term that raises the tokens, which corresponds to the year 2255. It keeps tokens
/// below 2^53, because some clients parse them as floating-point numbers.
pub(crate) const LAST_TERM: u64 = 9_000_000_000_000;

/// The state from which fencing tokens are computed. All fields are zero in store version 1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Tokens {
    offset: u64,
    /// The term of the last entry.
    pub(super) term: u64,
    /// The highest term that `RAFT RAISE` has requested.
    least_term: u64,
}

impl Tokens {
    /// Updates the offset before an entry is applied.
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

    /// Requests that the members raise their term to at least `term`. Returns the current term.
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

#[cfg(test)]
mod tests {
    use std::time::Duration;

    #[test]
    fn a_recovery_raises_the_term_by_a_leap() {
        let term = raft_replica::term_after_loss(raft_core::Term(0), Duration::ZERO);
        assert_eq!(term.0, super::LEAP);
    }
}
