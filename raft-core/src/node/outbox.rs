//! Splits entries into packets, and limits the bytes that are in flight to each follower.
//!
//! The core counts only entries, so it may release a backlog of any size at once. A transport drops
//! what its queue cannot hold, and everything after that gap would be sent again. So the messages
//! that exceed the limit wait here until the follower has acknowledged earlier ones. That is safe,
//! because the network could delay them too.

use alloc::collections::{BTreeMap, VecDeque};

use super::data::{Batch, PREFIX};
use super::packet::Body;
use super::{Next, Node, Time};
use crate::log::Entries;
use crate::message::{AppendEntries, Message};
use crate::role::SendMode;
use crate::types::{LogIndex, LogPosition, NodeId};

#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct Outbox {
    /// The consecutive messages that wait for each follower. No queue is empty, and the core's
    /// window limits their entries.
    held: BTreeMap<NodeId, VecDeque<AppendEntries>>,
    /// Whether one of them may have become ready.
    pub(super) is_due: bool,
}

impl Outbox {
    #[inline]
    pub(super) fn response_received(&mut self) {
        self.is_due = !self.held.is_empty();
    }

    fn hold_first(&mut self, to: NodeId, request: AppendEntries) {
        self.held.entry(to).or_default().push_front(request);
    }

    /// Queues a message behind those that are held for its follower. Returns what is to be sent now
    /// instead.
    #[inline(never)]
    fn pass(&mut self, to: NodeId, mut request: AppendEntries) -> Option<AppendEntries> {
        let Some(queue) = self.held.get_mut(&to) else {
            return Some(request);
        };
        let first = queue.front()?.prev_log;
        let last = queue.back_mut()?;
        if last.term != request.term || last.end() != request.prev_log.index || request.compacted {
            // The core has gone back, and sends everything again.
            self.held.remove(&to);
            return Some(request);
        }
        if request.entries.count == 0 {
            // A probe must not wait, because only its response reveals that the packets in flight
            // are lost.
            request.prev_log = first;
            return Some(request);
        }
        match last.merged_with(&request) {
            Some(both) => *last = both,
            None => queue.push_back(request),
        }
        None
    }
}

impl<T, I: Time> Node<T, I> {
    #[inline]
    pub(super) fn pack_or_hold(&mut self, to: NodeId, mut request: AppendEntries) -> Option<Body> {
        if !self.outbox.held.is_empty() {
            request = self.outbox.pass(to, request)?;
        }
        if request.entries.count == 0 {
            return Some(Body::Raft(
                Message::AppendEntries(request),
                Batch::default(),
            ));
        }
        let matched = self.streams_from(to);
        if matched.is_none() && self.engine.repeats_to_removed(to, &request) {
            return None;
        }
        if matched.is_some_and(|matched| !self.has_credit(matched, &request)) {
            self.outbox.hold_first(to, request);
            return None;
        }
        self.pack_entries(to, request, matched.is_some())
    }

    /// Sends the next packet of a held message that has become ready.
    #[inline(never)]
    pub(super) fn release_held(&mut self) -> Option<Next<T>> {
        let is_ready = |(to, queue): &(&NodeId, &VecDeque<AppendEntries>)| {
            let stream = self.streams_from(**to).zip(queue.front());
            stream.is_none_or(|(matched, first)| self.has_credit(matched, first))
        };
        let Some((&to, _)) = self.outbox.held.iter().find(is_ready) else {
            self.outbox.is_due = false;
            return None;
        };
        self.pause_trial();
        let mut queue = self.outbox.held.remove(&to)?;
        let request = queue.pop_front()?;
        // Otherwise the whole queue is obsolete.
        self.streams_from(to)?;
        if !queue.is_empty() {
            self.outbox.held.insert(to, queue);
        }
        let body = self.pack_entries(to, request, true)?;
        Some(self.packet_to(to, body))
    }

    /// What a member has acknowledged, if this node leads and sends it entries without waiting for
    /// each response.
    #[inline]
    fn streams_from(&self, id: NodeId) -> Option<LogIndex> {
        let progress = self.progress(id)?;
        (progress.mode == SendMode::Stream).then_some(progress.matched)
    }

    /// Whether a full packet may follow the entries that are in flight before this message.
    #[inline]
    fn has_credit(&self, matched: LogIndex, request: &AppendEntries) -> bool {
        let sent = request.prev_log.index;
        if sent <= matched {
            return true;
        }
        let in_flight = self.log.bytes_after(matched) - self.log.bytes_after(sent);
        in_flight.saturating_add(self.limits.packet_bytes) <= self.limits.in_flight_bytes()
    }

    /// Fills one packet. Unless the leader streams, the response to that packet makes it send the
    /// rest.
    #[inline]
    fn pack_entries(
        &mut self,
        to: NodeId,
        mut request: AppendEntries,
        streams: bool,
    ) -> Option<Body> {
        let Entries { term, count } = request.entries;
        let most_bytes = self.limits.packet_bytes + PREFIX;
        let batch = self
            .log
            .read(request.prev_log.index, request.entries, most_bytes)?;
        request.entries.count = batch.count;
        if batch.count < count && streams {
            let rest = AppendEntries {
                prev_log: LogPosition {
                    term,
                    index: request.end(),
                },
                entries: Entries {
                    term,
                    count: count - batch.count,
                },
                compacted: false,
                ..request
            };
            self.outbox.hold_first(to, rest);
            self.outbox.is_due = true;
        }
        Some(Body::Raft(Message::AppendEntries(request), batch))
    }
}
