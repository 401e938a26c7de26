//! Leadership transfer (thesis section 3.10): the leader gives up its lease, then asks the target
//! to campaign.

use std::assert_matches;

use TransferRefusal::{AlreadyStarted, LastTerm, NobodyAnswered, NotLeader, UnknownTarget};
use raft_core::report::TransferRefusal;

use crate::common::*;

// Without it: the target wins while the lease of the old leader is valid.
#[test]
fn a_leader_gives_up_its_lease_before_it_asks_the_target() {
    let mut leader = Node::new(1, 3).leader();
    let actions = leader.transfer(2, true);
    assert_eq!(lost(&actions), Some((1, LostReason::Transfer)));
    assert_matches!(actions[0], Action::Leadership(Leadership::Lost { .. }));
    assert_eq!(sends(&actions), [(2, timeout_now(1, true))]);
    assert_eq!(
        reports(&actions),
        [Report::TransferStarted { to: NodeId(2) }]
    );
}

// Without it: the work of the old leader has no time to stop. The end of a lease leaves it T - L.
#[test]
fn a_leader_waits_before_it_asks_the_target_unless_its_work_has_stopped() {
    let mut leader = Node::new(1, 3).leader();
    let actions = leader.transfer(2, false);
    assert_eq!(lost(&actions), Some((1, LostReason::Transfer)));
    assert_eq!(sends(&actions), []);
    assert_eq!(set_for(&actions, Repeat), Some(T / 5));
    assert_eq!(sends(&leader.fire(Repeat)), [(2, timeout_now(1, false))]);
}

// Without it: a late response renews the lease while the target takes over.
#[test]
fn a_transferring_leader_confirms_no_round() {
    let mut leader = Node::new(1, 3).leader();
    let _ = leader.fire(Heartbeat);
    let _ = leader.transfer(2, false);
    for voter in [2, 3] {
        let actions = leader.receive(voter, ack(1, 2));
        assert_eq!(confirmed(&actions), None);
        assert_eq!(set_for(&actions, Election), None);
    }
    assert_eq!(leader.confirmed(), Some(0));
}

// Without it: the target is dead, but the heartbeats of the leader keep the others from electing.
#[test]
fn a_transferring_leader_sends_no_heartbeats() {
    let mut leader = Node::new(1, 3).leader();
    let timer = Heartbeat;
    let number = leader.raft.armed(Heartbeat).unwrap();
    let _ = leader.transfer(2, false);
    assert_eq!(leader.raft.armed(Heartbeat), None);
    assert!(leader.step(Event::TimerFired { timer, number }).is_empty());
}

// Without it: one lost datagram leaves the cluster without a leader until the followers time out.
#[test]
fn timeout_now_is_repeated_every_half_heartbeat_interval() {
    let mut leader = Node::new(1, 3).leader();
    let mut actions = leader.transfer(2, true);
    for _ in 0..5 {
        assert_eq!(sends(&actions), [(2, timeout_now(1, true))]);
        assert_eq!(set_for(&actions, Repeat), Some(HEARTBEAT / 2));
        actions = leader.fire(Repeat);
    }
}

// Without it: a leader whose target never responds refuses all votes forever.
#[test]
fn a_leader_steps_down_t_after_the_transfer_began() {
    let mut leader = Node::new(1, 3).leader();
    assert_eq!(set_for(&leader.transfer(2, false), Election), Some(T));
    let actions = leader.fire(Election);
    assert_eq!(transitions(&actions), [TransitionReason::TransferTimedOut]);
    assert_eq!(lost(&actions), None, "the transfer ended the leadership");
    assert_eq!(leader.role_and_term(), (Follower, 1));
    assert!(!leader.in_part_one());
    assert_eq!(leader.raft.armed(Repeat), None);
    assert_eq!(leader.vote(), Some(1));
}

// Without it: two targets campaign in the same term and split the votes, or repeated transfers keep
// the first from ending.
#[test]
fn a_second_transfer_in_the_same_term_is_refused() {
    let mut leader = Node::new(1, 3).leader();
    let _ = leader.transfer(2, false);
    let before = leader.raft.state().clone();
    for to in [2, 3] {
        let actions = leader.transfer(to, true);
        let reason = AlreadyStarted;
        assert_eq!(
            *actions,
            [Action::Report(Report::TransferRefused { reason })]
        );
        assert_eq!(leader.raft.state(), &before);
    }
}

#[test]
fn an_impossible_transfer_is_refused_and_changes_nothing() {
    let leader = Node::new(1, 3).leader();
    let in_last_term = Node::at_term(1, 3, u64::MAX - 1).leader();
    let cases = [
        (leader.clone(), Some(1), UnknownTarget),
        (leader.clone(), Some(9), UnknownTarget),
        (leader, None, NobodyAnswered),
        (Node::new(1, 1).leader(), None, NobodyAnswered),
        (Node::new(1, 3), Some(2), NotLeader),
        (Node::new(1, 3).candidate(), Some(2), NotLeader),
        (in_last_term, Some(2), LastTerm),
    ];
    for (mut node, to, reason) in cases {
        let before = node.raft.state().clone();
        let actions = node.transfer(to, false);
        assert_eq!(
            *actions,
            [Action::Report(Report::TransferRefused { reason })]
        );
        assert_eq!(node.raft.state(), &before);
    }
}

// The voter that responded last is most likely alive.
#[test]
fn the_default_target_is_the_voter_that_responded_last() {
    let mut leader = Node::new(1, 4).leader();
    for voter in [2, 3, 4, 3] {
        let _ = leader.fire(Heartbeat);
        let round = leader.raft.state().round().0;
        let _ = leader.receive(voter, ack(1, round));
    }
    leader.assert_drops(2, ack(1, 2), DropReason::Stale);
    assert_eq!(receivers(&leader.transfer(None, true)), [3]);
}

// Without it: the target is a witness or a paused node, which refuses to campaign.
#[test]
fn the_default_target_is_a_voter_that_can_campaign() {
    let mut leader = Node::new(1, 3).leader();
    let _ = leader.receive(2, ack(1, 1));
    let _ = leader.receive(3, ack_of_witness(1, 1));
    assert_eq!(receivers(&leader.clone().transfer(None, true)), [2]);
    // Node 2 is paused now.
    let _ = leader.fire(Heartbeat);
    let _ = leader.receive(2, ack_of_witness(1, 2));
    let reason = NobodyAnswered;
    assert_eq!(
        reports(&leader.transfer(None, false)),
        [Report::TransferRefused { reason }]
    );
}

// Without the mark in the request: all voters are in part one, and refuse the target until the
// transfer is over.
#[test]
fn the_target_campaigns_without_pre_vote_and_wins_votes_in_part_one() {
    let mut target = Node::new(2, 3).following(1);
    let actions = target.receive(1, timeout_now(1, false));
    assert_eq!(target.role_and_term(), (Candidate, 2));
    let request = request_vote_of_target(2);
    for actions in [actions, target.fire(Repeat)] {
        assert_eq!(sends(&actions), [(1, request), (3, request)]);
    }
    let mut voter = Node::new(3, 3).following(1);
    assert!(voter.in_part_one());
    assert_eq!(vote_response(&voter.receive(2, request)), (2, true));
    // A voter still votes once a term.
    let second = voter.part_two().receive(1, request_vote_of_target(2));
    assert_eq!(vote_response(&second), (2, false));
}

// Without it: a later candidacy of the target deposes a leader that has a valid lease.
#[test]
fn the_privileges_of_a_target_end_with_its_candidacy() {
    let mut target = Node::new(2, 3).following(1);
    let _ = target.receive(1, timeout_now(1, true));
    let _ = target.fire(Election);
    assert_eq!(target.role(), PreCandidate);
    let actions = target.receive(3, pre_grant(&target));
    assert_eq!(
        sends(&actions),
        [(1, request_vote(3)), (3, request_vote(3))]
    );
    // The stopped work of the old leader says nothing about this victory.
    assert_eq!(gained(&target.receive(3, grant(3))), Some((3, false)));
}

#[test]
fn only_a_target_learns_that_its_predecessor_has_stopped() {
    for stopped in [false, true] {
        let mut target = Node::new(2, 3).following(1);
        let _ = target.receive(1, timeout_now(1, stopped));
        assert_eq!(gained(&target.receive(3, grant(2))), Some((2, stopped)));
    }
    let mut other = Node::new(2, 3).candidate();
    assert_eq!(gained(&other.receive(3, grant(1))), Some((1, false)));
}

// Without it: a late or repeated TimeoutNow starts an election although no leader gave up.
#[test]
fn timeout_now_starts_one_election_in_exactly_the_next_term() {
    let mut target = Node::new(2, 3).following(1);
    let _ = target.receive(1, timeout_now(1, false));
    assert_eq!(target.role_and_term(), (Candidate, 2));
    target.assert_drops(1, timeout_now(1, false), DropReason::Stale);
    let _ = target.receive(3, heartbeat(2, 1));
    target.assert_drops(1, timeout_now(1, false), DropReason::Stale);

    // A leader loses its leadership first if the request is of a later term.
    for mut node in [Node::at_term(2, 3, 3), Node::new(2, 3).leader()] {
        let led = (node.role() == Leader).then_some((1, LostReason::HigherTerm));
        let actions = node.receive(1, timeout_now(7, false));
        assert_eq!(node.role_and_term(), (Candidate, 8));
        assert_eq!(persisted(&actions), Some(disk(8, Some(2))));
        assert_eq!(lost(&actions), led);
        assert_eq!(node.raft.armed(Heartbeat), None);
    }
}

#[test]
fn timeout_now_of_a_node_that_does_not_lead_the_term_is_dropped() {
    for mut node in [Node::new(2, 3).following(1), Node::new(2, 3).leader()] {
        node.assert_drops(3, timeout_now(1, false), DropReason::Impossible);
    }
}

#[test]
fn a_node_that_cannot_campaign_refuses_timeout_now() {
    let mut paused = Node::new(2, 3).following(1);
    let _ = paused.step(Event::Pause);
    let in_last_term = Node::at_term(2, 3, u64::MAX).following(1);
    let witness = Node::with(2, 3, witness()).following(1);
    for (mut node, reason) in [
        (witness, NoCampaignReason::Witness),
        (paused, NoCampaignReason::Paused),
        (in_last_term, NoCampaignReason::LastTerm),
    ] {
        let from = NodeId(1);
        let before = node.raft.state().clone();
        let actions = node.receive(1, timeout_now(node.term(), false));
        assert_eq!(
            reports(&actions),
            [Report::TimeoutNowRefused { from, reason }]
        );
        assert_eq!(node.raft.state(), &before);
    }
}

// Without it: any node that marks its request deposes a leader that has a valid lease.
#[test]
fn a_target_deposes_only_a_leader_that_transfers_and_only_in_the_next_term() {
    let mut leader = Node::at_term(1, 3, 4).leader();
    for term in [6, 7, u64::MAX] {
        leader.assert_drops(2, request_vote_of_target(term), DropReason::Impossible);
    }
    let _ = leader.transfer(2, false);
    for term in [5, 7] {
        leader.assert_drops(2, request_vote_of_target(term), DropReason::Impossible);
    }
    assert_eq!(
        vote_response(&leader.receive(3, request_vote(6))),
        (5, false)
    );
    assert_eq!(leader.role(), Leader);

    let actions = leader.receive(2, request_vote_of_target(6));
    assert_eq!(vote_response(&actions), (6, true));
    assert_eq!(leader.role_and_term(), (Follower, 6));
    assert_eq!(leader.vote(), Some(2));
    assert_eq!(lost(&actions), None, "the transfer ended the leadership");
}

// A target whose log is behind cannot win. The cluster soon has a leader again, in a later term.
#[test]
fn a_target_with_a_short_log_does_not_win_and_the_cluster_recovers() {
    let node = |id| Node::new(id, 3).with_log(log(1, if id == 3 { 1 } else { 2 }));
    let mut cluster = Cluster::of((1..=3).map(node).collect());
    cluster.campaign(1);
    cluster.transfer(1, 3, true);
    cluster.deliver();
    assert_eq!(cluster.node(1).role_and_term(), (Follower, 2));
    assert!(cluster.leading().is_empty());
    cluster.run(4 * T);
    assert_matches!(cluster.leading()[..], [1] | [2]);
}

#[test]
fn the_target_leads_the_next_term_at_once() {
    for options in both_protocols() {
        let mut cluster = Cluster::with(3, |_| options);
        cluster.campaign(1);
        for (term, (from, to)) in (2..).zip([(1, 3), (3, 1), (1, 2), (2, 3)]) {
            cluster.transfer(from, to, true);
            assert!(cluster.lease_holders().is_empty());
            cluster.deliver();
            cluster.assert_led_by(to, term);
        }
    }
}

#[test]
fn a_follower_cannot_transfer_the_leadership() {
    let mut cluster = Cluster::new(3);
    cluster.campaign(1);
    cluster.transfer(2, 3, true);
    cluster.deliver();
    cluster.assert_led_by(1, 1);
}

#[test]
fn the_default_target_is_not_a_dead_voter() {
    let mut cluster = Cluster::new(5);
    cluster.campaign(1);
    cluster.isolate(2);
    cluster.isolate(4);
    cluster.run(T);
    cluster.transfer(1, None, true);
    cluster.deliver();
    assert_matches!(cluster.leading()[..], [3] | [5]);
}

#[test]
fn if_the_target_is_dead_the_leader_steps_down_and_the_others_elect() {
    for stopped in [true, false] {
        let mut cluster = Cluster::new(3);
        cluster.campaign(1);
        cluster.run(HEARTBEAT);
        cluster.isolate(3);
        cluster.transfer(1, 3, stopped);
        cluster.deliver();
        assert_eq!(cluster.leading(), [1]);
        assert!(cluster.lease_holders().is_empty());
        cluster.run(T);
        assert!(cluster.leading().is_empty());
        cluster.run(3 * T);
        assert_eq!(cluster.leading().len(), 1);
        assert!(cluster.highest_term() >= 2);
    }
}

// Lost datagrams delay a transfer by milliseconds, not by an election timeout.
#[test]
fn a_transfer_survives_lost_datagrams() {
    for delivered in 0..8 {
        let mut cluster = Cluster::new(3);
        cluster.campaign(1);
        cluster.run(HEARTBEAT);
        cluster.transfer(1, 2, true);
        for _ in 0..delivered {
            let _ = cluster.deliver_one();
        }
        cluster.lose_all();
        cluster.run(3 * HEARTBEAT);
        cluster.assert_led_by(2, 2);
    }
}

#[test]
fn a_late_timeout_now_breaks_no_lease() {
    let mut cluster = Cluster::new(3);
    cluster.campaign(1);
    cluster.run(HEARTBEAT);
    cluster.transfer(1, 3, true);
    let late = core::mem::take(&mut cluster.queue);
    assert_eq!(late, [(1, 3, timeout_now(1, true))]);
    cluster.isolate(3);
    cluster.run(5 * T);
    assert_eq!(cluster.lease_holders().len(), 1);
    cluster.receive(3, 1, late[0].2);
    cluster.heal();
    cluster.run(5 * T);
    assert_eq!(cluster.lease_holders().len(), 1);
}

#[test]
fn a_leader_that_crashes_during_its_transfer_has_one_successor() {
    let mut cluster = Cluster::new(3);
    cluster.campaign(1);
    cluster.run(HEARTBEAT);
    cluster.transfer(1, 2, true);
    cluster.restart(1);
    cluster.run(HEARTBEAT);
    cluster.assert_led_by(2, 2);
    assert_eq!(cluster.node(1).known_leader(), Some(2));
}
