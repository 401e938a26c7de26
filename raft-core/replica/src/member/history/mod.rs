//! Rebuilds the state before any entry from a data directory, without a cluster, so that a user can
//! examine a command that stops every member.
//!
//! The invariant is that, up to any committed entry, a [`Replay`] has the state that the members
//! had there, including the sessions, the time and the version. So it begins only from a state that
//! the log continues, and skips no entry. It never writes to the directory.
//!
//! A replay may pass the commit index in the file `log-end`, which is recorded about a second late.
//! Stopping there would lose the commands that were acknowledged just before an abort.

pub(super) mod error;
mod reader;
pub(super) mod replay;
pub(super) mod warnings;

use std::sync::Arc;
use std::time::Duration;
use std::{fmt, iter};

use bytes::Bytes;
use raft_core::{LogIndex, LogPosition, NodeId, Term};

use super::jobs::read_log::ReadLog;
use crate::files::segments::SegmentFiles;
use crate::files::snapshots::Snapshots;
use crate::files::{Dir, StateFile, StoreError, log_end};
use crate::log::Outline;
use crate::replica::read_entry;
use crate::{ApplyError, StateMachine};
use error::ReplayError;
use reader::Reader;

/// The log and the snapshots of a stopped member. Not a stable interface.
#[derive(Clone)]
pub struct History {
    dir: Arc<dyn Dir>,
    id: NodeId,
    log: Arc<Log>,
    /// The last entry that the directory shows as committed.
    commit: LogIndex,
}

enum Log {
    Intact(Box<ReadLog>, Outline<Bytes>),
    /// The damaged part may have replaced any earlier entry, so only the newest snapshot can be
    /// trusted.
    Damaged {
        cause: String,
        snapshot: LogPosition,
    },
}

/// An entry of the log that has commands.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct HistoryEntry<C> {
    /// Its index.
    pub index: LogIndex,
    /// The term in which it was proposed.
    pub term: Term,
    /// The [cluster's time](crate::At::time) at which it was proposed.
    pub time: Duration,
    /// Its commands. One that was retried is in several entries, but runs only in the first.
    pub commands: Vec<C>,
    /// Whether the directory shows that the entry is committed. A member records that about a
    /// second late.
    pub is_confirmed: bool,
}

impl History {
    /// Reads and checks the log.
    pub fn open(dir: Arc<dyn Dir>) -> Result<History, ReplayError> {
        let (cluster, id) = StateFile::owner(&*dir)?;
        let files = SegmentFiles::new(Arc::clone(&dir), 0);
        let log = match ReadLog::read(&dir, files, &cluster, id) {
            Ok((log, outline)) => Log::Intact(log, outline),
            Err(error @ StoreError::LogDamaged(..)) => {
                let cause = error.cause();
                let newest = Snapshots(Arc::clone(&dir)).newest_if_whole();
                let (snapshot, _) = newest.ok_or(error)?;
                Log::Damaged { cause, snapshot }
            }
            Err(error) => return Err(error.into()),
        };
        let recorded = log_end::read(&*dir)?.map(|(_, commit)| commit);
        let mut history = History {
            dir,
            id,
            log: Arc::new(log),
            commit: LogIndex(0),
        };
        let known = history.snapshots()?.into_iter().chain(recorded);
        let known = known.filter(|position| history.contains(*position));
        history.commit = known
            .map(|position| position.index)
            .max()
            .unwrap_or_default();
        Ok(history)
    }

    /// The last entry of the log.
    pub fn last(&self) -> LogPosition {
        match &*self.log {
            Log::Intact(_, outline) => outline.last(),
            Log::Damaged { snapshot, .. } => *snapshot,
        }
    }

    /// The entry after which the log begins.
    fn base(&self) -> LogIndex {
        match &*self.log {
            Log::Intact(_, outline) => outline.base().index,
            Log::Damaged { snapshot, .. } => snapshot.index,
        }
    }

    /// Whether the log continues a state that ends with this entry.
    fn contains(&self, position: LogPosition) -> bool {
        match &*self.log {
            Log::Intact(_, outline) => {
                !outline.is_joining() && outline.position(position.index) == Some(position)
            }
            Log::Damaged { snapshot, .. } => *snapshot == position,
        }
    }

    /// The newest comes first.
    fn snapshots(&self) -> Result<Vec<LogPosition>, StoreError> {
        Snapshots(Arc::clone(&self.dir)).reaching(LogPosition::default())
    }

    /// The entries with commands. The list continues after one that cannot be decoded, and ends
    /// with any other error.
    pub fn entries<S: StateMachine>(
        &self,
    ) -> impl Iterator<Item = Result<HistoryEntry<S::Command>, ReplayError>> + use<S> {
        let mut reader = Some(Reader::after(self, self.base()));
        let commit = self.commit;
        let all = iter::from_fn(move || {
            let next = reader.as_mut()?.next().transpose()?;
            Some(next.inspect_err(|_| reader = None))
        });
        let decode = move |LogPosition { term, index }, request: Bytes| {
            let (stamp, request) = read_entry::<S>(index, &request, u32::MAX)?;
            Ok::<_, ApplyError>(HistoryEntry {
                index,
                term,
                time: stamp.time,
                commands: request
                    .commands
                    .into_iter()
                    .map(|numbered| numbered.1)
                    .collect(),
                is_confirmed: index <= commit,
            })
        };
        all.filter_map(move |next| match next {
            Ok((position, request)) => Some(decode(position, request?).map_err(ReplayError::Apply)),
            Err(error) => Some(Err(error)),
        })
        .filter(|entry| !entry.as_ref().is_ok_and(|entry| entry.commands.is_empty()))
    }
}

impl fmt::Debug for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("History")
            .field("dir", &self.dir)
            .field("last", &self.last())
            .finish_non_exhaustive()
    }
}

fn following(index: LogIndex) -> LogIndex {
    LogIndex(index.0.saturating_add(1))
}
