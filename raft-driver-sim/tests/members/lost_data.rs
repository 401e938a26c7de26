//! A release that would lose data does not run, and an edited `apply` does not rewrite the past after an orderly stop.

use std::cell::Cell;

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
            Release::Original => self.old += &"a".repeat(length),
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
                .run_until(TIMEOUT, |it| it.view(node).is_none())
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
        disk.set_capacity(disk.files("").iter().map(|it| it.1).sum::<u64>() + bytes);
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
    let file = site.0.disk(B).open(LAST_STATE).unwrap();
    let mut bytes = vec![0; file.length().unwrap() as usize];
    file.read_at(0, &mut bytes).unwrap();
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
