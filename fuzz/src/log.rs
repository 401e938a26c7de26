//! The on-disk log. Arbitrary files must be either read or rejected, whatever was written must be
//! read back, and corruption must never change the log undetected.

use arbitrary::Arbitrary;
use raft_core::engine::MemoryLog;
use raft_core::log::{Append, Change, Entries};
use raft_core::{LogIndex, LogPosition, Membership, NodeId, Term};
use raft_replica::log::{Batch, Cut, DiskLog, MemoryFiles, OpenError};

const CLUSTER: &str = "fuzz";
const ID: NodeId = NodeId(1);
/// Short, so that most logs have several segments.
const SEGMENT: u64 = 200;

type Log = MemoryLog<Vec<u8>>;

/// The files of a log.
#[derive(Debug, Arbitrary)]
pub enum Run<'a> {
    /// One file of any bytes.
    Any(&'a [u8]),
    /// One file of any records, with correct checksums.
    Framed(Vec<&'a [u8]>),
    /// A log that a node wrote, then damaged.
    Written {
        /// What the node did.
        steps: Vec<Step>,
        /// Bits to flip in one byte.
        bits: u8,
        /// The offset of the byte, counted across all files.
        place: u16,
    },
}

/// A change of a log.
#[derive(Debug, Arbitrary)]
pub enum Step {
    /// Replaces some of the last entries.
    Write {
        /// How many.
        replaced: u8,
        /// By how much the term grows.
        higher: u8,
        /// The length of each new command. 0 is an entry without one.
        commands: Vec<u8>,
    },
    /// Changes the members.
    Add(u64),
    /// Compacts this many entries.
    Delete(u8),
    /// Installs a snapshot that ends this many entries after the end of the log.
    Install(u8),
    /// Marks the end.
    Mark,
    /// The machine crashes during the last write, of which this many bytes survive.
    Crash(u8),
}

impl Run<'_> {
    /// Runs the input.
    ///
    /// # Panics
    ///
    /// If a check fails.
    pub fn check(self) {
        match self {
            Run::Any(bytes) => read(one_file(bytes.to_vec())),
            Run::Framed(records) => read(one_file(framed(&records))),
            Run::Written { steps, bits, place } => written(&steps, bits, place),
        }
    }
}

fn one_file(bytes: Vec<u8>) -> MemoryFiles {
    let mut memory = MemoryFiles::default();
    memory.files.insert(1, bytes);
    memory
}

/// A segment with these records after its first one.
fn framed(records: &[&[u8]]) -> Vec<u8> {
    let mut first = vec![0];
    first.extend(1_u64.to_le_bytes());
    first.extend(ID.0.to_le_bytes());
    first.extend(CLUSTER.as_bytes());
    let salt = [7; 4];
    let mut segment = [b"raftlog1", &salt[..]].concat();
    let mut last = [0; 4];
    for record in [&*first].iter().chain(records) {
        let mut header = [salt, last].concat();
        header.extend((record.len() as u64).to_le_bytes());
        header.extend(crc32fast::hash(record).to_le_bytes());
        let place = (segment.len() as u64).to_le_bytes();
        last = crc32fast::hash(&[&place[..], &header].concat()).to_le_bytes();
        segment.extend([&header, &last[..], record].concat());
    }
    segment
}

fn open(files: MemoryFiles) -> Result<(DiskLog<MemoryFiles>, Log, Option<Cut>), OpenError> {
    let (disk, log, cut) = DiskLog::open(files, CLUSTER, ID, <[u8]>::to_vec)?;
    Ok((disk.with_segments_of(SEGMENT), log, cut))
}

/// Reads arbitrary files. If they contain a valid log, continues to use it.
fn read(files: MemoryFiles) {
    match open(files) {
        Ok((disk, log, _)) => {
            let mut both = Both { disk, log };
            both.disk.mark().expect("a disk in memory");
            let (_, log, cut) =
                open(both.disk.files().clone()).expect("a log that was read before");
            assert_eq!((&log, cut), (&both.log, None));
            // The core checks what the bytes cannot show.
            let _ = log.stored();
        }
        Err(OpenError::Io(error)) => panic!("{error}"),
        Err(_) => {}
    }
}

/// A log on a disk, and the same log in memory.
struct Both {
    disk: DiskLog<MemoryFiles>,
    log: Log,
}

impl Both {
    fn last(&self) -> LogPosition {
        let index = self.log.base().index.0 + self.log.entries().len() as u64;
        self.log.position(LogIndex(index)).expect("the last entry")
    }

    fn take(&mut self, step: &Step) {
        let base = self.log.base();
        let last = self.last();
        let members = || Membership::new(&[ID]).expect("one voter");
        let done = match step {
            Step::Write {
                replaced,
                higher,
                commands,
            } => {
                let replaced = u64::from(*replaced).min(last.index.0 - base.index.0);
                let term = Term((last.term.0 + u64::from(*higher)).max(1));
                let command = |length: &u8| (*length > 0).then(|| vec![*length; (*length).into()]);
                self.append(
                    last.index.0 - replaced,
                    term,
                    None,
                    commands.iter().map(command).collect(),
                )
            }
            Step::Add(id) => {
                let change = Change::AddLearner(NodeId(*id));
                self.append(
                    last.index.0,
                    last.term.max(Term(1)),
                    Some(change),
                    vec![None],
                )
            }
            Step::Delete(count) => {
                let through = (base.index.0 + u64::from(*count)).min(last.index.0);
                let through = self.log.position(LogIndex(through)).expect("an entry");
                self.log.delete(through, members());
                self.disk.delete(through, &members())
            }
            Step::Install(skipped) => {
                let position = LogPosition {
                    term: last.term.max(Term(1)),
                    index: LogIndex(last.index.0 + u64::from(*skipped) + 1),
                };
                self.log = MemoryLog::behind(position, members());
                self.disk.install(position, &members())
            }
            Step::Mark | Step::Crash(_) => self.disk.mark(),
        };
        done.expect("a disk in memory");
    }

    fn append(
        &mut self,
        after: u64,
        term: Term,
        change: Option<Change>,
        commands: Vec<Option<Vec<u8>>>,
    ) -> std::io::Result<()> {
        let append = Append {
            after: LogIndex(after),
            entries: Entries {
                term,
                count: commands.len() as u32,
            },
            change,
        };
        let mut batch = Batch::default();
        batch.add(&append, &commands);
        self.log.write(&append, commands);
        self.disk.write(&mut batch)
    }
}

fn written(steps: &[Step], bits: u8, place: u16) {
    let members = Membership::new(&[ID]).expect("one voter");
    let disk = DiskLog::create(MemoryFiles::default(), CLUSTER, ID, Some(&members));
    let mut both = Both {
        disk: disk.expect("an empty disk").with_segments_of(SEGMENT),
        log: MemoryLog::new(members),
    };
    let mut before = both.log.clone();
    for step in steps {
        if let Step::Crash(left) = step {
            let mut files = both.disk.files().clone();
            files.crash((*left).into());
            let (disk, log, _) = open(files).expect("a log that a crash left");
            assert!(log == both.log || log == before, "a crash changed the log");
            both = Both { disk, log };
            both.disk.mark().expect("a disk in memory");
            before = both.log.clone();
        } else {
            // What was written before is on the disk when the next write begins.
            both.disk.files_mut().synced();
            before = both.log.clone();
            both.take(step);
        }
    }
    let whole = both.disk.files();
    let (_, log, cut) = open(whole.clone()).expect("a log that a node wrote");
    assert_eq!((&log, cut), (&both.log, None));

    let mut damaged = whole.clone();
    let bytes = damaged.files.values_mut().flatten();
    let Some(byte) = bytes.into_iter().nth(place.into()) else {
        return;
    };
    *byte ^= bits;
    match open(damaged) {
        Ok((_, log, None)) => assert_eq!(log, both.log, "damage changed the log"),
        Ok((_, log, Some(_))) => assert!(log == before || log == both.log, "damage cut too much"),
        Err(OpenError::Damaged(_)) => {}
        Err(error) => panic!("{error:?}"),
    }
}
