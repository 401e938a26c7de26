//! Keeps docs/reference/troubleshooting.md in step with the warnings and errors that a node can
//! log.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use raft_driver_mio::status::Condition;

/// The code that runs in a node, relative to this crate.
const SOURCES: [&str; 8] = [
    "src",
    "../kv/src",
    "../rusqlite/src",
    "../../src",
    "../../files/src",
    "../../../raft-core/src",
    "../../../raft-core/net/src",
    "../../../raft-core/replica/src",
];

/// The logger writes this warning itself, without a macro.
const LOGGER_EVENT: &str = "lines_dropped";

/// The event names of the `warn!` and `error!` calls in `source`.
fn events_in(source: &str) -> Vec<String> {
    let is_code = |line: &&str| !line.trim_start().starts_with("//");
    let code: String = source.lines().filter(is_code).collect();
    let calls = ["warn!(", "error!("]
        .iter()
        .flat_map(|name| code.match_indices(name));
    calls
        .filter(|(at, _)| !code[..*at].ends_with("compile_"))
        .map(|(at, name)| {
            let arguments = code[at + name.len()..].trim_start();
            let arguments = arguments.trim_start_matches("target: TARGET,").trim_start();
            let event = arguments.strip_prefix("event = \"");
            let (event, _) = event
                .and_then(|rest| rest.split_once('"'))
                .unwrap_or_else(|| panic!("start with `event = \"name\"`: {name}{arguments:.80}"));
            event.to_owned()
        })
        .collect()
}

/// The text of each file of `SOURCES`.
pub(crate) fn sources() -> Vec<String> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut paths = SOURCES.map(|folder| root.join(folder)).to_vec();
    let mut texts = Vec::new();
    while let Some(path) = paths.pop() {
        if path.extension().is_some_and(|extension| extension == "rs") {
            texts.push(fs::read_to_string(path).expect("a file"));
        } else if path.is_dir() {
            let entries = fs::read_dir(path).expect("a directory");
            paths.extend(entries.map(|entry| entry.expect("an entry").path()));
        }
    }
    texts
}

fn logged_events() -> BTreeSet<String> {
    let events = sources().into_iter().flat_map(|text| events_in(&text));
    events.chain([LOGGER_EVENT.to_owned()]).collect()
}

/// The events that have a cause and a fix in a table of events, and either conditions or the
/// statement that they have none.
fn documented_events() -> BTreeSet<String> {
    let paragraphs = include_str!("../../../docs/reference/troubleshooting.md").split("\n\n");
    let tables = paragraphs.filter(|text| text.starts_with("| event | cause | fix |"));
    let rows = tables.flat_map(|table| table.lines().skip(2));
    rows.map(|row| {
        let cells: Vec<&str> = row.trim_matches('|').split('|').map(str::trim).collect();
        assert!(
            cells.len() == 4 && !cells.contains(&""),
            "incomplete: {row}"
        );
        for name in cells[3].split(", ").filter(|name| *name != "none") {
            let condition = serde_json::from_str(&name.replace('`', "\""));
            assert!(
                condition.is_ok_and(|condition| Condition::ALL.contains(&condition)),
                "no condition: {row}"
            );
        }
        cells[0].trim_matches('`').to_owned()
    })
    .collect()
}

#[test]
fn every_warning_and_error_is_documented() {
    let missing = &logged_events() - &documented_events();
    assert!(
        missing.is_empty(),
        "add {missing:?} to docs/reference/troubleshooting.md"
    );
}

#[test]
fn every_documented_event_can_be_logged() {
    let stale = &documented_events() - &logged_events();
    assert!(stale.is_empty(), "no `warn!` or `error!` logs {stale:?}");
}
