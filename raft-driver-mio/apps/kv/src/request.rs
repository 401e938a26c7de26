//! An incremental parser for RESP requests.
//!
//! A request is either an array of bulk strings or an inline command, which is a line of words.
//! Requests are never nested.

use std::borrow::Cow;

use super::limits::Limits;

/// The maximum length of a line. Libraries send only short lines, and inline commands are typed by
/// hand.
const MAX_LINE_BYTES: usize = 64 * 1024;

/// The longest bulk string that Redis accepts.
const MAX_BULK_BYTES: i64 = 512 * 1024 * 1024;

/// An upper bound for the length of a command name.
const MAX_NAME_BYTES: usize = 16;

/// The largest buffer that a parser keeps for the next request, in bytes.
const MAX_REUSED_BYTES: usize = 768;

/// The arguments of a request. The first one is the command.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Arguments {
    bytes: Vec<u8>,
    /// Where each argument ends.
    ends: Vec<u32>,
}

impl Arguments {
    pub(crate) fn len(&self) -> usize {
        self.ends.len()
    }

    /// The argument at `position`, or an empty slice if there is none.
    #[inline]
    pub(crate) fn at(&self, position: usize) -> &[u8] {
        let end_of = |position| self.ends.get(position).map(|end| *end as usize);
        let begin = position.checked_sub(1).and_then(end_of).unwrap_or(0);
        end_of(position).map_or(&[], |end| &self.bytes[begin..end])
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &[u8]> {
        (0..self.len()).map(|position| self.at(position))
    }

    /// The arguments from `position` on, as a separate command.
    pub(crate) fn from(&self, position: usize) -> Arguments {
        let mut arguments = Arguments::default();
        for argument in self.iter().skip(position) {
            arguments.bytes.extend(argument);
            arguments.end_argument();
        }
        arguments
    }

    /// The size in memory, in bytes.
    pub(crate) fn size(&self) -> usize {
        self.bytes.len() + 4 * self.ends.len()
    }

    /// The size in memory after parsing, when each argument has its own allocation. The fixed size
    /// of a step covers the first few.
    pub(crate) fn parsed_size(&self) -> usize {
        self.size() + 96 * self.len().saturating_sub(8)
    }

    fn name_only(&self) -> Arguments {
        let mut name = Arguments::default();
        name.bytes.extend(self.at(0).iter().take(MAX_NAME_BYTES));
        name.end_argument();
        name
    }

    fn end_argument(&mut self) {
        self.ends.push(self.bytes.len() as u32);
    }
}

/// The result of parsing one request.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Request {
    Command(Arguments),
    /// A request that exceeds the size limit. Only the start of its name was kept. Parsing can
    /// continue with the next request.
    TooLarge(Vec<u8>),
    /// A protocol error. The connection closes after reporting it.
    Broken(String),
}

/// An incremental parser that reads each byte only once.
#[derive(Debug, Default)]
pub(crate) struct Parser {
    expected: Expected,
    /// An incomplete line.
    line: Vec<u8>,
    arguments: Arguments,
    /// How many arguments have yet to arrive.
    missing: i64,
    is_too_large: bool,
}

#[derive(Clone, Copy, Debug, Default)]
enum Expected {
    #[default]
    Request,
    Length,
    /// This many more bytes of an argument, including the line break after it.
    Bytes(usize),
}

type Broken = String;

impl Parser {
    /// The memory held for the incomplete request, in bytes.
    pub(crate) fn memory(&self) -> usize {
        self.line.capacity() + self.arguments.bytes.capacity() + 4 * self.arguments.ends.capacity()
    }

    pub(crate) fn is_within_request(&self) -> bool {
        !self.line.is_empty() || !matches!(self.expected, Expected::Request)
    }

    /// Recycles the buffers of the last request, so that the next one does not allocate.
    pub(crate) fn reuse(&mut self, mut arguments: Arguments) {
        if arguments.bytes.capacity() + 4 * arguments.ends.capacity() <= MAX_REUSED_BYTES {
            arguments.bytes.clear();
            arguments.ends.clear();
            self.arguments = arguments;
        }
    }

    /// Consumes `input` until a request is complete. Returns `None` if more input is needed.
    pub(crate) fn next(
        &mut self,
        input: &mut &[u8],
        limits: &Limits,
        is_unauthenticated: bool,
    ) -> Option<Request> {
        loop {
            let complete = match self.expected {
                Expected::Bytes(missing) => self.take_bytes(missing, input, limits)?,
                Expected::Request | Expected::Length => match self.take_line(input)? {
                    Ok(line) => self.read_line(&line, is_unauthenticated),
                    Err(text) => Err(text),
                },
            };
            match complete {
                Ok(false) => {}
                Ok(true) => {
                    let is_inline = matches!(self.expected, Expected::Request);
                    self.expected = Expected::Request;
                    let arguments = std::mem::take(&mut self.arguments);
                    if std::mem::take(&mut self.is_too_large)
                        || (is_inline && arguments.size() > limits.request)
                    {
                        return Some(Request::TooLarge(arguments.name_only().bytes));
                    }
                    return Some(Request::Command(arguments));
                }
                Err(text) => {
                    let text = format!("ERR Protocol error: {text}");
                    return Some(Request::Broken(text));
                }
            }
        }
    }

    /// Returns whether the request is complete, or `None` if more input is needed.
    fn take_bytes(
        &mut self,
        missing: usize,
        input: &mut &[u8],
        limits: &Limits,
    ) -> Option<Result<bool, Broken>> {
        let (bytes, rest) = input.split_at(missing.min(input.len()));
        *input = rest;
        self.is_too_large |= self.arguments.size() + missing > limits.request;
        if self.is_too_large {
            if self.arguments.size() > MAX_NAME_BYTES + 4 {
                self.arguments = self.arguments.name_only();
            }
        } else {
            self.arguments.bytes.extend(bytes);
        }
        let missing = missing - bytes.len();
        if missing > 0 {
            self.expected = Expected::Bytes(missing);
            return None;
        }
        if !self.is_too_large {
            let arguments = &mut self.arguments;
            arguments.bytes.truncate(arguments.bytes.len() - 2);
            arguments.end_argument();
        }
        self.missing -= 1;
        self.expected = Expected::Length;
        Some(Ok(self.missing == 0))
    }

    /// Returns `None` if `input` does not contain the end of the line.
    fn take_line<'a>(&mut self, input: &mut &'a [u8]) -> Option<Result<Cow<'a, [u8]>, Broken>> {
        let end = input.iter().position(|byte| *byte == b'\n');
        let (line, rest) = input.split_at(end.map_or(input.len(), |end| end + 1));
        if self.line.len() + line.len() > MAX_LINE_BYTES {
            let kind = match (self.expected, self.line.first().or(line.first())) {
                (Expected::Length, _) => "bulk count string",
                (_, Some(b'*')) => "mbulk count string",
                _ => "inline request",
            };
            return Some(Err(format!("too big {kind}")));
        }
        *input = rest;
        if end.is_some() && self.line.is_empty() {
            return Some(Ok(line.into()));
        }
        self.line.extend(line);
        end?;
        Some(Ok(std::mem::take(&mut self.line).into()))
    }

    /// Returns whether the request is complete.
    fn read_line(&mut self, line: &[u8], is_unauthenticated: bool) -> Result<bool, Broken> {
        let ([line @ .., b'\r', b'\n'] | [line @ .., b'\n'] | line) = line;
        let number = line.get(1..).and_then(integer);
        match (self.expected, line.first()) {
            (Expected::Length, Some(b'$')) => {
                let length = number.filter(|length| (0..=MAX_BULK_BYTES).contains(length));
                let length = length.ok_or("invalid bulk length")?;
                if is_unauthenticated && length > 16_384 {
                    return Err("unauthenticated bulk length".into());
                }
                self.expected = Expected::Bytes(length as usize + 2);
                Ok(false)
            }
            (Expected::Length, other) => {
                let other = char::from(other.copied().unwrap_or(b'\r'));
                Err(format!("expected '$', got '{other}'"))
            }
            (_, Some(b'*')) => {
                let count = number.filter(|count| *count <= i64::from(i32::MAX));
                let count = count.ok_or("invalid multibulk length")?;
                if is_unauthenticated && count > 10 {
                    return Err("unauthenticated multibulk length".into());
                }
                if count > 0 {
                    self.missing = count;
                    self.expected = Expected::Length;
                }
                Ok(false)
            }
            _ => {
                self.arguments = split(line).ok_or("unbalanced quotes in request")?;
                Ok(self.arguments.len() > 0)
            }
        }
    }
}

/// Parses an integer as Redis does, rejecting a plus sign, spaces and leading zeros.
#[inline]
pub(crate) fn integer(text: &[u8]) -> Option<i64> {
    let (sign, digits) = match text {
        b"0" => return Some(0),
        [b'1'..=b'9', ..] => (1, text),
        [b'-', b'1'..=b'9', ..] => (-1, &text[1..]),
        _ => return None,
    };
    digits.iter().try_fold(0_i64, |number, digit| {
        let digit = i64::from(char::from(*digit).to_digit(10)?);
        number.checked_mul(10)?.checked_add(sign * digit)
    })
}

/// Splits an inline command into words, which may be quoted. Returns `None` if the quotes are
/// unbalanced.
fn split(line: &[u8]) -> Option<Arguments> {
    let mut words = Arguments::default();
    let mut rest = line;
    loop {
        rest = rest.trim_ascii_start();
        if rest.is_empty() {
            return Some(words);
        }
        let mut quote = None;
        while let Some((&byte, behind)) = rest.split_first() {
            rest = behind;
            match (quote, byte) {
                (None, byte) if byte.is_ascii_whitespace() => break,
                (None, b'"' | b'\'') => quote = Some(byte),
                (Some(b'"'), b'\\') => rest = unescape(rest, &mut words.bytes)?,
                (Some(b'\''), b'\\') if rest.first() == Some(&b'\'') => {
                    words.bytes.push(b'\'');
                    rest = &rest[1..];
                }
                (Some(open), byte) if open == byte => {
                    quote = None;
                    if rest.first().is_some_and(|next| !next.is_ascii_whitespace()) {
                        return None;
                    }
                    break;
                }
                (_, byte) => words.bytes.push(byte),
            }
        }
        if quote.is_some() {
            return None;
        }
        words.end_argument();
    }
}

/// Decodes the escape sequence after a backslash into `word`, and returns the remaining text.
fn unescape<'a>(text: &'a [u8], word: &mut Vec<u8>) -> Option<&'a [u8]> {
    let digit = |at: usize| {
        text.get(at)
            .and_then(|digit| char::from(*digit).to_digit(16))
    };
    if let (Some(b'x'), Some(high), Some(low)) = (text.first(), digit(1), digit(2)) {
        word.push((high * 16 + low) as u8);
        return Some(&text[3..]);
    }
    let (byte, rest) = text.split_first()?;
    word.push(match byte {
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        b'b' => 8,
        b'a' => 7,
        other => *other,
    });
    Some(rest)
}
