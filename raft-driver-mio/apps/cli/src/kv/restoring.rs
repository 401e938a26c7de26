//! Writes the keys of a backup, and leaves existing keys with an expiry alone.
//!
//! Such a key may be a lock that a client holds. Overwriting it, or deleting it because the
//! backup's expiry has passed, would let a second client take the lock. A client may take it at any
//! moment, so the test for an expiry and the write must be one atomic step.
//!
//! A key that has expired in the backup is not written, because that would delete a permanent key
//! of the same name.

use raft_kv::backup::Entry;
use raft_kv::restore::MARK;

use super::client::Client;
use super::expiries::Expiries;
use super::fencing;
use super::stopping::{self, Mark};
use crate::ask::Failure;
use crate::hold::Hold;

/// The largest batch of several keys. Each costs a sync and two round trips, and blocks other
/// clients while it runs.
const MAX_BATCH_BYTES: usize = 1 << 20;
/// An upper bound for the memory that a member needs for the commands of one key, apart from its
/// name and value.
const ENTRY_OVERHEAD: usize = 512;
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
    max_batch_bytes: usize,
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
            max_batch_bytes: MAX_BATCH_BYTES.min(transaction_limit(client)?),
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
        let size = ENTRY_OVERHEAD + 2 * entry.key.as_ref().len() + entry.value.as_ref().len();
        if self.batch_bytes + size > self.max_batch_bytes {
            self.flush()?;
        }
        self.batch_bytes += size;
        self.batch.push(entry);
        Ok(())
    }

    /// Completes the restore, prints its warnings, and returns the number of keys that were written
    /// or had expired.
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

    /// Writes the batch as one transaction, which depends on the mark. A restore that was suspended
    /// could otherwise write beside the program.
    fn flush(&mut self) -> Result<(), Failure> {
        let batch = std::mem::take(&mut self.batch).into_iter();
        self.batch_bytes = 0;
        if let Some(mark) = &self.mark {
            mark.watch(self.client)?;
        }
        let has_expired =
            |entry: &Entry| entry.expires.is_some_and(|at| self.expiries.has_passed(at));
        let (expired, live): (Vec<_>, _) = batch.partition(has_expired);
        // SET has no condition on the expiry, but PEXPIRE has, and a lifetime of 0 deletes the key.
        // Only then does SET NX succeed. Unlike WATCH, this needs no retries for a key that clients
        // keep changing.
        let (deleted, condition) = match self.expiring {
            Expiring::Keep => (&live, b"NX"),
            Expiring::Overwrite => (&expired, b"XX"),
        };
        self.client.send(&["MULTI"]);
        for entry in deleted {
            self.client
                .send(&[b"PEXPIRE", entry.key.as_ref(), b"0", condition]);
        }
        live.iter().for_each(|entry| self.set(entry));
        self.client.send(&["EXEC"]);
        (0..=deleted.len() + live.len()).try_for_each(|_| self.client.response().map(drop))?;
        let successes = self.client.successes()?;
        if successes.len() != live.len() {
            return Err(stopping::displaced());
        }
        for (entry, is_set) in live.iter().zip(successes) {
            if is_set {
                self.count(entry)
            } else {
                self.skip(entry)
            }
        }
        expired.iter().for_each(|entry| self.count(entry));
        Ok(())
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
            .for_each(|time| self.expiries.count(time));
    }

    fn skip(&mut self, entry: &Entry) {
        self.skipped += 1;
        if self.named.len() < MAX_NAMED {
            self.named
                .push(format!("\"{}\"", entry.key.as_ref().escape_ascii()));
        }
    }

    fn warning(&self) -> Option<String> {
        let skipped = self.skipped;
        let names = self.named.join(", ");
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

fn transaction_limit(client: &mut Client) -> Result<usize, Failure> {
    Ok(fencing::field(client, "raft_max_request:")?.map_or(usize::MAX, |bytes| bytes as usize))
}
