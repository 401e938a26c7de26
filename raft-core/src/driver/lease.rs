//! Computes a leader's lease from the start times of its rounds. It never reads a clock: the caller
//! passes in the time.
//!
//! A follower can only have acknowledged a round after that round started. So a lease that is
//! measured from the start of the round expires before any of those followers votes again, however
//! long their responses took.

use alloc::collections::VecDeque;
use core::ops::Add;
use core::time::Duration;

use crate::action::Leadership;
use crate::types::{Round, Term};

/// When this many rounds are unconfirmed, a new round replaces the newest one, because followers
/// acknowledge older rounds first.
const MAX_UNCONFIRMED_ROUNDS: usize = 256;

/// A leader lease: the period during which no other node can become the leader. `I` is the driver's
/// type for a point in time.
///
/// Pass it every [`Leadership`] action as you execute that action. Immediately before you act as
/// the leader, call [`valid_at`](Lease::valid_at) with a fresh clock reading. The clock must be
/// monotonic, and must keep counting while the machine is suspended.
///
/// ```
/// use core::time::Duration;
/// use raft_core::message::Round;
/// use raft_core::{Lease, Leadership, Term};
///
/// let ms = Duration::from_millis;
/// let term = Term(7);
/// let round = Round(1);
/// let mut lease = Lease::new(Some(ms(400)));
/// lease.carry_out(&Leadership::Gained { term, predecessor_stopped: false }, || ms(10));
/// lease.carry_out(&Leadership::RoundStarted { term, round }, || ms(20));
/// assert_eq!(lease.valid_at(ms(30)), None); // elected, but no majority has responded yet
///
/// // A majority has responded. The lease is measured from the start of the round, not from the
/// // responses.
/// lease.carry_out(&Leadership::Confirmed { term, round }, || ms(35));
/// assert_eq!(lease.valid_at(ms(419)), Some(term));
/// assert_eq!(lease.valid_at(ms(420)), None);
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Lease<I> {
    length: Option<Duration>,
    begun: VecDeque<(Round, I)>,
    term: Option<Term>,
    ends: Option<I>,
}

impl<I: Copy + Ord + Add<Duration, Output = I>> Lease<I> {
    /// Creates a tracker for leases of this length ([`Config::lease`](crate::Config::lease)). With
    /// `None`, the lease is never valid.
    pub fn new(length: Option<Duration>) -> Self {
        Lease {
            length,
            begun: VecDeque::new(),
            term: None,
            ends: None,
        }
    }

    /// Updates the lease. `now` reads the clock. It is called for
    /// [`RoundStarted`](Leadership::RoundStarted) only, and must not return a cached time.
    #[inline]
    pub fn carry_out(&mut self, change: &Leadership, now: impl FnOnce() -> I) {
        match *change {
            Leadership::Gained { term, .. } => {
                self.void();
                self.term = Some(term);
            }
            Leadership::RoundStarted { round, .. } => {
                if self.begun.len() == MAX_UNCONFIRMED_ROUNDS {
                    self.begun.pop_back();
                }
                self.begun.push_back((round, now()));
            }
            Leadership::Confirmed { round, .. } => self.confirm(round),
            Leadership::Lost { .. } => self.void(),
        }
    }

    /// Returns the leader's term if the lease is valid at `now`. Use the term as a fencing token.
    #[must_use]
    pub fn valid_at(&self, now: I) -> Option<Term> {
        self.term
            .filter(|_| self.ends.is_some_and(|ends| now < ends))
    }

    /// When the latest lease expires, which may be in the past. Later rounds extend it.
    pub fn ends(&self) -> Option<I> {
        self.ends
    }

    /// The term and expiry of the latest lease, for publishing to code that uses the same clock.
    /// The expiry may be in the past. Only [`Leadership`] actions change the result.
    pub fn term_and_end(&self) -> Option<(Term, I)> {
        self.term.zip(self.ends)
    }

    fn confirm(&mut self, round: Round) {
        while let Some((begun, at)) = self.begun.front().copied() {
            if begun > round {
                break;
            }
            self.begun.pop_front();
            // The loop ends at the confirmed round, or at an older one if the confirmed round was
            // replaced.
            self.ends = self.length.map(|length| at + length);
        }
    }

    fn void(&mut self) {
        self.begun.clear();
        self.term = None;
        self.ends = None;
    }
}
