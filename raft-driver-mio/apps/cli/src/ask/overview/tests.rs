use raft_core::state::RoleKind;
use raft_core::{LogIndex, Term};
use raft_driver_mio::Status;
use raft_driver_mio::status::{Cause, Condition, LogStatus};
use serde_json::{from_value, json};

use super::*;
use crate::wording::for_operator;

/// A healthy cluster that node 1 leads, as node `local` sees it. The ids after the voters are read
/// replicas.
fn cluster(local: u64, voters: u64, learners: u64) -> Survey {
    let report = |id: u64| {
        let mut status = Status::default();
        if id == 1 {
            status.role = RoleKind::Leader;
        }
        status.node_id = NodeId(id);
        status.leader = Some(NodeId(1));
        status.term = Term(2);
        status.version = "0.1.2".to_owned();
        status.voters_reachable = voters as usize;
        status.log = from_value(json!({ "commit": 9 })).unwrap();
        status
    };
    let mut survey = Survey {
        status: report(local),
        goal: Some(LogIndex(9)),
    };
    for id in 1..=voters + learners {
        let address = format!("host{id}:7400");
        let member =
            json!({ "id": id, "votes": id <= voters, "learner": id > voters, "address": address });
        log(&mut survey).members.push(from_value(member).unwrap());
        if id != local {
            let peer = json!({ "id": id, "name": address, "last_received_seconds": 200.5 });
            survey.status.peers.push(from_value(peer).unwrap());
            *slot(&mut survey, id) = Some(report(id));
        }
    }
    survey
}

fn log(survey: &mut Survey) -> &mut LogStatus {
    survey.status.log.as_mut().unwrap()
}

fn slot(survey: &mut Survey, id: u64) -> &mut Option<Status> {
    let peer = survey.status.peers.iter_mut().find(|peer| peer.id.0 == id);
    &mut peer.unwrap().reported
}

fn report(survey: &mut Survey, id: u64) -> &mut Status {
    if survey.status.node_id.0 == id {
        &mut survey.status
    } else {
        slot(survey, id).as_mut().unwrap()
    }
}

fn silence(survey: &mut Survey, ids: &[u64]) {
    ids.iter().for_each(|id| *slot(survey, *id) = None);
}

/// Checks that the leader and a follower both come to this verdict.
#[track_caller]
fn assert_verdict(voters: u64, change: impl Fn(&mut Survey), expected: &str) {
    for local in [1, 2] {
        let mut survey = cluster(local, voters, 1);
        change(&mut survey);
        assert_eq!(
            for_operator(survey.findings().verdict().text),
            expected,
            "on node {local}"
        );
    }
}

#[test]
fn the_table_shows_each_kind_of_member() {
    let mut survey = cluster(2, 3, 2);
    silence(&mut survey, &[3]);
    log(&mut survey).members[4].learner = false;
    report(&mut survey, 5).log.as_mut().unwrap().commit = LogIndex(2);
    report(&mut survey, 1).version = "0.1.0".to_owned();
    survey.status.paused = true;
    log(&mut survey).members[4].extra = true;
    log(&mut survey).refused_joins = vec!["node 6 cannot join: a reason".to_owned()];
    let expected = "\
ID  ADDRESS     ROLE     VERSION  LAG  LAST CONTACT  NOTES
1   host1:7400  leader   0.1.0    0    now
2   host2:7400  voter    0.1.2    0    this node     paused
3   host3:7400  voter    -        -    3 min ago     does not respond
4   host4:7400  learner  0.1.2    0    now
5   host5:7400  joining  0.1.2    7    now           has not caught up, extra

node 6 cannot join: a reason
degraded, tolerates no failure: node 3 does not respond; node 5 has not caught up
";
    assert_eq!(of(&survey), expected);
}

#[test]
fn only_voters_add_to_the_tolerance() {
    for (voters, tolerates) in [
        (1, "no failure"),
        (2, "no failure"),
        (3, "1 failure"),
        (4, "1 failure"),
        (5, "2 failures"),
    ] {
        assert_verdict(voters, |_| {}, &format!("healthy, tolerates {tolerates}"));
    }
    let expected = "degraded, tolerates 1 failure: node 4 does not respond";
    assert_verdict(3, |survey| silence(survey, &[4]), expected);
}

#[test]
fn a_missing_voter_or_a_second_cluster_is_not_healthy() {
    let expected =
        "degraded, tolerates no failure: node 7 is missing (start it, or use raft remove)";
    assert_verdict(2, |survey| log(survey).missing = vec![NodeId(7)], expected);
    let expected = "degraded, tolerates no failure: node 3 has not regained its vote";
    assert_verdict(2, |survey| log(survey).missing = vec![NodeId(3)], expected);
    let expected = "degraded, tolerates 1 failure: a node with the id 7 belongs to a second cluster (stop one of the two clusters, and keep its files)";
    assert_verdict(
        3,
        |survey| log(survey).other_cluster = Some(NodeId(7)),
        expected,
    );
}

#[test]
fn a_node_that_cannot_export_its_database_is_not_healthy() {
    let expected = "degraded, tolerates 1 failure: node 3 cannot export its database (its own status says why)";
    let conditions = || [Condition::CannotExport].into();
    assert_verdict(
        3,
        |survey| log(survey).members[2].conditions = conditions(),
        expected,
    );
}

#[test]
fn a_differing_state_degrades_the_cluster() {
    let expected = "degraded, tolerates 1 failure: the state of node 2 differs (see raft compare)";
    assert_verdict(
        3,
        |survey| log(survey).differing = vec![NodeId(2)],
        expected,
    );
}

#[test]
fn links_that_are_too_slow_for_the_lease_are_not_healthy() {
    let expected = "degraded, tolerates 1 failure: the links are too slow for the leader's lease (stop all nodes, and start them with --election-timeout 1.1s)";
    assert_verdict(
        3,
        |survey| survey.status.needed_election_timeout_seconds = Some(1.1),
        expected,
    );
}

#[test]
fn a_voter_with_any_problem_does_not_count() {
    let changes: [(fn(&mut Survey), _); 7] = [
        (|survey| silence(survey, &[3]), "does not respond"),
        (
            |survey| report(survey, 3).leader = None,
            "does not follow the leader",
        ),
        (
            |survey| report(survey, 3).term = Term(1),
            "does not follow the leader",
        ),
        (
            |survey| report(survey, 3).log = Some(LogStatus::default()),
            "has not caught up",
        ),
        (
            |survey| log(survey).members[2].caught_up = Some(false),
            "has not caught up",
        ),
        (
            |survey| log(survey).members[2].trouble = Some(Cause::DiskFull),
            "accepts no entries (a disk is full)",
        ),
        (
            |survey| log(survey).lost.push(NodeId(3)),
            "accepts no entries (a member has lost entries)",
        ),
    ];
    for (change, words) in changes {
        let expected = format!("degraded, tolerates 1 failure: node 3 {words}");
        assert_verdict(5, change, &expected);
    }
}

#[test]
fn the_lag_of_a_busy_cluster_is_no_problem() {
    let commits_more =
        |survey: &mut Survey| report(survey, 1).log.as_mut().unwrap().commit.0 += 5_000;
    assert_verdict(3, commits_more, "healthy, tolerates 1 failure");
}

#[test]
fn the_leader_must_have_a_successor() {
    let pause = |survey: &mut Survey| report(survey, 2).paused = true;
    assert_verdict(3, pause, "healthy, tolerates 1 failure");
    let both = |survey: &mut Survey| {
        pause(survey);
        report(survey, 3).witness = true;
    };
    let expected =
        "degraded, tolerates no failure: too few of the other voters may become the leader";
    assert_verdict(3, both, expected);
}

#[test]
fn followers_that_do_not_hear_each_other_cannot_replace_the_leader() {
    let expected = "degraded, tolerates no failure: node 3 does not hear all other voters";
    assert_verdict(3, |survey| report(survey, 3).voters_reachable = 2, expected);
    let expected = "degraded, tolerates no failure: node 2 does not hear all other voters; node 3 does not hear all other voters";
    let both = |survey: &mut Survey| (2..=3).for_each(|id| report(survey, id).voters_reachable = 2);
    assert_verdict(3, both, expected);
    // A voter that is down, and one that a read replica does not hear, are other matters.
    let down = |survey: &mut Survey| (both(survey), silence(survey, &[3])).1;
    assert_verdict(
        3,
        down,
        "degraded, tolerates no failure: node 3 does not respond",
    );
    assert_verdict(
        3,
        |survey| report(survey, 4).voters_reachable = 1,
        "healthy, tolerates 1 failure",
    );
}

#[test]
fn a_cluster_without_a_leader_or_a_majority_is_unavailable() {
    let depose = |survey: &mut Survey| {
        report(survey, 1).role = RoleKind::Follower;
        (1..=6).for_each(|id| report(survey, id).leader = None);
    };
    assert_verdict(5, depose, "unavailable, no leader: 5 of 5 voters respond");
    let expected = "unavailable, no majority: this node reaches 2 of 5 voters, and needs 3";
    let split = |survey: &mut Survey| {
        report(survey, 1).voters_reachable = 2;
        silence(survey, &[3, 4, 5]);
    };
    // The leader has not stepped down yet, and the read replica does not help.
    assert_verdict(5, split, expected);
    assert_verdict(5, |survey| (depose(survey), split(survey)).1, expected);
}

#[test]
fn empty_disks_and_the_nodes_of_another_cluster_are_no_voters() {
    let expected = "degraded, tolerates no failure: node 3 has no usable data of this cluster";
    assert_verdict(3, |survey| log(survey).excluded = vec![NodeId(3)], expected);

    // Node 1 leads the other cluster.
    let mut survey = cluster(3, 3, 0);
    survey.status.leader = None;
    log(&mut survey).excluded = vec![NodeId(1), NodeId(2)];
    let text = of(&survey);
    let expected = "unavailable, no majority: this node reaches 1 of 3 voters, and needs 2: node 1 has no usable data";
    assert!(
        text.contains(expected) && !text.contains("leader"),
        "{text}"
    );
    assert!(!text.contains("recover"), "{text}");
    log(&mut survey).cannot_commit = Some(Cause::MajorityLost);
    assert!(of(&survey).contains("recover"));
}

#[test]
fn a_follower_does_not_judge_what_it_cannot_see() {
    let mut survey = cluster(4, 3, 1);
    silence(&mut survey, &[1]);
    let expected = "unknown: the leader, node 1, does not respond";
    assert_eq!(survey.findings().verdict().text, expected);
    let mut survey = cluster(4, 3, 1);
    silence(&mut survey, &[2, 3]);
    assert!(
        survey
            .findings()
            .verdict()
            .text
            .starts_with("unknown: the leader reaches a majority, but")
    );
    log(&mut survey).removed = true;
    assert!(
        survey
            .findings()
            .verdict()
            .text
            .starts_with("unknown: this node was removed")
    );
    *log(&mut survey) = LogStatus::default();
    assert!(
        survey
            .findings()
            .verdict()
            .text
            .starts_with("unknown: this node has not joined")
    );
}

#[test]
fn a_cluster_that_cannot_commit_is_unavailable_for_writes() {
    for (local, full, cause, expected) in [
        (
            1,
            &[][..],
            Cause::Stalled,
            "unavailable for writes: entries",
        ),
        (
            2,
            &[],
            Cause::Stalled,
            "unavailable for writes through this",
        ),
        (1, &[0], Cause::DiskFull, "unavailable for writes: a disk"),
        (2, &[1], Cause::DiskFull, "degraded, tolerates no failure"),
        (
            2,
            &[1, 2],
            Cause::DiskFull,
            "unavailable for writes: node 2",
        ),
    ] {
        let mut survey = cluster(local, 3, 0);
        log(&mut survey).cannot_commit = Some(cause);
        for index in full {
            log(&mut survey).members[*index].trouble = Some(cause);
        }
        let verdict = survey.findings().verdict().text;
        assert!(verdict.starts_with(expected), "{verdict}");
    }
}

#[test]
fn the_voters_of_a_node_without_a_log_are_its_peers() {
    let no_log = |survey: &mut Survey| {
        survey.status.log = None;
        survey.goal = None;
    };
    assert_verdict(4, no_log, "healthy, tolerates 2 failures");
}

#[test]
fn each_condition_affects_the_verdict_as_documented() {
    let reference = include_str!("../../../../../docs/reference/status.md");
    let (_, table) = reference.split_once("## Conditions").unwrap();
    for &condition in Condition::ALL {
        let mut survey = cluster(2, 3, 0);
        log(&mut survey).members[1].conditions = [condition].into();
        let is_healthy = survey.findings().verdict().text.starts_with("healthy");
        let name = json!(condition).to_string().replace('"', "`");
        let row = format!("| {name} | {} |", if is_healthy { "yes" } else { "no" });
        assert!(table.contains(&row), "{row}");
    }
}
