//! Snapshots on a real disk.

use std::fs;
use std::io::{self, Read};

use bytes::Bytes;
use raft_core::NodeId;
use raft_replica::{At, Replica, StateMachine};
use tempfile::TempDir;

use super::{at, members};
use crate::storage::StoreError;
use crate::storage::snapshots::{Snapshot, Snapshots};

#[derive(Clone, Debug, Default, PartialEq, serde::Serialize, serde::Deserialize)]
struct Text(String);

impl StateMachine for Text {
    type Command = String;
    type Answer = ();

    fn apply(&mut self, command: String, _: &At) {
        self.0 += &command;
    }
}

/// Writes a snapshot of a text at this entry.
fn write(snapshots: &Snapshots, index: u64, text: &str) -> Snapshot {
    let image = Replica::open(Text(text.to_owned())).unwrap().image();
    let extra = Bytes::from_static(b"extra");
    snapshots
        .write(at(2, index), members(), extra, image.unwrap())
        .unwrap()
}

fn open(directory: &TempDir, base: u64) -> Result<Option<Snapshot>, StoreError> {
    Ok(Snapshots::open(directory.path(), at(2, base))?.1)
}

#[test]
fn the_newest_whole_snapshot_counts() {
    let directory = TempDir::new().unwrap();
    let (snapshots, _) = Snapshots::open(directory.path(), at(0, 0)).unwrap();
    write(&snapshots, 9, "nine");
    let newest = write(&snapshots, 10, "ten");
    let unfinished = newest.path.with_file_name("11-2.tmp");
    fs::write(&unfinished, b"raft").unwrap();
    assert_eq!(open(&directory, 9).unwrap().as_ref(), Some(&newest));
    assert!(!unfinished.exists());
    assert_eq!(newest.path.parent().unwrap().read_dir().unwrap().count(), 2);
    snapshots.remove_before(&newest).unwrap();
    assert_eq!(newest.path.parent().unwrap().read_dir().unwrap().count(), 1);
}

/// Half a snapshot would fill the disk further.
#[test]
fn a_snapshot_that_finds_no_room_leaves_nothing() {
    let directory = TempDir::new().unwrap();
    let (snapshots, _) = Snapshots::open(directory.path(), at(0, 0)).unwrap();
    let fails = Box::new(|to: &mut dyn io::Write| {
        to.write_all(&[0; 3_000_000])?;
        Err(io::ErrorKind::StorageFull.into())
    });
    let written = snapshots.write(at(2, 9), members(), Bytes::new(), fails);
    assert_eq!(written.unwrap_err().kind(), io::ErrorKind::StorageFull);
    let files = directory.path().join("snapshots").read_dir().unwrap();
    assert_eq!(files.count(), 0);
}

/// The log begins behind an entry whose effect is nowhere. A node that started without it would answer from an empty state.
#[test]
fn a_log_without_its_snapshot_is_refused() {
    let directory = TempDir::new().unwrap();
    let (snapshots, _) = Snapshots::open(directory.path(), at(0, 0)).unwrap();
    write(&snapshots, 9, "nine");
    assert!(open(&directory, 9).is_ok());
    let error = open(&directory, 10).unwrap_err().to_string();
    assert!(error.contains("the log begins behind entry 10"), "{error}");
}

#[test]
fn a_changed_byte_in_a_snapshot_is_noticed() {
    let directory = TempDir::new().unwrap();
    let (snapshots, _) = Snapshots::open(directory.path(), at(0, 0)).unwrap();
    let Snapshot { path, .. } = write(&snapshots, 9, "nine");
    let whole = fs::read(&path).unwrap();
    let is_whole = || {
        let found = open(&directory, 9)?.unwrap();
        found.check()
    };
    is_whole().unwrap();
    for place in 0..whole.len() {
        let mut damaged = whole.clone();
        damaged[place] ^= 1;
        fs::write(&path, &damaged).unwrap();
        assert!(
            matches!(is_whole(), Err(StoreError::SnapshotDamaged(..))),
            "byte {place}"
        );
        fs::write(&path, &whole[..place]).unwrap();
        assert!(
            matches!(is_whole(), Err(StoreError::SnapshotDamaged(..))),
            "length {place}"
        );
    }
}

/// Another leader has other bytes for the same entry. The mixture must not become a snapshot, nor be in the way of the next try.
#[test]
fn a_mixture_of_two_snapshots_is_thrown_away() {
    let [here, there, receiver] = [(); 3].map(|()| {
        let directory = TempDir::new().unwrap();
        let (snapshots, _) = Snapshots::open(directory.path(), at(0, 0)).unwrap();
        (directory, snapshots)
    });
    let [first, second] = [(&here.1, "first"), (&there.1, "other")]
        .map(|(snapshots, text)| fs::read(write(snapshots, 9, text).path).unwrap());
    let mut incoming = receiver.1.receive(at(2, 9), None).unwrap();
    incoming.append(&first[..first.len() - 20]).unwrap();
    incoming.append(&second[first.len() - 20..]).unwrap();
    assert!(matches!(
        incoming.finish(),
        Err(StoreError::SnapshotDamaged(..))
    ));
    assert_eq!(open(&receiver.0, 0).unwrap(), None);
    let mut incoming = receiver.1.receive(at(2, 9), None).unwrap();
    assert_eq!(incoming.offset(), 0);
    incoming.append(&second).unwrap();
    incoming.finish().unwrap();
    assert!(open(&receiver.0, 9).unwrap().is_some());
}

/// As a snapshot, the file would make the node vote after a restart, without what it had confirmed.
#[test]
fn a_voter_that_joins_anew_gets_no_snapshot() {
    let [here, there] = [(); 2].map(|()| TempDir::new().unwrap());
    let (snapshots, _) = Snapshots::open(here.path(), at(0, 0)).unwrap();
    let written = write(&snapshots, 9, "text");
    let file = fs::read(&written.path).unwrap();
    let voter = written.members.voters().next();
    let (receiver, _) = Snapshots::open(there.path(), at(0, 0)).unwrap();
    for (joining, is_refused) in [(voter, true), (Some(NodeId(99)), false)] {
        let mut incoming = receiver.receive(at(2, 9), joining).unwrap();
        incoming.append(&file).unwrap();
        let finished = incoming.finish();
        assert_eq!(
            matches!(finished, Err(StoreError::LostVoter(..))),
            is_refused
        );
        assert_eq!(open(&there, 0).unwrap().is_none(), is_refused);
    }
}

#[test]
fn a_snapshot_travels_in_pieces() {
    let [here, there] = [(); 2].map(|()| TempDir::new().unwrap());
    let (snapshots, newest) = Snapshots::open(here.path(), at(0, 0)).unwrap();
    assert_eq!(newest, None);
    let text = "text".repeat(1_000_000);
    let written = write(&snapshots, 9, &text);

    let file = fs::read(&written.path).unwrap();
    let (receiver, _) = Snapshots::open(there.path(), at(0, 0)).unwrap();
    let mut incoming = receiver.receive(at(2, 9), None).unwrap();
    incoming.append(&file[..3_000_000]).unwrap();
    drop(incoming);
    // The receiver restarts.
    let (receiver, newest) = Snapshots::open(there.path(), at(0, 0)).unwrap();
    assert_eq!(newest, None);
    let mut incoming = receiver.receive(at(2, 9), None).unwrap();
    let offset = incoming.offset() as usize;
    assert!(offset > 1_000_000);
    incoming.append(&file[offset..]).unwrap();
    let received = incoming.finish().unwrap();
    assert_eq!(received.extra, written.extra);
    let mut replica = Replica::open(Text::default()).unwrap();
    replica.restore(received.image().unwrap()).unwrap();
    assert_eq!(replica.state().0, text);
    let mut rest = Vec::new();
    received.image().unwrap().read_to_end(&mut rest).unwrap();
    assert!(file.ends_with(&rest));
}

/// `tests/released` holds the image in this file.
#[test]
fn golden_header() {
    let released = include_bytes!("../../../tests/released/c35adea/members/4/snapshots/53-1");
    let directory = TempDir::new().unwrap();
    let (snapshots, _) = Snapshots::open(directory.path(), at(0, 0)).unwrap();
    let mut incoming = snapshots.receive(at(1, 53), None).unwrap();
    incoming.append(released).unwrap();
    let read = incoming.finish().unwrap();
    assert!(read.members.voters().eq([1, 2, 3].map(NodeId)));
    let mut image = read.image().unwrap();
    let copy = Box::new(move |to: &mut dyn io::Write| io::copy(&mut image, to).map(drop));
    let written = snapshots.write(read.position, read.members, read.extra, copy);
    assert_eq!(fs::read(written.unwrap().path).unwrap(), released);
}
