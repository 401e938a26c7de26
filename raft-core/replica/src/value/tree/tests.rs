//! The stream equals the derived encoding of a [`Tree`], which is how releases up to 0.1.5 write
//! and read it.

use serde::{Deserialize, Deserializer};

use super::Tree;
use crate::encoding::encode;
use crate::value::state::Form;
use crate::value::{Opaque, read, read_exactly};

/// Every kind of node, with each width of a number or length.
fn sample() -> Tree {
    let widths = [0, 15, 16, 31, 32, 127, 128, 255, 256, 65_535, 65_536];
    let sized = |size: usize| {
        Tree::List(vec![
            Tree::U64((size as u64).pow(2)),
            Tree::I64(-(size as i64).pow(2)),
            Tree::I64(size as i64),
            Tree::Text("x".repeat(size)),
            Tree::Bytes((0..size).map(|byte| byte as u8).collect()),
            Tree::List(vec![Tree::Unit; size]),
        ])
    };
    Tree::Map(vec![
        (Tree::Some(Tree::None.into()), Tree::Bool(true)),
        (Tree::I128(i128::MIN), Tree::U128(u128::MAX)),
        (Tree::Map(Vec::new()), Tree::Text("é".repeat(1_500_000))),
        (Tree::F64(0.1), Tree::List(widths.map(sized).into())),
    ])
}

fn written(value: &impl serde::Serialize) -> Vec<u8> {
    let mut bytes = Vec::new();
    Form::Tree.write(&mut bytes, value).unwrap();
    bytes
}

#[test]
fn the_stream_is_the_encoding_of_a_tree() {
    let bytes = [vec![0xc1], encode(&sample())].concat();
    let value: Opaque = read(&mut &*bytes).unwrap();
    assert!(written(&value) == bytes);
}

#[derive(Debug, PartialEq)]
struct Lenient(Option<Vec<u8>>);

impl<'de> Deserialize<'de> for Lenient {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Ok(Lenient(Vec::deserialize(from).ok()))
    }
}

#[test]
fn a_type_may_give_up_on_a_value_but_cannot_hide_a_truncated_stream() {
    let bytes = written(&((1, Ok::<_, ()>(Some("text")), [2, 3]), [4]));
    let value: [Lenient; 2] = read_exactly(&mut &*bytes).unwrap();
    assert_eq!(value, [Lenient(None), Lenient(Some(vec![4]))]);
    for length in 0..bytes.len() {
        assert!(read::<[Lenient; 2]>(&mut &bytes[..length]).is_err());
    }
    assert!(read::<[Lenient; 1]>(&mut &*bytes).is_err());
}

#[test]
#[allow(clippy::disallowed_types, reason = "the test needs a larger stack")]
fn an_endlessly_nested_stream_is_refused() {
    let bytes = [vec![0xc1], b"\x81\xa4Some".repeat(1_000_000)].concat();
    let test = move || read::<Opaque>(&mut &*bytes).unwrap_err().to_string();
    let thread = std::thread::Builder::new().stack_size(64 << 20);
    assert!(
        thread
            .spawn(test)
            .unwrap()
            .join()
            .unwrap()
            .contains("too deeply")
    );
}
