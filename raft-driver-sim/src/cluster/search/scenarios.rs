//! The scenarios of the search. Each is a short script, because the number of runs grows with its
//! length.
//!
//! To add one, put it into [`SCENARIOS`] and into the table of
//! `raft-core/docs/internals/explorer.md`. A new action is a [`Step`].

use raft_core::NodeId;
use raft_replica::member::Lane;

use super::fault::Nodes;
use super::outages::Outage::{
    BadExports, Cut, Down, Full, Moved, Paused, SlowDisks, SlowLink, Split, Stalled,
};
use super::scenario::Scenario;
use super::step::Step::{
    self, Add, AddLearner, AttachRehearsal, AwaitExits, Begin, Burst, CloneHost, Compact,
    CompactNow, CopyDirectory, CopyFiles, DeleteDatabase, End, Install, Lead, PrepareTransfers,
    Promote, Recover, RecoverBesideSite, Rehearse, Remove, RestoreCopy, ReturnDirectory,
    RunPrograms, Rush, ScaleDown, ScaleUp, Settle, Shrink, SiteReturns, Stop, Submit, Terminate,
    TimeOut, Wait, Wipe, WipeDirectory, Write,
};
use crate::cluster::database::ExportError::{Damage, UnnoticedDamage};
use crate::cluster::database::Origin;
use crate::cluster::releases::Release;
use crate::cluster::setup::{Carriers, Uplinks};
use crate::cluster::versions::Binary::{Limited, New, Old};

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
/// In bytes per second.
const THIN_UPLINK: u64 = 100_000;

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

/// The same with databases, and with a log that is compacted often.
const ON_DATABASES: Scenario = Scenario {
    log_limit: SHORT_LOG,
    has_database: true,
    ..RUNNING
};

/// `A` runs the program of `raft exec`.
const PROGRAM: &[Step] = &[Lead(A), Write(A, SMALL), RunPrograms, Wait(1)];

const DAMAGE_A: Step = Begin(BadExports(A, UnnoticedDamage));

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
    Scenario {
        name: "full-disk",
        steps: &[
            Begin(Full(A)),
            Submit(A, LARGE),
            Write(B, LARGE),
            End(Full(A)),
            Settle,
        ],
        ..RUNNING
    },
    // A former leader has uncommitted entries, and no space for the new leader's snapshot beside
    // its own files. It must keep them, because the snapshot ends within its log. It catches up
    // when the epilogue enlarges its disk.
    Scenario {
        name: "small-disk",
        before: &[
            Lead(A),
            Write(A, 12_500),
            Begin(Split(Nodes::only(A))),
            Burst(A, 16),
            Wait(2),
            Shrink(A, 42_500),
            Compact(19_500),
        ],
        steps: &[End(Split(Nodes::only(A))), Wait(4)],
        ..RUNNING
    },
    // The waits keep the disks slow through a write and an election, which a stuck step would not.
    Scenario {
        name: "slow-disks",
        steps: &[
            Begin(SlowDisks(Nodes(0b111))),
            Submit(B, SMALL),
            Wait(3),
            Begin(Down(A)),
            Wait(10),
            Write(B, SMALL),
        ],
        ..RUNNING
    },
    // The third write makes the leader transfer leadership.
    Scenario {
        name: "slow-leader",
        before: &[
            Lead(A),
            Write(B, SMALL),
            Begin(SlowDisks(Nodes::only(A))),
            Write(B, SMALL),
            Wait(6),
            Write(B, SMALL),
        ],
        steps: &[Write(B, SMALL), Write(A, SMALL)],
        ..RUNNING
    },
    // The last probes and the transfer happen during the writes.
    Scenario {
        name: "slow-link",
        before: &[Lead(A), Write(B, SMALL), Begin(SlowLink(A)), Wait(14)],
        steps: &[Write(B, SMALL), Write(A, SMALL), Write(B, SMALL)],
        ..RUNNING
    },
    // Only `B` applies the commits of `A`, until `A` transfers leadership to it.
    Scenario {
        name: "cut-off-leader",
        before: &[
            Lead(A),
            Begin(Stalled(A, Lane::Apply)),
            Begin(Cut(C, A)),
            Write(B, SMALL),
            Wait(14),
        ],
        steps: &[Submit(B, SMALL), Wait(2), Write(C, SMALL)],
        ..RUNNING
    },
    Scenario {
        name: "stop",
        steps: &[Submit(A, SMALL), Stop(A), End(Down(A)), Write(B, SMALL)],
        ..RUNNING
    },
    Scenario {
        name: "stop-all",
        before: PROGRAM,
        steps: &[Terminate(B), Terminate(C), Terminate(A), AwaitExits],
        ..RUNNING
    },
    Scenario {
        name: "stop-majority",
        before: PROGRAM,
        steps: &[
            Terminate(A),
            AwaitExits,
            Begin(Down(A)),
            Wait(1),
            Terminate(B),
            Wait(1),
            Terminate(C),
            AwaitExits,
        ],
        ..RUNNING
    },
    // The leader's disk fills up while its program stops. The first writes fit, and the last one
    // does not.
    Scenario {
        name: "last-save",
        before: PROGRAM,
        steps: &[
            Terminate(B),
            Terminate(C),
            Shrink(A, 6_500),
            Submit(A, SMALL),
            Wait(1),
            Submit(A, SMALL),
            Submit(A, 2_500),
            Terminate(A),
            AwaitExits,
        ],
        ..RUNNING
    },
    Scenario {
        name: "recovery",
        steps: &[Write(A, SMALL), Recover, Write(A, SMALL), Settle],
        ..RUNNING
    },
    // A fault that hides the orderly stop makes the node wait for DNS.
    Scenario {
        name: "moved-host",
        has_addresses: true,
        steps: &[
            Stop(C),
            Begin(Moved(C)),
            End(Down(C)),
            Write(C, SMALL),
            Settle,
        ],
        ..RUNNING
    },
    // Nothing is written meanwhile, so the clone is as new as its original.
    Scenario {
        name: "clone",
        has_addresses: true,
        before: &[Lead(A), Write(A, SMALL), Wait(8)],
        steps: &[
            CloneHost(B),
            Begin(Split(Nodes(0b1100))),
            Wait(12),
            End(Split(Nodes(0b1100))),
            Write(C, SMALL),
        ],
        ..RUNNING
    },
    Scenario {
        name: "returning-site",
        has_addresses: true,
        before: &[
            Lead(A),
            Write(A, SMALL),
            RecoverBesideSite,
            Write(A, SMALL),
            Settle,
        ],
        steps: &[Submit(A, SMALL), SiteReturns],
        ..RUNNING
    },
    Scenario {
        name: "rehearsal",
        has_addresses: true,
        before: &[Lead(A), Write(A, SMALL), Settle, Rehearse(C)],
        steps: &[Wait(4), Write(B, SMALL)],
        ..RUNNING
    },
    Scenario {
        name: "wrong-directory",
        before: &[Lead(A), Write(A, SMALL), Settle, AttachRehearsal(C)],
        steps: &[Wait(2), Lead(B), Write(A, SMALL)],
        after: &[ReturnDirectory(C)],
        ..RUNNING
    },
    // The leader's entries for both followers take two election timeouts on its uplink.
    Scenario {
        name: "thin-uplink",
        has_addresses: true,
        uplinks: Uplinks::Shared(THIN_UPLINK),
        before: &[Lead(A), Write(A, SMALL), Begin(Down(C)), Write(A, LARGE)],
        steps: &[Submit(A, THIN_UPLINK as usize / 2), End(Down(C)), Settle],
        log_limit: THIN_UPLINK,
        ..RUNNING
    },
    // UDP is blocked. A lost packet resets a connection, and a delayed one stalls it.
    Scenario {
        name: "tcp",
        has_addresses: true,
        carriers: Carriers::Tcp,
        steps: &[Submit(A, SMALL), Stop(A), End(Down(A)), Write(B, SMALL)],
        ..RUNNING
    },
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
