//! Keeps a cluster working while its syncs take longer than an election timeout. These rules only
//! lengthen waits, so safety does not depend on them.
//!
//! A slow disk looks like a hung one, and a leader whose disk hangs must be replaced soon. So a
//! node allows for slow syncs only after it has seen one end, or after it has had to step down
//! because its followers acknowledged nothing.

use core::time::Duration;

use super::{Node, Time};
use crate::config::Protocol;
use crate::event::Timer;
use crate::message::RequestVoteResponse;
use crate::role::RoleKind;

/// The longest wait for a slow disk, in election timeouts: a sync of four, behind another that has
/// just begun.
const SLOW_TIMEOUTS: u32 = 8;

/// The engine's own limit for a sync, in election timeouts.
const STALL_TIMEOUTS: u32 = 2;

/// The allowance ends this many election timeouts after the last sign of a slow disk.
const ALLOWANCE_TIMEOUTS: u32 = 600;

#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct SlowSyncs<I> {
    /// Whether the running sync has exceeded the usual limit.
    pub(super) is_overdue: bool,
    allowance: Allowance<I>,
}

#[derive(Clone, PartialEq, Eq, Hash)]
enum Allowance<I> {
    None,
    /// It has been renewed since the node last read the clock.
    Renewed,
    Until(I),
}

impl<I> SlowSyncs<I> {
    pub(super) fn new() -> Self {
        SlowSyncs {
            is_overdue: false,
            allowance: Allowance::None,
        }
    }
}

/// A voter syncs its vote before it responds. So a candidate that nobody has refused keeps waiting,
/// instead of discarding those votes with a new election. That delays no other node, because a
/// candidate grants pre-votes.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Candidacy<I> {
    /// When this node last began to store its term and vote.
    pub(super) voted_at: Option<I>,
    /// The number of the extended election timer, and its deadline after a refusal.
    after_refusal: Option<(u64, I)>,
}

impl<I: Time> Candidacy<I> {
    pub(super) fn new() -> Self {
        Candidacy {
            voted_at: None,
            after_refusal: None,
        }
    }

    pub(super) fn since_vote(&self, now: I) -> Duration {
        self.voted_at
            .map_or(Duration::ZERO, |voted_at| now.max(voted_at) - voted_at)
    }
}

impl<T, I: Time> Node<T, I> {
    /// Called while the node waits and a sync is running.
    pub(super) fn watch_sync(&mut self, now: I) {
        let limit = self.config().election_timeout() * STALL_TIMEOUTS;
        let since = self.engine.syncing_since();
        self.slow_syncs.is_overdue |= since.is_some_and(|since| now > since + limit);
        self.is_stalled = self.engine.is_stalled(now);
    }

    #[cold]
    pub(super) fn allow_for_slow_syncs(&mut self) {
        let timeout = self.config().election_timeout();
        let stall_timeout = timeout * (SLOW_TIMEOUTS + STALL_TIMEOUTS);
        self.engine
            .allow_for_slow_disks(timeout * SLOW_TIMEOUTS, stall_timeout);
        self.slow_syncs.allowance = Allowance::Renewed;
    }

    pub(super) fn expire_allowance(&mut self, now: impl Fn() -> I) {
        let timeout = self.config().election_timeout();
        match self.slow_syncs.allowance {
            Allowance::Renewed => {
                self.slow_syncs.allowance = Allowance::Until(now() + timeout * ALLOWANCE_TIMEOUTS);
            }
            Allowance::Until(end) if now() >= end => {
                self.slow_syncs.allowance = Allowance::None;
                self.engine
                    .allow_for_slow_disks(Duration::ZERO, timeout * STALL_TIMEOUTS);
            }
            Allowance::None | Allowance::Until(_) => {}
        }
    }

    /// Called when the election timer has been set with this number.
    pub(super) fn extend_candidacy(&mut self, number: u64, now: impl Fn() -> I) {
        let is_candidate = self.state().role().kind() == RoleKind::Candidate
            && self.config().protocol() == Protocol::Standard
            && self.engine.raft().armed(Timer::Election) == Some(number);
        let usual = self.engine.deadlines().get(Timer::Election);
        let Some(usual) = usual.filter(|_| is_candidate) else {
            return;
        };
        let longest = self.config().election_timeout() * SLOW_TIMEOUTS;
        // While a slow candidate syncs its own vote, a rival often joins in. Its refusal does not
        // mean that the election is lost.
        let own_syncs = self.candidacy.since_vote(now()).saturating_mul(2);
        self.candidacy.after_refusal = Some((number, usual + own_syncs.min(longest)));
        self.engine
            .deadlines_mut()
            .reschedule(Timer::Election, usual + longest);
    }

    pub(super) fn on_vote_response(&mut self, response: &RequestVoteResponse) {
        if !response.vote_granted
            && let Some((number, deadline)) = self.candidacy.after_refusal
            && self.engine.raft().armed(Timer::Election) == Some(number)
        {
            self.engine
                .deadlines_mut()
                .reschedule(Timer::Election, deadline);
        }
    }
}
