//! Members that join, leave or heal, and disks that are old copies.

use super::{A, B, C, D, LARGE, RUNNING, SHORT_LOG, SMALL};
use crate::cluster::search::outages::Outage::Down;
use crate::cluster::search::scenario::Scenario;
use crate::cluster::search::step::Step::{
    Add, AddLearner, Begin, Compact, CopyDirectory, CopyFiles, End, Lead, Promote, Remove,
    RestoreCopy, ScaleDown, ScaleUp, Settle, Wait, Wipe, Write,
};

pub(super) const SCENARIOS: &[Scenario] = &[
    // A node that was cut off during the changes learns of them from a snapshot.
    Scenario {
        name: "membership",
        nodes: (3, 1),
        log_limit: SHORT_LOG,
        before: &[Lead(A), Write(A, SMALL)],
        steps: &[Add(D), Remove(C)],
        after: &[Compact(LARGE)],
        ..RUNNING
    },
    Scenario {
        name: "healing",
        steps: &[Wipe(C), Write(A, SMALL), Settle],
        ..RUNNING
    },
    Scenario {
        name: "read-replica",
        nodes: (3, 1),
        before: &[Lead(A), Write(A, SMALL)],
        steps: &[AddLearner(D), Write(D, SMALL), Promote(D)],
        ..RUNNING
    },
    // The replacement disk and the leaders learn from a snapshot that the node is a read replica.
    Scenario {
        name: "read-replica-healing",
        nodes: (3, 1),
        log_limit: SHORT_LOG,
        before: &[Lead(A), Write(A, SMALL), AddLearner(D), Compact(LARGE)],
        steps: &[Wipe(D), Settle],
        ..RUNNING
    },
    Scenario {
        name: "scaling",
        nodes: (3, 1),
        before: &[Lead(A), Write(A, SMALL)],
        steps: &[ScaleUp(D), Write(D, SMALL), ScaleDown(D)],
        ..RUNNING
    },
    // The old volume still says that the node is a voter.
    Scenario {
        name: "scaling-return",
        nodes: (3, 1),
        before: &[
            Lead(A),
            ScaleUp(D),
            Write(D, SMALL),
            ScaleDown(D),
            Write(A, SMALL),
        ],
        steps: &[ScaleUp(D)],
        after: &[Write(D, SMALL)],
        ..RUNNING
    },
    // Both peers have stored a later counter of the disk, so no single fault hides the old copy.
    // Only the leader has the last write.
    Scenario {
        name: "old-copy",
        before: &[
            Lead(A),
            Write(A, SMALL),
            CopyDirectory(C),
            Write(A, SMALL),
            Wait(8),
            Begin(Down(B)),
            Write(A, SMALL),
            RestoreCopy(C),
        ],
        steps: &[End(Down(B)), Write(A, SMALL), Settle],
        ..RUNNING
    },
    // Only `A` has the last write, and only `A` can tell that the copy is old. It stays away for
    // longer than a restarted voter waits.
    Scenario {
        name: "old-files",
        before: &[
            Lead(A),
            Write(A, SMALL),
            Wait(8),
            Begin(Down(B)),
            CopyDirectory(C),
            Write(A, SMALL),
            Wait(8),
            Begin(Down(A)),
            RestoreCopy(C),
            CopyFiles(C),
        ],
        steps: &[End(Down(B)), Wait(6), End(Down(A)), Write(A, SMALL), Settle],
        ..RUNNING
    },
    Scenario {
        name: "moved-files",
        steps: &[
            CopyFiles(A),
            CopyFiles(B),
            CopyFiles(C),
            Write(B, SMALL),
            Settle,
        ],
        ..RUNNING
    },
];
