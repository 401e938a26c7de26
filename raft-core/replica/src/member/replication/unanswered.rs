//! Notices that the requests of a follower never come back as entries.
//!
//! A stream can lose everything without breaking. No entry then waits in any log, so the cluster
//! would look healthy while the follower's clients hang. One request at a time is watched. A leader
//! may drop a single one, so only several in a row count.
//!
//! The report ends with the next response or leader, or [`times::LAST_RETRY_TIMEOUTS`] after the
//! last attempt.

use std::time::Duration;

use tracing::warn;

use crate::invariants::{Violation, ensure};
use crate::member::context::Context;
use crate::member::times;

const MAX_MISSES: u32 = 2;
/// A request is recognized by its length and this many bytes, which include its session and its
/// numbers.
const PREFIX: usize = 64;

#[derive(Default)]
pub(crate) struct Unanswered(Option<Watched>);

struct Watched {
    length: usize,
    prefix: Vec<u8>,
    at: Duration,
    /// How many watched requests before it have had no answer.
    misses: u32,
}

impl Unanswered {
    pub(crate) fn check(&self, cx: &Context) -> Result<(), Violation> {
        ensure(
            !cx.leads() || !self.has_lasted(cx),
            "only a follower reports unanswered commands",
        )
    }

    /// The watched request, unless its client has given up.
    fn pending(&self, cx: &Context) -> Option<&Watched> {
        let lifetime = times::LAST_RETRY_TIMEOUTS * cx.election_timeout();
        self.0
            .as_ref()
            .filter(|watched| cx.since(watched.at) < lifetime)
    }

    pub(crate) fn submitted(&mut self, cx: &Context, request: &[u8]) {
        let misses = match self.pending(cx) {
            _ if cx.known_leader().is_none_or(|id| id == cx.id) => return self.clear(),
            Some(watched)
                if cx.since(watched.at) < times::SILENCE_TIMEOUTS * cx.election_timeout() =>
            {
                return;
            }
            Some(watched) => watched.misses.saturating_add(1),
            None => 0,
        };
        if misses == MAX_MISSES {
            let remedy = "check the connection to the leader, or restart this node";
            warn!(event = "commands_unanswered", node = cx.id.0, remedy);
        }
        let prefix = request[..request.len().min(PREFIX)].to_vec();
        self.0 = Some(Watched {
            length: request.len(),
            prefix,
            at: cx.now,
            misses,
        });
    }

    /// An entry is a request behind a stamp.
    pub(crate) fn entry_received(&mut self, entry: &[u8]) {
        self.0.take_if(|watched| {
            let start = entry.len().checked_sub(watched.length);
            start.is_some_and(|start| entry[start..].starts_with(&watched.prefix))
        });
    }

    /// The leader has changed, has refused requests, or may have answered within a snapshot.
    pub(crate) fn clear(&mut self) {
        self.0 = None;
    }

    pub(crate) fn has_lasted(&self, cx: &Context) -> bool {
        self.pending(cx)
            .is_some_and(|watched| watched.misses >= MAX_MISSES)
    }
}
