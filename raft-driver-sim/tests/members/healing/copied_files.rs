//! A data directory whose birth times show that it was copied. The simulator checks that it stays
//! out of elections while it must.

use raft_core::config::Protocol;
use raft_replica::member::{Cause, Condition};

use super::*;

fn waits(hosts: &Hosts, node: NodeId) -> bool {
    member(hosts, node)
        .stats()
        .conditions
        .contains(&Condition::DirectoryCopied)
}

fn move_files(hosts: &mut Hosts, node: NodeId) {
    hosts.copy_files(node);
    hosts.start(node);
}

/// `A` is down, and `C` has moved to a copy, so `B` finds no majority.
fn with_waiting_copy() -> Hosts {
    let mut hosts = bootstrapped(3, Start::Auto);
    hosts.crash(A, Crash::PowerCut);
    move_files(&mut hosts, C);
    pass(&mut hosts, 12);
    assert_eq!(hosts.leader(), None);
    hosts
}

#[test]
fn an_old_copy_waits_across_restarts_for_the_only_voter_that_has_the_later_writes() {
    for protocol in [Protocol::Standard, Protocol::Plain] {
        let mut setup = Setup::default();
        setup.founders = 3;
        setup.spares = 2;
        setup.heals = true;
        setup.options.protocol = protocol;
        let mut hosts = Ledger::cluster(&setup, 1).unwrap();
        let_a_lead(&mut hosts);
        pass(&mut hosts, 12);
        let copy = copy_of(&hosts, C);
        hosts.crash(B, Crash::PowerCut);
        assert_eq!(write(&mut hosts, A), 2);
        pass(&mut hosts, 6);
        hosts.crash(A, Crash::PowerCut);
        write_back(&mut hosts, C, &copy);
        hosts.copy_files(C);
        hosts.start(B);
        for crash in [Crash::Kill, Crash::PowerCut, Crash::TornPowerCut] {
            hosts.crash(C, crash);
            hosts.start(C);
            pass(&mut hosts, 20);
            assert_eq!(hosts.leader(), None);
        }
        hosts.start(A);
        until(&mut hosts, 60, |cluster| is_ready(cluster, C));
        assert_eq!(write(&mut hosts, C), 3);
    }
}

#[test]
fn the_copy_and_its_peer_name_the_remedy() {
    let hosts = with_waiting_copy();
    let reason = waits_for(&hosts, C);
    assert!(
        reason.contains("start node 0") && reason.contains("Handle::confirm_copy"),
        "{reason}"
    );
    let verdict = hosts.verdict(B).unwrap().text;
    assert!(
        verdict.contains("node 2 runs on a copy") && verdict.contains("Handle::confirm_copy"),
        "{verdict}"
    );
}

/// The advice in a node's status and in its verdict.
fn advice(hosts: &Hosts, node: NodeId) -> String {
    let log = member(hosts, node).stats().log.unwrap();
    let remedy = log.cannot_commit.map(|cause| log.remedy(cause, false));
    let verdict = hosts.verdict(node).map(|verdict| verdict.text);
    let parts = [log.waits_for, remedy, verdict];
    Vec::from_iter(parts.into_iter().flatten()).join("\n")
}

#[test]
fn beside_an_empty_disk_all_nodes_advise_the_confirmation_and_no_recovery() {
    for copies in [&[A][..], &[A, B]] {
        let mut hosts = bootstrapped(3, Start::Auto);
        hosts.crash(C, Crash::PowerCut);
        for &node in copies {
            move_files(&mut hosts, node);
        }
        wipe(&mut hosts, C, Start::Auto);
        pass(&mut hosts, 20);
        for node in [A, B, C] {
            let advice = advice(&hosts, node);
            assert!(advice.contains("Handle::confirm_copy"), "{advice}");
            assert!(
                !advice.contains("recover") && !advice.contains("start"),
                "{advice}"
            );
        }
        assert!(waits_for(&hosts, A).contains("node 2 cannot rule that out"));
        for &node in copies {
            hosts.admin(node, Admin::ConfirmCopy);
        }
        until(&mut hosts, 60, |hosts| is_ready(hosts, C));
        assert_eq!(write(&mut hosts, C), 2);
    }
}

#[test]
fn a_copy_that_is_the_only_survivor_still_gets_the_advice_to_recover() {
    let mut hosts = bootstrapped(3, Start::Auto);
    hosts.copy_files(A);
    for node in [B, C] {
        wipe(&mut hosts, node, Start::Auto);
    }
    hosts.start(A);
    pass(&mut hosts, 20);
    let log = member(&hosts, A).stats().log.unwrap();
    assert_eq!(log.cannot_commit, Some(Cause::MajorityLost));
    for node in [A, B, C] {
        let advice = advice(&hosts, node);
        assert!(advice.contains("raft_driver_mio::recover"), "{advice}");
    }
}

#[test]
fn a_confirmation_ends_the_wait_for_good_but_does_not_cover_the_next_copy() {
    let mut hosts = with_waiting_copy();
    hosts.admin(C, Admin::ConfirmCopy);
    assert_eq!(write(&mut hosts, C), 2);
    [B, C]
        .into_iter()
        .for_each(|node| restart(&mut hosts, node, Start::Auto));
    assert!(!waits(&hosts, C));
    assert_eq!(write(&mut hosts, C), 3);

    hosts.admin(C, Admin::ConfirmCopy);
    pass(&mut hosts, 4);
    restart(&mut hosts, B, Start::Auto);
    move_files(&mut hosts, C);
    pass(&mut hosts, 12);
    assert!(waits(&hosts, C) && hosts.leader().is_none());
}

#[test]
fn a_confirmation_works_on_a_disk_that_cannot_store_it() {
    let mut hosts = with_waiting_copy();
    hosts.set_stalled(C, Lane::Transfer, true);
    hosts.admin(C, Admin::ConfirmCopy);
    assert_eq!(write(&mut hosts, C), 2);
}

#[test]
fn a_copy_that_has_caught_up_helps_to_replace_the_leader_while_a_voter_is_down() {
    let mut hosts = bootstrapped(5, Start::Auto);
    hosts.crash(E, Crash::PowerCut);
    hosts.copy_files(C);
    write(&mut hosts, A);
    hosts.start(C);
    assert!(waits(&hosts, C));
    until(&mut hosts, 4, |cluster| !waits(cluster, C));
    pass(&mut hosts, 4);
    hosts.crash(A, Crash::PowerCut);
    restart(&mut hosts, C, Start::Auto);
    assert_eq!(write(&mut hosts, C), 3);
}

#[test]
fn a_copy_that_has_heard_a_leader_but_has_not_caught_up_waits_for_the_next_one() {
    let mut hosts = bootstrapped(5, Start::Auto);
    hosts.crash(E, Crash::PowerCut);
    hosts.copy_files(C);
    write(&mut hosts, A);
    hosts.start(C);
    hosts.set_stalled(C, Lane::Log, true);
    until(&mut hosts, 4, |cluster| {
        cluster.view(C).unwrap().leader == Some(A)
    });
    pass(&mut hosts, 1);
    hosts.crash(A, Crash::PowerCut);
    restart(&mut hosts, C, Start::Auto);
    hosts.heal(C);
    pass(&mut hosts, 12);
    assert!(waits(&hosts, C) && hosts.leader().is_none());
    hosts.start(E);
    assert_eq!(write(&mut hosts, C), 3);
    until(&mut hosts, 4, |cluster| !waits(cluster, C));
}

#[test]
fn a_heartbeat_from_before_its_start_does_not_show_that_a_copy_has_caught_up() {
    let mut hosts = bootstrapped(5, Start::Auto);
    pass(&mut hosts, 12);
    let copy = copy_of(&hosts, C);
    for node in [B, D, E] {
        hosts.set_cut(node, C, true);
        hosts.set_cut(C, node, true);
    }
    // This also delays a handshake of the leader, without which its heartbeats would be dropped.
    hosts.set_link_delay(C, 16 * T);
    pass(&mut hosts, 4);
    hosts.crash(D, Crash::PowerCut);
    hosts.crash(E, Crash::PowerCut);
    hosts.heal(C);
    hosts.disconnect(A, C);
    assert_eq!(write(&mut hosts, A), 2);
    pass(&mut hosts, 8);

    // The heartbeats are still on their way, and by their commit index the copy lacks nothing.
    hosts.crash(A, Crash::PowerCut);
    hosts.crash(B, Crash::PowerCut);
    write_back(&mut hosts, C, &copy);
    hosts.copy_files(C);
    for node in [C, D, E] {
        hosts.start(node);
    }
    until(&mut hosts, 10, |cluster| {
        cluster.view(C).unwrap().leader == Some(A)
    });
    pass(&mut hosts, 20);
    assert!(waits(&hosts, C) && hosts.leader().is_none());

    hosts.start(A);
    hosts.start(B);
    assert_eq!(write(&mut hosts, A), 3);
}

#[test]
fn a_cluster_whose_directories_were_all_copied_starts_by_itself() {
    for voters in [1, 2, 3, 5] {
        let mut hosts = bootstrapped(voters, Start::Auto);
        let nodes = &[A, B, C, D, E][..voters];
        nodes.iter().for_each(|node| hosts.copy_files(*node));
        nodes.iter().for_each(|node| hosts.start(*node));
        assert_eq!(write(&mut hosts, A), 2);
        assert!(!nodes.iter().any(|node| waits(&hosts, *node)));
    }
}

#[test]
fn an_empty_disk_does_not_show_that_a_copy_is_current() {
    let mut hosts = bootstrapped(3, Start::Auto);
    [A, B].into_iter().for_each(|node| hosts.copy_files(node));
    wipe(&mut hosts, C, Start::Auto);
    [A, B].into_iter().for_each(|node| hosts.start(node));
    pass(&mut hosts, 20);
    assert!(hosts.leader().is_none());
    for node in [A, B] {
        assert!(waits(&hosts, node));
        hosts.admin(node, Admin::ConfirmCopy);
    }
    assert_eq!(write(&mut hosts, A), 2);
}

#[test]
fn a_copy_does_not_count_a_voter_of_another_cluster() {
    let mut hosts = with_waiting_copy();
    let mut other = Setup::default();
    other.heals = true;
    let mut other = Ledger::cluster(&other, 2).unwrap();
    write(&mut other, A);
    pass(&mut other, 4);
    other.crash(A, Crash::Kill);
    hosts.waive(Promise::EqualStates);
    hosts.swap_disk(A, other.disk(A).clone());
    hosts.start(A);
    pass(&mut hosts, 12);
    assert_eq!(other_cluster(&hosts, C), Some(A));
    assert!(waits(&hosts, C));
}

#[test]
fn a_copy_can_be_recovered() {
    let mut hosts = with_waiting_copy();
    [B, C]
        .into_iter()
        .for_each(|node| hosts.crash(node, Crash::Kill));
    recover_node(&mut hosts, C);
    assert_eq!(write(&mut hosts, C), 2);
    assert!(!waits(&hosts, C));
}
