//! Membership changes through `Replicated`. The protocol is tested in simulated time, in
//! `raft-core/net/tests/clusters.rs` and `raft-driver-sim/tests/members/`.

use std::assert_matches;
use std::net::UdpSocket;
use std::pin::Pin;
use std::task::{Context, Waker};
use std::time::Duration;

use raft_driver_mio::raft_replica::{CommandError, Refusal};
use raft_driver_mio::{
    ChangeError, NodeId, PeerAddress, PendingChange, Replicated, Settings, Start, replicate,
};

use super::replicated::{Visits, three};
use crate::common::cluster::Cluster;
use crate::common::{PATIENCE, wait_for, wait_until};
use test_nodes::linearizable::Stall;

/// Starts a new node that knows the address of one member, and returns it with its own address.
pub(crate) fn join(cluster: &Cluster, id: u64) -> (Replicated<Visits>, PeerAddress) {
    start(cluster, id, Start::Join)
}

fn start(cluster: &Cluster, id: u64, start: Start) -> (Replicated<Visits>, PeerAddress) {
    let (socket, address) = silent();
    let first = cluster.member(NodeId(1));
    let known = first.socket.local_addr().expect("an address");
    let like = first.settings(false);
    let dir = first.state_dir.with_file_name(id.to_string());
    let mut settings = Settings::new("test", NodeId(id), socket, dir).with_start(start);
    settings.keys = like.keys;
    settings.options = like.options;
    settings.peers = vec![(first.id, known.into())];
    (
        replicate(settings, Visits::default()).expect("a member"),
        address,
    )
}

fn finish(change: PendingChange) {
    assert_eq!(change.wait(PATIENCE), Ok(()));
}

/// Polls a change once, as a runtime would, so that it begins.
fn begin(mut change: PendingChange) -> PendingChange {
    let polled = Pin::new(&mut change).poll(&mut Context::from_waker(Waker::noop()));
    assert!(polled.is_pending());
    change
}

/// The id of each member that a node knows, and whether it votes.
fn roles(member: &Replicated<Visits>) -> Vec<(u64, bool)> {
    let log = member.status().expect("a running node").log.expect("a log");
    let mut roles: Vec<_> = log
        .members
        .iter()
        .map(|status| (status.id.0, status.votes))
        .collect();
    roles.sort_unstable();
    roles
}

/// Commits a command, and returns the leader and a follower.
fn leader_and_follower(members: &[Replicated<Visits>]) -> [&Replicated<Visits>; 2] {
    assert_eq!(members[0].propose("home".to_owned()), Ok(1));
    let leader = wait_for("there is a leader", || {
        members.iter().position(|node| node.leadership().is_some())
    });
    [&members[leader], &members[(leader + 1) % members.len()]]
}

/// A socket on which no node listens, and its address.
fn silent() -> (UdpSocket, PeerAddress) {
    let socket = UdpSocket::bind("127.0.0.1:0").expect("a port");
    let address = socket.local_addr().expect("an address").into();
    (socket, address)
}

#[test]
fn a_read_replica_serves_clients_until_and_after_its_promotion() {
    let (cluster, members) = three();
    assert_eq!(members[0].propose("home".to_owned()), Ok(1));
    let (replica, address) = join(&cluster, 4);
    finish(members[1].add_read_replica(NodeId(4), address));
    assert_eq!(replica.propose("home".to_owned()), Ok(2));
    assert_eq!(replica.read(|visits| visits.0["home"]), Ok(2));
    let status = || replica.status().expect("a running node");
    wait_until("it is ready", || status().is_ready());
    assert_eq!(status().voters, 3);
    assert!(status().voters_reachable <= 3);
    finish(replica.promote_member(NodeId(4)));
    assert_eq!(status().voters, 4);
}

#[test]
fn a_member_joins_and_another_leaves() {
    let (cluster, members) = three();
    assert_eq!(members[0].propose("home".to_owned()), Ok(1));
    let (fourth, address) = join(&cluster, 4);
    // Any member accepts the request.
    finish(members[1].add_voter(NodeId(4), address));
    assert_eq!(fourth.read(|visits| visits.0["home"]), Ok(1));
    assert_eq!(fourth.propose("home".to_owned()), Ok(2));

    // The leader can be removed too. It transfers leadership first.
    let leader = members[0].latest().leader.expect("a leader");
    let stays = members
        .iter()
        .find(|member| member.id() != leader)
        .expect("a follower");
    finish(stays.remove_member(leader));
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
        .filter(|status| status.votes)
        .map(|status| status.id)
        .collect();
    assert_eq!(voters.len(), 3);
    assert!(!voters.contains(&leader) && voters.contains(&NodeId(4)));
}

/// The status and the commands pass through different threads of the driver, which no simulation
/// covers.
#[test]
fn a_member_that_reports_its_removal_refuses_commands_although_its_state_machine_lags() {
    let (_cluster, members) = three();
    let stays = &members[0];
    let leaves = &members[1];
    assert_eq!(leaves.propose("home".to_owned()), Ok(1));
    let stall = Stall::after_next_entry(leaves);
    assert_eq!(stays.propose("home".to_owned()), Ok(2));
    stall.wait();
    finish(stays.remove_member(leaves.id()));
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
    let add = || members[0].add_voter(NodeId(4), address.clone());
    finish(add());
    finish(members[0].remove_member(NodeId(4)));
    wait_until("it refuses reads", || {
        fourth.read(|_| ()) == Err(Refusal::Removed)
    });
    finish(add());
    wait_until("it serves reads", || {
        fourth.read(|visits| visits.0["home"]) == Ok(1)
    });
    assert_eq!(fourth.propose("home".to_owned()), Ok(2));
}

#[test]
fn the_leader_and_a_follower_return_the_same_typed_refusals() {
    let (cluster, members) = three();
    let askers = leader_and_follower(&members);
    let (_replica, address) = join(&cluster, 4);
    finish(askers[0].add_read_replica(NodeId(4), address.clone()));
    let [two, four, five, nine] = [2, 4, 5, 9].map(NodeId);
    let second: PeerAddress = members[1].local_address().into();
    for member in askers {
        wait_until("it knows the replica", || roles(member).len() == 4);
        for (change, error) in [
            (member.remove_member(nine), ChangeError::UnknownId(nine)),
            (
                member.replace_member(nine, five, address.clone()),
                ChangeError::UnknownId(nine),
            ),
            (
                member.replace_member(two, two, address.clone()),
                ChangeError::ReplacesItself(five),
            ),
            (member.promote_member(nine), ChangeError::NotAMember(nine)),
            (
                member.add_voter(two, address.clone()),
                ChangeError::IdInUse(two, five),
            ),
            (
                member.add_voter(four, address.clone()),
                ChangeError::IsReadReplica(four),
            ),
            (
                member.add_read_replica(two, second.clone()),
                ChangeError::IsVoter(two),
            ),
        ] {
            assert_eq!(change.wait(PATIENCE), Err(error));
        }
    }
}

#[test]
fn a_member_is_replaced_by_one_with_its_role_and_the_call_can_be_repeated() {
    let (cluster, members) = three();
    assert_eq!(members[0].propose("home".to_owned()), Ok(1));
    let [fourth, fifth, sixth] = [4, 5, 6].map(|id| join(&cluster, id));
    finish(members[0].add_read_replica(NodeId(4), fourth.1));
    members[2].abort();
    for member in &members[..2] {
        finish(member.replace_member(NodeId(3), NodeId(5), fifth.1.clone()));
        finish(member.replace_member(NodeId(4), NodeId(6), sixth.1.clone()));
        assert_eq!(roles(member), [(1, true), (2, true), (5, true), (6, false)]);
    }
    assert_eq!(sixth.0.propose("home".to_owned()), Ok(2));
}

#[test]
fn a_leader_removes_itself_and_then_refuses_other_changes() {
    let (_cluster, members) = three();
    let [leader, follower] = leader_and_follower(&members);
    finish(leader.remove_member(leader.id()));
    wait_until("it knows that it was removed", || {
        leader.read(|_| ()) == Err(Refusal::Removed)
    });
    finish(leader.remove_member(leader.id()));
    let other = leader.remove_member(follower.id());
    assert_eq!(other.wait(PATIENCE), Err(ChangeError::Removed));
    assert_eq!(follower.propose("home".to_owned()), Ok(2));
    assert_eq!(roles(follower).len(), 2);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn concurrent_changes_on_a_follower_all_finish_in_ci() {
    let (cluster, members) = three();
    let [_, follower] = leader_and_follower(&members);
    let new = [4, 5].map(|id| join(&cluster, id));
    let add = |(node, address): &(Replicated<Visits>, PeerAddress)| {
        begin(follower.add_voter(node.id(), address.clone()))
    };
    new.each_ref().map(add).into_iter().for_each(finish);
    assert_eq!(roles(follower), [1, 2, 3, 4, 5].map(|id| (id, true)));
}

#[test]
fn a_change_says_what_it_waits_for_and_ends_with_a_timeout_or_with_its_node() {
    let (_cluster, members) = three();
    let [_, follower] = leader_and_follower(&members);
    let (_socket, address) = silent();
    let change = begin(follower.add_voter(NodeId(4), address.clone()));
    wait_until("it names the silent node", || {
        change
            .waits_for()
            .contains(&format!("{address} has not responded"))
    });
    let result = change.wait(Duration::ZERO);
    assert_matches!(result, Err(ChangeError::TimedOut(_)), "{result:?}");
    // The abandoned change does not hold up the next one.
    finish(follower.remove_member(NodeId(4)));

    let change = begin(follower.add_voter(NodeId(4), address));
    follower.abort();
    assert_eq!(change.wait(PATIENCE), Err(ChangeError::Stopped));
    let late = follower.remove_member(NodeId(4));
    assert_eq!(late.wait(PATIENCE), Err(ChangeError::Stopped));
}

#[test]
fn a_read_replica_that_has_just_stopped_is_not_promoted() {
    let (cluster, members) = three();
    let [leader, _] = leader_and_follower(&members);
    let (replica, address) = join(&cluster, 4);
    finish(leader.add_read_replica(NodeId(4), address));
    replica.abort();
    replica.join().expect("no error");
    // A round trip through the leader's socket, so that it has read the replica's last datagrams.
    assert_eq!(leader.propose("home".to_owned()), Ok(2));
    let change = begin(leader.promote_member(NodeId(4)));
    wait_until("the leader itself no longer takes it for caught up", || {
        let peers = leader.status().expect("a running node").peers;
        let silence = peers.iter().find(|peer| peer.id == NodeId(4));
        let silence = silence.and_then(|peer| peer.last_received_seconds);
        silence > Some(2.0 * leader.config().election_timeout().as_secs_f64())
    });
    wait_until("it says what it waits for", || {
        change.waits_for().contains("node 4 does not respond")
    });
    assert!(roles(leader).contains(&(4, false)));
}

#[test]
fn a_node_without_a_log_has_no_membership_to_change() {
    let cluster = Cluster::bind(1, "127.0.0.1").expect("the loopback");
    let node = cluster.members[0].start(true);
    let result = node.remove_member(NodeId(1)).wait(PATIENCE);
    assert_eq!(result, Err(ChangeError::NoLog));
}

const _: () = {
    const fn can_be_spawned<T: Future + Send + Sync + Unpin + 'static>() {}
    can_be_spawned::<PendingChange>();
};
