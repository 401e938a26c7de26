//! Answers, and how they look on the wire in both versions of the protocol.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use super::bytes::Bytes;

/// An answer to a client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Reply {
    /// There is no value.
    #[serde(rename = "N")]
    Nil,
    /// The transaction did not run, because a watched key has changed.
    #[serde(rename = "A")]
    Aborted,
    /// A word of the protocol, such as `OK`.
    #[serde(rename = "S")]
    Status(Cow<'static, str>),
    /// A number.
    #[serde(rename = "I")]
    Integer(i64),
    /// A value.
    #[serde(rename = "B")]
    Bytes(Bytes),
    /// Text for people.
    #[serde(rename = "T")]
    Text(String),
    /// Several answers.
    #[serde(rename = "L")]
    Array(Vec<Reply>),
    /// Pairs of a name and an answer.
    #[serde(rename = "M")]
    Map(Vec<(Reply, Reply)>),
    /// A message that is no answer.
    #[serde(rename = "P")]
    Push(Vec<Reply>),
    /// Several answers to one command.
    #[serde(rename = "C")]
    Several(Vec<Reply>),
    /// The command did nothing. The text begins with a code, such as `ERR`.
    #[serde(rename = "E")]
    Error(Cow<'static, str>),
}

/// An error instead of an answer. The command did nothing.
pub(crate) type Refused = Reply;

impl Reply {
    pub(crate) const OK: Reply = Reply::Status(Cow::Borrowed("OK"));
    pub(crate) const NO_INTEGER: Reply =
        Reply::error("ERR value is not an integer or out of range");

    pub(crate) const fn error(text: &'static str) -> Reply {
        Reply::Error(Cow::Borrowed(text))
    }

    pub(crate) fn count(number: usize) -> Reply {
        Reply::Integer(number as i64)
    }

    pub(crate) fn text(text: &str) -> Reply {
        Reply::Bytes(text.into())
    }

    pub(crate) fn value(value: Option<Bytes>) -> Reply {
        value.map_or(Reply::Nil, Reply::Bytes)
    }

    /// Its length on the wire, roughly.
    pub(crate) fn size(&self) -> usize {
        let content = match self {
            Reply::Nil | Reply::Aborted | Reply::Integer(_) => 0,
            Reply::Status(text) | Reply::Error(text) => text.len(),
            Reply::Text(text) => text.len(),
            Reply::Bytes(bytes) => bytes.len(),
            Reply::Array(items) | Reply::Push(items) | Reply::Several(items) => {
                items.iter().map(Reply::size).sum()
            }
            Reply::Map(pairs) => pairs.iter().map(|(name, it)| name.size() + it.size()).sum(),
        };
        content + 16
    }

    /// Adds the answer to `output`. `version` is that of the protocol, 2 or 3. A request is an array of bytes, too.
    pub fn write(&self, version: u8, output: &mut Vec<u8>) {
        let is_new = version >= 3;
        match self {
            Reply::Nil if is_new => output.extend(b"_\r\n"),
            Reply::Nil => output.extend(b"$-1\r\n"),
            Reply::Aborted if is_new => output.extend(b"_\r\n"),
            Reply::Aborted => output.extend(b"*-1\r\n"),
            Reply::Status(word) => write_line(output, b'+', word),
            Reply::Error(text) => write_line(output, b'-', text),
            Reply::Integer(number) => write_number(output, b':', *number),
            Reply::Bytes(bytes) => write_bytes(output, b'$', "", bytes),
            Reply::Text(text) if is_new => write_bytes(output, b'=', "txt:", text.as_bytes()),
            Reply::Text(text) => write_bytes(output, b'$', "", text.as_bytes()),
            Reply::Several(items) => items.iter().for_each(|item| item.write(version, output)),
            Reply::Array(items) | Reply::Push(items) => {
                let is_push = is_new && matches!(self, Reply::Push(_));
                let kind = if is_push { b'>' } else { b'*' };
                write_number(output, kind, items.len() as i64);
                items.iter().for_each(|item| item.write(version, output));
            }
            Reply::Map(pairs) => {
                let (kind, length) = match is_new {
                    true => (b'%', pairs.len()),
                    false => (b'*', 2 * pairs.len()),
                };
                write_number(output, kind, length as i64);
                for (name, item) in pairs {
                    name.write(version, output);
                    item.write(version, output);
                }
            }
        }
    }
}

/// `write!` takes several times as long.
fn write_number(output: &mut Vec<u8>, kind: u8, number: i64) {
    output.push(kind);
    if number < 0 {
        output.push(b'-');
    }
    let (begin, mut rest) = (output.len(), number.unsigned_abs());
    while rest > 0 || output.len() == begin {
        output.push(b'0' + (rest % 10) as u8);
        rest /= 10;
    }
    output[begin..].reverse();
    output.extend_from_slice(b"\r\n");
}

#[inline]
pub(crate) fn write_bytes(output: &mut Vec<u8>, kind: u8, prefix: &str, bytes: &[u8]) {
    write_number(output, kind, (prefix.len() + bytes.len()) as i64);
    output.extend(prefix.as_bytes());
    output.extend(bytes);
    output.extend(b"\r\n");
}

/// An error may quote its command, and a line break would end it too early.
fn write_line(output: &mut Vec<u8>, kind: u8, text: &str) {
    output.push(kind);
    let is_break = |byte| matches!(byte, b'\r' | b'\n');
    output.extend(text.bytes().map(|it| if is_break(it) { b' ' } else { it }));
    output.extend(b"\r\n");
}
