//! Tests a user's [`Database`]. Each rule of the trait is first tried on its own, so that a failure can name it.

use core::ops::Range;
use core::time::Duration;
use std::collections::BTreeMap;
use std::io;

use raft_core::{LogIndex, Term};
use raft_replica::{At, Database, OnDisk, WriteImage};

use super::{CheckFailure, Comparison, check_by, setup};
use crate::cluster::encode_result;
use crate::random::{Random, Stream};
use crate::time::Time;
use crate::timeline::Recorder;

/// The number of commands in each batch.
const BATCH: u64 = 16;

/// Like [`check`](crate::check), for a [`Database`] on real files.
///
/// `P` is the place of one database, such as a temporary directory. `open` opens the database there, and creates it if necessary. A
/// crash drops the database without a commit, and opens it again. Databases are compared by their
/// [fingerprint](Database::fingerprint), so supply one.
///
/// For each seed, this first tests the rules of the trait one by one: a batch and its progress are atomic, an export is pinned, an import
/// replaces everything, and results do not depend on the host. Then it runs a cluster under faults. It cannot test that
/// [`sync`](Database::sync) survives a power cut, or a crash inside one call.
///
/// # Errors
///
/// The first [`CheckFailure`], which names the broken rule.
pub fn check_database<P: Default, D: Database>(
    open: impl Fn(&mut P) -> D,
    command: impl Fn(&mut Random) -> D::Command,
    seeds: Range<u64>,
) -> Result<(), CheckFailure> {
    for seed in seeds {
        let rules = Rules {
            open: &open,
            command: &command,
            seed,
        };
        rules.check().map_err(|error| CheckFailure {
            seed,
            explanation: error.to_string(),
            recording: Box::new(
                Recorder::default().finish(setup(seed).header(seed), Time::default()),
            ),
        })?;
        let open = |place: &mut P| OnDisk::new(open(place));
        check_by(Comparison::Fingerprint, open, &command, seed..seed + 1)?;
    }
    Ok(())
}

struct Rules<'a, P, D: Database> {
    open: &'a dyn Fn(&mut P) -> D,
    command: &'a dyn Fn(&mut Random) -> D::Command,
    seed: u64,
}

/// The fingerprint and the progress.
type Observed = (u64, BTreeMap<u64, Vec<u8>>);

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

/// The records after a batch. Each batch changes one, adds one and deletes one.
fn progress(batch: u64) -> BTreeMap<u64, Vec<u8>> {
    [0, batch]
        .map(|key| (key, vec![batch as u8, 0, 255]))
        .into()
}

fn commit(database: &mut impl Database, batch: u64) -> io::Result<()> {
    let mut changes = BTreeMap::from([(batch - 1, None)]);
    changes.extend(progress(batch).into_iter().map(|(key, it)| (key, Some(it))));
    database.commit(&changes)?;
    ensure(
        database.progress()? == progress(batch),
        "the progress differs from what was committed: `commit` must store and delete the records that it is given",
    )
}

fn written(export: WriteImage) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    export(&mut bytes)?;
    Ok(bytes)
}

impl<P: Default, D: Database> Rules<'_, P, D> {
    fn check(&self) -> io::Result<()> {
        self.batches_are_atomic()?;
        self.hosts_agree()?;
        self.exports_are_exact()
    }

    /// Applies the commands of a batch, and returns their results.
    fn apply(&self, database: &mut D, batch: u64) -> io::Result<Vec<Vec<u8>>> {
        let mut random = Random::new(self.seed ^ batch << 56, Stream::Script);
        let apply = |index| {
            let at = At {
                index: LogIndex(index),
                term: Term(1),
                time: Duration::from_secs(index),
                seed: random.below(u64::MAX),
                version: D::VERSION,
            };
            let result = database.apply((self.command)(&mut random), &at)?;
            encode_result(&result).map_err(|(_, text)| io::Error::other(text))
        };
        (batch * BATCH..(batch + 1) * BATCH).map(apply).collect()
    }

    fn with_batch(&self, place: &mut P, batch: u64) -> io::Result<D> {
        let mut database = (self.open)(place);
        ensure(
            database.progress()?.is_empty(),
            "a new database has progress",
        )?;
        self.apply(&mut database, batch)?;
        commit(&mut database, batch).map(|()| database)
    }

    fn batches_are_atomic(&self) -> io::Result<()> {
        let mut place = P::default();
        let mut database = self.with_batch(&mut place, 1)?;
        database.sync()?;
        let first = observe(&database)?;
        self.apply(&mut database, 2)?;
        drop(database);
        let mut database = (self.open)(&mut place);
        let rule = "after a crash the contents do not match the progress: a batch and its progress must be in one transaction";
        ensure(observe(&database)? == first, rule)?;

        self.apply(&mut database, 2)?;
        database.rollback()?;
        database.rollback()?;
        ensure(
            observe(&database)? == first,
            "`rollback` must discard the whole batch",
        )?;

        self.apply(&mut database, 2)?;
        commit(&mut database, 2)?;
        let second = observe(&database)?;
        drop(database);
        ensure(
            [first, second].contains(&observe(&(self.open)(&mut place))?),
            rule,
        )
    }

    fn hosts_agree(&self) -> io::Result<()> {
        let mut places = [P::default(), P::default()];
        let [first, second] = places.each_mut().map(|place| {
            let mut database = (self.open)(place);
            let results = self.apply(&mut database, 1)?;
            commit(&mut database, 1)?;
            io::Result::Ok((results, observe(&database)?))
        });
        ensure(
            first? == second?,
            "the same commands give different results or contents on two hosts: `apply` must not use a clock, a random number or a path",
        )
    }

    fn exports_are_exact(&self) -> io::Result<()> {
        let mut place = P::default();
        let mut database = self.with_batch(&mut place, 1)?;
        let expected = (observe(&database)?.0, progress(7));
        let prompt = written(database.export()?)?;
        let pinned = database.export()?;
        self.apply(&mut database, 2)?;
        commit(&mut database, 2)?;
        let late = written(pinned)?;

        for (export, has_rows, rule) in [
            (
                &prompt,
                false,
                "an import into a new database differs from the original: it must have all contents, and exactly the given progress",
            ),
            (
                &prompt,
                true,
                "an import leaves old rows or old progress: it must replace everything",
            ),
            (
                &late,
                false,
                "an export has changes that were committed after `export` returned: it must pin the state",
            ),
        ] {
            let mut place = P::default();
            let mut other = match has_rows {
                true => self.with_batch(&mut place, 3)?,
                false => (self.open)(&mut place),
            };
            other.import(&mut &export[..], &expected.1)?;
            other.sync()?;
            ensure(observe(&other)? == expected, rule)?;
            drop(other);
            let rule = "a synced import is lost when the database is opened again";
            ensure(observe(&(self.open)(&mut place))? == expected, rule)?;
        }
        Ok(())
    }
}
