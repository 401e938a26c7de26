//! Pre-vote (thesis section 9.6): a node asks whether it could win before it raises its term.

use crate::common::*;

// Without it: a node that was cut off deposes a healthy leader with its higher term when it
// returns.
#[test]
fn a_node_campaigns_only_after_a_majority_granted_its_pre_vote() {
    let mut node = Node::new(1, 5).part_two();
    let actions = node.fire(Election);
    assert_eq!(node.role_and_term(), (PreCandidate, 0));
    assert_eq!(persisted(&actions), None);
    assert_eq!(receivers(&actions), [2, 3, 4, 5]);
    // A voter counts once.
    for _ in 0..3 {
        let _ = node.receive(2, pre_grant(&node));
    }
    let _ = node.receive(4, pre_deny(&node, 0));
    assert_eq!(node.role_and_term(), (PreCandidate, 0));
    let _ = node.receive(3, pre_grant(&node));
    assert_eq!(node.role_and_term(), (Candidate, 1));
}

// Without it: the term of an isolated candidate grows as long as the partition lasts.
#[test]
fn a_candidate_that_times_out_asks_for_pre_votes_again() {
    let mut node = Node::new(1, 3).candidate();
    for _ in 0..100 {
        let actions = node.fire(Election);
        assert_eq!(node.role_and_term(), (PreCandidate, 1));
        assert_eq!(persisted(&actions), None);
    }
}

// Without it: a pre-vote request raises terms and deposes leaders, which pre-vote should prevent.
#[test]
fn a_pre_vote_request_changes_neither_term_nor_vote_nor_timeout() {
    for node in in_each_role(5, 4) {
        for term in [0, 3, 4, 5, 9, u64::MAX] {
            let mut node = node.clone();
            let before = node.raft.state().clone();
            let refusal = match node.role() {
                Leader => Some(RefusalReason::Leading),
                _ if node.in_part_one() => Some(RefusalReason::LeaderAlive),
                _ => (term <= 4).then_some(RefusalReason::StaleTerm),
            };
            let actions = node.receive(2, request_pre_vote(term));
            assert_eq!(
                pre_vote_response(&actions),
                (4, refusal.is_none()),
                "{term}"
            );
            assert_eq!(refused(&actions), refusal, "{term}");
            assert_eq!(set_for(&actions, Election), None);
            // A pre-candidate that grants a pre-vote backs off, see below.
            if node.role() == PreCandidate && refusal.is_none() {
                assert_eq!(node.raft.state().hard_state(), before.hard_state());
                assert_eq!(node.raft.state().leader(), before.leader());
            } else {
                assert_eq!(node.raft.state(), &before);
                assert_eq!(
                    (set_for(&actions, Heartbeat), set_for(&actions, Repeat)),
                    (None, None)
                );
            }
        }
    }
}

// Without it: a node that fell behind asks for a term that all others have passed, and repeats that
// forever.
#[test]
fn a_refused_pre_vote_carries_the_voters_term() {
    let mut behind = Node::at_term(1, 3, 2).pre_candidate();
    let mut voter = Node::at_term(2, 3, 8).part_two();
    let request = sends(&behind.fire(Repeat))[0].1;
    let (_, response) = only_send(&voter.receive(1, request));
    let _ = behind.receive(2, response);
    assert_eq!(behind.role_and_term(), (Follower, 8));
    let request = sends(&behind.pre_candidate().fire(Repeat))[0].1;
    assert_eq!(request.term(), Term(9));
}

// Without it: a grant that was delayed for a minute is counted, although its voter has a live
// leader again.
#[test]
fn a_pre_vote_counts_only_for_its_own_request() {
    let mut node = Node::new(1, 3).part_two();
    let asked = sends(&node.fire(Election));
    assert_eq!(
        sends(&node.fire(Repeat)),
        asked,
        "a repeated request keeps its number"
    );
    let mut voter = Node::new(2, 3).part_two();
    let first = node.nonce();
    let (to, late) = only_send(&voter.receive(1, asked[0].1));
    assert_eq!((to, late), (1, pre_vote(0, first, true)));

    let _ = node.fire(Election);
    assert_eq!(node.nonce(), first.wrapping_add(1));
    node.assert_drops(2, late, DropReason::Stale);
    let _ = node.receive(2, pre_grant(&node));
    assert_eq!(node.role(), Candidate);
}

// Without it: the numbers start again after a restart, and a replayed response counts again.
#[test]
fn the_first_request_number_is_random() {
    let first =
        |seed| Node::seeded(1, 3, Options::default(), HardState::first_boot(), seed).nonce();
    assert_ne!(first(1), first(2));
}

// Without it: a late pre-vote elects a leader, or a late vote starts a new term.
#[test]
fn votes_and_pre_votes_do_not_count_for_each_other() {
    let mut node = Node::new(1, 3).pre_candidate();
    let late = pre_grant(&node);
    let _ = node.receive(2, late);
    assert_eq!(node.role(), Candidate);
    node.assert_drops(3, late, DropReason::Stale);
    let _ = node.fire(Election);
    assert_eq!(node.role_and_term(), (PreCandidate, 1));
    node.assert_drops(2, grant(1), DropReason::Stale);
}

#[test]
fn a_late_pre_vote_has_no_effect_after_the_election() {
    for message in [request_vote(1), heartbeat(1, 1)] {
        let mut node = Node::new(3, 3).pre_candidate();
        let late = pre_grant(&node);
        let _ = node.receive(1, message);
        assert_eq!(node.role(), Follower);
        node.assert_drops(2, late, DropReason::Stale);
    }
}

// Without it: both nodes grant the other's pre-vote, campaign in the same term, and split the
// votes.
#[test]
fn of_two_simultaneous_pre_candidates_one_stands_back() {
    for n in [3, 4, 5] {
        let mut cluster = Cluster::new(n);
        cluster.isolate(1);
        cluster.part_two();
        let _ = cluster.fire(2, Election);
        let _ = cluster.fire(3, Election);
        cluster.deliver();
        assert_eq!([2, 3].map(|id| cluster.node(id).role()), [PreCandidate; 2]);
        let _ = cluster.fire(3, Repeat);
        cluster.deliver();
        cluster.assert_led_by(3, 1);
    }
}

#[test]
fn a_split_vote_is_resolved_by_the_next_election() {
    let mut cluster = Cluster::new(3);
    cluster.isolate(1);
    cluster.part_two();
    // Both back off, then repeat their requests at the same time.
    for timer in [Election, Repeat] {
        let _ = cluster.fire(2, timer);
        let _ = cluster.fire(3, timer);
        cluster.deliver();
    }
    for id in [2, 3] {
        assert_eq!(cluster.node(id).role_and_term(), (Candidate, 1));
    }
    let _ = cluster.fire(2, Election);
    cluster.deliver();
    cluster.assert_led_by(2, 2);
}

// Without the limit: a rival that receives no responses, and so never wins, keeps a healthy node
// from campaigning.
#[test]
fn a_pre_candidate_stands_back_only_once() {
    let mut node = Node::new(1, 3).pre_candidate();
    let early = pre_grant(&node);
    let actions = node.receive(2, request_pre_vote(1));
    assert_eq!(pre_vote_response(&actions), (0, true));
    let stood_back = Report::StoodBack { rival: NodeId(2) };
    assert_eq!(reports(&actions), [stood_back]);
    let delay = set_for(&actions, Repeat);
    assert!(delay.unwrap() < T);
    // Grants for the earlier request no longer count.
    node.assert_drops(3, early, DropReason::Stale);
    let _ = node.fire(Repeat);
    for rival in [2, 3, 2] {
        let actions = node.receive(rival, request_pre_vote(1));
        assert_eq!(pre_vote_response(&actions), (0, true));
        assert_eq!(actions.len(), 1, "{actions:?}");
    }
    let _ = node.receive(3, pre_grant(&node));
    assert_eq!(node.role(), Candidate);
    // The next pre-candidacy may back off again.
    let _ = node.fire(Election);
    let actions = node.receive(2, request_pre_vote(2));
    assert_eq!(reports(&actions), [stood_back]);
    assert_ne!(set_for(&actions, Repeat), delay, "the delay is random");
}

#[test]
fn a_node_that_stood_back_asks_all_voters_again() {
    let mut node = Node::new(1, 5).pre_candidate();
    let _ = node.receive(2, pre_grant(&node));
    let _ = node.receive(3, request_pre_vote(1));
    assert_eq!(receivers(&node.fire(Repeat)), [2, 3, 4, 5]);
    let _ = node.receive(4, pre_grant(&node));
    assert_eq!(node.role(), PreCandidate);
}

// Without it: a follower that missed some heartbeats requests votes until it wins, although its
// leader has just responded.
#[test]
fn a_pre_candidate_follows_its_leader_again_when_the_leader_responds() {
    let asking = Node::at_term(1, 3, 4).following(2).pre_candidate();
    let response = pre_deny_of_leader(&asking, 4);
    let mut node = asking.clone();
    let actions = node.receive(2, response);
    assert!(node.in_part_one());
    assert_eq!(set_for(&actions, Election), Some(T));
    assert_eq!(set_for(&actions, Repeat), Some(T / 2));

    // The response of another node, or to an earlier request, proves nothing about the leader.
    let mut node = asking;
    let _ = node.receive(3, response);
    assert_eq!(node.role(), PreCandidate);
    let _ = node.fire(Election);
    node.assert_drops(2, response, DropReason::Stale);
}

// Without it: the followers of a leader that is transferring leadership wait for T before they can
// elect another node.
#[test]
fn a_transferring_leader_does_not_respond_as_leader() {
    let mut leader = Node::new(1, 3).leader();
    for leading in [true, false] {
        let (_, response) = only_send(&leader.receive(3, request_pre_vote(2)));
        let Message::RequestPreVoteResponse(response) = response else {
            panic!("{response:?}");
        };
        assert_eq!(response.leading, leading);
        let _ = leader.transfer(2, true);
    }
}
