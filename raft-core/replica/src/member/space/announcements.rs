//! Tells clients and peers when this member or a majority is short of space. An announcement
//! expires unless it is repeated.

use std::time::Duration;

use raft_core::{LogIndex, NodeId};

use crate::invariants::{Violation, ensure};
use crate::member::context::Context;
use crate::member::io::{News, Notice};
use crate::member::links::Links;
use crate::member::peers::Peer;
use crate::member::times;
use crate::member::wire::frames::ControlMessage;

#[derive(Default)]
pub(crate) struct Announcements {
    /// On the leader: whether it can commit only with the help of a full follower.
    is_majority_full: bool,
    /// On the leader: its commit index at the latest tick.
    earlier_commit: LogIndex,
    /// On a follower: the first and the latest of the leader's current series of announcements.
    full_leader: Option<(Duration, Duration)>,
    next_announcement: Duration,
    next_tightness: Duration,
    last_writes: LastWrites,
}

/// A full leader transfers its leadership, and stops its program for that. A program that could not
/// save its progress then would lose it, or retry until it is killed. So the leader's own clients
/// may write during the stop, for as long as the leader admits their requests.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum LastWrites {
    /// No program is being stopped.
    #[default]
    NotDue,
    Accepted,
    /// They would not fit, so the clients refuse them for the rest of this stop.
    Refused,
}

impl Announcements {
    pub(crate) fn check(&self, cx: &Context) -> Result<(), Violation> {
        ensure(
            cx.leads() || !cx.peers().is_any_full(),
            "only the leader counts full followers",
        )?;
        ensure(
            self.last_writes != LastWrites::Accepted || !self.is_majority_full,
            "no client may write while a majority is full",
        )?;
        ensure(
            !self.is_majority_full || cx.peers().is_any_full(),
            "writes are refused only while a disk is full",
        )
    }

    pub(super) fn is_majority_full(&self) -> bool {
        self.is_majority_full
    }

    pub(super) fn announce_tightness(&mut self, cx: &mut Context, links: &mut Links) {
        if let Some(leader) = cx.known_leader().filter(|id| *id != cx.id)
            && self.next_tightness <= cx.now
        {
            self.next_tightness = cx.now + cx.election_timeout();
            links.send_control(cx, leader, ControlMessage::FollowerIsTight);
        }
    }

    /// The size of the entries that a leader may leave uncommitted. A follower that is not full has
    /// space for the reserve. If the leader accepted more, a deletion behind those entries might
    /// never be committed.
    pub(crate) fn uncommitted_limit(&self, cx: &Context) -> usize {
        let limits = &cx.settings.limits;
        if cx.peers().is_any_tight() {
            limits.uncommitted.min(limits.segment() as usize)
        } else {
            limits.uncommitted
        }
    }

    /// Returns whether the leader has been full for so long that any follower with free space
    /// should take over.
    pub(super) fn leader_is_full(&mut self, cx: &mut Context) -> bool {
        cx.notify(Notice::Caller(News::Full));
        let series = self
            .full_leader
            .filter(|(_, at)| cx.since(*at) < times::FULL_REPORT_LIFETIME);
        let first = series.map_or(cx.now, |(first, _)| first);
        self.full_leader = Some((first, cx.now));
        cx.since(first) >= times::TAKEOVER_TIMEOUTS * cx.election_timeout()
    }

    /// Makes clients refuse new writes while this member or a majority is full. A command that is
    /// refused before it is sent has a clear outcome, and does not hold up the deletions behind it
    /// in its session.
    pub(super) fn update(&mut self, cx: &mut Context, links: &mut Links, is_full: bool) {
        let is_full_follower = |peer: &Peer<'_>| peer.id != cx.id && peer.is_full();
        let can_store = |peer: &Peer<'_>| !is_full_follower(peer) && peer.is_in_touch();
        self.is_majority_full = cx.voters().any(|peer| is_full_follower(&peer))
            && cx.voters().filter(can_store).count() < cx.state().membership().majority();
        if self.is_majority_full {
            self.end_last_writes(cx);
        }
        if !is_full && !self.is_majority_full || cx.now < self.next_announcement {
            return;
        }
        self.next_announcement = cx.now + times::FULL_REPORT_INTERVAL;
        if self.last_writes != LastWrites::Accepted {
            cx.notify(Notice::Caller(News::Full));
        }
        if cx.leads() {
            for follower in cx.state().membership().peers_of(cx.id).collect::<Vec<_>>() {
                links.send_control(cx, follower, ControlMessage::Full);
            }
        } else if let Some(leader) = cx.known_leader() {
            links.send_control(cx, leader, ControlMessage::FollowerIsFull);
        }
    }

    /// Call this before the driver learns that it must stop the leader's program. `has_headroom`
    /// says whether a small write would fit.
    pub(super) fn follow_program(
        &mut self,
        cx: &mut Context,
        is_stopping: bool,
        has_headroom: bool,
    ) {
        self.last_writes = match self.last_writes {
            _ if !is_stopping => LastWrites::NotDue,
            LastWrites::NotDue if has_headroom && !self.is_majority_full => {
                cx.notify(Notice::Caller(News::LastWrites(true)));
                LastWrites::Accepted
            }
            LastWrites::NotDue => LastWrites::Refused,
            unchanged => unchanged,
        };
    }

    /// Makes the leader's own clients refuse writes again, because it rejects their requests.
    pub(crate) fn end_last_writes(&mut self, cx: &mut Context) {
        if self.last_writes == LastWrites::Accepted {
            self.last_writes = LastWrites::Refused;
            cx.notify(Notice::Caller(News::LastWrites(false)));
        }
    }

    pub(crate) fn tick(&mut self, cx: &Context) {
        self.earlier_commit = cx.state().commit();
    }

    /// Whether a majority of the voters other than `id` has shown that it can store the committed
    /// entries. A follower that lags may turn out to be full, and a removal cannot be undone.
    pub(crate) fn is_stored_without(&self, cx: &Context, id: NodeId) -> bool {
        let others = || {
            cx.state()
                .membership()
                .voters()
                .filter(|voter| *voter != id)
        };
        let has_entries = |id: &NodeId| {
            *id == cx.id
                || cx
                    .peer(*id)
                    .progress()
                    .is_some_and(|progress| progress.matched >= self.earlier_commit)
        };
        2 * others().filter(has_entries).count() > others().count()
    }
}
