//! Short names for messages.

use core::time::Duration;

use raft_core::message::{
    Heartbeat, HeartbeatResponse, MessageKind, RequestPreVote, RequestPreVoteResponse, RequestVote,
    RequestVoteResponse, Round, TimeoutNow,
};
use raft_core::{Event, LogIndex, LogPosition, Message, Term, Timer};

use super::{Node, T};

pub(crate) fn request_vote_with_log(term: u64, last_log: LogPosition) -> Message {
    Message::RequestVote(RequestVote {
        term: Term(term),
        last_log,
        leadership_transfer: false,
    })
}

/// A vote request with an empty log.
pub(crate) fn request_vote(term: u64) -> Message {
    request_vote_with_log(term, LogPosition::default())
}

/// A vote request of the target of a leadership transfer.
pub(crate) fn request_vote_of_target(term: u64) -> Message {
    Message::RequestVote(RequestVote {
        term: Term(term),
        last_log: LogPosition::default(),
        leadership_transfer: true,
    })
}

pub(crate) fn grant(term: u64) -> Message {
    vote(term, true)
}

pub(crate) fn deny(term: u64) -> Message {
    vote(term, false)
}

fn vote(term: u64, vote_granted: bool) -> Message {
    Message::RequestVoteResponse(RequestVoteResponse {
        term: Term(term),
        vote_granted,
    })
}

pub(crate) fn request_pre_vote_with_log(prospective_term: u64, last_log: LogPosition) -> Message {
    Message::RequestPreVote(RequestPreVote {
        prospective_term: Term(prospective_term),
        last_log,
        nonce: 77,
    })
}

/// A pre-vote request with an empty log.
pub(crate) fn request_pre_vote(prospective_term: u64) -> Message {
    request_pre_vote_with_log(prospective_term, LogPosition::default())
}

pub(crate) fn pre_vote(term: u64, nonce: u64, vote_granted: bool) -> Message {
    Message::RequestPreVoteResponse(RequestPreVoteResponse {
        term: Term(term),
        nonce,
        vote_granted,
        leading: false,
    })
}

/// A granted pre-vote for the current request of `node`, from a voter in the same term.
pub(crate) fn pre_grant(node: &Node) -> Message {
    pre_vote(node.term(), node.nonce(), true)
}

/// A refused pre-vote for the current request of `node`, from a voter in `term`.
pub(crate) fn pre_deny(node: &Node, term: u64) -> Message {
    pre_vote(term, node.nonce(), false)
}

/// The response of the leader of `term` to the current pre-vote request of `node`.
pub(crate) fn pre_deny_of_leader(node: &Node, term: u64) -> Message {
    Message::RequestPreVoteResponse(RequestPreVoteResponse {
        term: Term(term),
        nonce: node.nonce(),
        vote_granted: false,
        leading: true,
    })
}

pub(crate) fn heartbeat_with_lease(term: u64, round: u64, lease: Duration) -> Message {
    Message::Heartbeat(Heartbeat {
        term: Term(term),
        round: Round(round),
        lease,
    })
}

/// A heartbeat of a leader with default options.
pub(crate) fn heartbeat(term: u64, round: u64) -> Message {
    heartbeat_with_lease(term, round, T * 4 / 5)
}

fn heartbeat_response_message(term: u64, round: u64, success: bool, can_campaign: bool) -> Message {
    Message::HeartbeatResponse(HeartbeatResponse {
        term: Term(term),
        success,
        round: Round(round),
        can_campaign,
        commit: LogIndex(0),
    })
}

/// A follower's response to a heartbeat.
pub(crate) fn ack(term: u64, round: u64) -> Message {
    heartbeat_response_message(term, round, true, true)
}

/// The heartbeat response of a follower that never campaigns.
pub(crate) fn ack_of_witness(term: u64, round: u64) -> Message {
    heartbeat_response_message(term, round, true, false)
}

/// The response of a node that rejects a heartbeat.
pub(crate) fn nack(term: u64, round: u64) -> Message {
    heartbeat_response_message(term, round, false, true)
}

/// A leader's request to take over. `stopped` says whether its work has stopped.
pub(crate) fn timeout_now(term: u64, stopped: bool) -> Message {
    Message::TimeoutNow(TimeoutNow {
        term: Term(term),
        stopped,
    })
}

pub(crate) fn is_timeout_now(event: &Event) -> bool {
    let kind = MessageKind::TimeoutNow;
    matches!(event, Event::Receive { message, .. } if message.kind() == kind)
}

pub(crate) fn is_election_timeout(event: &Event) -> bool {
    let timer = Timer::Election;
    matches!(event, Event::TimerFired { timer: fired, .. } if *fired == timer)
}

/// A message of each kind with this term.
pub(crate) fn one_of_each(term: u64) -> [Message; 7] {
    [
        request_vote(term),
        grant(term),
        heartbeat(term, 1),
        ack(term, 1),
        request_pre_vote(term),
        pre_vote(term, 0, true),
        timeout_now(term, false),
    ]
}
