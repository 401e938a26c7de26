//! A simulated [`Database`] that holds a [`Ledger`].
//!
//! Its contents are part of a [`SimDir`], and fall back to an earlier commit at a power cut. A file
//! of the same size stands for them on that disk. Each operation writes or syncs it, so the
//! database takes space, fails and dies like the member's own files.

use std::collections::BTreeMap;
use std::io::{self, Read};

use raft_core::{LogIndex, NodeId};
use raft_replica::files::{Dir, File};
use raft_replica::{At, DamagedExport, Database, StateMachine, Storage, WriteImage};

use super::dir::SimDir;
use super::ledger::{Ledger, Receipt, Write};
use crate::random::Random;

const FILE: &str = "database";
/// The export of a database that does not know of its damage.
pub(super) const GARBAGE: &[u8] = b"damaged pages";
/// The error of an attempt to write to the database of another cluster.
pub(super) const OVERWRITTEN: &str = "a database of another origin is overwritten";

type Changes = BTreeMap<u64, Option<Vec<u8>>>;

#[derive(Clone, Debug, Default, PartialEq)]
struct Contents {
    ledger: Ledger,
    progress: BTreeMap<u64, Vec<u8>>,
    origin: Origin,
}

/// Where the operator has taken a database from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Origin {
    #[default]
    Own,
    /// This cluster, but nothing may prove that. A node may refuse it, or overwrite it.
    ThisCluster,
    /// Another cluster, or an application without replication. It must never change.
    Foreign,
}

#[derive(Clone, Debug)]
enum Commit {
    Batch(Vec<(Write, At)>, Changes),
    Replace(Contents),
}

/// What goes wrong in an export.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ExportError {
    Pin,
    Write,
    /// The same, and the database reports that it is damaged.
    Damage,
    /// The export succeeds, but every import rejects it.
    UnnoticedDamage,
}

/// What a database has written.
#[derive(Clone, Debug, Default)]
pub(super) struct Stored {
    synced: Contents,
    unsynced: Vec<Commit>,
    /// Whether the next export that it gets is damaged, whoever sends it.
    pub(super) rejects_import: bool,
}

impl Contents {
    fn redo(&mut self, commit: Commit) {
        match commit {
            Commit::Replace(contents) => *self = contents,
            Commit::Batch(commands, changes) => {
                for (command, at) in commands {
                    self.ledger.apply(command, &at);
                }
                for (key, record) in changes {
                    match record {
                        Some(record) => self.progress.insert(key, record),
                        None => self.progress.remove(&key),
                    };
                }
            }
        }
    }
}

impl Stored {
    /// A database that was deleted. It does not even have the cluster's initial state.
    pub(super) fn deleted() -> Stored {
        Stored::default().with_other_rows(Origin::Own)
    }

    pub(super) fn origin(&self) -> Origin {
        self.committed().origin
    }

    /// The same progress, with contents that no member of this cluster ever has.
    pub(super) fn with_other_rows(&self, origin: Origin) -> Stored {
        let mut synced = self.committed();
        synced.ledger.tamper();
        synced.origin = synced.origin.max(origin);
        Stored {
            synced,
            ..Stored::default()
        }
    }

    /// The same database, after it was kept elsewhere while its node may have got another disk, or
    /// its cluster another id.
    pub(super) fn as_copy(&self) -> Stored {
        let mut copy = self.clone();
        copy.sync();
        copy.allow_refusal();
        copy
    }

    pub(super) fn allow_refusal(&mut self) {
        self.synced.origin = self.synced.origin.max(Origin::ThisCluster);
    }

    pub(super) fn has_same_contents(&self, other: &Stored) -> bool {
        self.committed() == other.committed()
    }

    /// The first entry with a command that a power cut would take back.
    pub(super) fn first_unsynced(&self) -> Option<LogIndex> {
        self.unsynced.iter().find_map(|commit| match commit {
            Commit::Batch(commands, _) => Some(commands.first()?.1.index),
            Commit::Replace(_) => None,
        })
    }

    pub(super) fn is_initial(&self) -> bool {
        self.committed().ledger == Ledger::default()
    }

    /// Whether the database has no values, also after a power cut.
    pub(super) fn is_durably_empty(&self) -> bool {
        self.synced.ledger.bytes() == 0 && self.committed().ledger.bytes() == 0
    }

    fn committed(&self) -> Contents {
        let mut contents = self.synced.clone();
        for commit in self.unsynced.iter().cloned() {
            contents.redo(commit);
        }
        contents
    }

    fn sync(&mut self) {
        for commit in self.unsynced.drain(..) {
            self.synced.redo(commit);
        }
    }

    /// Loses the commits since the last sync. If `random` is given, some of the earlier ones
    /// survive.
    pub(super) fn cut_power(&mut self, random: Option<&mut Random>) {
        let count = self.unsynced.len() as u64;
        let kept = random
            .filter(|_| count > 0)
            .map(|random| random.below(count + 1));
        self.unsynced.truncate(kept.unwrap_or(0) as usize);
        self.sync();
    }
}

/// The connection of one process.
#[derive(Debug)]
pub(super) struct SimDatabase {
    dir: SimDir,
    node: NodeId,
    pub(super) has_fingerprint: bool,
    /// A commit with a longer progress record fails.
    pub(super) max_record: usize,
    /// What readers see.
    committed: Contents,
    /// The ledger with the current batch, and the commands of that batch.
    working: Ledger,
    batch: Vec<(Write, At)>,
    has_size_hint: bool,
}

impl SimDatabase {
    pub(super) fn open(dir: &SimDir, node: NodeId, has_size_hint: bool) -> SimDatabase {
        let committed = dir.with_database(|stored| stored.committed());
        let database = SimDatabase {
            dir: dir.clone(),
            node,
            has_fingerprint: true,
            max_record: usize::MAX,
            working: committed.ledger.clone(),
            committed,
            batch: Vec::new(),
            has_size_hint,
        };
        // The contents may have been replaced. An error shows again at the next write.
        let _ = database.resize(database.working.bytes());
        database
    }

    pub(super) fn ledger(&self) -> &Ledger {
        &self.committed.ledger
    }

    fn file(&self) -> io::Result<Box<dyn File>> {
        self.dir.open(FILE).or_else(|_| self.dir.create(FILE))
    }

    fn resize(&self, bytes: usize) -> io::Result<()> {
        let file = self.file()?;
        let length = file.length()?;
        match bytes.checked_sub(length as usize) {
            Some(growth @ 1..) => file.write_at(length, &vec![0; growth]),
            _ => file.truncate(bytes as u64),
        }
    }

    fn check_origin(&self) -> io::Result<()> {
        match self.committed.origin {
            Origin::Foreign => Err(io::Error::other(OVERWRITTEN)),
            Origin::Own | Origin::ThisCluster => Ok(()),
        }
    }

    fn store(&self, commit: Commit) {
        self.dir
            .with_database(|stored| stored.unsynced.push(commit));
    }
}

impl Database for SimDatabase {
    type Command = Write;
    type Answer = Receipt;

    fn apply(&mut self, command: Write, at: &At) -> io::Result<Receipt> {
        let command = command.on(self.node);
        self.batch.push((command.clone(), *at));
        let receipt = self.working.apply(command, at);
        self.resize(self.working.bytes())?;
        Ok(receipt)
    }

    fn commit(&mut self, progress: &Changes) -> io::Result<()> {
        self.check_origin()?;
        if progress
            .values()
            .flatten()
            .any(|record| record.len() > self.max_record)
        {
            return Err(io::Error::other("a progress record is too long"));
        }
        self.resize(self.working.bytes())?;
        let commit = Commit::Batch(std::mem::take(&mut self.batch), progress.clone());
        self.committed.redo(commit.clone());
        self.store(commit);
        Ok(())
    }

    fn rollback(&mut self) -> io::Result<()> {
        self.batch.clear();
        self.working = self.committed.ledger.clone();
        match self.resize(self.working.bytes()) {
            // The batch has freed space that another process has taken.
            Err(error) if error.kind() != io::ErrorKind::Other => Ok(()),
            result => result,
        }
    }

    fn sync(&mut self) -> io::Result<()> {
        let file = self.file()?;
        file.sync()?;
        self.dir.with_database(Stored::sync);
        Ok(())
    }

    fn progress(&self) -> io::Result<BTreeMap<u64, Vec<u8>>> {
        Ok(self.committed.progress.clone())
    }

    fn export(&self) -> io::Result<WriteImage> {
        let error = io::Error::other("the simulated export fails");
        match self.dir.export_error() {
            None => self.ledger().image(),
            Some(ExportError::Pin) => Err(error),
            Some(ExportError::UnnoticedDamage) => Ok(Box::new(|to| to.write_all(GARBAGE))),
            Some(ExportError::Write | ExportError::Damage) => {
                Ok(Box::new(|to| to.write_all(&[0]).and(Err(error))))
            }
        }
    }

    /// A crash in the middle leaves a database without progress.
    fn import(
        &mut self,
        export: &mut dyn Read,
        progress: &BTreeMap<u64, Vec<u8>>,
    ) -> io::Result<()> {
        self.check_origin()?;
        let mut contents = Contents {
            progress: progress.clone(),
            ..Contents::default()
        };
        let mut bytes = Vec::new();
        export.read_to_end(&mut bytes)?;
        if self
            .dir
            .with_database(|stored| std::mem::take(&mut stored.rejects_import))
            || bytes == GARBAGE
        {
            let damage = DamagedExport("a page is unreadable".to_owned());
            return Err(io::Error::new(io::ErrorKind::InvalidData, damage));
        }
        contents.ledger.restore(&mut &bytes[..])?;
        self.resize(0)?;
        self.store(Commit::Replace(Stored::deleted().synced));
        self.resize(contents.ledger.bytes())
            .inspect_err(|_| drop(self.resize(0)))?;
        self.store(Commit::Replace(contents.clone()));
        self.working = contents.ledger.clone();
        self.committed = contents;
        Ok(())
    }

    fn fingerprint(&self) -> io::Result<Option<u64>> {
        Ok(Storage::fingerprint(self.ledger())?.filter(|_| self.has_fingerprint))
    }

    fn holds_data(&self) -> io::Result<Option<bool>> {
        // The other rows of a deleted database only show whether a member uses it.
        Ok(Some(self.committed.origin == Origin::Foreign))
    }

    fn free_space(&self) -> Option<u64> {
        self.dir.free_in_quota()
    }

    fn size_hint(&self) -> Option<u64> {
        self.ledger().size_hint().filter(|_| self.has_size_hint)
    }

    fn shrinks(command: &Write) -> bool {
        Ledger::shrinks(command)
    }
}
