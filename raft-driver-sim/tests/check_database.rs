//! `check_database` passes a correct database, and names the rule that each planted mistake breaks.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io::{self, BufWriter, Read, Write};
use std::ops::Range;
use std::rc::Rc;
use std::time::UNIX_EPOCH;

use raft_driver_sim::{CheckFailure, Random, check_database};
use raft_replica::{At, Database, WriteImage};

/// The number of shelves. One more row holds the sum of all deliveries.
const SHELVES: u8 = 5;
const DELIVERED: u8 = SHELVES;

type Rows = BTreeMap<u8, u8>;
type Progress = BTreeMap<u64, Vec<u8>>;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Mistake {
    ReadsSeconds,
    CountsInMemory,
    ReadsOnlyCommittedRows,
    FailsOnEmptyShelf,
    SkipsEmptyBatch,
    ReplacesAllProgress,
    TruncatesProgressKeys,
    HashesProgress,
    RollbackDoesNothing,
    RollbackKeepsDeletions,
    CacheSurvivesRollback,
    CacheSurvivesImport,
    ExportIsNotFlushed,
    ExportIgnoresShortWrites,
    ImportStopsAtAnError,
    ImportClearsFirst,
}

#[derive(Clone, Default)]
struct Place(Rc<RefCell<(Rows, Progress)>>);

/// What the members of the simulated clusters have done to databases that had applied commands
/// since they were opened.
#[derive(Default)]
struct Counts {
    imports: Cell<u32>,
    rollbacks: Cell<u32>,
}

/// The stock of a warehouse. It buffers the writes of a batch, and caches one row.
struct Stock {
    place: Place,
    writes: Rows,
    deletions: Vec<u8>,
    delivered: Option<u8>,
    mistake: Option<Mistake>,
    is_in_cluster: bool,
    counts: Rc<Counts>,
}

impl Stock {
    fn makes(&self, mistake: Mistake) -> bool {
        self.mistake == Some(mistake)
    }

    fn get(&self, row: u8) -> Option<u8> {
        let committed = self.place.0.borrow().0.get(&row).copied();
        if self.makes(Mistake::ReadsOnlyCommittedRows) {
            return committed;
        }
        let kept = committed.filter(|_| !self.deletions.contains(&row));
        self.writes.get(&row).copied().or(kept)
    }

    fn count(&self, counter: &Cell<u32>) {
        counter.set(counter.get() + u32::from(self.is_in_cluster));
    }
}

impl Database for Stock {
    /// A shelf, and how much is delivered to it. Zero empties it.
    type Command = (u8, u8);
    /// What was on the shelf.
    type Answer = Option<u8>;

    fn apply(&mut self, (shelf, amount): (u8, u8), _: &At) -> io::Result<Option<u8>> {
        let before = self.get(shelf);
        if amount == 0 {
            if before.is_none() && self.makes(Mistake::FailsOnEmptyShelf) {
                return Err(io::Error::other("the shelf is empty"));
            }
            self.writes.remove(&shelf);
            self.deletions.push(shelf);
            return Ok(before);
        }
        let delivered = match self.mistake {
            Some(Mistake::ReadsSeconds) => Some(UNIX_EPOCH.elapsed().unwrap().as_secs() as u8),
            Some(Mistake::CountsInMemory) => self.delivered,
            _ => self.delivered.or(self.get(DELIVERED)),
        };
        let add = |old: Option<u8>| old.unwrap_or(0).wrapping_add(amount);
        self.delivered = Some(add(delivered));
        self.writes.insert(DELIVERED, add(delivered));
        self.writes.insert(shelf, add(before));
        Ok(before)
    }

    fn commit(&mut self, changes: &BTreeMap<u64, Option<Vec<u8>>>) -> io::Result<()> {
        // Outside a cluster, a record has at most three bytes.
        self.is_in_cluster |= changes.values().flatten().any(|record| record.len() > 3);
        let (rows, progress) = &mut *self.place.0.borrow_mut();
        let is_empty = self.writes.is_empty() && self.deletions.is_empty();
        match self.mistake {
            Some(Mistake::SkipsEmptyBatch) if is_empty => return Ok(()),
            Some(Mistake::ReplacesAllProgress) => progress.clear(),
            _ => {}
        }
        self.deletions
            .drain(..)
            .for_each(|row| _ = rows.remove(&row));
        rows.append(&mut self.writes);
        for (mut key, record) in changes.clone() {
            if self.makes(Mistake::TruncatesProgressKeys) {
                key = u64::from(key as u32);
            }
            match record {
                Some(record) => progress.insert(key, record),
                None => progress.remove(&key),
            };
        }
        Ok(())
    }

    fn holds_data(&self) -> io::Result<Option<bool>> {
        Ok(Some(self.place.0.borrow().0 != Rows::default()))
    }

    fn rollback(&mut self) -> io::Result<()> {
        self.count(&self.counts.rollbacks);
        if self.makes(Mistake::RollbackDoesNothing) {
            return Ok(());
        }
        self.writes.clear();
        if !self.makes(Mistake::RollbackKeepsDeletions) {
            self.deletions.clear();
        }
        if !self.makes(Mistake::CacheSurvivesRollback) {
            self.delivered = None;
        }
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        Ok(())
    }

    fn progress(&self) -> io::Result<Progress> {
        Ok(self.place.0.borrow().1.clone())
    }

    /// Each row is a line of text with a fixed width.
    fn export(&self) -> io::Result<WriteImage> {
        let line = |(row, amount)| format!("{row:20} {amount:20}\n");
        let text: String = self.place.0.borrow().0.iter().map(line).collect();
        let mistake = self.mistake;
        Ok(Box::new(move |to| match mistake {
            Some(Mistake::ExportIsNotFlushed) => BufWriter::new(to).write_all(text.as_bytes()),
            Some(Mistake::ExportIgnoresShortWrites) => to.write(text.as_bytes()).map(drop),
            _ => to.write_all(text.as_bytes()),
        }))
    }

    fn import(&mut self, export: &mut dyn Read, progress: &Progress) -> io::Result<()> {
        self.count(&self.counts.imports);
        if self.makes(Mistake::ImportClearsFirst) {
            self.place.0.borrow_mut().0.clear();
        }
        let mut text = String::new();
        match export.read_to_string(&mut text) {
            Err(error) if !self.makes(Mistake::ImportStopsAtAnError) => return Err(error),
            _ => {}
        }
        let mut numbers = text.split_whitespace().flat_map(str::parse);
        let rows = std::iter::from_fn(|| numbers.next().zip(numbers.next()));
        *self.place.0.borrow_mut() = (rows.collect(), progress.clone());
        if !self.makes(Mistake::CacheSurvivesImport) {
            self.delivered = None;
        }
        Ok(())
    }

    fn fingerprint(&self) -> io::Result<Option<u64>> {
        let (rows, progress) = &*self.place.0.borrow();
        let start = u64::from(self.makes(Mistake::HashesProgress) && progress.is_empty());
        let bytes = rows.iter().flat_map(|(row, amount)| [*row, *amount]);
        let fold = |hash: u64, byte| hash.wrapping_mul(257).wrapping_add(u64::from(byte) + 1);
        Ok(Some(bytes.fold(start, fold)))
    }
}

fn check(mistake: Option<Mistake>, seeds: Range<u64>) -> Result<Rc<Counts>, CheckFailure> {
    let counts = Rc::<Counts>::default();
    let open = |place: &mut Place| Stock {
        place: place.clone(),
        writes: Rows::new(),
        deletions: Vec::new(),
        delivered: None,
        mistake,
        is_in_cluster: false,
        counts: Rc::clone(&counts),
    };
    let command = |random: &mut Random| (random.below(SHELVES.into()) as u8, random.below(4) as u8);
    check_database(open, command, seeds).map(|()| counts)
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_correct_database_passes_although_running_members_import_and_roll_back_in_ci() {
    let seeds = std::env::var("DATABASE_SEEDS").map_or(3, |count| count.parse().unwrap());
    let counts = check(None, 0..seeds).unwrap();
    assert!(u64::from(counts.imports.get()) >= seeds);
    assert!(u64::from(counts.rollbacks.get()) >= seeds);
}

#[test]
fn each_mistake_is_named() {
    let named = [
        (Mistake::ReadsSeconds, "must not use a clock"),
        (Mistake::CountsInMemory, "only in memory"),
        (
            Mistake::ReadsOnlyCommittedRows,
            "earlier commands of its batch",
        ),
        (Mistake::FailsOnEmptyShelf, "inside `Ok`"),
        (Mistake::SkipsEmptyBatch, "also for an empty batch"),
        (Mistake::ReplacesAllProgress, "keep the others"),
        (Mistake::TruncatesProgressKeys, "`commit` must store"),
        (Mistake::HashesProgress, "leave out the progress"),
        (Mistake::RollbackDoesNothing, "`rollback` must discard"),
        (Mistake::RollbackKeepsDeletions, "`rollback` must discard"),
        (Mistake::CacheSurvivesRollback, "`rollback` must discard"),
        (Mistake::CacheSurvivesImport, "`import` must also replace"),
        (Mistake::ExportIsNotFlushed, "ignores a failed write"),
        (
            Mistake::ExportIgnoresShortWrites,
            "differs from the original",
        ),
        (Mistake::ImportStopsAtAnError, "cannot read its export"),
        (Mistake::ImportClearsFirst, "cannot read its export"),
    ];
    let wrong = named.into_iter().filter_map(|(mistake, rule)| {
        let found = check(Some(mistake), 0..1)
            .err()
            .map(|failure| failure.explanation);
        let is_named = found
            .as_ref()
            .is_some_and(|explanation| explanation.contains(rule));
        (!is_named).then_some((mistake, found))
    });
    assert_eq!(wrong.collect::<Vec<_>>(), []);
}
