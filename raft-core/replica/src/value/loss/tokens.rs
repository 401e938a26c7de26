//! Splits an encoded state into tokens that are the same for both of its forms, and for every width
//! of a number.

use rmp::Marker;

use crate::value::fields::{Head, head};

#[derive(Clone, Copy)]
pub(super) enum Token<'a> {
    /// A part of the tree form that holds no data.
    Filler,
    /// Also a boolean, and 0 for nil.
    Integer(i128),
    Float(f64),
    Bytes(&'a [u8]),
    /// With the length of its encoding in the plain form, with which the token ends in either form.
    Text(&'a [u8], usize),
    List(u64),
    Map(u64),
}

/// The first token of the plain form, if it is complete, and the bytes after it.
pub(super) fn plain(bytes: &[u8]) -> Option<(Token<'_>, &[u8])> {
    use Marker::*;
    let Head {
        marker,
        number,
        content,
        length,
    } = head(bytes)?;
    let token = match marker {
        FixStr(_) | Str8 | Str16 | Str32 => Token::Text(content, length),
        _ if !content.is_empty() => Token::Bytes(content),
        FixArray(_) | Array16 | Array32 => Token::List(number),
        FixMap(_) | Map16 | Map32 => Token::Map(number),
        FixNeg(number) => Token::Integer(number.into()),
        I8 | I16 | I32 | I64 => {
            let unused_bits = 128 - 8 * (length - 1);
            Token::Integer(i128::from(number) << unused_bits >> unused_bits)
        }
        F32 => Token::Float(f32::from_bits(number as u32).into()),
        F64 => Token::Float(f64::from_bits(number)),
        _ => Token::Integer(number.into()),
    };
    Some((token, &bytes[length..]))
}

/// The same for the [tree form](crate::value::tree).
pub(super) fn tree(bytes: &[u8]) -> Option<(Token<'_>, &[u8])> {
    if crate::value::is_tree(bytes) {
        return Some((Token::Filler, &bytes[1..]));
    }
    Some(match plain(bytes)? {
        // A pair of a map.
        (Token::List(_), rest) => (Token::Filler, rest),
        // `Unit` or `None`.
        (Token::Text(..), rest) => (Token::Integer(0), rest),
        (Token::Map(_), rest) => match plain(rest)? {
            (Token::Text(b"Some", _), rest) => (Token::Filler, rest),
            (tag, rest) => match (tag, plain(rest)?) {
                (Token::Text(b"Map", _), (Token::List(length), rest)) => (Token::Map(length), rest),
                (_, content) => content,
            },
        },
        byte => byte,
    })
}
