//! No option or JSON field of `raft-sim` may disappear unnoticed. To remove one from the lists, add
//! its upgrade step to the changelog.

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
