//! No member counts a voter that could not help the others to commit, whoever leads.

use std::time::Duration;

use raft_core::{Config, NodeId};
use raft_driver_sim::cluster::{Crash, Setup, Write, address};
use raft_replica::member::{Admin, Condition, DriverHealth, Lane, MemberChange, ProgramState};

use super::helpers::{
    Nodes, T, VOTERS, bootstrap, leader, log_status, others, run_until, stats, write,
};

const UNRESPONSIVE: &str =
    "does not respond to heartbeats in time (check its disk and its network)";

fn verdict(cluster: &Nodes, node: NodeId) -> String {
    cluster.verdict(node).unwrap().text
}

/// A healthy cluster, with its leader and its followers.
fn healthy(voters: usize) -> (Nodes, NodeId, Vec<NodeId>) {
    let mut setup = Setup::default();
    setup.founders = voters;
    let mut cluster = bootstrap(&setup);
    let (leader, _) = leader(&mut cluster);
    cluster.run_for(2 * T).unwrap();
    let ids = (0..voters as u64).map(NodeId);
    for node in ids.clone() {
        let verdict = cluster.verdict(node).unwrap();
        assert!(
            verdict.text.starts_with("healthy") && verdict.tolerates == voters / 2,
            "{verdict:?}"
        );
    }
    (cluster, leader, ids.filter(|id| *id != leader).collect())
}

fn transfer(cluster: &mut Nodes, from: NodeId, to: NodeId) {
    cluster.admin(from, Admin::Transfer(Some(to)));
    run_until(cluster, |cluster| cluster.leader() == Some(to));
}

/// The two other nodes name the problem of a follower before and after a leader change, and all are
/// healthy once the fault has ended.
#[track_caller]
fn assert_not_counted(fault: impl Fn(&mut Nodes, NodeId), problem: &str) {
    let (mut cluster, leader, followers) = healthy(3);
    let faulty = followers[0];
    let successor = followers[1];
    fault(&mut cluster, faulty);
    write(&mut cluster, leader);
    cluster.run_for(30 * T).unwrap();
    let expected = format!("degraded, tolerates no failure: node {faulty} {problem}");
    for node in others(faulty) {
        assert_eq!(verdict(&cluster, node), expected);
    }
    transfer(&mut cluster, leader, successor);
    cluster.run_for(8 * T).unwrap();
    for node in others(faulty) {
        let verdict = verdict(&cluster, node);
        assert!(
            verdict.starts_with("degraded, tolerates no failure"),
            "{verdict}"
        );
    }
    cluster.heal(faulty);
    run_until(&mut cluster, |cluster| {
        VOTERS
            .iter()
            .all(|id| verdict(cluster, *id) == "healthy, tolerates 1 failure")
    });
}

#[test]
fn a_follower_whose_disk_hangs_in_a_quiet_cluster_does_not_count() {
    assert_not_counted(|cluster, node| cluster.stall_disk(node), UNRESPONSIVE);
}

#[test]
fn a_follower_that_cannot_replace_files_does_not_count() {
    let stall = |cluster: &mut Nodes, node| {
        cluster.stall_disk(node);
        cluster.set_stalled(node, Lane::Log, false);
    };
    let problem = "cannot replace files, and could not vote (check its disk and the permissions of its data directory)";
    assert_not_counted(stall, problem);
}

#[test]
fn a_follower_that_responds_too_late_does_not_count() {
    assert_not_counted(
        |cluster, node| cluster.set_link_delay(node, T * 5 / 4),
        UNRESPONSIVE,
    );
}

#[test]
fn a_follower_whose_disk_is_full_does_not_count() {
    let fill = |cluster: &mut Nodes, node| {
        cluster.disk(node).fill(64 << 10);
        cluster.run_for(4 * T).unwrap();
    };
    assert_not_counted(fill, "accepts no entries (a disk is full)");
}

#[test]
fn a_follower_whose_state_machine_is_stuck_does_not_count() {
    assert_not_counted(
        |cluster, node| cluster.set_stalled(node, Lane::Apply, true),
        "has not caught up",
    );
}

#[test]
fn a_follower_reports_only_the_commits_that_its_disk_has_stored() {
    let (mut cluster, leader, followers) = healthy(3);
    let stored = log_status(&cluster, followers[0]).commit;
    cluster.stall_disk(followers[0]);
    write(&mut cluster, leader);
    cluster.run_for(T).unwrap();
    let known = cluster
        .member(followers[0])
        .unwrap()
        .member()
        .state()
        .commit();
    assert!(known > stored);
    assert_eq!(log_status(&cluster, followers[0]).commit, stored);
}

#[test]
fn the_inputs_of_the_alerts_keep_showing_a_hung_follower() {
    let (mut cluster, leader, followers) = healthy(3);
    let hung = followers[0];
    cluster.stall_disk(hung);
    write(&mut cluster, leader);
    cluster.run_for(6 * T).unwrap();
    let watch = |cluster: &mut Nodes, leader| {
        for _ in 0..300 {
            let member = &log_status(cluster, leader).members[hung.0 as usize];
            assert_eq!(member.caught_up, Some(false));
            cluster.run_for(T / 10).unwrap();
        }
        let member = cluster.member(leader).unwrap().member();
        assert_eq!(member.voters_reachable(|_| true), 2);
    };
    watch(&mut cluster, leader);
    transfer(&mut cluster, leader, followers[1]);
    watch(&mut cluster, followers[1]);
}

/// Whatever the round trip between two followers is, they either elect a successor, or the verdict
/// says that they cannot.
#[test]
#[ignore = "slow: .ci/run runs it"]
fn followers_count_only_if_the_path_between_them_allows_an_election_in_ci() {
    for (percent, tolerates) in [(50, 1), (145, 1), (195, 0), (600, 0)] {
        let (mut cluster, former, followers) = healthy(3);
        let leader = followers[0];
        let other = followers[1];
        transfer(&mut cluster, former, leader);
        cluster.set_link_delay(other, T * percent / 200);
        cluster.set_link_delay(leader, Duration::ZERO);
        cluster.run_for(16 * T).unwrap();
        for node in VOTERS {
            assert_eq!(
                cluster.verdict(node).unwrap().tolerates,
                tolerates,
                "{percent}"
            );
        }
        if tolerates == 0 {
            cluster.heal(other);
            run_until(&mut cluster, |cluster| {
                verdict(cluster, leader) == "healthy, tolerates 1 failure"
            });
        }
        cluster.crash(leader, Crash::Kill);
        let result = cluster.call(other, &Write::pad(0), 300 * T).unwrap();
        assert!(result.is_ok(), "{percent}");
    }
}

/// A read replica probes nobody, so its promotion adds a path that nobody has measured.
#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_path_between_followers_does_not_count_before_it_is_measured_in_ci() {
    for changes_leader in [false, true] {
        let mut setup = Setup::default();
        setup.founders = 2;
        setup.spares = 1;
        let mut cluster = bootstrap(&setup);
        let (first, _) = leader(&mut cluster);
        let new = VOTERS[2];
        cluster.start(new);
        for _ in 0..8 {
            cluster.admin(
                first,
                Admin::ChangeMembers(MemberChange::AddLearner(new, address(new))),
            );
            cluster.run_for(T).unwrap();
        }
        let leader = NodeId(first.0 ^ u64::from(changes_leader));
        cluster.set_link_delay(new, T * 5 / 4);
        cluster.set_link_delay(leader, Duration::ZERO);
        transfer(&mut cluster, first, leader);
        for _ in 0..320 {
            cluster.admin(leader, Admin::ChangeMembers(MemberChange::Promote(new)));
            cluster.run_for(T / 20).unwrap();
            assert_eq!(log_status(&cluster, leader).spare_voters, Some(0));
        }
        cluster.heal(new);
        run_until(&mut cluster, |cluster| {
            verdict(cluster, leader) == "healthy, tolerates 1 failure"
        });
    }
}

/// It responds just in time to keep the leader in office, but could not elect it again.
#[test]
fn a_follower_whose_path_to_the_leader_is_too_slow_for_an_election_never_counts() {
    let (mut cluster, leader, followers) = healthy(3);
    cluster.set_link_delay(followers[0], T * 185 / 200);
    cluster.set_link_delay(followers[1], Duration::ZERO);
    cluster.run_for(16 * T).unwrap();
    for _ in 0..100 {
        cluster.run_for(T / 100).unwrap();
        assert_eq!(log_status(&cluster, leader).spare_voters, Some(0));
    }
}

/// The follower hears as many voters as the leader does, but not the same ones.
#[test]
fn a_broken_link_is_not_hidden_by_a_hung_voter() {
    let (mut cluster, leader, followers) = healthy(5);
    cluster.stall_disk(followers[0]);
    cluster.set_cut(followers[1], followers[2], true);
    write(&mut cluster, leader);
    cluster.run_for(30 * T).unwrap();
    let expected = format!(
        "degraded, tolerates no failure: node {} {UNRESPONSIVE}; node {} does not hear all other voters",
        followers[0], followers[2]
    );
    for node in [leader, followers[3]] {
        assert_eq!(verdict(&cluster, node), expected);
    }
}

#[test]
fn a_node_that_misses_a_leader_change_promises_nothing() {
    let (mut cluster, leader, followers) = healthy(5);
    cluster.stall_disk(followers[0]);
    transfer(&mut cluster, leader, followers[1]);
    cluster.run_for(4 * T).unwrap();
    let unknown = verdict(&cluster, followers[0]);
    assert!(
        unknown.starts_with("unknown: this node is out of touch"),
        "{unknown}"
    );
    assert_eq!(cluster.verdict(leader).unwrap().tolerates, 1);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_node_that_hangs_while_it_installs_a_snapshot_promises_nothing_in_ci() {
    let (mut cluster, leader, followers) = healthy(5);
    cluster.crash(followers[0], Crash::Kill);
    write(&mut cluster, leader);
    cluster.run_for(30 * T).unwrap();
    cluster.admin(leader, Admin::Compact);
    cluster.run_for(4 * T).unwrap();
    cluster.start(followers[0]);
    run_until(&mut cluster, |cluster| {
        cluster.counts(followers[0]).snapshots > 0
    });
    cluster.set_stalled(followers[0], Lane::Log, true);
    cluster.run_for(8 * T).unwrap();
    assert_eq!(cluster.view(followers[0]).unwrap().leader, Some(leader));
    assert_eq!(log_status(&cluster, followers[0]).spare_voters, None);
    let unknown = verdict(&cluster, followers[0]);
    assert!(
        unknown.starts_with("unknown: this node is out of touch"),
        "{unknown}"
    );
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_follower_also_discounts_the_voters_that_no_heartbeat_can_name_in_ci() {
    let (mut cluster, leader, followers) = healthy(11);
    for node in &followers[..5] {
        cluster.set_stalled(*node, Lane::Apply, true);
    }
    write(&mut cluster, leader);
    cluster.run_for(8 * T).unwrap();
    let verdict = verdict(&cluster, followers[5]);
    assert!(
        verdict.starts_with("degraded, tolerates no failure"),
        "{verdict}"
    );
}

#[test]
fn a_new_leader_does_not_count_its_dead_predecessor_as_reachable() {
    let (mut cluster, former, _) = healthy(3);
    cluster.crash(former, Crash::Kill);
    let (leader, _) = leader(&mut cluster);
    let member = cluster.member(leader).unwrap().member();
    assert_eq!(member.voters_reachable(|_| true), 2);
}

#[test]
fn no_removal_makes_the_majority_depend_on_an_impaired_voter() {
    let (mut cluster, former, followers) = healthy(3);
    let stuck = followers[0];
    let leader = followers[1];
    cluster.set_stalled(stuck, Lane::Apply, true);
    write(&mut cluster, former);
    cluster.run_for(8 * T).unwrap();
    transfer(&mut cluster, former, leader);
    for (node, remaining) in [(former, 3), (stuck, 2)] {
        for _ in 0..40 {
            cluster.admin(leader, Admin::ChangeMembers(MemberChange::Remove(node)));
            cluster.run_for(T / 10).unwrap();
        }
        assert_eq!(log_status(&cluster, leader).members.len(), remaining);
    }
}

fn report(
    cluster: &mut Nodes,
    node: NodeId,
    condition: Option<Condition>,
    program: Option<ProgramState>,
) {
    let conditions = condition.into_iter().collect();
    cluster.admin(
        node,
        Admin::SetHealth(DriverHealth {
            conditions,
            program,
        }),
    );
}

/// All members give this verdict a moment later.
#[track_caller]
fn assert_verdicts(cluster: &mut Nodes, expected: &str) {
    cluster.run_for(2 * T).unwrap();
    for node in VOTERS {
        assert_eq!(verdict(cluster, node), expected, "on node {node}");
    }
}

const HEALTHY: &str = "healthy, tolerates 1 failure";

fn degraded(node: NodeId, condition: Condition) -> String {
    format!("degraded, tolerates 1 failure: node {node} {condition}")
}

#[test]
fn every_member_reports_a_condition_and_stays_ready() {
    let (mut cluster, former, followers) = healthy(3);
    let expected = degraded(followers[1], Condition::MemoryShort);
    report(
        &mut cluster,
        followers[1],
        Some(Condition::MemoryShort),
        None,
    );
    assert_verdicts(&mut cluster, &expected);
    cluster.admin(former, Admin::Transfer(None));
    assert_verdicts(&mut cluster, &expected);
    assert_eq!(cluster.leader(), Some(followers[0]));
    assert!(
        VOTERS
            .iter()
            .all(|id| log_status(&cluster, *id).is_ready(*id))
    );
    report(&mut cluster, followers[1], None, None);
    assert_verdicts(&mut cluster, HEALTHY);
}

#[test]
fn a_node_that_is_stopping_is_no_spare() {
    let (mut cluster, node, followers) = healthy(3);
    let expected = format!("degraded, tolerates no failure: node {node} is stopping");
    report(&mut cluster, node, Some(Condition::Stopping), None);
    assert_verdicts(&mut cluster, &expected);
    assert!(!log_status(&cluster, node).is_ready(node));
    transfer(&mut cluster, node, followers[0]);
    assert_verdicts(&mut cluster, &expected);
}

#[test]
fn a_witness_that_leads_names_the_paused_voter_that_could_run_the_program() {
    let (mut cluster, first, followers) = healthy(3);
    let paused = followers[0];
    let witness = followers[1];
    let mut options = Setup::default().options;
    options.witness = true;
    cluster.crash(witness, Crash::Kill);
    cluster.settings_mut(witness).config = Config::new(witness, options).unwrap();
    cluster.start(witness);
    // The witness has an entry that the paused voter lacks, so only the witness can be elected.
    cluster.crash(paused, Crash::Kill);
    write(&mut cluster, first);
    cluster.crash(first, Crash::Kill);
    cluster.start(paused);
    cluster.admin(paused, Admin::SetPaused(true));
    report(&mut cluster, paused, None, Some(ProgramState::Idle));
    run_until(&mut cluster, |cluster| cluster.leader() == Some(witness));
    cluster.run_for(8 * T).unwrap();
    let expected = format!(
        "degraded, tolerates no failure: node {first} does not respond; the program runs nowhere while node {witness}, a witness, leads; \
         node {paused} is paused (use Handle::unpause there)"
    );
    for node in [paused, witness] {
        assert_eq!(verdict(&cluster, node), expected);
    }
    cluster.admin(paused, Admin::SetPaused(false));
    run_until(&mut cluster, |cluster| cluster.leader() == Some(paused));
    report(&mut cluster, paused, None, Some(ProgramState::Working));
    cluster.run_for(8 * T).unwrap();
    let expected = format!("degraded, tolerates no failure: node {first} does not respond");
    assert_eq!(verdict(&cluster, witness), expected);
}

#[test]
fn a_paused_leader_whose_program_does_not_start_is_named_as_paused() {
    let (mut cluster, leader, _) = healthy(3);
    for node in VOTERS {
        report(&mut cluster, node, None, Some(ProgramState::Idle));
    }
    cluster.admin(leader, Admin::SetPaused(true));
    cluster.run_for(8 * T).unwrap();
    let down = degraded(leader, Condition::ProgramDown);
    let expected = format!("{down}; node {leader} is paused (use Handle::unpause there)");
    assert_verdicts(&mut cluster, &expected);
}

#[test]
fn a_cluster_with_a_program_is_healthy_only_while_that_works_or_starts() {
    use ProgramState::{Idle, Starting, Working};
    let (mut cluster, former, followers) = healthy(3);
    let next = followers[0];
    let plain = followers[1];
    report(&mut cluster, former, None, Some(Working));
    report(&mut cluster, next, None, Some(Idle));
    assert_verdicts(&mut cluster, &degraded(plain, Condition::NoProgram));
    cluster.admin(plain, Admin::SetPaused(true));
    report(&mut cluster, former, None, Some(Idle));
    transfer(&mut cluster, former, next);
    assert_verdicts(&mut cluster, HEALTHY);

    let down = degraded(next, Condition::ProgramDown);
    cluster.run_for(8 * T).unwrap();
    assert_verdicts(&mut cluster, &down);
    report(&mut cluster, next, None, Some(Starting));
    cluster.run_for(16 * T).unwrap();
    assert_verdicts(&mut cluster, HEALTHY);
    for is_fit in [false, true] {
        cluster.admin(next, Admin::SetFit(is_fit));
        assert_verdicts(&mut cluster, &down);
    }
    report(&mut cluster, next, None, Some(Working));
    assert_verdicts(&mut cluster, HEALTHY);
}

#[test]
fn a_leader_without_the_program_steps_down_to_a_voter_that_has_it() {
    for position in 0..2 {
        let (mut cluster, former, followers) = healthy(3);
        let host = followers[position];
        report(
            &mut cluster,
            host,
            Some(Condition::StoreFull),
            Some(ProgramState::Idle),
        );
        cluster.run_for(4 * T).unwrap();
        cluster.admin(former, Admin::Transfer(None));
        cluster.run_for(2 * T).unwrap();
        assert_eq!(cluster.leader(), Some(host));
    }
}

#[test]
fn a_start_is_ordinary_unless_the_program_has_just_failed_on_any_host() {
    use ProgramState::{Idle, Starting, Working};
    let (mut cluster, former, followers) = healthy(3);
    let next = followers[0];
    for node in VOTERS {
        report(&mut cluster, node, None, Some(Idle));
    }
    cluster.admin(former, Admin::SetFit(false));
    cluster.run_for(2 * T).unwrap();
    transfer(&mut cluster, former, next);
    report(&mut cluster, next, None, Some(Starting));
    cluster.admin(former, Admin::SetFit(true));
    cluster.run_for(16 * T).unwrap();
    assert_verdicts(&mut cluster, &degraded(next, Condition::ProgramDown));

    report(&mut cluster, next, None, Some(Working));
    cluster.run_for(16 * T).unwrap();
    report(&mut cluster, next, None, Some(Idle));
    transfer(&mut cluster, next, former);
    report(&mut cluster, former, None, Some(Starting));
    assert_verdicts(&mut cluster, HEALTHY);

    report(&mut cluster, former, Some(Condition::Restoring), Some(Idle));
    cluster.run_for(16 * T).unwrap();
    assert_verdicts(&mut cluster, &degraded(former, Condition::Restoring));
}

#[test]
fn a_follower_reports_commands_that_stay_unanswered() {
    let (mut cluster, former, followers) = healthy(3);
    let node = followers[0];
    let reports = |cluster: &Nodes| {
        stats(cluster, node)
            .conditions
            .contains(&Condition::CommandsUnanswered)
    };
    for _ in 0..4 {
        write(&mut cluster, node);
        cluster.run_for(5 * T).unwrap();
        assert!(!reports(&cluster));
    }
    cluster.limit_packets(node, 1_000);
    cluster.propose(node, &Write::pad(2_000)).unwrap();
    run_until(&mut cluster, |cluster| reports(cluster));
    transfer(&mut cluster, former, followers[1]);
    cluster.run_for(16 * T).unwrap();
    assert!(reports(&cluster));
    cluster.heal(node);
    run_until(&mut cluster, |cluster| !reports(cluster));
}

#[test]
fn a_leader_steps_down_to_a_voter_that_does_not_share_its_condition() {
    for position in 0..2 {
        let (mut cluster, former, followers) = healthy(3);
        for node in [former, followers[1 - position]] {
            report(&mut cluster, node, Some(Condition::SnapshotFailed), None);
        }
        cluster.run_for(4 * T).unwrap();
        cluster.admin(former, Admin::Transfer(None));
        cluster.run_for(2 * T).unwrap();
        assert_eq!(cluster.leader(), Some(followers[position]));
    }
}
