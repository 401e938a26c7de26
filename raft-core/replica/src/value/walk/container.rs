//! Folds the items, fields or entries of a container, one at a time.

use std::any::type_name;

use serde::ser::{self, Serialize};

use super::{INTEGER, Name, Walk, WalkError};
use crate::encoding::encode;
use crate::value::fingerprint::mix;
use crate::value::fold::{Fold, Group, Leaf};

pub(super) struct Container<'a, F> {
    pub(super) walk: &'a mut Walk,
    pub(super) group: Group,
    pub(super) name: Name,
    pub(super) is_variant: bool,
    pub(super) key: Option<F>,
    pub(super) folded: F,
}

impl<F: Fold> Container<'_, F> {
    #[inline]
    pub(super) fn push(&mut self, value: &(impl Serialize + ?Sized)) -> Result<(), WalkError> {
        let value = self.walk.fold(value)?;
        self.folded.push(self.group, self.key.take(), value);
        Ok(())
    }

    #[inline]
    pub(super) fn push_bytes(&mut self, bytes: impl Iterator<Item = u8>) {
        // Local variables stay in registers.
        let group = self.group;
        let mut folded = std::mem::replace(&mut self.folded, F::begin(group));
        let mut outline = self.walk.outline;
        for byte in bytes {
            folded.push_byte(group, byte);
            outline = outline.wrapping_add(mix(0, INTEGER.into()));
        }
        self.walk.outline = outline;
        self.folded = folded;
    }

    fn field(&mut self, name: Name, value: &(impl Serialize + ?Sized)) -> Result<(), WalkError> {
        let enclosing = self.walk.enter_field(name);
        let value: F = self.walk.fold_named(name, value)?;
        self.walk.leave_field(enclosing);
        let key = F::leaf(Leaf::Text(name), self.walk.hashing);
        if value.fingerprint() == Some(0) {
            self.walk.add_to_outline(key.fingerprint().unwrap_or(0));
            if !self.walk.empty_fields.contains(&(self.name, name)) {
                self.walk.empty_fields.push((self.name, name));
            }
        }
        self.folded.push(self.group, Some(key), value);
        Ok(())
    }

    /// Adds an entry to a map whose keys are names.
    pub(super) fn entry(
        &mut self,
        name: &str,
        value: &(impl Serialize + ?Sized),
    ) -> Result<(), WalkError> {
        let key = self.walk.fold(name)?;
        let value = self.walk.fold_named(name, value)?;
        self.folded.push(self.group, Some(key), value);
        Ok(())
    }

    pub(super) fn finish(self) -> F {
        self.walk.groups -= 1 + usize::from(self.is_variant);
        self.walk.was_nil = false;
        if !self.is_variant {
            return self.folded;
        }
        let mut variant = F::begin(Group::Map);
        let name = F::leaf(Leaf::Text(self.name), self.walk.hashing);
        variant.push(Group::Map, Some(name), self.folded);
        variant
    }
}

macro_rules! groups {
    ($($trait:ident::$method:ident($($name:ident)?) $own:ident,)*) => {$(
        impl<F: Fold> ser::$trait for Container<'_, F> {
            type Ok = F;
            type Error = WalkError;

            fn $method<T: Serialize + ?Sized>(
                &mut self,
                $($name: Name,)?
                value: &T,
            ) -> Result<(), WalkError> {
                self.$own($($name,)? value)
            }

            $(fn skip_field(&mut self, $name: Name) -> Result<(), WalkError> {
                if let Some(names) = &mut self.walk.names {
                    names.omit($name);
                }
                Ok(())
            })?

            fn end(self) -> Result<F, WalkError> {
                Ok(self.finish())
            }
        }
    )*};
}

groups! {
    SerializeSeq::serialize_element() push,
    SerializeTuple::serialize_element() push,
    SerializeTupleStruct::serialize_field() push,
    SerializeTupleVariant::serialize_field() push,
    SerializeStruct::serialize_field(name) field,
    SerializeStructVariant::serialize_field(name) field,
}

impl<F: Fold> ser::SerializeMap for Container<'_, F> {
    type Ok = F;
    type Error = WalkError;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), WalkError> {
        self.walk.add_key();
        self.key = Some(self.walk.fold(key)?);
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), WalkError> {
        self.push(value)
    }

    fn serialize_entry<K: Serialize + ?Sized, V: Serialize + ?Sized>(
        &mut self,
        key: &K,
        value: &V,
    ) -> Result<(), WalkError> {
        // A struct with `flatten` is a map whose keys have this type. The keys of other maps are
        // data, which must stay out of the log.
        if (self.walk.fields.is_some() || self.walk.names.is_some()) && type_name::<K>() == "str" {
            let key = encode(&key);
            let name = rmp_serde::from_slice(&key).unwrap_or("");
            self.walk.add_name(name, |names| &mut names.flattened);
            let enclosing = self.walk.enter_field(name);
            self.entry(name, value)?;
            self.walk.leave_field(enclosing);
            return Ok(());
        }
        self.serialize_key(key)?;
        self.push(value)
    }

    fn end(self) -> Result<F, WalkError> {
        Ok(self.finish())
    }
}
