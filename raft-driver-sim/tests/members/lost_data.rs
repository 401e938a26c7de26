//! A member whose release has lost data says so, and keeps the files that still have it.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use raft_core::{LogIndex, NodeId};
use raft_driver_sim::cluster::{Cluster, Crash, Moment, Setup, SimDir};
use raft_driver_sim::{Random, Stream};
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
    /// The same, but no check reports it. This stands for `DROPPED`, which is a constant and would need another type.
    DeclaredRename,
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
        Release::RenamedField | Release::DeclaredRename => {
            IgnoredAny::deserialize(from).map(|_| String::new())
        }
        _ => String::deserialize(from),
    }
}

impl Serialize for Text {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let is_declared = RELEASE.get() == Release::DeclaredRename;
        let mut fields = serializer.serialize_struct("Text", 1 + usize::from(is_declared))?;
        if is_declared {
            fields.serialize_field("new", &self.new)?;
        }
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
            Release::RenamedField | Release::DeclaredRename => self.new += &"a".repeat(length),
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
        self.restart(release);
        lead(&mut self.0, A);
    }

    fn restart(&mut self, release: Release) {
        self.0.run_for(2 * T).unwrap();
        for node in VOTERS {
            self.0.admin(node, Admin::ShutDown(Work::Ended));
        }
        self.0.run_for(TIMEOUT).unwrap();
        RELEASE.set(release);
        VOTERS.into_iter().for_each(|node| self.0.start(node));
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

    fn set_capacity(&self, bytes: u64) {
        for node in VOTERS {
            self.0.disk(node).set_capacity(bytes);
        }
    }

    /// Writes until the disks are full, and shows that neither time nor a restart of the leader ends that.
    fn assert_stays_full(&mut self) {
        assert!((0..100).any(|_| !self.append(0, 2_000)));
        self.0.run_for(100 * T).unwrap();
        let leader = self.0.leader().unwrap();
        self.0.crash(leader, Crash::Kill);
        self.0.run_for(TIMEOUT).unwrap();
        self.0.start(leader);
        self.0.run_for(100 * T).unwrap();
        assert!(!self.append(0, 2_000));
    }

    /// The writes need several snapshots.
    fn assert_writes_resume(&mut self) {
        self.0.run_for(Duration::from_secs(10)).unwrap();
        (0..40).for_each(|_| assert!(self.append(0, 2_000)));
    }

    /// Moves the only folder in `kept/` to another disk.
    fn move_kept(&self, node: NodeId) -> SimDir {
        let (disk, other) = (
            self.0.disk(node),
            SimDir::new(Random::new(0, Stream::Network)),
        );
        for folder in ["log", "snapshots"] {
            other.create_folder(folder).unwrap();
        }
        for (name, length) in disk.files("kept/") {
            let mut bytes = vec![0; length as usize];
            disk.open(&name).unwrap().read_at(0, &mut bytes).unwrap();
            let copy = other.create(name.splitn(3, '/').last().unwrap()).unwrap();
            copy.write_at(0, &bytes).unwrap();
            disk.remove(&name).unwrap();
        }
        other
    }

    /// Replays the files that a node has kept.
    fn recover(mut self, node: NodeId) -> String {
        self.0.crash(node, Crash::PowerCut);
        replay(self.move_kept(node))
    }
}

/// The text that the original release finds in these files.
fn replay(files: SimDir) -> String {
    RELEASE.set(Release::Original);
    let history = History::open(Arc::new(files)).unwrap();
    let end = LogIndex(history.last().index.0 + 1);
    let replay = history.replay(Text::default(), Some(end)).unwrap();
    replay.replica().state().old.clone()
}

#[test]
fn a_stop_before_the_replay_has_ended_hides_no_loss() {
    let mut site = Site::after(Release::Original, 1);
    site.0.admin(C, Admin::ShutDown(Work::Ended));
    site.0.run_for(TIMEOUT).unwrap();
    RELEASE.set(Release::EditedApply);
    // This run stops before it has reached the state that the original release has recorded.
    site.0.start(C);
    site.0.set_stalled(C, Lane::Apply, true);
    site.0.run_for(T).unwrap();
    site.0.admin(C, Admin::ShutDown(Work::Ended));
    site.0.run_for(T).unwrap();
    site.0.set_stalled(C, Lane::Apply, false);
    assert!(
        site.0
            .run_until(TIMEOUT, |it| it.view(C).is_none())
            .unwrap()
    );
    site.0.start(C);
    site.0.read(C, TIMEOUT).unwrap();
    assert_eq!(site.reports(), [false, false, true]);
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
fn the_files_are_kept_once_across_leaders_and_restarts_until_they_are_deleted() {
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
fn a_download_waits_for_the_check_of_the_replay_across_a_leader_change() {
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

/// "Get lost data back" must count such a follower like one with `kept/`, although it has never run the faulty release.
#[test]
fn a_follower_of_the_previous_release_is_intact_only_if_it_has_installed_no_snapshot() {
    for lags in [false, true] {
        let mut site = Site::after(Release::RenamedField, 1);
        site.0.crash(C, Crash::Kill);
        site.0.run_for(TIMEOUT).unwrap();
        assert!(!lags || site.append(0, 0));
        site.compact(&[A, B]);
        lead(&mut site.0, B);
        // The others load and write no more snapshots, so this changes only the release of C.
        RELEASE.set(Release::Original);
        site.0.start(C);
        let text = site.0.read(C, TIMEOUT).unwrap().old.clone();
        assert_eq!((site.reports()[2], site.copies()), (false, [1, 1, 0]));
        let expected = if lags { (1, "") } else { (0, "aa") };
        assert_eq!((site.0.counts(C).snapshots, &*text), expected);
        assert_eq!(site.recover(A), "aa");
    }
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
fn a_crash_at_any_step_loses_neither_the_copy_nor_the_report() {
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
fn writes_resume_when_kept_files_that_fill_the_disks_are_moved_in_ci() {
    let mut site = Site::after(Release::EditedApply, STORED);
    site.set_capacity(3 * STORED as u64);
    site.compact(&VOTERS);
    site.assert_stays_full();
    assert_eq!((site.reports(), site.copies()), ([true; 3], [1; 3]));
    let moved = VOTERS.map(|node| site.move_kept(node));
    site.assert_writes_resume();
    for copy in moved {
        assert!(replay(copy) == "a".repeat(STORED + 1));
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn writes_resume_after_each_remedy_for_a_copy_that_does_not_fit_in_ci() {
    for release in [None, Some(Release::Original), Some(Release::DeclaredRename)] {
        // The disks are large enough for the original release, but not for a copy of the log.
        let mut site = Site::after(Release::RenamedField, 3_000);
        (0..8).for_each(|_| assert!(site.append(0, 5_000)));
        site.set_capacity(3 * LOG_LIMIT / 2);
        site.compact(&VOTERS);
        site.assert_stays_full();
        assert_eq!((site.reports(), site.copies()), ([true; 3], [0; 3]));
        match release {
            Some(release) => site.restart(release),
            None => site.set_capacity(u64::MAX),
        }
        site.assert_writes_resume();
        site.compact(&VOTERS);
        assert_eq!(site.copies(), [usize::from(release.is_none()); 3]);
        let text = match release {
            Some(_) => site.0.read(B, TIMEOUT).unwrap().old.clone(),
            None => site.recover(B),
        };
        let is_dropped = release == Some(Release::DeclaredRename);
        assert_eq!(text.len(), if is_dropped { 0 } else { 3_001 });
    }
}

#[test]
fn a_later_loss_of_the_same_field_gets_its_own_copy_up_to_a_limit() {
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
#[ignore = "slow: .ci/run runs it"]
fn no_write_is_refused_on_a_disk_of_the_documented_size_in_ci() {
    for length in [1_000, 30_000, STORED, 4 * STORED] {
        let mut site = Site::after(Release::EditedApply, length);
        site.set_capacity(4 * length as u64 + 2 * LOG_LIMIT);
        for leader in [B, C, A] {
            lead(&mut site.0, leader);
            for _ in 0..40 {
                assert!(site.append(0, 2_000 + length / 100), "{length}");
            }
        }
        assert_eq!(site.copies(), [1; 3], "{length}");
        assert_eq!(site.recover(A).len(), length + 1);
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_least_disk_holds_the_kept_log_beside_three_snapshots_and_the_reserve_in_ci() {
    for holds_log in [false, true] {
        let mut site = Site::after(Release::EditedApply, STORED);
        (0..6).for_each(|_| assert!(site.append(0, 5_000)));
        let [snapshot, log] = ["snapshots/", "log/"].map(|folder| {
            let files = site.0.disk(A).files(folder);
            files.iter().map(|it| it.1).sum::<u64>()
        });
        let small_files = 4_000;
        site.set_capacity(3 * snapshot + LOG_LIMIT + small_files + u64::from(holds_log) * log);
        site.compact(&VOTERS);
        assert_eq!(site.copies(), [1; 3]);
        assert_eq!((0..40).all(|_| site.append(0, 2_000)), holds_log);
    }
}

#[test]
fn a_lagging_follower_keeps_its_files_even_if_the_majority_needs_it() {
    let mut site = without_space_for_a_copy(&[]);
    let before = site.snapshot(C);
    site.0.crash(C, Crash::Kill);
    site.0.run_for(TIMEOUT).unwrap();
    (0..20).for_each(|_| assert!(site.append(0, 20_000)));
    site.compact(&[A, B]);
    site.leave_free(C, 20_000);
    site.0.start(C);
    lead(&mut site.0, B);
    site.0.crash(B, Crash::Kill);
    site.0.run_for(200 * T).unwrap();
    assert_eq!(site.snapshot(C), before);
    site.0.disk(C).set_capacity(u64::MAX);
    site.assert_writes_resume();
    assert_eq!(site.recover(C).len(), STORED + 1);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_folder_that_cannot_be_created_holds_back_snapshots_until_it_can_in_ci() {
    let mut site = Site::after(Release::RenamedField, STORED);
    let before = site.snapshot(C);
    for node in VOTERS {
        let file = site.0.disk(node).create("kept").unwrap();
        file.write_at(0, b"a file").unwrap();
        site.leave_free(node, 3 * STORED as u64);
    }
    site.compact(&VOTERS);
    assert!(site.append(0, 0));
    assert_eq!((site.reports(), site.snapshot(C)), ([true; 3], before));
    for node in VOTERS {
        site.0.disk(node).remove("kept").unwrap();
    }
    site.assert_writes_resume();
    assert_eq!(site.recover(C).len(), STORED + 1);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_copy_is_renewed_after_another_program_has_filled_the_disks_in_ci() {
    // The copy does not fit, or only the copy does.
    for free in [5_000, 60_000] {
        let mut site = Site::after(Release::EditedApply, STORED);
        VOTERS
            .into_iter()
            .for_each(|node| site.leave_free(node, free));
        site.compact(&VOTERS);
        assert!(!site.append(0, 0));
        // Only A still lacks the space, so it stores this entry after its first copy.
        for node in [B, C] {
            site.0.disk(node).set_capacity(u64::MAX);
        }
        site.0.run_for(TIMEOUT).unwrap();
        assert!(
            site.0
                .call(B, &(1, String::new()), TIMEOUT)
                .unwrap()
                .is_ok()
        );
        site.0.run_for(TIMEOUT).unwrap();
        let stored = site.stats(A).log.unwrap().applied;
        site.set_capacity(u64::MAX);
        site.0.run_for(TIMEOUT).unwrap();
        site.compact(&VOTERS);
        assert_eq!(site.copies(), [1; 3], "{free}");
        let copy = site.move_kept(A);
        assert!(History::open(Arc::new(copy.clone())).unwrap().last().index >= stored);
        assert!(replay(copy).starts_with(&"a".repeat(STORED + 1)));
    }
}
