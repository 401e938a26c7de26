//! A new store version takes effect at one entry, once all members support it.

use std::assert_matches;

use raft_core::{LogIndex, LogPosition, NodeId, Term};
use raft_kv::{Command, Next, Reply, Store};
use raft_replica::{ApplyError, At, Replica, Session, Stamp, StateMachine, Storage};
use serde::{Deserialize, Serialize};

use super::member::Member;

/// A state machine that supports only version 1. `replay.rs` shows that it behaves like the
/// released one.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(transparent)]
struct Old(Store);

impl StateMachine for Old {
    type Command = Command;
    type Answer = Vec<Reply>;

    fn apply(&mut self, command: Command, at: &At) -> Vec<Reply> {
        self.0.apply(command, &At { version: 1, ..*at })
    }
}

type Log = Vec<(LogPosition, Vec<u8>)>;

fn commit<S: StateMachine<Answer = Vec<Reply>>>(
    session: &mut Session<S>,
    leader: &mut Replica<Store>,
    log: &mut Log,
) {
    while let Some(request) = session.request() {
        let stamp = Stamp {
            version: leader.known_to([NodeId(1), NodeId(2)]),
            ..Stamp::default()
        };
        let position = LogPosition {
            term: Term(1),
            index: LogIndex(log.len() as u64 + 1),
        };
        let entry = stamp.entry(&request);
        session.receive(&leader.apply(position, &entry).unwrap());
        log.push((position, entry));
    }
}

fn replay<S: Storage + Serialize>(
    replica: &mut Replica<S>,
    log: &[(LogPosition, Vec<u8>)],
) -> Vec<u8> {
    for (position, entry) in log {
        replica.apply(*position, entry).unwrap();
    }
    rmp_serde::to_vec_named(replica.state()).unwrap()
}

#[test]
fn old_and_new_members_agree_through_an_upgrade() {
    let mut leader = Member::new();
    let mut log = Log::new();
    let mut client = leader.connect_limited(|limits| limits.value = 3);
    let mut session = Session::<Store>::new(Some(NodeId(1)), 1);
    let mut count = |leader: &mut Member, log: &mut Log| {
        client.receive(b"MULTI\nINCR n\nAPPEND n 000\nEXEC\n");
        let Next::Propose(command) = client.next(&leader.now) else {
            panic!("no change")
        };
        let ticket = session.submit(command);
        commit(&mut session, &mut leader.replica, log);
        client.answer(session.answer(ticket).unwrap());
        leader
            .run(&mut client, "GET n")
            .lines()
            .last()
            .unwrap()
            .to_owned()
    };
    commit(
        &mut Session::<Old>::new(Some(NodeId(2)), 2),
        &mut leader.replica,
        &mut log,
    );
    assert_eq!(count(&mut leader, &mut log), "1", "the old rule holds");
    let mut old = Replica::open(Old::default()).unwrap();
    assert_eq!(replay(&mut old, &log), replay(&mut leader.replica, &[]));
    let mut image = Vec::new();
    leader.replica.image().unwrap()(&mut image).unwrap();
    old.restore(&image[..]).unwrap();

    commit(
        &mut Session::<Store>::new(Some(NodeId(2)), 3),
        &mut leader.replica,
        &mut log,
    );
    assert_eq!(
        count(&mut leader, &mut log),
        "1",
        "the transaction is undone"
    );
    let [mut from_log, mut from_image] = [(); 2].map(|()| Replica::open(Store::default()).unwrap());
    from_image.restore(&image[..]).unwrap();
    let state = replay(&mut leader.replica, &[]);
    assert_eq!(replay(&mut from_log, &log), state);
    assert_eq!(replay(&mut from_image, &log), state);
}

/// A request with one `SET`, whose variant has this name and these further fields.
fn request_with(variant: &str, fields: &[(&str, u8)]) -> Vec<u8> {
    let text = |string: &str| [&[0xa0 + string.len() as u8], string.as_bytes()].concat();
    let mut bytes =
        b"\x84\xa4from\x81\xa7Session\x01\xa8answered\x00\xa6strict\x90\xa8commands\x91\x92\x00"
            .to_vec();
    bytes.extend(b"\x83\xa1m\x00\xa1v\x00\xa1w\x91\x81");
    bytes.extend(text(variant));
    bytes.push(0x82 + fields.len() as u8);
    bytes.extend(b"\xa1k\xc4\x01a\xa1v\xc4\x01b");
    for (name, number) in fields {
        bytes.extend(text(name));
        bytes.push(*number);
    }
    bytes
}

#[test]
fn an_unknown_command_or_field_stops_a_member_unless_the_field_is_empty() {
    let apply = |request: Vec<u8>| {
        let position = LogPosition {
            term: Term(1),
            index: LogIndex(1),
        };
        let result = Replica::open(Store::default())
            .unwrap()
            .apply(position, &Stamp::default().entry(&request));
        assert_eq!(Replica::<Store>::can_read(&request), result.is_ok());
        result.map(drop)
    };
    assert_eq!(apply(request_with("S", &[])), Ok(()));
    assert_eq!(apply(request_with("S", &[("new", 0)])), Ok(()));
    let index = LogIndex(1);
    let name = "new".to_owned();
    assert_eq!(
        apply(request_with("S", &[("new", 1)])),
        Err(ApplyError::UnknownPart { index, name })
    );
    assert_matches!(
        apply(request_with("Z", &[])),
        Err(ApplyError::Unreadable { .. })
    );
}

/// A later version may give a known command another meaning, so a member that applied it would
/// diverge.
#[test]
fn a_known_command_of_a_later_version_stops_a_member() {
    let apply = |version| {
        let stamp = Stamp {
            version,
            ..Stamp::default()
        };
        let position = LogPosition {
            term: Term(1),
            index: LogIndex(1),
        };
        let mut replica = Replica::open(Store::default()).unwrap();
        let entry = stamp.entry(&request_with("S", &[]));
        replica.apply(position, &entry).map(drop)
    };
    assert_eq!(apply(Store::VERSION), Ok(()));
    let version = Store::VERSION + 1;
    assert_eq!(apply(version), Err(ApplyError::TooOld { version }));
}
