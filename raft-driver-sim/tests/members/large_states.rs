//! A member that receives a large snapshot never holds two states.

use std::cell::Cell;

use raft_driver_sim::cluster::{Cluster, Setup};
use raft_replica::member::Admin;
use raft_replica::{At, StateMachine};
use serde::{Deserialize, Serialize};

use super::helpers::{T, TIMEOUT, others};

thread_local! {
    /// How many states have been dropped, and what that number was when one was first decoded.
    static DROPPED: Cell<u32> = const { Cell::new(0) };
    static DROPPED_BEFORE_DECODING: Cell<Option<u32>> = const { Cell::new(None) };
    static IS_DECODABLE: Cell<bool> = const { Cell::new(true) };
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(try_from = "String")]
struct Text(String);

impl TryFrom<String> for Text {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Text, Self::Error> {
        // A later write of `last-state` decodes a state too.
        DROPPED_BEFORE_DECODING.update(|first| first.or(Some(DROPPED.get())));
        IS_DECODABLE.get().then(|| Text(text)).ok_or("another type")
    }
}

impl Drop for Text {
    fn drop(&mut self) {
        DROPPED.set(DROPPED.get() + 1);
    }
}

impl StateMachine for Text {
    type Command = usize;
    type Answer = ();

    fn apply(&mut self, length: usize, _: &At) {
        self.0 = "x".repeat(length);
    }
}

/// Returns how many states a lagging follower has dropped before it decoded the snapshot.
fn install(length: usize, is_decodable: bool) -> Option<u32> {
    IS_DECODABLE.set(true);
    let mut cluster = Cluster::new(&Setup::default(), 1, |_| Text::default(), None).unwrap();
    cluster.compare_by(|replica| Ok(replica.state().0.len() as u64));
    let former = cluster.elect(TIMEOUT).unwrap();
    cluster.call(former, &1, TIMEOUT).unwrap().unwrap();
    // The first comparison clones the state.
    cluster.run_for(40 * T).unwrap();
    cluster.partition(&[former]);
    for node in others(former) {
        cluster.call(node, &length, TIMEOUT).unwrap().unwrap();
        cluster.run_for(30 * T).unwrap();
        cluster.admin(node, Admin::Compact);
        cluster.run_for(4 * T).unwrap();
    }
    DROPPED.set(0);
    DROPPED_BEFORE_DECODING.set(None);
    IS_DECODABLE.set(is_decodable);
    cluster.expect_error(former, "another type");
    cluster.partition(&[]);
    cluster.run_for(TIMEOUT).unwrap();
    if is_decodable {
        assert_eq!(cluster.read(former, TIMEOUT).unwrap().0.len(), length);
    } else {
        assert!(cluster.error(former).is_some());
    }
    DROPPED_BEFORE_DECODING.get()
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_old_state_is_dropped_first_only_for_a_large_snapshot_in_ci() {
    assert_eq!(install(1 << 20, true), Some(1));
    assert_eq!(install(1_000, true), Some(0));
}

#[test]
fn a_member_that_then_cannot_decode_the_snapshot_stops_with_the_cause() {
    assert_eq!(install(1 << 20, false), Some(1));
}
