//! Crashes and full disks at every file operation, including in the middle of a write.

use super::{Both, Step, all_steps, open, write};

/// The longest frame of these tests.
const LONGEST: u64 = 260;
/// The length of the mark after an installation.
const EMPTY_FRAME: u64 = 25;

/// Crashes at every file operation, with every possible prefix of it surviving. If the operations
/// were in the wrong order, the log would be unreadable or would lose acknowledged entries.
#[test]
fn a_crash_at_any_time_loses_nothing_that_was_acknowledged() {
    let steps = all_steps();
    let mut cuts = 0;
    for crash in 1.. {
        let mut crashed = false;
        for left in 0..LONGEST {
            let mut both = Both::new();
            both.disk.files_mut().crash = Some((crash, left));
            let mut before = both.log.clone();
            let mut interrupted = None;
            for step in &steps {
                before = both.log.clone();
                if both.take(step).is_err() {
                    interrupted = Some(step);
                    crashed = true;
                    break;
                }
            }
            let (disk, log, cut) = open(both.disk.files()).expect("a readable log");
            assert!(
                log == before || log == both.log,
                "change {crash}, {left} bytes left"
            );
            // A mark follows the record of an installation, and may be torn too.
            let is_installing = matches!(interrupted, Some(Step::Install(_)));
            let is_mark_torn = is_installing && cut.is_some_and(|cut| cut.bytes <= EMPTY_FRAME);
            assert!(cut.is_none() || log == before || is_mark_torn);
            cuts += u32::from(cut.is_some());
            // The log accepts further writes, and nothing that was truncated reappears.
            let mut again = Both { disk, log };
            again
                .take(&write(0, 1, &["z"]))
                .expect("a disk without faults");
            let (_, log, cut) = open(again.disk.files()).expect("a whole log");
            assert_eq!((log, cut), (again.log, None));
        }
        if !crashed {
            break;
        }
    }
    assert!(cuts > 1_000);
}

/// A full disk must not leave a partial frame, which would hide all later ones. The same change
/// succeeds once there is free space.
#[test]
fn a_change_succeeds_once_there_is_free_space() {
    let steps = all_steps();
    let mut waited = 0;
    for full in 0..40 {
        let mut both = Both::new();
        both.disk.files_mut().full = Some(full);
        for step in &steps {
            let before = both.log.clone();
            while let Err(error) = both.take(step) {
                assert_eq!(error.kind(), std::io::ErrorKind::StorageFull);
                // The next process finds a whole log, with this step or without it.
                let (_, log, cut) = open(both.disk.files()).expect("a whole log");
                assert!(cut.is_none() && (log == before || log == both.log));
                both.log = before.clone();
                both.disk.files_mut().full = None;
                waited += 1;
            }
        }
        let (_, log, cut) = open(both.disk.files()).expect("a whole log");
        assert_eq!((log, cut), (both.log, None));
    }
    assert!(waited > 20);
}
