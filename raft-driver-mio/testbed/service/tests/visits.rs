//! The chapter "A complete service".

use std::fs;
use std::path::{Path, PathBuf};

use rustix::process::Signal;
use testkit::{wait_for, wait_until};

use crate::processes::{NODES, Service, stop};

/// Waits for `N` backups of node 1, and returns them by date.
fn backups<const N: usize>(folder: &Path) -> [PathBuf; N] {
    wait_for("the backups exist", || {
        let mut paths = Vec::from_iter(
            fs::read_dir(folder)
                .unwrap()
                .map(|entry| entry.unwrap().path()),
        );
        paths.retain(|path| path.to_string_lossy().ends_with("Z-1.backup"));
        paths.sort();
        paths.try_into().ok()
    })
}

#[test]
fn the_manual_shows_the_tested_code() {
    let chapter = include_str!("../../../docs/manual/service.md");
    let code = include_str!("../examples/visits.rs");
    let blocks = chapter.split("```");
    let blocks = Vec::from_iter(blocks.filter_map(|block| block.strip_prefix("rust,ignore\n")));
    assert!(!blocks.is_empty());
    let words = |text: &str| Vec::from_iter(text.split_whitespace()).join(" ");
    for block in blocks {
        assert!(words(code).contains(&words(block)), "{block}");
    }
}

#[test]
fn the_service_becomes_ready_serves_takes_backups_and_stops_in_order() {
    let service = Service::new(env!("CARGO_BIN_EXE_visits-service"));
    let start = |id| service.start(id, &[], &[]);
    let get = |id, path| wait_for("a response", || service.call(id, path, "").ok());
    let await_readiness = |id, code| wait_until("its readiness", || get(id, "/readyz").0 == code);
    let visit = |id| service.call(id, "/visits/home", "{}").unwrap();

    let first = start(1);
    assert_eq!(get(1, "/readyz").0, 503);
    let [second, third] = [2, 3].map(start);
    NODES.into_iter().for_each(|id| await_readiness(id, 200));
    let [empty] = backups(service.root.path());
    let clock = || std::time::UNIX_EPOCH.elapsed().unwrap().as_secs();
    let taken = clock();
    assert_eq!(visit(1), (200, "1".into()));
    assert_eq!(get(2, "/visits/home"), (200, "1".into()));
    assert!(get(3, "/metrics").1.contains("raft_term"));

    stop(first, Signal::TERM);
    assert_eq!(visit(2), (200, "2".into()));
    wait_until("the date has changed", || clock() > taken);
    let first = start(1);
    let [_, latest] = backups(service.root.path());
    for (id, backup, count) in [(4, empty, "0"), (5, latest, "2")] {
        let args = ["restore", backup.to_str().unwrap()];
        let alone = [
            ("RAFT_CLUSTER", "restored"),
            ("RAFT_PEER", ""),
            ("RAFT_ALONE", "true"),
        ];
        let _restored = service.start(id, &args, &alone);
        assert_eq!(get(id, "/visits/home"), (200, count.into()));
    }

    stop(second, Signal::INT);
    stop(third, Signal::TERM);
    await_readiness(1, 503);
    stop(first, Signal::TERM);
}
