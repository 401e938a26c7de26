//! A cluster with a majority does not stay stuck, and a member that has lost its disk does not come
//! back.

use raft_core::LogPosition;

use super::*;
use crate::member::wire::frames::{ControlMessage, Frame};
use crate::member::wire::header::Header;

fn is_transfer(packet: &Packet) -> bool {
    matches!(packet, Packet::BulkBegan(_))
}

fn add_fourth(hosts: &mut Hosts) {
    hosts.start(Memory::default(), settings(4, &[1, 2], Start::Join));
    hosts.change(1, &MemberChange::Add(NodeId(4), "4".to_owned()));
}

#[test]
fn a_majority_elects_although_one_has_never_heard_of_the_other() {
    let mut hosts = Hosts::bootstrap(&[1, 2, 3]);
    hosts.cut = [3].into();
    add_fourth(&mut hosts);
    hosts.change(2, &MemberChange::Remove(NodeId(1)));
    hosts.cut = [1, 2].into();
    hosts.write(3, "second");
    assert_eq!(hosts.text(3), "firstsecond");
}

#[test]
fn a_removed_member_learns_it_from_any_member_that_has_forgotten_its_address() {
    let mut hosts = Hosts::bootstrap(&[1, 2, 3]);
    hosts.cut = [3].into();
    hosts.change(1, &MemberChange::Remove(NodeId(3)));
    add_fourth(&mut hosts);
    hosts.ask(2, Admin::SetAddresses(BTreeMap::new()));
    hosts.until(|hosts| hosts.host(2).peers.iter().all(|peer| peer.id != NodeId(3)));
    hosts.cut = [1, 4].into();
    hosts.until(|hosts| hosts.member(3).view().removed);
}

/// The leader's snapshot is older than the promotion. With it, the node would vote without the
/// entries that it had acknowledged.
#[test]
fn an_added_voter_that_was_wiped_cannot_join_under_its_id() {
    for changes_leader in [false, true] {
        let mut hosts = Hosts::bootstrap(&[1, 2, 3]);
        add_fourth(&mut hosts);
        hosts.all.remove(&4);
        for (from, to) in [(1, 2), (2, 1)].into_iter().filter(|_| changes_leader) {
            hosts.ask(from, Admin::Transfer(Some(NodeId(to))));
            hosts.pass(2 * T);
        }
        hosts.start(Memory::default(), settings(4, &[1, 2], Start::Join));
        hosts.until(|hosts| hosts.host(4).end.is_some());
        let error = hosts.host(4).end.take().unwrap().unwrap_err().to_string();
        let reason = "knows another disk under its id";
        assert!(error.contains(reason), "{error}");
        assert!(
            hosts
                .host(4)
                .memory
                .dir()
                .list("snapshots")
                .unwrap()
                .is_empty()
        );
    }
}

/// This rule protects against a wiped voter. The handshake stops one before it can ask for a
/// snapshot, so the test asks in its place.
#[test]
fn an_added_voter_is_offered_no_snapshot_from_before_its_promotion() {
    let mut hosts = Hosts::bootstrap(&[1, 2, 3]);
    add_fourth(&mut hosts);
    let promotion = hosts.member(1).state().membership().since();
    assert!(hosts.log(1).snapshot < promotion);
    let header = Header {
        process: None,
        cluster_id: hosts.member(1).identity().unwrap(),
        from: 0,
        to: 0,
    };
    let at_least = LogPosition::default();
    let request = Frame::Control(ControlMessage::NeedSnapshot { at_least }).encode();
    let packet = Packet::Frame(vec![header.before(&request.concat()).into()]);
    hosts.deliver(NodeId(4), NodeId(1), packet);
    // It takes a new one instead.
    hosts.until(|hosts| hosts.log(1).snapshot >= promotion);
}

#[test]
fn the_death_of_a_leader_that_sends_a_snapshot_is_an_ordinary_failover() {
    let mut hosts = Hosts::with_one_far_behind();
    hosts.host(1).held = Some(Lane::Transfer);
    hosts.cut.clear();
    hosts.until(|hosts| hosts.sent(1, is_transfer) == 1);
    hosts.all.remove(&1);
    let died = hosts.now;
    hosts.write(2, "last");
    assert!(hosts.now - died < 3 * T);
}

#[test]
fn a_damaged_snapshot_is_sent_once_and_written_anew() {
    let mut hosts = Hosts::with_one_far_behind();
    let memory = &hosts.host(1).memory;
    let (name, mut file) = memory
        .files()
        .into_iter()
        .find(|(name, _)| name.starts_with("snapshots/"))
        .unwrap();
    file[200] ^= 1;
    memory.put(&name, &file);
    hosts.cut.clear();
    hosts.until(|hosts| hosts.text(3) == hosts.text(1));
    assert_eq!(hosts.sent(1, is_transfer), 2);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_slow_follower_gets_old_entries_from_the_disk_up_to_a_limit_in_ci() {
    for (compactions, transfers) in [(2, 1), (4, 2)] {
        let mut hosts = Hosts::with_one_far_behind();
        hosts.cut.clear();
        hosts.until(|hosts| {
            hosts
                .host(3)
                .memory
                .files()
                .keys()
                .any(|name| name.ends_with(".part"))
        });
        hosts.host(3).held = Some(Lane::Transfer);
        (0..compactions).for_each(|_| hosts.compact(1));
        assert_eq!(hosts.member(1).memory(), hosts.member(2).memory());
        hosts.host(3).held = None;
        hosts.until(|hosts| hosts.text(3) == hosts.text(1));
        assert_eq!(hosts.sent(1, is_transfer), transfers);
    }
}

#[test]
fn a_leader_replaces_its_name_by_another_name_but_not_by_an_ip() {
    let mut hosts = Hosts::bootstrap(&[1]);
    for (set, stored) in [("10.0.0.1:7400", "1"), ("b:1", "b:1"), ("[::1]:1", "b:1")] {
        let memory = hosts.all.remove(&1).unwrap().memory;
        let mut settings = settings(1, &[1], Start::Restart);
        settings.address = Some(set.to_owned());
        hosts.start(memory, settings);
        hosts.write(1, "text");
        assert_eq!(hosts.log(1).members[0].address.as_deref(), Some(stored));
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_follower_that_gets_nothing_but_snapshots_opens_a_session_and_returns_results_in_ci() {
    let mut hosts = Hosts::bootstrap(&[1, 2, 3]);
    hosts.without_entries.insert(3);
    let memory = hosts.all.remove(&3).unwrap().memory;
    hosts.start(memory, settings(3, &[1, 2, 3], Start::Restart));
    hosts.propose(3, "late");
    let has_result = (0..20).any(|_| {
        hosts.compact(1);
        hosts.pass(T);
        let result = hosts.host(3).member.next_answer();
        result.is_some_and(|(_, result)| result.is_ok())
    });
    assert!(has_result);
    assert_eq!(hosts.text(3).matches("late").count(), 1);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_members_forget_the_results_of_an_idle_caller_and_of_a_dead_one_in_ci() {
    let mut hosts = Hosts::bootstrap(&[1, 2, 3]);
    let holds_results = |hosts: &Hosts, member| {
        let agreed = hosts.all[&1].member.machine().replica().agreed();
        let latest = crate::SessionId(raft_core::LogIndex(u64::MAX));
        !agreed.predecessors(NodeId(member), latest).is_empty()
    };
    for (member, restarts) in [(2, false), (3, true)] {
        hosts.write(member, "large");
        assert!(holds_results(&hosts, member));
        if restarts {
            let memory = hosts.all.remove(&member).unwrap().memory;
            hosts.start(memory, settings(member, &[1, 2, 3], Start::Restart));
        }
        hosts.until(|hosts| !holds_results(hosts, member));
        hosts.write(member, "more");
    }
    hosts.pass(10 * T);
    let last = hosts.log(1).last;
    hosts.pass(10 * T);
    assert_eq!(hosts.log(1).last, last, "an idle cluster writes nothing");
}
