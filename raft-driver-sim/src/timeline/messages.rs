//! Matches the sending of each message with its arrival or loss.

use std::collections::{HashMap, VecDeque};

use raft_core::message::AppendResult;
use raft_core::{Message, NodeId};

use super::{Arrow, text};

/// A sender, a receiver and a message. Messages carry no unique id, so they are matched by these
/// three.
pub(super) type Envelope = (NodeId, NodeId, Message);

#[derive(Default)]
pub(super) struct Messages {
    pub(super) list: Vec<Arrow>,
    /// The indexes of the messages that did not arrive yet.
    in_flight: HashMap<Envelope, VecDeque<usize>>,
}

impl Messages {
    pub(super) fn sent(&mut self, envelope: Envelope, t: u64) {
        let (from, to, message) = envelope;
        let queue = self.in_flight.entry(envelope).or_default();
        queue.push_back(self.list.len());
        self.list.push(Arrow {
            from,
            to,
            kind: message.kind(),
            sent: t,
            ends: None,
            lost: false,
            label: text::label(&message),
            refuses: refuses(&message),
            entries: match message {
                Message::AppendEntries(request) => request.entries.count,
                _ => 0,
            },
            taken: None,
        });
    }

    /// Records the arrival time of the message that was just sent. A second call adds a duplicate.
    pub(super) fn arrives(&mut self, envelope: Envelope, t: u64, arrives: u64) {
        let latest = |messages: &Self| messages.in_flight.get(&envelope)?.back().copied();
        let is_new =
            |index: &usize| self.list[*index].ends.is_none() && self.list[*index].sent == t;
        let index = latest(self).filter(is_new).unwrap_or_else(|| {
            self.sent(envelope, t);
            self.list.len() - 1
        });
        self.list[index].ends = Some(arrives);
    }

    /// Marks as lost the copy that arrives at `t`, or else the latest copy whose arrival time is
    /// unknown.
    pub(super) fn lost(&mut self, envelope: Envelope, t: u64) {
        let Some(queue) = self.in_flight.get_mut(&envelope) else {
            return;
        };
        let ends = |index: &usize| self.list[*index].ends;
        let arriving = queue.iter().position(|index| ends(index) == Some(t));
        let latest = || queue.iter().rposition(|index| ends(index).is_none());
        if let Some(index) = arriving
            .or_else(latest)
            .and_then(|place| queue.remove(place))
        {
            self.list[index].lost = true;
            self.list[index].ends.get_or_insert(t);
        }
    }

    /// Records that the receiver handled a message in `moment`. Among identical copies, the one
    /// that arrived first is chosen.
    pub(super) fn taken(&mut self, envelope: Envelope, t: u64, moment: u32) {
        let arrived = |index: usize| self.list[index].ends.unwrap_or(self.list[index].sent);
        let first = self.in_flight.get_mut(&envelope).and_then(|queue| {
            let places = (0..queue.len()).filter(|place| arrived(queue[*place]) <= t);
            let first = places.min_by_key(|place| arrived(queue[*place]))?;
            queue.remove(first)
        });
        let index = first.unwrap_or_else(|| {
            // The recording does not contain the sending.
            self.sent(envelope, t);
            self.in_flight.entry(envelope).or_default().pop_back();
            self.list.len() - 1
        });
        self.list[index].taken = Some(moment);
        self.list[index].ends.get_or_insert(t);
    }
}

const fn refuses(message: &Message) -> bool {
    match message {
        Message::RequestVoteResponse(response) => !response.vote_granted,
        Message::RequestPreVoteResponse(response) => !response.vote_granted,
        Message::HeartbeatResponse(response) => !response.success,
        Message::AppendEntriesResponse(response) => {
            !matches!(response.result, AppendResult::Matched { .. })
        }
        _ => false,
    }
}
