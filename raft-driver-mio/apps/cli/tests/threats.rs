//! Checks that threats.txt covers every threat of docs/reference/security.md with tests and faults
//! that exist, and that no QUIC or TLS type is in the public API.

use std::fs;
use std::path::Path;

const TESTS: &str = include_str!("threats.txt");

/// The folders in which the module paths of the named tests begin, relative to this crate.
const ROOTS: [&str; 7] = [
    "tests",
    "../kv/tests",
    "../../tests",
    "../../../raft-core/tests",
    "../../../raft-core/net/tests",
    "../../../raft-core/net/src",
    "../../../raft-driver-sim/tests",
];

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Whether `cargo test` knows a test by this name. A name that selects no test would pass.
fn is_test(name: &str) -> bool {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    let (modules, function) = name.rsplit_once("::").expect("a module");
    let file = format!("{}.rs", modules.replace("::", "/"));
    let definition = format!("fn {function}(");
    ROOTS.iter().any(|root| {
        let text = fs::read_to_string(here.join(root).join(&file));
        text.is_ok_and(|text| text.contains(&definition))
    })
}

/// The first and the last column of each row of the table whose head begins with `head`.
fn rows<'a>(document: &'a str, head: &str) -> Vec<(&'a str, &'a str)> {
    let table = document
        .split("\n\n")
        .find(|paragraph| paragraph.starts_with(head));
    let lines = table.expect("a table").lines().skip(2);
    lines
        .map(|line| {
            let line = line.trim_matches('|');
            let (first, _) = line.split_once('|').expect("two columns");
            let (_, last) = line.rsplit_once('|').expect("two columns");
            (first, last)
        })
        .collect()
}

#[test]
fn every_threat_has_a_row_of_tests() {
    let threats = |document: &'static str| -> Vec<&'static str> {
        let rows = rows(document, "| threat |");
        rows.into_iter().map(|(threat, _)| threat).collect()
    };
    assert_eq!(
        threats(include_str!("../../../docs/reference/security.md")),
        threats(TESTS)
    );
}

#[test]
fn the_named_tests_and_faults_exist() {
    let faults = read(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../../testbed/hosts/faults.py"));
    let rows = [rows(TESTS, "| threat |"), rows(TESTS, "| event ")].concat();
    assert!(rows.len() >= 25, "{} rows", rows.len());
    for (subject, tests) in rows {
        assert!(tests.contains('`'), "nothing tests{subject}");
        for name in tests.split('`').skip(1).step_by(2) {
            if name.contains("::") {
                assert!(is_test(name), "no test {name}");
            } else {
                let fault = format!("\ndef {name}(cluster, leader):");
                assert!(faults.contains(&fault), "no fault {name}");
            }
        }
    }
}

/// Otherwise every breaking release of those libraries would break our API. The compiler rejects
/// `pub` on items that are not reachable from outside, so any `pub` is really public.
#[test]
fn quic_and_tls_types_are_not_in_the_public_api() {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut directories = ["../kv/src", "../../src", "../../../raft-core/net/src"]
        .map(|folder| here.join(folder))
        .to_vec();
    let mut users = 0;
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(&directory).expect("a directory") {
            let path = entry.expect("an entry").path();
            if path.is_dir() {
                directories.push(path);
                continue;
            }
            let text = read(&path);
            if ["quinn_", "rustls::"]
                .iter()
                .any(|name| text.contains(name))
            {
                users += 1;
                let public = text
                    .lines()
                    .find(|line| line.trim_start().starts_with("pub "));
                assert_eq!(public, None, "{}", path.display());
            }
        }
    }
    assert!(users > 5, "{users}");
}
