//! Orderly stops, recoveries, moved hosts and restricted networks.

use super::{A, B, C, LARGE, RUNNING, SMALL};
use crate::cluster::search::fault::Nodes;
use crate::cluster::search::outages::Outage::{Down, Moved, Split};
use crate::cluster::search::scenario::Scenario;
use crate::cluster::search::step::Step;
use crate::cluster::search::step::Step::{
    AttachRehearsal, AwaitExits, Begin, CloneHost, End, Lead, Recover, RecoverBesideSite, Rehearse,
    ReturnDirectory, RunPrograms, Settle, Shrink, SiteReturns, Stop, Submit, Terminate, Wait,
    Write,
};
use crate::cluster::setup::{Carriers, Uplinks};

/// In bytes per second.
const THIN_UPLINK: u64 = 100_000;

/// `A` runs the program of `raft exec`.
const PROGRAM: &[Step] = &[Lead(A), Write(A, SMALL), RunPrograms, Wait(1)];

pub(super) const SCENARIOS: &[Scenario] = &[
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
];
