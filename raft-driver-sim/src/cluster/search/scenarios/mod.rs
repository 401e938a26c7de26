//! The scenarios of the search. Each is a short script, because the number of runs grows with its
//! length.
//!
//! To add one, put it into the module of its topic, and into the table of
//! `raft-core/docs/internals/explorer.md`. A new action is a [`Step`].

mod databases;
mod membership;
mod operations;
mod replication;
mod slowness;

use raft_core::NodeId;

use super::scenario::Scenario;
use super::step::Step;
use super::step::Step::{CompactNow, Lead, Settle, Submit, Write};
use crate::cluster::releases::Release;
use crate::cluster::setup::{Carriers, Uplinks};

const A: NodeId = NodeId(0);
const B: NodeId = NodeId(1);
const C: NodeId = NodeId(2);
const D: NodeId = NodeId(3);

/// Every run ends like this: the cluster must recover, and must then restart from its files alone.
pub(super) const EPILOGUE: &[Step] = &[
    Step::Repair,
    Settle,
    Step::Blackout,
    Write(B, SMALL),
    Settle,
];

/// The sizes of commands. With a limit of `SHORT_LOG`, every `LARGE` one causes a snapshot.
const SMALL: usize = 8;
const LARGE: usize = 600;
const SHORT_LOG: u64 = 512;

/// Three nodes that `A` leads, with a log that needs no snapshot.
const RUNNING: Scenario = Scenario {
    name: "",
    nodes: (3, 0),
    log_limit: 8_000,
    has_database: false,
    release: Release::Unchecked,
    has_addresses: false,
    carriers: Carriers::Udp,
    uplinks: Uplinks::Separate,
    before: &[Lead(A), Write(A, SMALL), Write(B, SMALL)],
    steps: &[],
    after: &[],
};

/// Ordered commands in separate requests, from the leader and from a follower. The second half
/// meets a change of the leader.
const PIPELINE: &[Step] = &[
    Submit(B, SMALL),
    Submit(A, SMALL),
    Submit(B, SMALL),
    Submit(A, SMALL),
    Write(B, SMALL),
    Submit(B, SMALL),
    Submit(A, SMALL),
    Lead(C),
    Submit(B, SMALL),
    Submit(A, SMALL),
    Settle,
];

/// The leader and a follower compact their logs during a write.
const COMPACTION: &[Step] = &[
    Submit(B, SMALL),
    CompactNow(A),
    CompactNow(B),
    Write(B, SMALL),
];

pub(super) fn all() -> impl Iterator<Item = &'static Scenario> {
    let groups = [
        replication::SCENARIOS,
        membership::SCENARIOS,
        slowness::SCENARIOS,
        operations::SCENARIOS,
        databases::SCENARIOS,
    ];
    groups.into_iter().flatten()
}
