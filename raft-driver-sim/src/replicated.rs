//! Tests a user's state machine. [`Check`] describes it, and the functions are shorthands for that.

mod builder;
mod clusters;
mod coverage;
mod database;
mod difference;
mod recorded;
mod sequence;
mod upgrade;
mod workload;

use core::fmt;
use core::ops::Range;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};

use raft_replica::{CommandError, Refusal, Storage, WriteImage};

use crate::random::Random;
use crate::time::Time;
use crate::timeline::{Recorder, Recording};
pub use builder::Check;
use clusters::setup;
pub use coverage::Coverage;
pub use database::check_database;
pub use upgrade::{check_database_upgrade, check_upgrade};

/// Why two replicas of one binary can differ.
const NOT_DETERMINISTIC: &str = "the possible causes are:\n\
    - `apply` or a migration depends on the order of a HashMap or HashSet: sort the items, or use a BTreeMap or BTreeSet\n\
    - `apply` reads a clock, a random number or a global variable: use At::time and At::seed\n\
    - a snapshot does not restore a field: skip none that `apply` reads, and let `skip_serializing_if` omit only the field's default";
const SKIP_NEEDS_DEFAULT: &str =
    "give each field with `skip_serializing_if` a #[serde(default)] that returns the omitted value";

/// Runs a state machine on [simulated clusters](crate::cluster) of real members, one cluster per
/// seed, while nodes crash, disks lose writes and the network drops, duplicates and reorders
/// messages. It checks that
///
/// - the state is the same on all nodes after the same entry, as running members
///   [compare](raft_replica::member::Admin::Compare) it: the order of maps and sets does not count,
///   and all NaNs are equal;
/// - each command is unchanged by serializing and deserializing it, and so is an image of the state
///   with its stored results;
/// - each command is applied once and gets one result, however often it is retried;
/// - the history is linearizable: a command that began after another was acknowledged is applied
///   after it.
///
/// This is a shorthand for [`Check::run`], and prints the [`Coverage`]. Use [`Check`] to add
/// invariants of your own, or if commands contain ids that the state machine hands out.
///
/// `command` generates a random command. A state machine that violates these invariants usually
/// depends on a clock, a random number generator or the iteration order of a `HashMap`:
///
/// ```
/// use std::collections::HashMap;
/// use raft_driver_sim::check;
/// use raft_driver_sim::timeline::Timeline;
/// use raft_replica::{At, StateMachine};
/// use serde::{Deserialize, Serialize};
///
/// /// The latest visitors. It forgets the "first" one of a map without an order.
/// #[derive(Clone, Default, Serialize, Deserialize)]
/// struct Latest(HashMap<u64, ()>);
///
/// impl StateMachine for Latest {
///     type Command = u64;
///     type Answer = usize;
///
///     fn apply(&mut self, visitor: u64, _: &At) -> usize {
///         self.0.insert(visitor, ());
///         if self.0.len() > 3 {
///             let first = self.0.keys().next().copied();
///             self.0.remove(&first.unwrap_or_default());
///         }
///         self.0.len()
///     }
/// }
///
/// let failure = check(Latest::default(), |random| random.below(100), 0..10).unwrap_err();
/// assert!(failure.to_string().contains("differ"), "{failure}");
/// // A page to walk through the run in a browser:
/// let page = Timeline::new(&failure.recording).page();
/// # let directory = std::env::temp_dir();
/// std::fs::write(directory.join("failure.html"), page)?;
/// # Ok::<(), std::io::Error>(())
/// ```
///
/// # Errors
///
/// The first [`CheckFailure`]. The same seed gives the same run.
pub fn check<S: Storage + Clone>(
    initial: S,
    command: impl Fn(&mut Random) -> S::Command,
    seeds: Range<u64>,
) -> Result<(), CheckFailure> {
    let check = Check::cloning(initial, |random, _| command(random));
    check.seeds(seeds).run().map(Coverage::print)
}

/// Like [`check`], for a state machine that stores its state on disk. It is a shorthand for
/// [`Check::on_disk`].
///
/// `D` is the disk of a node, such as a temporary directory. Each run starts with empty disks.
/// `open` opens the state machine from its disk, both initially and after a crash. Nodes save and
/// crash at random entries, so a crash may occur between any two steps. The state must then be the
/// one that was last [saved](Storage::save).
///
/// Whenever states are saved or restored, they are compared by their
/// [fingerprint](Storage::fingerprint), because the files of equal databases often differ. The
/// default fingerprint ignores the order of bytes, so supply an exact one.
///
/// # Errors
///
/// The first [`CheckFailure`].
pub fn check_on_disk<D: Default, S: Storage>(
    open: impl Fn(&mut D) -> S,
    command: impl Fn(&mut Random) -> S::Command,
    seeds: Range<u64>,
) -> Result<(), CheckFailure> {
    let check = Check::on_disk(open, |random, _| command(random));
    check.seeds(seeds).run().map(Coverage::print)
}

/// A run in which a state machine or a driver violated an invariant.
#[derive(Clone)]
pub struct CheckFailure {
    /// The seed of the run.
    pub seed: u64,
    /// Which invariant was violated, and how.
    pub explanation: String,
    /// Everything that happened, for a [timeline](crate::timeline). It is empty if the failure was
    /// found without a cluster.
    pub recording: Box<Recording>,
}

impl CheckFailure {
    /// For a check that runs no cluster.
    pub(crate) fn without_recording(seed: u64, explanation: String) -> CheckFailure {
        let recording = Recorder::default().finish(setup(seed).header(seed), Time::default());
        CheckFailure {
            seed,
            explanation,
            recording: Box::new(recording),
        }
    }
}

impl fmt::Display for CheckFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.explanation.contains('\n') {
            write!(f, "{}\n(seed {})", self.explanation, self.seed)
        } else {
            write!(f, "{} (seed {})", self.explanation, self.seed)
        }
    }
}

/// Prints only the message, because `unwrap` would otherwise print megabytes of recording.
impl fmt::Debug for CheckFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl std::error::Error for CheckFailure {}

/// Runs the user's code, whose panic is an error like any other.
pub(crate) fn attempt<T>(work: impl FnOnce() -> io::Result<T>) -> Result<T, String> {
    match catch_unwind(AssertUnwindSafe(work)) {
        Ok(result) => result.map_err(|error| error.to_string()),
        Err(panic) => {
            let text = panic.downcast_ref::<String>().map(String::as_str);
            let text = text.or(panic.downcast_ref::<&str>().copied());
            Err(format!("it panics: {}", text.unwrap_or_default()))
        }
    }
}

fn written(image: io::Result<WriteImage>) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    image?(&mut bytes).map(|()| bytes)
}

fn refused(refusal: Refusal) -> String {
    let other_cause = match refusal {
        Refusal::NotReadable => format!("; also {SKIP_NEEDS_DEFAULT}"),
        _ => String::new(),
    };
    format!("{}{other_cause}", CommandError::Refused(refusal))
}
