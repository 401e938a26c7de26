//! A serializer that visits every part of a value and folds the parts into a fingerprint or a
//! shape.

mod byte;
mod container;
mod part;

use std::any::type_name_of_val;
use std::cell::Cell;
use std::fmt::Display;

use serde::ser::{self, Serialize};

use super::fingerprint::mix;
use super::fold::Fold;
use super::names::{Hashes, Names, hash};
use super::{Hashing, blame};
use part::Part;

type Name = &'static str;

/// The name of a struct or variant, and the name of one of its fields.
pub(super) type Field = (&'static str, &'static str);

#[derive(Debug, thiserror::Error)]
pub(super) enum WalkError {
    #[error("a value is nested more than {0} levels deep: keep its parts in a flat list or map")]
    TooDeep(usize),
    #[error("a value has too many parts")]
    TooLarge,
    #[error("serde cannot write a value: {0}")]
    Other(String),
}

impl ser::Error for WalkError {
    fn custom<T: Display>(message: T) -> Self {
        WalkError::Other(message.to_string())
    }
}

/// The kind of an integer in an [outline](Walk::outline).
const INTEGER: u8 = b'i';

/// The depth beyond which the plain form may exceed the decoder's recursion limit.
const ROUND_TRIP_DEPTH: usize = 1_000;

/// The options of a traversal, and what it has found.
#[derive(Default)]
pub(super) struct Walk {
    /// Whether a `Vec` is a [list](super::fold::Group::List).
    pub(super) keeps_order: bool,
    pub(super) hashing: Hashing,
    /// All fields and variants, if a failure is being explained.
    pub(super) fields: Option<Vec<blame::Seen>>,
    /// The names in the value, if it is being checked for lost data.
    pub(super) names: Option<Box<Names>>,
    /// The fields that were zero, false, `None` or empty at least once.
    pub(super) empty_fields: Vec<Field>,
    /// A sum over what a fingerprint leaves out: the kind of each part, and the name of each empty
    /// field.
    pub(super) outline: u64,
    /// How many more parts may be visited.
    pub(super) budget: u64,
    limit: usize,
    groups: usize,
    /// The recursion depth including options and newtypes, through which a type can also contain
    /// itself.
    calls: usize,
    /// Whether the latest part is nil in the plain form.
    was_nil: bool,
    /// Counts the parts that the plain form might lose.
    doubts: Cell<u64>,
}

impl Walk {
    pub(super) fn new(limit: usize) -> Self {
        Walk {
            limit,
            budget: u64::MAX,
            ..Walk::default()
        }
    }

    #[inline]
    pub(super) fn fold<F: Fold>(
        &mut self,
        value: &(impl Serialize + ?Sized),
    ) -> Result<F, WalkError> {
        if self.groups > self.limit || self.calls > 4 * self.limit {
            return Err(WalkError::TooDeep(self.limit));
        }
        if self.budget == 0 {
            return Err(WalkError::TooLarge);
        }
        self.budget -= 1;
        self.calls += 1;
        let folded = value.serialize(Part::new(self, type_name_of_val(value)));
        self.calls -= 1;
        self.doubt_if(self.groups > ROUND_TRIP_DEPTH);
        folded
    }

    /// Whether the plain form might lose some part of the value, so that a round trip must verify
    /// it.
    pub(super) fn needs_round_trip(&self) -> bool {
        self.doubts.get() > 0
    }

    #[inline]
    fn doubt_if(&self, is_in_doubt: bool) {
        if is_in_doubt {
            self.doubts.set(self.doubts.get() + 1);
        }
    }

    #[inline(always)]
    fn add_to_outline(&mut self, word: u64) {
        self.outline = self.outline.wrapping_add(mix(0, word));
    }

    #[inline]
    fn add_name(&mut self, name: &str, kind: fn(&mut Names) -> &mut Hashes) {
        if let Some(names) = &mut self.names {
            kind(names).add(name);
        }
    }

    /// Call [`leave_field`](Self::leave_field) with the result.
    #[inline]
    fn enter_field(&mut self, name: &str) -> u64 {
        self.names.as_mut().map_or(0, |names| names.enter(name))
    }

    #[inline]
    fn leave_field(&mut self, enclosing: u64) {
        if let Some(names) = &mut self.names {
            names.enclosing = enclosing;
        }
    }

    #[inline]
    fn add_key(&mut self) {
        if let Some(names) = &mut self.names {
            names.keyed.insert(names.enclosing);
        }
    }

    #[inline]
    fn add_tuple(&mut self, name: &str, length: usize) {
        if let Some(names) = &mut self.names {
            names.tuples.insert(hash(name.as_bytes()) ^ length as u64);
        }
    }

    /// Folds the value of a field or variant.
    #[inline]
    fn fold_named<F: Fold>(
        &mut self,
        name: &str,
        value: &(impl Serialize + ?Sized),
    ) -> Result<F, WalkError> {
        let doubts = self.doubts.get();
        let folded = self.fold(value);
        if let Some(fields) = &mut self.fields {
            let hash = folded.as_ref().ok().and_then(F::fingerprint);
            blame::record(fields, name, hash, self.doubts.get() > doubts);
        }
        folded
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::value::fingerprint::Fingerprint;

    fn walked(value: &impl Serialize, keeps_order: bool) -> (Fingerprint, u64) {
        let mut walk = Walk::new(8);
        walk.keeps_order = keeps_order;
        let fingerprint = walk.fold(value).unwrap();
        (fingerprint, walk.outline)
    }

    #[test]
    fn bytes_count_like_wider_numbers() {
        let bytes = Vec::from_iter((0..=u8::MAX).rev().chain(0..=u8::MAX));
        let numbers = Vec::from_iter(bytes.iter().copied().map(u16::from));
        for keeps_order in [false, true] {
            assert_eq!(walked(&bytes, keeps_order), walked(&numbers, keeps_order));
        }
        let bytes = BTreeSet::from_iter(bytes);
        let numbers = BTreeSet::from_iter(numbers);
        assert_eq!(walked(&bytes, true), walked(&numbers, true));
    }
}
