//! Reads the tree form as a stream.
//!
//! A type may leave a part of its value unread, for example to replace what it cannot decode with a
//! default. So the reader skips the rest of each value itself. No such type can hide a malformed
//! stream, because that error persists.

use std::io::{self, Read};
use std::marker::PhantomData;

use rmp::{Marker, decode};
use serde::de::value::{Error, MapAccessDeserializer};
use serde::de::{
    DeserializeOwned, DeserializeSeed, Error as _, IntoDeserializer, MapAccess, SeqAccess, Visitor,
};
use serde::{Deserializer, forward_to_deserialize_any};

use super::{PAIR, VARIANT};
use crate::value::state::Input;
use crate::value::{MAX_STATE_DEPTH, invalid};

/// The deepest tree that can be written. Options count here too, and a walk allows four of them for
/// each level.
const MAX_DEPTH: usize = 5 * MAX_STATE_DEPTH + 2;

/// How much memory a length in the stream can reserve before the data has arrived.
const MAX_RESERVED: usize = 1 << 20;

pub(in crate::value) fn read<T: DeserializeOwned>(from: Input<'_>) -> io::Result<T> {
    let mut reader = Reader {
        from,
        unread: 1,
        failure: None,
    };
    reader.value(PhantomData, 0).map_err(invalid)
}

/// A scalar, or the start of a container.
enum Token {
    Unit,
    None,
    Some,
    Bool(bool),
    I64(i64),
    U64(u64),
    I128(i128),
    U128(u128),
    F64(f64),
    Text(String),
    Bytes(Vec<u8>),
    List(u32),
    Map(u32),
    Pair,
}

fn array<const N: usize>(from: &mut Input<'_>) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    from.read_exact(&mut bytes).map(|()| bytes)
}

fn wide_number(from: &mut Input<'_>) -> io::Result<[u8; 16]> {
    match decode::read_bin_len(from).map_err(invalid)? {
        16 => array(from),
        _ => Err(malformed()),
    }
}

fn text(from: &mut Input<'_>) -> io::Result<String> {
    let length = decode::read_str_len(from).map_err(invalid)? as usize;
    let mut bytes = vec![0; length.min(MAX_RESERVED)];
    from.read_exact(&mut bytes)?;
    while bytes.len() < length {
        let start = bytes.len();
        bytes.resize(length.min(start + MAX_RESERVED), 0);
        from.read_exact(&mut bytes[start..])?;
    }
    bytes.shrink_to_fit();
    String::from_utf8(bytes).map_err(invalid)
}

fn bytes(from: &mut Input<'_>) -> io::Result<Vec<u8>> {
    let length = decode::read_array_len(from).map_err(invalid)? as usize;
    let mut bytes = Vec::with_capacity(length.min(MAX_RESERVED));
    for _ in 0..length {
        bytes.push(decode::read_int(from).map_err(invalid)?);
    }
    bytes.shrink_to_fit();
    Ok(bytes)
}

fn malformed() -> io::Error {
    invalid("the tree form is malformed")
}

impl Token {
    fn read(from: &mut Input<'_>) -> io::Result<Token> {
        let (has_content, [marker]) = match array(from)? {
            [PAIR] => return Ok(Token::Pair),
            [VARIANT] => (true, array(from)?),
            marker => (false, marker),
        };
        let tag: &[u8] = match Marker::from_u8(marker) {
            Marker::FixStr(3) => &array::<3>(from)?,
            Marker::FixStr(4) => &array::<4>(from)?,
            Marker::FixStr(5) => &array::<5>(from)?,
            _ => return Err(malformed()),
        };
        Ok(match (has_content, tag) {
            (false, b"Unit") => Token::Unit,
            (false, b"None") => Token::None,
            (true, b"Some") => Token::Some,
            (true, b"Bool") => Token::Bool(decode::read_bool(from).map_err(invalid)?),
            (true, b"I64") => Token::I64(decode::read_int(from).map_err(invalid)?),
            (true, b"U64") => Token::U64(decode::read_int(from).map_err(invalid)?),
            (true, b"I128") => Token::I128(i128::from_be_bytes(wide_number(from)?)),
            (true, b"U128") => Token::U128(u128::from_be_bytes(wide_number(from)?)),
            (true, b"F64") => Token::F64(decode::read_f64(from).map_err(invalid)?),
            (true, b"Text") => Token::Text(text(from)?),
            (true, b"Bytes") => Token::Bytes(bytes(from)?),
            (true, b"List") => Token::List(decode::read_array_len(from).map_err(invalid)?),
            (true, b"Map") => Token::Map(decode::read_array_len(from).map_err(invalid)?),
            _ => return Err(malformed()),
        })
    }

    fn children(&self) -> u32 {
        match self {
            Token::Some => 1,
            Token::Pair => 2,
            Token::List(length) | Token::Map(length) => *length,
            _ => 0,
        }
    }
}

struct Reader<'a> {
    from: Input<'a>,
    /// How many tokens the open containers have announced beyond those that were read.
    unread: u64,
    failure: Option<Error>,
}

impl<'a> Reader<'a> {
    #[cold]
    fn fail(&mut self, error: io::Error) -> Error {
        self.failure.get_or_insert(Error::custom(error)).clone()
    }

    fn token(&mut self) -> Result<Token, Error> {
        if self.failure.is_some() || self.unread == 0 {
            return Err(self.fail(malformed()));
        }
        let token = Token::read(&mut self.from).map_err(|error| self.fail(error))?;
        self.unread = (self.unread - 1).saturating_add(token.children().into());
        Ok(token)
    }

    /// Begins the next value.
    fn node(&mut self, depth: usize) -> Result<Node<'_, 'a>, Error> {
        if depth > MAX_DEPTH {
            return Err(self.fail(invalid("a value is nested too deeply")));
        }
        match self.token()? {
            Token::Pair => Err(self.fail(malformed())),
            token => Ok(Node {
                reader: self,
                token,
                depth,
            }),
        }
    }

    /// Skips tokens until only this many are left.
    fn skip_to(&mut self, unread: u64) -> Result<(), Error> {
        while self.unread > unread {
            self.token()?;
        }
        self.failure.clone().map_or(Ok(()), Err)
    }

    /// Decodes the next value, and moves to its end even if the type fails.
    fn value<'de, S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
        depth: usize,
    ) -> Result<S::Value, Error> {
        let after = self.unread.saturating_sub(1);
        let value = seed.deserialize(self.node(depth)?);
        self.skip_to(after)?;
        value
    }
}

/// A value whose first token has been read.
struct Node<'r, 'a> {
    reader: &'r mut Reader<'a>,
    token: Token,
    depth: usize,
}

impl<'de> Deserializer<'de> for Node<'_, '_> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let mut items = Items::new(self.reader, &self.token, self.depth);
        let container = match self.token {
            Token::Unit => return visitor.visit_unit(),
            Token::None => return visitor.visit_none(),
            Token::Some => return visitor.visit_some(items.reader.node(items.depth)?),
            Token::Bool(value) => return visitor.visit_bool(value),
            Token::I64(number) => return visitor.visit_i64(number),
            Token::U64(number) => return visitor.visit_u64(number),
            Token::I128(number) => return visitor.visit_i128(number),
            Token::U128(number) => return visitor.visit_u128(number),
            Token::F64(number) => return visitor.visit_f64(number),
            Token::Text(text) => return visitor.visit_string(text),
            Token::Bytes(bytes) => return visitor.visit_byte_buf(bytes),
            Token::List(_) | Token::Pair => visitor.visit_seq(&mut items),
            Token::Map(_) => visitor.visit_map(&mut items),
        };
        if container.is_ok() && items.left > 0 {
            Err(Error::custom("a list or map has more items than its type"))
        } else {
            container
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.token {
            Token::Unit => visitor.visit_unit(),
            Token::None => visitor.visit_none(),
            Token::Some => visitor.visit_some(self.reader.node(self.depth + 1)?),
            // A newer version of the type has made this field optional.
            _ => visitor.visit_some(self),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        match self.token {
            Token::Text(variant) => visitor.visit_enum(variant.into_deserializer()),
            Token::Map(_) => {
                let mut variant = Items::new(self.reader, &self.token, self.depth);
                visitor.visit_enum(MapAccessDeserializer::new(&mut variant))
            }
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_unit()
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf
        unit unit_struct seq tuple tuple_struct map struct identifier
    }
}

/// The items of a list, or the entries of a map.
struct Items<'r, 'a> {
    reader: &'r mut Reader<'a>,
    left: u32,
    /// [`Reader::unread`] at the end of the container.
    after: u64,
    depth: usize,
}

impl<'r, 'a> Items<'r, 'a> {
    #[inline]
    fn new(reader: &'r mut Reader<'a>, container: &Token, depth: usize) -> Self {
        let left = container.children();
        Items {
            after: reader.unread - u64::from(left),
            reader,
            left,
            depth: depth + 1,
        }
    }

    /// Moves to the next key, past the value of the previous one if the type has not asked for
    /// that.
    fn begin_entry(&mut self) -> Result<(), Error> {
        self.reader.skip_to(self.after + u64::from(self.left))?;
        match self.reader.token()? {
            Token::Pair => Ok(()),
            _ => Err(self.reader.fail(malformed())),
        }
    }
}

impl<'de> SeqAccess<'de> for Items<'_, '_> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        if self.left == 0 {
            return Ok(None);
        }
        self.left -= 1;
        self.reader.value(seed, self.depth).map(Some)
    }

    fn size_hint(&self) -> Option<usize> {
        self.left.try_into().ok()
    }
}

impl<'de> MapAccess<'de> for Items<'_, '_> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        if self.left > 0 {
            self.begin_entry()?;
        }
        self.next_element_seed(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        self.reader.value(seed, self.depth)
    }

    fn size_hint(&self) -> Option<usize> {
        self.left.try_into().ok()
    }
}
