//! What each change of a state's type does to a stored state, in both forms of the image.
//!
//! [`generated`](super::generated) combines the common changes with many types. These tests have
//! serde's other attributes, and the exact names in a report.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::ffi::CString;
use std::net::{IpAddr, Ipv4Addr};

use raft_replica::{At, Replica, StateMachine};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use Outcome::{Found, Quiet, Refused};

trait Value: Clone + Default + Serialize + DeserializeOwned + Send + Sync + 'static {}
impl<T: Clone + Default + Serialize + DeserializeOwned + Send + Sync + 'static> Value for T {}

#[derive(Clone, Default, Serialize, Deserialize)]
struct State<T, const VERSION: u32 = 1> {
    it: T,
    /// `Some(None)` needs the tree form.
    form: Option<Option<u8>>,
}

const FORMS: [Option<Option<u8>>; 2] = [None, Some(None)];

impl<T, const VERSION: u32> StateMachine for State<T, VERSION> {
    type Command = ();
    type Answer = ();
    const VERSION: u32 = VERSION;
    const DROPPED: &[&str] = &["retired"];

    fn apply(&mut self, (): (), _: &At) {}
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Outcome<'a> {
    Quiet,
    Refused,
    Found(&'a str),
}

#[track_caller]
fn load<New: Value, const VERSION: u32>(old: State<impl Value, VERSION>, expected: Outcome<'_>) {
    let form = old.form;
    let old = Replica::open(old).unwrap();
    let mut image = Vec::new();
    old.backup(None).unwrap()(&mut image).unwrap();
    assert_eq!(
        image.windows(4).any(|window| window == b"Some"),
        form.is_some()
    );
    let mut new = Replica::open(State::<New>::default()).unwrap();
    let lost = new
        .restore(&*image)
        .map(|_| new.lost_fields(&|| Ok(Box::new(&*image)), &[]).join(" "));
    let outcome = match lost.as_deref() {
        Ok("") => Quiet,
        Ok(fields) => Found(fields),
        Err(_) => Refused,
    };
    assert_eq!(outcome, expected, "{form:?}");
}

/// Each row has a stored value, the type that loads it, and the outcome.
macro_rules! changes {
    ($($name:ident: $old:expr => $new:ty, $outcome:expr;)*) => {$(
        #[test]
        fn $name() {
            for form in FORMS {
                load::<$new, 1>(State { it: $old, form }, $outcome);
            }
        }
    )*};
}

macro_rules! types {
    ($($item:item)*) => {$(#[derive(Clone, Default, Serialize, Deserialize)] $item)*};
}

types! {
    struct User { id: u64, full_name: String }
    struct Grown { id: u64, full_name: String, #[serde(default = "limit")] limit: u64 }
    #[serde(default)] struct Name { full_name: String }
    struct Flat { id: u64, #[serde(flatten)] name: Name }
    struct Nested { id: u64, #[serde(default)] name: Name }
    struct Unread { id: u64, #[serde(skip_deserializing)] full_name: String }
    struct Required { id: u64, name: String }
    struct Renamed { id: u64, name: Option<String> }
    #[serde(default, rename_all = "camelCase")] struct Camel { id: u64, full_name: String }
    #[serde(default)] struct Defaulted { id: u64, full_name: String }
    struct Id { id: u64 }
    struct Skipped { id: u64, #[serde(skip)] full_name: String }
    struct Retired { id: u64, retired: User }
    struct Newtype(BTreeMap<String, u64>);
    #[serde(default)] struct Pages { pages: BTreeMap<String, u64> }
    struct Cached { id: u64, #[serde(skip_deserializing)] cache: (User, Vec<User>, HashMap<String, User>, Plan, f64) }
    struct FlatCache { #[serde(flatten)] id: Id, #[serde(skip_deserializing, skip_serializing_if = "String::is_empty")] cache: String }
    struct Owner<T> { owner: T }
    struct Holder<T> { #[serde(alias = "owner")] holder: T }
    struct Pair(u64, u64);
    struct Triple(u64, u64, #[serde(default = "limit")] u64);
    struct Process { #[serde(skip_deserializing, default = "limit")] id: u64 }
    #[serde(tag = "type")] enum Tagged { #[default] Free, Paid { seats: u64 } }
    struct TaggedCache { all: Vec<Tagged>, #[serde(skip_deserializing)] latest: Tagged }
    #[serde(untagged)] enum Memo { #[default] None, Hit { sum: u64 }, Miss { is_stale: bool } }
    struct UntaggedCache { #[serde(skip_deserializing, default = "miss")] memo: Memo }
    struct ListCache { #[serde(skip_deserializing, default = "ones")] recent: Vec<u64> }
    struct Retiring { id: u64, #[serde(default)] retired: u64 }
    enum Plan { #[default] Free, Paid }
    enum Reversed { Paid, #[default] Free }
    enum AliasedPlan { #[default] Free, #[serde(alias = "Paid")] Premium }
    enum OnlyFree { #[default] Free }
    enum CatchAll { #[default] Free, #[serde(other)] Unknown }
    enum AliasOrOther { #[default] Free, #[serde(alias = "Paid")] Premium, #[serde(other)] Unknown }
    enum AliasOrText { #[default] Free, #[serde(alias = "Paid")] Premium, #[serde(untagged)] Text(String) }
    #[serde(untagged)] enum Json { #[default] Null, List(Vec<Json>), Text(String), Number(u64), Map(BTreeMap<String, Json>) }
    #[serde(default)] struct Document { body: Json, id: u64 }
    #[serde(default)] struct Body { body: Json }
    #[serde(untagged)] enum ShortFirst { Short(Id), Long(User), #[default] None }
}

const ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

fn limit() -> u64 {
    100
}

fn miss() -> Memo {
    Memo::Miss { is_stale: true }
}

fn ones() -> Vec<u64> {
    vec![1]
}

fn user() -> User {
    User {
        id: 7,
        full_name: "first user".to_owned(),
    }
}

fn nested() -> Nested {
    let User { id, full_name } = user();
    Nested {
        id,
        name: Name { full_name },
    }
}

fn map<T: Clone, M: FromIterator<(String, T)>>(value: T) -> M {
    (0..50)
        .map(|number| (format!("key {number}"), value.clone()))
        .collect()
}

changes! {
    a_new_element_with_a_default: Pair(1, 2) => Triple, Quiet;
    a_cache_whose_default_depends_on_the_process: Id { id: 7 } => Process, Quiet;
    reordered_variants: Plan::Paid => Reversed, Quiet;
    wider_numbers: (200_u8, -300_i16, 0.1_f32) => (u64, i64, f64), Quiet;
    bytes_instead_of_a_list: vec![1_u8, 200] => CString, Quiet;
    an_alias_of_a_variant: Plan::Paid => AliasedPlan, Quiet;
    an_alias_beside_other: Plan::Paid => AliasOrOther, Quiet;
    an_alias_beside_an_untagged_text: Plan::Paid => AliasOrText, Quiet;
    an_alias_around_that: Owner { owner: Plan::Paid } => Holder<AliasedPlan>, Quiet;
    fields_in_a_flattened_struct: user() => Flat, Quiet;
    another_initial_state: user() => User, Quiet;
    skip_deserializing: user() => Unread, Quiet;
    hash_maps: (map::<_, HashMap<_, _>>(user()), HashSet::<u64>::from_iter(0..50)) => (HashMap<String, Grown>, HashSet<u64>), Quiet;
    a_declared_removal: Retired { id: 7, retired: user() } => Id, Quiet;
    a_rollback_past_an_empty_field: User::default() => Id, Quiet;

    a_new_required_field: Id { id: 7 } => User, Refused;
    a_renamed_required_field: user() => Required, Refused;
    a_removed_variant: Plan::Paid => OnlyFree, Refused;
    an_integer_that_no_longer_fits: 300_u16 => u8, Refused;
    a_shorter_tuple: (1_u8, 2_u8) => (u8,), Refused;
    swapped_types: (1_u8, true) => (bool, u8), Refused;

    a_renamed_optional_field: user() => Renamed, Found("it.full_name");
    a_renamed_field_in_a_map: map::<_, HashMap<_, _>>(user()) => HashMap<String, Renamed>, Found("it.full_name");
    a_renamed_field_beside_enums: BTreeMap::from([(ADDRESS, (ADDRESS, vec![Ok(user()), Err(ADDRESS)]))])
        => BTreeMap<IpAddr, (IpAddr, Vec<Result<Renamed, IpAddr>>)>, Found("it.full_name");
    a_removed_field_after_a_json_value: Document { body: Json::Null, id: 7 } => Body, Found("it.id");
    rename_all: user() => Camel, Found("it.full_name");
    a_field_that_is_nested: user() => Nested, Found("it.full_name");
    a_field_that_is_moved_up: nested() => Defaulted, Found("it.name");
    an_added_flatten: nested() => Flat, Found("it.name");
    a_removed_field: user() => Id, Found("it.full_name");
    a_skipped_field: user() => Skipped, Found("it.full_name");
    a_newtype_that_becomes_a_struct: Newtype(map(1)) => Pages, Found("it");
    a_single_key_is_not_logged: Newtype([("a@example.com".to_owned(), 1)].into()) => Pages, Found("it");
    a_variant_that_other_catches: Plan::Paid => CatchAll, Found("it");
    a_shorter_untagged_variant: user() => ShortFirst, Found("it.full_name");
    a_narrower_float: 0.1_f64 => f32, Found("it");
    a_set_without_the_duplicates: vec![1_u8, 2, 2] => BTreeSet<u8>, Found("it");

    the_order_of_a_list_is_missed: vec![2_u8, 1] => BTreeSet<u8>, Quiet;
    swapped_fields_of_one_type_are_missed: (1_u8, 2_u8) => (u8, u8), Quiet;
}

#[test]
fn a_cache_may_be_dropped() {
    let cached = Cached {
        id: 7,
        cache: (user(), vec![user()], map(user()), Plan::Paid, 0.1),
    };
    let owner = cached.clone();
    let first = Owner {
        owner: (0.5, cached.clone()),
    };
    load::<Holder<(f64, Cached)>, 1>(
        State {
            it: first,
            form: None,
        },
        Quiet,
    );
    load::<Cached, 1>(
        State {
            it: cached,
            form: None,
        },
        Quiet,
    );
    let owned = Owner { owner };
    load::<Holder<Cached>, 1>(
        State {
            it: owned,
            form: None,
        },
        Quiet,
    );
    let flat = FlatCache {
        id: Id { id: 7 },
        cache: "text".to_owned(),
    };
    let pair = (Some(Ok::<u8, u8>(1)), flat);
    // This struct omits its empty cache without a trace, so its own image must be declared.
    let own = Replica::open(State::<_> {
        it: pair,
        form: None,
    })
    .unwrap();
    let error = own.image().unwrap()(&mut Vec::new()).unwrap_err();
    assert!(error.to_string().contains("`it.cache`"), "{error}");
}

#[test]
fn the_default_of_a_cache_may_look_like_a_loss() {
    let latest = Tagged::Paid { seats: 3 };
    let all = vec![latest.clone()];
    let caches = (
        TaggedCache { all, latest },
        UntaggedCache {
            memo: Memo::Hit { sum: 5 },
        },
        ListCache { recent: vec![1; 3] },
    );
    load::<(TaggedCache, UntaggedCache, ListCache), 1>(
        State {
            it: caches,
            form: None,
        },
        Quiet,
    );
}

#[test]
fn a_newer_binary_may_add_a_field_and_drop_another() {
    for form in FORMS {
        load::<Id, 2>(State { it: user(), form }, Quiet);
        load::<Retiring, 2>(State { it: user(), form }, Quiet);
    }
}

impl StateMachine for Name {
    type Command = Skipped;
    type Answer = String;

    fn apply(&mut self, command: Skipped, _: &At) -> String {
        command.full_name
    }
}

#[test]
fn a_skipped_field_of_a_command_arrives_as_its_default() {
    let mut log = super::Log::<Name>::new();
    let User { id, full_name } = user();
    let mut session = log.session(1);
    let ticket = session.submit(Skipped { id, full_name });
    log.run(&mut session, super::at(0));
    assert_eq!(session.answer(ticket), Some(Ok(String::new())));
}

#[test]
fn a_loss_is_found_beside_too_many_combinations_of_variants() {
    types! {
        enum Path { #[default] End, A(Box<Path>), B(Box<Path>), C(Box<Path>), D(Box<Path>), E(Box<Path>), F(Box<Path>) }
        struct Paths<T> { paths: Vec<Path>, user: T }
    }
    let variants = [Path::A, Path::B, Path::C, Path::D, Path::E, Path::F];
    let path = |number: usize| {
        let digits = (0..5).map(|place| number / 6_usize.pow(place) % 6);
        digits.fold(Path::End, |inner, digit| variants[digit](Box::new(inner)))
    };
    let all = Paths {
        paths: (0..6_usize.pow(5)).map(path).collect(),
        user: user(),
    };
    load::<Paths<Id>, 1>(
        State {
            it: all,
            form: None,
        },
        Found("it.user.full_name"),
    );
}
