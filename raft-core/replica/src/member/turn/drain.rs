//! Delays an orderly stop until the commands of this member's own clients have their results.
//!
//! A command that was sent to the leader may commit whether or not this member stays. If the member
//! stopped at once, its client could not tell, and could not safely retry. So the
//! [`Caller`](crate::Caller) first rejects new commands, and reports when it has no others left.
//! Without a majority that never happens, so the wait has a deadline.
//! It ends sooner if the others have stopped too, and too few voters are left to commit anything.

use std::time::Duration;

use tracing::warn;

use crate::invariants::{Violation, ensure};
use crate::member::context::Context;
use crate::member::io::{News, Notice};
use crate::member::peers::Peer;
use crate::member::times;

/// The wait is extended by the time of this many syncs, which the successor's election and the
/// commands need on slow disks.
const DRAIN_SYNCS: u32 = 12;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Drain {
    /// No stop was requested.
    NotStarted,
    Waiting {
        deadline: Duration,
    },
    /// The member may stop.
    Finished,
    /// The member must stop at once.
    Aborted,
}

impl Drain {
    pub(super) fn check(self, cx: &Context) -> Result<(), Violation> {
        ensure(
            self.deadline().is_none_or(|deadline| cx.now < deadline),
            "a stop waits for commands only until its deadline",
        )
    }

    pub(super) fn start(&mut self, cx: &mut Context) {
        *self = Drain::Waiting {
            deadline: cx.now
                + cx.election_timeout() * times::DRAIN_TIMEOUTS
                + cx.expected_sync() * DRAIN_SYNCS,
        };
        cx.notify(Notice::Caller(News::Stopping));
    }

    pub(super) fn deadline(self) -> Option<Duration> {
        match self {
            Drain::Waiting { deadline } => Some(deadline),
            Drain::NotStarted | Drain::Finished | Drain::Aborted => None,
        }
    }

    /// `has_backlog` says whether committed entries wait to be applied, which needs no leader.
    pub(super) fn expire(&mut self, cx: &Context, has_backlog: bool) {
        let Some(deadline) = self.deadline() else {
            return;
        };
        if deadline <= cx.now || (has_cluster_stopped(cx) && !has_backlog) {
            let remedy = "stop one member at a time, and only while the others are ready";
            warn!(event = "commands_unfinished", node = cx.id.0, remedy);
            *self = Drain::Finished;
        }
    }
}

/// Whether orderly exits have left neither a leader nor a majority. Voters that are only stopping
/// still count, because one of them stands in as the leader.
fn has_cluster_stopped(cx: &Context) -> bool {
    let has_exited = |peer: Peer<'_>| {
        let handshake = peer.recent_handshake();
        let process = handshake.and_then(|handshake| handshake.process.as_ref());
        process.is_some_and(|process| process.is_stopping)
    };
    // Only a voter hears regularly from all other voters.
    let is_voter = cx.votes(cx.id) == Some(true);
    let is_silent = |peer: Peer<'_>| is_voter && peer.recent_handshake().is_none();
    let remains = |peer: &Peer<'_>| peer.id == cx.id || !(has_exited(*peer) || is_silent(*peer));
    cx.known_leader().is_none()
        && cx.voters().any(has_exited)
        && cx.voters().filter(remains).count() < cx.state().membership().majority()
}
