//! `RAFT SCAN` and `KEYS`. Both read the keys in parts, from a copy-on-write view of the state at a single log entry.

use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use crate::budget::{Budget, MAX_STEPS, STEPS_PER_SLICE};
use crate::bytes::Bytes;
use crate::call::{Call, Parsed};
use crate::limits::MAX_REPLY_BYTES;
use crate::now::Now;
use crate::parse::cursor;
use crate::reply::Reply;
use crate::shared::Shared;
use crate::store::{Keys, Store};
use crate::table::Spec;

/// A view that is unused for this long is dropped, because it keeps old values in memory.
const SCAN_IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// The point-in-time view of the keys that a scan iterates over.
#[derive(Debug)]
pub(super) struct KeysView {
    keys: Keys,
    shared: Arc<Shared>,
    /// When the last part was read.
    used: Duration,
}

impl KeysView {
    fn new(store: &Store, shared: &Arc<Shared>) -> Self {
        KeysView {
            keys: store.keys().clone(),
            shared: Arc::clone(shared),
            used: Duration::ZERO,
        }
    }

    pub(super) fn is_needed(&self, now: Duration) -> bool {
        now < self.used + SCAN_IDLE_TIMEOUT
    }
}

impl Drop for KeysView {
    fn drop(&mut self) {
        self.shared.discard(self.keys.clear());
    }
}

/// A `KEYS` command in progress.
#[derive(Debug)]
pub(super) struct Search {
    copy: KeysView,
    pattern: Bytes,
    cursor: u64,
    found: Vec<Reply>,
    budget: Budget,
}

impl Search {
    pub(super) fn new(pattern: Bytes, store: &Store, shared: &Arc<Shared>) -> Self {
        Search {
            copy: KeysView::new(store, shared),
            pattern,
            cursor: 0,
            found: Vec::new(),
            // The search pauses and so delays no other client. The limit only keeps it from holding its view for hours.
            budget: Budget::new(Some(100 * MAX_STEPS)),
        }
    }

    pub(super) fn memory(&self) -> usize {
        MAX_REPLY_BYTES - self.budget.reply_space + self.found.len() * size_of::<Reply>()
    }

    pub(super) fn resume(&mut self) -> Poll<Reply> {
        let Search {
            copy,
            pattern,
            cursor,
            found,
            budget,
        } = self;
        match copy
            .keys
            .search(*cursor, (u64::MAX, STEPS_PER_SLICE), pattern, found, budget)
        {
            Err(error) => Poll::Ready(error),
            Ok(0) => Poll::Ready(Reply::Array(std::mem::take(found))),
            Ok(next) => {
                *cursor = next;
                Poll::Pending
            }
        }
    }
}

/// `RAFT SCAN cursor [prefix [FORCE]]`
#[derive(Debug)]
pub(super) struct Scan {
    cursor: u64,
    prefix: Bytes,
    /// Whether it also reads a state that is known to be wrong.
    pub(super) is_forced: bool,
}

impl Scan {
    pub(super) fn is(spec: &Spec, call: &Call) -> bool {
        spec.name == "raft" && call.word(1) == "SCAN"
    }

    pub(super) fn parse(call: &Call) -> Parsed<Scan> {
        let is_forced = call.arguments.len() == 5 && call.word(4) == "FORCE";
        if !is_forced && !(3..=4).contains(&call.arguments.len()) {
            return Err(Reply::error("ERR use RAFT SCAN cursor [prefix [FORCE]]"));
        }
        Ok(Scan {
            cursor: cursor(call.arguments.at(2))?,
            prefix: call.bytes(3),
            is_forced,
        })
    }

    /// Reads one part. The first part creates `copy`, and the last part drops it.
    pub(super) fn read(
        &self,
        copy: &mut Option<KeysView>,
        store: &Store,
        shared: &Arc<Shared>,
        now: &Now,
    ) -> Reply {
        if self.cursor == 0 {
            *copy = Some(KeysView::new(store, shared));
        }
        let Some(KeysView { keys, used, .. }) = copy else {
            return Reply::error(
                "ERR this connection has no scan in progress, or it was idle for a minute: begin with cursor 0",
            );
        };
        *used = shared.time(now);
        let (next, entries) = keys.part(self.cursor, &self.prefix, (now.cluster, now.unix));
        if next == 0 {
            *copy = None;
        }
        Reply::Array(vec![Reply::text(&next.to_string()), Reply::Array(entries)])
    }
}
