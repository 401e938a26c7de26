//! Gets the value of a generic item that is known to be a byte.

use serde::Serialize;

use super::Walk;
use super::part::Part;
use crate::value::Hashing;
use crate::value::fold::{Fold, Group, Leaf};

pub(super) struct Byte(u8);

impl Byte {
    /// After inlining, nothing is left of the walk but the load of the byte.
    #[inline(always)]
    pub(super) fn of(item: impl Serialize) -> u8 {
        let folded = item.serialize(Part::new(&mut Walk::default(), ""));
        folded.map_or(0, |Byte(byte)| byte)
    }
}

impl Fold for Byte {
    #[inline(always)]
    fn leaf(leaf: Leaf<'_>, _: Hashing) -> Self {
        match leaf {
            Leaf::Unsigned(number) => Byte(number as u8),
            _ => Byte(0),
        }
    }

    fn some(self) -> Self {
        self
    }

    fn begin(_: Group) -> Self {
        Byte(0)
    }

    fn push(&mut self, _: Group, _: Option<Self>, _: Self) {}
}
