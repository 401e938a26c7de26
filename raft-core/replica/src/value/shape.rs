//! The structure of a value, with which the simulator compares results and describes a difference.
//! Not a stable interface.

use std::collections::BTreeMap;
use std::{fmt, io};

use serde::Serialize;

use super::Hashing;
use super::fold::{Fold, Group, Leaf};
use crate::collect::map_of;

/// A value as serde sees it. As for running members, the order of maps and sets does not count, and
/// all NaNs are equal.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Shape {
    /// Written as in Rust.
    Scalar(String),
    /// A set is sorted.
    List(Vec<Shape>),
    /// An enum variant with content is a map with one key.
    Map(BTreeMap<Shape, Shape>),
    /// By the names of its fields.
    Struct(BTreeMap<String, Shape>),
}

impl Shape {
    /// # Errors
    ///
    /// The value cannot be serialized.
    pub fn of(value: &impl Serialize) -> io::Result<Shape> {
        Ok(super::comparing_walk(Hashing::Ordered).fold(value)?)
    }
}

impl Fold for Shape {
    fn leaf(leaf: Leaf<'_>, _: Hashing) -> Self {
        Shape::Scalar(match leaf {
            Leaf::Unit => "()".to_owned(),
            Leaf::None => "None".to_owned(),
            Leaf::Bool(value) => value.to_string(),
            Leaf::Signed(number) => number.to_string(),
            Leaf::Unsigned(number) => number.to_string(),
            Leaf::Float(number) => format!("{number:?}"),
            Leaf::Text(text) => format!("{text:?}"),
            Leaf::Bytes(bytes) => format!("{bytes:?}"),
        })
    }

    fn some(self) -> Self {
        Shape::Map(map_of([(
            Shape::leaf(Leaf::Text("Some"), Hashing::Ordered),
            self,
        )]))
    }

    fn begin(group: Group) -> Self {
        match group {
            Group::List | Group::Set => Shape::List(Vec::new()),
            Group::Map => Shape::Map(BTreeMap::new()),
            Group::Struct => Shape::Struct(BTreeMap::new()),
        }
    }

    fn push(&mut self, group: Group, key: Option<Self>, value: Self) {
        match (self, key) {
            (Shape::List(items), _) if group == Group::Set => {
                items.insert(items.partition_point(|shape| *shape <= value), value);
            }
            (Shape::List(items), _) => items.push(value),
            (Shape::Map(pairs), Some(key)) => _ = pairs.insert(key, value),
            (Shape::Struct(fields), Some(Shape::Scalar(name))) => {
                fields.insert(name.trim_matches('"').to_owned(), value);
            }
            _ => {}
        }
    }
}

impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let pair = |key: &dyn fmt::Display, value| format!("{key}: {value}");
        let (open, parts, close): (_, Vec<_>, _) = match self {
            Shape::Scalar(text) => return f.write_str(text),
            Shape::List(items) => ('[', items.iter().map(Shape::to_string).collect(), ']'),
            Shape::Map(pairs) => ('{', pairs.iter().map(|(k, v)| pair(k, v)).collect(), '}'),
            Shape::Struct(fields) => ('{', fields.iter().map(|(k, v)| pair(k, v)).collect(), '}'),
        };
        write!(f, "{open}{}{close}", parts.join(", "))
    }
}
