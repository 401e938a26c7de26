//! Clones, replaced hosts, former sites and short peer lists. Each run is a script of the swarm,
//! whose invariants are the assertions.

use raft_driver_sim::cluster::swarm::Swarm;

const NAMED: &str = "real_transport = true\nhas_names = true";
const OVER_TCP: &str = "real_transport = true\ncarriers = \"tcp\"";
const BY_ADDRESS: &str = "real_transport = true";
/// The first stray machine of three nodes, and node 2.
const STRAY_AND_NODE_2: &str = "split machines 36";

/// Runs the steps on a healthy cluster, and asserts that they include this fault.
#[track_caller]
fn holds(settings: &str, steps: &[&str], fault: &str) {
    for seed in 1..=3 {
        let steps = [&["expect responses"], steps].concat();
        let cluster = format!("[cluster]\nhealing = 'from-bootstrap'\n{settings}");
        let script = format!("seed = {seed}\nsteps = {steps:?}\n{cluster}");
        let (totals, result) = Swarm::from_script(&script).unwrap().run(None);
        result.unwrap();
        assert!(totals.faults.contains_key(fault), "{:?}", totals.faults);
    }
}

#[test]
fn a_clone_gets_no_vote_in_a_partition() {
    let steps = [
        "load none",
        "wait 8s",
        "host of 1 clone",
        STRAY_AND_NODE_2,
        "wait 20s",
    ];
    for settings in [NAMED, BY_ADDRESS, OVER_TCP] {
        holds(settings, &steps, "Clone");
    }
}

#[test]
fn a_copy_from_before_an_orderly_stop_does_not_take_the_place_of_its_original() {
    for copy in ["clone", "copy-settings"] {
        let steps = [
            "load none",
            "wait 8s",
            &format!("host of 1 {copy}"),
            "node 1 shut-down work-ended",
            "wait 2s",
            "node 0 kill",
            "wait 20s",
            "node 0 repair",
            "wait 20s",
        ];
        holds(NAMED, &steps, "ShutDown");
    }
}

#[test]
fn a_replaced_host_does_not_evict_its_successor() {
    let steps = [
        "host of 1 replace known-to 7",
        "expect responses",
        "power-on-strays",
        "node 1 shut-down work-ended",
        "wait 60s",
        "expect responses",
    ];
    for settings in [NAMED, BY_ADDRESS] {
        holds(settings, &steps, "Replace");
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_pod_that_restarts_in_order_does_not_wait_for_dns_even_beside_strays_in_ci() {
    let steps = ["expect moved-pod 0", "expect moved-pod 1", "node 2 compact"];
    holds(NAMED, &steps, "Compact");
    let strays = [
        "host of 1 clone",
        "host of 1 clone",
        "host of 1 copy-settings",
        steps[1],
    ];
    holds(NAMED, &strays, "CopySettings");
    holds(&format!("{NAMED}\nbehind_nat = 1"), &steps, "Compact");
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn an_extra_node_that_has_left_returns_at_a_new_address_in_ci() {
    let steps = [
        "shorten-lists on 127",
        "scale-up 3",
        "wait 20s",
        "scale-down 3 by kill",
        "wait 20s",
        "scale-up 3 at-new-address",
        "expect responses",
    ];
    let settings = format!("{BY_ADDRESS}\nscales = true\nspares = 4");
    holds(&settings, &steps, "ScaleUpElsewhere");
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_former_site_stops_when_it_reaches_the_survivor_in_ci() {
    for (site, fault) in [
        ("unreachable-site", "Unreachable"),
        ("returning-site", "Returning"),
    ] {
        let recover = format!("recover crash-after-calls 100 beside {site}");
        for settings in [BY_ADDRESS, OVER_TCP] {
            holds(settings, &[&recover, "expect responses"], fault);
        }
    }
}

#[test]
fn an_old_copy_that_meets_its_witness_late_is_not_heard() {
    let steps = [
        "node 2 copy-directory",
        "load light 1",
        "wait 12s",
        "node 2 restore-copy and-connect-late",
    ];
    for settings in ["", BY_ADDRESS] {
        holds(settings, &steps, "LateOldCopy");
    }
}

#[test]
fn copied_files_wait_for_their_witness_or_for_the_operator() {
    let old = [
        "node 2 copy-directory",
        "load light 1",
        "wait 12s",
        "node 2 restore-files",
    ];
    holds("", &old, "OldFiles");
    let moved = ["node 2 move-files confirm-after 2s", "expect responses"];
    holds(BY_ADDRESS, &moved, "MoveFiles");
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn listed_voters_heal_one_after_the_other_in_ci() {
    let steps = [
        "shorten-lists on 31",
        "node 0 wipe",
        "node 1 wipe",
        "wait 40s",
        "expect responses",
    ];
    holds("initial_members = 5", &steps, "Wipe");
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn rebuilt_hosts_wait_for_a_survivor_that_one_has_heard_and_report_a_second_cluster_in_ci() {
    for rebuild in ["rebuild-listed-hosts one-first", "rebuild-listed-hosts"] {
        for settings in ["initial_members = 5", BY_ADDRESS] {
            holds(settings, &["shorten-lists on 31", rebuild], "Rebuild");
        }
    }
}

#[test]
fn a_rehearsal_is_reported_and_neither_stops_a_member_nor_takes_a_wiped_one() {
    let steps = [
        "rehearse-recovery on-copy-of 2",
        "wait 10s",
        "node 1 wipe",
        "wait 10s",
        "expect responses",
    ];
    for settings in [NAMED, BY_ADDRESS] {
        holds(settings, &steps, "Rehearse");
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_recovery_of_a_removed_node_stops_no_member_in_ci() {
    let steps = [
        "remove-member 3",
        "expect change at 0",
        "wait 2s",
        "recover-removed 3",
        "expect responses",
    ];
    let settings = format!("{BY_ADDRESS}\ninitial_members = 4");
    holds(&settings, &steps, "RecoverRemoved");
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn proxies_that_restart_cost_no_lease_in_ci() {
    let step = "expect stable-leader load busy periods 0 slow-link-percent 115 idle 0ms";
    holds(OVER_TCP, &[step; 3], "RestartProxy");
}
