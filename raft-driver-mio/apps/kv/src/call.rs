//! Interprets the arguments of a command as keys, numbers and times.

use std::time::Duration;

use super::bytes::{Bytes, Key};
use super::command::{Expiry, Write};
use super::now::Members;
use super::reply::Reply;
use super::request::{Arguments, integer};

/// A command, and the context that is needed to parse it.
pub(crate) struct Call<'a> {
    pub(crate) arguments: &'a Arguments,
    /// The time at which the command arrived, since the Unix epoch.
    pub(crate) unix: Duration,
    pub(crate) members: Option<&'a Members>,
    pub(crate) scripts: &'a dyn Evaluate,
}

/// Translates a script call into commands with the same effect.
pub(crate) trait Evaluate {
    /// `EVAL script number-of-keys key... argument...`
    fn by_text(&self, call: &Call) -> Parsed<Write>;
    /// `EVALSHA sha1 number-of-keys key... argument...`
    fn by_name(&self, call: &Call) -> Parsed<Write>;
}

pub(crate) type Parsed<T> = Result<T, Reply>;

impl Call<'_> {
    pub(crate) fn len(&self) -> usize {
        self.arguments.len()
    }

    pub(crate) fn name(&self) -> String {
        self.word(0).to_ascii_lowercase()
    }

    /// The argument at `position` in upper case, for matching options.
    pub(crate) fn word(&self, position: usize) -> String {
        String::from_utf8_lossy(self.arguments.at(position)).to_ascii_uppercase()
    }

    pub(crate) fn bytes(&self, position: usize) -> Bytes {
        self.arguments.at(position).into()
    }

    pub(crate) fn key(&self, position: usize) -> Key {
        self.bytes(position).into()
    }

    pub(crate) fn keys(&self) -> Vec<Key> {
        (1..self.len()).map(|position| self.key(position)).collect()
    }

    pub(crate) fn integer(&self, position: usize) -> Parsed<i64> {
        integer(self.arguments.at(position)).ok_or(Reply::NO_INTEGER)
    }

    /// Parses the argument at `position` as a positive expiry time. `unit` is one of `EX`, `PX`,
    /// `EXAT` and `PXAT`.
    pub(crate) fn time(&self, position: usize, unit: &str) -> Parsed<Expiry> {
        let expiry = self.any_time(position, unit)?;
        if self.integer(position)? <= 0 {
            return Err(self.invalid_time());
        }
        Ok(expiry)
    }

    /// Like [`Call::time`], but also accepts zero and negative times.
    pub(crate) fn any_time(&self, position: usize, unit: &str) -> Parsed<Expiry> {
        self.expiry(self.integer(position)?, unit)
    }

    pub(crate) fn expiry(&self, time: i64, unit: &str) -> Parsed<Expiry> {
        let factor = if unit.starts_with('E') { 1_000 } else { 1 };
        let now = self.unix.as_millis() as u64;
        let begin = if unit.ends_with("AT") { 0 } else { now as i64 };
        let time = time.checked_mul(factor);
        let time = time.and_then(|time| time.checked_add(begin));
        let time = time.ok_or_else(|| self.invalid_time())?;
        let unix = time.max(0) as u64;
        let millis = unix.saturating_sub(now);
        Ok(Expiry::In { millis, unix })
    }

    pub(crate) fn unknown_subcommand(&self) -> Reply {
        let name = String::from_utf8_lossy(self.arguments.at(0)).to_ascii_uppercase();
        let subcommand = String::from_utf8_lossy(self.arguments.at(1));
        Reply::Error(format!("ERR unknown subcommand '{subcommand}'. Try {name} HELP.").into())
    }

    pub(crate) fn invalid_time(&self) -> Reply {
        let name = self.name();
        Reply::Error(format!("ERR invalid expire time in '{name}' command").into())
    }
}
