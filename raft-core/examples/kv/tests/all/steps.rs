//! Steps with which the fuzzer has found planted bugs. `mutants/run.py` shows that they still do.

use raft_driver_sim::replay_driver;

use crate::checked::Checked;

/// A node learns of a term before it votes in it.
#[test]
fn a_vote_in_a_known_term_survives_later_records() {
    let steps = "(
        setup: (
            seed: 255,
            nodes: 3,
            voters: 3,
            packet_bytes: 1048576,
            snapshot_bytes: 256,
            timeout_ms: 2000,
            leases: Off,
        ),
        steps: [
            (0.01, Timeout(Node(0))),
            (0.02, Timeout(Followers)),
            (0.024, Timeout(Followers)),
        ],
    )";
    replay_driver::<Checked>(steps).unwrap();
}

/// A snapshot is taken while a change of the members is not committed yet.
#[test]
fn a_snapshot_has_the_members_of_its_own_entry() {
    let steps = "(
        setup: (
            seed: 4,
            nodes: 3,
            voters: 3,
            packet_bytes: 1048576,
            snapshot_bytes: 1024,
            timeout_ms: 2000,
            leases: Off,
        ),
        steps: [
            (0.01, Timeout(Followers)),
            (0.02, Demote(on: Leader, node: Followers)),
            (0.0205, AppendLarge(on: Leader, bytes: 1024)),
        ],
    )";
    replay_driver::<Checked>(steps).unwrap();
}

/// A held acknowledgement reaches a node that has been elected again.
#[test]
fn an_acknowledgement_of_an_earlier_term_does_not_count() {
    let steps = "(
        setup: (
            seed: 66,
            nodes: 5,
            voters: 5,
            packet_bytes: 1024,
            snapshot_bytes: 64,
            timeout_ms: 2000,
            leases: Off,
        ),
        steps: [
            (0.027, Timeout(Followers)),
            (0.029, Partition(side: Leader, ms: 60)),
            (0.069, Hold(from: All, to: Pair(1, 3), ms: 700)),
            (0.103, Crash(node: Leader, when: Now, loses: Nothing, down_ms: 4)),
        ],
    )";
    replay_driver::<Checked>(steps).unwrap();
}
