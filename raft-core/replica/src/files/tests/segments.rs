//! The files of the log.

use bytes::Bytes;
use raft_core::engine::MemoryLog;
use raft_core::log::{Append, Entries};
use raft_core::{LogIndex, LogPosition, NodeId, Term};

use super::{Memory, at, members, with_folder};
use crate::files::segments::{FOLDER, SegmentFiles, name};
use crate::files::{is_full, log_end};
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
    assert!(is_durable(files.record_end((2, 6), at(3, 4))));
    assert!(is_durable(files.set_aside(2)));
    assert!(is_durable(files.create(2, b"other")) && is_durable(files.set_aside(2)));
    assert_eq!(memory.files()["aside/damaged/log.0000000002.1"], b"headen");
    // A new log has no recorded end.
    assert!(is_durable(files.create(1, b"")));
    assert_eq!(log_end::read(&memory).unwrap(), None);
}

/// The first process failed to sync. The next one must not acknowledge bytes that only the cache
/// has.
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
    memory.content().free_space = Some(2);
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
fn a_torn_write_is_truncated_and_the_log_continues() {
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
            let read = disk
                .read(LogIndex(first), log.last().index, first * 2_000)
                .unwrap();
            assert!(
                read.iter()
                    .zip(first..)
                    .all(|(entry, index)| log.entry(LogIndex(index)) == Some(entry)),
                "{first}"
            );
        }
        let next = LogIndex(log.last().index.0 + 1);
        assert!(disk.read(next, next, 1).is_err());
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
    // Neither a finished segment nor a disk with little free space holds zeros.
    files.create(2, b"").unwrap();
    files.append(1, 1_610, b"end").unwrap();
    memory.content().free_space = Some(15_000);
    files.append(2, 0, b"entry").unwrap();
    assert_eq!((length(1), length(2)), (1_613, 5));
}

#[test]
fn zeros_are_written_only_while_frames_are_usually_short() {
    let (_, mut files) = one_empty_segment();
    files.zero_up_to(16 << 20);
    let mut end = 0;
    let mut has_zeros_after = |lengths: &[usize]| {
        files.trim().unwrap();
        for &length in lengths {
            files.append(1, end, &vec![1; length]).unwrap();
            end += length as u64;
        }
        files.zeros() > 0
    };
    assert!(has_zeros_after(&[1 << 20, 10]));
    assert!(!has_zeros_after(&[100_000, 100_000, 100_000, 100_000, 10]));
    assert!(has_zeros_after(&[10; 8]));
}

#[test]
fn a_frame_that_replaces_zeros_may_lose_any_sectors() {
    let (memory, mut disk, mut log) = create();
    disk.files_mut().zero_up_to(64_000);
    disk.write(&mut batch(&mut log, 0, 1, 2, 1)).unwrap();
    let kept = log.clone();
    let old = memory.files()[&name(1)].clone();
    disk.write(&mut batch(&mut log, 2, 1, 18, 100)).unwrap();
    let new = memory.files()[&name(1)].clone();
    assert_eq!(old.len(), new.len());
    for arrived in 0..32 {
        let byte = |at: usize| [&old, &new][arrived >> (at / 512) & 1][at];
        memory.put(&name(1), &(0..old.len()).map(byte).collect::<Vec<_>>());
        assert_eq!(&open(&memory).1, if arrived == 31 { &log } else { &kept });
    }
}

#[test]
fn a_torn_or_failed_write_of_log_end_shows_no_other_end() {
    for free_space in 0..=36 {
        let (memory, mut files) = one_empty_segment();
        files.record_end((1, 900), at(3, 4)).unwrap();
        memory.content().free_space = Some(free_space);
        files.record_end((2, 50), at(3, 4)).unwrap();
        let expected = match free_space {
            0 => Some(((1, 900), at(3, 4))),
            36 => Some(((2, 50), at(3, 4))),
            _ => None,
        };
        assert_eq!(log_end::read(&memory).unwrap(), expected);
    }
}

/// Opens the log as a member with this snapshot does. Returns its last entry, after a check that
/// the log goes on.
fn last_with(memory: &Memory, snapshot: LogPosition) -> Option<LogPosition> {
    let inspect = |snapshot| {
        let files = SegmentFiles::new(memory.dir(), 2);
        DiskLog::inspect(files, "test", NodeId(1), &|_| None::<()>, || snapshot)
    };
    let (mut disk, found, repairs) = inspect(Some((snapshot, members()))).ok()?;
    disk.repair(&repairs).unwrap();
    let last = found.last().index.0;
    let mut log = MemoryLog::behind(found.last(), members());
    disk.write(&mut batch(&mut log, last, 9, 1, 1)).unwrap();
    let (mut disk, again, _) = inspect(None).unwrap();
    assert_eq!(
        (again.base(), again.last()),
        (found.base(), at(9, last + 1))
    );
    let read = disk.read(LogIndex(snapshot.index.0 + 1), LogIndex(last + 1), u64::MAX);
    assert_eq!(read.unwrap().len() as u64, last + 1 - snapshot.index.0);
    Some(found.last())
}

/// Entries 1 to 10 of term 2 in five frames and several segments, and the end of each frame.
fn five_frames() -> (Memory, Vec<(u64, u64)>) {
    let (memory, disk, mut log) = create();
    let mut disk = disk.with_segments_of(190);
    let mut ends = Vec::new();
    for after in [0, 2, 4, 6, 8] {
        disk.write(&mut batch(&mut log, after, 2, 2, 1)).unwrap();
        ends.push(disk.end());
    }
    disk.mark().unwrap();
    (memory, ends)
}

fn flipped(memory: &Memory, segment: u64, offset: u64) -> Memory {
    let mut files = memory.files();
    files.get_mut(&name(segment)).unwrap()[offset as usize] ^= 1;
    Memory::with(files)
}

#[test]
fn a_snapshot_stands_in_for_any_byte_of_its_frames_and_no_later_entry_is_lost() {
    let (memory, ends) = five_frames();
    for segment in 1..=ends[4].0 {
        for offset in 0..memory.files()[&name(segment)].len() as u64 {
            for snapshot in [4, 7, 10] {
                let is_covered = (segment, offset) < ends[snapshot as usize / 2 - 1];
                let last = last_with(&flipped(&memory, segment, offset), at(2, snapshot));
                assert!(
                    last == Some(at(2, 10)) || last.is_none() && !is_covered,
                    "{segment} {offset} {snapshot}"
                );
            }
        }
    }
}

#[test]
fn a_snapshot_stands_in_for_a_segment_that_is_missing_short_or_zeroed() {
    let (memory, ends) = five_frames();
    for segment in 1..ends[3].0 {
        let whole = &memory.files()[&name(segment)];
        for content in [None, Some(&whole[..100]), Some(&[0; 200][..])] {
            let damaged = Memory::with(memory.files());
            match content {
                Some(content) => damaged.put(&name(segment), content),
                None => damaged.dir().remove(&name(segment)).unwrap(),
            }
            assert_eq!(last_with(&damaged, at(2, 8)), Some(at(2, 10)), "{segment}");
        }
    }
}

/// The snapshot has come from a leader, and a crash has prevented its install.
#[test]
fn damage_keeps_no_entries_that_the_snapshot_replaces() {
    let (memory, ends) = five_frames();
    for snapshot in [at(3, 2), at(1, 5), at(3, 10), at(2, 15)] {
        assert_eq!(
            last_with(&flipped(&memory, ends[0].0, ends[0].1 - 1), snapshot),
            Some(snapshot)
        );
    }
}

#[test]
fn a_lost_segment_is_noticed_although_the_next_one_has_a_base_and_no_entries() {
    let (memory, mut disk, mut log) = create();
    disk.write(&mut batch(&mut log, 0, 1, 9, 1)).unwrap();
    disk.end_segment(None).unwrap();
    disk.delete(at(1, 5), &members()).unwrap();
    disk.mark().unwrap();
    memory.dir().remove(&name(1)).unwrap();
    assert_eq!(last_with(&memory, at(1, 5)), None);
}

#[test]
fn the_record_of_the_end_is_set_aside_only_when_the_log_is_durably_gone() {
    for syncs in 0..25 {
        let (memory, mut files) = one_empty_segment();
        files.record_end((1, 900), at(3, 4)).unwrap();
        memory.content().syncs_left = Some(syncs);
        let _ = crate::files::aside::set_aside(&memory, false);
        assert!(
            memory.files().contains_key(log_end::NAME) || !memory.durable().contains_key(&name(1))
        );
    }
}
