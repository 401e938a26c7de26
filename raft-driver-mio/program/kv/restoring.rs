//! Writes the keys of a backup, and leaves existing keys with an expiry alone.
//!
//! Such a key may be a lock that a client holds. Overwriting it, or deleting it because the backup's expiry has passed, would let a second
//! client take the lock. A client may take it at any moment, so the test for an expiry and the write must be one atomic step.
//!
//! A key that has expired in the backup is not written, because that would delete a permanent key of the same name.

use raft_replica::kv::restore::MARK;

use super::client::Client;
use super::expiries::Expiries;
use super::format::Entry;
use super::stopping::Mark;
use crate::ask::Failure;
use crate::hold::Hold;

/// How many bytes are pipelined before the responses are read. A member packs about this much into one log entry.
pub(super) const BATCH_BYTES: usize = 64 << 10;
/// The approximate size of a `SET` without its key and value.
const SET_BYTES: usize = 32;
/// How many of the keys that were left alone the warning names.
const MAX_NAMED: usize = 20;

/// What to do with an existing key that has an expiry.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Expiring {
    Keep,
    Overwrite,
}

pub(super) struct Restoring<'a> {
    client: &'a mut Client,
    expiring: Expiring,
    /// `None` with `--same-cluster`.
    mark: Option<Mark>,
    expiries: Expiries,
    /// The entries that have not been sent, and their size.
    batch: Vec<Entry>,
    batch_bytes: usize,
    written: u64,
    skipped: u64,
    /// The first of the skipped keys.
    named: Vec<String>,
}

impl Restoring<'_> {
    pub(super) fn new(
        client: &mut Client,
        expiring: Expiring,
        mark: Option<Mark>,
    ) -> Result<Restoring<'_>, Failure> {
        Ok(Restoring {
            expiries: Expiries::ask(client)?,
            client,
            expiring,
            mark,
            batch: Vec::new(),
            batch_bytes: 0,
            written: 0,
            skipped: 0,
            named: Vec::new(),
        })
    }

    pub(super) fn add(&mut self, entry: Entry) -> Result<(), Failure> {
        // An earlier release includes it in a backup.
        if entry.key.as_ref() == MARK.as_bytes() {
            return Ok(());
        }
        self.batch_bytes += SET_BYTES + entry.key.as_ref().len() + entry.value.as_ref().len();
        self.batch.push(entry);
        match self.batch_bytes >= BATCH_BYTES {
            true => self.flush(),
            false => Ok(()),
        }
    }

    /// Completes the restore, prints its warnings, and returns the number of keys that were written or had expired.
    pub(super) fn finish(mut self) -> Result<u64, Failure> {
        self.flush()?;
        let is_held = match self.mark.take() {
            Some(mark) => mark.release(self.client).map(|()| false)?,
            None => !self.client.ask(&["GET", MARK])?.is_empty(),
        };
        let held = is_held.then(|| {
            format!(
                "warning: --same-cluster does not finish an earlier restore, and {}",
                Hold::Restore.explain()
            )
        });
        for warning in [self.expiries.warning(), self.warning(), held]
            .into_iter()
            .flatten()
        {
            crate::output::print_error("restore", warning);
        }
        Ok(self.written)
    }

    fn flush(&mut self) -> Result<(), Failure> {
        if let Some(mark) = &self.mark {
            mark.check(self.client)?;
        }
        let batch = std::mem::take(&mut self.batch);
        self.batch_bytes = 0;
        let batch = self.without_expired(batch)?;
        batch.iter().for_each(|entry| self.set(entry));
        let mut existing = Vec::new();
        for entry in batch {
            match self.client.succeeded()? {
                true => self.count(&entry),
                false => existing.push(entry),
            }
        }
        let existing = self.without_expired(existing)?;
        // SET has no condition on the expiry, but PEXPIRE has. A lifetime of 0 deletes the key, and only then does SET NX succeed.
        // Unlike WATCH, this needs no retries for a key that clients keep changing.
        for entry in &existing {
            self.client.send(&["MULTI"]);
            self.client
                .send(&[b"PEXPIRE", entry.key.as_ref(), b"0", b"NX"]);
            self.set(entry);
            self.client.send(&["EXEC"]);
        }
        for entry in &existing {
            (0..3).try_for_each(|_| self.client.response().map(drop))?;
            match self.client.succeeded()? {
                true => self.count(entry),
                false => self.skip(entry),
            }
        }
        Ok(())
    }

    /// Deals with the entries that have expired by now, and returns the others.
    fn without_expired(&mut self, entries: Vec<Entry>) -> Result<Vec<Entry>, Failure> {
        let has_expired = |it: &Entry| it.expires.is_some_and(|at| self.expiries.has_passed(at));
        let (expired, others): (Vec<_>, _) = entries.into_iter().partition(has_expired);
        if self.expiring == Expiring::Overwrite {
            // This deletes a key only if it has an expiry.
            for entry in &expired {
                self.client
                    .send(&[b"PEXPIRE", entry.key.as_ref(), b"0", b"XX"]);
            }
            expired
                .iter()
                .try_for_each(|_| self.client.response().map(drop))?;
        }
        expired.iter().for_each(|entry| self.count(entry));
        Ok(others)
    }

    fn set(&mut self, entry: &Entry) {
        let mut words = vec![b"SET", entry.key.as_ref(), entry.value.as_ref()];
        let time = entry.expires.map(|time| time.to_string());
        words.extend(time.iter().flat_map(|time| [b"PXAT", time.as_bytes()]));
        words.extend((self.expiring == Expiring::Keep).then_some(&b"NX"[..]));
        self.client.send(&words);
    }

    fn count(&mut self, entry: &Entry) {
        self.written += 1;
        entry
            .expires
            .into_iter()
            .for_each(|it| self.expiries.count(it));
    }

    fn skip(&mut self, entry: &Entry) {
        self.skipped += 1;
        if self.named.len() < MAX_NAMED {
            self.named
                .push(format!("\"{}\"", entry.key.as_ref().escape_ascii()));
        }
    }

    fn warning(&self) -> Option<String> {
        let (skipped, names) = (self.skipped, self.named.join(", "));
        let more = match skipped - self.named.len() as u64 {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        (skipped > 0).then(|| {
            format!(
                "warning: a key that exists with an expiry may be a lock that a client holds, so the restore has skipped {skipped}: \
                 {names}{more}: if no client relies on such keys, restore again with --overwrite-expiring"
            )
        })
    }
}
