//! Helpers for tests that write a log, damage it and read it back.

mod changes;
mod crashes;
mod damage;
mod files;

use raft_core::engine::MemoryLog;
use raft_core::log::{Append, Change, Entries};
use raft_core::{LogIndex, LogPosition, Membership, NodeId, Term};

use super::{Batch, Cut, DiskLog, OpenError};
use files::Faulty;

const NODE: NodeId = NodeId(7);
/// Shorter than two frames, so that most logs have several segments.
const SEGMENT: u64 = 240;

type Log = MemoryLog<Vec<u8>>;

fn members() -> Membership {
    Membership::new(&[1, 2, 3].map(NodeId)).expect("three voters")
}

fn open(files: &Faulty) -> Result<(DiskLog<Faulty>, Log, Option<Cut>), OpenError> {
    let (disk, log, cut) = DiskLog::open(files.after_crash(), "test", NODE, <[u8]>::to_vec)?;
    Ok((disk.with_segments_of(SEGMENT), log, cut))
}

/// A change of a log.
#[derive(Clone, Debug)]
enum Step {
    /// Overwrites the given number of entries at the end. The term grows by the second number.
    Write(u64, u64, Vec<Option<Vec<u8>>>),
    Members(Change),
    /// Deletes the given number of entries.
    Delete(u64),
    /// Installs a snapshot that ends the given number of entries after the log.
    Install(u64),
    Mark,
}

fn write(replaced: u64, higher: u64, commands: &[&str]) -> Step {
    let command = |text: &&str| Some(text.as_bytes().to_vec());
    Step::Write(replaced, higher, commands.iter().map(command).collect())
}

/// A log on a disk, and the same log in memory.
#[derive(Debug)]
struct Both {
    disk: DiskLog<Faulty>,
    log: Log,
}

impl Both {
    fn new() -> Self {
        let members = members();
        let disk = DiskLog::create(Faulty::default(), "test", NODE, Some(&members));
        Both {
            disk: disk.expect("no log").with_segments_of(SEGMENT),
            log: MemoryLog::new(members),
        }
    }

    /// A log after these steps.
    fn after(steps: &[Step]) -> Self {
        let mut both = Both::new();
        for step in steps {
            both.take(step).expect("a disk without faults");
        }
        both
    }

    /// The append of a step that has one.
    fn append_of(&self, step: &Step) -> Option<(Append, Vec<Option<Vec<u8>>>)> {
        let base = self.log.base();
        let last = self.log.last();
        let (replaced, higher, change, commands) = match step {
            Step::Write(replaced, higher, commands) => (*replaced, *higher, None, commands.clone()),
            Step::Members(change) => (0, 0, Some(*change), vec![None]),
            _ => return None,
        };
        let entries = Entries {
            term: Term((last.term.0 + higher).max(1)),
            count: commands.len() as u32,
        };
        let after = LogIndex(last.index.0 - replaced.min(last.index.0 - base.index.0));
        let append = Append {
            after,
            entries,
            change,
        };
        Some((append, commands))
    }

    /// Changes the log in memory, and then on the disk.
    fn take(&mut self, step: &Step) -> std::io::Result<()> {
        if let Some((append, commands)) = self.append_of(step) {
            let mut batch = Batch::default();
            batch.add(&append, &commands);
            self.log.write(&append, commands);
            return self.disk.write(&mut batch);
        }
        let base = self.log.base();
        let last = self.log.last();
        match step {
            Step::Delete(count) => {
                let through = LogIndex((base.index.0 + count).min(last.index.0));
                let through = self.log.position(through).expect("an entry");
                self.log.delete(through, members());
                self.disk.delete(through, &members())
            }
            Step::Install(skipped) => {
                let position = LogPosition {
                    term: last.term.max(Term(1)),
                    index: LogIndex(last.index.0 + skipped + 1),
                };
                self.log = MemoryLog::behind(position, members());
                self.disk.install(position, &members())
            }
            _ => self.disk.mark(),
        }
    }
}

/// Steps of every kind, chosen so that segments end at different kinds of step.
fn all_steps() -> Vec<Step> {
    vec![
        write(0, 1, &["a", "b", "c"]),
        write(0, 0, &["d", "e"]),
        Step::Members(Change::AddLearner(NodeId(9))),
        write(2, 1, &["f"]),
        Step::Members(Change::Promote(NodeId(9))),
        Step::Members(Change::Remove(NodeId(9))),
        Step::Write(0, 1, vec![None, Some(Vec::new()), Some(vec![0; 100])]),
        Step::Delete(3),
        write(1, 1, &["g", "h"]),
        Step::Mark,
        write(4, 1, &["i", "j", "k"]),
        Step::Delete(5),
        write(0, 0, &["l"]),
        Step::Install(4),
        write(0, 1, &["m", "n"]),
        write(1, 1, &["o"]),
    ]
}
