//! The fallback encoding for values that plain MessagePack would change. It is larger, but
//! preserves nested options.
//!
//! The *tree form* of a value is the MessagePack encoding of its [`Tree`]. A tree takes 32 bytes
//! for every scalar, so the writer and the reader work on a stream, and never build one. A type
//! with two representations uses the human-readable one, which serde expects inside a tagged enum
//! or a flattened struct.

mod reader;
#[cfg(test)]
mod tests;
mod writer;

pub(super) use reader::read;
pub(super) use writer::write;

/// Any value. The variant names are stored in images, so they must never change.
///
/// A struct is a map, a unit variant is its name, and any other variant is a map with one key. A
/// number takes 128 bits only if it needs them.
#[derive(Clone, Debug)]
#[cfg_attr(test, derive(serde::Serialize))]
pub(super) enum Tree {
    Unit,
    None,
    Some(Box<Tree>),
    Bool(bool),
    I64(i64),
    U64(u64),
    I128(i128),
    U128(u128),
    F64(f64),
    Text(String),
    Bytes(Vec<u8>),
    List(Vec<Tree>),
    Map(Vec<(Tree, Tree)>),
}

/// The MessagePack header of a map with one key, which begins a variant of [`Tree`] that has
/// content.
const VARIANT: u8 = 0x81;

/// The header of a list of two, which begins an entry of [`Tree::Map`].
const PAIR: u8 = 0x92;
