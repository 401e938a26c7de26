//! Counters of a world.

use raft_core::message::MessageKind;
use raft_core::{Message, wire};

/// Counters since the world began.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// Simulation events processed, such as message arrivals, wake-ups and completed syncs.
    pub events: u64,
    /// Events handled by nodes.
    pub steps: u64,
    /// Messages delivered, including duplicates.
    pub delivered: u64,
    /// Messages lost on the way or because the receiver was down.
    pub lost: u64,
    /// Messages that the network duplicated.
    pub duplicated: u64,
    /// Reads served.
    pub reads: u64,
    /// Leaders elected.
    pub leaderships: u64,
    /// Bytes of sent requests ([`Settings::meter`](crate::Settings::meter)).
    pub request_bytes: u64,
    /// Bytes of delivered responses ([`Settings::meter`](crate::Settings::meter)).
    pub response_bytes: u64,
    sent: [u64; 9],
    responses_delivered: u64,
}

impl Stats {
    /// The number of sent messages of a kind.
    pub fn sent(&self, kind: MessageKind) -> u64 {
        self.sent[kind as usize]
    }

    /// The number of sent messages.
    pub fn messages(&self) -> u64 {
        self.sent.iter().sum()
    }

    /// The number of sent requests, that is, of RPCs.
    pub fn requests(&self) -> u64 {
        use MessageKind::{AppendEntries, Heartbeat, RequestPreVote, RequestVote, TimeoutNow};
        [
            RequestVote,
            Heartbeat,
            AppendEntries,
            RequestPreVote,
            TimeoutNow,
        ]
        .map(|kind| self.sent(kind))
        .iter()
        .sum()
    }

    /// The number of responses delivered, including duplicates.
    pub fn responses_delivered(&self) -> u64 {
        self.responses_delivered
    }

    #[inline]
    pub(crate) fn count_sent(&mut self, message: &Message, meter: bool) {
        self.sent[message.kind() as usize] += 1;
        if meter && message.kind().is_request() {
            self.request_bytes += encoded_len(message);
        }
    }

    #[inline]
    pub(crate) fn count_delivered(&mut self, message: &Message, meter: bool) {
        self.delivered += 1;
        self.responses_delivered += u64::from(!message.kind().is_request());
        if meter && !message.kind().is_request() {
            self.response_bytes += encoded_len(message);
        }
    }
}

fn encoded_len(message: &Message) -> u64 {
    wire::encode(message, &mut [0; wire::MAX_LEN]).len() as u64
}
