//! Runs all fuzz targets on stable Rust, without libFuzzer: the committed inputs, and inputs made
//! from them.
//!
//! Add an input that fails to `seeds/` of its target.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use raft_core::log::LogAction;
use raft_core::{Action, LogIndex};
use raft_driver_sim::timeline::{Timeline, What};
use raft_driver_sim::{Random, Stream};
use raft_fuzz::{TARGETS, Target};
use rand_core::Rng;

/// The number of inputs that are made for each target.
const MADE: u64 = 3_000;
/// The longest input that is made, in bytes.
const LONGEST: u64 = 400;

fn target(name: &str) -> &'static Target {
    TARGETS.iter().find(|target| target.name == name).unwrap()
}

/// The committed inputs of a target.
fn seeds(name: &str) -> Vec<(PathBuf, Vec<u8>)> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("seeds")
        .join(name);
    let entries = fs::read_dir(folder).unwrap();
    let mut files: Vec<PathBuf> = entries.map(|entry| entry.unwrap().path()).collect();
    files.sort_unstable();
    assert!(!files.is_empty(), "{name} has no seeds");
    let read = |path: PathBuf| {
        let bytes = fs::read(&path).unwrap();
        (path, bytes)
    };
    files.into_iter().map(read).collect()
}

fn run_seeds(name: &str) {
    let target = target(name);
    for (path, bytes) in seeds(name) {
        // Shown if the input fails.
        println!("{}", path.display());
        (target.check)(&bytes);
        if let Some(recording) = target.record.and_then(|record| record(&bytes)) {
            assert_eq!(recording.header.failure, None);
            assert!(
                Timeline::new(&recording)
                    .lanes
                    .iter()
                    .any(|lane| lane.traced)
            );
        }
    }
}

/// What happens to the logs in the committed inputs of a target.
fn changes_of_logs(name: &str) -> BTreeSet<&'static str> {
    let record = target(name).record.unwrap();
    let mut changes = BTreeSet::new();
    for recording in seeds(name).iter().filter_map(|(_, bytes)| record(bytes)) {
        let mut last = BTreeMap::new();
        for record in recording.records {
            let What::Action(Action::Log(action)) = record.what else {
                continue;
            };
            changes.insert(match action {
                LogAction::Append(append) => {
                    let end = LogIndex(append.after.0 + u64::from(append.entries.count));
                    match last.insert(record.node, end) {
                        Some(last) if append.after < last => "cut",
                        _ if append.change.is_some() => "members",
                        _ => "append",
                    }
                }
                LogAction::Commit { .. } => "commit",
                LogAction::InstallSnapshot { .. } => "snapshot",
                _ => continue,
            });
        }
    }
    changes
}

fn run_made_inputs(name: &str) {
    let target = target(name);
    let seeds = seeds(name);
    let mut random = Random::new(0, Stream::Script);
    let count = match name {
        // Each input of these runs many commands, in code that is not optimized.
        "protocol" | "commands" | "scripts" | "tcp" | "driver" => MADE / 10,
        // An input is a whole run of a cluster.
        "member" => MADE / 50,
        _ => MADE,
    };
    for number in 0..count {
        let bytes = if number % 2 == 0 {
            let mut bytes = vec![0; random.below(LONGEST + 1) as usize];
            random.fill_bytes(&mut bytes);
            bytes
        } else {
            mutate(&seeds, &mut random)
        };
        println!("made input {number}: {bytes:?}");
        (target.check)(&bytes);
    }
}

/// Changes some bytes of a seed, or replaces its end with that of another seed.
fn mutate(seeds: &[(PathBuf, Vec<u8>)], random: &mut Random) -> Vec<u8> {
    let mut pick = || &seeds[random.below(seeds.len() as u64) as usize].1;
    let mut bytes = pick().clone();
    let other = pick();
    if random.below(2) == 0 {
        let place = random.below(bytes.len() as u64 + 1) as usize;
        bytes.truncate(place);
        bytes.extend_from_slice(other.get(place..).unwrap_or_default());
    }
    for _ in 0..random.below(8) {
        let place = random.below(bytes.len() as u64) as usize;
        if let Some(byte) = bytes.get_mut(place) {
            *byte = random.next_u64() as u8;
        }
    }
    bytes
}

macro_rules! tests {
    ($($target:ident)*) => {
        const TESTED: &[&str] = &[$(stringify!($target)),*];

        mod seeds {
            $(#[test] fn $target() { super::run_seeds(stringify!($target)); })*
        }

        mod made {
            $(#[test] fn $target() { super::run_made_inputs(stringify!($target)); })*
        }
    };
}

tests! { step cluster figure2 driver records frame tcp state_file log protocol commands scripts decoders backup image loss member }

/// When the format of an input changes, the committed ones may do nothing any more.
#[test]
fn the_committed_inputs_replicate() {
    let all = BTreeSet::from(["append", "commit", "cut", "members", "snapshot"]);
    assert_eq!(changes_of_logs("step"), all);
    assert_eq!(changes_of_logs("cluster"), all);
    let plain = BTreeSet::from(["append", "commit", "cut"]);
    assert_eq!(changes_of_logs("figure2"), plain);
}

#[test]
fn every_target_is_tested() {
    assert_eq!(TARGETS.map(|target| target.name), TESTED);
}
