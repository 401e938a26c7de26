//! `check_upgrade` passes correct upgrades, and names each planted mistake with its remedy.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, HashMap};
use std::io::{self, Read};
use std::rc::Rc;
use std::time::Duration;

use raft_driver_sim::{Check, CheckFailure, Random, check_database_upgrade, check_upgrade};
use raft_replica::{At, Database, StateMachine, WriteImage};
use serde::{Deserialize, Serialize};

use crate::inert::{change_of_command, change_of_state};

const SEEDS: std::ops::Range<u64> = 0..2;

#[track_caller]
pub(crate) fn assert_names(result: Result<impl std::fmt::Debug, CheckFailure>, parts: &[&str]) {
    let text = result.expect_err("the mistake is missed").to_string();
    assert!(parts.iter().all(|part| text.contains(part)), "{text}");
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Old {
    stock: HashMap<u8, u64>,
    #[serde(default)]
    deliveries: u64,
}

#[derive(Clone, Serialize, Deserialize)]
enum OldCommand {
    Deliver { item: u8, amount: u64 },
    Sell { item: u8 },
}

impl StateMachine for Old {
    type Command = OldCommand;
    type Answer = u64;

    fn apply(&mut self, command: OldCommand, _: &At) -> u64 {
        match command {
            OldCommand::Deliver { item, amount } => {
                self.deliveries += 1;
                *self.stock.entry(item).or_default() += amount;
                self.stock[&item]
            }
            OldCommand::Sell { item } => self.stock.remove(&item).unwrap_or(0),
        }
    }
}

fn old_command(random: &mut Random) -> OldCommand {
    let item = random.below(4) as u8;
    let amount = random.below(100);
    match random.below(2) {
        0 => OldCommand::Deliver { item, amount },
        _ => OldCommand::Sell { item },
    }
}

/// Version 2 counts the sales, limits deliveries, clears its shelves every night, and wraps its
/// results.
#[derive(Clone, Default, Serialize, Deserialize)]
struct New<const VERSION: u32> {
    stock: BTreeMap<u8, u64>,
    #[serde(default, skip_serializing_if = "is_dropped")]
    deliveries: u64,
    #[serde(default)]
    sales: u64,
    #[serde(default)]
    night: Duration,
}

/// A rule that the new binary breaks.
#[derive(Clone, Copy, PartialEq)]
enum Mistake {
    NoNeeds,
    LimitsAtOnce,
    OtherResult,
    CountsAtOnce,
    DropsAField,
    AlarmWithoutNeeds,
    DropsTheOldBranch,
    DelaysAnOldCommand,
    ChangesLate,
}

use Mistake::*;

thread_local! {
    /// It cannot be in the state, which the binaries exchange. As a parameter of the type, each one
    /// would compile the whole check again.
    static MISTAKE: Cell<Option<Mistake>> = const { Cell::new(None) };
}

fn makes(mistake: Mistake) -> bool {
    MISTAKE.get() == Some(mistake)
}

fn is_dropped(_: &u64) -> bool {
    makes(DropsAField)
}

#[derive(Clone, Serialize, Deserialize)]
enum NewCommand {
    Deliver {
        #[serde(rename = "item")]
        article: u8,
        amount: u64,
        #[serde(default)]
        is_gift: bool,
    },
    Sell {
        item: u8,
    },
    Clear,
}

impl<const VERSION: u32> StateMachine for New<VERSION> {
    type Command = NewCommand;
    type Answer = Result<u64, String>;
    const VERSION: u32 = VERSION;

    fn needs(command: &NewCommand) -> u32 {
        match command {
            NewCommand::Deliver { is_gift: true, .. } if !makes(NoNeeds) => 2,
            NewCommand::Clear if !makes(AlarmWithoutNeeds) => 2,
            _ => 1,
        }
    }

    fn alarm(&self) -> Option<(Duration, NewCommand)> {
        Some((self.night, NewCommand::Clear))
    }

    fn apply(&mut self, command: NewCommand, at: &At) -> Self::Answer {
        let is_new = |mistake| at.version >= 2 || makes(mistake);
        Ok(match command {
            NewCommand::Deliver {
                article, amount, ..
            } => {
                self.deliveries += 1;
                *self.stock.entry(article).or_default() += if is_new(LimitsAtOnce) {
                    amount.min(50)
                } else {
                    amount
                };
                self.stock[&article]
            }
            NewCommand::Sell { item } => {
                self.sales += u64::from(is_new(CountsAtOnce));
                self.stock
                    .remove(&item)
                    .unwrap_or(is_new(OtherResult).into())
            }
            NewCommand::Clear => {
                self.night = at.time + Duration::from_secs(86_400);
                std::mem::take(&mut self.stock).len() as u64
            }
        })
    }
}

fn upgrade<const VERSION: u32>(mistake: Option<Mistake>) -> Result<(), CheckFailure> {
    MISTAKE.set(mistake);
    let new_command = |random: &mut Random| match old_command(random) {
        OldCommand::Deliver { item, amount } => NewCommand::Deliver {
            article: item,
            amount,
            is_gift: amount % 3 == 0,
        },
        OldCommand::Sell { item } => NewCommand::Sell { item },
    };
    check_upgrade(
        Old::default(),
        old_command,
        New::<VERSION>::default(),
        new_command,
        SEEDS,
    )
}

#[test]
fn a_correct_upgrade_passes() {
    upgrade::<2>(None).unwrap();
}

#[test]
fn a_new_command_must_wait_for_a_new_version() {
    assert_names(
        upgrade::<2>(Some(NoNeeds)),
        &["`is_gift`", "return 2 for it from `needs`"],
    );
    assert_names(
        upgrade::<2>(Some(AlarmWithoutNeeds)),
        &["\"Clear\"", "`needs`"],
    );
    assert_names(
        upgrade::<1>(None),
        &["needs version 2", "raise VERSION to 2"],
    );
}

#[test]
fn an_effect_or_a_result_may_change_only_with_the_version() {
    assert_names(
        upgrade::<2>(Some(LimitsAtOnce)),
        &["Deliver", "another effect", "`stock[", "At::version"],
    );
    assert_names(
        upgrade::<2>(Some(OtherResult)),
        &["Sell", "the result 0", "At::version"],
    );
}

#[test]
fn the_old_binary_must_lose_no_data() {
    assert_names(
        upgrade::<2>(Some(CountsAtOnce)),
        &["Sell", "`sales`", "loses that field"],
    );
    assert_names(
        upgrade::<2>(Some(DropsAField)),
        &["loses data", "`deliveries` is 0 instead of 1"],
    );
}

macro_rules! structs {
    ($($name:ident { $($field:tt)* })*) => {$(
        #[derive(Clone, Default, Serialize, Deserialize)]
        pub(crate) struct $name { $($field)* }
    )*};
}

structs! {
    One { size: u8 }
    Two { size: u8, weight: u8 }
    WithDefault { size: u8, #[serde(default = "ten")] weight: u8 }
    Renamed { #[serde(default)] length: u8 }
    WithAlias { #[serde(alias = "size")] length: u8 }
}

fn ten() -> u8 {
    10
}

#[test]
fn each_binary_must_load_the_other_s_state() {
    assert_names(
        change_of_state(One::default(), Two::default()),
        &["the new binary cannot load", "`weight`", "serde(default)"],
    );
    assert_names(
        change_of_state(Two::default(), One::default()),
        &["the old binary cannot load", "`weight`", "remove none"],
    );
    assert_names(
        change_of_state(One::default(), WithDefault::default()),
        &["reported as differing", "raise VERSION"],
    );
}

#[test]
fn a_command_must_keep_its_fields() {
    let one = One { size: 1 };
    let two = Two { size: 1, weight: 2 };
    assert_names(
        change_of_command(two.clone(), one.clone()),
        &["the new binary cannot read", "`weight`"],
    );
    assert_names(
        change_of_command(one.clone(), Renamed { length: 1 }),
        &["`size`", "serde(rename"],
    );
    assert_names(
        change_of_command(one.clone(), WithAlias { length: 1 }),
        &["the old binary cannot read", "serde(rename"],
    );
}

/// The format number and the tables of a database, and its progress.
type Place = Rc<RefCell<((u8, BTreeMap<String, u64>), BTreeMap<u64, Vec<u8>>)>>;

#[derive(Clone, Copy, PartialEq)]
enum Migration {
    InApply,
    /// It creates its table when it opens a database, so an import removes that again.
    InOpen,
    NewFileFormat,
    NewExportFormat,
}

/// Each table has one number. Version 2 adds the table `largest`.
struct Tables<const VERSION: u32> {
    place: Place,
    tables: BTreeMap<String, u64>,
    migration: Migration,
}

impl<const VERSION: u32> Tables<VERSION> {
    fn open(place: &Place, migration: Migration) -> Self {
        let (format, tables) = &mut place.borrow_mut().0;
        assert!(u32::from(*format) < VERSION, "unknown format");
        tables.entry("sum".to_owned()).or_default();
        match migration {
            Migration::InOpen => _ = tables.entry("largest".to_owned()).or_default(),
            Migration::NewFileFormat => *format = 1,
            Migration::InApply | Migration::NewExportFormat => {}
        }
        Tables {
            place: place.clone(),
            tables: tables.clone(),
            migration,
        }
    }
}

impl<const VERSION: u32> Database for Tables<VERSION> {
    type Command = u64;
    type Answer = ();
    const VERSION: u32 = VERSION;

    fn apply(&mut self, amount: u64, at: &At) -> io::Result<()> {
        *self.tables.entry("sum".to_owned()).or_default() += amount;
        if at.version >= 2 {
            if self.migration != Migration::InOpen {
                self.tables.entry("largest".to_owned()).or_default();
            }
            let largest = self
                .tables
                .get_mut("largest")
                .ok_or(io::Error::other("no such table"))?;
            *largest = amount.max(*largest);
        }
        Ok(())
    }

    fn commit(&mut self, changes: &BTreeMap<u64, Option<Vec<u8>>>) -> io::Result<()> {
        let ((_, tables), progress) = &mut *self.place.borrow_mut();
        tables.clone_from(&self.tables);
        progress.retain(|key, _| !changes.contains_key(key));
        progress.extend(
            changes
                .iter()
                .filter_map(|(key, record)| Some((*key, record.clone()?))),
        );
        Ok(())
    }

    fn holds_data(&self) -> io::Result<Option<bool>> {
        Ok(Some(self.tables.values().any(|value| *value != 0)))
    }

    fn rollback(&mut self) -> io::Result<()> {
        self.tables.clone_from(&self.place.borrow().0.1);
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        Ok(())
    }

    fn progress(&self) -> io::Result<BTreeMap<u64, Vec<u8>>> {
        Ok(self.place.borrow().1.clone())
    }

    fn export(&self) -> io::Result<WriteImage> {
        let export = (
            self.migration == Migration::NewExportFormat,
            self.place.borrow().0.1.clone(),
        );
        Ok(Box::new(move |to| Ok(serde_json::to_writer(to, &export)?)))
    }

    fn import(&mut self, from: &mut dyn Read, progress: &BTreeMap<u64, Vec<u8>>) -> io::Result<()> {
        let (is_new, tables): (bool, _) = serde_json::from_reader(from)?;
        if is_new && VERSION == 1 {
            return Err(io::Error::other("unknown format"));
        }
        self.tables = tables;
        let stored = &mut *self.place.borrow_mut();
        stored.0.1 = self.tables.clone();
        stored.1 = progress.clone();
        Ok(())
    }

    fn fingerprint(&self) -> io::Result<Option<u64>> {
        Ok(Some(self.place.borrow().0.1.values().sum()))
    }
}

#[test]
fn a_database_changes_its_schema_and_its_exports_only_with_the_version() {
    let upgrade = |migration| {
        let amount = |random: &mut Random| random.below(100);
        let old = |place: &mut Place| Tables::<1>::open(place, Migration::InApply);
        check_database_upgrade(
            old,
            amount,
            |place| Tables::<2>::open(place, migration),
            amount,
            SEEDS,
        )
    };
    upgrade(Migration::InApply).unwrap();
    assert_names(
        upgrade(Migration::InOpen),
        &["no such table", "change the schema in `apply`"],
    );
    assert_names(
        upgrade(Migration::NewFileFormat),
        &["the old binary cannot open", "unknown format"],
    );
    assert_names(
        upgrade(Migration::NewExportFormat),
        &["the old binary cannot import", "format of exports"],
    );
}

#[test]
fn a_database_has_invariants_and_hotfixes_too() {
    fn tables<const VERSION: u32>() -> Check<'static, raft_replica::OnDisk<Tables<VERSION>>, Place>
    {
        let open = |place: &mut Place| Tables::open(place, Migration::InApply);
        Check::database(open, |_, database| 1 + database.tables["sum"] % 7).seeds(SEEDS)
    }
    let old = tables::<1>().stops_at(|_, amount, _| *amount == 4);
    let coverage = tables::<2>().run_upgrade_from(&old).unwrap();
    assert_eq!(coverage.changes("command"), coverage.runs("command"));
    let new = tables::<2>().invariant("small", |database| database.tables["largest"] < 4);
    for result in [new.run(), new.run_upgrade_from(&old)] {
        assert_names(result, &["\"small\"", "version 2, seed"]);
    }
}

#[derive(Clone, Serialize, Deserialize)]
struct Level {
    left: u64,
}

/// Version 2 doubles each amount.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Sum<const VERSION: u32>(u64, u64);

impl<const VERSION: u32> StateMachine for Sum<VERSION> {
    type Command = u64;
    type Answer = Result<u64, String>;
    const VERSION: u32 = VERSION;

    fn needs(_: &u64) -> u32 {
        if makes(DelaysAnOldCommand) {
            VERSION
        } else {
            1
        }
    }

    fn apply(&mut self, amount: u64, at: &At) -> Self::Answer {
        let is_new = at.version >= 2
            || VERSION == 3 && makes(DropsTheOldBranch)
            || VERSION == 2 && makes(ChangesLate) && self.1 >= 1_000;
        self.0 += amount << u8::from(is_new);
        self.1 += 1;
        Ok(self.0)
    }
}

/// The same with a struct inside its result.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Wrapped(Sum<1>);

impl StateMachine for Wrapped {
    type Command = u64;
    type Answer = Result<Level, String>;

    fn apply(&mut self, amount: u64, at: &At) -> Self::Answer {
        let left = self.0.apply(amount, at)? + u64::from(makes(OtherResult));
        Ok(Level { left })
    }
}

fn upgrade_sum<const FROM: u32, New>(
    mistake: Option<Mistake>,
    seed: u64,
) -> Result<(), CheckFailure>
where
    New: StateMachine<Command = u64>
        + Clone
        + Default
        + Serialize
        + serde::de::DeserializeOwned
        + Send
        + 'static,
{
    MISTAKE.set(mistake);
    let old = Sum::<FROM>::default();
    let amount = |random: &mut Random| random.below(9);
    check_upgrade(old, amount, New::default(), amount, seed..seed + 1)
}

#[test]
fn version_3_keeps_the_branch_of_version_1() {
    upgrade_sum::<2, Sum<3>>(None, 0).unwrap();
    let result = upgrade_sum::<2, Sum<3>>(Some(DropsTheOldBranch), 0);
    assert_names(
        result,
        &["another effect", "branches of all earlier versions"],
    );
}

#[test]
fn an_old_command_must_not_need_the_new_version() {
    let result = upgrade_sum::<1, Sum<2>>(Some(DelaysAnOldCommand), 0);
    assert_names(result, &["refused during the rollout", "`needs`"]);
}

#[test]
fn a_long_run_finds_a_change_after_a_thousand_commands() {
    assert_names(
        upgrade_sum::<1, Sum<2>>(Some(ChangesLate), 19),
        &["another effect"],
    );
}

#[test]
fn a_result_is_compared_inside_a_new_struct() {
    upgrade_sum::<1, Wrapped>(None, 0).unwrap();
    assert_names(
        upgrade_sum::<1, Wrapped>(Some(OtherResult), 0),
        &["has the result"],
    );
}

#[derive(Clone, Serialize, Deserialize)]
enum Counted {
    Denied,
    Count(u64),
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Echo<A>(std::marker::PhantomData<A>);

impl From<u64> for Counted {
    fn from(count: u64) -> Counted {
        Counted::Count(count)
    }
}

impl<A: From<u64> + Clone + Send + Serialize + serde::de::DeserializeOwned + 'static> StateMachine
    for Echo<A>
{
    type Command = u64;
    type Answer = A;

    fn apply(&mut self, number: u64, _: &At) -> A {
        number.into()
    }
}

#[test]
fn a_number_that_the_new_type_takes_for_a_variant_is_another_result() {
    let old = Echo::<u64>::default();
    let new = Echo::<Counted>(std::marker::PhantomData);
    let result = check_upgrade(old, |_| 0, new, |_| 0, SEEDS);
    assert_names(result, &["has the result", "encoded form"]);
}
