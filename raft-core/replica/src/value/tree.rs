//! The fallback encoding for values that plain MessagePack would change. It is larger, but preserves nested options.

use serde::de::value::{Error, MapAccessDeserializer, MapDeserializer, SeqDeserializer};
use serde::de::{IntoDeserializer, Visitor};
use serde::{Deserialize, Deserializer, Serialize, forward_to_deserialize_any};

use super::walk::{Fold, Group, Leaf};

/// The variant names are stored in images, so they must never change.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Tree {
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

impl Fold for Tree {
    fn leaf(leaf: Leaf<'_>) -> Self {
        match leaf {
            Leaf::Unit => Tree::Unit,
            Leaf::None => Tree::None,
            Leaf::Bool(value) => Tree::Bool(value),
            Leaf::Signed(number) => number.try_into().map_or(Tree::I128(number), Tree::I64),
            Leaf::Unsigned(number) => number.try_into().map_or(Tree::U128(number), Tree::U64),
            Leaf::Float(number) => Tree::F64(number),
            Leaf::Text(text) => Tree::Text(text.to_owned()),
            Leaf::Bytes(bytes) => Tree::Bytes(bytes.to_vec()),
        }
    }

    fn some(self) -> Self {
        Tree::Some(Box::new(self))
    }

    fn begin(group: Group) -> Self {
        match group {
            Group::List | Group::Set => Tree::List(Vec::new()),
            Group::Map | Group::Struct => Tree::Map(Vec::new()),
        }
    }

    fn push(&mut self, _: Group, key: Option<Self>, value: Self) {
        match self {
            Tree::List(items) => items.push(value),
            Tree::Map(pairs) => pairs.extend(key.map(|key| (key, value))),
            _ => {}
        }
    }
}

impl<'de> Deserializer<'de> for Tree {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self {
            Tree::Unit => visitor.visit_unit(),
            Tree::None => visitor.visit_none(),
            Tree::Some(inner) => visitor.visit_some(*inner),
            Tree::Bool(value) => visitor.visit_bool(value),
            Tree::I64(number) => visitor.visit_i64(number),
            Tree::U64(number) => visitor.visit_u64(number),
            Tree::I128(number) => visitor.visit_i128(number),
            Tree::U128(number) => visitor.visit_u128(number),
            Tree::F64(number) => visitor.visit_f64(number),
            Tree::Text(text) => visitor.visit_string(text),
            Tree::Bytes(bytes) => visitor.visit_byte_buf(bytes),
            Tree::List(items) => SeqDeserializer::new(items.into_iter()).deserialize_any(visitor),
            Tree::Map(pairs) => MapDeserializer::new(pairs.into_iter()).deserialize_any(visitor),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self {
            Tree::Unit | Tree::None | Tree::Some(_) => self.deserialize_any(visitor),
            // A newer version of the type has made this field optional.
            _ => visitor.visit_some(self),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        match self {
            Tree::Text(variant) => visitor.visit_enum(variant.into_deserializer()),
            Tree::Map(pairs) => {
                let variant = MapDeserializer::new(pairs.into_iter());
                visitor.visit_enum(MapAccessDeserializer::new(variant))
            }
            _ => self.deserialize_any(visitor),
        }
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf
        unit unit_struct seq tuple tuple_struct map struct identifier ignored_any
    }
}

impl IntoDeserializer<'_> for Tree {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}
