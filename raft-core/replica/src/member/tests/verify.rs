//! `verify` accepts exactly the directories from which a member starts.

use std::assert_matches;

use super::startup::FIRST_RELEASE;
use super::*;

type Files = BTreeMap<String, Vec<u8>>;

fn verified<S: crate::Storage>(files: &Files, state: S) -> Result<Verified, String> {
    let memory = Memory::with(files.clone());
    let result = verify(memory.dir(), state, || Box::new(split_mix::SplitMix64(1)));
    assert_eq!(&memory.files(), files);
    result.map_err(|error| error.to_string())
}

/// Verifies the files of node 1, and checks that a start has the same outcome.
#[track_caller]
fn findings(files: &Files, what: &str) -> Result<Vec<Finding>, String> {
    let memory = Memory::with(files.clone());
    let started = open_in(&memory, settings(1, &[1], Start::Restart), Duration::ZERO);
    let last = started.map(|node| node.member().state().last_log());
    let verified = verified(files, Text::default());
    assert_eq!(
        verified
            .as_ref()
            .map(|verified| verified.last)
            .map_err(String::clone),
        last.map_err(|error| error.to_string()),
        "{what}"
    );
    verified.map(|verified| verified.findings)
}

/// The files of node 1 before its first snapshot, and after a restart, a snapshot and a further
/// entry.
fn histories() -> [Files; 2] {
    let mut hosts = Hosts::bootstrap(&[1]);
    let early = hosts.host(1).memory.files();
    let memory = Memory::with(early.clone());
    hosts.start(memory, settings(1, &[1], Start::Restart));
    hosts.compact(1);
    hosts.write(1, "last");
    hosts.pass(4 * T);
    [early, hosts.host(1).memory.files()].map(|mut files| {
        files.retain(|name, _| !name.starts_with("reserve/"));
        files
    })
}

/// The length of a file without the zeros that are written ahead.
fn used(bytes: &[u8]) -> usize {
    let last = bytes.iter().rposition(|byte| *byte != 0);
    last.map_or(0, |last| last + 1)
}

fn changed(files: &Files, name: &str, change: impl FnOnce(&mut Vec<u8>)) -> Files {
    let mut files = files.clone();
    change(files.get_mut(name).unwrap());
    files
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn every_changed_byte_is_reported_and_refused_exactly_if_a_start_refuses_it_in_ci() {
    let mut refused = 0;
    let mut survived = 0;
    for files in histories() {
        assert_eq!(findings(&files, "intact"), Ok(Vec::new()));
        for (name, bytes) in &files {
            for at in 0..used(bytes) {
                let what = format!("byte {at} of {name}");
                match findings(&changed(&files, name, |content| content[at] ^= 4), &what) {
                    Ok(findings) => {
                        assert!(!findings.is_empty(), "{what}");
                        survived += 1;
                    }
                    Err(_) => refused += 1,
                }
            }
        }
    }
    assert!(refused > 0 && survived > 0, "{refused} {survived}");
}

#[test]
fn short_missing_and_outdated_files_are_refused_exactly_if_a_start_refuses_them() {
    let [early, files] = histories();
    let mut refused = BTreeSet::new();
    for (name, bytes) in &files {
        let mut without = files.clone();
        without.remove(name);
        let short = (0..used(bytes))
            .map(|length| changed(&files, name, |content| content.truncate(length)));
        let outdated = early.get(name);
        let outdated = outdated.map(|old| changed(&files, name, |content| content.clone_from(old)));
        for files in short.chain([without]).chain(outdated) {
            if findings(&files, name).is_err() {
                refused.extend(name.split('/').next());
            }
        }
    }
    assert_eq!(refused, ["disk", "log", "snapshots", "state"].into());
}

#[test]
fn a_missing_disk_record_is_reported() {
    let [_, mut files] = histories();
    files.remove("disk");
    let expected = Finding::NoDiskRecord("disk".into());
    assert_eq!(findings(&files, "no record"), Ok(vec![expected]));
}

#[test]
fn a_torn_write_is_told_from_damage() {
    let [files, _] = histories();
    let name = "log/0000000001";
    // A start cuts off the zeros.
    let memory = Memory::with(files);
    open_in(&memory, settings(1, &[1], Start::Restart), Duration::ZERO).unwrap();
    let files = memory.files();
    let end = files[name].len();
    let torn = changed(&files, name, |content| content.extend([7; 5]));
    let expected = Finding::TornWrite(name.into(), end as u64);
    assert_eq!(findings(&torn, "torn"), Ok(vec![expected]));
    let damaged = changed(&files, name, |content| content[end / 2] ^= 1);
    let error = findings(&damaged, "damaged").unwrap_err();
    assert!(error.contains("the log is damaged"), "{error}");
}

#[test]
fn a_directory_without_a_log_is_intact() {
    let first = [("state".to_owned(), FIRST_RELEASE.to_vec())].into();
    assert_eq!(verified(&first, Text::default()).unwrap().term.0, 1);

    let mut hosts = Hosts::default();
    hosts.start(Memory::default(), settings(1, &[1, 2, 3], Start::Auto));
    hosts.pass(T);
    let waiting = hosts.host(1).memory.files();
    assert_eq!(verified(&waiting, Text::default()).unwrap().findings, []);
    let damaged = changed(&waiting, "founding", |content| content[9] ^= 1);
    assert!(verified(&damaged, Text::default()).is_err());
}

#[test]
fn the_state_of_another_application_is_verified_by_its_checksums() {
    #[derive(Clone, serde::Serialize, serde::Deserialize)]
    struct Other(Vec<u64>);

    impl crate::StateMachine for Other {
        type Command = ();
        type Answer = ();

        fn apply(&mut self, (): (), _: &crate::At) {}
    }

    let [_, files] = histories();
    let found = verified(&files, Other(Vec::new())).unwrap().findings;
    assert_matches!(found[..], [Finding::OtherStateMachine(_)]);
    for name in files.keys().filter(|name| name.starts_with("snapshots/")) {
        let damaged = changed(&files, name, |content| *content.last_mut().unwrap() ^= 1);
        assert!(verified(&damaged, Other(Vec::new())).is_err());
    }
}
