//! The library's messages name no option or command of the binary, and the binary has its own word
//! for each name that they use.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use crate::common::hosts::{raft, said};

#[path = "../src/wording.rs"]
mod wording;

/// The libraries that run in a node, relative to this crate.
const LIBRARIES: [&str; 6] = [
    "../kv/src",
    "../../src",
    "../../files/src",
    "../../../raft-core/src",
    "../../../raft-core/net/src",
    "../../../raft-core/replica/src",
];

/// Names in messages that are meant for the author of a program, and that the binary leaves alone.
const LIBRARY_ONLY: [&str; 14] = [
    "Handle::diagnosis",
    "Limits::largest_packet",
    "Node::snapshot",
    "Record::bootstrap",
    "Record::joining",
    "Replay::force_backup",
    "Settings::dropped",
    "Settings::max_version",
    "Start::ReplaceVoters",
    "StateMachine::DROPPED",
    "Storage::save",
    "raft_driver_mio::replicate",
    "raft_driver_sim::check",
    "serde_json::value::Value",
];

/// The string literals of a source file, except those of attributes, log targets and markers, which
/// are no messages, and those of its tests.
fn literals(source: &str) -> Vec<String> {
    let mut rest = source
        .split("#[cfg(test)]\nmod tests {")
        .next()
        .unwrap_or_default();
    let mut literals = Vec::new();
    while let Some(at) = rest.find(['"', '/']) {
        let (before, here) = rest.split_at(at);
        if here.starts_with("//") {
            rest = here.split_once('\n').map_or("", |(_, next)| next);
            continue;
        }
        rest = &here[1..];
        if here.starts_with('/') || before.ends_with('\'') {
            continue;
        }
        let mut is_escaped = false;
        let end = rest.find(|character| {
            let ends = character == '"' && !is_escaped;
            is_escaped = character == '\\' && !is_escaped;
            ends
        });
        let (literal, after) = rest.split_at(end.expect("a closing quote"));
        rest = &after[1..];
        let attributes = ["from = ", "into = ", "with = ", "_if = ", "default = "];
        let names = ["const TARGET: &str = ", "const MARKER: &str = "];
        let is_name = names.iter().any(|name| before.ends_with(name));
        if !is_name
            && !attributes
                .iter()
                .any(|attribute| before.ends_with(attribute))
        {
            let words = literal.split_whitespace().filter(|word| *word != "\\");
            literals.push(words.collect::<Vec<_>>().join(" "));
        }
    }
    literals
}

fn messages() -> Vec<String> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut paths = LIBRARIES.map(|folder| root.join(folder)).to_vec();
    let mut messages = Vec::new();
    while let Some(path) = paths.pop() {
        if path.file_stem().is_some_and(|name| name == "tests") {
            continue;
        } else if path.is_dir() {
            let entries = fs::read_dir(path).expect("a directory");
            paths.extend(entries.map(|entry| entry.expect("an entry").path()));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            messages.extend(literals(&fs::read_to_string(path).expect("a file")));
        }
    }
    messages
}

/// The words of a text, without punctuation.
fn words(text: &str) -> impl Iterator<Item = &str> {
    let words =
        text.split(|character: char| !character.is_alphanumeric() && !"-_:".contains(character));
    words
        .map(|word| word.trim_end_matches(':'))
        .filter(|word| !word.is_empty())
}

/// Whether a word is a path in Rust, and not an IPv6 address.
fn is_name(word: &str) -> bool {
    word.split_once("::")
        .is_some_and(|(_, item)| item.starts_with(char::is_alphabetic))
}

fn is_option(word: &str) -> bool {
    word.strip_prefix("--")
        .is_some_and(|name| name.starts_with(char::is_alphabetic))
}

#[test]
fn the_library_names_no_option_and_no_command() {
    let (_, help, _) = said(&mut raft(["--help"]));
    let entries = help.lines().filter_map(|line| line.strip_prefix("  "));
    let commands: BTreeSet<_> = entries
        .filter_map(|entry| entry.split(' ').next())
        .collect();
    assert!(commands.contains("keygen"), "{help}");
    for message in messages() {
        let words: Vec<_> = words(&message).collect();
        let is_command = |pair: &[&str]| pair[0] == "raft" && commands.contains(pair[1]);
        assert!(
            !words.iter().any(|word| is_option(word)) && !words.windows(2).any(is_command),
            "name the setting or the method instead, and add it to src/wording.rs: {message}"
        );
    }
}

#[test]
fn the_binary_rewords_every_name_that_an_operator_can_see() {
    let messages = messages();
    let all = messages.iter().flat_map(|message| words(message));
    let used: BTreeSet<_> = all.filter(|word| is_name(word)).collect();
    let known: Vec<String> = wording::names().map(|(name, _)| name).collect();
    let known = known.iter().map(String::as_str);
    assert_eq!(used, known.chain(LIBRARY_ONLY).collect());
}

#[test]
fn an_embedded_node_keeps_its_settings_but_gets_the_commands() {
    let text = "set Settings::tcp, use Start::Found, or use Handle::confirm_copy";
    let reword = |embedded| {
        let mut status = raft_driver_mio::Status::default();
        status.embedded = embedded;
        wording::for_node(text.to_owned(), wording::Runner::of(&status))
    };
    assert_eq!(
        reword(false),
        "set --tcp, use --init, or use raft confirm-copy"
    );
    assert_eq!(
        reword(true),
        "set Settings::tcp, use Start::Found, or use raft confirm-copy"
    );
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn each_name_becomes_an_option_or_a_command_that_exists_in_ci() {
    for (name, replacement) in wording::names() {
        assert_eq!(wording::for_operator(name), replacement);
        let command = replacement.strip_prefix("raft ").unwrap_or("node");
        let (code, help, _) = said(raft(command.split(' ').take(1)).arg("--help"));
        assert_eq!(code, Some(0), "{replacement}");
        for option in words(&replacement).filter(|word| is_option(word)) {
            assert!(words(&help).any(|word| word == option), "{replacement}");
        }
    }
}
