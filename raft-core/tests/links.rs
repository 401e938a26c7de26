//! Links in the documentation lead to files that exist, and to functions and headings that exist
//! there. Every page can be reached from the README.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../..")
        .canonicalize()
        .unwrap()
}

/// The Markdown files of the top level, and all those below the crates.
fn pages() -> BTreeSet<PathBuf> {
    let entries = |folder: &Path| {
        fs::read_dir(folder)
            .unwrap()
            .map(|entry| entry.unwrap().path())
    };
    let is_ours = |path: &PathBuf| path.is_file() || path.join("Cargo.toml").exists();
    let mut paths: Vec<_> = entries(&root()).filter(is_ours).collect();
    let mut pages = BTreeSet::new();
    while let Some(path) = paths.pop() {
        if path.is_dir() && !path.ends_with("target") {
            paths.extend(entries(&path));
        } else if path.extension().is_some_and(|extension| extension == "md") {
            pages.insert(path);
        }
    }
    pages
}

/// The text and the target of each link outside code blocks.
fn links(page: &str) -> impl Iterator<Item = (&str, &str)> {
    let prose = page.split("```").step_by(2);
    prose.flat_map(|text| {
        let ends = text.match_indices("](");
        ends.map(|(at, _)| {
            let (before, after) = text.split_at(at);
            let label = before.rsplit('[').next().unwrap();
            (label, after[2..].split([')', ' ']).next().unwrap())
        })
    })
}

/// Whether a page has the heading of this anchor.
fn has_heading(page: &str, anchor: &str) -> bool {
    let lines = page.split("```").step_by(2).flat_map(str::lines);
    let mut headings = lines.filter(|line| line.starts_with('#'));
    headings.any(|heading| {
        let text = heading.trim_start_matches('#').trim().to_lowercase();
        let text = text.replace(
            |character: char| !character.is_alphanumeric() && !" -_".contains(character),
            "",
        );
        text.replace(' ', "-") == anchor
    })
}

#[test]
fn links_lead_from_the_readme_to_every_page() {
    let mut unreached = pages();
    let mut targets = vec![root().join("README.md")];
    while let Some(path) = targets.pop() {
        if unreached.remove(&path) {
            let page = fs::read_to_string(&path).unwrap();
            let files = links(&page).filter_map(|(_, target)| target.split('#').next());
            targets.extend(files.filter_map(|file| path.with_file_name(file).canonicalize().ok()));
        }
    }
    assert!(unreached.is_empty(), "no link leads to {unreached:#?}");
}

#[test]
fn links_lead_to_files_functions_and_headings() {
    let mut checked = 0;
    for path in pages() {
        let page = fs::read_to_string(&path).unwrap();
        for (label, target) in links(&page) {
            if target.contains("://") {
                continue;
            }
            let from = path.display();
            let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
            let file = match file {
                "" => path.clone(),
                file => path.parent().unwrap().join(file),
            };
            assert!(file.exists(), "{from}: {target} does not exist");
            if !anchor.is_empty() {
                let page = fs::read_to_string(&file).unwrap();
                assert!(
                    has_heading(&page, anchor),
                    "{from}: {target} has no heading"
                );
            }
            checked += 1;
            // [`function`](file.rs)
            let name = label
                .strip_prefix('`')
                .and_then(|name| name.strip_suffix('`'));
            if let Some(name) = name.filter(|name| target.ends_with(".rs") && !name.contains('.')) {
                let source = fs::read_to_string(file).unwrap();
                let name = name.rsplit("::").next().unwrap();
                let is_there = [format!("fn {name}("), format!("fn {name}<")]
                    .iter()
                    .any(|function| source.contains(function));
                assert!(is_there, "{from}: {target} has no function {name}");
            }
        }
    }
    assert!(checked > 20, "only {checked} links were found");
}
