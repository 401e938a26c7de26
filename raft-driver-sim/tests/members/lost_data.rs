//! A release that would lose data does not run, and an edited `apply` does not rewrite the past.

use std::cell::Cell;
use std::time::Duration;

use raft_core::NodeId;
use raft_driver_sim::cluster::{Cluster, Crash, Moment, Setup};
use raft_replica::files::Dir;
use raft_replica::member::{Admin, Lane, Work};
use raft_replica::{At, StateMachine};
use serde::de::IgnoredAny;
use serde::ser::SerializeStruct;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::helpers::{T, TIMEOUT, VOTERS, lead};

const A: NodeId = VOTERS[0];
const B: NodeId = VOTERS[1];
const C: NodeId = VOTERS[2];
const LOG_LIMIT: u64 = 64 << 10;
const LAST_STATE: &str = "last-state";
const REFUSAL: &str = "would lose the stored values of `old`";

#[derive(Clone, Copy, PartialEq)]
enum Release {
    Original,
    RenamedField,
    EditedApply,
    /// It reads only the first letter back.
    LossyReader,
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
        Release::LossyReader => {
            String::deserialize(from).map(|text| text.chars().take(1).collect())
        }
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
            Release::Original | Release::LossyReader => self.old += &"a".repeat(length),
            Release::RenamedField => self.new += &"a".repeat(length),
            Release::EditedApply => self.old += &"b".repeat(length),
        }
    }
}

struct Site(Cluster<'static, Text>);

impl Site {
    /// The original release has stored a text of this length, and has taken no snapshot.
    fn new(length: usize) -> Site {
        RELEASE.set(Release::Original);
        let mut setup = Setup::default();
        setup.limits.log = LOG_LIMIT;
        let mut site = Site(Cluster::new(&setup, 1, |_| Text::default(), None).unwrap());
        site.0.compare_by(|_| Ok(0));
        lead(&mut site.0, A);
        assert!(site.append(length, 0));
        site
    }

    fn stop(&mut self, node: NodeId) {
        self.0.admin(node, Admin::ShutDown(Work::Ended));
        assert!(
            self.0
                .run_until(TIMEOUT, |cluster| cluster.view(node).is_none())
                .unwrap()
        );
    }

    /// Restarts all members.
    fn ship(&mut self, release: Release) {
        VOTERS.into_iter().for_each(|node| self.stop(node));
        RELEASE.set(release);
        VOTERS.into_iter().for_each(|node| self.0.start(node));
        lead(&mut self.0, A);
    }

    fn text(&mut self, node: NodeId) -> String {
        self.0.read(node, TIMEOUT).unwrap().old.clone()
    }

    fn has_last_state(&self, node: NodeId) -> bool {
        self.0.disk(node).open(LAST_STATE).is_ok()
    }

    fn last_state(&self, node: NodeId) -> Option<Vec<u8>> {
        let file = self.0.disk(node).open(LAST_STATE).ok()?;
        let mut bytes = vec![0; file.length().unwrap() as usize];
        file.read_at(0, &mut bytes).unwrap();
        Some(bytes)
    }

    /// Kills a member, and starts it with this release. Its own commands would also run by the new
    /// rules on the others, so only its replay does.
    fn replay_with(&mut self, node: NodeId, release: Release) {
        self.0.crash(node, Crash::PowerCut);
        RELEASE.set(release);
        self.0.start(node);
        self.text(node);
        RELEASE.set(Release::Original);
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

    fn leave_free(&self, node: NodeId, bytes: u64) {
        let disk = self.0.disk(node);
        disk.set_capacity(disk.files("").iter().map(|file| file.1).sum::<u64>() + bytes);
    }
}

#[test]
fn a_rollout_that_would_lose_data_ends_at_its_first_member() {
    for (first, has_snapshot) in [(A, true), (A, false), (C, true), (C, false)] {
        let mut site = Site::new(2);
        if has_snapshot {
            site.compact(&VOTERS);
        }
        site.stop(first);
        let files = site.0.disk(first).files("");
        RELEASE.set(Release::RenamedField);
        site.0.expect_error(first, REFUSAL);
        site.0.start(first);
        assert!(site.0.error(first).unwrap().contains(REFUSAL));
        assert_eq!(site.0.disk(first).files(""), files);
        RELEASE.set(Release::Original);
        site.0.start(first);
        assert_eq!(site.text(first), "aa");
    }
}

#[test]
fn a_member_that_receives_a_snapshot_with_lost_data_stops_and_keeps_it() {
    let mut site = Site::new(2);
    site.0.crash(C, Crash::Kill);
    // This is more than the leader keeps for a follower.
    (0..20).for_each(|_| assert!(site.append(0, 20_000)));
    site.compact(&[A, B]);
    lead(&mut site.0, B);
    // The others load and write no more snapshots, so this changes only the release of C.
    RELEASE.set(Release::RenamedField);
    site.0.expect_error(C, REFUSAL);
    for starts in [true, false] {
        site.0.start(C);
        assert_eq!(site.0.view(C).is_some(), starts);
        site.0.run_for(TIMEOUT).unwrap();
        assert!(site.0.view(C).is_none() && site.0.error(C).unwrap().contains(REFUSAL));
    }
    RELEASE.set(Release::Original);
    site.0.start(C);
    assert_eq!((site.text(C), site.0.counts(C).snapshots), ("aa".into(), 1));
}

#[test]
fn an_edited_apply_changes_only_later_commands_and_the_previous_release_can_redo_those() {
    let mut site = Site::new(1);
    site.compact(&VOTERS);
    assert!(site.append(1, 0));
    site.ship(Release::EditedApply);
    assert!(site.append(1, 0));
    // A crash does not end the effect of the earlier stop.
    site.0.crash(C, Crash::Kill);
    site.0.start(C);
    assert_eq!(VOTERS.map(|node| site.text(node)), ["aab"; 3]);
    site.ship(Release::Original);
    assert_eq!(VOTERS.map(|node| site.text(node)), ["aab"; 3]);

    for node in VOTERS {
        site.stop(node);
        site.0.disk(node).remove(LAST_STATE).unwrap();
        site.0.start(node);
        assert_eq!(site.text(node), "aaa");
    }
}

#[test]
fn a_crash_at_any_step_of_a_stop_loses_nothing() {
    for crash in [Crash::Kill, Crash::TornPowerCut] {
        for step in 0..5 {
            let mut site = Site::new(1);
            site.ship(Release::Original);
            assert!(site.append(1, 0));
            site.0.crash_at(C, Moment::InJob(Lane::Apply, step), crash);
            site.stop(C);
            site.0.crash(C, crash);
            site.0.start(C);
            assert_eq!(site.text(C), "aa", "{crash:?} at {step}");
        }
    }
}

#[test]
fn a_corrupt_last_state_is_ignored() {
    let mut site = Site::new(100);
    site.stop(C);
    let file = site.0.disk(C).open(LAST_STATE).unwrap();
    file.write_at(file.length().unwrap() - 50, b"b").unwrap();
    site.0.start(C);
    assert_eq!(site.text(C), "a".repeat(100));
}

#[test]
fn the_last_state_of_another_member_is_ignored() {
    let mut site = Site::new(1);
    site.0.crash(C, Crash::Kill);
    site.stop(B);
    let bytes = site.last_state(B).unwrap();
    let copy = site.0.disk(C).create(LAST_STATE).unwrap();
    copy.write_at(0, &bytes).unwrap();
    RELEASE.set(Release::EditedApply);
    site.0.start(C);
    assert_eq!(site.text(C), "b");
    assert!(!site.has_last_state(C));
}

#[test]
fn a_stop_stores_no_large_state_and_none_on_a_full_disk() {
    for (length, free, is_stored) in [
        (100_000, 1 << 30, true),
        (100_000, 50_000, false),
        (5 << 20, 1 << 30, false),
    ] {
        let mut site = Site::new(length);
        site.leave_free(C, free);
        site.stop(C);
        assert_eq!((site.has_last_state(C), site.0.error(C)), (is_stored, None));
    }
}

#[test]
fn the_last_state_makes_way_for_a_snapshot() {
    const LENGTH: usize = 300_000;
    for free in [1 << 30, LENGTH as u64 / 2] {
        let mut site = Site::new(LENGTH);
        site.ship(Release::Original);
        assert!(site.has_last_state(C));
        site.leave_free(C, free);
        site.compact(&[C]);
        site.0.run_for(TIMEOUT).unwrap();
        site.compact(&[C]);
        assert!(!site.has_last_state(C));
        assert_eq!(site.0.disk(C).files("snapshots/").len(), 1, "{free}");
    }
}

#[test]
fn a_pause_protects_the_commands_of_members_that_are_killed() {
    for changes_leader in [false, true] {
        let mut site = Site::new(2);
        if changes_leader {
            site.0.crash(A, Crash::Kill);
            site.0.start(A);
            lead(&mut site.0, B);
        }
        site.0.run_for(Duration::from_secs(9)).unwrap();
        for node in VOTERS {
            site.replay_with(node, Release::EditedApply);
            assert_eq!(site.text(node), "aa");
        }
        site.0.crash(C, Crash::Kill);
        RELEASE.set(Release::RenamedField);
        site.0.expect_error(C, REFUSAL);
        site.0.start(C);
        assert!(site.0.error(C).unwrap().contains(REFUSAL));
    }
}

#[test]
fn a_rollout_under_writes_replays_the_same_commands_on_all_members_and_can_be_undone() {
    let mut site = Site::new(1);
    let mut files = vec![None];
    // Each of these takes a little more than half a second.
    for _ in 0..280 {
        assert!(site.append(1, 0));
        files.push(site.last_state(C));
    }
    files.dedup();
    assert_eq!(files.len(), 3, "the state is stored once a minute");
    for node in VOTERS {
        site.replay_with(node, Release::EditedApply);
    }
    let texts = VOTERS.map(|node| site.text(node));
    let kept = texts[0].trim_end_matches('b');
    assert!(
        (220..281).contains(&kept.len()) && !kept.contains('b'),
        "{kept}"
    );
    assert!(texts.iter().all(|text| *text == texts[0]), "{texts:?}");

    site.0.run_for(Duration::from_secs(10)).unwrap();
    for node in VOTERS {
        site.0.crash(node, Crash::Kill);
        site.0.disk(node).remove(LAST_STATE).unwrap();
        site.0.start(node);
        assert_eq!(site.text(node), "a".repeat(281));
    }
}

#[test]
fn an_idle_cluster_stores_its_state_once() {
    let mut site = Site::new(1);
    site.0.run_for(Duration::from_secs(10)).unwrap();
    let stored = site.last_state(C);
    assert!(stored.is_some());
    lead(&mut site.0, B);
    site.0.run_for(Duration::from_secs(130)).unwrap();
    assert_eq!(site.last_state(C), stored);
}

#[test]
fn a_crash_during_a_write_leaves_the_previous_last_state_or_the_new_one() {
    for step in 0..6 {
        let mut site = Site::new(1);
        site.0.run_for(Duration::from_secs(10)).unwrap();
        assert!(site.append(1, 0));
        let moment = Moment::InJob(Lane::Image, step);
        site.0.crash_at(C, moment, Crash::TornPowerCut);
        site.0.run_for(Duration::from_secs(6)).unwrap();
        site.replay_with(C, Release::EditedApply);
        let text = site.text(C);
        assert!(text == "aa" || text == "ab", "{text} at {step}");
    }
}

#[test]
fn a_field_that_reads_back_changed_keeps_the_log_until_it_is_declared() {
    let mut site = Site::new(1);
    site.ship(Release::LossyReader);
    let stored = site.last_state(C);
    assert!(site.append(1, 0));
    site.0.run_for(Duration::from_secs(10)).unwrap();
    site.compact(&VOTERS);
    lead(&mut site.0, B);
    site.ship(Release::LossyReader);
    assert_eq!(VOTERS.map(|node| site.text(node)), ["aa"; 3]);
    assert_eq!(site.last_state(C), stored);
    assert_eq!(site.0.disk(C).files("snapshots/"), []);

    site.0.settings_mut(C).dropped = vec!["old".to_owned()];
    site.ship(Release::LossyReader);
    site.compact(&[C]);
    assert_eq!(site.0.disk(C).files("snapshots/").len(), 1);
}
