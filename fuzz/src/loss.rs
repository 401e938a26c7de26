//! The check for lost data, which parses an image.

use std::collections::BTreeMap;

use arbitrary::{Arbitrary, Unstructured};
use raft_replica::{At, Replica, StateMachine};
use serde::{Deserialize, Serialize};

/// Keeps the recursion within the stack.
const MAX_INPUT: usize = 1_000;

#[derive(Arbitrary, Clone, Default, Serialize, Deserialize)]
enum Value {
    #[default]
    Unit,
    Numbers(i64, u128, f32, f64),
    Struct {
        text: String,
        option: Option<Option<bool>>,
    },
    List(Vec<Value>),
    Map(BTreeMap<String, Value>),
    Pairs(BTreeMap<(u8, i8), Value>),
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct State<T>(T);

impl<T> StateMachine for State<T> {
    type Command = ();
    type Answer = ();

    fn apply(&mut self, (): (), _: &At) {}
}

#[derive(Clone, Serialize, Deserialize)]
struct Old {
    value: Value,
    removed: u8,
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct New {
    value: Value,
}

/// Checks the bytes as the choices that make a value.
pub fn check(bytes: &[u8]) {
    let bytes = &bytes[..bytes.len().min(MAX_INPUT)];
    let (removed, value) = Arbitrary::arbitrary(&mut Unstructured::new(bytes)).unwrap_or_default();
    let old = Replica::open(State(Old { value, removed })).unwrap();
    let mut image = Vec::new();
    // The value may be too deep.
    if old.backup(None).unwrap()(&mut image).is_ok() {
        let mut new = Replica::open(State(New::default())).unwrap();
        new.restore(&*image).unwrap();
        let lost = new.lost_fields(&|| Ok(Box::new(&*image)), &[]);
        assert_eq!(lost, (removed != 0).then_some("removed").as_slice());
    }
}
