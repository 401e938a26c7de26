//! A leader's lease, computed from the start times of its rounds. Pure data: the caller passes the time in.

use alloc::collections::VecDeque;
use core::ops::Add;
use core::time::Duration;

use crate::action::Leadership;
use crate::types::{Round, Term};

/// The largest number of unconfirmed rounds to remember. A further round replaces the newest one, because
/// followers answer older rounds first.
const MAX_UNCONFIRMED_ROUNDS: usize = 256;

/// Whether this node leads, and until when no other node can lead. `I` is the driver's instant.
///
/// Pass it every [`Leadership`] action as you carry the action out. At the moment of acting, ask it with a
/// fresh reading of your clock. The clock must be monotonic and must count the time in which the machine is
/// suspended.
///
/// ```
/// use core::time::Duration;
/// use raft_core::{Lease, Leadership, Round, Term};
///
/// let ms = Duration::from_millis;
/// let (term, round) = (Term(7), Round(1));
/// let mut lease = Lease::new(Some(ms(400)));
/// lease.carry_out(&Leadership::Gained { term, predecessor_stopped: false }, || ms(10));
/// lease.carry_out(&Leadership::RoundStarted { term, round }, || ms(20));
/// assert_eq!(lease.valid_at(ms(30)), None); // elected, but no majority has answered yet
///
/// // A majority has answered. The lease counts from the start of the round, not from the answers.
/// lease.carry_out(&Leadership::Confirmed { term, round }, || ms(35));
/// assert_eq!(lease.valid_at(ms(419)), Some(term));
/// assert_eq!(lease.valid_at(ms(420)), None);
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lease<I> {
    length: Option<Duration>,
    begun: VecDeque<(Round, I)>,
    term: Option<Term>,
    ends: Option<I>,
}

impl<I: Copy + Ord + Add<Duration, Output = I>> Lease<I> {
    /// A lease of this length ([`Config::lease`](crate::Config::lease)); with `None` it is never valid.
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

    /// The term of a lease that is valid at `now`. The term is the fencing token. `None` without a valid lease.
    #[must_use]
    pub fn valid_at(&self, now: I) -> Option<Term> {
        self.term
            .filter(|_| self.ends.is_some_and(|ends| now < ends))
    }

    /// The end of the latest lease, which may have passed. Later rounds extend it.
    pub fn ends(&self) -> Option<I> {
        self.ends
    }

    /// The term and the end of the latest lease, for a reader that has the same clock. The end may have passed.
    /// Only [`Leadership`] actions change it.
    pub fn term_and_end(&self) -> Option<(Term, I)> {
        self.term.zip(self.ends)
    }

    fn confirm(&mut self, round: Round) {
        while let Some((begun, at)) = self.begun.front().copied() {
            if begun > round {
                break;
            }
            self.begun.pop_front();
            // The loop ends at the confirmed round, or at an older one if the confirmed round was replaced.
            self.ends = self.length.map(|length| at + length);
        }
    }

    fn void(&mut self) {
        self.begun.clear();
        self.term = None;
        self.ends = None;
    }
}
