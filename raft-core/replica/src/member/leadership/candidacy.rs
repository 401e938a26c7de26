//! Adapts the election timer to slow disks.
//!
//! A voter writes its vote to disk before it responds. If that takes longer than the election
//! timeout, a candidate with a fixed timeout always gives up too early, and the term rises without
//! end. So a candidate also waits twice as long as its own vote took to write. The voters may be
//! slower than that, so each further attempt also waits as long as the previous one lasted.
//!
//! On fast disks the first attempt is as short as ever. A timer that fires later is always safe.

use std::time::Duration;

use raft_core::state::{Part, Role};
use raft_core::{Action, Message, Report, Timer, TimerAction};

use crate::member::context::Context;
use crate::member::markers::Marker;
use crate::member::times;

#[derive(Debug, Default)]
pub(crate) struct Candidacy {
    /// When this member last requested votes, unless it has known a leader since.
    requested_at: Option<Duration>,
    /// Until when voters with a disk like this member's may still be writing those votes.
    votes_due: Duration,
    /// How long the vote of the previous attempt took to write.
    previous_write: Duration,
    skips_next_wait: bool,
}

impl Candidacy {
    /// Makes the member campaign as soon as the core has set its next election timer. Call it when
    /// a pre-candidate has raised its term, because the others have just shown that they would
    /// vote.
    pub(crate) fn skip_next_wait(&mut self) {
        self.skips_next_wait = true;
    }

    /// Sees each action of the core. `vote_time` is how long the latest write of the state file
    /// took.
    pub(crate) fn observe(&mut self, cx: &mut Context, action: &Action, vote_time: Duration) {
        match action {
            Action::Report(Report::Transition {
                leader: Some(_), ..
            }) => self.requested_at = None,
            Action::Timer(TimerAction::Set {
                timer: Timer::Election,
                ..
            }) if self.skips_next_wait => {
                self.skips_next_wait = false;
                cx.node.end_random_wait(cx.now);
            }
            Action::Timer(TimerAction::Set {
                timer: Timer::Election,
                after,
                ..
            }) if matches!(cx.state().role(), Role::Candidate(_)) => {
                let previous = self.requested_at.replace(cx.now).map(|at| cx.since(at));
                let credible = std::mem::replace(&mut self.previous_write, vote_time)
                    .max(times::MAX_VOTE_TIMEOUTS * cx.election_timeout());
                if vote_time > credible {
                    cx.mark(Marker::HungVoteDiscounted);
                }
                let vote_time = vote_time.min(credible);
                self.votes_due = cx.now + 2 * vote_time + vote_time.min(*after);
                if previous.is_some() {
                    cx.mark(Marker::ElectionBacksOff);
                }
                let back_off = previous
                    .unwrap_or_default()
                    .min(times::MAX_ELECTION_BACKOFF_TIMEOUTS * cx.election_timeout());
                postpone_election(cx, *after + 2 * vote_time + back_off);
            }
            _ => {}
        }
    }

    /// Whether this member drops a message, which its sender repeats. A pre-vote that a candidate
    /// granted now would let a rival depose it in the moment that it wins. A refusal would make
    /// that voter write the new term first, and its vote only afterwards.
    pub(crate) fn ignores(&self, cx: &Context, message: &Message) -> bool {
        match message {
            Message::RequestPreVote(_) => {
                matches!(cx.state().role(), Role::Candidate(_)) && cx.now < self.votes_due
            }
            Message::TimeoutNow(_) => must_not_stand_in(cx),
            _ => false,
        }
    }
}

/// Keeps a member from campaigning while its log may be hung. It still votes.
pub(crate) fn wait_for_overdue_sync(cx: &mut Context) {
    let would_campaign = match cx.state().role() {
        Role::Follower(follower) => follower.part == Part::LeaderLost,
        Role::PreCandidate(_) | Role::Candidate(_) => true,
        Role::Leader(_) => false,
    };
    if would_campaign && cx.is_sync_overdue() {
        postpone_election(cx, cx.settings.config.heartbeat_interval());
    }
}

/// A member without its database is paused, but if no other voter is elected, it would campaign or
/// accept a late transfer.
fn must_not_stand_in(cx: &Context) -> bool {
    cx.snapshot_kind.is_missing() && cx.state().stands_in()
}

/// Keeps such a member from campaigning.
pub(crate) fn wait_for_database(cx: &mut Context) {
    if cx.snapshot_kind.is_missing() {
        keep_from_standing_in(cx);
    }
}

/// Keeps a paused member from campaigning even if no other voter is elected.
pub(crate) fn keep_from_standing_in(cx: &mut Context) {
    if cx.state().stands_in() {
        postpone_election(cx, cx.settings.config.heartbeat_interval());
    }
}

/// Lets the election timer fire no sooner than `wait` from now.
fn postpone_election(cx: &mut Context, wait: Duration) {
    cx.node.postpone_election(cx.now + wait);
}
