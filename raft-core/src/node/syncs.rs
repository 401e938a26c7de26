//! Numbers the records, and tracks which of them are durable. At most one sync runs at a time, and
//! it covers the records that the driver had received when it began.

use super::packet::Nonce;
use super::record::{Content, Numbered};
use crate::types::NodeId;

/// All fields except `node` are record numbers.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Syncs {
    node: NodeId,
    /// The first record since the node started. Once it is durable, no other start can have the
    /// same number.
    pub(super) start: u64,
    written: u64,
    durable: u64,
    /// The last record that the running sync covers.
    running: Option<u64>,
    /// The last record that must become durable.
    wanted: u64,
    /// No action of the engine is executed until this record is durable.
    barrier: u64,
    /// The record whose sync the engine waits for.
    awaited: Option<u64>,
}

impl Syncs {
    /// The stored records count as not durable, because after a process crash they may exist only
    /// in the page cache.
    pub(super) fn new(node: NodeId, last_stored: u64) -> Self {
        Syncs {
            node,
            start: last_stored + 1,
            written: last_stored,
            durable: 0,
            running: None,
            wanted: 0,
            barrier: 0,
            awaited: None,
        }
    }

    #[inline]
    pub(super) fn number(&mut self, content: Content) -> Numbered {
        self.written += 1;
        Numbered {
            node: self.node,
            number: self.written,
            last_durable: self.durable,
            content,
        }
    }

    /// Requests a sync of all records so far.
    pub(super) fn request(&mut self) {
        self.wanted = self.written;
    }

    /// Requests a sync of all records so far, and holds back the engine's later actions until it
    /// has completed.
    pub(super) fn request_barrier(&mut self) {
        self.request();
        self.barrier = self.written;
    }

    /// Requests a sync for the engine. Returns whether all records are durable already.
    #[inline]
    pub(super) fn request_for_engine(&mut self) -> bool {
        self.request();
        self.awaited = (self.durable < self.written).then_some(self.written);
        self.awaited.is_none()
    }

    /// Begins a sync if one is wanted and none is running. Returns whether it did.
    #[inline]
    pub(super) fn begin(&mut self) -> bool {
        let begins = self.durable < self.wanted && self.running.is_none();
        if begins {
            self.running = Some(self.written);
        }
        begins
    }

    /// Ends the running sync. Returns whether the engine has been waiting for it.
    #[inline]
    pub(super) fn end(&mut self) -> bool {
        self.durable = self.running.take().unwrap_or(self.durable);
        self.awaited.take_if(|sync| *sync <= self.durable).is_some()
    }

    #[inline]
    pub(super) fn is_running(&self) -> bool {
        self.running.is_some()
    }

    #[inline]
    pub(super) fn is_at_barrier(&self) -> bool {
        self.durable < self.barrier
    }

    /// A value that no other node and no other start uses, once the start is durable.
    pub(super) fn nonce(&self, count: u64) -> Nonce {
        Nonce {
            node: self.node,
            start: self.start,
            count,
        }
    }

    /// Whether the node was restored from its first record alone, which the driver need not have
    /// stored.
    pub(super) fn is_first_start(&self) -> bool {
        self.start == 1
    }

    pub(super) fn is_start_durable(&self) -> bool {
        self.durable >= self.start
    }
}
