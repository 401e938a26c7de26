//! Clusters whose behaviour depends on addresses, or whose members have no log.

use raft_core::report::LostReason;
use raft_core::{LogIndex, LogPosition, NodeId, Term};
use raft_driver_sim::cluster::Write;
use raft_replica::member::{Admin, Input, MemberChange, Notice, Reply, Start, Step, Token};

use crate::frame::nodes::{A, B, VOTERS};
use crate::network::{Mode, Network, T, address, settings};

const C: NodeId = NodeId(3);
const D: NodeId = NodeId(4);

fn bootstrap(mode: Mode) -> Network {
    let mut network = Network::default();
    for id in VOTERS {
        network.start(settings(id, &VOTERS, Start::Found), mode);
    }
    network
}

/// The term in which a node holds a valid lease.
fn lease_term(network: &Network, id: NodeId) -> Option<Term> {
    let lease = network.node(id).member().view().lease_at(network.now);
    lease.map(|(term, _)| term)
}

/// Commits a command through a node, and returns the number of commands so far.
#[track_caller]
fn write(network: &mut Network, id: NodeId) -> u64 {
    let now = network.now;
    let member = network.node_mut(id).with_log();
    let ticket = member.propose(&Write::put(0, 10), now).unwrap();
    let mut result = None;
    network.run_until(|network| {
        result = network.node_mut(id).with_log().take_answer(ticket);
        result.is_some()
    });
    result.unwrap().unwrap().count
}

/// Changes the membership through node A.
#[track_caller]
fn change_members(network: &mut Network, change: MemberChange) {
    let token = Token(network.now.as_millis() as u64);
    network.node_mut(A).with_log().change_members(token, change);
    network.run_until(|network| {
        network
            .node_mut(A)
            .notices
            .drain(..)
            .any(|notice| match notice {
                Notice::Reply(_, Reply::Step(Step::Refused(reason))) => panic!("{reason}"),
                Notice::Reply(to, Reply::Step(Step::Done)) => to == token,
                _ => false,
            })
    });
}

#[test]
fn a_configured_address_overrides_the_address_in_the_log() {
    let mut network = bootstrap(Mode::WithLog);
    assert_eq!(write(&mut network, A), 1);
    network.start(settings(D, &[A], Start::Join), Mode::WithLog);
    for id in VOTERS {
        let peers = settings(id, &[A, B, C, D], Start::Restart).peers;
        let request = Input::Admin(Token(0), Admin::SetAddresses(peers));
        network.node_mut(id).with_log().handle(request);
    }
    let wrong = address(NodeId(99)).to_string();
    change_members(&mut network, MemberChange::Add(D, wrong));
    assert_eq!(write(&mut network, D), 2);
}

/// The settings of the remaining members still list the removed node, at the address that its
/// replacement uses.
#[test]
fn nobody_sends_to_a_member_that_was_replaced_at_its_address() {
    let mut network = bootstrap(Mode::WithLog);
    assert_eq!(write(&mut network, A), 1);
    network.crash(C);
    let mut replacement = settings(D, &[A], Start::Join);
    replacement.address = Some(address(C).to_string());
    network.start(replacement, Mode::WithLog);
    change_members(&mut network, MemberChange::Add(D, address(C).to_string()));
    change_members(&mut network, MemberChange::Remove(C));
    network.run_for(5 * T);
    let misdirected = network.node(D).dropped("other_node");
    assert!(misdirected > 0);

    network.run_for(3 * T);
    network.start(settings(B, &VOTERS, Start::Restart), Mode::WithLog);
    assert_eq!(write(&mut network, B), 2);
    network.run_for(3 * T);
    assert_eq!(network.node(D).dropped("other_node"), misdirected);
}

/// The others stop sending to a removed member once it is silent, but they still respond to it.
#[test]
fn a_member_that_missed_its_removal_learns_of_it_when_it_restarts() {
    let mut network = bootstrap(Mode::WithLog);
    assert_eq!(write(&mut network, A), 1);
    network.crash(C);
    change_members(&mut network, MemberChange::Remove(C));
    network.run_for(6 * T);
    network.start(settings(C, &VOTERS, Start::Restart), Mode::WithLog);
    network.run_until(|network| network.node(C).member().stats().log.unwrap().removed);
}

#[test]
fn election_only_members_can_restart_with_a_log() {
    let mut network = bootstrap(Mode::ElectionOnly);
    let leader_term = |network: &Network| VOTERS.iter().find_map(|id| lease_term(network, *id));
    network.run_until(|network| leader_term(network).is_some());
    let term = leader_term(&network).unwrap();
    for id in VOTERS {
        network.start(settings(id, &VOTERS, Start::Restart), Mode::WithLog);
    }
    assert_eq!(write(&mut network, A), 1);
    assert!(network.node(A).member().view().term > term);
}

#[test]
fn transfers_to_a_preferred_node_that_cannot_win_back_off() {
    let mut network = Network::default();
    for id in [A, B] {
        let mut settings = settings(id, &[A, B], Start::Found);
        settings.take_back = vec![B];
        // A refuses its vote to a shorter log, so B cannot win.
        if id == A {
            settings.last_log = LogPosition {
                term: Term(1),
                index: LogIndex(1),
            };
        }
        network.start(settings, Mode::ElectionOnly);
    }
    let lost = |network: &Network| network.node(A).member().view().lost;
    network.run_until(|network| lost(network).is_some());
    let (term, reason) = lost(&network).unwrap();
    assert_eq!(reason, LostReason::Transfer);
    network.run_until(|network| lease_term(network, A) > Some(term));

    // The first attempt came after ten election timeouts. The second one must wait twice as long.
    network.run_for(19 * T);
    assert_eq!(lost(&network), Some((term, reason)));
    network.run_until(|network| lost(network).unwrap().0 > term);
}
