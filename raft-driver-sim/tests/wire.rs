//! Complete members over the real transport.

use std::time::Duration;

use raft_core::NodeId;
use raft_driver_sim::Chance;
use raft_driver_sim::cluster::swarm::Swarm;
use raft_driver_sim::cluster::{Crash, Ledger, Setup, Write};

/// The digest of a run with losses, long frames and a reconnection.
fn datagrams_of(seed: u64) -> u64 {
    let mut setup = Setup::default();
    setup.wire = true;
    setup.network = setup.network.with_loss(Chance::percent(10));
    let mut cluster = Ledger::cluster(&setup, seed).unwrap();
    let within = Duration::from_secs(60);
    for (node, key) in [(NodeId(0), 1), (NodeId(1), 2)] {
        let write = Write::put(key, 20_000);
        cluster.call(node, &write, within).unwrap().unwrap();
        cluster.crash(node, Crash::PowerCut);
        cluster.start(node);
    }
    assert_eq!(cluster.read(NodeId(1), within).unwrap().bytes(), 40_000);
    cluster.wire_digest().unwrap()
}

#[test]
fn equal_seeds_give_datagrams_of_equal_sizes_at_equal_times() {
    let digests = [1, 2].map(datagrams_of);
    assert_eq!(digests, [1, 2].map(datagrams_of));
    assert_ne!(digests[0], digests[1]);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn random_clusters_keep_their_invariants_over_the_real_transport_in_ci() {
    // With so few choices, a run ends after its first fault phase and recovery phase.
    for choices in [&[0, 255][..], &[0, 255, 100]] {
        let (totals, result) = Swarm::from_choices(choices).on_wire().run(None);
        result.unwrap();
        assert!(totals.commands > 0);
    }
}
