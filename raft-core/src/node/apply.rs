//! Hands committed entries to the driver, except those that its state already includes.
//!
//! A state on disk may be ahead of the snapshot and even of the log. Its index only suppresses
//! outputs. It never raises the commit index, because it has no term: this node's entry at that
//! index may be one that a later leader has replaced.

use super::identity::Identity;
use super::log::{RUN_OVERHEAD, Run, distance};
use super::{Failure, Next, Node, NodeReport, Time};
use crate::membership::{Change, Membership};
use crate::types::LogIndex;

impl<T, I: Time> Node<T, I> {
    /// Says that the state already includes the entries up to this one, so that the node returns no
    /// [`Apply`](Next::Apply) and no [`Load`](Next::Load) for them. Zero suppresses nothing.
    ///
    /// This is for a database that stores its applied index together with its data. Call it after
    /// [`restore`](Node::restore), and after a `Load` that has imported a later state than its
    /// snapshot's. **Make the database durable before each [`Rewrite`](Next::Rewrite) is**, with at
    /// least the index of the latest [`SnapshotPoint`](super::SnapshotPoint), because that record
    /// discards the entries.
    pub fn already_applied(&mut self, index: LogIndex) {
        self.in_state = index;
        // While a `Load` waits, the applied entry is the last one of its snapshot.
        if self.is_in_state(self.applied.index) {
            self.out.retain(|next| !matches!(next, Next::Load(_)));
        }
    }

    pub(super) fn is_in_state(&self, index: LogIndex) -> bool {
        index <= self.in_state && self.in_state > LogIndex(0)
    }

    /// The last entry that the node has applied, loaded or skipped. It also counts the entries that
    /// hold no command.
    pub fn applied(&self) -> LogIndex {
        self.applied.index
    }

    /// The members as of the [applied](Node::applied) entry. There are none until the node has
    /// joined its cluster. Those of [`state`](Node::state) are newer, but may not be committed.
    pub fn members(&self) -> &Membership {
        &self.members
    }

    /// Applies the next committed entry.
    #[inline]
    pub(super) fn apply(&mut self) -> Option<Next<T>> {
        if self.applying.count == 0 {
            let Some(Run { append, mut batch }) = self.log.after(self.applied.index).next() else {
                debug_assert!(false, "the engine commits only entries that it has written");
                self.commit = self.applied.index;
                return None;
            };
            self.applied.term = append.entries.term;
            if self.applied.index == LogIndex(0) && self.identity != Identity::Absent {
                self.applied.index = LogIndex(1);
                self.commit_identity();
                return None;
            }
            batch.truncate(distance(self.applied.index, self.commit), usize::MAX);
            let memory = batch.bytes.len() + RUN_OVERHEAD;
            self.snapshots.grown = self.snapshots.grown.saturating_add(memory);
            if append.change.is_some() || batch.new_address().is_some() {
                self.apply_change(append.change);
                return None;
            }
            self.applying = batch;
        }
        let index = self.applied.index.next();
        self.applied.index = index;
        let ticket = self.requests.settle(self.applied, &mut self.out);
        match self.applying.pop() {
            Some(command) if index > self.in_state => Some(Next::Apply {
                index,
                command,
                ticket,
            }),
            // The command has come with an import, so its result is not known.
            Some(_) | None => ticket.map(|ticket| Next::Failed(ticket, Failure::Unknown)),
        }
    }

    /// Applies an entry that changes the members, or else an address.
    #[cold]
    fn apply_change(&mut self, change: Option<Change>) {
        let index = self.applied.index.next();
        self.applied.index = index;
        if let Some(change) = change {
            self.members.apply(change, self.applied);
        }
        self.out
            .push_back(Next::Report(NodeReport::Membership { index }));
        let ticket = self.requests.settle(self.applied, &mut self.out);
        self.out.extend(ticket.map(Next::Ready));
    }
}
