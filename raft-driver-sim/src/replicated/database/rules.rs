//! Tries each rule of [`Database`] without a cluster.
//!
//! One database runs a few batches undisturbed. Each rule runs them again with one disturbance, and
//! must get the same results and contents. It goes on after the disturbance, because a stale cache
//! or a forgotten write shows only in later batches.

use core::time::Duration;
use std::collections::BTreeMap;
use std::io;
use std::time::Instant;

use raft_core::{LogIndex, Term};
use raft_replica::{At, Database, WriteImage};

use super::streams::Unreliable;
use crate::cluster::encode_result;
use crate::random::{Random, Stream};

const BATCHES: u64 = 6;
/// The number of commands in each batch.
const BATCH: u64 = 16;
/// The coarsest clock that the check notices.
const CLOCK_TICK: Duration = Duration::from_secs(1);
/// The key of a record that only the first commit writes. It fits into neither 32 bits nor a float.
const LASTING_KEY: u64 = (1 << 62) + 1;

const ATOMIC: &str = "after a crash the contents do not match the progress: a batch and its progress must be in one transaction";

type Progress = BTreeMap<u64, Vec<u8>>;
/// The fingerprint and the progress.
type Observed = (u64, Progress);

pub(super) struct Rules<'a, P, D: Database> {
    open: &'a dyn Fn(&mut P) -> D,
    batches: Vec<Batch<D::Command>>,
    /// When the undisturbed database had applied them all.
    ended: Instant,
    /// Its place, which no other database must get: one that depends on its path would pass.
    _place: P,
}

/// Commands, and what the undisturbed database has made of them.
struct Batch<C> {
    number: u64,
    commands: Vec<(C, At)>,
    results: Vec<Vec<u8>>,
    before: Observed,
    after: Observed,
    export: Vec<u8>,
}

fn observe(database: &impl Database) -> io::Result<Observed> {
    let missing = || io::Error::other("the database has no fingerprint to compare it by");
    Ok((
        database.fingerprint()?.ok_or_else(missing)?,
        database.progress()?,
    ))
}

fn ensure(holds: bool, rule: &str) -> io::Result<()> {
    holds.then_some(()).ok_or_else(|| io::Error::other(rule))
}

/// Applies commands, and returns their results.
fn apply<D: Database>(database: &mut D, commands: &[(D::Command, At)]) -> io::Result<Vec<Vec<u8>>> {
    let apply = |(command, at): &(D::Command, At)| {
        let result = database.apply(command.clone(), at).map_err(|error| {
            io::Error::other(format!(
                "`apply` has failed, which would stop every member: return an error of the application inside `Ok`: {error}"
            ))
        })?;
        encode_result(&result).map_err(|(_, text)| io::Error::other(text))
    };
    commands.iter().map(apply).collect()
}

/// Commits the batch with this number. Each one changes a record, adds one, deletes one and leaves
/// one alone.
fn commit(database: &mut impl Database, number: u64) -> io::Result<()> {
    let record = vec![number as u8, 0, 255];
    let mut progress = Progress::from([(0, record.clone()), (number, record)]);
    let mut changes = BTreeMap::from([(number - 1, None)]);
    changes.extend(
        progress
            .iter()
            .map(|(key, record)| (*key, Some(record.clone()))),
    );
    progress.insert(LASTING_KEY, vec![1]);
    changes.extend((number == 1).then(|| (LASTING_KEY, Some(vec![1]))));
    database.commit(&changes)?;
    ensure(
        database.progress()? == progress,
        "the progress differs from what was committed: `commit` must store and delete the records that it is given, also for an empty batch, and keep the others",
    )
}

fn written(export: WriteImage) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    export(&mut Unreliable::new(&mut bytes))?;
    Ok(bytes)
}

fn import(database: &mut impl Database, export: &[u8], progress: &Progress) -> io::Result<()> {
    let imported = database.import(&mut Unreliable::new(export), progress);
    imported.map_err(|error| io::Error::other(format!("an import has failed: {error}")))
}

/// Where a stream of this length is made to fail.
fn failure_points(length: usize) -> [usize; 3] {
    [0, length / 2, length.saturating_sub(1)]
}

impl<C> Batch<C> {
    /// Applies and commits the batch, and compares the outcome.
    fn repeat(&self, database: &mut impl Database<Command = C>, rule: &str) -> io::Result<()> {
        ensure(apply(database, &self.commands)? == self.results, rule)?;
        commit(database, self.number)?;
        ensure(observe(database)? == self.after, rule)
    }
}

impl<'a, P: Default, D: Database> Rules<'a, P, D> {
    /// Generates the batches, and runs them undisturbed.
    pub(super) fn new(
        open: &'a dyn Fn(&mut P) -> D,
        command: &dyn Fn(&mut Random, &D) -> D::Command,
        seed: u64,
    ) -> io::Result<Self> {
        let mut place = P::default();
        let mut random = Random::new(seed, Stream::Script);
        let mut database = open(&mut place);
        let is_new = database.progress()?.is_empty();
        ensure(is_new, "a new database has progress")?;
        let mut generate = |index, database: &D| {
            let at = At {
                index: LogIndex(index),
                term: Term(1),
                time: Duration::from_secs(index),
                seed: random.below(u64::MAX),
                version: D::VERSION,
            };
            (command(&mut random, database), at)
        };
        let run = |number| {
            let indexes = number * BATCH..(number + 1) * BATCH;
            let commands: Vec<_> = indexes.map(|index| generate(index, &database)).collect();
            let before = observe(&database)?;
            let results = apply(&mut database, &commands)?;
            commit(&mut database, number)?;
            Ok(Batch {
                number,
                commands,
                results,
                before,
                after: observe(&database)?,
                export: written(database.export()?)?,
            })
        };
        let batches = (1..=BATCHES).map(run).collect::<io::Result<_>>()?;
        drop(database);
        Ok(Rules {
            open,
            batches,
            ended: Instant::now(),
            _place: place,
        })
    }

    /// Each rule relies on the earlier ones, so that a failure names the right one.
    pub(super) fn check(&self) -> io::Result<()> {
        self.empty_batches_store_only_progress()?;
        self.hosts_agree()?;
        self.blaming_the_clock_first(|| {
            self.batches_are_atomic()?;
            self.restarts_change_nothing()?;
            self.batch_size_changes_nothing()?;
            self.rollbacks_leave_nothing()?;
            self.imports_are_exact()?;
            self.exports_are_pinned()?;
            self.imports_leave_nothing()?;
            self.exports_report_errors()?;
            self.failed_imports_change_nothing()
        })
    }

    /// A database that reads the clock breaks whichever rule is being tried when the clock ticks.
    fn blaming_the_clock_first(&self, rules: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        rules().or_else(|error| self.hosts_agree().and(Err(error)))
    }

    pub(super) fn ignores_the_clock(&self) -> io::Result<()> {
        std::thread::sleep(CLOCK_TICK.saturating_sub(self.ended.elapsed()));
        self.hosts_agree()
    }

    /// Opens a new database, and runs the first batches on it.
    fn with_batches(&self, place: &mut P, count: usize) -> io::Result<D> {
        let rule = "the same commands give different results or contents on two hosts: `apply` must not use a clock, a random number or a path";
        let mut database = (self.open)(place);
        for batch in &self.batches[..count] {
            batch.repeat(&mut database, rule)?;
        }
        Ok(database)
    }

    /// Calls `step` for each batch, on one new database.
    fn each_batch(
        &self,
        step: impl Fn(&mut D, &Batch<D::Command>) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut place = P::default();
        let mut database = (self.open)(&mut place);
        self.batches
            .iter()
            .try_for_each(|batch| step(&mut database, batch))
    }

    pub(super) fn hosts_agree(&self) -> io::Result<()> {
        let mut place = P::default();
        self.with_batches(&mut place, self.batches.len()).map(drop)
    }

    fn empty_batches_store_only_progress(&self) -> io::Result<()> {
        self.each_batch(|database, batch| {
            let before = database.fingerprint()?;
            commit(database, batch.number)?;
            let rule = "an empty batch changes the fingerprint: it must leave out the progress";
            ensure(database.fingerprint()? == before, rule)
        })
    }

    fn batches_are_atomic(&self) -> io::Result<()> {
        let mut place = P::default();
        let batch = &self.batches[1];
        let mut database = self.with_batches(&mut place, 1)?;
        database.sync()?;
        apply(&mut database, &batch.commands)?;
        drop(database);
        let mut database = (self.open)(&mut place);
        ensure(observe(&database)? == batch.before, ATOMIC)?;

        apply(&mut database, &batch.commands)?;
        commit(&mut database, batch.number)?;
        let after = observe(&database)?;
        drop(database);
        let found = observe(&(self.open)(&mut place))?;
        ensure(found == batch.before || found == after, ATOMIC)
    }

    fn restarts_change_nothing(&self) -> io::Result<()> {
        let mut place = P::default();
        self.batches.iter().try_for_each(|batch| {
            let mut database = (self.open)(&mut place);
            let rule = "a synced batch is lost when the database is opened again";
            ensure(observe(&database)? == batch.before, rule)?;
            let rule = "commands give other results or contents after a restart: `apply` must not depend on state that is only in memory";
            batch.repeat(&mut database, rule)?;
            database.sync()
        })
    }

    fn batch_size_changes_nothing(&self) -> io::Result<()> {
        let rule = "commands give other results or contents in smaller batches: `apply` must see the earlier commands of its batch";
        self.each_batch(|database, batch| {
            for (command, result) in batch.commands.chunks(1).zip(batch.results.chunks(1)) {
                ensure(apply(database, command)? == result, rule)?;
                commit(database, batch.number)?;
            }
            ensure(observe(database)? == batch.after, rule)
        })
    }

    fn rollbacks_leave_nothing(&self) -> io::Result<()> {
        let rule =
            "`rollback` must discard the whole batch, and whatever the database has cached from it";
        // A commit shows writes that were left behind, but it may also clear a cache.
        for commits in [true, false] {
            self.each_batch(|database, batch| {
                apply(database, &batch.commands)?;
                database.rollback()?;
                database.rollback()?;
                if commits {
                    database.commit(&BTreeMap::new())?;
                }
                ensure(observe(database)? == batch.before, rule)?;
                batch.repeat(database, rule)
            })?;
        }
        Ok(())
    }

    fn imports_are_exact(&self) -> io::Result<()> {
        let new = "an import into a new database differs from the original: it must have all contents, and exactly the given progress";
        let used = "an import leaves old rows or old progress: it must replace everything";
        let first = &self.batches[0];
        let expected = (first.after.0, Progress::from([(0, vec![7]), (77, vec![7])]));
        for (count, rule) in [(0, new), (self.batches.len(), used)] {
            let mut place = P::default();
            let mut database = self.with_batches(&mut place, count)?;
            import(&mut database, &first.export, &expected.1)?;
            database.sync()?;
            ensure(observe(&database)? == expected, rule)?;
            drop(database);
            let rule = "a synced import is lost when the database is opened again";
            ensure(observe(&(self.open)(&mut place))? == expected, rule)?;
        }
        Ok(())
    }

    fn exports_are_pinned(&self) -> io::Result<()> {
        let mut place = P::default();
        let mut other_place = P::default();
        let batch = &self.batches[1];
        let mut database = self.with_batches(&mut place, 1)?;
        let pinned = database.export()?;
        let hash = database.pin_fingerprint()?;
        let expected = database
            .pin_fingerprint()?
            .map(|pinned| pinned())
            .transpose()?;
        batch.repeat(&mut database, "an unfinished export changes later commands")?;
        let rule = "a hash has changes that were committed after `pin_fingerprint` returned: it must pin the state";
        ensure(hash.map(|pinned| pinned()).transpose()? == expected, rule)?;
        let mut other = (self.open)(&mut other_place);
        import(&mut other, &written(pinned)?, &batch.before.1)?;
        let rule = "an export has changes that were committed after `export` returned: it must pin the state";
        ensure(observe(&other)? == batch.before, rule)
    }

    /// An import takes the place of every second batch.
    fn imports_leave_nothing(&self) -> io::Result<()> {
        let rule = "commands give other results or contents after an import: `import` must also replace whatever the database has cached";
        self.each_batch(|database, batch| match batch.number % 2 {
            0 => import(database, &batch.export, &batch.after.1),
            _ => batch.repeat(database, rule),
        })
    }

    fn exports_report_errors(&self) -> io::Result<()> {
        let mut place = P::default();
        let mut database = self.with_batches(&mut place, 1)?;
        for bytes in failure_points(self.batches[0].export.len()) {
            let mut to = Unreliable::failing_after(bytes, io::sink());
            let result = database.export()?(&mut to);
            let rule =
                "an export ignores a failed write: it must return the error, and flush its buffer";
            ensure(result.is_err() || !to.has_failed, rule)?;
        }
        self.batches[1].repeat(&mut database, "a failed export changes later commands")
    }

    /// The error stops a member, so the database need not work until it is opened again.
    fn failed_imports_change_nothing(&self) -> io::Result<()> {
        let rule = "an import that cannot read its export must return the error, and leave the old contents and progress";
        let old = &self.batches[0].after;
        let new = &self.batches[1].after;
        let export = &self.batches[1].export[..];
        for bytes in failure_points(export.len()) {
            let mut place = P::default();
            let mut database = self.with_batches(&mut place, 1)?;
            database.sync()?;
            let result = database.import(&mut Unreliable::failing_after(bytes, export), &new.1);
            if let Ok(found) = observe(&database) {
                ensure(found == *new || found == *old && result.is_err(), rule)?;
            }
            drop(database);
            let mut database = (self.open)(&mut place);
            let found = observe(&database)?;
            ensure(found == *old || found == *new || found.1.is_empty(), rule)?;
            import(&mut database, export, &new.1)?;
            let rule = "a failed import leaves something behind that changes the next one";
            ensure(observe(&database)? == *new, rule)?;
        }
        Ok(())
    }
}
