//! A state that a restart would change is not stored, unless only caches and dropped fields change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};

use raft_replica::{At, Replica, StateMachine};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};

trait Value: Clone + Serialize + DeserializeOwned + Send + 'static {}
impl<T: Clone + Serialize + DeserializeOwned + Send + 'static> Value for T {}

#[derive(Clone, Serialize, Deserialize)]
struct State<T> {
    value: T,
    /// `Some(None)` needs the tree form.
    form: Option<Option<u8>>,
    #[serde(skip_deserializing)]
    hits: u64,
    /// A namesake of a field of [`Price`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    currency: Option<String>,
}

impl<T> StateMachine for State<T> {
    type Command = ();
    type Answer = ();
    const DROPPED: &[&str] = &["retired"];

    fn apply(&mut self, (): (), _: &At) {}
}

/// Stores the value in both forms, with and without a filled cache beside it. `changed` is the
/// field that the error must name.
#[track_caller]
fn assert_outcome(value: impl Value, changed: Option<&str>) {
    for (form, hits) in [(None, 0), (None, 7), (Some(None), 0), (Some(None), 7)] {
        let state = State {
            value: value.clone(),
            form,
            hits,
            currency: None,
        };
        let mut replica = Replica::open(state).unwrap();
        let mut image = Vec::new();
        let stored = replica.image().unwrap()(&mut image);
        let Some(field) = changed else {
            stored.unwrap();
            replica.restore(&*image).unwrap();
            let lost = replica.lost_fields(&|| Ok(Box::new(&*image)), &[]);
            assert_eq!(lost, [""; 0], "{form:?} {hits}");
            continue;
        };
        let error = stored.unwrap_err().to_string();
        let names_it = error.contains(&format!("would change `{field}`, because"));
        assert!(names_it && error.contains("RAFT_DROPPED"), "{error}");
        assert!(replica.backup(None).unwrap()(&mut image).is_err());
    }
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(untagged)]
enum Price {
    Euros { cents: u64 },
    Foreign { cents: u64, currency: String },
}

fn yen() -> Price {
    Price::Foreign {
        cents: 500,
        currency: "JPY".to_owned(),
    }
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Cached {
    name: String,
    #[serde(skip_deserializing)]
    index: BTreeMap<String, Vec<u32>>,
    #[serde(skip_deserializing, skip_serializing_if = "Vec::is_empty")]
    recent: Vec<Price>,
}

fn cached() -> Cached {
    Cached {
        name: "a".to_owned(),
        index: [("name".to_owned(), vec![1, 2])].into(),
        recent: vec![yen()],
    }
}

/// Each decoding gives this cache another value.
#[derive(Clone, Serialize, Deserialize)]
struct Loaded {
    #[serde(skip_deserializing, default = "next_number")]
    at: u64,
}

fn next_number() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

#[test]
fn a_variant_that_an_earlier_one_catches_is_refused() {
    assert_outcome(vec![Price::Euros { cents: 1 }], None);
    assert_outcome(
        vec![Price::Euros { cents: 1 }, yen()],
        Some("value.currency"),
    );
    assert_outcome((cached(), yen()), Some("value.currency"));
}

#[test]
fn a_value_that_is_empty_counts_too() {
    #[derive(Clone, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Quota {
        Unlimited { user: String },
        Limited { user: String, left: u64 },
    }

    #[derive(Clone, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Number {
        Float(f64),
        Integer(u64),
    }

    let user = "ada".to_owned();
    assert_outcome(Quota::Unlimited { user: user.clone() }, None);
    assert_outcome(Quota::Limited { user, left: 0 }, Some("value.left"));
    assert_outcome(Number::Float(0.0), None);
    assert_outcome(Number::Integer(0), Some("value"));
}

#[test]
fn a_field_that_falls_back_to_its_default_is_no_cache() {
    #[derive(Clone, Serialize, Deserialize)]
    struct Size {
        #[serde(deserialize_with = "small_or_zero")]
        bytes: u64,
    }

    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Small {
        Number(u32),
        Other(serde::de::IgnoredAny),
    }

    fn small_or_zero<'a, D: Deserializer<'a>>(from: D) -> Result<u64, D::Error> {
        Ok(match Small::deserialize(from)? {
            Small::Number(number) => number.into(),
            Small::Other(_) => 0,
        })
    }

    let small = Size { bytes: 7 };
    let large = Size { bytes: 5 << 32 };
    assert_outcome(small.clone(), None);
    assert_outcome(large.clone(), Some("value.bytes"));
    let beside_a_cache = (small, large, Loaded { at: 0 });
    assert_outcome(beside_a_cache, Some("value.bytes"));
}

#[test]
fn a_type_that_alters_values_when_it_is_read_is_refused() {
    #[derive(Clone, Serialize, Deserialize)]
    struct Tags {
        #[serde(deserialize_with = "without_duplicates")]
        names: Vec<String>,
        #[serde(deserialize_with = "shifted")]
        count: u64,
    }

    fn without_duplicates<'a, D: Deserializer<'a>>(from: D) -> Result<Vec<String>, D::Error> {
        BTreeSet::deserialize(from).map(Vec::from_iter)
    }

    fn shifted<'a, D: Deserializer<'a>>(from: D) -> Result<u64, D::Error> {
        u64::deserialize(from).map(|count| count << 8)
    }

    let tags = |names: &[&str], count| Tags {
        names: names.iter().copied().map(String::from).collect(),
        count,
    };
    assert_outcome(tags(&["red", "blue"], 0), None);
    assert_outcome(tags(&["red", "red"], 0), Some("value.names"));
    assert_outcome(tags(&[], 1), Some("value.count"));
}

#[test]
fn a_field_that_accepts_any_value_is_no_cache() {
    #[derive(Clone, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Lenient {
        Prices(Vec<Price>),
        Other(#[serde(skip_serializing)] serde::de::IgnoredAny),
    }

    assert_outcome(Lenient::Prices(vec![yen()]), Some("value.currency"));
}

#[test]
fn caches_may_change() {
    #[derive(Clone, Serialize, Deserialize)]
    #[serde(tag = "kind")]
    enum Tagged {
        Page(Cached),
    }

    assert_outcome(cached(), None);
    assert_outcome(vec![Cached::default(), cached()], None);
    // One key has the name of a field.
    assert_outcome(
        BTreeMap::from(["name", "b"].map(|key| (key.to_owned(), cached()))),
        None,
    );
    let mut page = cached();
    page.recent.clear();
    assert_outcome(Tagged::Page(page), None);
    assert_outcome(Loaded { at: 0 }, None);
}

#[test]
fn a_dropped_field_may_change() {
    #[derive(Clone, Serialize, Deserialize)]
    struct Shop {
        retired: Vec<Price>,
        current: Vec<Price>,
    }

    let shop = |current| Shop {
        retired: vec![yen()],
        current,
    };
    assert_outcome(shop(Vec::new()), None);
    assert_outcome(shop(vec![yen()]), Some("value.current.currency"));
}
