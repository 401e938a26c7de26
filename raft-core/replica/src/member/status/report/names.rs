//! The names of roles and reasons in logs. Operators match on them, so they are spelled out:
//! renaming a variant must not change them.

use std::fmt;

use raft_core::TransitionReason;
use raft_core::message::MessageKind;
use raft_core::report::{LostReason, NoCampaignReason, RefusalReason, TransferRefusal};
use raft_core::state::RoleKind;

pub(crate) trait LogName {
    fn log_name(self) -> &'static str;
}

macro_rules! log_names {
    ($($name:ident { $($variant:ident => $text:literal,)+ })+) => {
        $(impl LogName for $name {
            #[allow(unreachable_patterns, reason = "only some of these enums are non-exhaustive")]
            fn log_name(self) -> &'static str {
                match self {
                    $($name::$variant => $text,)+
                    _ => "other",
                }
            }
        })+
    };
}

log_names! {
    RoleKind {
        Follower => "follower",
        PreCandidate => "pre_candidate",
        Candidate => "candidate",
        Leader => "leader",
    }
    MessageKind {
        RequestVote => "request_vote",
        RequestVoteResponse => "request_vote_response",
        Heartbeat => "heartbeat",
        HeartbeatResponse => "heartbeat_response",
        AppendEntries => "append_entries",
        AppendEntriesResponse => "append_entries_response",
        RequestPreVote => "request_pre_vote",
        RequestPreVoteResponse => "request_pre_vote_response",
        TimeoutNow => "timeout_now",
    }
    TransitionReason {
        HigherTerm => "higher_term",
        Heartbeat => "heartbeat",
        LeaderAnswered => "leader_answered",
        LeaderSilent => "leader_silent",
        ElectionTimeout => "election_timeout",
        NoMajority => "no_majority",
        PreVoteWon => "pre_vote_won",
        ElectionWon => "election_won",
        TimeoutNow => "timeout_now",
        VoteGranted => "vote_granted",
        QuorumLost => "quorum_lost",
        TransferTimedOut => "transfer_timed_out",
        LogStalled => "log_stalled",
        SnapshotReceived => "snapshot_received",
        Paused => "paused",
        LeaderSuspected => "leader_suspected",
    }
    LostReason {
        HigherTerm => "higher_term",
        QuorumLost => "quorum_lost",
        LogStalled => "log_stalled",
        Transfer => "transfer",
    }
    RefusalReason {
        StaleTerm => "stale_term",
        Leading => "leading",
        LeaderAlive => "leader_alive",
        LeaderKnown => "leader_known",
        AlreadyVoted => "already_voted",
        LogBehind => "log_behind",
    }
    NoCampaignReason {
        Witness => "witness",
        NotAVoter => "not_a_voter",
        Paused => "paused",
        LastTerm => "last_term",
    }
    TransferRefusal {
        NotLeader => "not_leader",
        AlreadyStarted => "already_started",
        UnknownTarget => "unknown_target",
        NobodyAnswered => "nobody_answered",
        LastTerm => "last_term",
        Behind => "behind",
    }
}

/// The name of a variant without fields, in snake case: `ElectionWon` is `election_won`.
pub fn snake_case(variant: impl fmt::Debug) -> String {
    let mut name = String::new();
    for c in format!("{variant:?}").chars() {
        if c.is_ascii_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.push(c.to_ascii_lowercase());
    }
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_in_snake_case() {
        assert_eq!(snake_case(RoleKind::PreCandidate), "pre_candidate");
        assert_eq!(snake_case(TransitionReason::TimeoutNow), "timeout_now");
        assert_eq!(snake_case(RoleKind::Leader), "leader");
    }
}
