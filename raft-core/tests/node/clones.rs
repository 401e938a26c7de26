//! A model checker clones nodes and their outputs, and compares and hashes them.

use std::hash::{BuildHasher, Hash, RandomState};

use raft_core::node::NodeReport;
use raft_core::{Limits, Next, NodeId};

use super::cluster::{Cluster, TICK};

fn assert_same<T: Eq + Hash + std::fmt::Debug>(one: &T, other: &T) {
    let hasher = RandomState::new();
    assert_eq!(one, other);
    assert_eq!(hasher.hash_one(one), hasher.hash_one(other));
}

#[test]
fn a_clone_behaves_and_hashes_like_its_original() {
    const OUTPUTS: u32 = 200;
    let mut cluster = Cluster::new(3, Limits::default());
    cluster.write(1, "a");
    cluster.propose(1, "b");
    cluster.read(1);
    cluster.node(1).compact();
    let mut now = cluster.now;
    let original = cluster.node(1);
    let mut clone = original.clone();
    for _ in 0..OUTPUTS {
        let next = original.next(|| now);
        assert_same(&next, &clone.next(|| now));
        for node in [&mut *original, &mut clone] {
            match next.clone() {
                Next::Sync => node.synced(),
                Next::Snapshot(point) => node.snapshot(point, b"a\n".to_vec()),
                _ => {}
            }
        }
        assert_same(original, &clone);
        now += TICK;
    }
    clone.remove(NodeId(3), 0);
    assert_ne!(*original, clone);
}

#[test]
fn a_snapshot_point_counts_only_once() {
    let mut cluster = Cluster::new(3, Limits::default());
    cluster.write(1, "a");
    cluster.host(1).holds_captures = true;
    cluster.node(1).compact();
    cluster.poll(1);
    let capture = cluster.host(1).capture.clone();
    cluster.host(1).holds_captures = false;
    cluster.write(1, "b");
    cluster.write(1, "c");
    cluster.node(1).trim_log(0);

    // A record of this snapshot would lack the entries that were just freed.
    cluster.host(1).capture = capture;
    cluster.settle();
    let reports = &cluster.host(1).reports;
    assert!(reports.contains(&NodeReport::SnapshotDiscarded));
    cluster.cut_power(1);
    cluster.run_until(|cluster| cluster.hosts[&1].state == "a\nb\nc\n");
}
