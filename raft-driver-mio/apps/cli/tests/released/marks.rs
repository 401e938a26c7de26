//! Released clusters with `--auto-scale` (`.ci/freeze`). Nodes 1 to 3 bootstrapped each, 4 is a
//! read replica, and 5 is an extra node.
//!
//! A release that lost these marks would make the read replica a voter, or keep the extra node for
//! ever.

use super::directories::assert_whole;
use super::{Release, V0_1_2, V0_1_3, since};
use crate::common::hosts::{Hosts, Node, leader};
use crate::common::wait_until;

fn start(release: Release, hosts: &Hosts, id: u64) -> Node {
    if !hosts.state_dir(id).exists() {
        release.unpack(&format!("marks/{id}"), &hosts.state_dir(id));
    }
    let kv = format!("--kv={}", hosts.address(id));
    let node = hosts.start(id, &[&kv, "--auto", "--auto-scale=1h"]);
    node.wait_for_log("kv_ready");
    node
}

/// Each member's id, and whether it votes, is a read replica, and is an extra node.
fn roles(node: &Node) -> Vec<(u64, bool, bool, bool)> {
    let members = node
        .status()
        .and_then(|status| status.log)
        .expect("a log")
        .members;
    let roles = members.iter();
    roles
        .map(|status| (status.id.0, status.votes, status.learner, status.extra))
        .collect()
}

const ROLES: [(u64, bool, bool, bool); 5] = [
    (1, true, false, false),
    (2, true, false, false),
    (3, true, false, false),
    (4, false, true, false),
    (5, true, false, true),
];

/// Whether a stored folder has the members' addresses, which the marks follow. `.ci/freeze` uses
/// the port 7400.
fn has_addresses(release: Release, folder: &str) -> bool {
    let mut files = release.files(folder).into_iter();
    files.any(|(_, bytes)| bytes.windows(5).any(|window| window == b":7400"))
}

/// The node runs alone, so that no peer can supply the marks.
#[test]
fn marks_are_read_from_a_log_entry() {
    for (release, id) in [(V0_1_2, 1), (V0_1_3, 2)] {
        let has_them = |folder| has_addresses(release, &format!("marks/{id}/{folder}"));
        assert!(has_them("log") && !has_them("snapshots"));
        assert_eq!(roles(&start(release, &Hosts::new(5), id)), ROLES);
    }
}

#[test]
fn marks_are_read_from_a_snapshot() {
    for release in [V0_1_2, V0_1_3] {
        assert!(
            has_addresses(release, "marks/5/snapshots") && !has_addresses(release, "marks/5/log")
        );
        assert_eq!(roles(&start(release, &Hosts::new(5), 5)), ROLES);
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_cluster_with_a_read_replica_and_an_extra_node_opens_whole_in_ci() {
    since(V0_1_2).for_each(opens_whole);
}

fn opens_whole(release: Release) {
    let hosts = Hosts::new(5);
    // The second start reads old and new entries in one log.
    for _ in 0..2 {
        let nodes: Vec<Node> = (1..=5).map(|id| start(release, &hosts, id)).collect();
        leader(&nodes);
        for node in &nodes {
            wait_until("it is ready", || {
                node.status().is_some_and(|status| status.is_ready())
            });
            assert_whole(&hosts, node.id, release, "marks");
            assert_eq!(roles(node), ROLES, "member {}", node.id);
            // With --auto, a node that rejected its directory would also end up with the right
            // data.
            assert!(!hosts.state_dir(node.id).join("aside").exists());
        }
    }
}
