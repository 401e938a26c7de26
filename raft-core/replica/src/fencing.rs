//! Terms after a disaster.

use std::time::Duration;

use raft_core::Term;

/// More terms, and more entries, than a survivor or a backup is assumed to have missed.
pub(crate) const LEAP: u64 = 1_000_000;

/// A clock that shows fewer milliseconds since 1970 was never set. It is the year 2001.
const SET: u64 = 1_000_000_000_000;

/// A term above those of a lost cluster, of which a survivor or a backup has `known` one. `unix` is the time since 1970.
///
/// It is that time in milliseconds, because a fixed step would repeat terms when one backup is restored twice. If the clock is
/// plainly wrong, it is a million above the known term.
pub fn term_after_loss(known: Term, unix: Duration) -> Term {
    match u64::try_from(unix.as_millis()) {
        // A term ahead of the clock could be above that of the next disaster.
        Ok(time) if time > known.0.max(SET) => Term(time),
        _ => Term(known.0.saturating_add(LEAP)),
    }
}
