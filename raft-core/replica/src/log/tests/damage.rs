//! Corrupt files. Either all acknowledged entries are read back unchanged, or the log fails to
//! open.

use std::assert_matches;

use super::files::Faulty;
use super::{Both, OpenError, Step, all_steps, open, write};

/// Flips every bit of every file, after each step. Without the checksum chain, damage to an early
/// entry would be mistaken for a torn write, and a committed entry would be lost.
#[test]
fn only_damage_to_the_last_write_looks_like_a_torn_one() {
    let steps = all_steps();
    for count in 1..=steps.len() {
        let both = Both::after(&steps[..count]);
        let after_cut = match steps[count - 1] {
            // It removes files, so its last frame is a mark.
            Step::Install(_) => both.log.clone(),
            _ => Both::after(&steps[..count - 1]).log,
        };
        let files = both.disk.files();
        let last = files.memory.files.keys().copied().max();
        for (number, file) in &files.memory.files {
            for bit in 0..file.len() * 8 {
                let mut damaged = files.clone();
                damaged.file(*number)[bit / 8] ^= 1 << (bit % 8);
                match open(&damaged) {
                    Err(OpenError::Damaged(damage)) => {
                        // The error may also be that the previous segment does not chain to this
                        // one.
                        assert!([*number, *number + 1].contains(&damage.segment));
                    }
                    // The last frame of a segment may be missing, if the next one is there.
                    Ok((_, log, None)) => assert!(log == both.log && last != Some(*number)),
                    Ok((_, log, Some(cut))) => {
                        assert!(log == after_cut && last == Some(*number));
                        assert!(bit / 8 >= cut.offset as usize);
                        assert_eq!(cut.offset + cut.bytes, file.len() as u64);
                    }
                    Err(error) => panic!("bit {bit} of file {number}: {error:?}"),
                }
            }
        }
    }
}

/// A sector of zeros is what a torn write leaves, and what an entry may hold.
#[test]
fn damage_to_an_entry_of_zeros_is_noticed() {
    let zeros = Step::Write(0, 1, vec![Some(vec![0; 2_000])]);
    let both = Both::after(&[zeros, Step::Mark]);
    let mut damaged = both.disk.files().clone();
    damaged.file(1)[1_000] = 1;
    assert_matches!(open(&damaged), Err(OpenError::Damaged(_)));
}

/// A mark is written when a log is idle, so damage to the last entries is noticed from then on.
#[test]
fn damage_before_a_mark_is_noticed() {
    let both = Both::after(&[write(0, 1, &["a"]), Step::Mark]);
    let files = both.disk.files();
    let damaged = |place: usize| {
        let mut damaged = files.clone();
        damaged.file(1)[place] ^= 1;
        open(&damaged).map(|(_, log, _)| log)
    };
    let length = files.memory.files[&1].len();
    let refused = (0..length).take_while(|place| damaged(*place).is_err());
    assert_eq!(refused.count(), length - FRAME);
    assert!((length - FRAME..length).all(|place| damaged(place).is_ok_and(|log| log == both.log)));
}

/// The length of a mark.
const FRAME: usize = 33;

/// The system may write the sectors of a frame in any order. A sector that is missing holds zeros,
/// or what an earlier file left there.
#[test]
fn a_write_with_missing_sectors_is_cut_off() {
    let zeros = Some(vec![0; 3_000]);
    let commands = vec![zeros, Some(vec![1; 1_500]), None];
    let mut both = Both::after(&[write(0, 1, &["a"])]);
    let before = both.log.clone();
    let begin = both.disk.files().memory.files[&1].len();
    both.take(&Step::Write(0, 1, commands))
        .expect("a disk without faults");
    let files = both.disk.files();
    let sectors: Vec<usize> = (begin / 512..files.memory.files[&1].len().div_ceil(512)).collect();
    for (missing, old) in
        (0_u32..1 << sectors.len()).flat_map(|missing| [(missing, 0), (missing, 0x5a)])
    {
        let mut torn = files.clone();
        let file = torn.file(1);
        for (bit, sector) in sectors.iter().enumerate() {
            if missing & 1 << bit != 0 {
                let end = file.len().min((sector + 1) * 512);
                file[begin.max(sector * 512)..end].fill(old);
            }
        }
        let whole = torn.memory.files == files.memory.files;
        let (_, log, cut) = open(&torn).expect("a readable log");
        assert_eq!(cut.is_none(), whole);
        assert!(
            log == if whole {
                both.log.clone()
            } else {
                before.clone()
            }
        );
    }
}

/// A torn entry may contain a copy of the log. The frames in that copy must not be mistaken for
/// later frames.
#[test]
fn an_entry_that_holds_the_log_is_torn_like_any_other() {
    let mut both = Both::after(&[write(0, 1, &["a"]), write(0, 0, &["b"])]);
    both.disk = both.disk.with_segments_of(u64::MAX);
    let before = both.log.clone();
    let copy = both.disk.files().memory.files[&1].clone();
    let begin = copy.len();
    both.take(&Step::Write(0, 0, vec![Some(copy)]))
        .expect("a disk without faults");
    let mut torn = both.disk.files().clone();
    torn.file(1)[begin..begin + 20].fill(0);
    let (_, log, cut) = open(&torn).expect("a readable log");
    assert_eq!(
        (log, cut.map(|cut| cut.offset)),
        (before, Some(begin as u64))
    );
}

/// Files can be lost in a file system repair or an incomplete copy. The remainder must not be
/// mistaken for the whole log.
#[test]
fn a_missing_file_is_noticed() {
    let steps = [
        write(0, 1, &["a"; 9]),
        write(0, 0, &["b"; 9]),
        write(0, 0, &["c"; 9]),
    ];
    let both = Both::after(&steps);
    let files = both.disk.files();
    assert_eq!(files.memory.files.len(), 3);
    for number in 1..=3 {
        let mut damaged = files.clone();
        damaged.memory.files.remove(&number);
        assert_matches!(open(&damaged), Err(OpenError::Damaged(_)), "file {number}");
    }
    // Two files have swapped names.
    let mut damaged = files.clone();
    let first = files.memory.files[&1].clone();
    let second = files.memory.files[&2].clone();
    damaged.memory.files.extend([(1, second), (2, first)]);
    assert_matches!(open(&damaged), Err(OpenError::Damaged(_)));
    assert_matches!(open(&Faulty::default()), Err(OpenError::Absent));
}

/// The second file alone has a base and no entries, as it would after a compaction of all entries.
#[test]
fn a_missing_file_is_noticed_after_a_compaction_of_some_of_its_entries() {
    let both = Both::after(&[write(0, 1, &["a"; 9]), Step::Delete(5), Step::Mark]);
    let mut damaged = both.disk.files().clone();
    assert_eq!(damaged.memory.files.len(), 2);
    damaged.memory.files.remove(&1);
    assert_matches!(open(&damaged), Err(OpenError::Damaged(_)));
}

/// If the record of the installation were cut off, the log would end at the earlier compaction.
#[test]
fn damage_does_not_undo_an_installation_that_has_removed_a_file() {
    let both = Both::after(&[write(0, 1, &["a"; 9]), Step::Delete(5), Step::Install(4)]);
    let files = both.disk.files();
    assert!(!files.memory.files.contains_key(&1));
    let (_, log, _) = open(files).expect("a whole log");
    assert_eq!(log, both.log);
    for (number, file) in &files.memory.files {
        for place in 0..file.len() {
            let mut damaged = files.clone();
            damaged.file(*number)[place] ^= 1;
            match open(&damaged) {
                Ok((_, log, _)) => assert_eq!(log, both.log, "byte {place} of file {number}"),
                Err(error) => assert_matches!(error, OpenError::Damaged(_)),
            }
        }
    }
}

/// If a data directory is copied to another node, two nodes would acknowledge entries on the
/// strength of one log.
#[test]
fn the_log_of_another_node_is_refused() {
    let both = Both::after(&[write(0, 1, &["a"])]);
    let files = || both.disk.files().clone();
    let open = |cluster, node| {
        super::DiskLog::open(files(), cluster, raft_core::NodeId(node), <[u8]>::to_vec)
    };
    assert!(open("test", 7).is_ok());
    assert_matches!(open("test", 8), Err(OpenError::Damaged(_)));
    assert_matches!(open("tests", 7), Err(OpenError::Damaged(_)));
}
