//! Members that join, leave, and are replaced.

use std::net::UdpSocket;

use raft_driver_mio::raft_core::NodeId;
use raft_driver_mio::raft_replica::{CommandError, Refusal};
use raft_driver_mio::{MemberChange, Replicated, Settings, Step, replicate};

use super::linearizable::Stall;
use super::replicated::{Visits, start, three};
use crate::common::cluster::Cluster;
use crate::common::{PATIENCE, wait_until};

/// A fourth host, which knows the address of one member.
fn join(cluster: &Cluster, id: u64) -> (Replicated<Visits>, String) {
    let socket = UdpSocket::bind("127.0.0.1:0").expect("a port");
    join_at(cluster, id, socket)
}

fn join_at(cluster: &Cluster, id: u64, socket: UdpSocket) -> (Replicated<Visits>, String) {
    let address = socket.local_addr().expect("an address").to_string();
    let first = cluster.member(NodeId(1));
    let known = first.socket.local_addr().expect("an address");
    let like = first.settings(false);
    let dir = first.state_dir.with_file_name(id.to_string());
    let mut settings = Settings::new("test", NodeId(id), socket, dir);
    (settings.keys, settings.options) = (like.keys, like.options);
    settings.peers = vec![(first.id, known.into())];
    settings.join = true;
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
fn a_member_joins_and_another_leaves() {
    let (cluster, members) = three();
    assert_eq!(members[0].propose("home".to_owned()), Ok(1));
    let (fourth, address) = join(&cluster, 4);
    // Any member takes the request.
    change(&members[1], &MemberChange::Add(NodeId(4), address));
    assert_eq!(fourth.read(|visits| visits.0["home"]), Ok(1));
    assert_eq!(fourth.propose("home".to_owned()), Ok(2));

    // Also the leader can leave. It hands over first.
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
fn an_address_of_the_settings_wins_over_that_in_the_log() {
    let (cluster, members) = three();
    let nobody = UdpSocket::bind("127.0.0.1:0").expect("a port");
    let wrong = nobody.local_addr().expect("an address").to_string();
    let (fourth, address) = join(&cluster, 4);
    for member in &members {
        let others = cluster.members.iter().filter(|it| it.id != member.id());
        let others = others.map(|it| (it.id, it.socket.local_addr().expect("an address").into()));
        let fourth = (NodeId(4), address.parse().expect("an address"));
        let peers = others.chain([fourth]).collect();
        member.replace_addresses(peers).expect("good addresses");
    }
    change(&members[0], &MemberChange::Add(NodeId(4), wrong));
    assert_eq!(fourth.propose("home".to_owned()), Ok(1));
}

/// The settings of all members still name the lost node, at what is now the address of the new one.
#[test]
fn nobody_sends_to_a_member_that_was_replaced_at_its_address() {
    let (cluster, mut members) = three();
    assert_eq!(members[0].propose("home".to_owned()), Ok(1));
    let lost = members.remove(2);
    lost.abort();
    lost.join().expect("an end");
    let socket = cluster.member(lost.id()).socket.try_clone();
    let (fourth, address) = join_at(&cluster, 4, socket.expect("a socket"));
    change(&members[0], &MemberChange::Add(NodeId(4), address));
    change(&members[0], &MemberChange::Remove(lost.id()));

    let misdirected = || {
        let status = fourth.status().expect("a running node");
        let count = status.dropped.get("other_node").copied();
        (count, status.term, status.round.0)
    };
    // Idle peers hear of each other every two election timeouts, which are 40 rounds.
    let wait_for_silence = || {
        let mut last = misdirected();
        wait_until("silence", || {
            let now = misdirected();
            if (now.0, now.1) != (last.0, last.1) {
                last = now;
            }
            now.2 > last.2 + 60
        });
        last.0
    };
    let before = wait_for_silence();
    let member = cluster.member(members[1].id());
    members[1].abort();
    members[1].join().expect("an end");
    members[1] = start(member, false);
    assert_eq!(members[1].propose("home".to_owned()), Ok(2));
    assert_eq!(wait_for_silence(), before);
}

/// The others do not call it any more, but they answer it.
#[test]
fn a_member_that_missed_its_removal_hears_of_it_when_it_comes_back() {
    let (cluster, mut members) = three();
    assert_eq!(members[0].propose("home".to_owned()), Ok(1));
    let lost = members.remove(2);
    lost.abort();
    lost.join().expect("an end");
    change(&members[0], &MemberChange::Remove(lost.id()));
    wait_until("it was silent for five election timeouts", || {
        members.iter().all(|member| {
            let peers = member.status().expect("a running node").peers;
            let peer = peers.into_iter().find(|peer| peer.id == lost.id());
            let heard = peer.and_then(|peer| peer.last_received_seconds);
            heard.is_none_or(|seconds| seconds > 5.0)
        })
    });
    let back = start(cluster.member(lost.id()), false);
    wait_until("it learns that it was removed", || {
        let log = back.status().expect("a running node").log;
        log.is_some_and(|log| log.removed)
    });
}
