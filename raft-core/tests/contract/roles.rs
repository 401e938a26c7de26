//! The transitions between roles: Figure 4 of the paper, with pre-vote and leadership transfer.

use super::arbitrary::is_plain;
use crate::common::*;

/// Whether one event may lead from one role to the other.
fn allowed(before: &Node, event: &Event, after: &Node) -> bool {
    let single = before.raft.state().membership().voters().count() == 1;
    let timed_out = is_election_timeout(event);
    let asked = is_timeout_now(event);
    let grew = after.term().wrapping_sub(before.term());
    match (before.role(), after.role()) {
        (_, Follower) => true,
        (Leader, Leader) | (PreCandidate, PreCandidate) => grew == 0,
        (Follower | Candidate, PreCandidate) => timed_out && grew == 0 && !is_plain(before),
        (PreCandidate, Candidate) => (grew == 1 && !is_plain(before)) || asked,
        (Candidate, Candidate) => {
            grew == 0 || asked || (timed_out && is_plain(before) && grew == 1)
        }
        (Follower, Candidate) => asked || (timed_out && is_plain(before) && grew == 1),
        (Leader, Candidate) => asked && grew > 1,
        (Candidate, Leader) => grew == 0,
        (Follower, Leader) => single && timed_out && grew == 1,
        (PreCandidate, Leader) | (Leader, PreCandidate) => false,
    }
}

#[test]
fn roles_change_only_as_figure_4_and_pre_vote_allow() {
    check_steps!(|before: &Node, event, _: &[Action], after: &Node| {
        let from = before.role();
        let to = after.role();
        assert!(
            allowed(before, event, after),
            "{from:?} to {to:?} by {event:?}"
        );
    });
}
