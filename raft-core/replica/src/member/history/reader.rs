//! Reads the entries of a history in order, and holds only a few of them in memory.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use raft_core::engine::Entry;
use raft_core::{LogIndex, LogPosition};

use super::error::ReplayError;
use super::{History, Log, following};
use crate::files::Dir;
use crate::files::segments::{SegmentFiles, explain};
use crate::log::DiskLog;
use crate::member::wire::record::is_addresses;

/// About this much of the log is read at once.
const CHUNK_BYTES: u64 = 512 << 10;

pub(super) struct Reader {
    dir: Arc<dyn Dir>,
    /// The error describes the damage.
    log: Result<DiskLog<SegmentFiles>, String>,
    chunk: VecDeque<Entry<Bytes>>,
    next: LogIndex,
    last: LogIndex,
}

impl Reader {
    pub(super) fn after(history: &History, index: LogIndex) -> Reader {
        let dir = Arc::clone(&history.dir);
        Reader {
            log: match &*history.log {
                Log::Intact(log, _) => Ok(log.reader(SegmentFiles::new(Arc::clone(&dir), 0))),
                Log::Damaged { cause, .. } => Err(cause.clone()),
            },
            dir,
            chunk: VecDeque::new(),
            next: following(index),
            last: history.last().index,
        }
    }

    /// A damaged log has no end, so that its reader meets the error.
    pub(super) fn is_at_end(&self) -> bool {
        self.next > self.last && self.log.is_ok()
    }

    pub(super) fn is_between_chunks(&self) -> bool {
        self.chunk.is_empty()
    }

    /// The next entry, with its content if that is meant for the state machine. After an error, the
    /// same entry is next.
    pub(super) fn next(&mut self) -> Result<Option<(LogPosition, Option<Bytes>)>, ReplayError> {
        let index = self.next;
        if self.chunk.is_empty() && !self.is_at_end() {
            let log = self.log.as_mut().map_err(|cause| cause.clone());
            let read = log.and_then(|log| {
                let read = log.read(index, self.last, CHUNK_BYTES);
                read.map_err(|error| explain(&*self.dir, error).cause())
            });
            let damaged = |cause| ReplayError::Damaged { index, cause };
            self.chunk = read.map_err(damaged)?.into();
        }
        Ok(self.chunk.pop_front().map(|Entry { term, command, .. }| {
            self.next = following(index);
            (
                LogPosition { term, index },
                command.filter(|command| !is_addresses(command)),
            )
        }))
    }
}
