//! Reports a leader that is much slower than its followers.
//!
//! A leader reports a commit only after its own sync, and proposes nothing while too many entries
//! wait for its state machine. So its slow disk or its stuck state machine delays the clients of
//! all members, although a healthy majority exists. So does its [slow link](super::slow_link).
//!
//! A [transfer](super::succession) interrupts the leader's work, so it needs evidence that it will
//! help: the slowness must last for seconds, and the followers must have shown that they are much
//! faster.

use std::time::Duration;

use raft_core::NodeId;

use super::quorum_rtt::QuorumRtts;
use super::slow_link;
use super::succession::Reason;
use crate::member::context::Context;
use crate::member::context::latency::is_slower;
use crate::member::node_map::NodeMap;
use crate::member::peers::Peer;
use crate::member::times;

/// Fast time counts this many times as much as slow time, so a disk must be slow for more than two
/// thirds of the time. At one half, a few hiccups in a row would move the leadership, and so would
/// followers that stall as long as the leader, but at other moments.
const FAST_WEIGHT: u32 = 2;
/// The slow time must exceed the fast time by this many slow syncs. Anything less is a hiccup.
const MIN_SLOW_SYNCS: u32 = 3;
/// The surplus is limited to this many slow syncs, so that a streak ends soon after the disk has
/// recovered.
const MAX_SLOW_SYNCS: u32 = 8;

/// What a leader knows about its own state machine.
pub(crate) trait Fitness {
    /// Whether the leader's state machine keeps up with the commits.
    fn is_caught_up(&self, cx: &Context) -> bool;
    /// Whether a member's state [differs](crate::member::comparison::divergence) from the
    /// majority's, or its database is damaged.
    fn should_not_lead(&self, cx: &Context, id: NodeId) -> bool;
    /// Whether the leader is writing or sending an export of its database.
    fn is_exporting(&self) -> bool;
    /// Whether a member waits for an export that hangs or keeps failing.
    fn is_export_blocked(&self, cx: &Context) -> bool;
    /// The size of the entries that wait for the leader's state machine.
    fn backlog(&self) -> usize;
}

#[derive(Debug, Default)]
pub(crate) struct SlowLeader {
    streak: Option<Streak>,
    /// Since when the state machine has not kept up.
    behind_since: Option<Duration>,
    /// Since when no majority of the voters has applied the commits.
    minority_since: Option<Duration>,
    /// The voters that would lead better because of their links: since when, and their latest
    /// quorum RTT.
    closer: NodeMap<(Duration, Duration)>,
    /// Since when this leader has shown no sign of slowness.
    healthy_since: Duration,
    is_latest_sync_slow: bool,
}

/// A period in which the leader's disk was slow for most of the time.
///
/// Syncs are weighed by their time. A disk that stalls for most of each second completes hundreds
/// of fast syncs for each slow one.
#[derive(Clone, Copy, Debug)]
struct Streak {
    began: Duration,
    /// When the latest slow sync ended, and when the latest sync of any kind did.
    latest_slow: Duration,
    latest: Duration,
    slow_syncs: u32,
    slow_time: Duration,
    /// The time of the slow syncs, less the weighted time in which the disk was fast.
    surplus: Duration,
}

impl Streak {
    fn new(began: Duration) -> Streak {
        Streak {
            began,
            latest_slow: began,
            latest: began,
            slow_syncs: 0,
            slow_time: Duration::ZERO,
            surplus: Duration::ZERO,
        }
    }

    fn mean_slow_sync(&self) -> Duration {
        self.slow_time / self.slow_syncs
    }

    fn after_slow_sync(mut self, now: Duration, took: Duration) -> Streak {
        self.latest_slow = now;
        self.latest = now;
        self.slow_syncs = self.slow_syncs.saturating_add(1);
        self.slow_time += took;
        self.surplus = (self.surplus + took).min(MAX_SLOW_SYNCS * self.mean_slow_sync());
        self
    }

    /// A fast sync stands for all the time since the previous sync, or rare hiccups would add up on
    /// a leader that is mostly idle. But it outweighs no more than one slow sync, because a long
    /// pause says nothing about the disk. Neither does the time for which its entries waited while
    /// the disk was `busy` with a long job, because a stall may have hit that job.
    fn after_fast_sync(mut self, now: Duration, busy: Duration) -> Option<Streak> {
        let fast_time = now.saturating_sub(self.latest).saturating_sub(busy);
        let weight = (FAST_WEIGHT * fast_time).min(self.mean_slow_sync());
        self.latest = now;
        self.surplus = self.surplus.saturating_sub(weight);
        (!self.surplus.is_zero()).then_some(self)
    }

    fn has_lasted(&self) -> bool {
        self.surplus >= MIN_SLOW_SYNCS * self.mean_slow_sync()
            && self.latest.saturating_sub(self.began) >= times::MIN_SLOW_TIME
    }
}

/// Whether the followers' disks are much faster than this sync of the leader, and it also outlasts
/// the network's share of a commit.
fn is_slow_sync(cx: &Context, took: Duration) -> bool {
    let commit = cx.latency_without_leader(|id| cx.latency_of(id));
    let sync = cx.latency_without_leader(|id| {
        Some(
            cx.latency_of(id)?
                .saturating_sub(cx.peer(id).heartbeat_round_trip()),
        )
    });
    commit
        .zip(sync)
        .is_some_and(|(commit, sync)| took > 2 * commit && is_slower(took, sync))
}

/// Whether a follower's disk is much slower than the leader's, either steadily or in stalls.
pub(super) fn has_slower_disk(cx: &Context, id: NodeId) -> bool {
    let sync = cx
        .usual_latency_of(id)
        .saturating_sub(cx.peer(id).heartbeat_round_trip());
    is_slower(sync, cx.usual_sync()) || cx.stutters(id)
}

/// Whether a follower's state machine has not been behind lately.
pub(super) fn has_kept_up(cx: &Context, id: NodeId) -> bool {
    let is_over = |at| cx.since(at) >= times::HEALTHY_TIME;
    cx.peer(id).report().is_some() && cx.peer(id).record().lagged_at.is_none_or(is_over)
}

/// Whether a voter receives this leader's commits, and keeps up with them.
fn applies(cx: &Context, fitness: &impl Fitness, voter: Peer<'_>) -> bool {
    if voter.id == cx.id {
        fitness.is_caught_up(cx)
    } else {
        voter.responds() && !voter.is_behind()
    }
}

/// Whether a majority of the voters would apply the commits if this follower led.
pub(super) fn reaches_majority(cx: &Context, fitness: &impl Fitness, follower: Peer<'_>) -> bool {
    let would_apply = |peer: &Peer<'_>| {
        applies(cx, fitness, *peer) || peer.id != cx.id && follower.bridges_to(*peer)
    };
    cx.voters().filter(would_apply).count() >= cx.state().membership().majority()
}

impl SlowLeader {
    pub(super) fn leadership_gained(&mut self, now: Duration) {
        self.streak = None;
        self.behind_since = None;
        self.minority_since = None;
        self.closer.clear();
        self.healthy_since = now;
    }

    /// The leader has synced entries. Only a slow sync can give a reason, so that an old hiccup
    /// never does.
    pub(super) fn synced(
        &mut self,
        cx: &Context,
        took: Duration,
        busy: Duration,
    ) -> Option<Reason> {
        self.is_latest_sync_slow = took > times::SLOW_SYNC_MARGIN && is_slow_sync(cx, took);
        if !self.is_latest_sync_slow {
            self.streak = self
                .streak
                .and_then(|streak| streak.after_fast_sync(cx.now, busy));
            return None;
        }
        let gap = times::SAMPLE_TIMEOUTS * cx.election_timeout();
        let earlier = self
            .streak
            .filter(|streak| cx.since(streak.latest_slow) <= gap);
        let streak = earlier
            .unwrap_or(Streak::new(cx.now.saturating_sub(took)))
            .after_slow_sync(cx.now, took);
        self.streak = Some(streak);
        self.healthy_since = cx.now;
        streak.has_lasted().then_some(Reason::SlowDisk)
    }

    /// Checks the leader's state machine. It delays only the leader's own clients until its backlog
    /// nears the limit.
    pub(super) fn tick(&mut self, cx: &Context, fitness: &impl Fitness) -> Option<Reason> {
        if fitness.is_caught_up(cx) || fitness.backlog() == 0 {
            self.behind_since = None;
            return None;
        }
        self.healthy_since = cx.now;
        let has_lasted = cx.since(*self.behind_since.get_or_insert(cx.now)) >= times::MIN_SLOW_TIME;
        (has_lasted && fitness.backlog() >= cx.settings.limits.uncommitted / 2)
            .then_some(Reason::StuckStateMachine)
    }

    /// Checks that a majority of the voters applies the commits. A voter whose state machine is
    /// stuck still votes and stores entries, so it can keep a leader in office that is cut off from
    /// the healthy ones.
    pub(super) fn count_appliers(
        &mut self,
        cx: &Context,
        fitness: &impl Fitness,
    ) -> Option<Reason> {
        let appliers = cx.voters().filter(|peer| applies(cx, fitness, *peer));
        if appliers.count() >= cx.state().membership().majority() {
            self.minority_since = None;
            return None;
        }
        self.healthy_since = cx.now;
        let since = *self.minority_since.get_or_insert(cx.now);
        (cx.since(since) >= times::MIN_SLOW_TIME).then_some(Reason::CutOff)
    }

    /// Compares the leader's links with those of the other voters. Called once per election
    /// timeout.
    pub(super) fn compare_links(
        &mut self,
        cx: &Context,
        quorum_rtts: &QuorumRtts,
    ) -> Option<Reason> {
        let closer = |id| {
            let quorum_rtt = slow_link::better_quorum_rtt(cx, quorum_rtts, id)?;
            let since = self.closer.get(&id).map_or(cx.now, |(since, _)| *since);
            Some((id, (since, quorum_rtt)))
        };
        let others = cx.state().membership().voters().filter(|id| *id != cx.id);
        self.closer = others.filter_map(closer).collect();
        if self.closer.is_empty() {
            return None;
        }
        self.healthy_since = cx.now;
        Some(Reason::SlowLink)
    }

    /// Checks the leader's exports. One that is under way may still turn out to hang.
    pub(super) fn watch_exports(&mut self, cx: &Context, fitness: &impl Fitness) -> Option<Reason> {
        let is_blocked = fitness.is_export_blocked(cx);
        if is_blocked || fitness.is_exporting() {
            self.healthy_since = cx.now;
        }
        is_blocked.then_some(Reason::BlockedExport)
    }

    /// Whether this leader has shown no sign of slowness for a while. An idle one shows nothing
    /// about its disk, so its latest sync counts.
    pub(super) fn is_healthy(&self, cx: &Context) -> bool {
        !self.is_latest_sync_slow && cx.since(self.healthy_since) >= times::HEALTHY_TIME
    }

    /// The quorum RTT of a voter that has been closer to a majority for long enough.
    pub(super) fn lasting_advantage(
        &self,
        cx: &Context,
        quorum_rtts: &QuorumRtts,
        id: NodeId,
    ) -> Option<Duration> {
        let (since, quorum_rtt) = *self.closer.get(&id)?;
        (cx.since(since) >= times::CLOSER_PERIODS * quorum_rtts.period).then_some(quorum_rtt)
    }
}
