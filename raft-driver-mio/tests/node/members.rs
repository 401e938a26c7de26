//! Membership changes through `Replicated`. The protocol is tested in simulated time, in `raft-core/net/tests/clusters.rs` and
//! `raft-driver-sim/tests/members/`.

use std::net::UdpSocket;

use raft_driver_mio::raft_core::NodeId;
use raft_driver_mio::raft_replica::{CommandError, Refusal};
use raft_driver_mio::{MemberChange, Replicated, Settings, Start, Step, replicate};

use super::linearizable::Stall;
use super::replicated::{Visits, three};
use crate::common::cluster::Cluster;
use crate::common::{PATIENCE, wait_until};

/// Starts a new node that knows the address of one member, and returns it with its own address.
fn join(cluster: &Cluster, id: u64) -> (Replicated<Visits>, String) {
    start(cluster, id, Start::Join)
}

fn start(cluster: &Cluster, id: u64, start: Start) -> (Replicated<Visits>, String) {
    let socket = UdpSocket::bind("127.0.0.1:0").expect("a port");
    let address = socket.local_addr().expect("an address").to_string();
    let first = cluster.member(NodeId(1));
    let known = first.socket.local_addr().expect("an address");
    let like = first.settings(false);
    let dir = first.state_dir.with_file_name(id.to_string());
    let mut settings = Settings::new("test", NodeId(id), socket, dir).with_start(start);
    (settings.keys, settings.options) = (like.keys, like.options);
    settings.peers = vec![(first.id, known.into())];
    (
        replicate(settings, Visits::default()).expect("a member"),
        address,
    )
}

fn change(member: &Replicated<Visits>, change: &MemberChange) {
    wait_until("the change is done", || {
        match member
            .change_members(change.clone())
            .expect("a running node")
        {
            Step::Done => true,
            Step::Waiting(_) => false,
            Step::Refused(reason) => panic!("{reason}"),
        }
    });
}

#[test]
fn a_read_replica_serves_clients_until_and_after_its_promotion() {
    let (cluster, members) = three();
    assert_eq!(members[0].propose("home".to_owned()), Ok(1));
    let (replica, address) = join(&cluster, 4);
    wait_until("it is added", || {
        members[1].add_learner(NodeId(4), &address) == Ok(Step::Done)
    });
    assert_eq!(replica.propose("home".to_owned()), Ok(2));
    assert_eq!(replica.read(|visits| visits.0["home"]), Ok(2));
    let status = || replica.status().expect("a running node");
    wait_until("it is ready", || status().is_ready());
    assert_eq!(status().voters, 3);
    assert!(status().voters_reachable <= 3);
    wait_until("it is promoted", || {
        replica.promote(NodeId(4)) == Ok(Step::Done)
    });
    assert_eq!(status().voters, 4);
}

#[test]
fn a_member_joins_and_another_leaves() {
    let (cluster, members) = three();
    assert_eq!(members[0].propose("home".to_owned()), Ok(1));
    let (fourth, address) = join(&cluster, 4);
    // Any member accepts the request.
    change(&members[1], &MemberChange::Add(NodeId(4), address));
    assert_eq!(fourth.read(|visits| visits.0["home"]), Ok(1));
    assert_eq!(fourth.propose("home".to_owned()), Ok(2));

    // The leader can be removed too. It transfers leadership first.
    let leader = members[0].latest().leader.expect("a leader");
    let stays = members
        .iter()
        .find(|member| member.id() != leader)
        .expect("a follower");
    change(stays, &MemberChange::Remove(leader));
    for member in members.iter().filter(|member| member.id() == leader) {
        wait_until("the node learns that it was removed", || {
            let log = member.status().expect("a running node").log;
            log.is_some_and(|log| log.removed)
        });
        let refused = Err(CommandError::Refused(Refusal::Removed));
        assert_eq!(member.propose("home".to_owned()), refused);
        assert_eq!(member.read(|_| ()), Err(Refusal::Removed));
        member.abort();
    }
    assert_eq!(stays.propose("home".to_owned()), Ok(3));
    let log = stays.status().expect("a running node").log.expect("a log");
    let voters: Vec<_> = log
        .members
        .iter()
        .filter(|it| it.votes)
        .map(|it| it.id)
        .collect();
    assert_eq!(voters.len(), 3);
    assert!(!voters.contains(&leader) && voters.contains(&NodeId(4)));
}

/// The status and the commands pass through different threads of the driver, which no simulation covers.
#[test]
fn a_member_that_reports_its_removal_refuses_commands_although_its_state_machine_lags() {
    let (_cluster, members) = three();
    let (stays, leaves) = (&members[0], &members[1]);
    assert_eq!(leaves.propose("home".to_owned()), Ok(1));
    let stall = Stall::after_next_entry(leaves);
    assert_eq!(stays.propose("home".to_owned()), Ok(2));
    stall.wait();
    change(stays, &MemberChange::Remove(leaves.id()));
    wait_until("the node learns that it was removed", || {
        let log = leaves.status().expect("a running node").log;
        log.is_some_and(|log| log.removed)
    });
    let proposal = leaves.try_propose("home".to_owned()).expect("free space");
    drop(stall);
    let refused = Err(CommandError::Refused(Refusal::Removed));
    assert_eq!(proposal.wait(PATIENCE), refused);
}

#[test]
fn a_removed_member_that_is_added_again_serves_clients_without_a_restart() {
    let (cluster, members) = three();
    assert_eq!(members[0].propose("home".to_owned()), Ok(1));
    let (fourth, address) = start(&cluster, 4, Start::Auto);
    let add = MemberChange::Add(NodeId(4), address);
    change(&members[0], &add);
    change(&members[0], &MemberChange::Remove(NodeId(4)));
    wait_until("it refuses reads", || {
        fourth.read(|_| ()) == Err(Refusal::Removed)
    });
    change(&members[0], &add);
    wait_until("it serves reads", || {
        fourth.read(|it| it.0["home"]) == Ok(1)
    });
    assert_eq!(fourth.propose("home".to_owned()), Ok(2));
}
