//! Models replication messages compactly. One message for each range of entries would make the
//! state space far too large.
//!
//! Instead, a leader publishes its whole log to all other nodes whenever it changes. A follower may
//! receive any piece of it: any range of entries, with any commit index that the leader has had in
//! this term. Likewise, an acknowledgement covers all acknowledgements of fewer entries. A newer
//! message therefore replaces the older ones that it covers, and the network holds only a few.
//!
//! No run of a real cluster is lost, because the explorer checks that every message of the core is
//! such a piece. Some runs are added: a real leader sends fewer pieces, and its record of what to
//! send next has no effect here. The invariants must hold in those runs too, because a driver may
//! split a range into pieces, lose them and resend them.

use raft_core::log::Entries;
use raft_core::message::{AppendEntries, AppendResult};
use raft_core::{LogIndex, LogPosition, Message, Term};

use super::step::Input;

/// Whether the model's network carries the message. It drops refusals of entries, which convey only
/// what to send next and a higher term. The former has no effect here, and the refusal of a
/// heartbeat conveys the latter.
pub(super) fn is_carried(message: &Message) -> bool {
    match message {
        Message::AppendEntriesResponse(response) => {
            matches!(response.result, AppendResult::Matched { .. })
        }
        _ => true,
    }
}

/// Whether `message` subsumes `other`, given that both have the same sender and receiver.
pub(super) fn covers(message: &Message, other: &Message) -> bool {
    match (message, other) {
        // An offer of a snapshot represents the snapshot itself, and the sender keeps only the
        // newest one.
        (Message::AppendEntries(offer), Message::AppendEntries(other))
            if offer.compacted && other.compacted =>
        {
            offer.term == other.term
                && offer.prev_log >= other.prev_log
                && offer.leader_commit >= other.leader_commit
        }
        (Message::AppendEntries(range), Message::AppendEntries(piece)) => {
            let last = range.prev_log.index.0 + u64::from(range.entries.count);
            let end = piece.prev_log.index.0 + u64::from(piece.entries.count);
            let same_entries = piece.entries.count == 0
                || (piece.entries.term == range.entries.term && piece.change == range.change);
            range.term == piece.term
                && range.round >= piece.round
                && range.leader_commit >= piece.leader_commit
                && position(range, piece.prev_log.index.0) == Some(piece.prev_log)
                && end <= last
                && same_entries
                && range.compacted == piece.compacted
        }
        (Message::AppendEntriesResponse(response), Message::AppendEntriesResponse(other)) => {
            response.term == other.term
                && matches!(
                    (response.result, other.result),
                    (AppendResult::Matched { through }, AppendResult::Matched { through: less })
                        if through >= less
                )
        }
        _ => false,
    }
}

fn position(range: &AppendEntries, index: u64) -> Option<LogPosition> {
    let offset = index.checked_sub(range.prev_log.index.0)?;
    match offset {
        0 => Some(range.prev_log),
        _ if offset <= range.entries.count.into() => Some(LogPosition {
            term: range.entries.term,
            index: LogIndex(index),
        }),
        _ => None,
    }
}

/// The piece that has `count` entries, starting after the first `skipped` entries of `range`.
pub(super) fn piece(range: &AppendEntries, skipped: u32, count: u32, commit: u64) -> Message {
    let index = range.prev_log.index.0 + u64::from(skipped);
    let term = if count == 0 {
        Term(0)
    } else {
        range.entries.term
    };
    Message::AppendEntries(AppendEntries {
        prev_log: position(range, index).unwrap_or_default(),
        entries: Entries { term, count },
        change: range.change.filter(|_| count > 0),
        leader_commit: LogIndex(commit),
        ..*range
    })
}

/// All messages that `message` covers.
pub(super) fn pieces(message: &Message) -> Vec<Message> {
    match message {
        Message::AppendEntries(range) => {
            let mut pieces = Vec::new();
            let length = range.entries.count;
            for skipped in 0..=length {
                for count in 0..=length - skipped {
                    let commits = 0..=range.leader_commit.0;
                    pieces.extend(commits.map(|commit| piece(range, skipped, count, commit)));
                }
            }
            pieces
        }
        Message::AppendEntriesResponse(response) => match response.result {
            AppendResult::Matched { through } => {
                let responses = (1..=through.0).map(|through| {
                    let mut response = *response;
                    response.result = AppendResult::Matched {
                        through: LogIndex(through),
                    };
                    Message::AppendEntriesResponse(response)
                });
                responses.collect()
            }
            _ => vec![*message],
        },
        _ => vec![*message],
    }
}

/// If the message offers a snapshot, the input that delivers it.
pub(super) fn snapshot(message: &Message) -> Option<Input> {
    match message {
        Message::AppendEntries(offer) if offer.compacted => Some(Input::Snapshot {
            position: offer.prev_log,
        }),
        _ => None,
    }
}
