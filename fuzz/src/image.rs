//! The streaming reader of a state in the tree form, against the derived decoder with which 0.1.5
//! reads it.

use std::fmt;

use arbitrary::{Arbitrary, Unstructured};
use raft_replica::{At, StateMachine, Storage};
use serde::de::{Error, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

/// The first byte of the tree form.
const MARKER: u8 = 0xc1;

/// Keeps the recursion of both decoders within the stack.
const MAX_INPUT: usize = 1_000;

#[derive(Arbitrary, Clone, Default, Serialize, Deserialize)]
enum Tree {
    #[default]
    Unit,
    None,
    Some(Box<Tree>),
    Bool(bool),
    I64(i64),
    U64(u64),
    I128(i128),
    U128(u128),
    F64(f64),
    Text(String),
    Bytes(Vec<u8>),
    List(Vec<Tree>),
    Map(Vec<(Tree, Tree)>),
}

/// Records what the reader presents.
#[derive(Clone, Default, Serialize)]
struct Seen(Tree);

/// Asks for options, enums and structs, and leaves unread whatever does not fit.
#[derive(Clone, Default, Serialize)]
struct Picky;

#[derive(Serialize, Deserialize)]
enum Typed {
    A,
    B(Option<Picky>),
    C(u8, Picky),
    D { a: Vec<Picky> },
}

impl<'de> Deserialize<'de> for Picky {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let _ = Typed::deserialize(from);
        Ok(Picky)
    }
}

#[derive(Clone, Serialize, Deserialize)]
struct State<T>(T);

impl<T> StateMachine for State<T> {
    type Command = ();
    type Answer = ();

    fn apply(&mut self, (): (), _: &At) {}
}

/// Checks the bytes as the content of an image, and as the choices that make a value.
pub fn check(bytes: &[u8]) {
    let bytes = &bytes[..bytes.len().min(MAX_INPUT)];
    let picky = read::<Picky>(bytes);
    if let Some((Seen(seen), left)) = read(bytes) {
        let mut rest = bytes;
        let expected: Tree = rmp_serde::from_read(&mut rest).unwrap();
        assert_eq!((encode(&seen), left), (encode(&expected), rest.len()));
        assert_eq!(picky.unwrap().1, left);
    }

    let tree = Tree::arbitrary(&mut Unstructured::new(bytes)).unwrap_or_default();
    let image = encode(&tree);
    let (Seen(seen), left) = read(&[&image, bytes].concat()).unwrap();
    assert_eq!((&encode(&seen), left), (&image, bytes.len()));
    let truncated = &image[..crc32fast::hash(bytes) as usize % image.len()];
    assert!(read::<Seen>(truncated).is_none() && read::<Picky>(truncated).is_none());
}

fn encode(tree: &Tree) -> Vec<u8> {
    rmp_serde::to_vec_named(tree).unwrap()
}

/// The value, and the number of bytes after it.
fn read<T: Default>(content: &[u8]) -> Option<(T, usize)>
where
    State<T>: Storage,
{
    let image = [&[MARKER], content].concat();
    let mut state = State(T::default());
    let mut rest = &image[..];
    state.restore(&mut rest).ok()?;
    Some((state.0, rest.len()))
}

impl<'de> Deserialize<'de> for Seen {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(Recorder).map(Seen)
    }
}

struct Recorder;

macro_rules! scalars {
    ($($method:ident($($value:ident: $type:ty)?) $variant:ident,)*) => {$(
        fn $method<E: Error>(self $(, $value: $type)?) -> Result<Tree, E> {
            Ok(Tree::$variant $(($value.into()))?)
        }
    )*};
}

impl<'de> Visitor<'de> for Recorder {
    type Value = Tree;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    scalars! {
        visit_unit() Unit,
        visit_none() None,
        visit_bool(value: bool) Bool,
        visit_i64(value: i64) I64,
        visit_u64(value: u64) U64,
        visit_i128(value: i128) I128,
        visit_u128(value: u128) U128,
        visit_f64(value: f64) F64,
        visit_str(value: &str) Text,
        visit_bytes(value: &[u8]) Bytes,
    }

    fn visit_some<D: Deserializer<'de>>(self, from: D) -> Result<Tree, D::Error> {
        Ok(Tree::Some(Seen::deserialize(from)?.0.into()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut from: A) -> Result<Tree, A::Error> {
        let mut items = Vec::new();
        while let Some(Seen(item)) = from.next_element()? {
            items.push(item);
        }
        Ok(Tree::List(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut from: A) -> Result<Tree, A::Error> {
        let mut pairs = Vec::new();
        while let Some((Seen(key), Seen(value))) = from.next_entry()? {
            pairs.push((key, value));
        }
        Ok(Tree::Map(pairs))
    }
}
