//! Everything that was written is read back.

use quickcheck::{Arbitrary, Gen};
use raft_core::NodeId;
use raft_core::log::Change;

use super::{Both, Step, open, write};
use crate::log::Batch;

impl Arbitrary for Step {
    fn arbitrary(g: &mut Gen) -> Self {
        let mut below = |most: u64| u64::arbitrary(g) % most;
        let kind = below(12);
        let few = below(5);
        let fewer = below(3);
        match kind {
            0 => Step::Delete(few),
            1 => Step::Install(few),
            2 => Step::Mark,
            3 => Step::Members(Change::AddLearner(NodeId(few))),
            4 => Step::Members(Change::Remove(NodeId(few))),
            _ => Step::Write(few, fewer, Arbitrary::arbitrary(g)),
        }
    }
}

testkit::seeded::properties! {
    fn any_log_is_read_as_it_was_written(steps: Vec<Step>, more: Vec<Step>) -> bool {
        let both = Both::after(&steps);
        let (disk, log, cut) = open(both.disk.files()).expect("a whole log");
        let same = log == both.log && cut.is_none() && disk.bytes() == both.disk.bytes();
        // The reopened log accepts further changes.
        let mut again = Both { disk, log };
        more.iter().for_each(|step| again.take(step).expect("a disk without faults"));
        let (_, log, cut) = open(again.disk.files()).expect("a whole log");
        same && log == again.log && cut.is_none()
    }

    fn appends_that_share_a_write_have_the_same_effect(steps: Vec<Step>) -> bool {
        let mut one_by_one = Both::new();
        let mut together = Both::new();
        let mut batch = Batch::default();
        for step in &steps {
            if let Some((append, commands)) = together.append_of(step) {
                one_by_one.take(step).expect("a disk without faults");
                batch.add(&append, &commands);
                together.log.write(&append, commands);
            }
        }
        if !batch.is_empty() {
            together.disk.write(&mut batch).expect("a disk without faults");
        }
        let (_, log, _) = open(together.disk.files()).expect("a whole log");
        log == one_by_one.log
    }
}

/// A new leader replaces the entries 3 to 5 by two others, and a snapshot follows. If a restart
/// skipped the writes that the snapshot covers, the old entry 5 would be the last one again, and
/// could win an election.
#[test]
fn overwritten_entries_do_not_reappear_after_a_snapshot() {
    let steps = [
        write(0, 1, &["1", "2", "3", "4", "5"]),
        write(3, 1, &["3'", "4'"]),
        Step::Delete(4),
    ];
    let both = Both::after(&steps);
    let (_, log, _) = open(both.disk.files()).expect("a whole log");
    assert_eq!(log.entries().count(), 0);
    assert_eq!(log.base(), both.log.last());
}

/// The first write of a segment replaces nothing of the segment before it, its last entry, or all
/// of it.
#[test]
fn a_log_is_cut_at_the_end_of_a_segment() {
    let full = write(0, 1, &["a"; 9]);
    for replaced in [0, 1, 9] {
        let both = Both::after(&[full.clone(), write(replaced, 1, &["b"]), Step::Delete(9)]);
        assert_eq!(both.disk.files().memory.files.len(), 1);
        let (_, log, _) = open(both.disk.files()).expect("a whole log");
        assert_eq!(log, both.log);
    }
}
