//! Messages made from the numbers of an input.

use core::time::Duration;

use arbitrary::Arbitrary;
use raft_core::log::{Change, Entries};
use raft_core::message::{
    AppendEntries, AppendEntriesResponse, AppendResult, Heartbeat, HeartbeatResponse,
    RequestPreVote, RequestPreVoteResponse, RequestVote, RequestVoteResponse, Round, TimeoutNow,
};
use raft_core::{LogIndex, LogPosition, Message, NodeId, Term};

/// The fields of a message of any kind.
#[derive(Clone, Copy, Debug, Arbitrary)]
pub(crate) struct Fields {
    /// Which of the nine kinds.
    pub(crate) kind: u8,
    pub(crate) term: u64,
    /// The round or the nonce.
    pub(crate) number: u64,
    /// Term and index.
    pub(crate) last_log: (u64, u64),
    pub(crate) lease: (u64, u32),
    pub(crate) granted: bool,
    pub(crate) flag: bool,
    pub(crate) entries: LogFields,
}

/// The fields of a message about the log.
#[derive(Clone, Copy, Debug, Default, Arbitrary)]
pub(crate) struct LogFields {
    pub(crate) term: u64,
    pub(crate) count: u32,
    pub(crate) change: Option<(u8, u64)>,
    /// The commit index, or the last equal entry.
    pub(crate) index: u64,
}

impl Fields {
    pub(crate) fn message(self) -> Message {
        let term = Term(self.term);
        let round = Round(self.number);
        let nonce = self.number;
        let last_log = position(self.last_log.0, self.last_log.1);
        let index = LogIndex(self.entries.index);
        match self.kind % 9 {
            0 => Message::RequestVote(RequestVote {
                term,
                last_log,
                leadership_transfer: self.flag,
            }),
            1 => Message::RequestVoteResponse(RequestVoteResponse {
                term,
                vote_granted: self.granted,
            }),
            2 => Message::Heartbeat(Heartbeat {
                term,
                round,
                lease: lease(self.lease),
            }),
            3 => Message::HeartbeatResponse(HeartbeatResponse {
                term,
                success: self.granted,
                round,
                can_campaign: self.flag,
                commit: index,
            }),
            4 => Message::RequestPreVote(RequestPreVote {
                prospective_term: term,
                last_log,
                nonce,
            }),
            5 => Message::RequestPreVoteResponse(RequestPreVoteResponse {
                term,
                nonce,
                vote_granted: self.granted,
                leading: self.flag,
            }),
            6 => Message::TimeoutNow(TimeoutNow {
                term,
                stopped: self.flag,
            }),
            7 => Message::AppendEntries(AppendEntries {
                term,
                round,
                lease: lease(self.lease),
                prev_log: last_log,
                entries: Entries {
                    term: Term(self.entries.term),
                    count: self.entries.count,
                },
                change: self.entries.change.map(|(kind, id)| change(kind, id)),
                leader_commit: index,
                compacted: self.flag,
            }),
            _ => Message::AppendEntriesResponse(AppendEntriesResponse {
                term,
                round,
                result: match (self.granted, self.flag) {
                    (true, _) => AppendResult::Matched { through: index },
                    (false, true) => AppendResult::Refused {
                        prev: index,
                        hint: last_log,
                    },
                    (false, false) => AppendResult::NoBase,
                },
            }),
        }
    }
}

pub(crate) fn position(term: u64, index: u64) -> LogPosition {
    LogPosition {
        term: Term(term),
        index: LogIndex(index),
    }
}

pub(crate) fn change(kind: u8, id: u64) -> Change {
    match kind % 3 {
        0 => Change::AddLearner(NodeId(id)),
        1 => Change::Promote(NodeId(id)),
        _ => Change::Remove(NodeId(id)),
    }
}

/// Any duration, from seconds and nanoseconds.
pub(crate) fn duration((seconds, nanos): (u64, u32)) -> Duration {
    Duration::new(seconds, nanos % 1_000_000_000)
}

/// A lease, which messages carry in whole microseconds.
fn lease(parts: (u64, u32)) -> Duration {
    let micros = duration(parts).as_micros();
    Duration::from_micros(u64::try_from(micros).unwrap_or(u64::MAX))
}
