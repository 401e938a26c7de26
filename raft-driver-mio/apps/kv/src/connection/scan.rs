//! `RAFT SCAN` and `KEYS`. Both read the keys in parts, from a copy-on-write view of the state at a
//! single log entry.

use std::sync::{Arc, Weak};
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

const OUT_OF_MEMORY: Reply = Reply::error(
    "OOM this node has too little memory left for a backup or a scan: use another node, restart \
     this one to compact its memory, or give it more",
);

/// The point-in-time view of the keys that a scan iterates over. Only a scan that needs more than
/// one part has one.
#[derive(Debug)]
pub(super) struct KeysView {
    /// `shared` owns the keys, so that it can [end](Shared::allow_scans) the scan at any time.
    keys: Weak<Keys>,
    shared: Arc<Shared>,
    /// When the last part was read.
    used: Duration,
}

impl KeysView {
    fn new(store: &Store, shared: &Arc<Shared>) -> Result<Self, Reply> {
        Ok(KeysView {
            keys: shared.open_view(store.keys()).ok_or(OUT_OF_MEMORY)?,
            shared: Arc::clone(shared),
            used: Duration::ZERO,
        })
    }

    fn keys(&self) -> Result<Arc<Keys>, Reply> {
        self.keys.upgrade().ok_or(OUT_OF_MEMORY)
    }

    pub(super) fn is_needed(&self, now: Duration) -> bool {
        now < self.used + SCAN_IDLE_TIMEOUT
    }
}

impl Drop for KeysView {
    fn drop(&mut self) {
        self.shared.close_view(&self.keys);
    }
}

/// A `KEYS` command in progress.
#[derive(Debug)]
pub(super) struct Search {
    view: Option<KeysView>,
    pattern: Bytes,
    cursor: u64,
    found: Vec<Reply>,
    budget: Budget,
}

impl Search {
    pub(super) fn new(pattern: Bytes) -> Self {
        Search {
            view: None,
            pattern,
            cursor: 0,
            found: Vec::new(),
            // The search pauses and so delays no other client. The limit only keeps it from holding
            // its view for hours.
            budget: Budget::new(Some(100 * MAX_STEPS)),
        }
    }

    pub(super) fn memory(&self) -> usize {
        MAX_REPLY_BYTES - self.budget.reply_space + self.found.len() * size_of::<Reply>()
    }

    pub(super) fn resume(&mut self, store: &Store, shared: &Arc<Shared>) -> Poll<Reply> {
        let found = self.search_part(store, shared);
        found.map(|found| found.map_or_else(|error| error, Reply::Array))
    }

    fn search_part(
        &mut self,
        store: &Store,
        shared: &Arc<Shared>,
    ) -> Poll<Result<Vec<Reply>, Reply>> {
        let retained = self.view.as_ref().map(KeysView::keys).transpose()?;
        self.cursor = retained.as_deref().unwrap_or(store.keys()).search(
            self.cursor,
            (u64::MAX, STEPS_PER_SLICE),
            &self.pattern,
            &mut self.found,
            &mut self.budget,
        )?;
        if self.cursor == 0 {
            return Poll::Ready(Ok(std::mem::take(&mut self.found)));
        }
        if self.view.is_none() {
            self.view = Some(KeysView::new(store, shared)?);
        }
        Poll::Pending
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
    ) -> Result<Reply, Reply> {
        let view = copy.take().filter(|_| self.cursor != 0);
        if view.is_none() && self.cursor != 0 {
            return Err(Reply::error(
                "ERR this connection has no scan in progress, or it was idle for a minute: begin with cursor 0",
            ));
        }
        let retained = view.as_ref().map(KeysView::keys).transpose()?;
        let keys = retained.as_deref().unwrap_or(store.keys());
        let (next, entries) = keys.part(self.cursor, &self.prefix, (now.cluster, now.unix));
        // Otherwise the view could not hand its keys over to be freed incrementally.
        drop(retained);
        if next != 0 {
            let mut view = view.map_or_else(|| KeysView::new(store, shared), Ok)?;
            view.used = shared.time(now);
            *copy = Some(view);
        }
        let cursor = Reply::text(&next.to_string());
        Ok(Reply::Array(vec![cursor, Reply::Array(entries)]))
    }
}
