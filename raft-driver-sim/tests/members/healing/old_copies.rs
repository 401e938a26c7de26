//! A data directory that was restored from an old copy, and the damage that one can do if no peer
//! notices it.

use super::*;

/// All nodes are down, and `C` is back at a copy. Only `A` still has the third write. `B` has seen
/// `C` since the copy if `b_knows`.
fn with_one_copy_of_a_write(b_knows: bool) -> Hosts {
    leave_one_copy_of_a_write(bootstrapped(3, Start::Auto), b_knows)
}

fn leave_one_copy_of_a_write(mut hosts: Hosts, b_knows: bool) -> Hosts {
    write(&mut hosts, A);
    pass(&mut hosts, 12);
    let copy = copy_of(&hosts, C);
    if b_knows {
        // An election changes the disks too.
        hosts.admin(A, Admin::Transfer(Some(B)));
        pass(&mut hosts, 4);
        hosts.admin(B, Admin::Transfer(Some(A)));
        pass(&mut hosts, 8);
    }
    hosts.crash(B, Crash::PowerCut);
    assert_eq!(write(&mut hosts, A), 3);
    pass(&mut hosts, 6);
    hosts.crash(A, Crash::PowerCut);
    put_back(&mut hosts, C, &copy);
    hosts
}

#[test]
fn a_peer_that_has_seen_a_later_disk_keeps_an_old_copy_from_voting() {
    for (first, second) in [(B, C), (C, B)] {
        let mut hosts = with_one_copy_of_a_write(true);
        hosts.start(first);
        pass(&mut hosts, 10);
        hosts.start(second);
        pass(&mut hosts, 10);
        assert_eq!(hosts.leader(), None);
        hosts.start(A);
        until(&mut hosts, 60, |cluster| is_ready(cluster, C));
        assert_eq!(write(&mut hosts, C), 4);
    }
}

#[test]
fn a_restarted_voter_waits_for_the_handshakes_but_not_for_ever() {
    let mut hosts = with_one_copy_of_a_write(true);
    let term = *hosts.leaders().last_key_value().unwrap().0;
    hosts.set_drops_hellos(C, true);
    [B, C].into_iter().for_each(|node| hosts.start(node));
    hosts.run_for(2 * T - T / 100).unwrap();
    assert!(
        [B, C]
            .iter()
            .all(|node| hosts.view(*node).unwrap().term <= term)
    );

    let mut hosts = bootstrapped(3, Start::Auto);
    hosts.crash(A, Crash::Kill);
    [B, C]
        .into_iter()
        .for_each(|node| restart(&mut hosts, node, Start::Auto));
    hosts.run_for(2 * T - T / 100).unwrap();
    assert_eq!(hosts.leader(), None);
    hosts.elect(2 * T).unwrap();
}

/// The successor may lack a write that only the dead leader and the voter's lost disk have had.
#[test]
fn a_restarted_voter_waits_for_a_dead_leader_despite_its_prepared_transfer() {
    let mut hosts = bootstrapped(3, Start::Auto);
    hosts.prepare_transfers();
    pass(&mut hosts, 4);
    let dead = hosts.leader().unwrap();
    let transfer = member(&hosts, dead).prepare_transfer(raft_replica::member::Work::Ended);
    let successor = transfer.unwrap().to;
    let mut voters = [A, B, C].into_iter();
    let third = voters.find(|id| ![dead, successor].contains(id)).unwrap();
    let term = hosts.view(dead).unwrap().term;
    hosts.crash(dead, Crash::Kill);
    restart(&mut hosts, third, Start::Auto);
    hosts.run_for(T / 2).unwrap();
    assert!(hosts.view(successor).unwrap().term > term);
    hosts.run_for(T).unwrap();
    assert_eq!(hosts.leader(), None);
    hosts.elect(4 * T).unwrap();
}

#[test]
fn an_old_copy_is_noticed_after_it_has_counted_past_the_value_that_a_peer_remembers() {
    let mut hosts = bootstrapped(5, Start::Auto);
    hosts.admin(A, Admin::Transfer(Some(D)));
    pass(&mut hosts, 12);
    let copy = copy_of(&hosts, E);
    let disk = member(&hosts, E).disk();
    // Only `D` sees how `E` goes on.
    for node in [A, B, C] {
        hosts.set_cut(E, node, true);
    }
    write(&mut hosts, A);
    pass(&mut hosts, 8);
    hosts.crash(D, Crash::PowerCut);
    put_back(&mut hosts, E, &copy);
    hosts.partition(&[]);
    hosts.start(E);
    for _ in 0..4 {
        write(&mut hosts, E);
        pass(&mut hosts, 4);
    }
    assert_eq!(member(&hosts, E).disk(), disk);
    hosts.start(D);
    until(&mut hosts, 2, |cluster| member(cluster, E).disk() != disk);
}

#[test]
fn a_crash_at_any_point_of_a_counter_update_is_no_old_copy() {
    let mut hosts = bootstrapped(3, Start::Auto);
    let disk = member(&hosts, C).disk();
    for crash in [Crash::Kill, Crash::PowerCut, Crash::TornPowerCut] {
        for calls in 0..7 {
            hosts.crash_at(C, Moment::InJob(Lane::Transfer, calls), crash);
            write(&mut hosts, A);
            until(&mut hosts, 10, |cluster| cluster.view(C).is_none());
            // What the killed process left in the cache is announced, and then the power fails.
            hosts.start(C);
            hosts.run_for(T / 10).unwrap();
            restart(&mut hosts, C, Start::Auto);
            pass(&mut hosts, 6);
            assert_eq!(
                member(&hosts, C).disk(),
                disk,
                "{crash:?} after {calls} calls"
            );
        }
    }
}

#[test]
fn a_refused_disk_can_be_recovered() {
    let mut hosts = with_one_copy_of_a_write(true);
    hosts.waive(Promise::EqualStates);
    hosts.settings_mut(C).start = Start::Restart;
    [B, C].into_iter().for_each(|node| hosts.start(node));
    stops(&mut hosts, C, "old copy");
    hosts.expect_error(B, "was recovered");
    recover_node(&mut hosts, C);
    assert_eq!(write(&mut hosts, C), 3);
    stops(&mut hosts, B, "was recovered");
    pass(&mut hosts, 8);
    assert_eq!(write(&mut hosts, C), 4);
}

#[test]
fn a_damaged_counter_refuses_the_start_but_not_a_recovery() {
    let mut hosts = bootstrapped(1, Start::Found);
    hosts.crash(A, Crash::Kill);
    hosts.disk(A).flip_bit("disk").unwrap();
    hosts.start(A);
    assert!(
        hosts
            .error(A)
            .unwrap()
            .contains("disk: the state is damaged")
    );
    recover_node(&mut hosts, A);
    assert_eq!(write(&mut hosts, A), 2);
}

#[test]
fn a_member_whose_committed_entries_were_replaced_stops_and_keeps_its_files() {
    // With few new entries only handshakes show the conflict. Without handshakes only the leader's
    // entries do.
    for (writes, drops_handshakes) in [(0, false), (8, false), (8, true)] {
        let mut hosts = started(3, Start::Auto);
        let_a_lead(&mut hosts);
        let mut hosts = leave_one_copy_of_a_write(hosts, false);
        hosts.waive(Promise::EqualStates);
        hosts.expect_error(A, "may hold the only copy");
        hosts.start(B);
        if drops_handshakes {
            // The only ones that arrive precede the start of the old copy.
            hosts.start(A);
            hosts.run_for(T / 2).unwrap();
            hosts.set_drops_hellos(A, true);
            hosts.partition(&[A]);
            pass(&mut hosts, 1);
        }
        hosts.start(C);
        pass(&mut hosts, 8);
        (0..writes).for_each(|_| _ = write(&mut hosts, B));
        let log = contents(hosts.disk(A), "log/");
        if drops_handshakes {
            hosts.admin(C, Admin::Transfer(Some(B)));
            pass(&mut hosts, 4);
            hosts.partition(&[]);
        } else {
            hosts.start(A);
        }
        stops(&mut hosts, A, "may hold the only copy");
        hosts.set_drops_hellos(A, false);
        hosts.start(A);
        stops(&mut hosts, A, "may hold the only copy");
        assert_eq!(hosts.disk(A).files("aside"), []);
        assert_eq!(contents(hosts.disk(A), "log/").len(), log.len());

        [B, C]
            .into_iter()
            .for_each(|node| hosts.crash(node, Crash::Kill));
        hosts.waive(Promise::OneLeader);
        recover_node(&mut hosts, A);
        assert_eq!(write(&mut hosts, A), 4);
    }
}

/// Starts the node that holds the lost writes, and checks that it stops before it installs a
/// snapshot over them.
#[track_caller]
fn returns_and_keeps_its_files(hosts: &mut Hosts, node: NodeId) {
    hosts.expect_error(node, "may hold the only copy");
    hosts.start(node);
    stops(hosts, node, "may hold the only copy");
    assert_eq!(hosts.disk(node).files("snapshots/"), []);
}

/// `A` has won a term with the vote of `C`, has committed a write and is down. `B` leads the same
/// term with an old copy of `C`.
fn with_two_leaders_of_one_term() -> Hosts {
    let mut hosts = bootstrapped(3, Start::Auto);
    pass(&mut hosts, 12);
    let copy = copy_of(&hosts, C);
    hosts.crash(B, Crash::PowerCut);
    hosts.admin(C, Admin::SetPaused(true));
    restart(&mut hosts, A, Start::Auto);
    assert_eq!(write(&mut hosts, A), 2);
    pass(&mut hosts, 6);
    let term = hosts.view(A).unwrap().term;
    hosts.crash(A, Crash::PowerCut);
    put_back(&mut hosts, C, &copy);
    hosts.waive(Promise::EqualStates);
    hosts.waive(Promise::OneLeader);
    [B, C].into_iter().for_each(|node| hosts.start(node));
    hosts.admin(C, Admin::SetPaused(true));
    assert_eq!(write(&mut hosts, B), 2);
    assert_eq!(hosts.view(B).unwrap().term, term);
    hosts
}

#[test]
fn writes_that_a_second_leader_of_their_term_has_replaced_are_reported() {
    for compacts in [false, true] {
        let mut hosts = with_two_leaders_of_one_term();
        (0..4).for_each(|_| _ = write(&mut hosts, B));
        if compacts {
            compact(&mut hosts, B);
        }
        returns_and_keeps_its_files(&mut hosts, A);
        assert_eq!(hosts.error(B), None);
        [B, C]
            .into_iter()
            .for_each(|node| hosts.crash(node, Crash::Kill));
        recover_node(&mut hosts, A);
        assert_eq!(write(&mut hosts, A), 3);
    }
}

#[test]
fn lost_writes_are_reported_after_the_cluster_has_compacted_past_them() {
    // The lost write is the last entry of `A`, and has the index at which the next term starts. If
    // the handshakes come late, the snapshot must wait for them.
    for delay in [0, 8] {
        let mut hosts = with_one_copy_of_a_write(false);
        hosts.waive(Promise::EqualStates);
        [B, C].into_iter().for_each(|node| hosts.start(node));
        pass(&mut hosts, 8);
        for node in [B, C] {
            compact(&mut hosts, node);
            pass(&mut hosts, 4);
            restart(&mut hosts, node, Start::Auto);
        }
        pass(&mut hosts, 8);
        hosts.expect_error(A, "may hold the only copy");
        [B, C]
            .into_iter()
            .for_each(|node| hosts.set_drops_hellos(node, true));
        hosts.start(A);
        pass(&mut hosts, delay);
        [B, C]
            .into_iter()
            .for_each(|node| hosts.set_drops_hellos(node, false));
        stops(&mut hosts, A, "may hold the only copy");
        assert_eq!(hosts.disk(A).files("snapshots/"), []);
    }
}

#[test]
fn lost_writes_are_reported_if_entries_of_an_earlier_term_have_replaced_them() {
    let mut hosts = bootstrapped(3, Start::Auto);
    pass(&mut hosts, 12);
    let copy = copy_of(&hosts, C);
    // `A` is left with entries that nobody else has.
    hosts.partition(&[A]);
    crate::members::helpers::append_entries(&mut hosts, A, 16);
    let last = member(&hosts, A).state().last_log();
    hosts.crash(A, Crash::PowerCut);
    hosts.admin(C, Admin::SetPaused(true));
    // `B` commits the write in its second term.
    pass(&mut hosts, 8);
    restart(&mut hosts, B, Start::Auto);
    assert_eq!(write(&mut hosts, B), 2);
    pass(&mut hosts, 6);
    assert!(member(&hosts, B).state().last_log().index <= last.index);
    hosts.crash(B, Crash::PowerCut);
    put_back(&mut hosts, C, &copy);
    hosts.waive(Promise::EqualStates);
    hosts.waive(Promise::OneLeader);
    hosts.heal(A);
    [A, C].into_iter().for_each(|node| hosts.start(node));
    // That term passes without a request here, so no checksum reveals the difference.
    pass(&mut hosts, 8);
    for (leader, successor) in [(A, C), (C, A)] {
        hosts.admin(leader, Admin::Transfer(Some(successor)));
        pass(&mut hosts, 4);
    }
    [A, C]
        .into_iter()
        .for_each(|node| compact(&mut hosts, node));
    returns_and_keeps_its_files(&mut hosts, B);
}

#[test]
fn a_follower_asks_for_the_handshake_that_a_snapshot_waits_for() {
    let mut hosts = bootstrapped(3, Start::Auto);
    // The latest handshake that `C` has from the leader is older than its commit index.
    hosts.set_drops_hellos(A, true);
    write(&mut hosts, C);
    hosts.partition(&[C]);
    pass(&mut hosts, 30);
    compact(&mut hosts, A);
    pass(&mut hosts, 8);
    hosts.heal(C);
    for _ in 0..4 {
        pass(&mut hosts, 1);
        assert_eq!(hosts.disk(C).files("snapshots/"), []);
    }
    hosts.set_drops_hellos(A, false);
    let has_begun = |cluster: &Hosts| !cluster.disk(C).files("snapshots/").is_empty();
    assert!(
        hosts
            .run_until(T * 3 / 4, |cluster| has_begun(cluster))
            .unwrap()
    );
}
