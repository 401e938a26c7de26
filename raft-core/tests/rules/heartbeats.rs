//! Heartbeats and their rounds. Each broadcast of heartbeats is a numbered round, and each response
//! echoes its round.

use crate::common::*;

// Figure 2, leaders: "Upon election: send initial empty Heartbeat RPCs (heartbeat) to each server;
// repeat during idle periods". The driver reads the time of a round before the first message
// leaves: the lease counts from then.
#[test]
fn a_leader_starts_a_round_at_once_and_in_every_heartbeat_interval() {
    let mut leader = Node::new(2, 3).candidate();
    for term in [1, 2] {
        let mut actions = leader.receive(3, grant(term));
        for round in 1..5 {
            assert_eq!(started(&actions), Some(round));
            let heartbeat = heartbeat(term, round);
            assert_eq!(sends(&actions), [(1, heartbeat), (3, heartbeat)]);
            assert_order(&actions, &["started", "send"]);
            assert_eq!(set_for(&actions, Heartbeat), Some(HEARTBEAT));
            actions = leader.fire(Heartbeat);
        }
        let _ = leader.fire(Election);
        leader = leader.candidate();
    }
}

// Section 5.2: "If the leader's term … is at least as large as the candidate's current term, then
// the candidate recognizes the leader as legitimate and returns to follower state." Without part
// one: a voter acknowledges a leader, and votes for another node while the leader has a valid
// lease.
#[test]
fn a_heartbeat_makes_any_node_a_follower_in_part_one() {
    for node in in_each_role(3, 4) {
        for term in [4, 6] {
            if (node.role(), term) == (Leader, 4) {
                continue;
            }
            let mut node = node.clone();
            let was_leading = node.raft.armed(Heartbeat).is_some();
            let actions = node.receive(2, heartbeat(term, 3));
            assert_eq!(heartbeat_response(&actions), (term, true));
            assert_eq!(node.role_and_term(), (Follower, term));
            assert_eq!(node.known_leader(), Some(2));
            assert!(node.in_part_one());
            assert_eq!(set_for(&actions, Election), Some(T));
            let cancel = Action::Timer(TimerAction::Cancel(Heartbeat));
            assert_eq!(actions.contains(&cancel), was_leading);
            assert_eq!(node.raft.armed(Heartbeat), None);
            assert_eq!(set_for(&actions, Repeat), Some(T / 2));
        }
    }
}

#[test]
fn a_response_echoes_the_round() {
    let mut follower = Node::at_term(1, 3, 4);
    for (term, round) in [(4, 7), (4, 9), (3, 50)] {
        let actions = follower.receive(2, heartbeat(term, round));
        let response = if term == 4 {
            ack(4, round)
        } else {
            nack(4, round)
        };
        assert_eq!(only_send(&actions), (2, response));
    }
}

// Without it: a network that repeats heartbeats keeps the followers of a dead leader from electing
// another.
#[test]
fn a_heartbeat_of_an_old_round_changes_nothing() {
    let mut follower = Node::new(1, 3).following(2);
    let _ = follower.receive(2, heartbeat(1, 5));
    let part_two = follower.clone().part_two();
    let pre_candidate = part_two.clone().pre_candidate();
    let mut paused = pre_candidate.clone();
    let _ = paused.step(Event::Pause);
    for mut node in [follower, part_two, pre_candidate, paused] {
        for round in [5, 4, 1] {
            node.assert_drops(2, heartbeat(1, round), DropReason::Stale);
        }
        let _ = node.receive(2, heartbeat(1, 6));
        assert!(node.in_part_one());
    }
}

#[test]
fn replayed_heartbeats_of_a_dead_leader_do_not_prevent_an_election() {
    let mut cluster = Cluster::new(3);
    cluster.campaign(1);
    let _ = cluster.fire(1, Heartbeat);
    let recorded = cluster.queue.clone();
    cluster.deliver();
    cluster.isolate(1);
    for _ in 0..40 {
        cluster.run(T / 10);
        for (from, to, message) in &recorded {
            cluster.receive(*to, *from, *message);
        }
    }
    assert!(cluster.leaders.contains_key(&2));
}

// Without it: the first heartbeats of a new leader, whose rounds begin at 1, count as old.
#[test]
fn rounds_restart_in_each_term() {
    let mut node = Node::new(1, 3).following(2);
    let _ = node.receive(2, heartbeat(1, 900));
    assert_eq!(
        heartbeat_response(&node.receive(3, heartbeat(2, 1))),
        (2, true)
    );
    let _ = node.receive(3, heartbeat(2, 900));
    let mut node = node.part_two();
    let _ = node.receive(2, request_vote(3));
    assert_eq!(
        heartbeat_response(&node.receive(2, heartbeat(3, 1))),
        (3, true)
    );
}

// Without it: a late response confirms the newest round, and the leader takes a lease without the
// promises behind it.
#[test]
fn a_response_counts_only_for_its_own_round() {
    let mut leader = Node::new(1, 3).leader();
    let _ = leader.fire(Heartbeat);
    let _ = leader.fire(Heartbeat);
    assert_eq!(confirmed(&leader.receive(2, ack(1, 1))), Some(1));
    leader.assert_drops(2, ack(1, 1), DropReason::Stale);
    assert_eq!(confirmed(&leader.receive(3, ack(1, 1))), None);
    assert_eq!(leader.confirmed(), Some(1));
    assert_eq!(confirmed(&leader.receive(3, ack(1, 3))), Some(3));
    leader.assert_drops(3, ack(1, 2), DropReason::Stale);
}

// A rejection that carries the leader's own term responds to a heartbeat of an earlier term. Its
// sender had already moved to this term.
#[test]
fn a_refusal_or_a_response_to_a_future_round_confirms_nothing() {
    let mut leader = Node::new(1, 3).leader();
    leader.assert_drops(2, nack(1, 1), DropReason::Stale);
    leader.assert_drops(2, ack(1, 2), DropReason::Impossible);
    leader.assert_drops(2, ack(1, u64::MAX), DropReason::Impossible);
}
