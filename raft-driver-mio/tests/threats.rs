//! Checks that the tests and faults named in docs/security.md and docs/exec.md exist, and that no QUIC or TLS type is in the public API.

use std::fs;
use std::path::{Path, PathBuf};

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// The file of `binary::module::test`, `binary::test` or `lib::module::tests::test`, and the test's name.
fn file_of(test: &str) -> (PathBuf, &str) {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    let (root, test) = match test.rsplit_once('/') {
        Some((crate_name, test)) => (here.join("..").join(crate_name), test),
        None => (here.to_owned(), test),
    };
    let parts: Vec<&str> = test.split("::").collect();
    let (name, modules) = parts.split_last().expect("a name");
    let file = match modules {
        ["lib", modules @ ..] => root.join("src").join(modules.join("/")),
        _ => root.join("tests").join(modules.join("/")),
    };
    (file.with_extension("rs"), name)
}

/// The names between backquotes in the last column of each row.
fn named(document: &str) -> Vec<Vec<&str>> {
    let rows = document.lines().filter(|line| line.starts_with("| "));
    // Skip the head of the table.
    rows.skip(1)
        .map(|row| {
            let column = row.trim_end_matches('|').rsplit('|').next();
            let column = column.expect("a column");
            column.split('`').skip(1).step_by(2).collect()
        })
        .collect()
}

#[test]
fn the_tests_and_faults_named_in_the_threat_model_exist() {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    let document = read(&here.join("docs/security.md"));
    let faults = read(&here.join("hosts/faults.py"));
    let rows = named(&document);
    assert!(rows.len() >= 16, "{} rows", rows.len());
    for names in rows {
        assert!(!names.is_empty(), "a row that nothing shows");
        for name in names {
            if name.contains("::") {
                let (file, test) = file_of(name);
                let text = read(&file);
                assert!(text.contains(&format!("fn {test}(")), "no test {name}");
            } else {
                let fault = format!("\ndef {name}(cluster, leader):");
                assert!(faults.contains(&fault), "no fault {name}");
            }
        }
    }
}

#[test]
fn the_tests_named_in_the_exec_guide_exist() {
    let document = read(&Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/exec.md"));
    let words = document.split('`').skip(1).step_by(2);
    let tests: Vec<&str> = words.filter(|word| word.contains("::")).collect();
    assert!(tests.len() >= 11, "{} tests", tests.len());
    for name in tests {
        let (file, test) = file_of(name);
        let found = read(&file).contains(&format!("fn {test}("));
        assert!(found, "no test {name}");
    }
}

/// Otherwise every breaking release of those libraries would break this crate's API. The compiler rejects `pub` on items that are not
/// reachable from outside, so any `pub` is really public.
#[test]
fn quic_and_tls_types_are_not_in_the_public_api() {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut directories = vec![here.join("src"), here.join("../raft-core/net/src")];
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
