//! Writes the tree form as a stream.
//!
//! MessagePack puts the length of a list or map first, but serde does not know that of a flattened
//! struct, and a type may state a wrong one. So each container is serialized twice: once to count
//! its items without descending into them, and once to write them.

use std::fmt::Display;
use std::io::{self, Write};

use rmp::encode::{self, ValueWriteError};
use serde::ser::{self, Serialize, Serializer};

use super::{PAIR, VARIANT};
use crate::value::invalid;
use crate::value::state::Output;

#[derive(Debug, thiserror::Error)]
#[error(transparent)]
struct Error(#[from] io::Error);

impl From<ValueWriteError> for Error {
    fn from(error: ValueWriteError) -> Self {
        Error(error.into())
    }
}

impl ser::Error for Error {
    fn custom<T: Display>(message: T) -> Self {
        Error(invalid(format!("serde cannot write a value: {message}")))
    }
}

type Result<T = Pass> = std::result::Result<T, Error>;
type Name = &'static str;

/// What serializing a value has achieved.
enum Pass {
    Written,
    /// It is a container with this many items.
    Counted(usize),
}

pub(in crate::value) fn write(to: &mut Output<'_>, value: &impl Serialize) -> io::Result<()> {
    node(to, value).map(drop).map_err(|error| error.0)
}

fn node(to: &mut Output<'_>, value: &(impl Serialize + ?Sized)) -> Result {
    let mut length = None;
    while let Pass::Counted(count) = value.serialize(Node {
        to,
        length,
        count: 0,
    })? {
        if length.replace(count).is_some() {
            return Err(ser::Error::custom("its length changes while it is written"));
        }
    }
    Ok(Pass::Written)
}

struct Node<'a, 'b> {
    to: &'a mut Output<'b>,
    /// `None` in the first pass, in which a container writes nothing.
    length: Option<usize>,
    /// The items so far.
    count: usize,
}

impl<'b> Node<'_, 'b> {
    /// Begins a variant of the tree.
    #[inline]
    fn tag(&mut self, name: Name) -> Result<&mut Output<'b>> {
        self.to
            .write_all(&[VARIANT, rmp::Marker::FixStr(name.len() as u8).to_u8()])?;
        self.to.write_all(name.as_bytes())?;
        Ok(self.to)
    }

    fn header(&mut self, tag: Name, length: usize) -> Result {
        let length = length.try_into().map_err(invalid)?;
        written(encode::write_array_len(self.tag(tag)?, length))
    }

    /// Begins the map that holds a variant of the application.
    fn variant(&mut self, name: Name) -> Result {
        self.header("Map", 1)?;
        self.to.write_all(&[PAIR])?;
        node(self.to, name)
    }

    fn begin(mut self, tag: Name, variant: Option<Name>) -> Result<Self> {
        if let Some(length) = self.length {
            variant.map(|name| self.variant(name)).transpose()?;
            self.header(tag, length)?;
        }
        Ok(self)
    }

    fn child(&mut self, value: &(impl Serialize + ?Sized)) -> Result<()> {
        match self.length {
            Some(_) => node(self.to, value).map(drop),
            None => Ok(()),
        }
    }

    fn item(&mut self, value: &(impl Serialize + ?Sized)) -> Result<()> {
        self.count += 1;
        self.child(value)
    }

    fn key(&mut self, key: &(impl Serialize + ?Sized)) -> Result<()> {
        if self.length.is_some() {
            self.to.write_all(&[PAIR])?;
        }
        self.child(key)
    }

    fn finish(self) -> Result {
        Ok(if self.length == Some(self.count) {
            Pass::Written
        } else {
            Pass::Counted(self.count)
        })
    }
}

fn written<T>(result: std::result::Result<T, impl Into<Error>>) -> Result {
    result.map(|_| Pass::Written).map_err(Into::into)
}

macro_rules! scalars {
    ($($tag:literal $write:ident: $($method:ident($type:ty))*;)*) => {$($(
        fn $method(mut self, value: $type) -> Result {
            written(encode::$write(self.tag($tag)?, value.into()))
        }
    )*)*};
}

impl Serializer for Node<'_, '_> {
    type Ok = Pass;
    type Error = Error;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    scalars! {
        "I64" write_sint: serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64);
        "U64" write_uint: serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64);
        "F64" write_f64: serialize_f32(f32) serialize_f64(f64);
        "Bool" write_bool: serialize_bool(bool);
        "Text" write_str: serialize_str(&str);
    }

    fn serialize_i128(mut self, value: i128) -> Result {
        match value.try_into() {
            Ok(small) => self.serialize_i64(small),
            Err(_) => written(encode::write_bin(self.tag("I128")?, &value.to_be_bytes())),
        }
    }

    fn serialize_u128(mut self, value: u128) -> Result {
        match value.try_into() {
            Ok(small) => self.serialize_u64(small),
            Err(_) => written(encode::write_bin(self.tag("U128")?, &value.to_be_bytes())),
        }
    }

    fn serialize_char(self, value: char) -> Result {
        self.serialize_str(value.encode_utf8(&mut [0; 4]))
    }

    fn serialize_bytes(mut self, bytes: &[u8]) -> Result {
        self.header("Bytes", bytes.len())?;
        for byte in bytes {
            encode::write_uint(self.to, (*byte).into())?;
        }
        Ok(Pass::Written)
    }

    fn serialize_none(self) -> Result {
        written(encode::write_str(self.to, "None"))
    }

    fn serialize_some<T: Serialize + ?Sized>(mut self, value: &T) -> Result {
        node(self.tag("Some")?, value)
    }

    fn serialize_unit(self) -> Result {
        written(encode::write_str(self.to, "Unit"))
    }

    fn serialize_unit_struct(self, _: Name) -> Result {
        self.serialize_unit()
    }

    fn serialize_unit_variant(self, _: Name, _: u32, variant: Name) -> Result {
        self.serialize_str(variant)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: Name, value: &T) -> Result {
        node(self.to, value)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        mut self,
        _: Name,
        _: u32,
        variant: Name,
        value: &T,
    ) -> Result {
        self.variant(variant)?;
        node(self.to, value)
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Self> {
        self.begin("List", None)
    }

    fn serialize_tuple(self, _: usize) -> Result<Self> {
        self.begin("List", None)
    }

    fn serialize_tuple_struct(self, _: Name, _: usize) -> Result<Self> {
        self.begin("List", None)
    }

    fn serialize_tuple_variant(self, _: Name, _: u32, variant: Name, _: usize) -> Result<Self> {
        self.begin("List", Some(variant))
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Self> {
        self.begin("Map", None)
    }

    fn serialize_struct(self, _: Name, _: usize) -> Result<Self> {
        self.begin("Map", None)
    }

    fn serialize_struct_variant(self, _: Name, _: u32, variant: Name, _: usize) -> Result<Self> {
        self.begin("Map", Some(variant))
    }
}

macro_rules! containers {
    ($($trait:ident::$method:ident($($name:ident)?),)*) => {$(
        impl ser::$trait for Node<'_, '_> {
            type Ok = Pass;
            type Error = Error;

            fn $method<T: Serialize + ?Sized>(&mut self, $($name: Name,)? value: &T) -> Result<()> {
                $(self.key($name)?;)?
                self.item(value)
            }

            fn end(self) -> Result {
                self.finish()
            }
        }
    )*};
}

containers! {
    SerializeSeq::serialize_element(),
    SerializeTuple::serialize_element(),
    SerializeTupleStruct::serialize_field(),
    SerializeTupleVariant::serialize_field(),
    SerializeStruct::serialize_field(name),
    SerializeStructVariant::serialize_field(name),
}

impl ser::SerializeMap for Node<'_, '_> {
    type Ok = Pass;
    type Error = Error;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<()> {
        self.key(key)
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        self.item(value)
    }

    fn end(self) -> Result {
        self.finish()
    }
}
