//! Tells when a preferred voter (`--take-back`) is ready to have the leadership back.
//!
//! Each transfer interrupts the leader's work, so the voter must first respond steadily. That does
//! not show that it can do the work: its program may fail a second after each start. So a voter
//! that has led only briefly must wait, twice as long each time. Every member keeps that count,
//! because any of them may be the next leader.

use std::time::Duration;

use raft_core::NodeId;
use tracing::info;

use crate::backoff::Backoff;
use crate::member::context::Context;
use crate::member::markers::Marker;
use crate::member::node_map::NodeMap;
use crate::member::times;

#[derive(Debug, Default)]
pub(super) struct PreferredLeaders {
    /// The latest leader that this member has known, and since when.
    leader: Option<(NodeId, Duration)>,
    /// The preferred voters whose latest leadership was brief.
    failures: NodeMap<Failure>,
}

#[derive(Clone, Copy, Debug)]
struct Failure {
    at: Duration,
    backoff: Backoff,
}

impl Failure {
    fn wait(self) -> Duration {
        self.backoff
            .of(times::HEALTHY_TIME)
            .min(times::LONGEST_BACKOFF)
    }
}

/// The place of a voter among those that are preferred to this node.
fn place(cx: &Context, id: NodeId) -> Option<usize> {
    let mut before = cx
        .settings
        .take_back
        .iter()
        .take_while(|other| **other != cx.id);
    before.position(|other| *other == id)
}

impl PreferredLeaders {
    /// Judges the leadership of a preferred voter once another node has taken over.
    pub(super) fn on_leader(&mut self, cx: &Context) {
        let is_new = |id: &NodeId| self.leader.is_none_or(|(known, _)| known != *id);
        let Some(new) = cx.known_leader().filter(is_new) else {
            return;
        };
        let Some((old, since)) = self.leader.replace((new, cx.now)) else {
            return;
        };
        // It is no failure to be replaced by a voter that the operator prefers even more.
        let was_better =
            place(cx, old).is_some_and(|old| place(cx, new).is_none_or(|new| old < new));
        if cx.since(since) >= times::PROBATION_TIME {
            self.failures.remove(&old);
        } else if was_better {
            let at = cx.now;
            let mut backoff = Backoff::default();
            if let Some(earlier) = self.failures.get(&old) {
                backoff = earlier.backoff;
                backoff.double();
            }
            let failure = Failure { at, backoff };
            self.failures.insert(old, failure);
            cx.mark(Marker::TakeBackDelayed);
            let peer = old.0;
            let wait = failure.wait().as_secs_f64();
            info!(event = "take_back_delayed", node = cx.id.0, peer, wait);
        }
    }

    /// Whether `time` falls into the wait after a voter's brief leadership.
    pub(super) fn is_delayed(&self, id: NodeId, time: Duration) -> bool {
        let failure = self.failures.get(&id);
        failure.is_some_and(|failure| failure.at < time && time < failure.at + failure.wait())
    }

    /// Whether a preferred voter is responding, and so may soon be the successor.
    pub(super) fn has_candidate(&self, cx: &Context) -> bool {
        let mut preferred = cx
            .settings
            .take_back
            .iter()
            .take_while(|other| **other != cx.id);
        preferred.any(|id| cx.peer(*id).willing_since().is_some())
    }

    /// The place of a voter in the operator's order, once it has responded steadily and need not
    /// wait.
    pub(super) fn rank(&self, cx: &Context, id: NodeId) -> Option<u64> {
        let is_steady = cx.since(cx.peer(id).willing_since()?)
            >= times::PREFERRED_TIMEOUTS * cx.election_timeout();
        Some(place(cx, id).filter(|_| is_steady && !self.is_delayed(id, cx.now))? as u64)
    }
}
