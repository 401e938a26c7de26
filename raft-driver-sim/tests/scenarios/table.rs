//! Checks the published table of outcomes under known network and machine failures.

use raft_driver_sim::campaign::scenario::bad_networks::Table;

/// The table in `raft-core/docs/internals/bad-networks.md` matches the simulation exactly.
#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_published_table_is_what_happens_and_the_defaults_are_as_good_as_the_best_known_in_ci() {
    let table = Table::measure(10).expect("no invariant breaks");
    let published = std::fs::read_to_string(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../raft-core/docs/internals/bad-networks.md"
    ))
    .expect("the document exists");
    assert!(
        published.contains(&table.to_string()),
        "raft-core/docs/internals/bad-networks.md is stale; `raft-sim scenarios` prints:\n{table}"
    );
    let exceptions: Vec<&str> = table
        .rows
        .iter()
        .filter(|row| !row.as_good)
        .map(|row| row.network.id.as_str())
        .collect();
    assert_eq!(exceptions, [""; 0]);
}
