//! The one description of an application from which all checks run. See [`Check`].

use core::fmt;
use core::ops::Range;
use std::rc::Rc;

use raft_replica::{At, Database, OnDisk, Shape, StateMachine, Storage};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::clusters::{Comparison, Judge, Plan, check_by, crash_or_disconnect};
use super::recorded::{Recorded, StopsAt, Tape};
use super::{CheckFailure, Coverage, database, upgrade};
use crate::cluster::search::Search;
use crate::random::Random;

const DEFAULT_SEEDS: Range<u64> = 0..20;

type Generator<'a, S> = Box<dyn Fn(&mut Random, &S) -> <S as StateMachine>::Command + 'a>;
type Condition<'a, S> = Box<dyn Fn(&S) -> bool + 'a>;
type DatabaseRuns<'a, C> =
    Box<dyn Fn(Range<u64>, &mut dyn Judge<C>) -> Result<(), CheckFailure> + 'a>;

/// Tests a state machine with random commands: against your own invariants, in clusters with
/// faults, and beside its previous version. The guide "Test your application" has more.
///
/// ```
/// use raft_driver_sim::{Check, Random};
/// use raft_replica::{At, StateMachine};
/// use serde::{Deserialize, Serialize};
/// use std::collections::BTreeMap;
///
/// #[derive(Clone, Default, Serialize, Deserialize)]
/// struct Shop {
///     orders: BTreeMap<u64, i64>,
///     revenue: i64,
/// }
///
/// #[derive(Clone, Serialize, Deserialize)]
/// enum Command {
///     Order { cents: i64 },
///     Refund { id: u64 },
/// }
///
/// impl StateMachine for Shop {
///     type Command = Command;
///     type Answer = ();
///
///     fn apply(&mut self, command: Command, at: &At) {
///         match command {
///             Command::Order { cents } => {
///                 self.revenue += *self.orders.entry(at.seed).or_insert(cents)
///             }
///             Command::Refund { id } => self.revenue -= self.orders.remove(&id).unwrap_or(0),
///         }
///     }
/// }
///
/// // The generator sees the state, so it can use the ids that `apply` has handed out.
/// let command = |random: &mut Random, shop: &Shop| match random.pick(shop.orders.keys()) {
///     Some(&id) if random.below(2) == 0 => Command::Refund { id },
///     _ => Command::Order {
///         cents: random.below(1_000) as i64,
///     },
/// };
/// let coverage = Check::new(Shop::default(), command)
///     .invariant("the revenue is that of the orders", |shop| {
///         shop.revenue == shop.orders.values().sum::<i64>()
///     })
///     .seeds(0..2)
///     .run()?;
/// assert!(coverage.changes("Refund") > 100, "{coverage}");
/// # Ok::<(), raft_driver_sim::CheckFailure>(())
/// ```
///
/// `P` is the place of one node's files, for a state on disk. To share a check between tests,
/// return a `Check<'static, Shop>` from a function.
///
/// # Kinds of check
///
/// | your state is | begin with | shorthand |
/// |---|---|---|
/// | in memory | [`Check::new`] | [`check`](crate::check) |
/// | in a [`Database`] | [`Check::database`] | [`check_database`](crate::check_database) |
/// | in other files | [`Check::on_disk`] | [`check_on_disk`](crate::check_on_disk) |
///
/// | to test | end with | shorthand |
/// |---|---|---|
/// | random faults | [`run`](Check::run) | as above |
/// | every single fault in short scenarios, for a state in memory; use `--release` | [`run_every_fault`](Check::run_every_fault) | [`check_every_fault`](crate::check_every_fault) |
/// | an upgrade | [`run_upgrade_from`](Check::run_upgrade_from) | [`check_upgrade`](crate::check_upgrade), [`check_database_upgrade`](crate::check_database_upgrade) |
///
/// A shorthand has no invariants, and its generator does not see the state. It prints the
/// [`Coverage`], which `cargo test -- --nocapture` shows.
#[must_use = "a check does nothing until it is run"]
pub struct Check<'a, S: Storage, P = ()> {
    pub(super) open: Box<dyn Fn(&mut P) -> S + 'a>,
    pub(super) command: Generator<'a, S>,
    pub(super) invariants: Vec<(String, Condition<'a, S>)>,
    pub(super) stops_at: Vec<StopsAt<'a, S>>,
    pub(super) comparison: Comparison,
    /// `None` if serde cannot look into the state.
    pub(super) shape: fn(&S) -> Option<Shape>,
    pub(super) seeds: Range<u64>,
    /// A database has rules and faults of its own.
    database_runs: Option<DatabaseRuns<'a, S::Command>>,
}

impl<'a, S: Storage + Clone + 'a> Check<'a, S> {
    /// Checks a state in memory.
    ///
    /// `command` generates a random command from a recent state. As with real clients, other
    /// commands may be applied before it. The check itself sends the command of the
    /// [alarm](StateMachine::alarm).
    pub fn new(initial: S, command: impl Fn(&mut Random, &S) -> S::Command + 'a) -> Self
    where
        S: Serialize + DeserializeOwned,
    {
        Check {
            shape: |state| Shape::of(state).ok(),
            ..Check::cloning(initial, command)
        }
    }

    pub(crate) fn cloning(
        initial: S,
        command: impl Fn(&mut Random, &S) -> S::Command + 'a,
    ) -> Self {
        Check {
            comparison: Comparison::AsMembers,
            ..Check::on_disk(move |()| initial.clone(), command)
        }
    }

    /// Runs the systematic search of [`check_every_fault`](crate::check_every_fault), which does
    /// not use the seeds.
    ///
    /// # Errors
    ///
    /// The first [`CheckFailure`].
    pub fn run_every_fault(&self) -> Result<Coverage, CheckFailure> {
        let tape = Tape::default();
        let initial = (self.open)(&mut ());
        let coverage = core::cell::RefCell::new(Coverage::default());
        for search in Search::for_applications() {
            search.run_judged(
                &|| Recorded::new(initial.clone(), &tape),
                &|random, state| {
                    (self.command)(random, state.map_or(&initial, |recorded| &recorded.state))
                },
                &|| self.judge(tape.take(), &mut coverage.borrow_mut()),
            )?;
        }
        Ok(coverage.into_inner())
    }
}

impl<'a, D: Database + 'a, P: Default + 'a> Check<'a, OnDisk<D>, P> {
    /// Checks a [`Database`]. [`check_database`](crate::check_database) explains `open`, and which
    /// rules [`run`](Check::run) then tests.
    ///
    /// An invariant gets an [`OnDisk`], which dereferences to the database. All commands are
    /// committed by then.
    pub fn database(
        open: impl Fn(&mut P) -> D + 'a,
        command: impl Fn(&mut Random, &D) -> D::Command + 'a,
    ) -> Self {
        let open = Rc::new(open);
        let command = Rc::new(command);
        let also_open = Rc::clone(&open);
        let also_command = Rc::clone(&command);
        Check {
            database_runs: Some(Box::new(move |seeds, judge| {
                database::run(&*also_open, &*also_command, seeds, judge)
            })),
            ..Check::on_disk(
                move |place| OnDisk::new(open(place)),
                move |random, state| command(random, state),
            )
        }
    }
}

impl<'a, S: Storage, P: Default> Check<'a, S, P> {
    /// Checks a state machine that implements [`Storage`] itself.
    /// [`check_on_disk`](crate::check_on_disk) explains `open`.
    pub fn on_disk(
        open: impl Fn(&mut P) -> S + 'a,
        command: impl Fn(&mut Random, &S) -> S::Command + 'a,
    ) -> Self {
        Check {
            open: Box::new(open),
            command: Box::new(command),
            invariants: Vec::new(),
            stops_at: Vec::new(),
            comparison: Comparison::Fingerprint,
            shape: |_| None,
            seeds: DEFAULT_SEEDS,
            database_runs: None,
        }
    }

    /// Adds a condition that must hold after every command. It may also panic, as `assert_eq!`
    /// does, to add its own message.
    ///
    /// It applies once the state machine's [`VERSION`](StateMachine::VERSION) is active, so it can
    /// rely on a migration.
    ///
    /// It sees only the state, so to check a rule about time, store `at.time` there.
    pub fn invariant(mut self, name: impl Into<String>, holds: impl Fn(&S) -> bool + 'a) -> Self {
        self.invariants.push((name.into(), Box::new(holds)));
        self
    }

    /// Sets the seeds, each of which determines one run. Default: `0..20`.
    pub fn seeds(self, seeds: Range<u64>) -> Self {
        Check { seeds, ..self }
    }

    /// For the old version in [`run_upgrade_from`](Check::run_upgrade_from): describes commands at
    /// which its `apply` panics, aborts or never returns. Only the new version then applies them,
    /// and it may do so in any way. The upgrade fails if no such command was generated.
    ///
    /// The check cannot verify this. A condition that also matches commands which the old version
    /// survives hides changes to them.
    #[doc(alias = "hotfix")]
    pub fn stops_at(mut self, stops: impl Fn(&S, &S::Command, &At) -> bool + 'a) -> Self {
        self.stops_at.push(Box::new(stops));
        self
    }

    /// Runs two parts for each seed:
    ///
    /// 1. A cluster gets 200 commands while nodes crash and packets are lost, as
    ///    [`check`](crate::check) describes. All members must have equal states and results.
    /// 2. Two copies of the state get 500 commands without a cluster, and one of them often loads a
    ///    snapshot. Up to months pass, so timers fire.
    ///
    /// The second part also stops its clients five times, and lets up to 60 alarms fire, each an
    /// hour late. It fails if an alarm stays due while its command changes nothing 30 times in a
    /// row, because a leader would propose that command for ever. It misses such an alarm if the
    /// command always changes something else, such as a counter. Storing `at.time` or `at.index`
    /// does not hide it.
    ///
    /// # Errors
    ///
    /// The first [`CheckFailure`]. For a broken invariant or a panic, it lists a few commands that
    /// lead there.
    pub fn run(&self) -> Result<Coverage, CheckFailure> {
        let mut judge = (self, Coverage::default());
        let plan = Plan {
            comparison: self.comparison,
            open: &self.open,
            command: &self.command,
            inject: crash_or_disconnect,
        };
        match &self.database_runs {
            Some(run) => run(self.seeds.clone(), &mut judge)?,
            None => check_by(&plan, self.seeds.clone(), &mut judge)?,
        }
        Ok(judge.1)
    }

    /// Tests the upgrade from `old` to this version, as [`check_upgrade`](crate::check_upgrade)
    /// describes, with the seeds of `self`. The invariants of `old` must hold until the activation,
    /// and those of `self` after it.
    ///
    /// # Errors
    ///
    /// The first [`CheckFailure`], which names the command or field, and the remedy. Its recording
    /// is empty.
    pub fn run_upgrade_from<Old: Storage>(
        &self,
        old: &Check<'_, Old, P>,
    ) -> Result<Coverage, CheckFailure> {
        upgrade::run(old, self)
    }
}

impl<S: Storage, P> fmt::Debug for Check<'_, S, P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let invariants: Vec<_> = self
            .invariants
            .iter()
            .map(|invariant| &invariant.0)
            .collect();
        f.debug_struct("Check")
            .field("invariants", &invariants)
            .field("seeds", &self.seeds)
            .finish_non_exhaustive()
    }
}
