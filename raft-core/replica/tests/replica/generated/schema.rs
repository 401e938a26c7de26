//! One Rust type that behaves like the derived code of any schema, so that a generated type costs
//! no compile time.

use std::cell::RefCell;
use std::fmt;
use std::net::IpAddr;

use raft_replica::{At, StateMachine};
use serde::de::{
    DeserializeSeed, EnumAccess, Error, IgnoredAny, MapAccess, SeqAccess, VariantAccess, Visitor,
};
use serde::ser::{SerializeStruct, SerializeTuple};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub(super) type Name = &'static str;

#[derive(Clone, Debug)]
pub(super) enum Type {
    Integer,
    F32,
    F64,
    Text,
    Address,
    /// Like `serde_json::Value`, it accepts anything whose keys are texts.
    Json,
    Option(Box<Type>),
    List(Box<Type>),
    Set(Box<Type>),
    Tuple(Vec<Type>),
    Map(Box<[Type; 2]>),
    /// It has `#[serde(default)]`.
    Struct(Vec<Field>),
    /// Its first variant has no content, and is the default.
    Enum(Vec<Variant>, CatchAll),
}

#[derive(Clone, Debug)]
pub(super) struct Field {
    pub(super) name: Name,
    pub(super) alias: Option<Name>,
    /// Whether it has `skip_deserializing`.
    pub(super) is_cache: bool,
    pub(super) content: Type,
}

#[derive(Clone, Debug)]
pub(super) struct Variant {
    pub(super) name: Name,
    pub(super) alias: Option<Name>,
    pub(super) content: Option<Type>,
}

/// What an enum does with an unknown name.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum CatchAll {
    None,
    /// A variant with `#[serde(other)]`.
    Other,
    /// An untagged variant with a `String`.
    Text,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Value {
    Integer(u64),
    F32(f32),
    F64(f64),
    Text(String),
    Address(IpAddr),
    Unit,
    Option(Option<Box<Value>>),
    List(Vec<Value>),
    Tuple(Vec<Value>),
    Map(Vec<[Value; 2]>),
    Struct(Vec<(Name, Value)>),
    Variant(Name, Option<Box<Value>>),
}

thread_local! {
    /// The type that a [`Value`] is decoded as.
    pub(super) static SCHEMA: RefCell<Type> = const { RefCell::new(Type::Json) };
}

impl StateMachine for Value {
    type Command = ();
    type Answer = ();

    fn apply(&mut self, (): (), _: &At) {}
}

impl Type {
    pub(super) fn default_value(&self) -> Value {
        match self {
            Type::Integer => Value::Integer(0),
            Type::F32 => Value::F32(0.),
            Type::F64 => Value::F64(0.),
            Type::Text => Value::Text(String::new()),
            Type::Address => Value::Address([0; 4].into()),
            Type::Json => Value::Unit,
            Type::Option(_) => Value::Option(None),
            Type::List(_) | Type::Set(_) => Value::List(Vec::new()),
            Type::Tuple(all) => Value::Tuple(all.iter().map(Type::default_value).collect()),
            Type::Map(_) => Value::Map(Vec::new()),
            Type::Struct(fields) => Value::Struct(defaults(fields)),
            Type::Enum(variants, _) => Value::Variant(variants[0].name, None),
        }
    }
}

fn defaults(fields: &[Field]) -> Vec<(Name, Value)> {
    Vec::from_iter(
        fields
            .iter()
            .map(|field| (field.name, field.content.default_value())),
    )
}

pub(super) fn without_duplicates<T>(all: Vec<T>, key: impl Fn(&T) -> &Value) -> Vec<T> {
    all.into_iter().fold(Vec::new(), |mut unique, item| {
        if unique.iter().all(|other| key(other) != key(&item)) {
            unique.push(item);
        }
        unique
    })
}

impl Serialize for Value {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self {
            Value::Integer(number) => number.serialize(to),
            Value::F32(number) => number.serialize(to),
            Value::F64(number) => number.serialize(to),
            Value::Text(text) => text.serialize(to),
            Value::Address(address) => address.serialize(to),
            Value::Unit => to.serialize_unit(),
            Value::Option(inner) => inner.serialize(to),
            Value::List(items) => items.serialize(to),
            Value::Tuple(all) => {
                let mut tuple = to.serialize_tuple(all.len())?;
                all.iter()
                    .try_for_each(|value| tuple.serialize_element(value))?;
                tuple.end()
            }
            Value::Map(all) => to.collect_map(all.iter().map(|[key, value]| (key, value))),
            Value::Struct(all) => {
                let mut fields = to.serialize_struct("Struct", all.len())?;
                all.iter()
                    .try_for_each(|(name, value)| fields.serialize_field(name, value))?;
                fields.end()
            }
            Value::Variant(name, None) => to.serialize_unit_variant("Enum", 0, name),
            Value::Variant(name, Some(inner)) => {
                to.serialize_newtype_variant("Enum", 0, name, inner)
            }
        }
    }
}

impl<'de> Deserialize<'de> for Value {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Value, D::Error> {
        SCHEMA.with_borrow(|ty| ty.deserialize(from))
    }
}

impl<'de> DeserializeSeed<'de> for &Type {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<Value, D::Error> {
        match self {
            Type::Integer => u64::deserialize(from).map(Value::Integer),
            Type::F32 => f32::deserialize(from).map(Value::F32),
            Type::F64 => f64::deserialize(from).map(Value::F64),
            Type::Text => String::deserialize(from).map(Value::Text),
            Type::Address => IpAddr::deserialize(from).map(Value::Address),
            Type::Option(_) => from.deserialize_option(self),
            Type::Enum(..) => from.deserialize_enum("Enum", &[], self),
            _ => from.deserialize_any(self),
        }
    }
}

impl Type {
    fn if_json<E: Error>(&self, value: Value) -> Result<Value, E> {
        matches!(self, Type::Json)
            .then_some(value)
            .ok_or_else(wrong_type)
    }
}

fn wrong_type<E: Error>() -> E {
    E::custom("wrong type")
}

impl<'de> Visitor<'de> for &Type {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("another type")
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<Value, E> {
        self.if_json(Value::Integer(number))
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<Value, E> {
        self.if_json(Value::F64(number))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Value, E> {
        self.if_json(Value::Text(text.to_owned()))
    }

    fn visit_unit<E: Error>(self) -> Result<Value, E> {
        match self {
            Type::Option(_) => self.visit_none(),
            _ => self.if_json(Value::Unit),
        }
    }

    fn visit_none<E: Error>(self) -> Result<Value, E> {
        match self {
            Type::Option(_) => Ok(Value::Option(None)),
            _ => self.if_json(Value::Unit),
        }
    }

    fn visit_some<D: Deserializer<'de>>(self, from: D) -> Result<Value, D::Error> {
        match self {
            Type::Option(inner) => Ok(Value::Option(Some(inner.deserialize(from)?.into()))),
            _ => Err(wrong_type()),
        }
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut from: A) -> Result<Value, A::Error> {
        let mut items = |item: &Type| {
            std::iter::from_fn(|| from.next_element_seed(item).transpose())
                .collect::<Result<_, _>>()
        };
        match self {
            Type::Json => items(self).map(Value::List),
            Type::List(item) => items(item).map(Value::List),
            Type::Set(item) => Ok(Value::List(without_duplicates(items(item)?, |value| value))),
            Type::Tuple(all) => {
                let next = |ty| from.next_element_seed(ty)?.ok_or_else(wrong_type);
                all.iter()
                    .map(next)
                    .collect::<Result<_, _>>()
                    .map(Value::Tuple)
            }
            // Derived code also reads a struct from a list.
            Type::Struct(fields) => {
                let mut values = defaults(fields);
                for (field, value) in fields
                    .iter()
                    .zip(&mut values)
                    .filter(|pair| !pair.0.is_cache)
                {
                    if let Some(read) = from.next_element_seed(&field.content)? {
                        value.1 = read;
                    }
                }
                Ok(Value::Struct(values))
            }
            _ => Err(wrong_type()),
        }
    }

    fn visit_map<A: MapAccess<'de>>(self, mut from: A) -> Result<Value, A::Error> {
        let [key, value] = match self {
            Type::Json => [&Type::Text, self],
            Type::Map(both) => both.each_ref(),
            Type::Struct(fields) => {
                let mut values = defaults(fields);
                while let Some(key) = from.next_key::<String>()? {
                    let reads = |field: &Field| {
                        !field.is_cache && (field.name == key || field.alias == Some(&key))
                    };
                    match fields.iter().position(reads) {
                        Some(at) => values[at].1 = from.next_value_seed(&fields[at].content)?,
                        None => _ = from.next_value::<IgnoredAny>()?,
                    }
                }
                return Ok(Value::Struct(values));
            }
            _ => return Err(wrong_type()),
        };
        let mut entries = Vec::new();
        while let Some(entry) = from.next_entry_seed(key, value)? {
            entries.push(entry.into());
        }
        Ok(Value::Map(without_duplicates(
            entries,
            |entry: &[Value; 2]| &entry[0],
        )))
    }

    fn visit_enum<A: EnumAccess<'de>>(self, from: A) -> Result<Value, A::Error> {
        let Type::Enum(variants, catch_all) = self else {
            return Err(wrong_type());
        };
        let (name, from) = from.variant::<String>()?;
        let variant = variants
            .iter()
            .find(|variant| variant.name == name || variant.alias == Some(&name));
        let value = match (variant, catch_all) {
            (
                Some(Variant {
                    name,
                    content: Some(content),
                    ..
                }),
                _,
            ) => {
                return Ok(Value::Variant(
                    name,
                    Some(from.newtype_variant_seed(content)?.into()),
                ));
            }
            (Some(variant), _) => Value::Variant(variant.name, None),
            (None, CatchAll::Other) => Value::Variant("Unknown", None),
            (None, CatchAll::Text) => Value::Text(name),
            (None, CatchAll::None) => return Err(wrong_type()),
        };
        from.unit_variant().map(|()| value)
    }
}
