//! The check of an upgrade finds changes that no generated value shows, gives a true remedy for
//! serde's attributes, and passes a hotfix.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft_driver_sim::{Check, Random, check_upgrade};
use raft_replica::{At, StateMachine};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::check_upgrade::assert_names;
use crate::inert::{OLD, change_of_command, change_of_state, inert};

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Seat<N> {
    number: N,
}

#[test]
fn a_narrowed_integer_is_found_although_all_values_are_small() {
    let command = change_of_command(1_u16, 1_u8);
    assert_names(command, &["a command can be 65535", "never narrow"]);
    let wide = || BTreeMap::from([(1_u8, ("a".to_owned(), Seat { number: 1_i32 }))]);
    let unsigned = || BTreeMap::from([(1_u8, ("a".to_owned(), Seat { number: 1_u64 }))]);
    assert_names(
        change_of_state(wide(), unsigned()),
        &[".number` in the state can be -2147483648"],
    );
    assert_names(
        change_of_state(unsigned(), wide()),
        &["18446744073709551615"],
    );
    change_of_state(1_u8, 1_i16).unwrap();
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Skipping {
    #[serde(skip_serializing_if = "String::is_empty")]
    number: String,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Aliased {
    #[serde(alias = "number")]
    label: String,
}

#[test]
fn the_remedy_names_the_serde_attribute() {
    let old = Seat::<String>::default;
    assert_names(
        change_of_state(old(), Skipping::default()),
        &["`number`", "has got `skip_serializing_if`"],
    );
    assert_names(
        change_of_state(old(), Aliased::default()),
        &["`number`", "an `alias` is not enough"],
    );
    let command = change_of_command(old(), Skipping::default());
    assert_names(command, &["`skip_serializing_if` a #[serde(default)]"]);
}

/// Keeps the three greatest items.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Greatest<T: Ord>(BTreeSet<T>);

impl<T: Ord + Clone + Serialize + DeserializeOwned> StateMachine for Greatest<T> {
    type Command = T;
    type Answer = Option<T>;

    fn apply(&mut self, item: T, _: &At) -> Option<T> {
        self.0.insert(item);
        (self.0.len() > 3).then(|| self.0.pop_first())?
    }
}

#[test]
fn a_changed_order_is_among_the_causes_of_another_effect() {
    let old = Greatest::default();
    let new = Greatest::default();
    let result = check_upgrade(
        old,
        |random| random.below(9),
        new,
        |random| Reverse(random.below(9)),
        0..1,
    );
    assert_names(result, &["another effect", "`Ord`, `Eq` or `Default`"]);
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Limited<const MIGRATES: bool> {
    number: String,
    #[serde(default)]
    limit: u64,
}

impl<const MIGRATES: bool> StateMachine for Limited<MIGRATES> {
    type Command = ();
    type Answer = ();
    const VERSION: u32 = 2;

    fn apply(&mut self, (): (), at: &At) {
        if MIGRATES && at.version >= 2 {
            self.limit = 4;
        }
    }
}

#[test]
fn a_new_field_must_get_its_initial_value_from_its_default_or_a_migration() {
    fn limited<const MIGRATES: bool>(limit: u64) -> Check<'static, Limited<MIGRATES>> {
        let number = String::new();
        Check::new(Limited { number, limit }, |_, _| ()).seeds(0..1)
    }
    let old = inert::<OLD>(Seat::<String>::default(), ());
    assert_names(
        limited::<false>(4).run_upgrade_from(&old),
        &["`limit` is 4", "but 0", "default = "],
    );
    limited::<false>(0).run_upgrade_from(&old).unwrap();
    limited::<true>(4).run_upgrade_from(&old).unwrap();
}

/// It aborts at the command 9, and panics at 0 if `FEWEST` allows that.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Bill<const FEWEST: u64>(u64);

impl<const FEWEST: u64> StateMachine for Bill<FEWEST> {
    type Command = u64;
    type Answer = u64;

    fn apply(&mut self, people: u64, _: &At) -> u64 {
        if FEWEST == 0 && people == 9 {
            std::process::abort();
        }
        self.0 += 100 / people.max(FEWEST);
        self.0
    }
}

fn bill<const FEWEST: u64>(most: u64) -> Check<'static, Bill<FEWEST>> {
    let people = move |random: &mut Random, _: &_| random.between(0, most);
    Check::new(Bill::default(), people).seeds(0..2)
}

#[test]
fn a_hotfix_passes_if_it_changes_only_the_commands_that_stop_the_old_binary() {
    let old = |most| bill::<0>(most).stops_at(|_, people, _| [0, 9].contains(people));
    bill::<1>(9).run_upgrade_from(&old(9)).unwrap();
    assert_names(
        bill::<2>(9).run_upgrade_from(&old(9)),
        &["the command 1 has another effect", "undo this change"],
    );
    assert_names(
        bill::<0>(5).run_upgrade_from(&old(5)),
        &["the new binary fails", "divide by zero"],
    );
    assert_names(
        bill::<1>(5).run_upgrade_from(&bill::<0>(5)),
        &["the old binary fails", "stops_at"],
    );
    let never = bill::<1>(5).stops_at(|_, people, _| *people == 9);
    assert_names(bill::<1>(5).run_upgrade_from(&never), &["not tested"]);
}

/// The deadlines of at most `LIMIT` offers.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Offers<const LIMIT: usize, const VERSION: u32>(Vec<Duration>);

#[derive(Clone, Serialize, Deserialize)]
enum Offer {
    Open,
    Cancel,
    Expire,
    /// The alarm of version 2.
    Sweep,
}

impl<const LIMIT: usize, const VERSION: u32> StateMachine for Offers<LIMIT, VERSION> {
    type Command = Offer;
    type Answer = ();
    const VERSION: u32 = VERSION;

    fn needs(command: &Offer) -> u32 {
        1 + u32::from(matches!(command, Offer::Sweep))
    }

    fn apply(&mut self, command: Offer, at: &At) {
        match command {
            Offer::Open if self.0.len() < LIMIT => self.0.push(at.time + Duration::from_secs(1)),
            Offer::Cancel => _ = self.0.pop(),
            _ => self.0.retain(|end| *end > at.time),
        }
    }

    fn alarm(&self) -> Option<(Duration, Offer)> {
        Some((
            *self.0.first()?,
            if VERSION == 1 {
                Offer::Expire
            } else {
                Offer::Sweep
            },
        ))
    }
}

fn offers<const LIMIT: usize, const VERSION: u32>() -> Check<'static, Offers<LIMIT, VERSION>> {
    let command = |random: &mut Random, _: &_| random.pick([Offer::Open, Offer::Cancel]).unwrap();
    Check::new(Offers::default(), command)
}

#[test]
fn a_new_alarm_must_not_hide_an_existing_one() {
    let result = offers::<100, 2>().run_upgrade_from(&offers::<100, 1>());
    assert_names(result, &["existing timers would stop"]);
}

#[test]
fn a_changed_limit_is_found_although_the_collection_is_usually_drained() {
    let result = offers::<101, 1>().run_upgrade_from(&offers::<100, 1>());
    assert_names(result, &["\"Open\" has another effect"]);
}
