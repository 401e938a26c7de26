//! Takes snapshots, compacts the log, and continues from a stored or received snapshot.

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::data::Data;
use super::log::{Header, Log, Snapshot};
use super::record::{Checkpoint, Content, Numbered};
use super::{Next, Node, NodeReport, Record, Time};
use crate::types::LogIndex;

/// The place of a snapshot in the log. Pass it to [`Node::snapshot`]: the node asks for no further
/// snapshot until then.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[must_use = "pass it to `Node::snapshot`"]
pub struct SnapshotPoint {
    /// Identifies the start of the node that asked.
    start: u64,
    header: Box<Header>,
    /// How many bytes of entries the snapshot replaces, if it is taken to compact the log.
    compacts: Option<usize>,
    file_bytes: usize,
}

impl SnapshotPoint {
    /// The last entry that the state includes. If a state only names a file, put this index into
    /// the name. Once a record with a [state](crate::Record::state) is durable, the node needs no
    /// file with a lower index.
    pub fn index(&self) -> LogIndex {
        self.header.position.index
    }

    /// States the size of the file, if the state only names one that you write for each snapshot.
    /// The node then takes snapshots as rarely, and keeps as many entries during a transfer, as for
    /// a state of that size.
    pub fn with_file_bytes(self, bytes: u64) -> Self {
        SnapshotPoint {
            file_bytes: usize::try_from(bytes).unwrap_or(usize::MAX),
            ..self
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Snapshots {
    /// The stored snapshot. `None` until the node has joined its cluster.
    stored: Option<Header>,
    /// The memory of the entries that were applied since that snapshot, and the amount at which
    /// another one is due.
    pub(super) grown: usize,
    pub(super) threshold: usize,
    /// Whether the driver has called `compact` since the last capture.
    is_requested: bool,
    /// The index of the `SnapshotPoint` that the driver has.
    pub(super) capturing: Option<LogIndex>,
}

impl<T, I: Time> Node<T, I> {
    /// Takes the state that was captured at a [`Next::Snapshot`]. Any bytes will do that
    /// [`Next::Load`] can turn back into the state.
    pub fn snapshot(&mut self, point: SnapshotPoint, state: Vec<u8>) {
        // A point can be cloned, and the entries after it are kept only until its first use.
        let is_own =
            point.start == self.syncs.start && self.snapshots.capturing == Some(point.index());
        self.snapshots.capturing.take_if(|_| is_own);
        // A received snapshot may have overtaken this one.
        let stored = self
            .snapshots
            .stored
            .as_ref()
            .filter(|header| is_own && header.position.index <= point.header.position.index);
        let Some(previous) = stored.cloned() else {
            return self
                .out
                .push_back(Next::Report(NodeReport::SnapshotDiscarded));
        };
        let snapshot = Snapshot {
            header: *point.header,
            state: Data::new(state),
        };
        self.offer(&snapshot);
        // A snapshot for a follower must not compact the log. Otherwise that follower's own
        // requests could keep it behind.
        if let Some(replaced) = point.compacts {
            self.snapshots.grown = self.snapshots.grown.saturating_sub(replaced);
            self.rewrite(Some(snapshot), point.file_bytes);
            self.log.take_addresses(&previous);
            self.free_log_after_snapshot(previous.position.index);
            self.syncs.request();
        }
    }

    /// Takes a snapshot and shortens the stored log now, without waiting for
    /// [`Limits::snapshot_bytes`](crate::Limits::snapshot_bytes).
    pub fn compact(&mut self) {
        self.snapshots.is_requested = true;
    }

    /// Asks the driver for its state, if the log has grown too long or a follower needs a snapshot.
    #[inline]
    pub(super) fn capture_if_due(&mut self) {
        let compacts =
            self.snapshots.grown >= self.snapshots.threshold || self.snapshots.is_requested;
        if (compacts || self.offers.is_wanted()) && self.snapshots.capturing.is_none() {
            self.capture(compacts);
        }
    }

    #[cold]
    fn capture(&mut self, compacts: bool) {
        let position = self.applied;
        // There are no members while the node has not joined, or while a received snapshot waits to
        // be installed.
        let Some((cluster, members)) = self
            .cluster
            .zip(self.state().members_at(position.index).cloned())
        else {
            return;
        };
        let addresses = members
            .iter()
            .filter_map(|id| Some((id, self.log.address(id, position.index)?.clone())))
            .collect();
        self.snapshots.capturing = Some(position.index);
        self.snapshots.is_requested = false;
        self.out.push_back(Next::Snapshot(SnapshotPoint {
            start: self.syncs.start,
            header: Box::new(Header {
                cluster,
                position,
                members,
                addresses,
            }),
            compacts: compacts.then_some(self.snapshots.grown),
            file_bytes: 0,
        }));
    }

    /// Replaces the state, the log and the records. The state comes first, so that a driver that
    /// cannot load it keeps its records.
    #[cold]
    pub(super) fn load(&mut self, snapshot: Option<Snapshot>, log: Log) {
        let replaced = core::mem::replace(&mut self.log, log);
        let keeps_address =
            |id| replaced.address(id, replaced.last()) == self.log.address(id, self.log.last());
        self.heard.retain(|id, _| keeps_address(*id));
        let mut report = None;
        if let Some(Snapshot { header, state }) = &snapshot {
            let index = header.position.index;
            self.applied = header.position;
            self.commit = index;
            self.cluster = Some(header.cluster);
            self.members = header.members.clone();
            self.snapshots.grown = 0;
            if !self.is_in_state(index) {
                self.out.push_back(Next::Load(state.clone()));
            }
            self.requests.skip(index, &mut self.out);
            report = Some(Next::Report(NodeReport::Membership { index }));
        }
        self.rewrite(snapshot, 0);
        self.syncs.request_barrier();
        self.out.extend(report);
    }

    /// Says that the storage cannot tear a record, as a transactional database cannot. The node
    /// then begins with a small [`Write`](Next::Write) instead of a [`Rewrite`](Next::Rewrite),
    /// unless this is its first start. Call it right after [`restore`](Node::restore).
    ///
    /// The [`Sync`](Next::Sync) that follows must also cover the records from before the restart.
    /// On Linux, drop their page cache before you read them, because it can hold bytes that a
    /// failed sync has not written.
    pub fn keep_records(&mut self) {
        // The number of the new record identifies this start in the nonces of reads, so it must
        // still be stored.
        for next in &mut self.out {
            if let Next::Rewrite(Record(numbered, identity)) = next
                && numbered.number == self.syncs.start
                && !self.syncs.is_first_start()
            {
                let content = Content::HardState(self.hard);
                *next = Next::Write(Record(
                    Numbered {
                        content,
                        ..*numbered
                    },
                    *identity,
                ));
            }
        }
    }

    fn rewrite(&mut self, snapshot: Option<Snapshot>, file_bytes: usize) {
        let (header, length) = snapshot
            .as_ref()
            .map(|snapshot| (snapshot.header.clone(), snapshot.state.len()))
            .unzip();
        let tail = header
            .iter()
            .flat_map(|header| self.log.after(header.position.index))
            .collect();
        if let Some(header) = &header {
            self.withdraw_older_offer(header.position.index);
        }
        self.snapshots.stored = header;
        // A large state is written less often, so that snapshots at most double the writes to the
        // disk.
        self.snapshots.threshold = self
            .limits
            .snapshot_bytes
            .max(length.unwrap_or(0))
            .max(file_bytes);
        let record = self.record(Content::Checkpoint(Box::new(Checkpoint {
            hard: self.hard,
            snapshot,
            tail,
        })));
        self.out.push_back(Next::Rewrite(record));
    }
}
