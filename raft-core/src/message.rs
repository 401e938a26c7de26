//! The messages between nodes: the RPCs of Figure 2 as one-way messages, and the pre-vote and
//! TimeoutNow of the thesis.
//!
//! They differ from Figure 2 in three ways:
//!
//! - There are no `candidateId` and `leaderId` fields, because the driver authenticates the sender.
//! - Responses echo a round or nonce from their request, because datagrams may be lost, duplicated,
//!   reordered and replayed.
//! - A heartbeat is a separate message that does not depend on the log, so that a slow disk cannot
//!   delay it.

use core::time::Duration;

use crate::log::Entries;
use crate::membership::Change;
use crate::types::{LogIndex, LogPosition, Term};
use crate::words::in_words;

pub use crate::types::Round;

/// A message from one node to another.
///
/// The order of messages means nothing. It lets a model checker keep them in a sorted set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Message {
    /// A candidate asks for a vote.
    RequestVote(RequestVote),
    /// A voter's response to [`RequestVote`].
    RequestVoteResponse(RequestVoteResponse),
    /// A leader's heartbeat.
    Heartbeat(Heartbeat),
    /// A follower's response to [`Heartbeat`].
    HeartbeatResponse(HeartbeatResponse),
    /// A node asks whether it would win an election (thesis section 9.6).
    RequestPreVote(RequestPreVote),
    /// A voter's response to [`RequestPreVote`].
    RequestPreVoteResponse(RequestPreVoteResponse),
    /// A leader asks the receiver to campaign at once (thesis section 3.10).
    TimeoutNow(TimeoutNow),
    /// A leader sends log entries, or probes how far the receiver's log matches its own.
    AppendEntries(AppendEntries),
    /// A follower's response to [`AppendEntries`].
    AppendEntriesResponse(AppendEntriesResponse),
}

impl Message {
    /// The kind of the message.
    pub const fn kind(&self) -> MessageKind {
        match self {
            Message::RequestVote(_) => MessageKind::RequestVote,
            Message::RequestVoteResponse(_) => MessageKind::RequestVoteResponse,
            Message::Heartbeat(_) => MessageKind::Heartbeat,
            Message::HeartbeatResponse(_) => MessageKind::HeartbeatResponse,
            Message::AppendEntries(_) => MessageKind::AppendEntries,
            Message::AppendEntriesResponse(_) => MessageKind::AppendEntriesResponse,
            Message::RequestPreVote(_) => MessageKind::RequestPreVote,
            Message::RequestPreVoteResponse(_) => MessageKind::RequestPreVoteResponse,
            Message::TimeoutNow(_) => MessageKind::TimeoutNow,
        }
    }

    /// The sender's term. For a [`RequestPreVote`] it is the term in which the sender would
    /// campaign.
    pub const fn term(&self) -> Term {
        match self {
            Message::RequestVote(m) => m.term,
            Message::RequestVoteResponse(m) => m.term,
            Message::Heartbeat(m) => m.term,
            Message::HeartbeatResponse(m) => m.term,
            Message::AppendEntries(m) => m.term,
            Message::AppendEntriesResponse(m) => m.term,
            Message::RequestPreVote(m) => m.prospective_term,
            Message::RequestPreVoteResponse(m) => m.term,
            Message::TimeoutNow(m) => m.term,
        }
    }
}

in_words! {
    /// The kind of a [`Message`], for counters and traces.
    MessageKind {
        RequestVote => "RequestVote",
        RequestVoteResponse => "RequestVoteResponse",
        Heartbeat => "Heartbeat",
        HeartbeatResponse => "HeartbeatResponse",
        AppendEntries => "AppendEntries",
        AppendEntriesResponse => "AppendEntriesResponse",
        RequestPreVote => "RequestPreVote",
        RequestPreVoteResponse => "RequestPreVoteResponse",
        TimeoutNow => "TimeoutNow",
    }
}

impl MessageKind {
    /// Whether messages of this kind are requests, not responses.
    pub const fn is_request(self) -> bool {
        match self {
            MessageKind::RequestVote
            | MessageKind::Heartbeat
            | MessageKind::AppendEntries
            | MessageKind::RequestPreVote
            | MessageKind::TimeoutNow => true,
            MessageKind::RequestVoteResponse
            | MessageKind::HeartbeatResponse
            | MessageKind::AppendEntriesResponse
            | MessageKind::RequestPreVoteResponse => false,
        }
    }
}

/// Figure 2, RequestVote RPC, arguments: "Invoked by candidates to gather votes (section 5.2)."
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct RequestVote {
    /// "Candidate's term."
    pub term: Term,
    /// "Index \[and\] term of candidate's last log entry (section 5.4)."
    pub last_log: LogPosition,
    /// Whether the previous leader asked the candidate to campaign ([`TimeoutNow`]). Leader
    /// stickiness does not apply to such a request.
    pub leadership_transfer: bool,
}

/// Figure 2, RequestVote RPC, results.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct RequestVoteResponse {
    /// "CurrentTerm, for candidate to update itself."
    pub term: Term,
    /// "True means candidate received vote."
    pub vote_granted: bool,
}

/// Figure 2, AppendEntries RPC, as "heartbeat (section 5.2)". It carries no information about the
/// log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Heartbeat {
    /// "Leader's term."
    pub term: Term,
    /// The number of this round of heartbeats in the leader's term, from 1.
    pub round: Round,
    /// The length of the lease that the leader obtains if a majority acknowledges this round,
    /// measured from the start of the round. A whole number of microseconds. Zero if the leader
    /// does not use a lease, as in plain Raft.
    #[cfg_attr(feature = "serde", serde(with = "microseconds"))]
    pub lease: Duration,
}

/// The response to a [`Heartbeat`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct HeartbeatResponse {
    /// "CurrentTerm, for leader to update itself."
    pub term: Term,
    /// Whether the responder accepts the sender of the heartbeat as the leader of its term.
    pub success: bool,
    /// The round of the heartbeat.
    pub round: Round,
    /// Whether the voter may campaign. The leader uses it only to choose the default target of a
    /// transfer.
    pub can_campaign: bool,
    /// The follower's commit index, so that the leader can resend its own if the follower missed
    /// it. Zero without a log.
    pub commit: LogIndex,
}

/// Figure 2, AppendEntries RPC, arguments: "Invoked by leader to replicate log entries (section
/// 5.3)." The message only describes a range of entries, and the driver transports their content
/// alongside it. A driver may drop the message, or shorten its range.
///
/// It may send the rest of the range in further messages only if the receiver is a member. The
/// leader answers every response of a removed member with all remaining entries, so the traffic
/// would multiply with each round trip.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct AppendEntries {
    /// "Leader's term."
    pub term: Term,
    /// The leader's newest round of heartbeats. If the receiver has not seen this round yet, it
    /// restarts its election timeout.
    pub round: Round,
    /// The length of the leader's lease, as in a [`Heartbeat`].
    #[cfg_attr(feature = "serde", serde(with = "microseconds"))]
    pub lease: Duration,
    /// "Index \[and term\] of log entry immediately preceding new ones."
    pub prev_log: LogPosition,
    /// "Log entries to store (empty for heartbeat)." All are of one term.
    pub entries: Entries,
    /// The membership change, if the message consists of one.
    pub change: Option<Change>,
    /// "Leader's commitIndex."
    pub leader_commit: LogIndex,
    /// Whether the leader has compacted its log up to `prev_log`. A receiver that does not have
    /// this entry then needs a snapshot.
    pub compacted: bool,
}

impl AppendEntries {
    /// The index of the last entry, or of `prev_log` without entries.
    #[doc(hidden)]
    #[inline]
    pub fn end(&self) -> LogIndex {
        LogIndex(
            self.prev_log
                .index
                .0
                .saturating_add(self.entries.count.into()),
        )
    }

    /// One message with the same effect as this one followed by `next`, if there is one. Not a
    /// stable interface.
    #[doc(hidden)]
    #[inline]
    pub fn merged_with(&self, next: &AppendEntries) -> Option<AppendEntries> {
        let follows = self.term == next.term && self.end() == next.prev_log.index;
        if !follows || self.compacted || next.compacted {
            return None;
        }
        if self.entries.count == 0 {
            return Some(*next);
        }
        // The entries of a message have one term. A membership change travels alone, because in a
        // longer message it would become an empty entry.
        let is_uniform =
            self.entries.term == next.entries.term && self.change.or(next.change).is_none();
        let count = self.entries.count.checked_add(next.entries.count)?;
        (is_uniform || next.entries.count == 0).then_some(AppendEntries {
            prev_log: self.prev_log,
            entries: Entries {
                count,
                ..self.entries
            },
            change: self.change,
            ..*next
        })
    }
}

/// Figure 2, AppendEntries RPC, results.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct AppendEntriesResponse {
    /// "CurrentTerm, for leader to update itself."
    pub term: Term,
    /// The round of the request, or zero if the request belonged to an earlier term.
    pub round: Round,
    /// Figure 2's "success", and how far the logs agree.
    pub result: AppendResult,
}

/// Whether a follower's log contained the entry before the new ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum AppendResult {
    /// The consistency check succeeded.
    Matched {
        /// The index up to which the follower's log is known to match the leader's. The follower
        /// may have more entries.
        through: LogIndex,
    },
    /// The consistency check failed: "false if log doesn't contain an entry at prevLogIndex whose
    /// term matches prevLogTerm."
    Refused {
        /// The index of the entry that did not match.
        prev: LogIndex,
        /// The follower's last entry at or before `prev` whose term is not greater than the
        /// leader's term at `prev`. It lets the leader skip whole terms in its search for the last
        /// common entry.
        hint: LogPosition,
    },
    /// The follower is joining the cluster, and needs a snapshot before it can accept entries.
    NoBase,
}

/// A pre-vote request (thesis section 9.6), which asks whether the receiver would vote for the
/// sender in the next term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct RequestPreVote {
    /// The term in which the sender would campaign: its own plus one.
    pub prospective_term: Term,
    /// The sender's last log entry.
    pub last_log: LogPosition,
    /// Identifies the request. The response echoes it, so that responses to earlier requests are
    /// not counted.
    pub nonce: u64,
}

/// The response to a [`RequestPreVote`]. It does not bind the voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct RequestPreVoteResponse {
    /// The voter's own term, so that a sender with an old term learns it.
    pub term: Term,
    /// The nonce of the request.
    pub nonce: u64,
    /// Whether the voter would have voted for the sender.
    pub vote_granted: bool,
    /// Whether the voter is the leader of its term. If the pre-candidate was following it in that
    /// term, it becomes its follower again.
    pub leading: bool,
}

/// Leadership transfer (thesis section 3.10): asks the receiver to start an election for the next
/// term immediately.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct TimeoutNow {
    /// The leader's term. The receiver campaigns in exactly the next one.
    pub term: Term,
    /// Whether all of the leader's work has stopped. If so, a receiver that wins this election can
    /// start its own work without waiting.
    pub stopped: bool,
}

/// Serializes a duration as microseconds, which takes fewer bytes than seconds plus nanoseconds.
#[cfg(feature = "serde")]
mod microseconds {
    use core::time::Duration;

    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub(super) fn serialize<S: Serializer>(value: &Duration, to: S) -> Result<S::Ok, S::Error> {
        u64::try_from(value.as_micros())
            .unwrap_or(u64::MAX)
            .serialize(to)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Duration, D::Error> {
        u64::deserialize(from).map(Duration::from_micros)
    }
}
