//! A host that starts with the wrong data directory, and the way back in the cases in which the
//! others cannot tell.

use raft_driver_sim::cluster::swarm::Swarm;

use super::*;

const LOST_WRITES: &str = "may hold the only copy";
const HEALS: &str = "healing = 'from-bootstrap'";

/// Node 0 is copied while it is the only voter, which gives directory 0, and the cluster grows to
/// three.
const GROWTH: &[&str] = &[
    "node 0 copy-directory",
    "expect responses",
    "add-member",
    "expect change at 0",
    "add-member",
    "expect change at 0",
    "expect responses",
];

/// Runs a script of the swarm with one seed after another. Its invariants are the assertions, and
/// every directory must have been started. Each item says whether a member has ignored another
/// history.
fn runs(settings: &str, steps: &[&str]) -> impl Iterator<Item = bool> {
    // Without self-healing, the cluster needs a moment to get its id.
    let steps = [
        &["wait 8s", "expect responses"],
        steps,
        &["expect responses"],
    ]
    .concat();
    let attached = steps.iter().filter(|step| step.contains("attach")).count() as u64;
    let run = move |seed: u64| {
        let script = format!("seed = {seed}\nsteps = {steps:?}\n[cluster]\n{settings}");
        let (totals, result) = Swarm::from_script(&script).unwrap().run(None);
        result.unwrap();
        assert_eq!(totals.faults["Attach"], attached, "{:?}", totals.exemptions);
        totals.markers["OtherHistoryIgnored"] > 0
    };
    (1..).map(run)
}

fn survives(settings: &str, steps: &[&str]) {
    runs(settings, steps).take(3).for_each(drop);
}

/// Whether a handshake shows the other history depends on timing, so this continues with further
/// seeds until one does.
fn ignores_other_history(settings: &str, steps: &[&str]) -> bool {
    let mut runs = runs(settings, steps).take(20);
    runs.by_ref().take(3).filter(|ignores| *ignores).count() > 0 || runs.any(|ignores| ignores)
}

#[test]
fn an_old_copy_that_has_elected_itself_stops_nobody() {
    let steps = [GROWTH, &["node 0 attach-directory 0"]].concat();
    assert!(ignores_other_history(
        "initial_members = 1\nspares = 2",
        &steps
    ));
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn nor_does_it_after_its_node_was_replaced_or_removed_in_ci() {
    let replaced = ["node 0 wipe", "expect responses"];
    let removed = ["remove-member 0", "expect change at 1"];
    for (settings, change) in [(HEALS, replaced), ("", removed)] {
        let attach = ["expect responses", "node 0 attach-directory 0"];
        let settings = format!("{settings}\ninitial_members = 1\nspares = 2");
        assert!(ignores_other_history(
            &settings,
            &[GROWTH, &change, &attach].concat()
        ));
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn no_directory_of_a_declared_rehearsal_stops_a_member_in_ci() {
    let steps = [
        "recover-copy of 2 as-rehearsal",
        "node 2 attach-directory 2",
        "expect responses",
        "node 0 attach-directory 0",
        "expect responses",
        "node 1 attach-directory 2",
    ];
    survives(HEALS, &steps);
    #[cfg(feature = "wire")]
    survives("real_transport = true", &steps);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn nor_does_one_that_has_joined_an_undeclared_rehearsal_in_ci() {
    let steps = ["recover-copy of 2 undeclared", "node 1 attach-directory 1"];
    survives(HEALS, &steps);
    #[cfg(feature = "wire")]
    survives("real_transport = true", &steps);
}

fn allow_two_histories(hosts: &mut Hosts) {
    for invariant in [Promise::OneLeader, Promise::EqualStates, Promise::Durable] {
        hosts.waive(invariant);
    }
}

/// The way back: `B` is recovered, the others are emptied, and the cluster has all `writes`.
#[track_caller]
fn continues_from_b(hosts: &mut Hosts, writes: u64) {
    [A, C].into_iter().for_each(|node| _ = hosts.wipe(node));
    recover_node(hosts, B);
    [A, C].into_iter().for_each(|node| hosts.start(node));
    until(hosts, 60, |cluster| {
        is_ready(cluster, A) && is_ready(cluster, C)
    });
    assert_eq!(write(hosts, A), writes + 1);
}

#[test]
fn the_survivor_of_an_undeclared_rehearsal_stops_the_cluster_which_loses_nothing() {
    let mut hosts = bootstrapped(3, Start::Auto);
    allow_two_histories(&mut hosts);
    let copy = copy_of(&hosts, C);
    let writes = write(&mut hosts, B);
    put_back(&mut hosts, C, &copy);
    [A, B].into_iter().for_each(|node| hosts.excuse(node));
    recover_node(&mut hosts, C);
    for node in [A, B] {
        stops(&mut hosts, node, "was recovered");
    }
    continues_from_b(&mut hosts, writes);
}

#[test]
fn a_copy_that_has_counted_past_its_original_stops_the_cluster_which_loses_nothing() {
    let mut hosts = bootstrapped(3, Start::Auto);
    allow_two_histories(&mut hosts);
    [B, C].into_iter().for_each(|node| _ = hosts.wipe(node));
    hosts.crash(A, Crash::Kill);
    recover_node(&mut hosts, A);
    write(&mut hosts, A);
    let copy = copy_of(&hosts, A);
    [B, C].into_iter().for_each(|node| hosts.start(node));
    until(&mut hosts, 60, |cluster| {
        is_ready(cluster, B) && is_ready(cluster, C)
    });
    let writes = write(&mut hosts, B);
    pass(&mut hosts, 4);

    put_back(&mut hosts, A, &copy);
    hosts.partition(&[A]);
    hosts.start(A);
    for _ in 0..20 {
        write(&mut hosts, A);
        pass(&mut hosts, 4);
    }
    // A node with an earlier term than the other side's leader would stop too.
    for _ in 0..3 {
        restart(&mut hosts, A, Start::Auto);
        write(&mut hosts, A);
    }
    [B, C].into_iter().for_each(|node| hosts.excuse(node));
    hosts.partition(&[]);
    stops(&mut hosts, B, LOST_WRITES);
    continues_from_b(&mut hosts, writes);
}

#[test]
fn a_member_without_entries_exits_beside_a_directory_of_another_cluster_and_starts_anew() {
    let mut hosts = bootstrapped(3, Start::Found);
    allow_two_histories(&mut hosts);
    pass(&mut hosts, 12);
    hosts.wipe(B);
    hosts.expect_error(A, "the cluster knows another disk");
    wipe_to_provisional(&mut hosts, A);
    stops(&mut hosts, A, "the cluster knows another disk");
    [A, B, C].into_iter().for_each(|node| _ = hosts.wipe(node));
    // An empty node that receives one of their last packets would wait for its cluster.
    pass(&mut hosts, 1);
    for node in [A, B, C] {
        restart(&mut hosts, node, Start::Found);
    }
    assert_eq!(write(&mut hosts, A), 1);
}

#[test]
fn an_old_copy_of_the_only_voter_does_not_serve_a_read_replica_before_their_handshakes() {
    let mut hosts = bootstrapped(1, Start::Found);
    allow_two_histories(&mut hosts);
    hosts.start(B);
    for _ in 0..12 {
        hosts.admin(
            A,
            Admin::ChangeMembers(MemberChange::AddLearner(B, address(B))),
        );
        pass(&mut hosts, 1);
    }
    let copy = copy_of(&hosts, A);
    write(&mut hosts, B);
    pass(&mut hosts, 8);
    let term = hosts.view(B).unwrap().term;

    put_back(&mut hosts, A, &copy);
    hosts.set_drops_hellos(B, true);
    hosts.start(A);
    let read = hosts.begin_read(B).unwrap();
    pass(&mut hosts, 8);
    assert!(hosts.view(A).unwrap().tenure.is_some());
    assert!(hosts.member(B).unwrap().read(read).is_none());
    assert_eq!(hosts.view(B).unwrap().term, term);
    hosts.set_drops_hellos(B, false);
    stops(&mut hosts, A, "old copy");
}

/// The lost writes include the removal of the node that leads without them.
#[test]
fn a_leader_whose_word_does_not_count_cannot_overwrite_committed_entries() {
    let mut hosts = bootstrapped(3, Start::Auto);
    allow_two_histories(&mut hosts);
    pass(&mut hosts, 12);
    let copy = copy_of(&hosts, C);
    hosts.crash(B, Crash::PowerCut);
    let remove = MemberChange::Remove(B);
    hosts.change_members(A, &remove, 40 * T).unwrap();
    let writes = write(&mut hosts, A);
    pass(&mut hosts, 6);
    hosts.crash(A, Crash::PowerCut);
    put_back(&mut hosts, C, &copy);
    [B, C].into_iter().for_each(|node| hosts.start(node));
    hosts.admin(C, Admin::SetPaused(true));
    (0..8).for_each(|_| _ = write(&mut hosts, B));
    compact(&mut hosts, B);

    hosts.partition(&[C]);
    hosts.start(A);
    // `B` leads for another two election timeouts without `C`.
    for _ in 0..32 {
        hosts.run_for(T / 4).unwrap();
        assert_eq!(hosts.view(A).unwrap().leader, None);
    }
    assert_eq!(other_cluster(&hosts, A), Some(B));
    [A, B, C]
        .into_iter()
        .for_each(|node| hosts.crash(node, Crash::Kill));
    recover_node(&mut hosts, A);
    assert_eq!(write(&mut hosts, A), writes + 1);
}
