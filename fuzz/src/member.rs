//! Whole members in the simulator. After an even first byte, the input chooses a cluster and its faults, and all promises must hold.
//! After an odd one, it is packets from a peer, on which no member may panic or spin.

use std::time::Duration;

use arbitrary::Unstructured;
use raft_core::NodeId;
use raft_driver_sim::cluster::swarm::Swarm;
use raft_driver_sim::cluster::{Cluster, Crash, Ledger, Promise, Setup, Write};
use raft_driver_sim::timeline::Recording;
use raft_replica::member::{Input, Packet};

const SECOND: Duration = Duration::from_secs(1);

fn swarm(input: &[u8]) -> Option<Swarm> {
    let (kind, choices) = input.split_first()?;
    (kind % 2 == 0).then(|| Swarm::from_choices(choices))
}

/// Panics if a check fails.
pub fn check(input: &[u8]) {
    match swarm(input) {
        Some(swarm) => swarm.run(None).1.unwrap(),
        None => send_packets(Unstructured::new(input.get(1..).unwrap_or_default())),
    }
}

/// Records an input that chooses faults.
pub fn record(input: &[u8]) -> Option<Recording> {
    swarm(input).map(|swarm| swarm.record())
}

/// Nodes 0 and 1 have a snapshot, node 2 is about to fetch it, and node 3 waits to be added.
fn cluster() -> Cluster<'static, Ledger> {
    let mut setup = Setup::default();
    (setup.spares, setup.limits.log, setup.limits.packet) = (1, 256, 64);
    let mut cluster = Ledger::cluster(&setup, 0).unwrap();
    cluster.crash(NodeId(2), Crash::Kill);
    for key in 0..3 {
        cluster
            .call(NodeId(0), &Write::put(key, 100), 10 * SECOND)
            .unwrap()
            .unwrap();
    }
    cluster.start(NodeId(2));
    cluster.start(NodeId(3));
    cluster
}

/// Each packet follows a byte for its sender, its receiver and a pause, and a byte for its length.
fn send_packets(mut input: Unstructured<'_>) {
    let mut cluster = cluster();
    while let Ok(&[route, length]) = input.bytes(2) {
        let bytes = input
            .bytes(input.len().min(usize::from(length % 64)))
            .unwrap();
        let [from, to] = [route % 4, route / 4 % 4].map(|id| NodeId(id.into()));
        if let Some(packet) = Packet::from_bytes(bytes.to_vec()).filter(|_| from != to)
            && let Some(member) = cluster.member_mut(to)
        {
            member.handle(Input::Packet { from, packet });
        }
        pass(&mut cluster, SECOND * u32::from(route / 16) / 200);
    }
    pass(&mut cluster, SECOND);
}

/// A peer that lies can break any promise, and can make a member stop with an error.
fn pass(cluster: &mut Cluster<'_, Ledger>, time: Duration) {
    if let Err(failure) = cluster.run_for(time) {
        let has_stopped = cluster.node_ids().any(|id| cluster.error(id).is_some());
        assert!(failure.promise != Promise::Runs || has_stopped, "{failure}");
    }
}
