//! The serializer of one part of a value. It folds a scalar at once, and begins a container.

use std::any::type_name;
use std::marker::PhantomData;

use serde::ser::{Serialize, Serializer};

use super::container::Container;
use super::{INTEGER, Name, Walk, WalkError, byte};
use crate::value::fold::{Fold, Group, Leaf};
use crate::value::{Hashing, lists};

/// `f64::NAN` does not promise the same bits on every platform.
const NAN: f64 = f64::from_bits(0x7ff8 << 48);

/// Serializes one value.
pub(super) struct Part<'a, F> {
    walk: &'a mut Walk,
    type_name: Name,
    fold: PhantomData<F>,
}

impl<'a, F: Fold> Part<'a, F> {
    #[inline]
    pub(super) fn new(walk: &'a mut Walk, type_name: Name) -> Self {
        Part {
            walk,
            type_name,
            fold: PhantomData,
        }
    }

    #[inline(always)]
    fn leaf(self, leaf: Leaf<'_>) -> Result<F, WalkError> {
        self.walk.was_nil = matches!(leaf, Leaf::Unit | Leaf::None);
        let hashing = self.walk.hashing;
        let leaf = match leaf {
            Leaf::Float(number) if hashing >= Hashing::Ordered && number.is_nan() => {
                Leaf::Float(NAN)
            }
            _ => leaf,
        };
        let kind = match leaf {
            Leaf::Unit | Leaf::None => return Ok(F::leaf(leaf, hashing)),
            Leaf::Bool(_) => b'b',
            Leaf::Signed(_) | Leaf::Unsigned(_) => INTEGER,
            Leaf::Float(_) => b'f',
            Leaf::Text(_) | Leaf::Bytes(_) => b't',
        };
        self.walk.add_to_outline(kind.into());
        Ok(self.with_kind(F::leaf(leaf, hashing), kind))
    }

    /// The kind of a JSON value is data, so only its default, `null`, counts as empty.
    #[inline(always)]
    fn with_kind(&self, folded: F, kind: u8) -> F {
        let may_matter = self.walk.hashing >= Hashing::Ordered && folded.fingerprint() == Some(0);
        if may_matter && lists::is_json(self.type_name) {
            folded.of_kind(kind)
        } else {
            folded
        }
    }

    fn group_of_sequence(&self) -> Group {
        if self.walk.hashing >= Hashing::Ordered && lists::is_of_other_crate(self.type_name) {
            Group::List
        } else {
            Group::Set
        }
    }

    fn begin(self, group: Group, name: &'static str, is_variant: bool) -> Container<'a, F> {
        if is_variant {
            self.walk.add_key();
            self.walk.add_name(name, |names| &mut names.variants);
        }
        self.walk.groups += 1 + usize::from(is_variant);
        let kind = if group == Group::Map { b'{' } else { b'[' };
        self.walk.add_to_outline(kind.into());
        let folded = self.with_kind(F::begin(group), kind);
        Container {
            walk: self.walk,
            group,
            name,
            is_variant,
            key: None,
            folded,
        }
    }
}

macro_rules! leaves {
    ($($method:ident($type:ty) $leaf:ident,)*) => {$(
        #[inline]
        fn $method(self, value: $type) -> Result<F, WalkError> {
            self.leaf(Leaf::$leaf(value.into()))
        }
    )*};
}

type Begun<'a, F> = Result<Container<'a, F>, WalkError>;

impl<'a, F: Fold> Serializer for Part<'a, F> {
    type Ok = F;
    type Error = WalkError;
    type SerializeSeq = Container<'a, F>;
    type SerializeTuple = Container<'a, F>;
    type SerializeTupleStruct = Container<'a, F>;
    type SerializeTupleVariant = Container<'a, F>;
    type SerializeMap = Container<'a, F>;
    type SerializeStruct = Container<'a, F>;
    type SerializeStructVariant = Container<'a, F>;

    leaves! {
        serialize_i8(i8) Signed,
        serialize_i16(i16) Signed,
        serialize_i32(i32) Signed,
        serialize_i64(i64) Signed,
        serialize_u8(u8) Unsigned,
        serialize_u16(u16) Unsigned,
        serialize_u32(u32) Unsigned,
        serialize_u64(u64) Unsigned,
        serialize_f32(f32) Float,
        serialize_f64(f64) Float,
        serialize_bool(bool) Bool,
        serialize_bytes(&[u8]) Bytes,
    }

    fn is_human_readable(&self) -> bool {
        // The type has two representations.
        self.walk.doubt_if(true);
        false
    }

    fn serialize_i128(self, value: i128) -> Result<F, WalkError> {
        self.walk.doubt_if(true);
        self.leaf(Leaf::Signed(value))
    }

    fn serialize_u128(self, value: u128) -> Result<F, WalkError> {
        self.walk.doubt_if(true);
        self.leaf(Leaf::Unsigned(value))
    }

    #[inline]
    fn serialize_str(self, value: &str) -> Result<F, WalkError> {
        // Data is owned, so only a name has this type, such as the tag of an enum.
        if self.walk.names.is_some() && self.type_name == "str" {
            self.walk.add_name(value, |names| &mut names.variants);
        }
        self.leaf(Leaf::Text(value))
    }

    fn serialize_char(self, value: char) -> Result<F, WalkError> {
        self.leaf(Leaf::Text(value.encode_utf8(&mut [0; 4])))
    }

    fn serialize_none(self) -> Result<F, WalkError> {
        self.leaf(Leaf::None)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<F, WalkError> {
        let inner: F = self.walk.fold(value)?;
        self.walk.doubt_if(self.walk.was_nil);
        Ok(inner.some())
    }

    fn serialize_unit(self) -> Result<F, WalkError> {
        self.leaf(Leaf::Unit)
    }

    fn serialize_unit_struct(self, _: Name) -> Result<F, WalkError> {
        // Its plain form is an empty list, which an untagged enum does not accept as a unit struct.
        self.walk.doubt_if(true);
        self.leaf(Leaf::Unit)
    }

    fn serialize_unit_variant(self, _: Name, _: u32, variant: Name) -> Result<F, WalkError> {
        self.walk.add_name(variant, |names| &mut names.variants);
        self.leaf(Leaf::Text(variant))
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _: Name,
        value: &T,
    ) -> Result<F, WalkError> {
        self.walk.fold(value)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: Name,
        _: u32,
        variant: Name,
        value: &T,
    ) -> Result<F, WalkError> {
        self.walk.add_key();
        let mut container = self.begin(Group::Map, "", false);
        container.entry(variant, value)?;
        Ok(container.finish())
    }

    fn serialize_seq(self, _: Option<usize>) -> Begun<'a, F> {
        let group = self.group_of_sequence();
        Ok(self.begin(group, "", false))
    }

    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, items: I) -> Result<F, WalkError> {
        let group = if self.walk.keeps_order && lists::is_standard(type_name::<I>()) {
            Group::List
        } else {
            self.group_of_sequence()
        };
        let mut container = self.begin(group, "", false);
        let mut items = items.into_iter();
        while let Some(item) = items.next() {
            container.push(&item)?;
            if type_name::<I::Item>() == "&u8" {
                // The first byte has passed the check of the depth, which costs more than the hash.
                container.push_bytes(items.map(byte::value_of));
                break;
            }
        }
        Ok(container.finish())
    }

    fn serialize_tuple(self, _: usize) -> Begun<'a, F> {
        Ok(self.begin(Group::List, "", false))
    }

    fn serialize_tuple_struct(self, name: Name, length: usize) -> Begun<'a, F> {
        self.walk.add_tuple(name, length);
        Ok(self.begin(Group::List, name, false))
    }

    fn serialize_tuple_variant(
        self,
        _: Name,
        _: u32,
        variant: Name,
        length: usize,
    ) -> Begun<'a, F> {
        self.walk.add_tuple(variant, length);
        Ok(self.begin(Group::List, variant, true))
    }

    fn serialize_map(self, _: Option<usize>) -> Begun<'a, F> {
        Ok(self.begin(Group::Map, "", false))
    }

    fn serialize_struct(self, name: Name, _: usize) -> Begun<'a, F> {
        Ok(self.begin(Group::Struct, name, false))
    }

    fn serialize_struct_variant(self, _: Name, _: u32, variant: Name, _: usize) -> Begun<'a, F> {
        Ok(self.begin(Group::Struct, variant, true))
    }
}
