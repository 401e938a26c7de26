//! The key/value store and its service in random clusters.
#![cfg(feature = "kv")]

use raft_driver_sim::cluster::swarm::StoreSwarm;

#[test]
fn replies_are_linearizable_and_keys_expire_in_time() {
    for seed in 2..=7 {
        let (totals, result) = StoreSwarm::new(seed).run(None);
        assert_eq!(result, Ok(()));
        assert!(totals.commands > 1 && totals.reads > 20, "{totals:?}");
    }
}
