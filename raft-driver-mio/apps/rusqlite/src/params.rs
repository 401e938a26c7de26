//! Copies parameters, so that they can be sent to other members. rusqlite's own trait can only bind
//! them to a statement.

use std::cell::RefCell;

use rusqlite::types::{Assign, ToSql, ValueRef};
use rusqlite::{Connection, Error, Result};
use serde::{Deserialize, Serialize};

/// A value of SQLite. The log stores it, with a short name because there are many.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Value {
    #[serde(rename = "n")]
    Null,
    #[serde(rename = "i")]
    Integer(i64),
    #[serde(rename = "r")]
    Real(f64),
    #[serde(rename = "t")]
    Text(String),
    /// Text that is not UTF-8.
    #[serde(rename = "x", with = "serde_bytes")]
    RawText(Vec<u8>),
    #[serde(rename = "b", with = "serde_bytes")]
    Blob(Vec<u8>),
}

impl From<ValueRef<'_>> for Value {
    fn from(value: ValueRef<'_>) -> Value {
        match value {
            ValueRef::Null => Value::Null,
            ValueRef::Integer(number) => Value::Integer(number),
            // As in SQLite.
            ValueRef::Real(number) if number.is_nan() => Value::Null,
            ValueRef::Real(number) => Value::Real(number),
            ValueRef::Text(bytes) => match str::from_utf8(bytes) {
                Ok(text) => Value::Text(text.into()),
                Err(_) => Value::RawText(bytes.into()),
            },
            ValueRef::Blob(bytes) => Value::Blob(bytes.into()),
        }
    }
}

impl ToSql for Value {
    fn to_sql(&self, target: Assign) -> Result<()> {
        let value = match self {
            Value::Null => ValueRef::Null,
            Value::Integer(number) => ValueRef::Integer(*number),
            Value::Real(number) => ValueRef::Real(*number),
            Value::Text(text) => ValueRef::Text(text.as_bytes()),
            Value::RawText(bytes) => ValueRef::Text(bytes),
            Value::Blob(bytes) => ValueRef::Blob(bytes),
        };
        value.to_sql(target)
    }
}

/// Runs `work` on this thread's empty database. rusqlite can neither read a [`ToSql`] nor create a
/// `Row` without a statement.
pub(crate) fn with_empty_database<T>(work: impl FnOnce(&Connection) -> Result<T>) -> Result<T> {
    thread_local! {
        static EMPTY: RefCell<Option<Connection>> = const { RefCell::new(None) };
    }
    let db = EMPTY.take().map_or_else(Connection::open_in_memory, Ok)?;
    let result = work(&db);
    EMPTY.set(Some(db));
    result
}

fn copy<'a>(values: impl ExactSizeIterator<Item = &'a dyn ToSql>) -> Result<Vec<Value>> {
    if values.len() == 0 {
        return Ok(Vec::new());
    }
    with_empty_database(|db| {
        let mut select = db.prepare_cached("SELECT ?")?;
        let mut copies = Vec::with_capacity(values.len());
        for value in values {
            copies.push(select.query_row([value], |row| row.get_ref(0).map(Value::from))?);
            // A value that assigns nothing must not repeat the previous one.
            select.clear_bindings();
        }
        Ok(copies)
    })
}

/// The parameters of one statement.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Values {
    List(Vec<Value>),
    Named(Vec<(String, Value)>),
}

impl Values {
    pub(crate) fn bind(&self, statement: &mut rusqlite::Statement) -> Result<()> {
        let expected = statement.parameter_count();
        match self {
            Values::List(all) if all.len() != expected => {
                Err(Error::InvalidParameterCount(all.len(), expected))
            }
            Values::List(all) => (1..).zip(all).try_for_each(|(index, value)| {
                statement.raw_bind_parameter::<usize, _>(index, value)
            }),
            Values::Named(all) => all
                .iter()
                .try_for_each(|(name, value)| statement.raw_bind_parameter(&**name, value)),
        }
    }
}

/// The parameters of a statement, in the forms that rusqlite accepts. Each value implements
/// [`ToSql`].
///
/// | parameters | form |
/// |---|---|
/// | none | `()` or `[]` |
/// | up to 16 | a tuple such as `("tea", 2)`, or an array |
/// | any number | `params!["tea", 2]`, or a `Vec` in place of `params_from_iter` |
/// | by name | `named_params! {":item": "tea"}` |
///
/// The results of the two macros are not `Send`. In a task that must be, use a tuple, or create the
/// future in a statement of its own before you await it.
pub trait Params {
    #[doc(hidden)]
    fn values(self) -> Result<Values>;
}

fn list(values: &[impl ToSql]) -> Result<Values> {
    copy(values.iter().map(|value| value as _)).map(Values::List)
}

/// There is only one implementation for an empty array, so that `[]` needs no type.
impl Params for [&(dyn ToSql + Send + Sync); 0] {
    fn values(self) -> Result<Values> {
        list(&self)
    }
}

impl Params for () {
    fn values(self) -> Result<Values> {
        [].values()
    }
}

impl Params for &[&dyn ToSql] {
    fn values(self) -> Result<Values> {
        list(self)
    }
}

impl<T: ToSql> Params for Vec<T> {
    fn values(self) -> Result<Values> {
        list(&self)
    }
}

impl<T: ToSql> Params for &[(&str, T)] {
    fn values(self) -> Result<Values> {
        let values = copy(self.iter().map(|pair| &pair.1 as _))?;
        let names = self.iter().map(|pair| pair.0.to_owned());
        Ok(Values::Named(names.zip(values).collect()))
    }
}

impl<T: ToSql, const N: usize> Params for &[(&str, T); N] {
    fn values(self) -> Result<Values> {
        self[..].values()
    }
}

impl<T: ToSql + ?Sized, const N: usize> Params for &[&T; N] {
    fn values(self) -> Result<Values> {
        list(self)
    }
}

macro_rules! tuples_and_arrays {
    () => {};
    ($length:literal $first:ident $($shorter:literal $rest:ident)*) => {
        #[doc(hidden)]
        impl<T: ToSql> Params for [T; $length] {
            fn values(self) -> Result<Values> {
                list(&self)
            }
        }

        #[doc(hidden)]
        impl<$first: ToSql, $($rest: ToSql),*> Params for ($first, $($rest),*) {
            #[allow(non_snake_case, reason = "the values are named after their types")]
            fn values(self) -> Result<Values> {
                let ($first, $($rest),*) = &self;
                list(&[$first as &dyn ToSql, $($rest),*])
            }
        }

        tuples_and_arrays!($($shorter $rest)*);
    };
}

tuples_and_arrays!(16 A 15 B 14 C 13 D 12 E 11 F 10 G 9 H 8 I 7 J 6 K 5 L 4 M 3 N 2 O 1 P);
