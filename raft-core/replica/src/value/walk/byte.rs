//! Gets the value of a generic item that is known to be a byte.
//!
//! This serializer has no state, so nothing but the load of the byte remains of it in any build.

use std::fmt::Error;

use serde::ser::{Impossible, Serialize, Serializer};

use super::Name;

#[inline(always)]
pub(super) fn value_of(item: impl Serialize) -> u8 {
    item.serialize(OnlyByte).unwrap_or(0)
}

struct OnlyByte;

type Never = Impossible<u8, Error>;

macro_rules! refuse {
    ($($method:ident$(<$generic:ident>)?($($argument:ty),*) -> $ok:ty,)*) => {$(
        fn $method$(<$generic: Serialize + ?Sized>)?(
            self,
            $(_: $argument),*
        ) -> Result<$ok, Error> {
            Err(Error)
        }
    )*};
}

impl Serializer for OnlyByte {
    type Ok = u8;
    type Error = Error;
    type SerializeSeq = Never;
    type SerializeTuple = Never;
    type SerializeTupleStruct = Never;
    type SerializeTupleVariant = Never;
    type SerializeMap = Never;
    type SerializeStruct = Never;
    type SerializeStructVariant = Never;

    #[inline(always)]
    fn serialize_u8(self, byte: u8) -> Result<u8, Error> {
        Ok(byte)
    }

    refuse! {
        serialize_bool(bool) -> u8,
        serialize_i8(i8) -> u8,
        serialize_i16(i16) -> u8,
        serialize_i32(i32) -> u8,
        serialize_i64(i64) -> u8,
        serialize_u16(u16) -> u8,
        serialize_u32(u32) -> u8,
        serialize_u64(u64) -> u8,
        serialize_f32(f32) -> u8,
        serialize_f64(f64) -> u8,
        serialize_char(char) -> u8,
        serialize_str(&str) -> u8,
        serialize_bytes(&[u8]) -> u8,
        serialize_none() -> u8,
        serialize_unit() -> u8,
        serialize_unit_struct(Name) -> u8,
        serialize_unit_variant(Name, u32, Name) -> u8,
        serialize_some<T>(&T) -> u8,
        serialize_newtype_struct<T>(Name, &T) -> u8,
        serialize_newtype_variant<T>(Name, u32, Name, &T) -> u8,
        serialize_seq(Option<usize>) -> Never,
        serialize_tuple(usize) -> Never,
        serialize_tuple_struct(Name, usize) -> Never,
        serialize_tuple_variant(Name, u32, Name, usize) -> Never,
        serialize_map(Option<usize>) -> Never,
        serialize_struct(Name, usize) -> Never,
        serialize_struct_variant(Name, u32, Name, usize) -> Never,
    }
}
