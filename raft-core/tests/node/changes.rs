//! Demotions, changes of address, and what an operator's code can observe.

use std::time::Duration;

use raft_core::node::NodeReport;
use raft_core::report::ChangeRefusal;
use raft_core::{Failure, Limits, LogIndex, NodeId, Packet};

use super::cluster::{Cluster, Outcome, TICK};

fn demote(cluster: &mut Cluster, leader: u64, id: u64) -> Outcome {
    cluster.ask(leader, |node, ticket| node.demote(NodeId(id), ticket))
}

fn set_address(cluster: &mut Cluster, leader: u64, id: u64, address: &str) -> Outcome {
    cluster.ask(leader, |node, ticket| {
        node.set_address(NodeId(id), address, ticket)
    })
}

fn refused(reason: ChangeRefusal) -> Outcome {
    Err(Failure::Refused(reason))
}

#[test]
fn a_demoted_voter_keeps_the_log_and_can_be_promoted_again() {
    let mut cluster = Cluster::new(3, Limits::default());
    assert_eq!(demote(&mut cluster, 1, 1), refused(ChangeRefusal::Leader));
    assert_eq!(
        demote(&mut cluster, 1, 9),
        refused(ChangeRefusal::UnknownMember)
    );
    assert_eq!(
        demote(&mut cluster, 2, 3),
        Err(Failure::NotLeader(Some(NodeId(1))))
    );
    demote(&mut cluster, 1, 3).unwrap();
    assert_eq!(
        demote(&mut cluster, 1, 3),
        refused(ChangeRefusal::NotAVoter)
    );
    cluster.write(1, "a");
    cluster.run_until(|cluster| cluster.hosts[&3].state == "a\n");

    (1..=3).for_each(|id| cluster.cut_power(id));
    cluster.elect(2);
    assert!(cluster.node(3).members().learners().eq([NodeId(3)]));
    cluster
        .ask(2, |node, ticket| {
            node.add_voter(NodeId(3), "host-3", ticket)
        })
        .unwrap();
    assert_eq!(cluster.node(2).members().voters().count(), 3);
}

/// With the only copy of that entry, node 4 would neither campaign nor vote for the others.
#[test]
fn a_voter_learns_of_its_demotion_only_when_that_is_committed() {
    let mut cluster = Cluster::new(4, Limits::default());
    cluster.run(10 * TICK);
    cluster.cut.extend([2, 3]);
    cluster.request(1, |node, ticket| node.demote(NodeId(4), ticket));
    cluster.propose(1, "a");
    cluster.run(20 * TICK);
    assert_eq!(cluster.node(1).state().membership().voters().count(), 3);
    cluster.hosts.remove(&1);
    cluster.cut.clear();
    cluster.run_until(|cluster| cluster.leader().is_some());
}

#[test]
fn a_new_address_survives_a_leader_change_a_compaction_and_a_restart() {
    let mut cluster = Cluster::new(3, Limits::default());
    cluster.moved.insert(3, "new".into());
    cluster.write(1, "before");
    cluster.cut.insert(2);
    set_address(&mut cluster, 1, 3, "new").unwrap();
    cluster.write(1, "after");
    // Node 2 gets the change between two commands of the same term.
    cluster.cut.clear();
    cluster.run_until(|cluster| cluster.hosts[&2].state == "before\nafter\n");
    cluster.hosts.remove(&1);
    cluster.compact(2);
    cluster.cut_power(2);
    cluster.elect(2);
    assert_eq!(cluster.node(2).address(NodeId(3)), Some("new"));
}

#[test]
fn an_address_at_which_the_member_does_not_respond_is_refused() {
    let mut cluster = Cluster::new(3, Limits::default());
    cluster.moved.insert(3, "host-3".into());
    // The leader needs node 3 for its majority, and keeps it.
    cluster.cut.insert(2);
    assert_eq!(
        set_address(&mut cluster, 1, 3, "typo"),
        refused(ChangeRefusal::NoResponse)
    );
    assert_eq!(cluster.node(1).address(NodeId(3)), Some("host-3"));
    assert_eq!(
        set_address(&mut cluster, 1, 1, "new"),
        refused(ChangeRefusal::Leader)
    );
    assert_eq!(
        set_address(&mut cluster, 1, 9, "new"),
        refused(ChangeRefusal::UnknownMember)
    );

    let mut alone = Cluster::new(1, Limits::default());
    set_address(&mut alone, 1, 1, "new").unwrap();
    assert_eq!(alone.node(1).address(NodeId(1)), Some("new"));
}

#[test]
fn a_moved_voter_that_lags_does_not_divert_its_own_packets() {
    let mut cluster = Cluster::new(3, Limits::default());
    cluster.moved.insert(3, "new".into());
    let ticket = cluster.request(1, |node, ticket| node.set_address(NodeId(3), "new", ticket));
    while !cluster.outcomes.contains_key(&ticket) {
        cluster.poll_all();
        cluster
            .in_flight
            .retain(|sent| sent.to != 3 || !sent.packet.is_bulk());
        cluster.hop();
    }
    cluster.hosts.remove(&1);
    cluster.in_flight.clear();
    cluster.node(2).pause();
    cluster.run(Duration::from_secs(1));
    assert_eq!(cluster.node(3).address(NodeId(3)), Some("host-3"));
    cluster.elect(2);
}

/// Release 0.2.0 answers a request for its term, which is body 4, with body 5: the same nonce and
/// the term.
fn response_of_0_2_0(request: &Packet) -> Option<Packet> {
    let mut bytes = request.encode();
    let (_, body) = postcard::take_from_bytes::<Option<u32>>(&bytes[2..]).unwrap();
    let kind = bytes.len() - body.len();
    (bytes[kind] == 4).then_some(())?;
    bytes[kind] = 5;
    bytes.push(1);
    Some(Packet::decode(&bytes).unwrap())
}

#[test]
fn a_new_change_is_refused_until_all_members_of_an_upgraded_cluster_support_it() {
    let mut cluster = Cluster::upgraded(3, Limits::default());
    cluster.cut.insert(2);
    assert_eq!(
        demote(&mut cluster, 1, 2),
        refused(ChangeRefusal::NoResponse)
    );

    let ticket = cluster.request(1, |node, ticket| {
        node.set_address(NodeId(3), "host-3", ticket)
    });
    cluster.poll(1);
    let mut requests = cluster.in_flight.iter().filter(|sent| sent.to == 2);
    let response = requests
        .find_map(|sent| response_of_0_2_0(&sent.packet))
        .unwrap();
    cluster.node(1).receive(NodeId(2), response);
    assert_eq!(cluster.outcome(ticket), refused(ChangeRefusal::OldMember));

    cluster.cut.clear();
    demote(&mut cluster, 1, 2).unwrap();
}

#[test]
fn a_cluster_with_an_identity_can_demote_a_voter_that_is_down() {
    let mut cluster = Cluster::new(3, Limits::default());
    cluster.hosts.remove(&3);
    demote(&mut cluster, 1, 3).unwrap();
}

#[test]
fn each_membership_is_reported_in_the_order_of_the_log() {
    let reported = |cluster: &Cluster, id| {
        let reports = cluster.hosts[&id].reports.iter();
        Vec::from_iter(reports.filter_map(|report| match report {
            NodeReport::Membership { index } => Some(index.0),
            _ => None,
        }))
    };
    let mut cluster = Cluster::new(3, Limits::default());
    cluster.cut.insert(2);
    cluster.write(1, "a");
    let joined = cluster.join(1, 4);
    cluster.cut.clear();
    cluster.outcome(joined).unwrap();
    set_address(&mut cluster, 1, 3, "host-3").unwrap();
    cluster.run(10 * TICK);
    assert_eq!(reported(&cluster, 2), [0, 3, 4, 5]);
    // Node 4 begins with a snapshot.
    assert_eq!(reported(&cluster, 4), [3, 4, 5]);
    assert_eq!(cluster.node(4).applied(), LogIndex(5));

    // A change that is not committed is not among the members yet.
    cluster.cut.insert(1);
    cluster.request(1, |node, ticket| node.remove(NodeId(4), ticket));
    cluster.settle();
    assert_eq!(cluster.node(1).state().membership().voters().count(), 3);
    assert_eq!(cluster.node(1).members().voters().count(), 4);
}

#[test]
fn the_leader_knows_the_progress_of_each_member() {
    let mut cluster = Cluster::new(3, Limits::default());
    cluster.cut.insert(3);
    cluster.write(1, "a");
    let leader = cluster.node(1);
    let matched = [2, 3, 9].map(|id| {
        leader
            .progress(NodeId(id))
            .map(|progress| progress.matched.0)
    });
    assert_eq!(matched, [Some(2), Some(1), None]);
    assert!(cluster.node(2).progress(NodeId(3)).is_none());
}
