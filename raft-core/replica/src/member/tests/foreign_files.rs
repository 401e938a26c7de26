//! A member leaves the files of other programs where they are.

use super::*;
use crate::files::Dir;
use crate::files::aside::delete_obsolete;

const CONTENT: &[u8] = b"the application's data";
const FOREIGN: [&str; 8] = [
    "log/audit.log",
    "log/2024",
    "log/upload.tmp",
    "snapshots/daily",
    "snapshots/2024-01",
    "snapshots/orders.tmp",
    "aside/notes",
    "aside/damaged/notes.txt.1",
];

fn add_foreign_files(memory: &Memory) {
    FOREIGN.iter().for_each(|name| memory.put(name, CONTENT));
}

#[track_caller]
fn assert_in_place(memory: &Memory) {
    let mut files = memory.files();
    files.retain(|_, content| content == CONTENT);
    let names: BTreeSet<&str> = files.keys().map(String::as_str).collect();
    assert_eq!(names, FOREIGN.into());
}

fn auto(id: u64) -> Settings {
    settings(id, &[1, 2, 3], Start::Auto)
}

#[test]
fn foreign_files_survive_a_bootstrap_a_compaction_and_a_healing() {
    let mut hosts = Hosts::default();
    for id in [1, 2, 3] {
        let memory = Memory::default();
        add_foreign_files(&memory);
        hosts.start(memory, auto(id));
    }
    hosts.pass(10 * T);
    hosts.compact(3);
    assert_in_place(&hosts.host(3).memory);

    let mut files = hosts.host(3).memory.files();
    files.remove("state");
    hosts.start(Memory::with(files), auto(3));
    hosts.pass(20 * T);
    hosts.write(3, "healed");
    let cluster_id = hosts.member(3).identity().unwrap();
    let memory = &hosts.host(3).memory;
    assert_in_place(memory);

    // Earlier releases moved foreign files too.
    memory.put("aside/1/log/audit.log", b"moved");
    memory.create_folder("aside/1").unwrap();
    assert!(delete_obsolete(memory, cluster_id).unwrap() > 0);
    assert_in_place(memory);
    assert!(memory.files().contains_key("aside/1/log/audit.log"));
}

#[test]
fn a_new_directory_with_a_foreign_file_under_one_of_our_names_is_refused() {
    for name in ["log/1700000000", "snapshots/2024-10", "disk", "founding"] {
        for start in [Start::Auto, Start::Found, Start::Join] {
            let memory = Memory::with([(name.to_owned(), CONTENT.to_vec())].into());
            let before = memory.files();
            let opened = open_in(&memory, settings(1, &[1, 2, 3], start), Duration::ZERO);
            let conflict = Conflict::ForeignFile(name.to_owned());
            assert!(matches!(opened, Err(OpenError::Conflict(found)) if found == conflict));
            assert_eq!(memory.files(), before);
        }
    }
}
