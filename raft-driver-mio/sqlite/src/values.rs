//! Converts between JSON and SQLite's values, so that a value that a client reads and passes back
//! as a parameter is the same value.

use rusqlite::types::{ToSql, ToSqlOutput, ToSqlOutput::Borrowed, ValueRef, ValueRef::*};
use rusqlite::{Result, Row};
use serde::Deserialize;
use serde_json::{Value, json};

/// A JSON value as the parameter of a statement.
pub(crate) enum Parameter<'a> {
    Plain(ToSqlOutput<'a>),
    /// Text that is not UTF-8, for which rusqlite has no owned type.
    Text(Vec<u8>),
}

impl ToSql for Parameter<'_> {
    fn to_sql(&self) -> Result<ToSqlOutput<'_>> {
        match self {
            Parameter::Plain(it) => it.to_sql(),
            Parameter::Text(it) => Ok(Borrowed(Text(it))),
        }
    }
}

/// With `is_exact`, this is the inverse of [`to_json`]. Other arrays and objects become JSON text.
pub(crate) fn to_sql(value: &Value, is_exact: bool) -> Parameter<'_> {
    let bytes = |it: &Value| Vec::<u8>::deserialize(it).ok();
    let text = || value.to_string().into();
    Parameter::Plain(match value {
        Value::Null => Borrowed(Null),
        Value::Bool(it) => (*it).into(),
        Value::Number(it) if it.is_i64() => it.as_i64().unwrap_or(0).into(),
        Value::Number(it) => it.as_f64().unwrap_or(0.0).into(),
        Value::String(it) => it.as_str().into(),
        Value::Array(_) if is_exact => bytes(value).map_or_else(text, ToSqlOutput::from),
        Value::Object(it) if is_exact && it.len() == 1 => {
            match (value["real"].as_str(), bytes(&value["text"])) {
                (Some("Infinity"), _) => f64::INFINITY.into(),
                (Some("-Infinity"), _) => f64::NEG_INFINITY.into(),
                (_, Some(it)) if str::from_utf8(&it).is_err() => return Parameter::Text(it),
                _ => text(),
            }
        }
        _ => text(),
    })
}

/// Without `is_exact`, an infinity becomes `null`, and text loses the bytes that are not UTF-8.
pub(crate) fn to_json(row: &Row, is_exact: bool) -> Value {
    let convert = |value: ValueRef| match value {
        Null => Value::Null,
        Integer(it) => it.into(),
        Real(f64::INFINITY) if is_exact => json!({ "real": "Infinity" }),
        Real(f64::NEG_INFINITY) if is_exact => json!({ "real": "-Infinity" }),
        Real(it) => it.into(),
        Text(it) if is_exact && str::from_utf8(it).is_err() => json!({ "text": it }),
        Text(it) => String::from_utf8_lossy(it).into(),
        Blob(it) => it.into(),
    };
    let columns = 0..row.as_ref().column_count();
    columns.map(|it| convert(row.get_ref_unwrap(it))).collect()
}
