//! Ships a renamed field, and follows "Get lost data back".

use std::collections::BTreeMap;

use raft_driver_mio::status::Condition;
use raft_driver_mio::{
    At, Handle, Replicated, Settings, Start, StateMachine, Work, replicate, restore,
};

use super::replay::procedure::copy_folder;
use super::upgrades::{Original, Visit};
use crate::common::cluster::alone;
use crate::common::{directory, wait_until};

include!("kept_data.rs");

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
            .and_modify(|it| *it += 1)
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

fn reports(node: &Handle) -> bool {
    node.status()
        .unwrap()
        .conditions
        .contains(&Condition::DataLeftBehind)
}

fn backup_warns(node: &Replicated<impl Storage>) -> bool {
    let dir = directory();
    let path = dir.path().join("log");
    let log = tracing_subscriber::fmt().with_writer(std::fs::File::create(&path).unwrap());
    let backup = || node.backup(dir.path().join("backup"));
    tracing::subscriber::with_default(log.finish(), backup).unwrap();
    let log = std::fs::read_to_string(path).unwrap();
    log.contains("backup_lacks_data")
}

#[track_caller]
fn stop(node: &Replicated<impl Storage>, is_reported: bool) {
    wait_until("the node is ready", || node.latest().is_ready());
    assert_eq!(reports(node), is_reported);
    assert_eq!(backup_warns(node), is_reported);
    node.shutdown(Work::Ended);
    node.join().unwrap();
}

#[test]
fn the_guide_shows_the_tested_code() {
    super::assert_shows(
        include_str!("../../docs/reference/versions.md"),
        &[include_str!("kept_data.rs")],
    );
}

#[test]
fn a_rollback_or_the_kept_files_bring_a_renamed_field_back() {
    let root = directory();
    let [dir, copy, backup, good, bad] =
        ["dir", "copy", "backup", "good", "bad"].map(|it| root.path().join(it));
    // The second round begins with a rollback.
    for count in [1, 3] {
        let old = replicate(settings(&dir), Original::default()).unwrap();
        assert_eq!(old.propose(visit()), Ok(count));
        old.compact().unwrap();
        stop(&old, false);
        let new = replicate(settings(&dir), Renamed::default()).unwrap();
        assert_eq!(new.propose(visit()), Ok(1));
        if count == 3 {
            new.compact().unwrap();
        }
        stop(&new, true);
    }
    let new = replicate(settings(&dir), Renamed::default()).unwrap();
    assert!(reports(&new));
    let kept = std::fs::read_dir(dir.join("kept")).unwrap().next().unwrap();
    std::fs::rename(kept.unwrap().path(), &copy).unwrap();
    wait_until("the report has ended", || !reports(&new));
    assert!(
        std::fs::read_to_string(copy.join("reason"))
            .unwrap()
            .contains("`pages`")
    );

    back_up_kept(&copy, Original::default(), &backup).unwrap();
    let restored = restore(settings(&good), Original::default(), &backup).unwrap();
    assert_eq!(restored.propose(visit()), Ok(5));
    stop(&restored, false);
    stop(
        &restore(settings(&bad), Renamed::default(), &backup).unwrap(),
        true,
    );
    stop(
        &replicate(settings(&bad), Renamed::default()).unwrap(),
        true,
    );
}

/// Replays a copy to its end, as `back_up_kept` does.
fn last_state<S: Storage + Clone>(copy: &Path, initial: S) -> S {
    let history = History::open(copy).unwrap();
    let end = LogIndex(history.last().index.0 + 1);
    history.replay(initial, end).unwrap().state().clone()
}

#[test]
fn a_repair_in_place_counts_every_visit_once() {
    let root = directory();
    let [dir, copy] = ["dir", "copy"].map(|it| root.path().join(it));
    let [before, until_snapshot, after_snapshot] = [1, 2, 4];
    let old = replicate(settings(&dir), Original::default()).unwrap();
    (0..before).for_each(|_| _ = old.propose(visit()).unwrap());
    old.compact().unwrap();
    stop(&old, false);
    let new = replicate(settings(&dir), Renamed::default()).unwrap();
    (0..until_snapshot).for_each(|_| _ = new.propose(visit()).unwrap());
    new.compact().unwrap();
    (0..after_snapshot).for_each(|_| _ = new.propose(visit()).unwrap());
    stop(&new, true);

    let kept = std::fs::read_dir(dir.join("kept")).unwrap().next().unwrap();
    copy_folder(&kept.unwrap().path(), &copy);
    let new = replicate(settings(&dir), Renamed::default()).unwrap();
    let whole = last_state(&copy, Original::default()).pages["home"];
    let partial = last_state(&copy, Renamed::default()).counts["home"];
    assert_eq!((whole, partial), (before + until_snapshot, until_snapshot));
    (partial..whole).for_each(|_| _ = new.propose(visit()).unwrap());
    assert!(reports(&new));
    std::fs::remove_dir_all(dir.join("kept")).unwrap();
    wait_until("the report has ended", || !reports(&new));
    stop(&new, false);

    let repaired = replicate(settings(&dir), Renamed::default()).unwrap();
    let total = before + until_snapshot + after_snapshot;
    assert_eq!(repaired.read(|it| it.counts["home"]), Ok(total));
    stop(&repaired, false);
}
