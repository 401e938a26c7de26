//! Tests the upgrade from one version of a user's state machine to the next. See [`check_upgrade`].
//!
//! Replicas suffice for that, because whether two binaries agree depends only on the entries and
//! the snapshots that they exchange.

mod binary;
mod growth;
mod mistakes;
mod results;
mod rollout;
mod widths;

use core::ops::Range;

use raft_replica::{Database, StateMachine, Storage};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Check, CheckFailure, Coverage};
use crate::random::Random;

/// Tests that a running cluster can go from `old` to `new`, and back as long as the new version is
/// not active. It needs the code of both versions, so keep a copy of the old one in your tests. The
/// guide "Upgrade your application" has more.
///
/// This is a shorthand for [`Check::run_upgrade_from`], and prints the [`Coverage`]. Use [`Check`]
/// if commands contain ids that the state machine hands out, to test a migration against your
/// invariants, or to test [a fix](Check::stops_at) for a panic.
///
/// For each seed, three replicas go through a partial rollout, a rollback, a full rollout and the
/// activation. At each stage they get commands and [alarms](StateMachine::alarm) from the binaries
/// that are running, take snapshots, restart, and load each other's snapshots. After each command,
/// the state that one binary has computed is compared with the one that it loads from the other's
/// snapshot. This finds
///
/// - a new command without [`needs`](StateMachine::needs), or without a higher
///   [`VERSION`](StateMachine::VERSION);
/// - a new field of the state without a default, or with another one than in the initial state;
/// - an integer of a command or of the state that was narrowed;
/// - a field or variant of a command that was renamed or removed;
/// - an `apply` whose effect or result has changed without branching on
///   [`At::version`](raft_replica::At::version);
/// - a branch for an earlier version that was removed, and an old command that now `needs` the new
///   version;
/// - a new state that the old binary cannot load, or loses data from, before the activation.
///
/// ```
/// use raft_driver_sim::{Random, check_upgrade};
/// use raft_replica::{At, StateMachine};
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Clone, Default, Serialize, Deserialize)]
/// struct Counter<const VERSION: u32> {
///     sum: u64,
/// }
///
/// impl<const VERSION: u32> StateMachine for Counter<VERSION> {
///     type Command = u64;
///     type Answer = ();
///     const VERSION: u32 = VERSION;
///
///     fn apply(&mut self, amount: u64, _: &At) {
///         // Version 2 limits the amount. It should ask `at.version`, because older members do
///         // not.
///         self.sum += if VERSION >= 2 { amount.min(50) } else { amount };
///     }
/// }
///
/// let amount = |random: &mut Random| random.below(100);
/// let failure = check_upgrade(
///     Counter::<1>::default(),
///     amount,
///     Counter::<2>::default(),
///     amount,
///     0..20,
/// )
/// .unwrap_err();
/// assert!(
///     failure.to_string().contains("`sum`") && failure.to_string().contains("At::version"),
///     "{failure}"
/// );
/// ```
///
/// # Limits
///
/// - It sees only what the generators produce, so let them produce every variant, and values other
///   than the default in every field. Read the [`Coverage`].
/// - It finds a narrowed integer even if your values are small, except in a database or in a state
///   with `Some(None)` or a similar value. For a widened one, generate the additional values.
/// - Before the activation, a run has 100 commands, and every twentieth run has 1,250. Expiry and
///   deletions keep collections much smaller than that, so another run in twenty has 400 commands
///   that avoid both. To test a limit above about 100, give both versions a smaller one, or replay
///   real data with `raft_driver_mio::History`.
/// - The type of the results may change. Results that neither binary can decode from the other are
///   not compared.
/// - If you branch on version 2 and forget to raise `VERSION`, the upgrade is safe and passes, but
///   the branch never runs. An invariant that states the new behaviour finds that.
/// - Another initial value for an existing field passes too. It affects only new clusters, so
///   change an existing one in a migration.
/// - It injects no faults, so run [`check`](crate::check) on the new version too.
///
/// # Errors
///
/// The first [`CheckFailure`], which names the command or field, and the remedy. Its recording is
/// empty.
pub fn check_upgrade<Old, New>(
    old: Old,
    old_command: impl Fn(&mut Random) -> Old::Command,
    new: New,
    new_command: impl Fn(&mut Random) -> New::Command,
    seeds: Range<u64>,
) -> Result<(), CheckFailure>
where
    Old: StateMachine + Clone + Serialize + DeserializeOwned + Send + 'static,
    New: StateMachine + Clone + Serialize + DeserializeOwned + Send + 'static,
{
    let old = Check::new(old, |random, _| old_command(random));
    let new = Check::new(new, |random, _| new_command(random));
    new.seeds(seeds).run_upgrade_from(&old).map(Coverage::print)
}

/// Like [`check_upgrade`], for a [`Database`]. `P` is the place of one database, as in
/// [`check_database`](crate::check_database), and both versions open the same places. Both must
/// supply a [fingerprint](Database::fingerprint).
///
/// This also finds an export that the other version cannot import, and a schema that it cannot open
/// or use, before the activation.
///
/// # Errors
///
/// The first [`CheckFailure`], which names the command or step, and the remedy. Its recording is
/// empty.
pub fn check_database_upgrade<P: Default, Old: Database, New: Database>(
    open_old: impl Fn(&mut P) -> Old,
    old_command: impl Fn(&mut Random) -> Old::Command,
    open_new: impl Fn(&mut P) -> New,
    new_command: impl Fn(&mut Random) -> New::Command,
    seeds: Range<u64>,
) -> Result<(), CheckFailure> {
    let old = Check::database(open_old, |random, _| old_command(random));
    let new = Check::database(open_new, |random, _| new_command(random));
    new.seeds(seeds).run_upgrade_from(&old).map(Coverage::print)
}

/// What all runs of a check have tested.
#[derive(Default)]
struct Tested {
    coverage: Coverage,
    /// Whether the old binary has stopped at a command, as the user has declared.
    has_stopped: bool,
}

pub(super) fn run<P: Default>(
    old: &Check<'_, impl Storage, P>,
    new: &Check<'_, impl Storage, P>,
) -> Result<Coverage, CheckFailure> {
    let mut tested = Tested::default();
    for seed in new.seeds.clone() {
        rollout::run([old, new], seed, &mut tested).map_err(|mut text| {
            if !old.stops_at.is_empty() && text.contains("raise VERSION") {
                text += "\nA fix for `stops_at` must change nothing else, so undo this change now, and ship it with a later version.";
            }
            CheckFailure::without_recording(seed, text)
        })?;
    }
    if !old.stops_at.is_empty() && !tested.has_stopped {
        let text = "`stops_at` has matched no command, so the fix was not tested: let the generators produce that command";
        return Err(CheckFailure::without_recording(
            new.seeds.start,
            text.to_owned(),
        ));
    }
    Ok(tested.coverage)
}
