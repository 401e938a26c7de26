//! Witnesses and paused nodes with a log: they do not campaign, unless the cluster needs them.

use core::time::Duration;

use raft_core::state::RoleKind;
use raft_core::{Event, Leadership, Options, Timer};

use super::replicas::{Parcel, Replicas};

fn paused(replicas: &mut Replicas, ids: &[u64]) {
    for id in ids {
        let _ = replicas.step(*id, Event::Pause);
    }
}

// Without it: nobody can lead, because the only voter with the entry does not campaign, and refuses
// all others.
#[test]
fn a_paused_node_with_the_only_copy_leads_until_another_has_it() {
    let mut cluster = Replicas::new(3, Options::default());
    cluster.elect(1);
    paused(&mut cluster, &[2]);
    // Entry 2 reaches node 2 only, and is committed.
    cluster.cut = vec![3];
    cluster.propose(1, 1);
    cluster.deliver_all();
    assert_eq!(cluster.commit_of(1), 2);
    // Node 1 dies.
    cluster.cut = vec![1];
    cluster.fire(3, Timer::Election);
    cluster.fire(3, Timer::Election);
    cluster.deliver_all();
    cluster.fire(2, Timer::Election);
    cluster.deliver_all();
    assert_eq!(cluster.leaders(), [1], "node 3 is missing the entry");
    cluster.fire(3, Timer::Election);
    cluster.deliver_all();
    cluster.fire(2, Timer::Election);
    cluster.deliver_all();
    assert!(cluster.leaders().contains(&2));
    // It transfers leadership as soon as node 3 has the entry.
    for _ in 0..3 {
        cluster.round(2);
    }
    assert_eq!(cluster.leaders(), [1, 3]);
    assert_eq!(cluster.raft(2).state().role().kind(), RoleKind::Follower);
    // Work of node 1 may still run, so node 3 must not begin at once.
    let begins_at_once = |(_, leadership): &(u64, Leadership)| matches!(leadership, Leadership::Gained { predecessor_stopped, .. } if *predecessor_stopped);
    assert!(!cluster.leadership.iter().any(begins_at_once));
}

// Without it: two paused nodes of three wait for each other when the third dies.
#[test]
fn paused_nodes_elect_one_of_them_after_a_while_which_takes_no_lease() {
    let mut cluster = Replicas::new(3, Options::default());
    paused(&mut cluster, &[2, 3]);
    cluster.cut = vec![1];
    for id in [2, 3] {
        cluster.fire(id, Timer::Election);
    }
    assert!(cluster.leaders().is_empty(), "the others come first");
    let set = cluster.fire(2, Timer::Election);
    assert!(!set.is_empty());
    cluster.deliver_all();
    assert_eq!(cluster.leaders(), [2]);
    let confirmed = |leadership: &Leadership| matches!(leadership, Leadership::Confirmed { .. });
    cluster.round(2);
    assert!(
        !cluster
            .leadership
            .iter()
            .any(|(_, leadership)| confirmed(leadership))
    );
    // After the pause it obtains a lease, from a round that announces one.
    let _ = cluster.step(2, Event::Resume);
    cluster.deliver_all();
    assert!(
        !cluster
            .leadership
            .iter()
            .any(|(_, leadership)| confirmed(leadership))
    );
    cluster.round(2);
    assert!(
        cluster
            .leadership
            .iter()
            .any(|(_, leadership)| confirmed(leadership))
    );
    assert_eq!(
        cluster.raft(2).config().lease(),
        Some(Duration::from_millis(400))
    );
}

// Without it: the leader refuses new entries for as long as the snapshot takes.
#[test]
fn a_stand_in_accepts_proposals_while_its_successor_loads_a_snapshot() {
    let mut cluster = Replicas::new(3, Options::default());
    cluster.elect(1);
    paused(&mut cluster, &[2]);
    cluster.cut = vec![3];
    cluster.propose(1, 1);
    cluster.deliver_all();
    cluster.compact(2, 0);
    cluster.cut = vec![1];
    for id in [3, 3, 2, 3, 2] {
        cluster.fire(id, Timer::Election);
        cluster.deliver_if(|parcel| !matches!(parcel, Parcel::Snapshot(..)));
    }
    assert!(cluster.leaders().contains(&2));
    for _ in 0..12 {
        cluster.fire(2, Timer::Heartbeat);
        cluster.deliver_if(|parcel| !matches!(parcel, Parcel::Snapshot(..)));
        assert_eq!(cluster.raft(2).proposal_refusal(), None);
    }
    for _ in 0..3 {
        cluster.round(2);
    }
    assert_eq!(cluster.leaders(), [1, 3]);
}
