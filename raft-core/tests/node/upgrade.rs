//! Converts what a program of 0.1.8 has stored.

use std::assert_matches;

use raft_core::log::{Append, Entries};
use raft_core::node::{OldLog, OldStorage, RecordError};
use raft_core::{HardState, Limits, LogIndex, LogPosition, Membership, NodeId, Record, Term};

use super::cluster::{Cluster, address};
use super::encoding::unhex;

type Write = (Append, Vec<Option<String>>);

/// The hard state, the `MemoryLog`, the later writes and the snapshot.
type Stored = (
    HardState,
    OldLog<String>,
    Vec<Write>,
    (LogPosition, Membership, String),
);

fn convert(old: OldStorage<String>, members: u64) -> Result<Record, RecordError> {
    let addresses: Vec<_> = (1..=members).map(|id| (NodeId(id), address(id))).collect();
    old.convert(NodeId(1), &addresses, String::into_bytes)
}

/// Starts node 1, which is the only voter, and returns its state after a restart.
fn state(record: Record) -> String {
    let mut cluster = Cluster::empty(Limits::default());
    cluster.start(1, vec![record]);
    cluster.poll(1);
    cluster.cut_power(1);
    let read = cluster.read(1);
    cluster.outcome(read).unwrap()
}

fn write(after: u64, term: u64, commands: &[&str]) -> Write {
    let entries = Entries {
        term: Term(term),
        count: commands.len() as u32,
    };
    (
        Append {
            after: LogIndex(after),
            entries,
            change: None,
        },
        commands
            .iter()
            .map(|command| Some(command.to_string()))
            .collect(),
    )
}

/// A node whose snapshot ends with entry 2 of term 2.
fn behind_snapshot(term: u64, writes: Vec<Write>) -> OldStorage<String> {
    let position = LogPosition {
        term: Term(2),
        index: LogIndex(2),
    };
    OldStorage {
        hard_state: HardState {
            current_term: Term(term),
            ..HardState::first_boot()
        },
        log: None,
        writes,
        snapshot: Some((
            position,
            Membership::new(&[NodeId(1)]).unwrap(),
            b"snapshot\n".to_vec(),
        )),
    }
}

/// Release 0.1.8 wrote both files. The node has a snapshot after "a", a log up to "b", and has then
/// added a learner and committed "c".
#[test]
fn the_json_and_the_postcard_of_the_release_load() {
    let loads: [fn() -> Stored; 2] = [
        || serde_json::from_str(include_str!("0.1.8.json")).unwrap(),
        || postcard::from_bytes(&unhex(include_str!("0.1.8.hex"))[0]).unwrap(),
    ];
    for load in loads {
        let old = || {
            let (hard_state, log, writes, (position, members, state)) = load();
            OldStorage {
                hard_state,
                log: Some(log),
                writes,
                snapshot: Some((position, members, state.into_bytes())),
            }
        };
        assert_eq!(
            convert(old(), 1),
            Err(RecordError::Address { id: NodeId(2) })
        );
        assert_eq!(state(convert(old(), 2).unwrap()), "a\nb\nc\n");
    }
}

#[test]
fn writes_keep_their_indexes_across_the_installation_of_a_snapshot() {
    let cases = [
        // The log ended before the snapshot, or had other entries in its place.
        (
            vec![write(0, 1, &["old"]), write(2, 2, &["x", "y"])],
            "snapshot\nx\ny\n",
        ),
        (
            vec![write(0, 1, &["old", "old", "old"]), write(2, 2, &["x"])],
            "snapshot\nx\n",
        ),
        (vec![write(0, 1, &["old", "old", "old"])], "snapshot\n"),
        // A write spans the end of the snapshot, and a later one overwrites a part of it.
        (
            vec![
                write(0, 2, &["old", "old", "x", "old"]),
                write(3, 3, &["y"]),
            ],
            "snapshot\nx\ny\n",
        ),
    ];
    for (writes, expected) in cases {
        assert_eq!(
            state(convert(behind_snapshot(3, writes), 1).unwrap()),
            expected
        );
    }
}

#[test]
fn a_snapshot_may_be_ahead_of_the_stored_term() {
    assert_eq!(
        state(convert(behind_snapshot(1, Vec::new()), 1).unwrap()),
        "snapshot\n"
    );
}

#[test]
fn missing_entries_or_a_missing_snapshot_are_errors() {
    let gap = behind_snapshot(2, vec![write(3, 2, &["x"])]);
    assert_eq!(
        convert(gap, 1),
        Err(RecordError::Entries { after: LogIndex(3) })
    );
    let no_snapshot = OldStorage {
        snapshot: None,
        ..behind_snapshot(2, vec![write(0, 2, &["x"])])
    };
    assert_matches!(convert(no_snapshot, 1), Err(RecordError::Invalid(_)));
}
