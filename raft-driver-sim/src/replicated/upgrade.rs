//! Tests the upgrade from one version of a user's state machine to the next. See [`check_upgrade`].
//!
//! Replicas suffice for that, because whether two binaries agree depends only on the entries and the snapshots that they exchange.

mod binary;
mod difference;
mod mistakes;
mod rollout;

use core::ops::Range;

use raft_replica::{Database, OnDisk, Shape, StateMachine};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::CheckFailure;
use crate::random::Random;
use binary::{Binary, Typed};

/// Tests that a running cluster can go from `old` to `new`, and back as long as the new version is not active. It needs the code of both
/// versions, so keep a copy of the old one in your tests. The guide "Upgrade your application" has more.
///
/// For each seed, three replicas go through a partial rollout, a rollback, a full rollout and the activation. At each stage they get
/// commands and [alarms](StateMachine::alarm) from the binaries that are running, take snapshots, restart, and load each other's snapshots.
/// After each command, the state that one binary has computed is compared with the one that it loads from the other's snapshot. This finds
///
/// - a new command without [`needs`](StateMachine::needs), or without a higher [`VERSION`](StateMachine::VERSION);
/// - a new field of the state without a default;
/// - a field or variant of a command that was renamed or removed;
/// - an `apply` whose effect or result has changed without branching on [`At::version`](raft_replica::At::version);
/// - a branch for an earlier version that was removed, and an old command that now `needs` the new version;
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
///         // Version 2 limits the amount. It should ask `at.version`, because older members do not.
///         self.sum += if VERSION >= 2 { amount.min(50) } else { amount };
///     }
/// }
///
/// let amount = |random: &mut Random| random.below(100);
/// let failure = check_upgrade(Counter::<1>::default(), amount, Counter::<2>::default(), amount, 0..20).unwrap_err();
/// assert!(failure.to_string().contains("`sum`") && failure.to_string().contains("At::version"), "{failure}");
/// ```
///
/// It sees only what the generators produce, so let them produce every variant, and values other than the default in every field. Before
/// the activation, a run has 100 commands in about five hours, and every twentieth has 1,250, so test larger limits with smaller values.
/// The type of the results may change. Results that neither binary can decode from the other are not compared. Run
/// [`check`](crate::check) on the new version too, because this injects no faults.
///
/// # Errors
///
/// The first [`CheckFailure`], which names the command or field, and the remedy. Its recording is empty.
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
    let (open_old, open_new) = (|(): &mut ()| old.clone(), |(): &mut ()| new.clone());
    let old = Typed::new(&open_old, &old_command, |it| Shape::of(it).ok());
    let new = Typed::new(&open_new, &new_command, |it| Shape::of(it).ok());
    check_binaries([&old, &new], seeds)
}

/// Like [`check_upgrade`], for a [`Database`]. `P` is the place of one database, as in [`check_database`](crate::check_database), and both
/// versions open the same places. Both must supply a [fingerprint](Database::fingerprint).
///
/// This also finds an export that the other version cannot import, and a schema that it cannot open or use, before the activation.
///
/// # Errors
///
/// The first [`CheckFailure`], which names the command or step, and the remedy. Its recording is empty.
pub fn check_database_upgrade<P: Default, Old: Database, New: Database>(
    open_old: impl Fn(&mut P) -> Old,
    old_command: impl Fn(&mut Random) -> Old::Command,
    open_new: impl Fn(&mut P) -> New,
    new_command: impl Fn(&mut Random) -> New::Command,
    seeds: Range<u64>,
) -> Result<(), CheckFailure> {
    let open_old = |place: &mut P| OnDisk::new(open_old(place));
    let open_new = |place: &mut P| OnDisk::new(open_new(place));
    let old = Typed::new(&open_old, &old_command, |_| None);
    let new = Typed::new(&open_new, &new_command, |_| None);
    check_binaries([&old, &new], seeds)
}

fn check_binaries<P: Default>(
    binaries: [&dyn Binary<P>; 2],
    mut seeds: Range<u64>,
) -> Result<(), CheckFailure> {
    seeds.try_for_each(|seed| {
        rollout::run(binaries, seed).map_err(|text| CheckFailure::without_recording(seed, text))
    })
}
