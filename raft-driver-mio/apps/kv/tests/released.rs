//! The current code writes the same bytes as 0.1.0, so a member of that release can read them in a
//! mixed cluster.

use std::time::Duration;

use raft_core::engine::MemoryLog;
use raft_core::log::{Append, Change, Entries};
use raft_core::{LogIndex, LogPosition, Membership, NodeId, Term};
use raft_kv::{Command, Store};
use raft_replica::log::{Batch, DiskLog, MemoryFiles};
use raft_replica::{At, Outcome, Replica, Session, Stamp, StateMachine};
use serde::{Deserialize, Serialize};
use testkit::released::V0_1_0;

fn read(name: &str) -> Vec<u8> {
    V0_1_0.read(name)
}

fn text(bytes: &[u8]) -> String {
    bytes.escape_ascii().to_string()
}

fn open(segments: &[Vec<u8>]) -> MemoryLog<Vec<u8>> {
    let mut files = MemoryFiles::default();
    files.files = (1..).zip(segments.iter().cloned()).collect();
    let (_, log, cut) = DiskLog::open(files, "raft", NodeId(1), <[u8]>::to_vec).expect("a log");
    assert!(cut.is_none());
    log
}

/// The entries for the state machine. An entry with the addresses of members begins with 0xc1.
fn entries(segment: &str) -> Vec<(LogPosition, Vec<u8>)> {
    let log = open(&[read(segment)]);
    let indexes = (1..=log.last().index.0).map(LogIndex);
    indexes
        .filter_map(|index| Some((log.position(index)?, log.entry(index)?.command.clone()?)))
        .filter(|(_, entry)| entry[0] != 0xc1)
        .collect()
}

/// Returns the decoded command, with its time and its seed.
#[derive(Clone, Serialize, Deserialize)]
struct Echo;

impl StateMachine for Echo {
    type Command = Command;
    type Answer = (Command, Duration, u64);

    fn apply(&mut self, command: Command, at: &At) -> Self::Answer {
        (command, at.time, at.seed)
    }
}

/// A request may gain fields, which older members skip. Its three released fields keep their bytes.
fn assert_same_fields(request: &[u8], entry: &[u8]) {
    let request = text(request);
    let mut entry = text(entry);
    for name in [r"\xa8commands", r"\xa8answered", r"\xa4from"] {
        let field = entry.split_off(entry.find(name).expect("a field"));
        assert!(
            request.contains(&field),
            "{request} does not contain {field}"
        );
    }
}

#[test]
fn golden_entries() {
    let mut replica = Replica::open(Echo).expect("a replica");
    let mut session = None;
    let mut compared = 0;
    for (position, entry) in entries("log/1/log/0000000001") {
        let outcomes = replica.apply(position, &entry).expect("a readable entry");
        match &outcomes[..] {
            [Outcome::Opened { nonce, .. }] => {
                let session = session.insert(Session::<Echo>::new(Some(NodeId(1)), *nonce));
                assert_same_fields(&session.request().expect("a request"), &entry);
                session.receive(&outcomes);
            }
            [Outcome::Answered { number, answer, .. }] => {
                let session = session.as_mut().expect("an open session");
                let (command, time, seed) = answer.clone();
                let ticket = session.submit(command);
                // A replay needs the same seed for each command, so this rule is part of the
                // format.
                let seed = seed ^ number.wrapping_mul(0x9E37_79B9_7F4A_7C15);
                let stamp = Stamp {
                    time,
                    seed,
                    version: 1,
                };
                assert!(entry.starts_with(&stamp.entry(&[])), "{}", text(&entry));
                assert_same_fields(&session.request().expect("a request"), &entry);
                session.receive(&outcomes);
                assert!(session.answer(ticket).is_some());
                compared += 1;
            }
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(compared, 47);
}

/// The replay also shows that the old entries have kept their meaning.
#[test]
fn golden_image() {
    let file = read("snapshot/1/snapshots/51-1");
    let header = u32::from_le_bytes(file[8..12].try_into().expect("four bytes"));
    let image = &file[16 + header as usize..];
    let [mut restored, mut replayed] =
        [(); 2].map(|()| Replica::open(Store::default()).expect("a replica"));
    restored.restore(image).expect("a readable image");
    for (position, entry) in entries("snapshot/1/log/0000000001") {
        if position <= restored.applied() {
            replayed.apply(position, &entry).expect("a readable entry");
        }
    }
    let [restored, replayed] = [restored, replayed].map(|replica| {
        let mut written = Vec::new();
        replica.image().expect("an image")(&mut written).expect("free space");
        written
    });
    assert_eq!(text(&restored), text(image));
    let content = |image: &[u8]| image[16..image.len() - 8].to_vec();
    let replayed = without_new_fields(content(&replayed));
    assert_eq!(text(&replayed), text(&content(image)));
}

/// A session has gained two fields, which older members skip.
fn without_new_fields(mut content: Vec<u8>) -> Vec<u8> {
    for (name, value) in [(&b"\xa5nonce"[..], 9), (b"\xa6member", 1)] {
        while let Some(at) = content
            .windows(name.len())
            .position(|window| window == name)
        {
            content.drain(at..at + name.len() + value);
            let first = content[..at]
                .windows(5)
                .rposition(|window| window == b"\xa4used");
            // The number of fields.
            content[first.expect("a session") - 1] -= 1;
        }
    }
    content
}

/// Two segments with every kind of record and of entry.
#[test]
fn golden_segments() {
    const EMPTY_FRAME_LEN: usize = 25;
    let term = Term(3);
    let at = |index| LogPosition {
        term,
        index: LogIndex(index),
    };
    let members = Membership::new(&[NodeId(1), NodeId(2)]).expect("members");
    let mut files = MemoryFiles::default();
    files.salt = 0x5a17;
    let mut log = DiskLog::create(files, "raft", NodeId(1), None).expect("a log");
    log.install(at(7), &members).expect("free space");
    let contents = [
        (None, None),
        (None, Some(b"command".to_vec())),
        (Some(Change::AddLearner(NodeId(3))), None),
        (Some(Change::Promote(NodeId(3))), None),
        (Some(Change::Remove(NodeId(2))), None),
    ];
    let mut batch = Batch::default();
    for (after, (change, command)) in (7..).map(LogIndex).zip(contents.clone()) {
        let entries = Entries { term, count: 1 };
        batch.add(
            &Append {
                after,
                entries,
                change,
            },
            &[command],
        );
    }
    log.write(&mut batch).expect("free space");
    log.delete(at(8), &members).expect("free space");
    let mut log = log.with_segments_of(1);
    log.mark().expect("free space");

    let released = [read("segments/1"), read("segments/2")];
    let written = &log.files().files;
    assert_eq!(text(&written[&1]), text(&released[0]));
    assert_eq!(written.len(), released.len());
    // The released file ends with a mark that lacks the last index.
    let header = released[1].len() - EMPTY_FRAME_LEN;
    assert_eq!(text(&written[&2][..header]), text(&released[1][..header]));
    let mark = &written[&2][header + EMPTY_FRAME_LEN - 1..];
    assert_eq!(mark, [1, 12, 0, 0, 0, 0, 0, 0, 0]);
    let log = open(&released);
    assert_eq!((log.base(), log.last()), (at(8), at(12)));
    let found = log
        .entries()
        .map(|entry| (entry.change, entry.command.clone()));
    assert_eq!(found.collect::<Vec<_>>(), contents[1..]);
}
