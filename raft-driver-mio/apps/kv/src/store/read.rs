//! Runs read-only commands.

use std::convert::Infallible;
use std::hint::black_box;
use std::time::Duration;

use crate::budget::{Budget, STEPS_PER_SLICE, VISIT_STEPS};
use crate::bytes::{Bytes, Key};
use crate::command::Read;
use crate::reply::{Refused, Reply};

use super::change::ChangeId;
use super::info::info;
use super::keys::{Entry, Keys, NEVER};
use super::pattern::matches;

/// The maximum number of keys that one `SCAN` visits, whatever its `COUNT`, because other clients
/// wait while it runs.
const MAX_SCANNED_KEYS: u64 = 10_000;

/// A `RAFT SCAN` returns at least this many bytes of keys and values, unless it reaches
/// [`MAX_SCANNED_KEYS`] or the last key first.
const SCAN_PART_BYTES: usize = 256 * 1024;

/// A stored date may be this far from the one that follows from the remaining lifetime.
const DATE_TOLERANCE_MILLIS: u64 = 1_000;

/// The parts of the state that a read sees.
pub(super) struct Reader<'a> {
    pub(super) keys: &'a Keys,
    /// The id of the last change.
    pub(super) last: ChangeId,
    /// The memory of the stored replies of `RAFT ONCE`.
    pub(super) once: u64,
}

impl Reader<'_> {
    /// Runs a read at time `now`, in microseconds of cluster time.
    pub(super) fn read(&self, read: &Read, now: u64, budget: &mut Budget) -> Reply {
        match read {
            Read::Get(key) => self.value(key, budget).unwrap_or_else(|refused| refused),
            Read::GetMany(keys) => {
                let values = keys.iter().map(|key| self.value(key, budget));
                array(values.collect())
            }
            Read::Length(key) => {
                Reply::count(self.keys.get(key).map_or(0, |entry| entry.value.len()))
            }
            Read::Exists(keys) => {
                let existing = keys.iter().filter(|key| self.keys.get(key).is_some());
                Reply::count(existing.count())
            }
            Read::Type(key) => Reply::Status(match self.keys.get(key) {
                Some(_) => "string".into(),
                None => "none".into(),
            }),
            Read::Expiry {
                key,
                in_seconds,
                since_1970,
            } => {
                let entry = self.keys.get(key);
                let millis = entry.map_or(-2, |entry| match (entry.due, since_1970) {
                    (NEVER, _) => -1,
                    (_, true) => self.keys.unix_expiry(key, entry) as i64,
                    (due, false) => (due.saturating_sub(now) / 1_000) as i64,
                });
                let is_time = *in_seconds && millis >= 0;
                Reply::Integer(if is_time {
                    (millis.saturating_add(500)) / 1_000
                } else {
                    millis
                })
            }
            Read::Scan {
                cursor,
                count,
                pattern,
            } => self
                .scan(*cursor, *count, pattern, budget)
                .unwrap_or_else(|refused| refused),
            Read::Keys(pattern) => {
                let all = (u64::MAX, u64::MAX);
                let mut found = Vec::new();
                let end = self.keys.search(0, all, pattern, &mut found, budget);
                array(end.map(|_| found))
            }
            Read::Size => Reply::count(self.keys.len()),
            Read::Info(sections) => info(self.keys, self.once, sections, &[]),
            Read::Index(key) => match self.keys.get(key) {
                Some(entry) => Reply::Integer(entry.index as i64),
                None => Reply::Nil,
            },
            Read::Last => Reply::text(&self.last.to_string()),
            Read::Transaction(watched, _) if !self.keys.is_unchanged(watched) => Reply::Aborted,
            Read::Transaction(_, reads) if budget.is_limited() => {
                let reply = budget.all(reads, |read, budget| self.read(read, now, budget));
                reply.unwrap_or_else(|refused| refused)
            }
            Read::Transaction(_, reads) => {
                let reads = reads.iter().map(|read| self.read(read, now, budget));
                Reply::Array(reads.collect())
            }
        }
    }

    fn value(&self, key: &Key, budget: &mut Budget) -> Result<Reply, Refused> {
        let entry = self.keys.get(key);
        entry.map_or(Ok(Reply::Nil), |entry| budget.charge(&entry.value))
    }

    fn scan(
        &self,
        cursor: u64,
        count: u64,
        pattern: &Bytes,
        budget: &mut Budget,
    ) -> Result<Reply, Refused> {
        let steps = if budget.is_limited() {
            10 * STEPS_PER_SLICE
        } else {
            u64::MAX
        };
        let limits = (count.min(MAX_SCANNED_KEYS), steps);
        let mut found = Vec::new();
        let next = self
            .keys
            .search(cursor, limits, pattern, &mut found, budget)?;
        Ok(Reply::Array(vec![
            Reply::text(&next.to_string()),
            Reply::Array(found),
        ]))
    }
}

impl Keys {
    /// Adds matching keys to `found`, until it has visited `count` keys or used `steps` steps.
    /// Returns the next cursor.
    pub(crate) fn search(
        &self,
        cursor: u64,
        (count, steps): (u64, u64),
        pattern: &[u8],
        found: &mut Vec<Reply>,
        budget: &mut Budget,
    ) -> Result<u64, Refused> {
        let mut seen = 0;
        let begin = budget.steps;
        self.scan_until(cursor, |_, name, entry| {
            seen += 1;
            budget.work(VISIT_STEPS)?;
            if self.is_live(entry) && matches(pattern, name, budget)? {
                found.push(budget.charge(name)?);
            }
            Ok(seen >= count || budget.steps - begin >= steps)
        })
    }

    /// When a key expires, in Unix milliseconds, by its remaining lifetime. The stored date comes
    /// from the clock of the host that has set the key, which may have been wrong. It counts only
    /// if it agrees, so that a restore and another backup do not shift it.
    fn date(&self, key: &Key, entry: &Entry, (cluster, unix): (Duration, Duration)) -> i64 {
        let remaining = Duration::from_micros(entry.due).saturating_sub(cluster);
        let date = (unix + remaining).as_millis() as u64;
        match self.unix_expiry(key, entry) {
            stored if stored.abs_diff(date) <= DATE_TOLERANCE_MILLIS => stored as i64,
            _ => date as i64,
        }
    }

    /// Returns the next cursor, and the next keys that start with `prefix`, each followed by its
    /// value and its [date](Self::date). `times` are the cluster time and the Unix time of one
    /// moment.
    pub(crate) fn part(
        &self,
        cursor: u64,
        prefix: &[u8],
        times: (Duration, Duration),
    ) -> (u64, Vec<Reply>) {
        let mut seen = 0;
        let mut size = 0;
        let mut chosen = Vec::new();
        let Ok(next) = self.scan_until::<Infallible>(cursor, |hash, name, entry| {
            seen += 1;
            if self.is_live(entry) && name.starts_with(prefix) {
                size += 2 * Reply::OK.size() + name.len() + entry.value.len();
                chosen.push((hash, name, entry));
            }
            Ok(seen >= MAX_SCANNED_KEYS || size >= SCAN_PART_BYTES)
        });
        // Touch all values in a tight loop, so that the CPU loads them in parallel. Each clone
        // would otherwise wait for a cache miss.
        black_box(
            chosen
                .iter()
                .fold(0, |sum, (.., entry)| sum ^ entry.value.touch()),
        );
        let mut found = Vec::with_capacity(3 * chosen.len());
        for (hash, name, entry) in chosen {
            let expiry = match entry.due {
                NEVER => -1,
                _ => self.date(&Key::stored(hash, name.clone()), entry, times),
            };
            let name = name.clone();
            let value = entry.value.clone();
            found.extend([
                Reply::Bytes(name),
                Reply::Bytes(value),
                Reply::Integer(expiry),
            ]);
        }
        (next, found)
    }

    /// Passes the hash, the name and the entry of each key to `take` until it returns true. Returns
    /// the next cursor, or 0 at the end.
    fn scan_until<'a, E>(
        &'a self,
        cursor: u64,
        mut take: impl FnMut(u64, &'a Bytes, &'a Entry) -> Result<bool, E>,
    ) -> Result<u64, E> {
        let mut has_enough = false;
        let mut last = None;
        for (hash, name, entry) in self.entries.from(&Key::first(cursor)) {
            // A cursor is a hash, so a scan can only stop between keys with different hashes.
            if has_enough && last != Some(hash) {
                return Ok(hash);
            }
            last = Some(hash);
            has_enough = take(hash, name, entry)?;
        }
        Ok(0)
    }
}

fn array(replies: Result<Vec<Reply>, Refused>) -> Reply {
    replies.map_or_else(|refused| refused, Reply::Array)
}
