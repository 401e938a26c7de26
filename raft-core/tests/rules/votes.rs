//! When a node grants its vote.

use crate::common::*;
use RefusalReason::{AlreadyVoted, LeaderAlive, LeaderKnown, Leading, LogBehind, StaleTerm};

// Figure 2, RequestVote: "2. If votedFor is null or candidateId, and candidate's log is at least as
// up-to-date as receiver's log, grant vote".
#[test]
fn a_vote_depends_on_the_term_the_earlier_vote_and_the_log() {
    // The voter is in term 3, and its log ends with entry 2 of term 2. Node 2 asks.
    let cases = [
        (None, 2, log(3, 3), Some(StaleTerm)),
        (None, 3, log(0, 0), Some(LogBehind)),
        (None, 3, log(1, 9), Some(LogBehind)),
        (None, 3, log(2, 1), Some(LogBehind)),
        (None, 3, log(2, 2), None),
        (None, 3, log(2, 3), None),
        (None, 3, log(3, 1), None),
        (Some(2), 3, log(2, 2), None),
        (Some(2), 3, log(2, 1), Some(LogBehind)),
        (Some(3), 3, log(3, 3), Some(AlreadyVoted)),
        (Some(3), 4, log(2, 2), None),
        (Some(3), 4, log(2, 1), Some(LogBehind)),
    ];
    for (voted_for, term, last_log, refusal) in cases {
        let voter = Node::restored(1, 3, Options::default(), disk(3, voted_for));
        let mut voter = voter.with_log(log(2, 2)).part_two();
        let actions = voter.receive(2, request_vote_with_log(term, last_log));
        let case = format!("{voted_for:?} {term} {last_log:?}");
        assert_eq!(
            vote_response(&actions),
            (term.max(3), refusal.is_none()),
            "{case}"
        );
        assert_eq!(refused(&actions), refusal, "{case}");
        let kept = voted_for.filter(|_| term <= 3);
        let vote = if refusal.is_none() { Some(2) } else { kept };
        assert_eq!(voter.vote(), vote, "{case}");
    }
}

// Section 5.4.1: "If the logs have last entries with different terms, then the log with the later
// term is more up-to-date. If the logs end with the same term, then whichever log is longer is more
// up-to-date."
#[test]
fn a_node_grants_neither_vote_nor_pre_vote_to_a_log_that_is_behind() {
    // The end of the voter's log, the end of the candidate's log, and whether the candidate gets
    // the vote.
    let cases = [
        (log(1, 1), log(1, 1), true),
        (log(1, 1), log(1, 2), true),
        (log(1, 2), log(1, 1), false),
        (log(1, 1), log(2, 1), true),
        (log(1, 1), log(2, 2), true),
        (log(1, 2), log(2, 1), true),
        (log(2, 1), log(1, 1), false),
        (log(2, 1), log(1, 2), false),
        (log(2, 2), log(1, 1), false),
        (log(0, 0), log(1, 1), true),
        (log(1, 1), log(0, 0), false),
        (log(u64::MAX, 1), log(1, u64::MAX), false),
    ];
    for (own, candidates, granted) in cases {
        let mut voter = Node::new(1, 3).with_log(own).part_two();
        let case = format!("voter {own:?}, candidate {candidates:?}");
        let refusal = (!granted).then_some(LogBehind);
        let actions = voter.receive(2, request_pre_vote_with_log(3, candidates));
        assert_eq!(pre_vote_response(&actions), (0, granted), "{case}");
        assert_eq!(refused(&actions), refusal, "{case}");
        let actions = voter.receive(2, request_vote_with_log(3, candidates));
        assert_eq!(vote_response(&actions), (3, granted), "{case}");
        assert_eq!(refused(&actions), refusal, "{case}");
    }
}

// Without it: a partitioned node returns with a higher term and wins the votes of followers whose
// leader has a valid lease.
#[test]
fn a_node_with_a_live_leader_refuses_votes_and_keeps_its_term() {
    let follower = Node::at_term(1, 3, 4).following(2);
    let leader = Node::at_term(1, 3, 3).leader();
    for (mut node, reason) in [(follower, LeaderAlive), (leader, Leading)] {
        let before = node.raft.state().clone();
        let actions = node.receive(3, request_vote_with_log(9, log(9, 9)));
        assert_eq!(vote_response(&actions), (4, false));
        assert_eq!(refused(&actions), Some(reason));
        assert_eq!(actions.len(), 2, "{actions:?}");
        assert_eq!(node.raft.state(), &before);
    }
}

// Without it: a node that did not vote in a term, but followed its leader, helps to elect a second
// leader of the same term.
#[test]
fn a_node_that_knew_a_leader_votes_for_another_node_only_in_a_later_term() {
    let follower = Node::new(1, 5).following(2);
    for mut node in [follower.clone().part_two(), follower.pre_candidate()] {
        assert_eq!((node.vote(), node.known_leader()), (None, Some(2)));
        let actions = node.receive(3, request_vote_with_log(1, log(9, 9)));
        assert_eq!(vote_response(&actions), (1, false));
        assert_eq!(refused(&actions), Some(LeaderKnown));
        assert_eq!(node.vote(), None);
        assert_eq!(
            pre_vote_response(&node.receive(3, request_pre_vote(2))),
            (1, true)
        );
        assert_eq!(vote_response(&node.receive(3, request_vote(2))), (2, true));
    }
}

// Without it: the voter's own timeout, half spent, interrupts the candidate that has just got its
// vote.
#[test]
fn a_granted_vote_restarts_the_election_timeout_in_any_role() {
    let plain = Node::with(1, 3, plain());
    let [_, part_two, pre_candidate, candidate, _] = in_each_role(3, 4);
    let voters = [plain.clone(), plain.clone().candidate(), plain.leader()];
    for mut voter in voters
        .into_iter()
        .chain([part_two, pre_candidate, candidate])
    {
        let actions = voter.receive(2, request_vote(9));
        assert_eq!(vote_response(&actions), (9, true));
        let candidate = NodeId(2);
        let term = Term(9);
        assert!(reports(&actions).contains(&Report::VoteGranted { candidate, term }));
        assert_eq!(voter.role_and_term(), (Follower, 9));
        assert_eq!((voter.vote(), voter.known_leader()), (Some(2), None));
        let timeout = set_for(&actions, Election).unwrap();
        let standard = voter.raft.config().protocol() == Protocol::Standard;
        assert_eq!(voter.in_part_one(), standard);
        assert!(if standard {
            timeout == T
        } else {
            (T..2 * T).contains(&timeout)
        });
    }
}

// Without the second grant: a lost response can make an election fail. Without the rest: a
// candidate that never wins keeps its voters from campaigning by repeating its request, and each
// request costs a disk sync.
#[test]
fn a_repeated_request_gets_the_vote_again_and_changes_nothing() {
    let mut voter = Node::new(1, 3).part_two();
    let _ = voter.receive(2, request_vote(1));
    for mut voter in [voter.clone(), voter.part_two()] {
        let before = voter.raft.state().clone();
        let actions = voter.receive(2, request_vote(1));
        assert_eq!(vote_response(&actions), (1, true));
        assert_eq!(actions.len(), 1, "{actions:?}");
        assert_eq!(voter.raft.state(), &before);
    }
}

// Without it: a node with a short log asks again and again. It never wins, and the timeouts of the
// others never end.
#[test]
fn a_refused_vote_does_not_restart_the_election_timeout() {
    for options in both_protocols() {
        let mut voter = Node::with(1, 3, options).with_log(log(2, 2)).part_two();
        for term in 1..10 {
            let actions = voter.receive(2, request_vote(term));
            assert_eq!(vote_response(&actions), (term, false));
            assert_eq!(set_for(&actions, Election), None);
            assert!(!voter.in_part_one());
        }
    }
}

// Without it: the leader of term 5 steps down, forgets that it voted for itself, and helps to elect
// a second leader of term 5.
#[test]
fn a_node_that_stops_leading_or_campaigning_keeps_its_vote() {
    let mut leader = Node::at_term(1, 3, 4).leader();
    let _ = leader.fire(Election);
    let mut beaten = Node::at_term(1, 3, 4).candidate();
    let _ = beaten.receive(3, heartbeat(5, 1));
    let mut timed_out = Node::at_term(1, 3, 4).candidate();
    let _ = timed_out.fire(Election);
    for node in [leader, beaten, timed_out] {
        assert_ne!(node.role(), Candidate);
        for mut node in [node.restarted().part_two(), node.part_two()] {
            assert_eq!((node.term(), node.vote()), (5, Some(1)));
            assert_eq!(vote_response(&node.receive(2, request_vote(5))), (5, false));
        }
    }
}

// Without it: the leader of term 5 restarts and wins term 6 at once, while another leader may have
// a valid lease.
#[test]
fn the_winner_of_an_earlier_vote_is_refused_in_part_one() {
    let mut voter = Node::at_term(1, 3, 4).part_two();
    let _ = voter.receive(2, request_vote(5));
    let _ = voter.receive(2, heartbeat(5, 1));
    let actions = voter.receive(2, request_vote(6));
    assert_eq!(vote_response(&actions), (5, false));
    assert_eq!(refused(&actions), Some(LeaderAlive));
}

// The first heartbeat of the leader overtook its vote request. Without the rule: the node forgets
// the rounds of its leader, and a replayed heartbeat of this term restarts its timeout.
#[test]
fn a_late_vote_request_of_the_leader_is_granted_and_keeps_its_rounds() {
    let mut follower = Node::new(1, 3).following(2).part_two();
    assert_eq!(
        vote_response(&follower.receive(2, request_vote(1))),
        (1, true)
    );
    assert_eq!(follower.known_leader(), Some(2));
    follower.assert_drops(2, heartbeat(1, 1), DropReason::Stale);
}

#[test]
fn the_report_of_a_refused_vote_or_pre_vote_names_candidate_and_term() {
    for (message, pre_vote) in [(request_vote(7), false), (request_pre_vote(7), true)] {
        let actions = Node::at_term(1, 3, 1).receive(2, message);
        let report = Report::VoteRefused {
            candidate: NodeId(2),
            term: Term(7),
            pre_vote,
            reason: LeaderAlive,
        };
        assert_eq!(reports(&actions), [report]);
    }
}
