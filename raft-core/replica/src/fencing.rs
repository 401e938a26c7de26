//! Chooses the term of a new or a recovered cluster. Terms serve as fencing tokens, so they must
//! keep increasing even if the cluster is lost.

use std::time::Duration;

use raft_core::Term;

/// An assumed upper bound on the terms, and on the entries, that a surviving node or a backup has
/// missed.
const LEAP: u64 = 1_000_000;

/// A Unix time in milliseconds, in the year 2001. A clock that shows an earlier time has never been
/// set.
const MIN_PLAUSIBLE_UNIX_MILLIS: u64 = 1_000_000_000_000;

/// Returns a term above all terms of a lost cluster. `known` is the term of a surviving node or a
/// backup, and `unix` is the time since 1970.
///
/// The result is the Unix time in milliseconds, because adding a fixed step would repeat terms if
/// the same backup were restored twice. If the clock is obviously wrong, the result is `known` plus
/// one million.
pub fn term_after_loss(known: Term, unix: Duration) -> Term {
    match u64::try_from(unix.as_millis()) {
        // Add no margin: a term that is ahead of the clock could exceed the one chosen after the
        // next disaster.
        Ok(time) if time > known.0.max(MIN_PLAUSIBLE_UNIX_MILLIS) => Term(time),
        _ => Term(known.0.saturating_add(LEAP)),
    }
}
