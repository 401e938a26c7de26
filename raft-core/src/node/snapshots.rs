//! Takes snapshots, compacts the log, and continues from a stored or received snapshot.

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::data::Data;
use super::log::{Header, Log, Snapshot};
use super::record::{Checkpoint, Content};
use super::{Next, Node, NodeReport, Time};
use crate::event::Event;
use crate::types::LogIndex;

/// The place of a snapshot in the log. Pass it to [`Node::snapshot`]: the node asks for no further snapshot until then.
#[derive(Debug)]
#[must_use = "pass it to `Node::snapshot`"]
pub struct SnapshotPoint {
    /// Identifies the start of the node that asked.
    start: u64,
    header: Box<Header>,
    /// How many bytes of entries the snapshot replaces, if it is taken to compact the log.
    compacts: Option<usize>,
}

impl SnapshotPoint {
    /// The last entry that the state includes. If a state only names a file, put this index into the name. Once a record with a
    /// [state](crate::Record::state) is durable, the node needs no file with a lower index.
    pub fn index(&self) -> LogIndex {
        self.header.position.index
    }
}

#[derive(Debug, Default)]
pub(super) struct Snapshots {
    /// The stored snapshot. `None` until the node has joined its cluster.
    stored: Option<Header>,
    /// The memory of the entries that were applied since that snapshot, and the amount at which another one is due.
    pub(super) grown: usize,
    threshold: usize,
    /// Whether the driver has called `compact` since the last capture.
    is_requested: bool,
    /// Whether the driver has a `SnapshotPoint`.
    is_capturing: bool,
}

impl<T, I: Time> Node<T, I> {
    /// Takes the state that was captured at a [`Next::Snapshot`]. Any bytes will do that [`Next::Load`] can turn back into the state.
    pub fn snapshot(&mut self, point: SnapshotPoint, state: Vec<u8>) {
        let is_own = point.start == self.syncs.start;
        self.snapshots.is_capturing &= !is_own;
        // A received snapshot may have overtaken this one.
        let stored = self
            .snapshots
            .stored
            .as_ref()
            .filter(|it| is_own && it.position.index <= point.header.position.index);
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
        // A snapshot for a follower must not compact the log. Otherwise that follower's own requests could keep it behind.
        if let Some(replaced) = point.compacts {
            self.snapshots.grown = self.snapshots.grown.saturating_sub(replaced);
            // The entries since the previous snapshot stay in memory, for followers that lag.
            if !self.transfers.postpones_compaction(previous.position.index) {
                self.engine.step(Event::Compacted {
                    through: previous.position.index,
                });
                self.log.compact(&previous);
            }
            self.rewrite(Some(snapshot));
            self.syncs.request();
        }
    }

    /// Takes a snapshot and shortens the stored log now, without waiting for [`Limits::snapshot_bytes`](crate::Limits::snapshot_bytes).
    pub fn compact(&mut self) {
        self.snapshots.is_requested = true;
    }

    /// Asks the driver for its state, if the log has grown too long or a follower needs a snapshot.
    #[inline]
    pub(super) fn capture_if_due(&mut self) {
        let compacts =
            self.snapshots.grown >= self.snapshots.threshold || self.snapshots.is_requested;
        if (compacts || self.transfers.is_wanted()) && !self.snapshots.is_capturing {
            self.capture(compacts);
        }
    }

    #[cold]
    fn capture(&mut self, compacts: bool) {
        let position = self.applied;
        // There are no members while the node has not joined, or while a received snapshot waits to be installed.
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
        (self.snapshots.is_capturing, self.snapshots.is_requested) = (true, false);
        self.out.push_back(Next::Snapshot(SnapshotPoint {
            start: self.syncs.start,
            header: Box::new(Header {
                cluster,
                position,
                members,
                addresses,
            }),
            compacts: compacts.then_some(self.snapshots.grown),
        }));
    }

    /// Replaces the state, the log and the records. The state comes first, so that a driver that cannot load it keeps its records.
    #[cold]
    pub(super) fn load(&mut self, snapshot: Option<Snapshot>, log: Log) {
        self.log = log;
        if let Some(Snapshot { header, state }) = &snapshot {
            (self.applied, self.commit) = (header.position, header.position.index);
            self.cluster = Some(header.cluster);
            self.snapshots.grown = 0;
            self.out.push_back(Next::Load(state.clone()));
            self.requests.skip(header.position.index, &mut self.out);
        }
        self.rewrite(snapshot);
        self.syncs.request_barrier();
    }

    fn rewrite(&mut self, snapshot: Option<Snapshot>) {
        let (header, length) = snapshot
            .as_ref()
            .map(|it| (it.header.clone(), it.state.len()))
            .unzip();
        let tail = header
            .iter()
            .flat_map(|it| self.log.after(it.position.index))
            .collect();
        if let Some(header) = &header {
            self.withdraw_older_offer(header.position.index);
        }
        self.snapshots.stored = header;
        // A large state is written less often, so that snapshots at most double the writes to the disk.
        self.snapshots.threshold = self.limits.snapshot_bytes.max(length.unwrap_or(0));
        let record = self.syncs.record(Content::Checkpoint(Box::new(Checkpoint {
            hard: self.hard,
            snapshot,
            tail,
        })));
        self.out.push_back(Next::Rewrite(record));
    }
}
