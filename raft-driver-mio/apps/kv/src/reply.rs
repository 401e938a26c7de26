//! Replies, and their encoding in RESP2 and RESP3.

use core::fmt::NumBuffer;

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use super::bytes::Bytes;

/// A reply to a client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Reply {
    /// There is no value.
    #[serde(rename = "N")]
    Nil,
    /// The transaction did not run, because a watched key has changed.
    #[serde(rename = "A")]
    Aborted,
    /// A simple string, such as `OK`.
    #[serde(rename = "S")]
    Status(Cow<'static, str>),
    /// A number.
    #[serde(rename = "I")]
    Integer(i64),
    /// A value.
    #[serde(rename = "B")]
    Bytes(Bytes),
    /// Human-readable text.
    #[serde(rename = "T")]
    Text(String),
    /// An array of replies.
    #[serde(rename = "L")]
    Array(Vec<Reply>),
    /// Pairs of a name and a value.
    #[serde(rename = "M")]
    Map(Vec<(Reply, Reply)>),
    /// An out-of-band message, such as one for a subscriber.
    #[serde(rename = "P")]
    Push(Vec<Reply>),
    /// Several consecutive replies to one command.
    #[serde(rename = "C")]
    Several(Vec<Reply>),
    /// An error. The text starts with a code, such as `ERR`. The command had no effect, unless the
    /// text says that it may have run.
    #[serde(rename = "E")]
    Error(Cow<'static, str>),
}

/// An error reply. The command had no effect.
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

    /// The approximate encoded size, in bytes.
    pub(crate) fn size(&self) -> usize {
        let content = match self {
            Reply::Nil | Reply::Aborted | Reply::Integer(_) => 0,
            Reply::Status(text) | Reply::Error(text) => text.len(),
            Reply::Text(text) => text.len(),
            Reply::Bytes(bytes) => bytes.len(),
            Reply::Array(items) | Reply::Push(items) | Reply::Several(items) => {
                items.iter().map(Reply::size).sum()
            }
            Reply::Map(pairs) => pairs
                .iter()
                .map(|(name, reply)| name.size() + reply.size())
                .sum(),
        };
        content + 16
    }

    /// Appends the encoded reply to `output`. `version` is the RESP version, 2 or 3. This can also
    /// encode a request, which is an array of [`Reply::Bytes`].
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
                let (kind, length) = if is_new {
                    (b'%', pairs.len())
                } else {
                    (b'*', 2 * pairs.len())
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

/// Formats the digits directly, because `write!` is several times slower.
fn write_number(output: &mut Vec<u8>, kind: u8, number: i64) {
    output.push(kind);
    output.extend_from_slice(number.format_into(&mut NumBuffer::new()).as_bytes());
    output.extend_from_slice(b"\r\n");
}

#[inline]
pub(crate) fn write_bytes(output: &mut Vec<u8>, kind: u8, prefix: &str, bytes: &[u8]) {
    write_number(output, kind, (prefix.len() + bytes.len()) as i64);
    output.extend(prefix.as_bytes());
    output.extend(bytes);
    output.extend(b"\r\n");
}

/// Replaces line breaks with spaces. An error may quote client input, and a line break would
/// terminate the reply early.
fn write_line(output: &mut Vec<u8>, kind: u8, text: &str) {
    output.push(kind);
    let is_break = |byte| matches!(byte, b'\r' | b'\n');
    output.extend(
        text.bytes()
            .map(|byte| if is_break(byte) { b' ' } else { byte }),
    );
    output.extend(b"\r\n");
}
