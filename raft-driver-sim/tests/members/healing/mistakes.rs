//! Recoveries that the operator did not mean, and a backup that is restored into a running cluster.

use raft_replica::member::open_with_backup;

use super::*;

/// Removes `D` from a cluster of four, and recovers its disk. It is on all peer lists.
fn beside_recovered_removed_node() -> Hosts {
    let mut hosts = bootstrapped(4, Start::Auto);
    hosts.waive(Promise::OneLeader);
    hosts.waive(Promise::EqualStates);
    hosts.waive(Promise::Durable);
    let remove = MemberChange::Remove(D);
    hosts.change_members(A, &remove, 40 * T).unwrap();
    pass(&mut hosts, 2);
    hosts.crash(D, Crash::Kill);
    let disk = hosts.disk(D).clone();
    let random = Random::new(1, Stream::Script);
    assert!(recover(Arc::new(disk), Box::new(random), Duration::ZERO, |_| true).unwrap());
    hosts.start(D);
    pass(&mut hosts, 12);
    hosts
}

#[test]
fn a_removed_node_that_is_recovered_stops_nobody_and_takes_no_wiped_member() {
    let mut hosts = beside_recovered_removed_node();
    assert_eq!(other_cluster(&hosts, A), Some(D));
    assert!(other_cluster(&hosts, D).is_some());
    wipe(&mut hosts, C, Start::Auto);
    until(&mut hosts, 30, |cluster| is_ready(cluster, C));
    assert_eq!(member(&hosts, C).identity(), member(&hosts, A).identity());
    write(&mut hosts, C);
}

#[test]
fn adding_a_node_that_still_has_its_recovered_directory_stops_nobody() {
    let mut hosts = beside_recovered_removed_node();
    for _ in 0..20 {
        hosts.admin(A, Admin::ChangeMembers(MemberChange::Add(D, address(D))));
        pass(&mut hosts, 1);
    }
    assert_eq!(votes(&hosts, A, D), Some(false));
    write(&mut hosts, B);
}

/// An empty node that hears only the recovered one cannot tell this from a real recovery.
#[test]
fn a_wiped_member_that_it_has_taken_stops_nobody_either() {
    let mut hosts = beside_recovered_removed_node();
    hosts.partition(&[C, D]);
    wipe(&mut hosts, C, Start::Auto);
    until(&mut hosts, 30, |cluster| is_ready(cluster, C));
    assert_eq!(member(&hosts, C).identity(), member(&hosts, D).identity());
    hosts.partition(&[]);
    pass(&mut hosts, 12);
    write(&mut hosts, A);
    write(&mut hosts, B);

    hosts.crash(D, Crash::Kill);
    wipe(&mut hosts, C, Start::Auto);
    until(&mut hosts, 30, |cluster| is_ready(cluster, C));
    assert_eq!(member(&hosts, C).identity(), member(&hosts, A).identity());
}

#[test]
fn empty_nodes_join_an_unlisted_survivor_only_when_all_of_them_are_empty() {
    let mut hosts = bootstrapped(3, Start::Auto);
    hosts.waive(Promise::Durable);
    hosts.settings_mut(D).learners.insert(D);
    restart(&mut hosts, D, Start::Auto);
    for _ in 0..20 {
        hosts.admin(
            A,
            Admin::ChangeMembers(MemberChange::AddLearner(D, address(D))),
        );
        pass(&mut hosts, 1);
    }
    [A, B, C].into_iter().for_each(|node| _ = hosts.wipe(node));
    hosts.crash(D, Crash::Kill);
    let disk = hosts.disk(D).clone();
    let random = Random::new(1, Stream::Script);
    assert!(recover(Arc::new(disk), Box::new(random), Duration::ZERO, |_| true).unwrap());
    hosts.settings_mut(D).learners.clear();
    [D, A, B].into_iter().for_each(|node| hosts.start(node));
    pass(&mut hosts, 20);
    assert!(waits_for(&hosts, A).contains("may be a rehearsal"));
    hosts.start(C);
    until(&mut hosts, 60, |cluster| {
        [A, B, C].iter().all(|node| is_ready(cluster, *node))
    });
}

#[test]
fn a_node_that_was_started_with_a_backup_does_not_heal() {
    let mut hosts = bootstrapped(3, Start::Auto);
    let mut backup = Vec::new();
    hosts.member_mut(A).unwrap().image().unwrap()(&mut backup).unwrap();
    hosts.wipe(C);
    let parts = open_with_backup(
        hosts.settings_mut(C).clone(),
        Arc::new(hosts.disk(C).clone()),
        Ledger::default(),
        Some((&mut &backup[..], Duration::ZERO)),
        Box::new(Random::new(1, Stream::Script)),
        Duration::ZERO,
    );
    parts.unwrap().files.accept().unwrap();
    hosts.expect_error(C, "restored from a backup");
    hosts.start(C);
    stops(&mut hosts, C, "this cluster is already running");
    pass(&mut hosts, 20);
    assert_eq!(votes(&hosts, A, C), Some(true));
}
