//! Elections, commands, snapshots and upgrades.

use raft_replica::member::Lane;

use super::{A, B, C, COMPACTION, LARGE, PIPELINE, RUNNING, SHORT_LOG, SMALL};
use crate::cluster::releases::Release;
use crate::cluster::search::outages::Outage::{Down, Paused, Stalled};
use crate::cluster::search::scenario::Scenario;
use crate::cluster::search::step::Step::{
    Begin, Compact, CompactNow, End, Install, Lead, PrepareTransfers, Rush, Settle, Stop, Submit,
    TimeOut, Wait, Wipe, Write,
};
use crate::cluster::versions::Binary::{Limited, New, Old};

pub(super) const SCENARIOS: &[Scenario] = &[
    Scenario {
        name: "bootstrap",
        before: &[],
        steps: &[Write(A, SMALL)],
        ..RUNNING
    },
    Scenario {
        name: "failover",
        steps: &[
            Submit(B, SMALL),
            Write(A, SMALL),
            Begin(Down(A)),
            Write(B, SMALL),
            End(Down(A)),
            Settle,
        ],
        ..RUNNING
    },
    Scenario {
        name: "prepared-transfer",
        before: &[Lead(A), Write(A, SMALL), PrepareTransfers, Wait(1)],
        steps: &[
            Submit(A, SMALL),
            Begin(Down(A)),
            Write(B, SMALL),
            End(Down(A)),
            Settle,
        ],
        ..RUNNING
    },
    // `C` holds the version back, also while it heals from a snapshot with results that it cannot
    // decode.
    Scenario {
        name: "rollback",
        log_limit: SHORT_LOG,
        before: &[
            Lead(A),
            Install(C, Limited),
            Write(C, SMALL),
            Install(B, New),
            Install(A, New),
            Write(B, LARGE),
            Settle,
        ],
        steps: &[
            Install(C, Old),
            Write(C, LARGE),
            Wipe(C),
            Write(A, LARGE),
            Settle,
        ],
        after: &[Install(C, New), Write(C, SMALL)],
        ..RUNNING
    },
    // The timeouts shrink the window of `B`, so that newer commands overtake older ones, also
    // during a change of the leader.
    Scenario {
        name: "overload",
        steps: &[
            Begin(Stalled(B, Lane::Apply)),
            Rush(B, 5),
            Wait(1),
            TimeOut(B),
            Rush(B, 4),
            End(Stalled(B, Lane::Apply)),
            Lead(C),
            Settle,
        ],
        ..RUNNING
    },
    // `B` refuses the state of its own last stop, and `C`, which has never stored the field,
    // refuses the leader's snapshot.
    Scenario {
        name: "lost-field",
        log_limit: SHORT_LOG,
        release: Release::Careless,
        before: &[Lead(A), Install(C, New), Write(A, SMALL), Settle],
        steps: &[
            Stop(B),
            End(Down(B)),
            Install(B, New),
            Begin(Down(C)),
            Write(A, LARGE),
            Wait(3),
            Write(A, LARGE),
            CompactNow(A),
            End(Down(C)),
            Wait(3),
            Install(C, New),
            Settle,
        ],
        ..RUNNING
    },
    Scenario {
        name: "pipeline",
        steps: PIPELINE,
        ..RUNNING
    },
    // With five nodes, a deposed leader can keep a follower that still accepts it as the leader.
    Scenario {
        name: "paused-leader",
        nodes: (5, 0),
        steps: &[Begin(Paused(A)), Write(B, SMALL), End(Paused(A))],
        after: &[Wait(2)],
        ..RUNNING
    },
    Scenario {
        name: "snapshot",
        log_limit: SHORT_LOG,
        before: &[Lead(A), Write(A, SMALL), Begin(Down(C)), Compact(LARGE)],
        steps: &[End(Down(C)), Write(A, LARGE), Settle],
        ..RUNNING
    },
    Scenario {
        name: "compaction",
        steps: COMPACTION,
        ..RUNNING
    },
];
