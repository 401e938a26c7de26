//! Tests a user's [`Database`]. Each rule of the trait is first tried on its own, so that a failure
//! can name it.

mod faults;
mod rules;
mod streams;

use core::ops::Range;
use std::io;

use raft_replica::{Database, OnDisk};

use super::clusters::{Comparison, Judge, Plan, check_by};
use super::{Check, CheckFailure, Coverage};
use crate::random::Random;
use faults::Faulty;
use rules::Rules;

/// Like [`check`](crate::check), for a [`Database`] on real files. It is a shorthand for
/// [`Check::database`].
///
/// `P` is the place of one database, such as a temporary directory. `open` opens the database
/// there, and creates it if necessary. A crash drops the database without a commit, and opens it
/// again. Databases are compared by their [fingerprint](Database::fingerprint), so supply one.
///
/// For each seed, this first tests the rules of the trait one by one. The same commands must give
/// the same results and contents on another host, in other batches, and after a rollback, a restart
/// or an import. Exports and imports get streams that fail. Then it runs a cluster in which members
/// also find their disks full, and import an export while they run. A check that passes takes at
/// least a second, so that it notices a database that reads the clock.
///
/// # Limits
///
/// The check cannot see:
///
/// - a [`sync`](Database::sync) that does nothing, because it cannot cut the power;
/// - a [`commit`](Database::commit) or an [`import`](Database::import) that is not atomic, because
///   it cannot crash inside a call. An example is a commit that stores the batch and the progress
///   in two transactions;
/// - how you report and survive errors of the engine, such as a real full disk;
/// - data that the fingerprint leaves out, or a dependence on the date, the time zone or the
///   engine's version.
///
/// Review those yourself, or kill real processes under load.
///
/// # Errors
///
/// The first [`CheckFailure`], which names the broken rule.
pub fn check_database<P: Default, D: Database>(
    open: impl Fn(&mut P) -> D,
    command: impl Fn(&mut Random) -> D::Command,
    seeds: Range<u64>,
) -> Result<(), CheckFailure> {
    let check = Check::database(open, |random, _| command(random));
    check.seeds(seeds).run().map(Coverage::print)
}

pub(super) fn run<P: Default, D: Database>(
    open: &dyn Fn(&mut P) -> D,
    command: &dyn Fn(&mut Random, &D) -> D::Command,
    seeds: Range<u64>,
    judge: &mut dyn Judge<D::Command>,
) -> Result<(), CheckFailure> {
    let plan = Plan {
        comparison: Comparison::Fingerprint,
        open: &|place: &mut P| OnDisk::new(Faulty::new(open(place))),
        command: &|random, state: &OnDisk<Faulty<D>>| command(random, &state.database),
        inject: faults::inject,
    };
    let mut first = None;
    for seed in seeds {
        let rules = Rules::new(open, command, seed).map_err(failure(seed))?;
        rules.check().map_err(failure(seed))?;
        if let Err(found) = check_by(&plan, seed..seed + 1, judge) {
            // If the clock has ticked since, this names the cause.
            return rules.hosts_agree().map_err(failure(seed)).and(Err(found));
        }
        first.get_or_insert((seed, rules));
    }
    first.map_or(Ok(()), |(seed, rules)| {
        rules.ignores_the_clock().map_err(failure(seed))
    })
}

fn failure(seed: u64) -> impl Fn(io::Error) -> CheckFailure {
    move |error| CheckFailure::without_recording(seed, error.to_string())
}
