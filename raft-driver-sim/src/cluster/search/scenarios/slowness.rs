//! Disks that are full or slow, and links that are slow or cut.

use raft_replica::member::Lane;

use super::{A, B, C, LARGE, RUNNING, SMALL};
use crate::cluster::search::fault::Nodes;
use crate::cluster::search::outages::Outage::{
    Cut, Down, Full, SlowDisks, SlowLink, Split, Stalled,
};
use crate::cluster::search::scenario::Scenario;
use crate::cluster::search::step::Step::{
    Begin, Burst, Compact, End, Lead, Settle, Shrink, Submit, Wait, Write,
};

pub(super) const SCENARIOS: &[Scenario] = &[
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
];
