//! Terms: what a node persists, and how it treats messages of other terms.

use crate::common::*;

// Figure 2: "currentTerm … initialized to 0 on first boot", "votedFor … or null if none". Section
// 5.2: "When servers start up, they begin as followers."
#[test]
fn a_new_node_is_a_follower_in_term_0_without_a_vote() {
    for options in both_protocols() {
        let node = Node::with(1, 3, options);
        assert_eq!(node.role_and_term(), (Follower, 0));
        assert_eq!((node.vote(), node.known_leader()), (None, None));
        assert!(set_for(&node.booted, Election).is_some());
        assert_eq!(sends(&node.booted), []);
    }
}

// Figure 2, persistent state: "Updated on stable storage before responding to RPCs".
#[test]
fn term_and_vote_are_persisted_before_the_response() {
    let mut voter = Node::new(1, 3).part_two();
    let actions = voter.receive(2, request_vote(4));
    assert_eq!(persisted(&actions), Some(disk(4, Some(2))));
    assert_order(&actions, &["persist", "send"]);
}

// Without it: a voter votes for a second candidate of the term after a restart.
#[test]
fn term_and_vote_survive_a_restart() {
    let mut voter = Node::new(1, 3).part_two();
    let _ = voter.receive(2, request_vote(7));
    let mut voter = voter.restarted();
    assert_eq!((voter.term(), voter.vote()), (7, Some(2)));
    assert_eq!(vote_response(&voter.receive(2, request_vote(7))), (7, true));
    assert_eq!(
        vote_response(&voter.receive(3, request_vote(7))),
        (7, false)
    );
    let mut voter = voter.part_two();
    assert_eq!(
        vote_response(&voter.receive(3, request_vote(7))),
        (7, false)
    );
}

// Section 5.1: "Current terms are exchanged whenever servers communicate".
#[test]
fn every_message_has_a_term() {
    assert_eq!(one_of_each(6).map(|message| message.term()), [Term(6); 7]);
}

// Figure 2: "Reply false if term < currentTerm". Section 5.1: "If a server receives a request with
// a stale term number, it rejects the request."
#[test]
fn a_message_of_an_older_term_changes_nothing() {
    for mut node in in_each_role(3, 7) {
        let before = node.raft.state().clone();
        let actions = node.receive(2, heartbeat(6, 9));
        assert_eq!(heartbeat_response(&actions), (7, false));
        assert_eq!(actions.len(), 1, "{actions:?}");
        let actions = node.receive(2, request_vote_with_log(6, log(9, 9)));
        assert_eq!(vote_response(&actions), (7, false));
        assert_eq!(refused(&actions), Some(RefusalReason::StaleTerm));
        assert_eq!(node.raft.state(), &before);
        for message in [
            grant(6),
            deny(6),
            ack(6, 1),
            nack(6, 1),
            timeout_now(6, false),
        ] {
            node.assert_drops(2, message, DropReason::Stale);
        }
    }
}

// Section 5.1: "if one server's current term is smaller than the other's, then it updates its
// current term to the larger value. If a candidate or leader discovers that its term is out of
// date, it immediately reverts to follower state."
#[test]
fn a_higher_term_makes_any_node_a_follower_without_a_vote() {
    let plain = Node::with(1, 5, plain());
    let plain = [plain.clone(), plain.clone().candidate(), plain.leader()];
    for node in in_each_role(5, 4).into_iter().chain(plain) {
        for message in [
            heartbeat(9, 1),
            grant(9),
            deny(9),
            nack(9, 1),
            pre_deny(&node, 9),
        ] {
            let mut node = node.clone();
            let actions = node.receive(2, message);
            assert_eq!(node.role_and_term(), (Follower, 9), "{message:?}");
            assert_eq!(persisted(&actions).unwrap().voted_for, None);
            // Only a heartbeat identifies the leader.
            let leader = matches!(message, Message::Heartbeat(_)).then_some(2);
            assert_eq!(node.known_leader(), leader, "{message:?}");
        }
    }
}

// Section 5.1: "Terms are numbered with consecutive integers. Each term begins with an election".
#[test]
fn each_election_begins_the_next_term() {
    for options in both_protocols() {
        let mut cluster = Cluster::with(3, |_| options);
        for (term, id) in (1..).zip([1, 2, 3, 1, 2, 3]) {
            if term > 1 && options.protocol == Protocol::Standard {
                let _ = cluster.fire(cluster.leading()[0], Election);
            }
            cluster.campaign(id);
            cluster.assert_led_by(id, term);
        }
    }
}

// Without it: the term overflows to 0, and every vote can be given again.
#[test]
fn a_node_in_the_last_term_votes_and_follows_but_does_not_campaign() {
    let mut node = Node::new(1, 3).pre_candidate();
    let _ = node.receive(2, deny(u64::MAX));
    assert_eq!(node.role_and_term(), (Follower, u64::MAX));
    let actions = node.fire(Election);
    let reason = NoCampaignReason::LastTerm;
    assert_eq!(reports(&actions), [Report::NoCampaign { reason }]);
    assert_eq!(persisted(&actions), None);
    assert_eq!(node.role_and_term(), (Follower, u64::MAX));
    let _ = node.receive(2, request_vote(u64::MAX));
    assert_eq!(node.vote(), Some(2));
    let _ = node.receive(2, heartbeat(u64::MAX, 1));
    assert_eq!(node.known_leader(), Some(2));
}

#[test]
fn a_candidate_of_the_last_term_wins_or_gives_up() {
    let mut candidate = Node::at_term(1, 3, u64::MAX - 1).candidate();
    assert_eq!(candidate.role_and_term(), (Candidate, u64::MAX));
    let mut winner = candidate.clone();
    let _ = winner.receive(2, grant(u64::MAX));
    assert_eq!(winner.role(), Leader);
    let actions = candidate.fire(Election);
    assert_eq!(candidate.role_and_term(), (Follower, u64::MAX));
    assert_eq!(transitions(&actions), [TransitionReason::NoMajority]);
    assert_eq!(candidate.raft.armed(Repeat), None);
    assert!(candidate.raft.armed(Election).is_some());
}
