//! Keeps a restarted voter out of elections until it has a handshake from every other voter.
//!
//! Its disk may be an old copy, and any peer may be the only one that can show this. The wait is
//! bounded, because a voter may be down for good. A directory that is known to be a
//! [copy](super::copies) waits without a bound.

use std::time::Duration;

use raft_core::Message;
use raft_core::config::Protocol;

use crate::member::context::Context;
use crate::member::times;

pub(super) enum RestartWait {
    /// The member has not read the clock yet.
    NotStarted,
    Waiting {
        until: Duration,
    },
    Over,
}

impl RestartWait {
    pub(super) fn start(&mut self, cx: &Context) {
        if let RestartWait::NotStarted = self {
            let until = cx.now + times::RESTART_WAIT_TIMEOUTS * cx.election_timeout();
            *self = RestartWait::Waiting { until };
        }
    }

    /// Whether a message is dropped because of the wait. A leadership transfer passes once the
    /// leader's handshake has arrived, because the leader knows what this voter has acknowledged.
    pub(super) fn holds_back(&mut self, cx: &Context, message: &Message) -> bool {
        let RestartWait::Waiting { until } = *self else {
            return false;
        };
        let mut voters = cx.state().membership().voters();
        if cx.now >= until || voters.all(|id| id == cx.id || cx.handshakes.contains_key(&id)) {
            *self = RestartWait::Over;
            return false;
        }
        // The successor of a dead leader may be missing the very entries that this disk has lost.
        let leader = cx.state().leader();
        let has_met_leader = leader.is_some_and(|id| cx.handshakes.contains_key(&id));
        match message {
            Message::RequestPreVote(_) | Message::RequestPreVoteResponse(_) => true,
            Message::RequestVote(request) => !(request.leadership_transfer && has_met_leader),
            Message::TimeoutNow(_) => !has_met_leader,
            // Without pre-votes, this member's own campaign has no earlier step.
            Message::RequestVoteResponse(_) => cx.settings.config.protocol() == Protocol::Plain,
            _ => false,
        }
    }
}
