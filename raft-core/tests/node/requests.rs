//! The outcomes of proposals and membership changes.

use std::time::Duration;

use raft_core::report::{ChangeRefusal, TransferRefusal};
use raft_core::{Failure, Limits, NodeId, Record};

use super::cluster::{Cluster, address};

#[test]
fn proposals_between_two_polls_share_a_record_and_return_in_order() {
    let mut cluster = Cluster::new(3, Limits::default());
    let before = cluster.host(1).records.len();
    let tickets = ["a", "", "c"].map(|command| cluster.propose(1, command));
    let outcomes = tickets.map(|ticket| cluster.outcome(ticket).unwrap());
    assert_eq!(outcomes, ["a\n", "a\n\n", "a\n\nc\n"]);
    assert_eq!(cluster.host(1).records.len(), before + 1);
    assert!(cluster.hosts.values().all(|host| host.state == "a\n\nc\n"));
}

#[test]
fn a_refused_request_returns_its_ticket_with_the_reason() {
    let mut cluster = Cluster::new(
        3,
        Limits {
            packet_bytes: 4,
            ..Limits::default()
        },
    );
    let refused = |reason| Failure::Refused(reason);
    let cases = [
        (cluster.propose(2, "a"), Failure::NotLeader(Some(NodeId(1)))),
        (cluster.propose(1, "12345"), Failure::TooLarge),
        (
            cluster.request(2, |node, ticket| node.remove(NodeId(3), ticket)),
            Failure::NotLeader(Some(NodeId(1))),
        ),
        (
            cluster.request(1, |node, ticket| {
                node.add_voter(NodeId(4), &"x".repeat(256), ticket)
            }),
            Failure::TooLarge,
        ),
        (
            cluster.request(1, |node, ticket| node.remove(NodeId(1), ticket)),
            refused(ChangeRefusal::Leader),
        ),
        (
            cluster.request(1, |node, ticket| node.remove(NodeId(2), ticket)),
            refused(ChangeRefusal::Pending),
        ),
    ];
    for (ticket, failure) in cases {
        assert_eq!(cluster.outcome(ticket), Err(failure));
    }
    cluster.write(1, "1234");
}

#[test]
fn a_leader_without_a_majority_bounds_its_proposals() {
    let mut cluster = Cluster::new(3, Limits::default());
    cluster.cut.insert(1);
    (0..65_536).for_each(|_| _ = cluster.propose(1, ""));
    cluster.poll(1);
    assert!(cluster.outcomes.is_empty());
    let ticket = cluster.propose(1, "");
    assert_eq!(cluster.outcome(ticket), Err(Failure::Unavailable));
}

#[test]
fn an_overwritten_proposal_is_lost() {
    let mut cluster = Cluster::new(3, Limits::default());
    cluster.cut.insert(1);
    // The new leader's log ends before the last of these, which its higher term rules out too.
    let tickets = ["a", "b", "c"].map(|command| cluster.propose(1, command));
    cluster.elect(2);
    cluster.cut.clear();
    assert_eq!(
        tickets.map(|ticket| cluster.outcome(ticket)),
        [const { Err(Failure::Lost) }; 3]
    );
}

#[test]
fn a_proposal_that_a_snapshot_covers_is_not_called_lost() {
    let mut cluster = Cluster::new(3, Limits::default());
    let ticket = cluster.propose(1, "a");
    cluster.hop();
    cluster.cut.insert(1);
    cluster.elect(2);
    cluster.write(2, "b");
    cluster.compact(2);
    cluster.cut.clear();
    let start = cluster.now;
    assert_eq!(cluster.outcome(ticket), Err(Failure::Unknown));
    assert!(
        cluster.now < start + Duration::from_secs(2),
        "the snapshot ends the wait"
    );
    assert_eq!(cluster.host(1).state, "a\nb\n");
}

/// Figure 8: the proposer deletes its entry, and another node that still has it commits it.
#[test]
fn a_truncated_proposal_can_still_be_applied() {
    let mut cluster = Cluster::new(
        5,
        Limits {
            request_timeout: Duration::from_secs(60),
            ..Limits::default()
        },
    );
    cluster.cut = [3, 4, 5].into();
    let ticket = cluster.propose(1, "a");
    cluster.settle();

    // Node 5 wins without nodes 1 and 2, and its first entry reaches only node 1.
    cluster.cut = [1, 2].into();
    (1..=4).for_each(|id| cluster.node(id).pause());
    while !cluster.leads(5) {
        cluster.now += super::cluster::TICK;
        cluster.hop();
    }
    cluster.cut = [2, 3, 4].into();
    let term = cluster.node(5).state().current_term();
    cluster.run_until(|cluster| cluster.hosts[&1].node.state().last_log().term == term);

    cluster.cut = [1, 5].into();
    cluster.node(2).resume();
    cluster.elect(2);
    cluster.cut = [5].into();
    assert_eq!(cluster.outcome(ticket), Ok("a\n".into()));
}

#[test]
fn requests_end_in_time_while_the_disk_hangs() {
    let mut cluster = Cluster::new(3, Limits::default());
    cluster.host(1).holds_syncs = true;
    let write = cluster.propose(1, "a");
    cluster.run(Duration::from_secs(2));
    let read = cluster.read(1);
    assert_eq!(cluster.outcome(write), Err(Failure::Unknown));
    assert_eq!(cluster.outcome(read), Err(Failure::Unavailable));
    assert!(cluster.leads(2) || cluster.leads(3));
    cluster.host(1).holds_syncs = false;
    cluster.run_until(|cluster| cluster.hosts[&1].state == "a\n");
}

#[test]
fn an_address_reaches_every_member_and_survives_compaction_and_restarts() {
    let mut cluster = Cluster::new(3, Limits::default());
    cluster.cut.insert(3);
    let ticket = cluster.join(1, 4);
    cluster.outcome(ticket).unwrap();
    cluster.write(1, "a");
    // Node 3 has never heard of its new leader.
    cluster.node(1).transfer(Some(NodeId(4)), true).unwrap();
    cluster.run_until(|cluster| cluster.leads(4));
    cluster.cut.clear();
    cluster.run_until(|cluster| cluster.hosts[&3].state == "a\n");
    for id in 1..=4 {
        cluster.compact(id);
        cluster.cut_power(id);
        assert!(
            (1..=4).all(|other| cluster.node(id).address(NodeId(other)) == Some(&address(other)))
        );
        assert_eq!(cluster.node(id).state().membership().voters().count(), 4);
    }
}

#[test]
fn a_new_voter_that_is_absent_remains_a_learner_until_the_request_is_repeated() {
    let mut cluster = Cluster::new(3, Limits::default());
    let add = |cluster: &mut Cluster, address: &str| {
        let ticket = cluster.request(1, |node, ticket| node.add_voter(NodeId(4), address, ticket));
        cluster.outcome(ticket)
    };
    assert_eq!(
        add(&mut cluster, "host-4"),
        Err(Failure::Refused(ChangeRefusal::Behind))
    );
    cluster.start(4, vec![Record::joining(NodeId(4))]);
    assert_eq!(
        add(&mut cluster, "elsewhere"),
        Err(Failure::Refused(ChangeRefusal::KnownMember))
    );
    assert!(
        cluster
            .node(1)
            .state()
            .membership()
            .learners()
            .eq([NodeId(4)])
    );
    add(&mut cluster, "host-4").unwrap();
    assert_eq!(cluster.node(1).state().membership().voters().count(), 4);
}

#[test]
fn a_leader_can_be_removed_after_a_transfer() {
    let mut cluster = Cluster::new(3, Limits::default());
    assert_eq!(
        cluster.node(2).transfer(None, true),
        Err(TransferRefusal::NotLeader)
    );
    let write = cluster.propose(1, "a");
    assert_eq!(
        cluster.node(1).transfer(Some(NodeId(2)), true),
        Ok(NodeId(2))
    );
    assert_eq!(cluster.outcome(write), Ok("a\n".into()));
    cluster.run_until(|cluster| cluster.leads(2));
    let removal = cluster.request(2, |node, ticket| node.remove(NodeId(1), ticket));
    cluster.outcome(removal).unwrap();
    assert!(
        cluster
            .node(1)
            .state()
            .membership()
            .voters()
            .eq([2, 3].map(NodeId))
    );
}

#[test]
fn an_overwritten_change_takes_its_address_with_it() {
    let mut cluster = Cluster::new(3, Limits::default());
    cluster.cut.insert(1);
    let ticket = cluster.request(1, |node, ticket| {
        node.add_learner(NodeId(4), "host-4", ticket)
    });
    cluster.poll(1);
    assert_eq!(cluster.node(1).address(NodeId(4)), Some("host-4"));
    cluster.elect(2);
    cluster.cut.clear();
    assert_eq!(cluster.outcome(ticket), Err(Failure::Lost));
    assert_eq!(cluster.node(1).address(NodeId(4)), None);
}
