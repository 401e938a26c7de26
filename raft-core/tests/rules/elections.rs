//! Elections: how a node campaigns, and when it wins.

use core::time::Duration;

use raft_core::message::RequestPreVote;

use crate::common::*;

// Figure 2, candidates: "On conversion to candidate, start election: increment currentTerm, vote
// for self, reset election timer, send RequestVote RPCs to all other servers … If election timeout
// elapses: start new election".
#[test]
fn in_plain_raft_each_timeout_starts_an_election() {
    let disk = |term, vote| HardState {
        election_timeout: Duration::ZERO,
        ..disk(term, vote)
    };
    let mut node = Node::restored(3, 5, plain(), disk(4, None));
    for term in [5, 6] {
        let actions = node.fire(Election);
        assert_eq!(node.role_and_term(), (Candidate, term));
        assert_eq!(persisted(&actions), Some(disk(term, Some(3))));
        assert_eq!(
            sends(&actions),
            [1, 2, 4, 5].map(|to| (to, request_vote(term)))
        );
        assert_order(&actions, &["persist", "send"]);
        assert!((T..2 * T).contains(&set_for(&actions, Election).unwrap()));
    }
}

// Figure 2, RequestVote arguments: "candidate's term … lastLogIndex … lastLogTerm".
#[test]
fn requests_carry_the_term_and_the_current_end_of_the_log() {
    let mut node = Node::at_term(1, 3, 6).pre_candidate().with_log(log(5, 9));
    let request = Message::RequestPreVote(RequestPreVote {
        prospective_term: Term(7),
        last_log: log(5, 9),
        nonce: node.nonce(),
    });
    assert_eq!(sends(&node.fire(Repeat)), [(2, request), (3, request)]);
    let _ = node.receive(2, pre_grant(&node));
    let mut node = node.with_log(log(5, 10));
    let request = request_vote_with_log(7, log(5, 10));
    assert_eq!(sends(&node.fire(Repeat)), [(2, request), (3, request)]);
}

// Section 5.1: "Servers retry RPCs if they do not receive a response in a timely manner".
// Without the end: a dead voter costs all others a request every few milliseconds.
#[test]
fn requests_are_repeated_every_half_heartbeat_interval_until_they_are_granted() {
    let mut node = Node::new(1, 5).pre_candidate();
    let _ = node.receive(3, pre_grant(&node));
    for _ in 0..2 {
        let actions = node.fire(Repeat);
        assert_eq!(receivers(&actions), [2, 4, 5]);
        assert_eq!(set_for(&actions, Repeat), Some(HEARTBEAT / 2));
    }
    let _ = node.receive(2, pre_grant(&node));
    let _ = node.receive(4, grant(1));
    for _ in 0..2 {
        let actions = node.fire(Repeat);
        assert_eq!(receivers(&actions), [2, 3, 5]);
        assert_eq!(set_for(&actions, Repeat), Some(HEARTBEAT / 2));
    }
}

// Figure 2, candidates: "If votes received from majority of servers: become leader". A refusal does
// not end a candidacy: its reason may pass before the timeout ends.
#[test]
fn a_candidate_with_the_votes_of_a_majority_becomes_leader() {
    for options in both_protocols() {
        for n in (1..=7).chain([64]) {
            let mut node = Node::with(1, n, options).candidate();
            for voter in 2..=n {
                let _ = node.receive(voter, deny(1));
            }
            for votes in 1..=n {
                let role = if votes > n / 2 { Leader } else { Candidate };
                assert_eq!(node.role_and_term(), (role, 1), "{votes} of {n} votes");
                if votes < n {
                    let _ = node.receive(votes + 1, grant(1));
                }
            }
        }
    }
}

// Section 5.2: "if it receives votes from a majority of the servers in the full cluster for the
// same term". Without it: a duplicated or late datagram elects a leader.
#[test]
fn a_vote_counts_once_and_only_in_its_term() {
    let mut node = Node::new(1, 5).candidate();
    let _ = node.receive(2, grant(1));
    let _ = node.fire(Election);
    for voter in [2, 3] {
        let _ = node.receive(voter, pre_grant(&node));
    }
    // The vote of node 2 was for term 1.
    assert_eq!(node.role_and_term(), (Candidate, 2));
    for _ in 0..3 {
        let _ = node.receive(3, grant(2));
    }
    node.assert_drops(4, grant(1), DropReason::Stale);
    assert_eq!(node.role(), Candidate);
    let _ = node.receive(2, grant(2));
    assert_eq!(node.role(), Leader);
    for late in [grant(2), deny(2), grant(1)] {
        node.assert_drops(5, late, DropReason::Stale);
    }
}

#[test]
fn replaying_all_earlier_responses_elects_no_leader() {
    let mut node = Node::new(1, 5);
    let mut responses: Vec<(u64, Message)> = Vec::new();
    let replay = |node: &mut Node, responses: &[(u64, Message)], role| {
        let term = node.term();
        for (from, message) in responses.iter().rev() {
            let _ = node.receive(*from, *message);
        }
        assert_eq!(node.role_and_term(), (role, term));
    };
    for term in 1..=5 {
        node = node.pre_candidate();
        replay(&mut node, &responses, PreCandidate);
        let granted = pre_grant(&node);
        responses.extend([2, 3, 4, 5].map(|id| (id, granted)));
        for voter in [2, 3] {
            let _ = node.receive(voter, granted);
        }
        replay(&mut node, &responses, Candidate);
        responses.extend([(2, grant(term)), (3, grant(term)), (4, deny(term))]);
    }
}

// Section 5.4.1: "prevent a candidate from winning an election unless its log contains all
// committed entries". Without a majority of living voters no node wins.
#[test]
fn a_candidate_wins_if_a_majority_lives_and_has_no_longer_log() {
    // Voters, dead voters, voters with a longer log, and whether node 1 wins.
    let cases: [(u64, &[u64], &[u64], bool); 9] = [
        (3, &[], &[], true),
        (3, &[2], &[], true),
        (3, &[2, 3], &[], false),
        (4, &[2, 3], &[], false),
        (5, &[2, 3], &[], true),
        (5, &[2, 3, 4], &[], false),
        (3, &[], &[2], true),
        (3, &[], &[2, 3], false),
        (5, &[], &[3, 4, 5], false),
    ];
    for options in both_protocols() {
        for (n, dead, longer, wins) in cases {
            let end = |id| log(1, 1 + u64::from(longer.contains(&id)));
            let nodes = (1..=n).map(|id| Node::with(id, n, options).with_log(end(id)));
            let mut cluster = Cluster::of(nodes.collect());
            dead.iter().for_each(|id| cluster.isolate(*id));
            cluster.campaign(1);
            assert_eq!(
                !cluster.leading().is_empty(),
                wins,
                "{n} {dead:?} {longer:?}"
            );
            // With pre-vote, a node that cannot win keeps its term.
            let raised = wins || options.protocol == Protocol::Plain;
            assert_eq!(cluster.node(1).term(), u64::from(raised));
        }
    }
}

// An uncommitted entry of a later term, on a minority, does not keep the majority from electing.
#[test]
fn a_majority_without_the_newest_entry_elects_in_the_second_attempt() {
    for options in both_protocols() {
        let election_timeout = Node::with(1, 5, options).disk.election_timeout;
        let node = |(id, end, term, vote)| {
            let disk = HardState {
                election_timeout,
                ..disk(term, Some(vote))
            };
            Node::restored(id, 5, options, disk).with_log(end)
        };
        // Node 3 led term 2 with the votes of 4 and 5, and appended an entry without replicating
        // it.
        let nodes = [
            (1, log(1, 1), 1, 1),
            (2, log(1, 1), 1, 1),
            (3, log(2, 1), 2, 3),
            (4, log(0, 0), 2, 3),
            (5, log(0, 0), 2, 3),
        ];
        let mut cluster = Cluster::of(nodes.map(node).into());
        cluster.campaign(1);
        if cluster.leading().is_empty() {
            assert_eq!(cluster.node(1).term(), 2, "node 1 learns the term");
            cluster.campaign(1);
        }
        cluster.assert_led_by(1, 3);
    }
}

// Section 5.2: "In normal operation there is exactly one leader and all of the other servers are
// followers."
#[test]
fn a_healthy_cluster_elects_one_leader_and_keeps_it() {
    for n in 1..=7 {
        let mut cluster = Cluster::new(n);
        cluster.run(10 * T);
        let leading = cluster.leading();
        let term = cluster.highest_term();
        assert_eq!(leading.len(), 1);
        cluster.run(100 * T);
        cluster.assert_led_by(leading[0], term);
        for id in 1..=n {
            assert_eq!(cluster.node(id).known_leader(), Some(leading[0]));
        }
    }
}

#[test]
fn a_single_voter_elects_itself_without_messages() {
    for options in both_protocols() {
        let mut cluster = Cluster::with(1, |_| options);
        for term in [1, 2] {
            cluster.run(100 * T);
            cluster.assert_led_by(1, term);
            cluster.restart(1);
        }
        assert_eq!(cluster.sent, 0);
    }
}

#[test]
fn two_voters_need_each_other() {
    let mut cluster = Cluster::new(2);
    cluster.run(6 * T);
    assert_eq!(cluster.leading().len(), 1);
    let term = cluster.highest_term();
    cluster.cut(1, 2);
    cluster.run(6 * T);
    assert!(cluster.leading().is_empty());
    cluster.heal();
    cluster.run(6 * T);
    assert_eq!(cluster.leading().len(), 1);
    assert!(cluster.highest_term() <= term + 2);
}

// Section 5.2: "In this case the term will end with no leader; a new term (with a new election)
// will begin shortly."
#[test]
fn after_a_split_vote_a_later_term_has_a_leader() {
    let mut cluster = Cluster::with(4, |_| plain());
    cluster.cut(1, 4);
    cluster.cut(2, 3);
    let _ = cluster.fire(1, Election);
    let _ = cluster.fire(2, Election);
    cluster.deliver();
    assert!(cluster.leading().is_empty());
    cluster.heal();
    cluster.run(10 * T);
    assert_eq!(cluster.leading().len(), 1);
    assert!(!cluster.leaders.contains_key(&1));
}
