//! Decides when a linearizable read may run on the state machine.
//!
//! A read is stale if it misses a command that was acknowledged before it began. So it needs a read
//! index that was determined after it began, and the state machine must have applied that index.
//! Every driver uses this one rule, so the simulator checks it for all of them.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::LogIndex;

use crate::member::admin::Token;
use crate::member::io::Input;
use crate::member::status::report::view::View;

/// The linearizable reads of one member, for a driver that runs the [`Parts`](crate::member::Parts)
/// itself. [`Inline`](crate::member::Inline) has its own.
///
/// A read index that is valid for one read is also valid for all earlier ones. So reads become
/// ready in the order in which they began, and an abandoned read takes no memory.
#[derive(Debug, Default)]
pub struct PendingReads {
    applied: LogIndex,
    last_begun: Token,
    last_ready: Token,
    /// For each read index that is not applied yet, the latest read that has it.
    waiting: BTreeMap<LogIndex, Token>,
}

impl PendingReads {
    /// Whether a read may proceed at once: this member holds the leader's lease, and has applied
    /// all that it has committed.
    ///
    /// `view` is the latest [published](crate::member::Output::Publish) one. Take it after the read
    /// has arrived, and then read the clock.
    pub fn is_latest(&self, view: &View, now: Duration) -> bool {
        view.read_index(now)
            .is_some_and(|index| index <= self.applied)
    }

    /// Begins a read. Without a lease, the member must determine the read index: give it the
    /// returned input.
    ///
    /// Take `view` and `now` as for [`is_latest`](PendingReads::is_latest), and after the previous
    /// call of this method: the read index that they show also releases the earlier reads.
    #[must_use]
    pub fn begin(&mut self, view: &View, now: Duration) -> (Token, Option<Input>) {
        self.last_begun.0 += 1;
        let token = self.last_begun;
        let Some(index) = view.read_index(now) else {
            return (token, Some(Input::Read(token)));
        };
        self.set_read_index(token, index);
        (token, None)
    }

    /// Records a [`Notice::Read`](crate::member::Notice::Read).
    pub fn set_read_index(&mut self, token: Token, index: LogIndex) {
        let latest = self.waiting.entry(index).or_default();
        *latest = token.max(*latest);
        self.release();
    }

    /// Records [`Machine::applied`](crate::member::Machine::applied). Call it after each job of the
    /// state machine.
    pub fn set_applied(&mut self, applied: LogIndex) {
        self.applied = applied;
        self.release();
    }

    /// Whether the state includes every command that was acknowledged before this read began.
    pub fn is_ready(&self, token: Token) -> bool {
        token <= self.last_ready
    }

    /// The input that asks again for the reads that have not ended.
    pub(crate) fn repeat(&self) -> Option<Input> {
        (!self.is_ready(self.last_begun)).then_some(Input::Read(self.last_begun))
    }

    pub(crate) fn has_begun(&self, token: Token) -> bool {
        token <= self.last_begun
    }

    fn release(&mut self) {
        while let Some(first) = self.waiting.first_entry()
            && *first.key() <= self.applied
        {
            self.last_ready = self.last_ready.max(first.remove());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use raft_core::Term;

    use super::*;

    const LEASE_END: Duration = Duration::from_secs(1);

    fn leader_that_has_committed(index: u64) -> View {
        View {
            lease: Some((Term(1), LEASE_END)),
            committed: Some((Term(1), LogIndex(index))),
            ..View::default()
        }
    }

    #[test]
    fn a_leader_reads_once_it_has_applied_its_commit_index_and_only_within_its_lease() {
        let mut reads = PendingReads::default();
        let view = leader_that_has_committed(5);
        reads.set_applied(LogIndex(4));
        assert!(!reads.is_latest(&view, Duration::ZERO));
        let (token, input) = reads.begin(&view, Duration::ZERO);
        assert!(input.is_none() && !reads.is_ready(token));
        reads.set_applied(LogIndex(5));
        assert!(reads.is_latest(&view, Duration::ZERO) && reads.is_ready(token));

        assert!(!reads.is_latest(&view, LEASE_END));
        let (token, input) = reads.begin(&view, LEASE_END);
        assert_matches!(input, Some(Input::Read(asked)) if asked == token);
        assert!(!reads.is_ready(token));
    }

    #[test]
    fn a_read_index_releases_earlier_reads_but_no_later_one() {
        let mut reads = PendingReads::default();
        let tokens = [(); 3].map(|()| reads.begin(&View::default(), Duration::ZERO).0);
        let ready = |reads: &PendingReads| tokens.map(|token| reads.is_ready(token));
        reads.set_read_index(tokens[1], LogIndex(7));
        reads.set_applied(LogIndex(6));
        assert_eq!(ready(&reads), [false; 3]);
        reads.set_applied(LogIndex(9));
        assert_eq!(ready(&reads), [true, true, false]);
        // Responses may arrive out of order.
        reads.set_read_index(tokens[0], LogIndex(3));
        assert_eq!(ready(&reads), [true, true, false]);
        reads.set_read_index(tokens[2], LogIndex(10));
        reads.set_read_index(tokens[0], LogIndex(10));
        reads.set_applied(LogIndex(10));
        assert_eq!(ready(&reads), [true; 3]);
    }
}
