//! The format of `raft backup`: one line of JSON per key, and a final line with their count and
//! checksum.
//!
//! The first key's line also names the cluster. Earlier releases ignore an unknown field there, but
//! would reject one in the final line.

use std::fmt;
use std::io::{self, BufRead, Read, Write};

use crc32fast::Hasher;
use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

/// A log entry holds up to 5 MiB, and JSON needs up to six bytes to encode one.
const MAX_LINE: usize = 32 << 20;
/// The last line has only four numbers.
const MAX_SUMMARY: usize = 1 << 10;

/// A byte string in JSON.
#[derive(Debug, PartialEq, Serialize)]
#[serde(untagged)]
pub enum Text {
    /// Valid UTF-8.
    Text(String),
    /// Bytes that are not valid UTF-8.
    Numbers(Vec<u8>),
}

/// A derived implementation would first buffer each number of an array, in 32 bytes.
impl<'de> Deserialize<'de> for Text {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Text, D::Error> {
        input.deserialize_any(TextVisitor)
    }
}

struct TextVisitor;

impl<'de> Visitor<'de> for TextVisitor {
    type Value = Text;

    fn expecting(&self, f: &mut fmt::Formatter) -> fmt::Result {
        f.write_str("a string or an array of bytes")
    }

    fn visit_str<E>(self, text: &str) -> Result<Text, E> {
        Ok(Text::Text(text.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut numbers: A) -> Result<Text, A::Error> {
        let mut bytes = Vec::new();
        while let Some(Number(number)) = numbers.next_element()? {
            bytes.push(number.try_into().map_err(A::Error::custom)?);
        }
        Ok(Text::Numbers(bytes))
    }
}

/// A `u64` whose error does not quote a string that it finds instead. With escapes, that could take
/// six times the size of the line.
struct Number(u64);

impl<'de> Deserialize<'de> for Number {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Number, D::Error> {
        input.deserialize_any(NumberVisitor)
    }
}

struct NumberVisitor;

impl Visitor<'_> for NumberVisitor {
    type Value = Number;

    fn expecting(&self, f: &mut fmt::Formatter) -> fmt::Result {
        f.write_str("a number")
    }

    fn visit_u64<E>(self, number: u64) -> Result<Number, E> {
        Ok(Number(number))
    }

    fn visit_str<E: Error>(self, _: &str) -> Result<Number, E> {
        Err(E::custom("expected a number"))
    }
}

fn optional_number<'de, D: Deserializer<'de>>(input: D) -> Result<Option<u64>, D::Error> {
    Ok(Option::deserialize(input)?.map(|Number(number)| number))
}

impl From<&[u8]> for Text {
    fn from(bytes: &[u8]) -> Text {
        match std::str::from_utf8(bytes) {
            Ok(text) => Text::Text(text.to_owned()),
            Err(_) => Text::Numbers(bytes.to_owned()),
        }
    }
}

impl AsRef<[u8]> for Text {
    fn as_ref(&self) -> &[u8] {
        match self {
            Text::Text(text) => text.as_bytes(),
            Text::Numbers(bytes) => bytes,
        }
    }
}

/// The line of one key.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct Entry {
    /// The key.
    pub key: Text,
    /// Its value.
    pub value: Text,
    /// When it expires, as a Unix time in milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "optional_number")]
    pub expires: Option<u64>,
}

/// The first line of a backup whose cluster is known.
#[derive(Serialize)]
struct First<'a> {
    #[serde(flatten)]
    entry: &'a Entry,
    /// In hexadecimal, because many tools would round a number of this size.
    cluster: String,
}

/// The cluster that a backup names.
pub fn cluster_of(input: impl BufRead) -> Option<u64> {
    #[derive(Deserialize)]
    struct Named {
        cluster: String,
    }
    let line = Reader::new(input).line().ok()?;
    let line = line.filter(|line| line.starts_with(b"{"))?;
    let Named { cluster } = serde_json::from_slice(&line).ok()?;
    u64::from_str_radix(&cluster, 16).ok()
}

/// The final line, which summarizes the preceding ones.
#[derive(Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Summary {
    keys: u64,
    crc32: u32,
    /// The store's `fencing_term`, and the checksum of its digits. Older stores and backups have
    /// neither.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    term: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    term_crc32: Option<u32>,
}

impl Summary {
    fn with_term(self, term: Option<u64>) -> Summary {
        let term_crc32 = term.map(|term| crc32fast::hash(term.to_string().as_bytes()));
        Summary {
            term,
            term_crc32,
            ..self
        }
    }

    fn add(&mut self, line: &[u8]) {
        let mut sum = Hasher::new_with_initial(self.crc32);
        sum.update(line);
        sum.update(b"\n");
        self.keys += 1;
        self.crc32 = sum.finalize();
    }

    /// Writes the line of a key, and counts it.
    pub fn write(
        &mut self,
        entry: &Entry,
        cluster_id: Option<u64>,
        output: &mut impl Write,
    ) -> io::Result<()> {
        let line = match cluster_id.filter(|_| self.keys == 0) {
            Some(id) => {
                let cluster = format!("{id:016x}");
                serde_json::to_string(&First { entry, cluster })?
            }
            None => serde_json::to_string(entry)?,
        };
        self.add(line.as_bytes());
        writeln!(output, "{line}")
    }

    /// Writes the last line, and returns the number of keys.
    pub fn finish(self, term: Option<u64>, output: &mut impl Write) -> io::Result<u64> {
        writeln!(output, "{}", serde_json::to_string(&self.with_term(term))?)?;
        Ok(self.keys)
    }
}

/// Reads a backup. The checksum ignores what editors may add: a byte order mark, CRs and empty
/// lines.
pub struct Reader<R> {
    input: R,
    seen: Summary,
    lines: u64,
    /// The term in the last line, once that is read.
    pub term: Option<u64>,
}

impl<R: BufRead> Reader<R> {
    /// Starts at the first line.
    pub fn new(input: R) -> Self {
        Reader {
            input,
            seen: Summary::default(),
            lines: 0,
            term: None,
        }
    }

    /// Returns the next key, or `None` at the end of an intact backup. No key is verified until
    /// then.
    pub fn entry(&mut self) -> io::Result<Option<Entry>> {
        let Some(line) = self.line()? else {
            return Err(self.damaged("the checksum is missing"));
        };
        // The checks before each parse keep it from quoting a long string in its error.
        if !line.starts_with(b"\"")
            && let Ok(entry) = serde_json::from_slice(&line)
        {
            self.seen.add(&line);
            return Ok(Some(entry));
        }
        let start = &line[..line.len().min(MAX_SUMMARY)];
        let summary = serde_json::from_slice::<Summary>(start).ok();
        let problem = match summary.filter(|_| start == line) {
            Some(summary) if summary != self.seen.with_term(summary.term) => {
                "the checksum does not match"
            }
            Some(_) if self.line()?.is_some() => "text follows the checksum",
            Some(summary) => {
                self.term = summary.term;
                return Ok(None);
            }
            None if self.lines == 1 => {
                "expected a key with a value; a backup must be uncompressed UTF-8 text"
            }
            None => "expected a key with a value",
        };
        Err(self.damaged(problem))
    }

    /// The next line that is not empty.
    fn line(&mut self) -> io::Result<Option<Vec<u8>>> {
        loop {
            self.lines += 1;
            let mut line = Vec::new();
            match (&mut self.input)
                .take(MAX_LINE as u64)
                .read_until(b'\n', &mut line)?
            {
                0 => return Ok(None),
                MAX_LINE => return Err(self.damaged("it is longer than 32 MiB")),
                _ => {}
            }
            let text = line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&line);
            let start = line.len() - text.trim_ascii_start().len();
            // Trim in place, because a copy would double the memory.
            line.drain(..start);
            line.truncate(line.trim_ascii_end().len());
            if !line.is_empty() {
                return Ok(Some(line));
            }
        }
    }

    fn damaged(&self, problem: &str) -> io::Error {
        io::Error::other(format!(
            "the file is truncated or corrupt (line {}: {problem})",
            self.lines
        ))
    }
}
