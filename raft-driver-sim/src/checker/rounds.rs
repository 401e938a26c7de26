//! Checks a leader's heartbeat rounds, and that check-quorum makes it step down when it loses its
//! majority.

use std::collections::VecDeque;
use std::time::Duration;

use raft_core::config::Protocol;
use raft_core::message::Round;
use raft_core::state::RoleKind;
use raft_core::{Action, Leadership, Membership, NodeId, Term};

use super::{Checker, Invariant, Step};
use crate::time::{LocalTime, Time};

/// The rounds of a leader within the check-quorum window, and the time on its clock when each
/// began.
pub(super) type Rounds = VecDeque<(Round, LocalTime)>;

/// How long a leader may go without responses from a majority before it must step down.
pub(super) fn quorum_window(checker: &Checker, index: usize) -> Duration {
    let options = &checker.options[index];
    options.election_timeout * 2 + options.heartbeat_interval / 2
}

/// Records the time on the leader's clock at which a round starts, and checks that round numbers
/// increase.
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
    seen.round_term = term;
    seen.round = round;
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

/// Checks that a majority of the voters in `members` voted for a new leader, or acknowledged a
/// confirmed round.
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
        Leadership::Confirmed { term, round } => checker.seen[voter].acknowledged >= (term, round),
        Leadership::RoundStarted { .. } | Leadership::Lost { .. } => true,
    };
    let voters = members.voters().map(|id| id.0 as usize);
    let backing = voters
        .clone()
        .filter(|voter| *voter == index || counts(*voter));
    let backing = backing.count();
    let all = voters.count();
    if backing <= all / 2 {
        checker.violate(time, index, Invariant::QuorumBacked, || {
            format!("{change:?} is backed by only {backing} of {all} voters")
        });
    }
}

/// Checks that the check-quorum timer is reset only by a round that began after the previous reset.
/// A response to an older round does not show that the majority is still reachable.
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

/// Records that a node set its election timer, which for a leader is the check-quorum timer.
pub(crate) fn election_timer_set(checker: &mut Checker, index: usize, local: LocalTime) {
    checker.seen[index].quorum_since = local;
}

/// Checks a node that has nothing left to do: it owes no heartbeat response, and it has stepped
/// down if it lost its majority.
pub(crate) fn turn_ended(checker: &mut Checker, time: Time, index: usize, local: LocalTime) {
    let seen = checker.seen[index];
    if seen.owes_response {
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
