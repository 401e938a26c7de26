//! Tests that `raft-sim` keeps every option and JSON field that was ever released. The lists must only grow.

use crate::{json, raft_sim};

fn words(text: &str) -> Vec<&str> {
    text.split_whitespace().collect()
}

/// Each paragraph is a command and its names.
fn paragraphs(list: &str) -> impl Iterator<Item = (&str, Vec<&str>)> {
    let split = list
        .split("\n\n")
        .map(|text| text.split_once('\n').expect("names"));
    split.map(|(command, names)| (command, words(names)))
}

#[test]
fn every_released_option_is_still_accepted() {
    let is_known = |command, option| {
        let output = raft_sim(&[command, option, "--help"]);
        let error = String::from_utf8_lossy(&output.stderr);
        output.status.success() || error.contains(&format!("a value is required for '{option} "))
    };
    assert!(!is_known("explore", "--unknown") && !is_known("unknown", "--json"));
    for (command, options) in paragraphs(include_str!("options.txt")) {
        for option in options {
            assert!(is_known(command, option), "{command} {option}");
        }
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn every_released_json_field_is_still_printed_in_ci() {
    for (command, fields) in paragraphs(include_str!("fields.txt")) {
        let printed = json(&words(command));
        for field in fields {
            assert!(printed.pointer(field).is_some(), "{command}: {field}");
        }
    }
}

#[test]
fn a_former_kind_of_network_is_searched_alone() {
    let status = |kind| {
        let search =
            format!("explore --plain --no-crash --sip-hash --trace=/dev/null --network={kind}");
        raft_sim(&words(&search)).status.code().expect("an end")
    };
    // Plain Raft survives a node that is cut off, but no chain. A ring of three has no broken link.
    assert_eq!(["cut", "chain", "ring"].map(status), [0, 1, 2]);
}

#[test]
fn encryption_overhead_is_counted_for_each_request_and_response() {
    let printed = json(&words("lab3a --test initial --json"));
    let field = |name| printed["tests"][0][name].as_u64().expect("a number");
    // The last two responses may still be in flight.
    let most = 2 * 40 * field("rpcs");
    assert!(
        (most - 80..=most).contains(&field("seal_bytes")),
        "{printed}"
    );
}
