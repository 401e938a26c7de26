//! The files of snapshots.

use std::assert_matches;

use testkit::archive;

use std::io::{self, Read};

use raft_core::NodeId;

use super::{Memory, Text, at, members, with_folder};
use crate::files::StoreError;
use crate::files::snapshots::{FOLDER, Snapshot, Snapshots};
use crate::medium::checked;
use crate::{Replica, StoreImage};

fn folder() -> (Memory, Snapshots) {
    let memory = with_folder(FOLDER);
    (memory.clone(), Snapshots(memory.dir()))
}

fn header(index: u64) -> Snapshot {
    Snapshot {
        position: at(2, index),
        members: members(),
        addresses: b"addresses".to_vec(),
        length: 0,
        awaits: None,
        kind: Default::default(),
    }
}

fn image(text: &str) -> StoreImage {
    Replica::open(Text(text.to_owned()))
        .unwrap()
        .snapshot()
        .unwrap()
}

/// Writes a snapshot of a text at this entry, and returns its file.
fn write(snapshots: &Snapshots, index: u64, text: &str) -> Vec<u8> {
    snapshots.write(header(index), image(text), 0).unwrap();
    snapshots.read(at(2, index), 0, u64::MAX).unwrap()
}

fn receive(
    snapshots: &Snapshots,
    file: &[u8],
    joining: Option<NodeId>,
) -> Result<Snapshot, StoreError> {
    let mut incoming = snapshots.receive(at(2, 9), 0).unwrap();
    incoming
        .append(&file[incoming.offset() as usize..])
        .unwrap();
    incoming.finish(joining)
}

#[test]
fn the_newest_whole_snapshot_counts() {
    let (memory, snapshots) = folder();
    for index in [8, 9, 10] {
        write(&snapshots, index, "text");
        assert_eq!(memory.durable(), memory.files());
    }
    memory.put("snapshots/11-2.tmp", b"raft");
    assert_eq!(snapshots.reaching(at(2, 9)).unwrap(), [at(2, 10), at(2, 9)]);
    snapshots
        .remove_before(at(2, 10), &[at(2, 8)], &[])
        .unwrap();
    assert_eq!(snapshots.reaching(at(0, 0)).unwrap(), [at(2, 10), at(2, 8)]);
}

#[test]
fn a_second_attempt_leaves_nothing_of_the_first() {
    let (memory, snapshots) = folder();
    let twice: StoreImage = Box::new(|medium| {
        image("a longer text")(medium)?;
        image("text")(medium)
    });
    let length = snapshots.write(header(9), twice, 0).unwrap().length;
    let expected = write(&folder().1, 9, "text");
    assert_eq!(memory.durable()["snapshots/9-2"], expected);
    assert_eq!(length, expected.len() as u64);
}

/// Half a snapshot would fill the disk further, and an unreadable one would block the next start.
#[test]
fn a_snapshot_that_does_not_fit_or_does_not_read_back_leaves_nothing() {
    let (memory, snapshots) = folder();
    let unreadable = snapshots.write(
        header(9),
        checked(crate::image::empty_image(), |_| {
            Err(io::ErrorKind::InvalidData.into())
        }),
        0,
    );
    assert_eq!(unreadable.unwrap_err().kind(), io::ErrorKind::InvalidData);
    memory.content().free_space = Some(1_000);
    let too_large = snapshots.write(header(10), image("text"), 990);
    assert_eq!(too_large.unwrap_err().kind(), io::ErrorKind::StorageFull);
    assert!(memory.dir().list(FOLDER).unwrap().is_empty());
}

/// A node that started without the snapshot would respond from an empty state.
#[test]
fn a_log_without_its_snapshot_is_refused() {
    let (_, snapshots) = folder();
    write(&snapshots, 9, "nine");
    assert!(snapshots.reaching(at(2, 9)).is_ok());
    let error = snapshots.reaching(at(2, 10)).unwrap_err().to_string();
    assert!(error.contains("the log begins after entry 10"), "{error}");
}

#[test]
fn a_changed_byte_in_a_snapshot_is_noticed() {
    let (memory, snapshots) = folder();
    let whole = write(&snapshots, 9, "nine");
    snapshots.check(at(2, 9)).unwrap();
    for place in 0..whole.len() {
        let mut flipped = whole.clone();
        flipped[place] ^= 1;
        for damaged in [&flipped, &whole[..place]] {
            memory.put("snapshots/9-2", damaged);
            assert_matches!(
                snapshots.check(at(2, 9)),
                Err(StoreError::SnapshotDamaged(..)),
                "byte {place}"
            );
        }
    }
}

/// Another leader has other bytes for the same entry. The mixture must not become a snapshot, nor
/// be in the way of the next try.
#[test]
fn a_mixture_of_two_snapshots_is_thrown_away() {
    let [first, second] = ["first", "other"].map(|text| write(&folder().1, 9, text));
    let (memory, receiver) = folder();
    let split = first.len() - 20;
    let mixed = receive(
        &receiver,
        &[&first[..split], &second[split..]].concat(),
        None,
    );
    assert_matches!(mixed, Err(StoreError::SnapshotDamaged(..)));
    assert!(memory.dir().list(FOLDER).unwrap().is_empty());
    receive(&receiver, &second, None).unwrap();
    assert_eq!(memory.durable()["snapshots/9-2"], second);
}

/// As a snapshot, the file would make the node vote after a restart, without the entries that it
/// had confirmed.
#[test]
fn a_voter_that_joins_again_gets_no_snapshot() {
    let file = write(&folder().1, 9, "text");
    let (_, receiver) = folder();
    for (joining, is_refused) in [(1, true), (99, false)] {
        let finished = receive(&receiver, &file, Some(NodeId(joining)));
        assert_eq!(
            matches!(finished, Err(StoreError::LostVoter(..))),
            is_refused
        );
        assert_eq!(receiver.reaching(at(0, 0)).unwrap().is_empty(), is_refused);
    }
}

#[test]
fn a_snapshot_travels_in_pieces() {
    let text = "text".repeat(500_000);
    let file = write(&folder().1, 9, &text);
    let (memory, receiver) = folder();
    receiver
        .receive(at(2, 9), 0)
        .unwrap()
        .append(&file[..1_500_000])
        .unwrap();
    memory.dir().sync(FOLDER).unwrap();
    // The receiver loses its power.
    let receiver = Snapshots(Memory::with(memory.durable()).dir());
    assert!(receiver.reaching(at(0, 0)).unwrap().is_empty());
    assert!(receiver.receive(at(2, 9), 0).unwrap().offset() > 1_000_000);
    assert_eq!(
        receive(&receiver, &file, None).unwrap().addresses,
        b"addresses"
    );
    let mut replica = Replica::open(Text::default()).unwrap();
    replica.restore(receiver.image(at(2, 9)).unwrap()).unwrap();
    assert!(replica.state().0 == text);
    let mut rest = Vec::new();
    receiver
        .image(at(2, 9))
        .unwrap()
        .read_to_end(&mut rest)
        .unwrap();
    assert!(file.ends_with(&rest));
}

/// The tests of released directories hold the image in this file.
#[test]
fn golden_header() {
    let stored = include_bytes!("../../../../../raft-driver-mio/tests/released/0.1.0.tar");
    let released = archive::read(stored, "members/4/snapshots/53-1");
    let (memory, snapshots) = folder();
    memory.put("snapshots/53-1", &released);
    let read = snapshots.check(at(1, 53)).unwrap();
    assert!(read.members.voters().eq([1, 2, 3].map(NodeId)));
    let mut image = snapshots.image(read.position).unwrap();
    snapshots
        .write(
            read,
            checked(
                Box::new(move |to| io::copy(&mut image, to).map(drop)),
                |_| Ok(()),
            ),
            0,
        )
        .unwrap();
    assert_eq!(memory.durable()["snapshots/53-1"], released);
}

/// The system may store a name at any time. An empty file under this name would block the next
/// start.
#[test]
fn the_initial_state_is_durable_before_it_has_its_name() {
    let memory = Memory::default();
    crate::files::founding::write(&*memory.dir(), image("text")).unwrap();
    memory.dir().sync("").unwrap();
    assert_eq!(memory.durable()["founding"], memory.files()["founding"]);
}

#[test]
fn a_full_disk_is_named_although_the_encoder_has_met_it() {
    let (memory, snapshots) = folder();
    memory.content().free_space = Some(1_000);
    let written = snapshots.write(header(9), image(&"text".repeat(50_000)), 0);
    assert_eq!(written.unwrap_err().kind(), io::ErrorKind::StorageFull);
}

#[test]
fn golden_placeholder() {
    let (_, snapshots) = folder();
    let whole = write(&snapshots, 9, "");
    let placeholder = Snapshot {
        awaits: Some(at(3, 20)),
        ..header(9)
    };
    snapshots.write(placeholder, image(""), 0).unwrap();
    let file = snapshots.read(at(2, 9), 0, u64::MAX).unwrap();
    let (header, image) = whole[16..].split_at(whole[8].into());
    assert_eq!(file[..8], *b"raftgap1");
    assert_eq!(file[16..], [header, &[3, 20], image].concat());
    assert_eq!(snapshots.header(at(2, 9)).unwrap().awaits, Some(at(3, 20)));
    assert!(receive(&snapshots, &file, None).is_err());
}

#[test]
fn golden_checkpoint() {
    let (_, snapshots) = folder();
    let whole = write(&snapshots, 9, "");
    let kind = crate::files::snapshots::Kind::Checkpoint;
    let checkpoint = Snapshot { kind, ..header(9) };
    snapshots.write(checkpoint, image(""), 0).unwrap();
    let file = snapshots.read(at(2, 9), 0, u64::MAX).unwrap();
    assert_eq!(file, [b"raftchk1", &whole[8..]].concat());
    assert_eq!(snapshots.header(at(2, 9)).unwrap().kind, kind);
    // It would replace the receiver's state by nothing.
    assert!(receive(&snapshots, &file, None).is_err());
}
