//! Checks the scorecard results in `raft-driver-mio/docs/reference/comparison.md`, with fewer
//! seeds.

use std::sync::LazyLock;

use raft_core::config::Protocol;
use raft_driver_sim::campaign::scorecard::{Card, Ours, Row, Sizes};

const SIZES: Sizes = Sizes {
    crashes: 30,
    steady: 1,
    steady_seconds: 10,
    spurious: 1,
    spurious_seconds: 10,
    bad: 1,
    bad_seconds: 10,
};

static CARD: LazyLock<Card> = LazyLock::new(|| Card::measure(&Ours(Protocol::Standard), SIZES));

fn value(row: &Row, name: &str) -> f64 {
    row.cell(name)
        .unwrap_or_else(|| panic!("{}: no cell {name}", row.title))
        .value
}

fn row<'a>(card: &'a Card, title: &str) -> &'a Row {
    card.rows
        .iter()
        .find(|row| row.title.starts_with(title))
        .unwrap_or_else(|| panic!("no row {title}"))
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_same_seeds_give_the_same_card_in_ci() {
    assert_eq!(Card::measure(&Ours(Protocol::Standard), SIZES), *CARD);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn failover_takes_little_more_than_a_timeout_also_where_a_third_of_all_messages_is_lost_in_ci() {
    for nodes in [3, 5, 7] {
        for loss in [0, 10, 30] {
            let row = row(&CARD, &format!("{nodes} nodes, {loss} % loss"));
            let median = value(row, "crash to leader, median (ms)");
            assert!((250.0..450.0).contains(&median), "{row}");
            assert!(value(row, "won in one term (%)") >= 90.0, "{row}");
        }
    }
    for nodes in [3, 5, 7] {
        let quiet = row(&CARD, &format!("{nodes} nodes, 0 % loss"));
        assert_eq!(value(quiet, "leader changes, max"), 0.0);
        assert_eq!(value(quiet, "time without a leader (%)"), 0.0);
        // Ten rounds per second, each with a request and a response for every follower.
        let messages = 20.0 * (nodes - 1) as f64 / nodes as f64;
        let counted = value(quiet, "messages a second and node");
        assert!((counted - messages).abs() < 0.2, "{quiet}");
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn every_bad_network_has_a_stable_leader_with_a_majority_in_ci() {
    let mut networks = 0;
    for row in CARD.rows.iter().filter(|row| row.title.starts_with('S')) {
        networks += 1;
        assert_eq!(
            value(row, "available in the second half (%)"),
            100.0,
            "{row}"
        );
        assert_eq!(
            value(row, "leader changes a minute, second half"),
            0.0,
            "{row}"
        );
        assert!(value(row, "terms grown") <= 2.0, "{row}");
    }
    assert_eq!(networks, 8);
    // The measurement does detect problems: plain Raft keeps a leader that cannot receive, and
    // changes leaders on a chain.
    let plain = Card::measure(&Ours(Protocol::Plain), SIZES);
    let deaf = row(&plain, "S7");
    assert_eq!(value(deaf, "available in the second half (%)"), 0.0);
    let chain = row(&plain, "S4");
    assert!(
        value(chain, "leader changes a minute, second half") > 30.0,
        "{chain}"
    );
}
