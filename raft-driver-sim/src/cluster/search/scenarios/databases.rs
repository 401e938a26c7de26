//! State machines that are databases.

use raft_replica::member::Lane;

use super::{A, B, C, COMPACTION, LARGE, PIPELINE, RUNNING, SHORT_LOG, SMALL};
use crate::cluster::database::ExportError::{Damage, UnnoticedDamage};
use crate::cluster::database::Origin;
use crate::cluster::search::outages::Outage::{BadExports, Down, Full, Stalled};
use crate::cluster::search::scenario::Scenario;
use crate::cluster::search::step::Step;
use crate::cluster::search::step::Step::{
    Begin, Compact, CompactNow, DeleteDatabase, End, Lead, Recover, Settle, Submit, Wait, Wipe,
    WipeDirectory, Write,
};

/// The same with databases, and with a log that is compacted often.
const ON_DATABASES: Scenario = Scenario {
    log_limit: SHORT_LOG,
    has_database: true,
    ..RUNNING
};

const DAMAGE_A: Step = Begin(BadExports(A, UnnoticedDamage));

pub(super) const SCENARIOS: &[Scenario] = &[
    Scenario {
        name: "database-bootstrap",
        before: &[],
        steps: &[Write(A, LARGE), Settle],
        ..ON_DATABASES
    },
    Scenario {
        name: "database-on-one-node",
        before: &[],
        steps: &[
            WipeDirectory(B, Origin::Foreign),
            Wait(4),
            Wipe(B),
            Write(A, SMALL),
        ],
        ..ON_DATABASES
    },
    Scenario {
        name: "database-export",
        before: &[Lead(A), Write(A, SMALL), Begin(Down(C)), Compact(LARGE)],
        steps: &[End(Down(C)), Write(A, LARGE), Settle],
        ..ON_DATABASES
    },
    // Only the node without a database has the last write, so nobody can lead until it has an
    // export from a follower.
    Scenario {
        name: "database-lost",
        before: &[
            Lead(A),
            Compact(LARGE),
            Settle,
            Begin(Down(C)),
            Write(A, SMALL),
            Begin(Down(A)),
        ],
        steps: &[DeleteDatabase(B), End(Down(C)), Wait(8), Write(C, SMALL)],
        ..ON_DATABASES
    },
    // The same, but the only other database is behind the checkpoint, and its node does not know
    // that those entries are committed.
    Scenario {
        name: "database-behind",
        before: &[
            Lead(A),
            Write(A, SMALL),
            Settle,
            Begin(Down(B)),
            Begin(Stalled(C, Lane::Apply)),
            Write(A, SMALL),
            Begin(Down(C)),
            End(Stalled(C, Lane::Apply)),
            CompactNow(A),
            Submit(A, SMALL),
            Wait(1),
        ],
        steps: &[DeleteDatabase(A), End(Down(C)), Wait(8), Write(C, SMALL)],
        ..ON_DATABASES
    },
    Scenario {
        name: "database-without-directory",
        before: &[Lead(A), Write(A, SMALL), Settle],
        steps: &[WipeDirectory(B, Origin::Own), Wait(1), Settle],
        ..ON_DATABASES
    },
    Scenario {
        name: "database-foreign",
        before: &[Lead(A), Write(A, SMALL), Settle],
        steps: &[WipeDirectory(B, Origin::Foreign), Wait(12), Write(A, SMALL)],
        after: &[DeleteDatabase(B)],
        ..ON_DATABASES
    },
    Scenario {
        name: "database-damaged",
        before: &[Lead(A), Write(A, SMALL), Begin(Down(C)), Compact(LARGE)],
        steps: &[Begin(BadExports(A, Damage)), End(Down(C)), Settle],
        ..ON_DATABASES
    },
    // The damaged members leave their clients to `C`, but must serve them while it is down.
    Scenario {
        name: "wrong-state",
        before: &[Lead(A), Write(A, SMALL), Settle],
        steps: &[
            Begin(BadExports(A, Damage)),
            Begin(BadExports(B, Damage)),
            Wait(2),
            Write(A, SMALL),
            Begin(Down(C)),
            Write(B, SMALL),
        ],
        ..ON_DATABASES
    },
    Scenario {
        name: "database-rejected",
        before: &[Lead(A), Write(A, SMALL), Begin(Down(C)), Compact(LARGE)],
        steps: &[DAMAGE_A, End(Down(C)), Write(A, SMALL), Settle],
        ..ON_DATABASES
    },
    Scenario {
        name: "database-rejected-lost",
        before: &[Lead(A), Compact(LARGE), Settle, DAMAGE_A],
        steps: &[DeleteDatabase(C), Wait(1), Lead(B), Settle],
        ..ON_DATABASES
    },
    Scenario {
        name: "database-rejected-wiped",
        before: &[Lead(A), Write(A, SMALL), Settle, DAMAGE_A],
        steps: &[Wipe(C), Wait(8), Settle],
        ..ON_DATABASES
    },
    // Later checkpoints overtake the export.
    Scenario {
        name: "database-slow-export",
        before: &[
            Lead(A),
            Write(A, SMALL),
            Begin(Down(C)),
            Compact(LARGE),
            Begin(Stalled(A, Lane::Image)),
            End(Down(C)),
            Wait(2),
        ],
        steps: &[Write(A, LARGE), End(Stalled(A, Lane::Image)), Settle],
        ..ON_DATABASES
    },
    Scenario {
        name: "database-full",
        has_database: true,
        steps: &[
            Begin(Stalled(B, Lane::Apply)),
            Write(A, LARGE),
            Begin(Full(B)),
            End(Stalled(B, Lane::Apply)),
            Write(A, SMALL),
            Wait(1),
            End(Full(B)),
            Settle,
        ],
        ..RUNNING
    },
    Scenario {
        name: "database-pipeline",
        steps: PIPELINE,
        ..ON_DATABASES
    },
    Scenario {
        name: "database-compaction",
        has_database: true,
        steps: COMPACTION,
        ..RUNNING
    },
    Scenario {
        name: "database-recovery",
        steps: &[Write(A, LARGE), Recover, Write(A, SMALL), Settle],
        ..ON_DATABASES
    },
];
