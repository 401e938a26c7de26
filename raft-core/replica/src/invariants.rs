//! Checks what must hold whenever a member waits. Each part checks its own fields, and
//! [`Member::check`](crate::member::Member::check) calls them all.

/// A broken invariant of a member. It is always a bug in this crate, not in a driver or a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the member has broken an invariant: {0}")]
pub struct Violation(&'static str);

/// A byte counter is recounted only up to this many items, so that a check takes constant time.
pub(crate) const MAX_RECOUNTED: usize = 64;

pub(crate) fn ensure(holds: bool, invariant: &'static str) -> Result<(), Violation> {
    holds.then_some(()).ok_or(Violation(invariant))
}
