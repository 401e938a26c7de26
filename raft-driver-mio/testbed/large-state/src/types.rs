//! The types that programs really have, in each of serde's representations.
//!
//! As a command, a result and a state, each survives unchanged within the rule for memory, or is
//! refused with the name of its field. They are variants of one enum, because each type of state
//! takes seconds to compile.

use std::collections::{BTreeSet, HashMap};
use std::net::IpAddr;
use std::time::{Duration, SystemTime};

use allocation_counter::measure;
use raft_driver_mio::raft_core::{LogIndex, LogPosition, Term};
use raft_driver_mio::raft_replica::custom_encoding::Hashing;
use raft_driver_mio::raft_replica::{
    At, CommandError, Outcome, Refusal, Replica, Session, Shape, Stamp, StateMachine, Storage,
};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tracing_subscriber::util::SubscriberInitExt;

macro_rules! types {
    ($($item:item)*) => {$(#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)] $item)*};
}

types! {
    enum Value {
        Uuid(uuid::Uuid),
        Date(chrono::NaiveDate),
        Decimal(rust_decimal::Decimal),
        Json(Option<serde_json::Value>),
        Vec(Vec<u8>),
        Bytes(bytes::Bytes),
        SerdeBytes(#[serde(with = "serde_bytes")] Vec<u8>),
        Address(IpAddr),
        Nested(Option<Option<u8>>),
        Wide(u128),
        Number(Number),
        Time(SystemTime),
        Vector(imbl::Vector<u8>),
        Boxed(Box<imbl::Vector<u8>>),
        OrdMap(imbl::OrdMap<u8, u8>),
        ImblSet(imbl::HashSet<u8>),
        SmallVec(smallvec::SmallVec<u8, 2>),
        IndexMap(indexmap::IndexMap<String, u8>),
        IndexSet(indexmap::IndexSet<u8>),
        HashMap(HashMap<String, u8>),
    }

    /// The first variant also accepts the second.
    #[serde(untagged)]
    enum Number { Float(f64), Integer(u64) }

    struct Inner { payload: Value }
    enum External { Only { payload: Value } }
    #[serde(tag = "type")]
    enum Internal { Only { payload: Value } }
    #[serde(tag = "type", content = "content")]
    enum Adjacent { Only { payload: Value } }
    #[serde(untagged)]
    enum Untagged { Only { payload: Value } }

    enum Placed {
        Field(Inner),
        External { payload: Value },
        Adjacent(Adjacent),
        Internal(Internal),
        Untagged(Untagged),
        Flattened { #[serde(flatten)] inner: Inner },
        FlattenedTag { #[serde(flatten)] inner: Internal },
        FlattenedVariant { #[serde(flatten)] inner: External },
    }

    /// A command swaps its value with the one that is held.
    #[derive(Default)]
    struct Holder { held: Option<Placed>, ballast: Vec<u8> }
}

impl StateMachine for Holder {
    type Command = Option<Placed>;
    type Answer = Option<Placed>;

    fn apply(&mut self, command: Option<Placed>, _: &At) -> Option<Placed> {
        std::mem::replace(&mut self.held, command)
    }
}

const PLACES: [fn(Value) -> Placed; 7] = [
    |payload| Placed::Field(Inner { payload }),
    |payload| Placed::External { payload },
    |payload| Placed::Adjacent(Adjacent::Only { payload }),
    |payload| Placed::Internal(Internal::Only { payload }),
    |payload| Placed::Untagged(Untagged::Only { payload }),
    |payload| Placed::Flattened {
        inner: Inner { payload },
    },
    |payload| Placed::FlattenedTag {
        inner: Internal::Only { payload },
    },
];

/// Where a value is refused.
#[derive(Clone, Copy)]
enum Refused {
    Never,
    /// Where serde reads the value before it knows the type.
    IfBuffered,
    Always,
}

impl Refused {
    fn includes(self, value: &Placed) -> bool {
        match self {
            Refused::Never => false,
            Refused::IfBuffered => matches!(
                value,
                Placed::Internal(_)
                    | Placed::Untagged(_)
                    | Placed::Flattened { .. }
                    | Placed::FlattenedTag { .. }
            ),
            Refused::Always => true,
        }
    }
}

/// Makes a value of two numbers, so that swapping them changes it, or only its order if it is a
/// list. Then follow where it is refused in a command, and in a state or a result.
type Row = (fn(u8, u8) -> Value, Refused, Refused);

#[rustfmt::skip]
const TABLE: [Row; 18] = {
    use Refused::{Always, IfBuffered, Never};
    [
        (|a, _| Value::Uuid(uuid::Uuid::from_bytes([a; 16])), Never, Never),
        (|a, b| Value::Date(chrono::NaiveDate::from_yo_opt(a.into(), b.into()).unwrap()), Never, Never),
        (|a, _| Value::Decimal(rust_decimal::Decimal::new(a.into(), 2)), Never, Never),
        (|a, b| Value::Json(Some(json!({ "list": [a, b], "other": [null, -1, 0.5, "", {}] }))), Never, Never),
        (|a, b| Value::Json((a < b).then_some(json!(null))), Always, Never),
        (|a, b| Value::Vec(vec![a, b]), Never, Never),
        (|a, b| Value::Bytes([a, b].repeat(9).into()), Never, Never),
        (|a, b| Value::SerdeBytes(vec![a, b]), Never, Never),
        (|a, _| Value::Address([192, 0, 2, a].into()), IfBuffered, Never),
        (|a, b| Value::Nested((a < b).then_some(None)), Always, Never),
        (|a, _| Value::Wide(u128::from(a) << 100), IfBuffered, IfBuffered),
        (|a, b| Value::Vector(imbl::vector![a, b]), Never, Never),
        (|a, b| Value::Boxed(imbl::vector![a, b].into()), Never, Never),
        (|a, b| Value::OrdMap(imbl::ordmap! { 1 => a, 2 => b }), Never, Never),
        (|a, _| Value::ImblSet((a..a + 20).collect()), Never, Never),
        (|a, b| Value::SmallVec([a, b].into()), Never, Never),
        (|a, b| Value::IndexMap([("z".into(), a), ("a".into(), b)].into()), Never, Never),
        (|a, _| Value::HashMap((0..20).map(|key| (key.to_string(), a)).collect()), Never, Never),
    ]
};

/// Each value in each place, with whether it is refused in a command and in an image.
fn cases() -> impl Iterator<Item = (Placed, [bool; 2])> {
    TABLE.into_iter().flat_map(|(make, command, image)| {
        PLACES.map(|place| {
            let value = place(make(1, 200));
            // Shown if the case fails.
            println!("{value:?}");
            let is_refused = [command, image].map(|refusal| refusal.includes(&value));
            (value, is_refused)
        })
    })
}

/// The size of a state, nearly all of which is in bytes that the unusual value must not inflate.
const SIZE: u64 = 30_000;
/// The memory that an image of any size takes.
const BUFFERS: u64 = 130_000;

fn holding(value: &Placed) -> Holder {
    Holder {
        held: Some(value.clone()),
        ballast: vec![200; SIZE as usize],
    }
}

fn apply(replica: &mut Replica<Holder>, request: &[u8]) -> Vec<Outcome<Option<Placed>>> {
    let term = Term(1);
    let index = LogIndex(replica.applied().index.0 + 1);
    let stamp = Stamp {
        time: Duration::ZERO,
        seed: 0,
        version: 1,
    };
    replica
        .apply(LogPosition { term, index }, &stamp.entry(request))
        .unwrap()
}

fn open(state: Holder) -> (Replica<Holder>, Session<Holder>) {
    let mut replica = Replica::open(state).unwrap();
    let mut session = Session::new(None, 1);
    let opened = apply(&mut replica, &session.request().unwrap());
    session.receive(&opened);
    (replica, session)
}

/// Takes a snapshot and loads it, unless it is refused.
fn restart(replica: &Replica<Holder>) -> Option<Replica<Holder>> {
    let mut file = Vec::with_capacity(10 * SIZE as usize);
    let mut result = Ok(());
    let stored = measure(|| result = replica.backup(None).unwrap()(&mut file));
    assert!(stored.bytes_max <= 2 * SIZE + BUFFERS, "{stored:?}");
    if let Err(error) = result {
        assert!(error.to_string().contains("payload"), "{error}");
        return None;
    }
    let mut restored = Replica::open(Holder::default()).unwrap();
    let loaded = measure(|| {
        restored.restore(&*file).unwrap();
        assert_eq!(restored.lost_fields(&|| Ok(Box::new(&*file)), &[]), [""; 0]);
    });
    assert!(loaded.bytes_max <= SIZE + BUFFERS, "{loaded:?}");
    Some(restored)
}

fn log_of(work: impl FnOnce()) -> String {
    let log = tempfile::NamedTempFile::new().unwrap();
    let _logging = tracing_subscriber::fmt()
        .with_writer(log.reopen().unwrap())
        .set_default();
    work();
    std::fs::read_to_string(&log).unwrap()
}

fn assert_command_is_refused(value: Placed, refusal: Refusal) {
    let (_, mut session) = open(Holder::default());
    let log = log_of(|| {
        let ticket = session.submit(Some(value));
        assert_eq!(
            session.answer(ticket),
            Some(Err(CommandError::Refused(refusal)))
        );
    });
    let event = "command_not_readable";
    assert!(refusal.to_string().contains(event));
    assert!(log.contains(event) && log.contains("`payload`"), "{log}");
}

#[test]
fn a_value_that_cannot_be_serialized_is_refused_with_its_field() {
    for place in PLACES {
        let value = place(Value::Time(SystemTime::UNIX_EPOCH - Duration::from_secs(1)));
        assert!(restart(&open(holding(&value)).0).is_none());
        assert_command_is_refused(value, Refusal::NotWritable);
    }
}

#[test]
fn a_command_survives_or_is_refused_with_its_field() {
    for (value, [is_refused, _]) in cases() {
        if is_refused {
            assert_command_is_refused(value, Refusal::NotReadable);
        } else {
            let (mut replica, mut session) = open(Holder::default());
            session.submit(Some(value.clone()));
            session
                .request()
                .map(|request| apply(&mut replica, &request));
            assert_eq!(replica.state().held, Some(value));
        }
    }
}

#[test]
fn a_state_survives_or_is_refused_with_its_field() {
    for (value, [_, is_refused]) in cases() {
        let restored = restart(&open(holding(&value)).0);
        assert_eq!(restored.is_none(), is_refused, "{value:?}");
        assert!(
            restored.is_none_or(|replica| *replica.state() == holding(&value)),
            "{value:?}"
        );
    }
}

#[test]
fn a_snapshot_fails_for_a_type_that_changes_its_own_value() {
    let is_stored = |number| {
        let (replica, _) = open(holding(&PLACES[0](Value::Number(number))));
        restart(&replica).is_some()
    };
    assert!(!is_stored(Number::Integer(u64::MAX)));
    assert!(is_stored(Number::Float(0.5)));
}

#[test]
fn a_result_survives_or_is_refused_with_its_field() {
    for (value, [_, is_refused]) in cases() {
        let (mut replica, mut session) = open(holding(&value));
        let ticket = session.submit(None);
        let request = session.request().unwrap();
        apply(&mut replica, &request);
        if let Some(mut restored) = restart(&replica) {
            // The retry gets the cached result.
            session.receive(&apply(&mut restored, &request));
        }
        assert_eq!(
            session.answer(ticket),
            (!is_refused).then_some(Ok(Some(value)))
        );
    }
}

fn in_flattened_variant(payload: Value) -> Placed {
    Placed::FlattenedVariant {
        inner: External::Only { payload },
    }
}

/// The exception to the rule for memory, as `limits.md` states it.
#[test]
fn serde_buffers_a_large_value_once_for_each_attribute_around_it() {
    const BYTES_PER_PART: u64 = 96;
    // A buffer doubles at this length, and may be copied for that.
    const ITEMS: usize = (1 << 15) + 1;
    let objects = vec![json!({ "name": "text" }); ITEMS];
    // Each value, with the parts and the bytes of text in one of its items.
    let values = [
        (Value::Vec(vec![200; ITEMS]), 1, 0),
        (Value::Json(Some(objects.into())), 3, 8),
    ];
    let places = PLACES.into_iter().zip([0, 0, 0, 1, 1, 1, 2]);
    for (place, attributes) in places.chain([(in_flattened_variant as fn(_) -> _, 1)]) {
        for (value, parts, text) in &values {
            let (replica, _) = open(holding(&place(value.clone())));
            let size = measure(|| drop(replica.state().clone())).bytes_max;
            let buffered = attributes * ITEMS as u64 * (parts * BYTES_PER_PART + text);
            let mut file = Vec::with_capacity(100 * ITEMS);
            let stored = measure(|| replica.backup(None).unwrap()(&mut file).unwrap());
            println!(
                "{attributes} attributes, {size} bytes: {}",
                stored.bytes_max
            );
            assert!(stored.bytes_max <= 2 * size + buffered + BUFFERS);
        }
    }
}

/// Serde copies the fields of such a variant before it serializes them, and each list or set
/// becomes a `Vec`.
#[test]
fn the_order_of_any_sequence_counts_in_a_flattened_variant() {
    let hash = |place: fn(_) -> _, items: [u8; 2]| {
        fingerprint(
            &holding(&place(Value::IndexSet(items.into()))),
            Hashing::Ordered,
        )
    };
    let sees_order = |place| hash(place, [1, 2]) != hash(place, [2, 1]);
    assert!(!PLACES.into_iter().any(sees_order));
    assert!(sees_order(in_flattened_variant));
}

fn fingerprint(state: &impl Storage, hashing: Hashing) -> u64 {
    state.storage_kind().capture().unwrap().pin(hashing)().unwrap()
}

#[test]
fn only_a_changed_value_or_order_changes_the_fingerprint() {
    for (make, ..) in TABLE {
        for place in PLACES {
            let [first, equal, changed] = [(1, 200), (1, 200), (200, 1)].map(|(a, b)| {
                let state = Holder {
                    held: Some(place(make(a, b))),
                    ballast: Vec::new(),
                };
                (
                    fingerprint(&state, Hashing::Ordered),
                    Shape::of(&state).unwrap(),
                )
            });
            assert_eq!(first, equal);
            assert!(first.0 != changed.0 && first.1 != changed.1, "{}", first.1);
        }
    }
}

#[test]
fn empty_json_values_differ_except_for_earlier_releases() {
    let values = [
        json!(null),
        json!(false),
        json!(0),
        json!(0.0),
        json!(""),
        json!([]),
        json!({}),
    ];
    for wrap in [
        |value| value,
        |value| json!([value]),
        |value| json!({ "key": value }),
    ] {
        let states = values.clone().map(|value| Holder {
            held: Some(PLACES[0](Value::Json(Some(wrap(value))))),
            ballast: Vec::new(),
        });
        let distinct = |hashing| {
            BTreeSet::from_iter(states.iter().map(|state| fingerprint(state, hashing))).len()
        };
        assert_eq!(distinct(Hashing::Ordered), values.len());
        assert_eq!(distinct(Hashing::Bitwise), 1);
    }
}

#[test]
fn another_crates_list_hashes_as_a_vec_but_as_a_set_in_the_initial_state() {
    types! { struct Queue<T>(T); }

    impl<T> StateMachine for Queue<T> {
        type Command = ();
        type Answer = ();

        fn apply(&mut self, (): (), _: &At) {}
    }

    let queue = Queue(imbl::vector![2, 1]);
    let [ordered, bitwise] = [Hashing::Ordered, Hashing::Bitwise];
    assert_eq!(
        fingerprint(&queue, ordered),
        fingerprint(&Queue(vec![2, 1]), ordered)
    );
    assert_eq!(
        fingerprint(&queue, bitwise),
        fingerprint(&Queue(imbl::ordset![1, 2]), bitwise)
    );
}
