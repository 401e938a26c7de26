//! Rules that only a particular kind of driver can rely on, so that no drill can demand them.

use raft_driver_sim::replay_driver;

use super::files::Files;

/// The leader compacts several times while the new node downloads its file.
#[test]
fn a_slow_download_of_a_file_is_not_repeated_under_steady_writes() {
    let writes: String = (15..25)
        .map(|time| format!("(0.{time}, Append(Leader)),"))
        .collect();
    let steps = format!(
        "(
            setup: (
                seed: 0,
                nodes: 3,
                voters: 2,
                packet_bytes: 256,
                snapshot_bytes: 256,
                timeout_ms: 10000,
                leases: Off,
            ),
            steps: [
                (0.01, Timeout(Node(0))),
                (0.03, AddVoter(on: Leader, node: Node(2))),
                (0.08, SlowJob(node: Node(2), ms: 300)),
                {writes}
            ],
        )"
    );
    assert_eq!(replay_driver::<Files>(&steps).unwrap().exports, 1);
}
