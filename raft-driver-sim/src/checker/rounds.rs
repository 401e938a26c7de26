//! Checks of a leader's rounds and of check-quorum.

use std::collections::VecDeque;
use std::time::Duration;

use raft_core::{Action, Leadership, Membership, NodeId, Protocol, RoleKind, Round, Term};

use super::{Checker, Invariant, Step};
use crate::time::{LocalTime, Time};

/// The rounds of a leader within the check-quorum window, and the time on its clock when each began.
pub(super) type Rounds = VecDeque<(Round, LocalTime)>;

/// The time after which a leader without answers from a majority steps down.
pub(super) fn quorum_window(checker: &Checker, index: usize) -> Duration {
    let options = &checker.options[index];
    options.election_timeout * 2 + options.heartbeat_interval / 2
}

/// A leader started a round and read its clock.
pub(crate) fn round_started(
    checker: &mut Checker,
    time: Time,
    index: usize,
    term: Term,
    round: Round,
    local: LocalTime,
) {
    let seen = &mut checker.seen[index];
    let leading = seen.leading;
    let before = (seen.round_term, seen.round);
    (seen.round_term, seen.round) = (term, round);
    if before >= (term, round) {
        checker.violate(time, index, Invariant::OneLease, || {
            format!("round {round} of term {term} begins after {before:?}")
        });
    }
    if leading != Some(term) {
        checker.violate(time, index, Invariant::LeadershipOrder, || {
            format!("round {round} of term {term} begins while it leads in {leading:?}")
        });
    }
    let window = quorum_window(checker, index);
    let rounds = &mut checker.rounds[index];
    if before.0 != term {
        rounds.clear();
    }
    while rounds
        .front()
        .is_some_and(|(_, begun)| local.since(*begun) > window)
    {
        rounds.pop_front();
    }
    rounds.push_back((round, local));
}

/// A node gains leadership or confirms a round in a step, and knows these members. A majority of them must have voted for
/// it, or answered the round.
pub(crate) fn majority(
    checker: &mut Checker,
    time: Time,
    index: usize,
    members: &Membership,
    change: &Leadership,
) {
    let me = NodeId(index as u64);
    let counts = |voter: usize| match *change {
        Leadership::Gained { term, .. } => checker.votes.get(&(term, voter)) == Some(&me),
        Leadership::Confirmed { term, round } => checker.seen[voter].answered >= (term, round),
        Leadership::RoundStarted { .. } | Leadership::Lost { .. } => true,
    };
    let voters = members.voters().map(|id| id.0 as usize);
    let backing = voters.clone().filter(|it| *it == index || counts(*it));
    let (backing, all) = (backing.count(), voters.count());
    if backing <= all / 2 {
        checker.violate(time, index, Invariant::QuorumBacked, || {
            format!("{change:?} is backed by only {backing} of {all} voters")
        });
    }
}

/// Only a round that began after the check-quorum timer was last set may set it again: an answer to an older round
/// says nothing about the present.
pub(super) fn quorum_renewed(checker: &mut Checker, time: Time, index: usize, step: &Step<'_>) {
    if step.state.role().kind() != RoleKind::Leader || !step.sets_election_timer() {
        return;
    }
    let seen = &mut checker.seen[index];
    for action in step.actions {
        match *action {
            Action::Leadership(Leadership::Gained { .. }) => seen.armed_at = Round(0),
            Action::Leadership(Leadership::Confirmed { round, .. }) => {
                let armed_at = core::mem::replace(&mut seen.armed_at, step.state.round());
                if round <= armed_at {
                    checker.violate(time, index, Invariant::CheckQuorum, || {
                        format!("round {round} sets the check-quorum timer again, which was set at round {armed_at}")
                    });
                    return;
                }
            }
            _ => {}
        }
    }
}

/// A node set its election timer. For a leader this is the check-quorum timer.
pub(crate) fn election_timer_set(checker: &mut Checker, index: usize, local: LocalTime) {
    checker.seen[index].quorum_since = local;
}

/// A node has handled everything that was due.
pub(crate) fn turn_ended(checker: &mut Checker, time: Time, index: usize, local: LocalTime) {
    let seen = checker.seen[index];
    if seen.owes_answer {
        checker.violate(time, index, Invariant::PromptHeartbeats, || {
            "a heartbeat response is delayed although no write of the hard state is pending"
                .to_owned()
        });
    }
    if checker.options[index].protocol == Protocol::Standard && seen.kind == RoleKind::Leader {
        let silence = local.since(seen.quorum_since);
        if silence > quorum_window(checker, index) {
            checker.violate(time, index, Invariant::CheckQuorum, || {
                format!("it leads although no majority has responded for {silence:?}")
            });
        }
    }
}
