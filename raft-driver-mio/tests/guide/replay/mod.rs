//! Runs the code of the guide to replay.

mod migration;

// These are never compiled as modules. Declaring them makes `cargo fmt` check the guide's code.
#[cfg(any())]
mod compare;
#[cfg(any())]
mod stack;
#[cfg(any())]
mod try_activation;

use std::assert_matches;
use std::path::Path;

use raft_driver_mio::recovery::ReplayWarning;
use raft_driver_mio::{
    At, History, LogIndex, ReplayError, Replicated, Start, StateMachine, Storage, Work, replicate,
};
use serde::{Deserialize, Serialize};

use crate::common::cluster::alone;
use crate::common::directory;
use test_nodes::replay::{self as procedure, Texts, assert_nothing_is_lost, fail_on};

include!("compare.rs");
include!("stack.rs");

const ORIGINAL: u8 = 0;
/// Trims a text, which hardly any needs.
const TRIMMING: u8 = 1;
/// Keeps at most 10,000 texts.
const LIMITED: u8 = 2;
/// Panics at a text that the original accepts.
const FRAGILE: u8 = 3;
/// Version 2, which capitalizes the existing texts, and panics at an empty one.
const MIGRATING: u8 = 4;

#[derive(Clone, Default, Serialize, Deserialize)]
struct Notes<const BINARY: u8 = ORIGINAL>(Vec<String>);

impl<const BINARY: u8> StateMachine for Notes<BINARY> {
    type Command = Vec<String>;
    type Answer = usize;
    const VERSION: u32 = if BINARY == MIGRATING { 2 } else { 1 };

    fn apply(&mut self, texts: Vec<String>, at: &At) -> usize {
        if at.version >= 2 {
            for text in &mut self.0 {
                text.get_mut(..1)
                    .expect("a first letter")
                    .make_ascii_uppercase();
            }
        }
        for text in texts {
            match BINARY {
                TRIMMING => self.0.push(text.trim().to_owned()),
                LIMITED if self.0.len() >= 10_000 => {}
                FRAGILE if text.is_empty() => panic!("an empty text"),
                _ if text == "deep" => use_stack_below((&raw const text).addr()),
                _ => self.0.push(text.clone()),
            }
            fail_on(&text);
        }
        self.0.len()
    }

    fn alarm(&self) -> Option<(std::time::Duration, Vec<String>)> {
        if self.0.iter().any(|note| note == "alarm") {
            fail_on("panic");
        }
        None
    }
}

/// Recurses until it has used most of a member's stack.
fn use_stack_below(top: usize) {
    let frame = [0_u8; 4_096];
    if top.abs_diff(frame.as_ptr().addr()) < 60 << 20 {
        use_stack_below(top);
    }
    std::hint::black_box(&frame);
}

impl Texts for Notes {
    type State = Notes;

    const PROCESS: &str = "guide::replay::process";

    fn open(_: &Path) -> Notes {
        Notes::default()
    }

    fn add(text: String) -> Vec<String> {
        vec![text]
    }

    fn texts(notes: &Notes) -> Vec<String> {
        notes.0.clone()
    }
}

#[test]
fn the_document_shows_the_tested_code() {
    let code = [
        include_str!("../../../testkit/nodes/replay/list.rs"),
        include_str!("../../../testkit/nodes/replay/find.rs"),
        include_str!("stack.rs"),
        include_str!("../../../testkit/nodes/replay/back_up.rs"),
        include_str!("compare.rs"),
    ];
    super::assert_shows(include_str!("../../../docs/reference/replay.md"), &code);
    let upgrades = include_str!("../../../docs/manual/upgrades.md");
    super::assert_shows(upgrades, &[include_str!("try_activation.rs")]);
}

#[test]
#[ignore = "other tests run it as a process"]
fn process() {
    procedure::process::<Notes>();
}

#[test]
fn the_procedure_loses_nothing_after_a_panic() {
    assert_nothing_is_lost::<Notes>("panic");
}

#[test]
fn the_procedure_loses_nothing_after_an_abort() {
    assert_nothing_is_lost::<Notes>("abort");
}

#[test]
fn the_procedure_loses_nothing_after_an_endless_loop() {
    assert_nothing_is_lost::<Notes>("loop");
}

#[test]
fn the_procedure_loses_nothing_after_a_command_that_makes_the_alarm_panic() {
    assert_nothing_is_lost::<Notes>("alarm");
}

fn start(dir: &Path) -> Replicated<Notes> {
    let settings = alone("notes", dir).with_start(Start::Found);
    replicate(settings, Notes::default()).unwrap()
}

/// Proposes these texts, stops the node, and returns their entries.
fn finish<const N: usize>(node: &Replicated<Notes>, dir: &Path, texts: [&str; N]) -> [LogIndex; N] {
    for text in texts {
        node.propose(vec![text.to_owned()]).unwrap();
    }
    node.shutdown(Work::Ended);
    node.join().unwrap();
    let history = History::open(dir).unwrap();
    texts.map(|text| {
        let mut entries = history.entries::<Notes>().map(Result::unwrap);
        entries
            .find(|entry| entry.commands == [[text]])
            .unwrap()
            .index
    })
}

#[test]
fn two_versions_side_by_side_differ_at_a_rare_branch_and_at_a_new_limit() {
    fn difference<const BINARY: u8>(dir: &Path) -> Option<LogIndex> {
        let states = (<Notes>::default(), Notes::<BINARY>::default());
        first_difference(dir, states, |a, b| a == b, |a, b| a.0 == b.0).unwrap()
    }
    let dir = directory();
    let node = start(dir.path());
    node.propose(vec!["old".to_owned(); 9_997]).unwrap();
    node.compact().unwrap();
    let [_, rare, _, excess] = finish(&node, dir.path(), ["a", " b", "c", "d"]);
    assert_eq!(difference::<ORIGINAL>(dir.path()), None);
    assert_eq!(difference::<TRIMMING>(dir.path()), Some(rare));
    assert_eq!(difference::<LIMITED>(dir.path()), Some(excess));
}

#[test]
fn a_backup_must_be_forced_if_another_binary_has_applied_the_entry() {
    let dir = directory();
    let backups = directory();
    let [_, bad, _] = finish(&start(dir.path()), dir.path(), ["a", "", "c"]);
    let history = History::open(dir.path()).unwrap();
    let mut replay = history.replay(Notes::<FRAGILE>::default(), bad).unwrap();
    assert_eq!(replay.state().0, ["a"]);
    let path = backups.path().join("before");
    replay.backup(&path).unwrap_err();
    let warnings = replay.force_backup(&path).unwrap();
    assert!(
        warnings.contains(&ReplayWarning::LaterCommandFinished(bad)),
        "{warnings:?}"
    );

    let error = replay.step().unwrap_err().to_string();
    assert!(
        error.contains("an empty text") && error.contains("reference/replay.md"),
        "{error}"
    );
    assert_matches!(replay.step(), Err(ReplayError::Stopped(at)) if at == bad);
    let half_changed = backups.path().join("half-changed");
    replay.force_backup(half_changed).unwrap_err();
}

#[test]
fn a_running_node_a_wrong_path_and_an_existing_file_are_refused() {
    let dir = directory();
    let node = start(dir.path());
    let error = |path: &Path| History::open(path).unwrap_err().to_string();
    assert!(error(dir.path()).contains("stop the node"));
    let missing = dir.path().join("missing");
    assert!(error(&missing).contains("check the path") && !missing.exists());

    let [index] = finish(&node, dir.path(), ["a"]);
    let replay = History::open(dir.path())
        .unwrap()
        .replay(<Notes>::default(), index)
        .unwrap();
    let refused = replay.backup(dir.path().join("state")).unwrap_err();
    assert!(refused.to_string().contains("already exists"));
}

#[test]
fn a_replay_can_recurse_as_deeply_as_a_member() {
    let dir = directory();
    let [_, last] = finish(&start(dir.path()), dir.path(), ["deep", "a"]);
    with_stack_of_a_member(|| {
        let history = History::open(dir.path()).unwrap();
        let mut replay = history.replay_from_start(<Notes>::default()).unwrap();
        while replay.next_index() != Some(last) {
            replay.step().unwrap();
        }
    });
}
