//! Ships a release that renames a field, and follows the remedies of its error.

use std::collections::BTreeMap;
use std::path::Path;

use raft_driver_mio::error::StartError;
use raft_driver_mio::{At, Handle, Settings, Start, StateMachine, Work, replicate, restore};

use super::upgrades::{Original, Visit};
use crate::common::cluster::alone;
use crate::common::{directory, files};

#[derive(Clone, Default, serde::Serialize, serde::Deserialize)]
struct Renamed {
    #[serde(default)]
    counts: BTreeMap<String, u64>,
}

impl StateMachine for Renamed {
    type Command = Visit;
    type Answer = u64;

    fn apply(&mut self, Visit::Visit { page }: Visit, _: &At) -> u64 {
        *self
            .counts
            .entry(page)
            .and_modify(|count| *count += 1)
            .or_insert(1)
    }
}

fn settings(dir: &Path) -> Settings {
    alone("visits", dir).with_start(Start::Auto)
}

fn visit() -> Visit {
    let page = "home".to_owned();
    Visit::Visit { page }
}

fn stop(node: &Handle) {
    node.shutdown(Work::Ended);
    node.join().unwrap();
}

#[track_caller]
fn assert_refused<T>(started: Result<T, StartError>, field: &str, file: &Path) {
    let Err(StartError::DataLoss(loss)) = started else {
        panic!("the start was not refused");
    };
    assert_eq!(loss.fields, [field]);
    assert!(loss.file.starts_with(file), "{loss}");
    for remedy in ["go back", "serde(rename)", "DROPPED"] {
        assert!(loss.to_string().contains(remedy), "{loss}");
    }
}

#[test]
fn a_release_that_would_lose_a_field_changes_no_file_unless_the_loss_is_declared() {
    for file in ["last-state", "snapshots"] {
        let dir = directory();
        let dir = dir.path();
        let old = replicate(settings(dir), Original::default()).unwrap();
        assert_eq!(old.propose(visit()), Ok(1));
        if file == "snapshots" {
            old.compact().unwrap();
        }
        stop(&old);
        let before = files(dir);
        let new = replicate(settings(dir), Renamed::default());
        assert_refused(new, "pages", &dir.join(file));
        assert!(files(dir) == before);

        let old = replicate(settings(dir), Original::default()).unwrap();
        assert_eq!(old.propose(visit()), Ok(2));
        stop(&old);
        let mut declared = settings(dir);
        declared.dropped = vec!["pages".to_owned()];
        let new = replicate(declared, Renamed::default()).unwrap();
        assert_eq!(new.propose(visit()), Ok(1));
        stop(&new);
    }
}

#[test]
fn a_restore_that_would_lose_a_field_bootstraps_nothing() {
    let root = directory();
    let [dir, backup, new] = ["dir", "backup", "new"].map(|name| root.path().join(name));
    let old = replicate(settings(&dir), Original::default()).unwrap();
    assert_eq!(old.propose(visit()), Ok(1));
    old.backup(&backup).unwrap();
    stop(&old);
    let refused = restore(settings(&new), Renamed::default(), &backup);
    assert_refused(refused, "pages", &backup);
    let restored = restore(settings(&new), Original::default(), &backup).unwrap();
    assert_eq!(restored.propose(visit()), Ok(2));
    stop(&restored);
}

#[test]
fn without_the_last_state_the_previous_release_rebuilds_everything_from_the_log() {
    let root = directory();
    let dir = root.path().join("dir");
    let old = replicate(settings(&dir), Original::default()).unwrap();
    assert_eq!(old.propose(visit()), Ok(1));
    // Nothing has stored the old name, so the new release starts.
    old.abort();
    old.join().unwrap();
    let new = replicate(settings(&dir), Renamed::default()).unwrap();
    assert_eq!(new.propose(visit()), Ok(2));
    stop(&new);

    let last_state = dir.join("last-state");
    assert!(
        replicate(settings(&dir), Original::default()).is_err_and(|error| {
            error.to_string().contains("last-state")
                && error.to_string().contains("move this file away")
        })
    );
    std::fs::rename(last_state, root.path().join("last-state")).unwrap();
    let old = replicate(settings(&dir), Original::default()).unwrap();
    assert_eq!(old.propose(visit()), Ok(3));
    stop(&old);
}
