//! A value whose type is unknown. It serializes to what it was read from, so a binary can pass on
//! data that only another one understands.

use std::fmt;

use serde::de::{DeserializeOwned, Error, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::state::Form;
use super::tree::Tree;

#[derive(Clone, Debug)]
pub(crate) struct Opaque(Tree);

impl Opaque {
    /// The value as a `T`. `is_tree` says whether it was stored as a [`Tree`], in which some types
    /// have another representation.
    pub(crate) fn decode<T: DeserializeOwned>(&self, is_tree: bool) -> Option<T> {
        let form = if is_tree { Form::Tree } else { Form::Plain };
        let mut bytes = Vec::new();
        form.write(&mut bytes, self).ok()?;
        super::read(&mut &*bytes).ok()
    }
}

/// Serializes the value that a tree stands for, instead of the tree.
struct Content<'a>(&'a Tree);

impl Serialize for Content<'_> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Tree::Unit => to.serialize_unit(),
            Tree::None => to.serialize_none(),
            Tree::Some(inner) => to.serialize_some(&Content(inner)),
            Tree::Bool(value) => to.serialize_bool(*value),
            Tree::I64(number) => to.serialize_i64(*number),
            Tree::U64(number) => to.serialize_u64(*number),
            Tree::I128(number) => to.serialize_i128(*number),
            Tree::U128(number) => to.serialize_u128(*number),
            Tree::F64(number) => to.serialize_f64(*number),
            Tree::Text(text) => to.serialize_str(text),
            Tree::Bytes(bytes) => to.serialize_bytes(bytes),
            Tree::List(items) => to.collect_seq(items.iter().map(Content)),
            Tree::Map(pairs) => to.collect_map(pairs.iter().map(|(k, v)| (Content(k), Content(v)))),
        }
    }
}

impl Serialize for Opaque {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        Content(&self.0).serialize(to)
    }
}

impl<'de> Deserialize<'de> for Opaque {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(Any).map(Opaque)
    }
}

struct Any;

macro_rules! scalars {
    ($($method:ident($type:ty) $variant:ident,)*) => {$(
        fn $method<E: Error>(self, value: $type) -> Result<Tree, E> {
            Ok(Tree::$variant(value.into()))
        }
    )*};
}

impl<'de> Visitor<'de> for Any {
    type Value = Tree;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    scalars! {
        visit_bool(bool) Bool,
        visit_i64(i64) I64,
        visit_u64(u64) U64,
        visit_i128(i128) I128,
        visit_u128(u128) U128,
        visit_f64(f64) F64,
        visit_str(&str) Text,
        visit_bytes(&[u8]) Bytes,
    }

    fn visit_unit<E: Error>(self) -> Result<Tree, E> {
        Ok(Tree::Unit)
    }

    fn visit_none<E: Error>(self) -> Result<Tree, E> {
        Ok(Tree::None)
    }

    fn visit_some<D: Deserializer<'de>>(self, from: D) -> Result<Tree, D::Error> {
        Ok(Tree::Some(Box::new(from.deserialize_any(Any)?)))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut from: A) -> Result<Tree, A::Error> {
        let mut items = Vec::new();
        while let Some(Opaque(item)) = from.next_element()? {
            items.push(item);
        }
        Ok(Tree::List(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut from: A) -> Result<Tree, A::Error> {
        let mut pairs = Vec::new();
        while let Some((Opaque(key), Opaque(value))) = from.next_entry()? {
            pairs.push((key, value));
        }
        Ok(Tree::Map(pairs))
    }
}
