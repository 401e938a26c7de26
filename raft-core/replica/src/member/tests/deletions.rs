//! A leader deletes many segments while all disks are slow.

use std::assert_matches;
use std::mem::take;

use super::*;
use crate::member::jobs::{LogTask, Task};

const SEGMENTS: u64 = 60;
/// A command of this size fills a segment.
const SEGMENT: u64 = 4_000;

/// Lets these members finish one job of their logs, in one election timeout.
fn sync_slowly(hosts: &mut Hosts, members: &[u64]) {
    for id in members {
        let host = hosts.host(*id);
        host.held = Some(Lane::Log);
        for job in take(&mut host.jobs) {
            _ = host.member.run(job);
        }
    }
    hosts.pass(T);
}

fn leader(hosts: &Hosts) -> Option<NodeId> {
    hosts.member(3).state().leader()
}

/// Member 1 leads, and has a write waiting behind the first job of the deletion.
fn before_a_long_deletion() -> Hosts {
    let mut hosts = Hosts::bootstrap(&[1, 2, 3]);
    hosts.host(1).held = Some(Lane::Image);
    (0..SEGMENTS).for_each(|_| hosts.write(1, &"x".repeat(SEGMENT as usize)));
    let snapshot = take(&mut hosts.host(1).jobs);
    let write = |hosts: &mut Hosts| {
        hosts.propose(1, "slow");
        sync_slowly(hosts, &[1, 2, 3]);
    };
    (0..20).for_each(|_| write(&mut hosts));
    hosts.host(1).jobs.extend(snapshot);
    hosts.ask(1, Admin::Compact);
    let is_long = |job: &Job| matches!(job.0, Task::Log { task: LogTask::Delete { through, .. }, .. } if through.index.0 >= SEGMENTS);
    let has_begun = (0..40).any(|_| {
        write(&mut hosts);
        hosts.host(1).jobs.iter().any(is_long)
    });
    assert!(has_begun && hosts.log(1).bytes > SEGMENTS * SEGMENT / 2);
    assert_eq!(leader(&hosts), Some(NodeId(1)));
    hosts.propose(1, "waiting");
    hosts
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_leader_stays_while_its_deletion_advances_in_ci() {
    let mut hosts = before_a_long_deletion();
    for _ in 0..SEGMENTS {
        sync_slowly(&mut hosts, &[1, 2, 3]);
        assert_eq!(leader(&hosts), Some(NodeId(1)));
    }
    assert!(hosts.text(3).contains("waiting"));
    assert!(hosts.log(1).bytes < 4 * SEGMENT);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_leader_whose_deletion_hangs_is_replaced_and_finishes_it_later_in_ci() {
    let mut hosts = before_a_long_deletion();
    (0..2 * times::HANG_TIMEOUTS).for_each(|_| sync_slowly(&mut hosts, &[2, 3]));
    assert_matches!(leader(&hosts), Some(NodeId(2 | 3)));
    (1..=3).for_each(|id| hosts.host(id).held = None);
    hosts.write(2, "later");
    hosts.until(|hosts| hosts.text(1).contains("later") && hosts.log(1).bytes < 4 * SEGMENT);
}
