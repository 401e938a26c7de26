//! Checks for lost data with generated types. Each case has a schema, a value and one change of the
//! schema.
//!
//! No correct change may be reported, and every loss must be. The only exceptions are those listed
//! at `StateMachine::DROPPED`. A type must accept its own image without any exception.

mod changes;
mod draw;
mod schema;

use std::cell::RefCell;
use std::collections::BTreeMap;

use quickcheck::{Arbitrary, Gen, TestResult};
use raft_replica::Replica;

use changes::{Change, Expected};
use schema::{SCHEMA, Type, Value};

#[derive(Clone, Debug)]
struct Case {
    old: Type,
    value: Value,
    change: Change,
    new: Type,
    expected: Expected,
}

impl Arbitrary for Case {
    fn arbitrary(random: &mut Gen) -> Case {
        let change = *random.choose(Change::ALL).unwrap();
        loop {
            let depth = 1 + draw::below(random, 4);
            let mut old = draw::structure(random, depth);
            if let (Type::Struct(fields), 0) = (&mut old, draw::below(random, 3)) {
                // `Some(None)` needs the tree form.
                let nested = Type::Option(Type::Option(Type::Integer.into()).into());
                fields.push(draw::field("form", nested));
            }
            let mut value = draw::value(random, &old);
            if let Value::Struct(fields) = &mut value
                && let Some(("form", form)) = fields.last_mut()
            {
                *form = Value::Option(Some(Value::Option(None).into()));
            }
            if let Some((new, expected)) = change.make(random, &old, &value) {
                return Case {
                    old,
                    value,
                    change,
                    new,
                    expected,
                };
            }
        }
    }
}

thread_local! {
    /// How often each change had each outcome.
    static COUNTS: RefCell<BTreeMap<(Change, &'static str), u32>> = RefCell::default();
}

fn is_judged_correctly(case: Case) -> TestResult {
    SCHEMA.set(case.old.clone());
    let old = Replica::open(case.value.clone()).unwrap();
    let mut image = Vec::new();
    // A cache with a namesake may not be stored, and a new one in the tree form is not recognized.
    if old.backup(None).unwrap()(&mut image).is_err()
        || image.windows(5).any(|window| window == b"\x81\xa3Map")
            && case.new.clone().contains_cache()
    {
        return TestResult::discard();
    }
    let mut new = Replica::open(case.new.default_value()).unwrap();
    SCHEMA.set(case.new.clone());
    new.restore(&*image).unwrap();
    let lost = new.lost_fields(&|| Ok(Box::new(&*image)), &[]);
    let outcome = match case.expected {
        Expected::Quiet if lost.is_empty() => "quiet",
        Expected::Quiet if case.new.clone().has_ambiguous_cache(&case.value) => {
            "false alarm about a cache"
        }
        Expected::Reported(field)
            if lost
                .iter()
                .any(|path| path.split('.').any(|part| part == field)) =>
        {
            "reported"
        }
        Expected::MayBeMissed if lost.is_empty() => "missed",
        Expected::MayBeMissed => "reported although it may be missed",
        _ => return TestResult::error(format!("{lost:?} in {case:?}")),
    };
    COUNTS.with_borrow_mut(|counts| *counts.entry((case.change, outcome)).or_default() += 1);
    TestResult::passed()
}

fn stores_and_accepts_its_own_image(case: Case) {
    SCHEMA.set(case.old.clone());
    let mut image = Vec::new();
    let own = Replica::open(case.value.clone()).unwrap();
    if let Err(error) = own.image().unwrap()(&mut image) {
        return assert!(case.old.clone().has_ambiguous_cache(&case.value), "{error}");
    }
    let mut same = Replica::open(case.old.default_value()).unwrap();
    same.restore(&*image).unwrap();
    assert_eq!(same.lost_fields(&|| Ok(Box::new(&*image)), &[]), [""; 0]);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn no_type_refuses_its_own_image_in_ci() {
    testkit::seeded::check(8_000, 100, stores_and_accepts_its_own_image as fn(Case));
}

#[test]
fn only_losses_are_reported() {
    testkit::seeded::check(300, 100, is_judged_correctly as fn(Case) -> TestResult);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn only_losses_are_reported_in_ci() {
    testkit::seeded::check(8_000, 100, is_judged_correctly as fn(Case) -> TestResult);
    let counts = COUNTS.take();
    println!("{counts:?}");
    // The exceptions must not swallow the cases.
    for &change in Change::ALL {
        let outcome = if change.can_lose_data() {
            "reported"
        } else {
            "quiet"
        };
        assert!(counts[&(change, outcome)] >= 20, "{change:?}");
    }
}
