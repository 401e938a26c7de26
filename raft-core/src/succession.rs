//! Shortens the time between the loss of a leader and the election of its successor.
//!
//! - Followers that lose a known leader campaign in turns, in the order of their ids. A random wait
//!   would be longer on average, and two of them could still end together.
//! - An earlier campaign would depose more leaders whose heartbeats were merely lost. So a follower
//!   that misses heartbeats first asks its leader whether it still leads.
//! - A follower whose leader takes no lease may act on a mere hint that the leader has failed.
//!
//! The invariant is that no rule here ends a sticky period on which a lease may depend.

use core::time::Duration;

use rand_core::Rng;

use crate::action::Actions;
use crate::config::Turn;
use crate::event::Timer;
use crate::message::{Message, RequestPreVote};
use crate::raft::Raft;
use crate::report::TransitionReason;
use crate::role::{Part, RoleKind};
use crate::types::NodeId;

/// The number of turns in T. A turn must outlast the delivery of a pre-vote request.
const TURNS: u32 = 5;

/// The first turn begins after this fraction of a heartbeat interval, because the other voters may
/// have received the last heartbeat a little later.
const FIRST_TURN_DIVISOR: u32 = 10;

/// Ends the sticky period of a follower that has lost this leader. `failed` is a voter that has
/// already had its turn.
pub(crate) fn await_turn(
    raft: &mut Raft<impl Rng>,
    lost: Option<NodeId>,
    failed: Option<NodeId>,
    actions: &mut Actions,
) {
    // The operator's priorities take precedence.
    let Some(lost) = lost.filter(|_| raft.config.turn == Turn::ANY) else {
        return raft.become_follower(Part::LeaderLost, actions);
    };
    let wait = wait_for_turn(raft, lost, failed);
    raft.follow_for(Part::LeaderLost, wait, actions);
    raft.awaits_turn = true;
}

fn wait_for_turn(raft: &mut Raft<impl Rng>, lost: NodeId, failed: Option<NodeId>) -> Duration {
    // The ids form a ring that begins after the lost leader.
    let place = |voter: NodeId| voter.0.wrapping_sub(lost.0).wrapping_sub(1);
    let own = place(raft.config.id);
    let voters = raft.state.membership.voters();
    let earlier = voters.filter(|voter| Some(*voter) != failed && place(*voter) < own);
    let turn = raft.config.election_timeout / TURNS;
    match u32::try_from(earlier.count()) {
        Ok(rank) if rank < TURNS - 1 => {
            turn * rank + raft.config.heartbeat_interval / FIRST_TURN_DIVISOR
        }
        // All further voters share the last turn.
        _ => turn * (TURNS - 1) + raft.draw() / TURNS,
    }
}

/// Called when a node that waits for its turn grants a pre-vote. On a slow or lossy network, that
/// rival needs more than one turn, and a second campaign would split the vote. So the node gives up
/// its turn for a random time in [T/2, T). It does that only once, because the rival may be unable
/// to win.
pub(crate) fn yield_turn(raft: &mut Raft<impl Rng>, actions: &mut Actions) {
    raft.awaits_turn = false;
    let timer = if raft.state.role.kind() == RoleKind::PreCandidate {
        Timer::Repeat
    } else {
        Timer::Election
    };
    let wait = (raft.config.election_timeout + raft.draw()) / 2;
    raft.timers.set(timer, wait, actions);
}

/// Schedules a probe of the leader, for the case that no further heartbeat arrives.
#[inline(always)]
pub(crate) fn expect_heartbeat(raft: &mut Raft<impl Rng>, actions: &mut Actions) {
    let overdue = raft.config.election_timeout / 2;
    raft.timers.set(Timer::Repeat, overdue, actions);
}

/// Sends the leader a pre-vote request, whose response says whether it still leads.
pub(crate) fn probe_leader(raft: &mut Raft<impl Rng>, actions: &mut Actions) {
    let state = &raft.state;
    let Some(leader) = state.leader else {
        return;
    };
    let Some(prospective_term) = state.hard.current_term.next() else {
        return;
    };
    // The timeout of a learner deposes nobody.
    if state.membership.only(raft.config.id).is_empty() {
        return;
    }
    let request = RequestPreVote {
        prospective_term,
        last_log: state.last_log(),
        nonce: state.pre_vote_nonce,
    };
    actions.send(leader, Message::RequestPreVote(request));
    let half = raft.config.heartbeat_interval / 2;
    raft.timers.set(Timer::Repeat, half, actions);
}

/// Ends the sticky period early if `peer` is the leader and no lease depends on this node. The
/// leases of earlier terms ended before that leader was elected.
pub(crate) fn suspect(raft: &mut Raft<impl Rng>, peer: NodeId, actions: &mut Actions) {
    if raft.state.heeds_hint(peer) && peer != raft.config.id {
        await_turn(raft, Some(peer), None, actions);
        raft.transition(TransitionReason::LeaderSuspected, actions);
    }
}
