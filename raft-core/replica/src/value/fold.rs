//! What a [walk](super::walk) reports of a value, and how those parts are combined into a result.

use super::Hashing;

/// A scalar value.
#[derive(Clone, Copy)]
pub(super) enum Leaf<'a> {
    Unit,
    None,
    Bool(bool),
    Signed(i128),
    Unsigned(u128),
    Float(f64),
    Text(&'a str),
    Bytes(&'a [u8]),
}

/// A kind of container. An enum variant with content is treated as a map with one key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Group {
    List,
    /// A list whose order may differ between equal values.
    Set,
    Map,
    Struct,
}

/// The result of a walk.
pub(super) trait Fold: Sized {
    fn leaf(leaf: Leaf<'_>, hashing: Hashing) -> Self;
    fn some(self) -> Self;
    fn begin(group: Group) -> Self;
    fn push(&mut self, group: Group, key: Option<Self>, value: Self);
    /// Pushes an item of a list of bytes.
    fn push_byte(&mut self, group: Group, byte: u8) {
        self.push(
            group,
            None,
            Self::leaf(Leaf::Unsigned(byte.into()), Hashing::Bitwise),
        );
    }
    /// Makes an empty value differ from the empty values of other kinds.
    fn of_kind(self, _kind: u8) -> Self {
        self
    }
    /// The value's hash, which is 0 if it is empty. Without one, a walk records no empty fields.
    fn fingerprint(&self) -> Option<u64> {
        None
    }
}
