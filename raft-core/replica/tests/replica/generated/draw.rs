//! Draws schemas and their values. Names come from short lists and also occur as data, because the
//! checks can confuse them.

use quickcheck::{Arbitrary, Gen};

use super::schema::{CatchAll, Field, Name, Type, Value, Variant, without_duplicates};

pub(super) const FIELDS: [Name; 12] = [
    "id", "name", "owner", "count", "items", "limit", "note", "price", "state", "tags", "until",
    "zone",
];
const VARIANTS: [Name; 8] = [
    "Open", "Paid", "Sent", "Closed", "Failed", "Held", "Lost", "Void",
];
/// The names that a change introduces.
pub(super) const NEW_FIELD: Name = "fresh";
pub(super) const NEW_VARIANT: Name = "Renamed";

pub(super) fn below(random: &mut Gen, end: usize) -> usize {
    // An arbitrary number is often an extreme one.
    *random.choose(&Vec::from_iter(0..end)).unwrap()
}

fn several<T>(random: &mut Gen, least: usize, mut draw: impl FnMut(&mut Gen) -> T) -> Vec<T> {
    Vec::from_iter((0..least + below(random, 3)).map(|_| draw(random)))
}

fn names(random: &mut Gen, least: usize, all: &[Name]) -> Vec<Name> {
    let mut left = all.to_vec();
    several(random, least, |random| {
        left.swap_remove(below(random, left.len()))
    })
}

pub(super) fn field(name: Name, content: Type) -> Field {
    Field {
        name,
        alias: None,
        is_cache: false,
        content,
    }
}

pub(super) fn structure(random: &mut Gen, depth: usize) -> Type {
    let fields = names(random, 1, &FIELDS).into_iter().map(|name| Field {
        is_cache: below(random, 20) == 0,
        ..field(name, schema(random, depth))
    });
    Type::Struct(fields.collect())
}

fn enumeration(random: &mut Gen, depth: usize) -> Type {
    let variants = names(random, 2, &VARIANTS)
        .into_iter()
        .enumerate()
        .map(|(at, name)| Variant {
            name,
            alias: None,
            content: (at > 0 && below(random, 3) > 0).then(|| schema(random, depth)),
        });
    let variants = variants.collect();
    Type::Enum(
        variants,
        [CatchAll::None, CatchAll::Other, CatchAll::Text][below(random, 3)],
    )
}

pub(super) fn schema(random: &mut Gen, depth: usize) -> Type {
    let scalars = [
        Type::Integer,
        Type::Text,
        Type::Address,
        Type::F32,
        Type::F64,
        Type::Json,
    ];
    let Some(depth) = depth.checked_sub(1) else {
        return random.choose(&scalars).unwrap().clone();
    };
    match below(random, 13) {
        0 => Type::Option(schema(random, depth).into()),
        1 | 2 => Type::List(schema(random, depth).into()),
        3 => Type::Tuple(vec![schema(random, depth), schema(random, depth)]),
        4 | 5 => {
            let key = match below(random, 6) {
                0 => Type::Struct(
                    names(random, 1, &FIELDS)
                        .into_iter()
                        .map(|name| field(name, schema(random, 0)))
                        .collect(),
                ),
                1 => enumeration(random, 0),
                other => scalars[other % 3].clone(),
            };
            Type::Map([key, schema(random, depth)].into())
        }
        6..=8 => structure(random, depth),
        9 | 10 => enumeration(random, depth),
        _ => schema(random, 0),
    }
}

fn text(random: &mut Gen) -> String {
    match below(random, 12) {
        0 => String::new(),
        1 => random.choose(&FIELDS).unwrap().to_string(),
        2 => random.choose(&VARIANTS).unwrap().to_string(),
        3 => [NEW_FIELD, NEW_VARIANT][below(random, 2)].to_owned(),
        _ => format!("text {}", below(random, 10)),
    }
}

pub(super) fn value(random: &mut Gen, of: &Type) -> Value {
    let least = below(random, 4).min(1);
    match of {
        Type::Integer => Value::Integer(u64::arbitrary(random) >> below(random, 64)),
        Type::F32 => Value::F32(below(random, 30) as f32 / 10.),
        Type::F64 => Value::F64(below(random, 30) as f64 / 10.),
        Type::Text => Value::Text(text(random)),
        Type::Address => Value::Address(Arbitrary::arbitrary(random)),
        Type::Json => match below(random, 7) {
            0 => Value::Unit,
            1 => value(random, &Type::List(Type::Json.into())),
            2 => value(random, &Type::Map([Type::Text, Type::Json].into())),
            3 | 4 => value(random, &Type::Integer),
            _ => value(random, &Type::Text),
        },
        Type::Option(inner) => Value::Option((least > 0).then(|| value(random, inner).into())),
        Type::List(item) | Type::Set(item) => {
            let mut items = several(random, least, |random| value(random, item));
            items.extend(items.first().cloned().filter(|_| below(random, 3) == 0));
            Value::List(items)
        }
        Type::Tuple(all) => Value::Tuple(all.iter().map(|ty| value(random, ty)).collect()),
        Type::Map(both) => {
            let entries = several(random, least, |random| {
                both.each_ref().map(|ty| value(random, ty))
            });
            Value::Map(without_duplicates(entries, |entry| &entry[0]))
        }
        Type::Struct(fields) => Value::Struct(Vec::from_iter(
            fields
                .iter()
                .map(|field| (field.name, value(random, &field.content))),
        )),
        Type::Enum(variants, _) => {
            let Variant { name, content, .. } = random.choose(variants).unwrap();
            Value::Variant(name, content.as_ref().map(|ty| value(random, ty).into()))
        }
    }
}
