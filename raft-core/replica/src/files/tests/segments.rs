//! The files of the log.

use bytes::Bytes;
use raft_core::{Append, Entries, LogIndex, MemoryLog, NodeId, Term};

use super::{Memory, at, members, with_folder};
use crate::files::is_full;
use crate::files::segments::{FOLDER, SegmentFiles, name};
use crate::log::{Batch, Cut, DiskLog, Files};

fn one_empty_segment() -> (Memory, SegmentFiles) {
    let memory = with_folder(FOLDER);
    let mut files = SegmentFiles::new(memory.dir(), 1);
    files.create(1, b"").unwrap();
    (memory, files)
}

#[test]
fn every_change_of_a_segment_is_durable_when_it_returns() {
    let (memory, mut files) = one_empty_segment();
    let is_durable =
        |changed: std::io::Result<()>| changed.is_ok() && memory.durable() == memory.files();
    assert!(is_durable(files.create(2, b"head")));
    assert!(is_durable(files.append(2, 4, b"entry")));
    assert!(is_durable(files.truncate(2, 6)));
    assert!(is_durable(files.remove(1)));
    assert_eq!(memory.files()[&name(2)], b"headen");
}

/// The first process failed to sync. The next one must not acknowledge bytes that only the cache has.
#[test]
fn a_failed_sync_is_not_forgotten() {
    let (memory, mut files) = one_empty_segment();
    memory.content().sync_fails = true;
    assert!(
        !is_full(&files.append(1, 0, b"entry").unwrap_err()),
        "the write would be tried again"
    );
    assert_eq!(memory.files()[&name(1)], b"entry");
    assert_eq!(files.read(1).unwrap(), b"");
}

/// The next process acknowledges the entries that it reads, so they must survive a power cut.
#[test]
fn what_a_killed_process_wrote_is_synced_before_it_is_read() {
    let (memory, mut files) = one_empty_segment();
    memory
        .dir()
        .open(&name(1))
        .unwrap()
        .write_at(0, b"entry")
        .unwrap();
    assert_eq!(files.read(1).unwrap(), b"entry");
    assert_eq!(memory.durable()[&name(1)], b"entry");
}

/// Otherwise the next frame follows half a frame, and recovery stops before it.
#[test]
fn a_full_disk_leaves_no_half_frame() {
    let (memory, mut files) = one_empty_segment();
    memory.content().room = Some(2);
    assert!(is_full(&files.append(1, 0, b"entry").unwrap_err()));
    assert_eq!(memory.files()[&name(1)], b"");
}

fn create() -> (Memory, DiskLog<SegmentFiles>, MemoryLog<Bytes>) {
    let memory = with_folder(FOLDER);
    let disk = DiskLog::create(
        SegmentFiles::new(memory.dir(), 1),
        "test",
        NodeId(1),
        Some(&members()),
    );
    (memory, disk.unwrap(), MemoryLog::new(members()))
}

fn open(memory: &Memory) -> (DiskLog<SegmentFiles>, MemoryLog<Bytes>, Option<Cut>) {
    DiskLog::open(
        SegmentFiles::new(memory.dir(), 2),
        "test",
        NodeId(1),
        Bytes::copy_from_slice,
    )
    .unwrap()
}

/// Writes entries of this size after an entry, in memory too.
fn batch(log: &mut MemoryLog<Bytes>, after: u64, term: u64, count: u32, size: usize) -> Batch {
    let contents: Vec<_> = (0..count)
        .map(|place| Some(Bytes::from(vec![place as u8; size])))
        .collect();
    let append = Append {
        after: LogIndex(after),
        entries: Entries {
            term: Term(term),
            count,
        },
        change: None,
    };
    let mut batch = Batch::default();
    batch.add(&append, &contents);
    log.write(&append, contents);
    batch
}

#[test]
fn a_torn_write_is_cut_off_and_the_log_goes_on() {
    let (memory, mut disk, mut log) = create();
    disk.write(&mut batch(&mut log, 0, 1, 2, 1)).unwrap();
    let kept = log.clone();
    disk.write(&mut batch(&mut log, 2, 1, 1, 1)).unwrap();
    let length = disk.bytes();
    disk.files_mut().truncate(1, length - 1).unwrap();

    let (mut disk, mut log, cut) = open(&memory);
    assert_eq!((&log, cut.unwrap().segment), (&kept, 1));
    disk.write(&mut batch(&mut log, 1, 2, 1, 1)).unwrap();
    disk.delete(at(1, 1), &members()).unwrap();
    log.delete(at(1, 1), members());
    let (_, found, cut) = open(&memory);
    assert_eq!((found, cut), (log, None));
}

#[test]
fn old_entries_are_read_again_and_replaced_ones_are_not() {
    let (memory, disk, mut log) = create();
    let mut disk = disk.with_segments_of(150_000);
    for term in 1..40 {
        let after = log.last().index.0.saturating_sub(term * 7 % 5);
        disk.write(&mut batch(
            &mut log,
            after,
            term,
            3,
            [1, 9_000, 70][term as usize % 3],
        ))
        .unwrap();
        disk.mark().unwrap();
    }
    for mut disk in [disk, open(&memory).0] {
        for first in 1..=log.last().index.0 {
            let read = disk.read(LogIndex(first), Bytes::copy_from_slice).unwrap();
            assert!(
                read.iter()
                    .zip(first..)
                    .all(|(entry, index)| log.entry(LogIndex(index)) == Some(entry)),
                "{first}"
            );
        }
        assert_eq!(
            disk.read(LogIndex(log.last().index.0 + 1), Bytes::copy_from_slice),
            None
        );
    }
}

#[test]
fn short_frames_replace_zeros_and_long_ones_are_written_once() {
    let (memory, mut files) = one_empty_segment();
    files.zero_up_to(8_000);
    let length = |number| memory.durable()[&name(number)].len();
    for (offset, bytes, expected) in [
        (0, 10, 1_000),
        (10, 990, 1_000),
        (1_000, 600, 1_600),
        (1_600, 10, 2_600),
    ] {
        files.append(1, offset, &vec![1; bytes]).unwrap();
        assert_eq!(length(1), expected);
    }
    // Neither a segment that has ended nor a disk with little room holds zeros.
    files.create(2, b"").unwrap();
    files.append(1, 1_610, b"end").unwrap();
    memory.content().room = Some(15_000);
    files.append(2, 0, b"entry").unwrap();
    assert_eq!((length(1), length(2)), (1_613, 5));
}

#[test]
fn a_frame_that_replaces_zeros_may_lack_any_sectors() {
    let (memory, mut disk, mut log) = create();
    disk.files_mut().zero_up_to(64_000);
    disk.write(&mut batch(&mut log, 0, 1, 2, 1)).unwrap();
    let (kept, old) = (log.clone(), memory.files()[&name(1)].clone());
    disk.write(&mut batch(&mut log, 2, 1, 18, 100)).unwrap();
    let new = memory.files()[&name(1)].clone();
    assert_eq!(old.len(), new.len());
    for arrived in 0..32 {
        let byte = |at: usize| [&old, &new][arrived >> (at / 512) & 1][at];
        memory.put(&name(1), &(0..old.len()).map(byte).collect::<Vec<_>>());
        assert_eq!(&open(&memory).1, if arrived == 31 { &log } else { &kept });
    }
}
