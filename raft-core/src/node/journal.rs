//! Describes a node's outputs in its [journal](crate::engine::journal).

use super::data::Batch;
use super::packet::{Body, Nonce};
use super::{Next, Node, Packet, Time};
use crate::action::{Action, LogAction};
use crate::engine;
use crate::engine::journal::{Entry, ReadStep, RequestId};
use crate::types::NodeId;

impl Nonce {
    pub(super) fn id(self) -> RequestId {
        (self.node, self.start, self.count)
    }
}

impl<T, I: Time> Node<T, I> {
    /// For `raft-driver-sim`: returns what the node has done since the last call. The first call
    /// begins the recording, and must precede the first call of [`next`](Node::next).
    #[cfg(feature = "conformance")]
    #[doc(hidden)]
    pub fn take_journal(&mut self) -> alloc::vec::Vec<Entry> {
        let taken = self.engine.journal.entries.replace(alloc::vec![]);
        taken.unwrap_or_else(|| {
            let first_step = Entry::stepped(None, self.engine.pending(), self.state());
            alloc::vec![Entry::Restored(self.hard), first_step]
        })
    }

    /// Notes an action of the engine, except a message, which may still be held or split.
    #[cold]
    pub(super) fn note_action(&mut self, next: &engine::Next<Batch>) {
        let action = match next {
            engine::Next::CarryOut(Action::Send { .. } | Action::Timer(_) | Action::Report(_))
            | engine::Next::Sync
            | engine::Next::Wait(_) => return,
            engine::Next::CarryOut(action) => *action,
            engine::Next::Write(append, _) => Action::Log(LogAction::Append(*append)),
        };
        self.engine.journal.note(|| Entry::Executed(action));
    }

    #[cold]
    pub(super) fn note_output(&mut self, next: &Next<T>) {
        if let Next::Sync = next {
            self.engine.journal.note(|| Entry::SyncBegan);
        } else if let Next::Send { to, packet } = next
            && let Some(entry) = describe(*to, packet)
        {
            self.engine.journal.note(|| entry);
        }
    }
}

fn describe(to: NodeId, packet: &Packet) -> Option<Entry> {
    if let Body::RequestTerm(nonce) | Body::RequestReadIndex(nonce) = packet.body {
        return Some(Entry::Read(ReadStep::Asked(nonce.id())));
    }
    if let Body::Term(nonce, term) = packet.body {
        return Some(Entry::Read(ReadStep::Answered(nonce.id(), term)));
    }
    let message = *packet.message()?;
    Some(Entry::Executed(Action::Send { to, message }))
}
