//! A member whose release has lost data says so, and keeps the files that still have it.

use std::cell::Cell;
use std::sync::Arc;

use raft_core::{LogIndex, NodeId};
use raft_driver_sim::cluster::{Cluster, Crash, Moment, Setup};
use raft_replica::files::Dir;
use raft_replica::member::{Admin, Condition, History, Lane, Stats, Work};
use raft_replica::{At, StateMachine};
use serde::de::IgnoredAny;
use serde::ser::SerializeStruct;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::helpers::{T, TIMEOUT, VOTERS, lead};

const A: NodeId = VOTERS[0];
const B: NodeId = VOTERS[1];
const C: NodeId = VOTERS[2];
const LOG_LIMIT: u64 = 64 << 10;
/// The length of the text in the first snapshot.
const STORED: usize = 150_000;
/// Appending this much empties the text instead.
const CLEAR: usize = usize::MAX;
/// Preserving the files takes fewer calls of the file system.
const MAX_COPY_STEPS: u64 = 40;

#[derive(Clone, Copy, PartialEq)]
enum Release {
    Original,
    RenamedField,
    EditedApply,
}

thread_local! {
    static RELEASE: Cell<Release> = const { Cell::new(Release::Original) };
}

/// Each release stores only one of the fields.
#[derive(Clone, Default, Deserialize)]
#[serde(default)]
struct Text {
    #[serde(deserialize_with = "unless_renamed")]
    old: String,
    new: String,
}

fn unless_renamed<'a, D: Deserializer<'a>>(from: D) -> Result<String, D::Error> {
    match RELEASE.get() {
        Release::RenamedField => IgnoredAny::deserialize(from).map(|_| String::new()),
        _ => String::deserialize(from),
    }
}

impl Serialize for Text {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut fields = serializer.serialize_struct("Text", 1)?;
        match RELEASE.get() {
            Release::RenamedField => fields.serialize_field("new", &self.new)?,
            _ => fields.serialize_field("old", &self.old)?,
        }
        fields.end()
    }
}

impl StateMachine for Text {
    /// How much to append, and a padding for the log.
    type Command = (usize, String);
    type Answer = ();

    fn apply(&mut self, (length, _): Self::Command, _: &At) {
        match RELEASE.get() {
            _ if length == CLEAR => *self = Text::default(),
            Release::Original => self.old += &"a".repeat(length),
            Release::RenamedField => self.new += &"a".repeat(length),
            Release::EditedApply => self.old += &"b".repeat(length),
        }
    }
}

struct Site(Cluster<'static, Text>);

impl Site {
    /// The original release has left a snapshot of this length, and one more letter in the log.
    fn after(release: Release, length: usize) -> Site {
        RELEASE.set(Release::Original);
        let mut setup = Setup::default();
        setup.limits.log = LOG_LIMIT;
        let mut site = Site(Cluster::new(&setup, 1, |_| Text::default(), None).unwrap());
        site.0.compare_by(|_| Ok(0));
        assert!(site.append(length, 0));
        site.compact(&VOTERS);
        assert!(site.append(1, 0));
        site.ship(release);
        site
    }

    fn ship(&mut self, release: Release) {
        self.0.run_for(2 * T).unwrap();
        for node in VOTERS {
            self.0.admin(node, Admin::ShutDown(Work::Ended));
        }
        self.0.run_for(TIMEOUT).unwrap();
        RELEASE.set(release);
        VOTERS.into_iter().for_each(|node| self.0.start(node));
        lead(&mut self.0, A);
    }

    fn append(&mut self, length: usize, padding: usize) -> bool {
        let result = self
            .0
            .call(A, &(length, "p".repeat(padding)), TIMEOUT)
            .unwrap();
        self.0.run_for(T).unwrap();
        result.is_ok()
    }

    fn compact(&mut self, nodes: &[NodeId]) {
        for node in nodes {
            self.0.admin(*node, Admin::Compact);
        }
        self.0.run_for(4 * T).unwrap();
    }

    fn stats(&self, node: NodeId) -> Stats {
        self.0.member(node).unwrap().member().stats()
    }

    fn snapshot(&self, node: NodeId) -> LogIndex {
        self.stats(node).log.unwrap().snapshot
    }

    fn reports(&self) -> [bool; 3] {
        VOTERS.map(|node| {
            self.stats(node)
                .conditions
                .contains(&Condition::DataLeftBehind)
        })
    }

    fn copies(&self) -> [usize; 3] {
        VOTERS.map(|node| {
            self.0
                .disk(node)
                .files("kept/")
                .iter()
                .filter(|it| it.0.ends_with("/state"))
                .count()
        })
    }

    fn leave_free(&self, node: NodeId, bytes: u64) {
        let disk = self.0.disk(node);
        disk.set_capacity(disk.files("").iter().map(|it| it.1).sum::<u64>() + bytes);
    }

    /// Replaces the files of a node with those that it has kept, and replays them with the original release.
    fn recover(mut self, node: NodeId) -> String {
        self.0.crash(node, Crash::PowerCut);
        RELEASE.set(Release::Original);
        let disk = self.0.disk(node).clone();
        for (name, _) in disk
            .files("")
            .iter()
            .filter(|it| !it.0.starts_with("kept/"))
        {
            disk.remove(name).unwrap();
        }
        for (name, _) in disk.files("kept/") {
            disk.rename(&name, name.splitn(3, '/').last().unwrap())
                .unwrap();
        }
        let history = History::open(Arc::new(disk)).unwrap();
        let end = LogIndex(history.last().index.0 + 1);
        history
            .replay(Text::default(), Some(end))
            .unwrap()
            .replica()
            .state()
            .old
            .clone()
    }
}

#[test]
fn a_loss_is_reported_at_every_start_until_a_rollback() {
    for release in [Release::RenamedField, Release::EditedApply] {
        let mut site = Site::after(release, 1);
        assert!(site.append(1, 0));
        site.ship(release);
        assert_eq!(site.reports(), [true; 3]);
        site.ship(Release::Original);
        site.compact(&VOTERS);
        assert_eq!((site.reports(), site.copies()), ([false; 3], [0; 3]));
        assert_eq!(site.0.read(B, TIMEOUT).unwrap().old, "aaa");
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_files_are_kept_once_across_leaders_and_restarts_until_they_are_deleted_in_ci() {
    for release in [Release::RenamedField, Release::EditedApply] {
        let mut site = Site::after(release, 1);
        for leader in [B, C] {
            assert!(site.append(1, 0));
            lead(&mut site.0, leader);
            site.compact(&VOTERS);
            site.ship(release);
            assert_eq!((site.reports(), site.copies()), ([true; 3], [1; 3]));
        }
        for (name, _) in site.0.disk(C).files("kept/") {
            site.0.disk(C).remove(&name).unwrap();
        }
        site.0.run_for(TIMEOUT).unwrap();
        assert_eq!(site.reports(), [true, true, false]);
        assert_eq!(site.recover(B), "aaa");
    }
}

#[test]
fn the_files_are_kept_before_a_snapshot_is_installed() {
    let mut site = Site::after(Release::RenamedField, 1);
    site.0.crash(C, Crash::Kill);
    site.0.run_for(TIMEOUT).unwrap();
    // This is more than the leader keeps for a follower.
    (0..20).for_each(|_| assert!(site.append(0, 20_000)));
    assert!(site.append(1, 0));
    site.compact(&[A, B]);
    site.0.start(C);
    assert_eq!(site.0.read(C, TIMEOUT).unwrap().new, "aa");
    assert_eq!((site.0.counts(C).snapshots, site.reports()), (1, [true; 3]));
    assert_eq!(site.recover(C), "aa");
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_download_waits_for_the_check_of_the_replay_across_a_leader_change_in_ci() {
    let mut site = Site::after(Release::Original, 1);
    site.0.admin(C, Admin::ShutDown(Work::Ended));
    site.0.run_for(TIMEOUT).unwrap();
    (0..20).for_each(|_| assert!(site.append(0, 20_000)));
    site.compact(&[A, B]);
    RELEASE.set(Release::EditedApply);
    site.0.start(C);
    site.0.set_stalled(C, Lane::Apply, true);
    site.0.run_for(TIMEOUT).unwrap();
    lead(&mut site.0, B);
    site.0.run_for(TIMEOUT).unwrap();
    site.0.set_stalled(C, Lane::Apply, false);
    assert_eq!(site.0.read(C, TIMEOUT).unwrap().old, "aa");
    assert_eq!((site.reports()[2], site.copies()), (true, [0, 0, 1]));
    assert_eq!(site.recover(C), "aa");
}

#[test]
fn the_copy_of_a_failed_snapshot_is_renewed_after_a_rollback_has_stored_more() {
    let mut site = Site::after(Release::RenamedField, 1);
    let before = site.snapshot(C);
    let after_copy = Moment::InJob(Lane::Image, MAX_COPY_STEPS);
    site.0.crash_at(C, after_copy, Crash::Kill);
    site.compact(&[C]);
    site.0.start(C);
    assert_eq!((site.copies()[2], site.snapshot(C)), (1, before));
    site.ship(Release::Original);
    assert!(site.append(5, 0));
    site.ship(Release::RenamedField);
    site.compact(&[C]);
    assert!(site.snapshot(C) > before);
    assert_eq!(site.recover(C).len(), 7);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_crash_at_any_step_loses_neither_the_copy_nor_the_report_in_ci() {
    for crash in [Crash::Kill, Crash::TornPowerCut] {
        for step in 0..=MAX_COPY_STEPS {
            let mut site = Site::after(Release::RenamedField, 1);
            site.0.crash_at(B, Moment::InJob(Lane::Image, step), crash);
            site.compact(&[B]);
            assert!(site.0.view(B).is_none());
            assert!(
                step < MAX_COPY_STEPS || site.copies() == [0, 1, 0],
                "the copy has more steps"
            );
            site.0.start(B);
            assert!(site.append(1, 0));
            assert_eq!(site.reports(), [true; 3], "{crash:?} at {step}");
            site.compact(&[B]);
            assert!(site.recover(B).starts_with("aa"), "{crash:?} at {step}");
        }
    }
}

/// The disks of these nodes have space for the next snapshot, but not for a copy of the log.
fn without_space_for_a_copy(nodes: &[NodeId]) -> Site {
    let mut site = Site::after(Release::RenamedField, STORED);
    (0..6).for_each(|_| assert!(site.append(0, 5_000)));
    nodes.iter().for_each(|node| site.leave_free(*node, 20_000));
    site
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_copy_that_does_not_fit_postpones_the_snapshot_while_the_cluster_accepts_writes_in_ci() {
    let mut site = without_space_for_a_copy(&[C]);
    let before = site.snapshot(C);
    for _ in 0..20 {
        site.compact(&[C]);
        assert!(site.append(0, 0));
    }
    assert_eq!(site.snapshot(C), before);
    site.0.disk(C).set_capacity(u64::MAX);
    site.0.run_for(TIMEOUT).unwrap();
    site.compact(&[C]);
    assert!(site.snapshot(C) > before);
    assert_eq!(site.recover(C).len(), STORED + 1);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn files_are_given_up_when_the_cluster_refuses_writes_and_the_report_stays_in_ci() {
    for has_copies in [false, true] {
        let mut site = without_space_for_a_copy(if has_copies { &[] } else { &VOTERS });
        site.compact(&VOTERS);
        VOTERS
            .into_iter()
            .for_each(|node| site.leave_free(node, 10_000));
        let before = site.snapshot(C);
        assert!((0..20).any(|_| !site.append(0, 2_000)));
        assert!((0..120).any(|_| site.append(0, 2_000)), "{has_copies}");
        site.0.run_for(TIMEOUT).unwrap();
        assert_eq!(site.reports(), [true; 3]);
        // A majority is enough, so the last voter still has the data.
        match has_copies {
            true => assert_eq!(site.copies(), [0, 0, 1]),
            false => assert_eq!(site.snapshot(C), before),
        }
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_later_loss_of_the_same_field_gets_its_own_copy_up_to_a_limit_in_ci() {
    let mut site = Site::after(Release::RenamedField, 1);
    for copies in [1, 2, 3, 3] {
        site.compact(&VOTERS);
        assert_eq!(site.copies(), [copies; 3]);
        // This keeps the rollback from being a loss too.
        assert!(site.append(CLEAR, 0));
        site.compact(&VOTERS);
        site.ship(Release::Original);
        assert!(site.append(1, 0));
        site.compact(&VOTERS);
        site.ship(Release::RenamedField);
    }
}

#[test]
fn a_snapshot_waits_if_the_kept_files_would_fill_the_disk() {
    let mut site = Site::after(Release::EditedApply, STORED);
    VOTERS
        .into_iter()
        .for_each(|node| site.leave_free(node, 2 * STORED as u64 - 10_000));
    for leader in [B, C, A] {
        lead(&mut site.0, leader);
        site.compact(&VOTERS);
        (0..10).for_each(|_| assert!(site.append(0, 0)));
    }
    site.ship(Release::Original);
    assert_eq!(site.reports(), [false; 3]);
    assert!(site.0.read(B, TIMEOUT).unwrap().old == "a".repeat(STORED + 1));
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_lagging_follower_gives_its_files_up_only_when_the_majority_needs_it_in_ci() {
    let mut site = without_space_for_a_copy(&[]);
    let before = site.snapshot(C);
    site.0.crash(C, Crash::Kill);
    site.0.run_for(TIMEOUT).unwrap();
    (0..20).for_each(|_| assert!(site.append(0, 20_000)));
    site.compact(&[A, B]);
    site.leave_free(C, 20_000);
    site.0.start(C);
    lead(&mut site.0, B);
    (0..120).for_each(|_| assert!(site.append(0, 0)));
    assert_eq!(site.snapshot(C), before);
    site.0.crash(B, Crash::Kill);
    assert!((0..120).any(|_| site.append(0, 0)));
    site.0.start(B);
    assert_eq!((site.reports(), site.copies()), ([true; 3], [1, 1, 0]));
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_folder_that_cannot_be_created_ends_neither_the_writes_nor_the_report_in_ci() {
    let mut site = Site::after(Release::RenamedField, STORED);
    for node in VOTERS {
        site.0
            .disk(node)
            .create("kept")
            .unwrap()
            .write_at(0, b"a file")
            .unwrap();
        site.leave_free(node, 2 * STORED as u64);
    }
    assert!((0..100).any(|_| !site.append(0, 2_000)));
    assert!((0..120).any(|_| site.append(0, 2_000)));
    assert_eq!(site.reports(), [true; 3]);
    VOTERS
        .into_iter()
        .for_each(|node| site.0.disk(node).remove("kept").unwrap());
    site.0.run_for(TIMEOUT).unwrap();
    site.ship(Release::RenamedField);
    assert_eq!(site.reports(), [true; 3]);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn nothing_is_given_up_while_another_program_fills_the_disks_in_ci() {
    // The copy does not fit, or only the copy does.
    for free in [5_000, 60_000] {
        let mut site = Site::after(Release::EditedApply, STORED);
        VOTERS
            .into_iter()
            .for_each(|node| site.leave_free(node, free));
        site.compact(&VOTERS);
        site.0.run_for(200 * T).unwrap();
        assert!(!site.append(0, 0));
        VOTERS
            .into_iter()
            .for_each(|node| site.0.disk(node).set_capacity(u64::MAX));
        site.0.run_for(TIMEOUT).unwrap();
        site.compact(&VOTERS);
        assert_eq!(site.copies(), [1; 3], "{free}");
        assert!(site.recover(A) == "a".repeat(STORED + 1));
    }
}
