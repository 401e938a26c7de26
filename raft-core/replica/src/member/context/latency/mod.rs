//! Measures how long this member's disk and its followers take to store entries, and adapts the
//! timeouts that include a sync.
//!
//! A fixed timeout cannot tell a hung disk from a slow one. If the storage that all members share
//! becomes slow, every leader would give up in turn, and nothing would be committed. So a sync
//! counts as hung only in comparison:
//!
//! | role | it falls silent when entries wait, and its disk has completed nothing for |
//! |---|---|
//! | leader | 2 T, and 5 times as long as a majority of its followers has taken meanwhile |
//! | leader, if they are usually slow too | also 8 times its own usual sync |
//! | follower, or a leader without such a majority | 20 T plus 8 of its usual syncs, because its silence rarely helps |
//!
//! A leader whose disk freezes beside healthy followers is thus replaced after 2 T. Safety depends
//! on none of these times. [`slow`](crate::member::leadership::slow) uses the same measurements to
//! replace a leader that is slow but not hung.

mod samples;
mod stalls;

use std::time::Duration;

use raft_core::message::AppendResult;
use raft_core::{LogIndex, NodeId};
use tracing::warn;

use super::Context;
use crate::member::markers::Marker;
use crate::member::node_map::NodeMap;
use crate::member::times;
use samples::Samples;
use stalls::Stalls;

/// A leader may take this many times as long as its followers, because one job may make several
/// syncs.
const FOLLOWER_FACTOR: u32 = 5;
/// One job may make this many syncs, for example if it creates a segment.
const SYNCS_PER_JOB: u32 = 8;
/// A node may make this many syncs to replace its files or its log. Setting a directory aside and
/// creating a new one takes about 40.
const SYNCS_PER_REBUILD: u32 = 64;
/// A follower takes up to this many syncs to acknowledge entries, except on rare occasions.
const SYNCS_PER_ACKNOWLEDGEMENT: u32 = 4;
/// One member is far slower than another if its disk or its link takes this many times as long,
/// plus a margin.
pub(crate) const SLOW_FACTOR: u32 = 4;

/// Whether a sync has taken far longer than another one.
pub(crate) fn is_slower(time: Duration, other: Duration) -> bool {
    time > SLOW_FACTOR * other + times::SLOW_SYNC_MARGIN
}

#[derive(Debug, Default)]
pub(crate) struct Latencies {
    own: Samples,
    followers: NodeMap<Follower>,
    /// When the log last completed a slow job, or a part of a deletion. Such a disk is not hung,
    /// however many jobs precede a write.
    progress_at: Duration,
    /// When entries were last seen waiting for this member's disk, and how long they had waited. A
    /// leader sends nothing meanwhile, so its followers need [some time](Context::aftermath)
    /// afterwards to end their silence.
    recent_wait: Duration,
    recent_wait_at: Duration,
    /// When the entries of a hung sync began to wait. The verdict stands until that sync ends,
    /// because a silent leader learns nothing.
    hung_since: Option<Duration>,
    /// How long a slow link delays the acknowledgement of entries. Without an allowance for it, a
    /// busy leader would give up each transfer before its successor could acknowledge the last
    /// entries.
    slow_link: Duration,
}

/// The time from sending entries to a follower until it acknowledges them. One message at a time is
/// measured.
#[derive(Clone, Copy, Debug, Default)]
struct Follower {
    samples: Samples,
    stalls: Stalls,
    /// The last entry of that message, and when it was sent.
    awaited: Option<(LogIndex, Duration)>,
    /// When it last sent a keepalive, as it does in each round while its sync is slow. Entries that
    /// were lost cause none.
    busy_at: Duration,
}

impl Follower {
    /// For how long it is known to have worked on the awaited entries.
    fn wait(&self) -> Duration {
        self.awaited.map_or(Duration::ZERO, |(_, sent)| {
            self.busy_at.saturating_sub(sent)
        })
    }
}

impl Latencies {
    /// Call this when entries leave for a follower. Time in the leader's queues says nothing about
    /// that follower.
    pub(crate) fn entries_sent(&mut self, to: NodeId, last: LogIndex, now: Duration) {
        let follower = self.followers.get_or_default(to);
        follower.awaited.get_or_insert((last, now));
    }

    pub(crate) fn set_progress(&mut self, at: Duration) {
        self.progress_at = at;
    }

    pub(crate) fn set_slow_link(&mut self, delay: Duration) {
        self.slow_link = delay;
    }

    pub(crate) fn leadership_lost(&mut self) {
        self.followers.clear();
    }
}

impl Context {
    fn oldest_sample(&self) -> Duration {
        self.now
            .saturating_sub(times::SAMPLE_TIMEOUTS * self.election_timeout())
    }

    /// How long the oldest unsynced entries have waited.
    pub(crate) fn sync_wait(&self) -> Duration {
        self.node
            .syncing_since()
            .map_or(Duration::ZERO, |since| self.since(since))
    }

    /// Whether entries have waited so long that this member should not campaign: as the leader it
    /// might have to fall silent at once.
    pub(crate) fn is_sync_overdue(&self) -> bool {
        self.sync_wait() > times::MIN_SYNC_HANG_TIMEOUTS * self.election_timeout()
    }

    /// How long this member's syncs take, unless there is a hiccup.
    pub(crate) fn usual_sync(&self) -> Duration {
        self.latencies.own.usual(self.oldest_sample())
    }

    /// How long the latest syncs have taken, however long ago they were, unless only one was slow.
    /// One long job may outlast all samples.
    pub(crate) fn steady_sync(&self) -> Duration {
        let own = &self.latencies.own;
        own.usual(Duration::ZERO)
            .min(own.latest(Duration::ZERO).unwrap_or_default())
    }

    /// A cautious estimate of the next sync. Unlike the usual time, it rises with the first slow
    /// sync.
    pub(crate) fn expected_sync(&self) -> Duration {
        let latest = self
            .latencies
            .own
            .latest(self.oldest_sample())
            .unwrap_or_default();
        latest
            .max(self.usual_sync())
            .min(times::MAX_OWN_SYNC_TIMEOUTS * self.election_timeout())
    }

    /// How long a job may take before it is unusual for this disk.
    pub(crate) fn disk_timeout(&self) -> Duration {
        let timeout = self.election_timeout();
        let usual = self
            .usual_sync()
            .min(times::MAX_OWN_SYNC_TIMEOUTS * timeout);
        (SYNCS_PER_JOB * usual).max(times::MIN_SYNC_HANG_TIMEOUTS * timeout)
    }

    /// How long a node with a disk like this one may take to create its files or to install a
    /// snapshot.
    pub(crate) fn rebuild_timeout(&self) -> Duration {
        let timeout = self.election_timeout();
        SYNCS_PER_REBUILD
            * self
                .steady_sync()
                .min(times::MAX_OWN_SYNC_TIMEOUTS * timeout)
    }

    pub(crate) fn follower_responded(&mut self, from: NodeId, result: AppendResult) {
        let now = self.now;
        let timeout = self.election_timeout();
        let round_trip = self.peer(from).heartbeat_round_trip();
        let own_sync = self.usual_sync().max(self.sync_wait());
        let Some(follower) = self.latencies.followers.get_mut(&from) else {
            return;
        };
        let AppendResult::Matched { through } = result else {
            return follower.awaited = None;
        };
        if through == LogIndex(0) {
            follower.busy_at = now;
        }
        let Some((_, sent)) = follower.awaited.take_if(|(last, _)| *last <= through) else {
            return;
        };
        let took = now.saturating_sub(sent);
        follower.samples.add(now, took);
        // A stall that this leader's disk has shared is no reason to keep the leadership here.
        let own_sync = own_sync.max(self.latencies.own.longest(sent));
        let sync = took.saturating_sub(round_trip);
        if is_slower(sync, own_sync) {
            follower.stalls.add(now, sync, timeout);
        }
    }

    /// Whether a follower's disk keeps stalling, however fast it is in between.
    pub(crate) fn stutters(&self, id: NodeId) -> bool {
        let follower = self.latencies.followers.get(&id);
        follower.is_some_and(|follower| follower.stalls.are_recurring(self.now))
    }

    /// How long a follower has taken to acknowledge its latest entries, or how long it is taking
    /// now if that is longer. `None` if it has acknowledged none lately.
    pub(crate) fn latency_of(&self, id: NodeId) -> Option<Duration> {
        let follower = self.latencies.followers.get(&id)?;
        let latest = follower.samples.latest(self.oldest_sample())?;
        Some(latest.max(follower.wait()))
    }

    /// For how long the entries that are being measured have been on their way to a follower.
    pub(crate) fn unacknowledged_for(&self, id: NodeId) -> Duration {
        let follower = self.latencies.followers.get(&id);
        let awaited = follower.and_then(|follower| follower.awaited);
        awaited.map_or(Duration::ZERO, |(_, sent)| self.since(sent))
    }

    /// Like [`latency_of`](Self::latency_of), but a single slow acknowledgement does not count.
    pub(crate) fn usual_latency_of(&self, id: NodeId) -> Duration {
        let Some(follower) = self.latencies.followers.get(&id) else {
            return Duration::ZERO;
        };
        let mut samples = follower.samples;
        samples.add(self.now, follower.wait());
        samples.usual(self.oldest_sample())
    }

    /// The time in which a majority of the voters could store entries without this leader. `None`
    /// if too few of them respond, or have a `latency`.
    pub(crate) fn latency_without_leader(
        &self,
        latency: impl Fn(NodeId) -> Option<Duration>,
    ) -> Option<Duration> {
        let members = self.state().membership();
        let others = members
            .voters()
            .filter(|id| *id != self.id && self.peer(*id).is_in_touch());
        let mut latencies: Vec<_> = others.filter_map(latency).collect();
        latencies.sort_unstable();
        latencies.get(members.majority() - 1).copied()
    }

    /// How much of this member's `sync` excuses a long job. Its slowness is no excuse beside
    /// followers that are known to be fast, unless a slow leader is meant to stay.
    fn excusable(&self, sync: Duration) -> Duration {
        let usual = |id| Some(self.latency_of(id)?.max(self.usual_latency_of(id)));
        let usual = self
            .latency_without_leader(usual)
            .filter(|_| !self.settings.keep_slow_leader);
        usual.map_or(sync, |usual| sync.min(usual))
    }

    /// Whether a job that took this long is [excusable](Self::excusable) as a whole.
    pub(crate) fn is_job_excusable(&self, took: Duration) -> bool {
        let sync = took / SYNCS_PER_JOB;
        self.excusable(sync) == sync
    }

    /// For how long commits may pause although this member's disk works.
    pub(crate) fn commit_timeout(&self) -> Duration {
        SYNCS_PER_JOB * self.expected_sync()
    }

    /// A write of the log or of the state file has ended.
    pub(crate) fn synced(&mut self, took: Duration) {
        self.latencies.own.add(self.now, took);
    }

    /// Forgets followers that have fallen silent, because their next acknowledgement would measure
    /// the silence. Called once per election timeout.
    pub(crate) fn forget_silent_followers(&mut self) {
        let mut followers = std::mem::take(&mut self.latencies.followers);
        followers.retain(|id, _| self.peer(*id).is_in_touch());
        self.latencies.followers = followers;
    }

    /// Gives the core its timeouts. Call this from time to time, and before each step while a sync
    /// [takes long](Self::sync_wait).
    pub(crate) fn adapt_timeouts(&mut self) {
        let since = self.node.syncing_since();
        if since.is_some() && since == self.latencies.hung_since {
            return;
        }
        let wait = self.sync_wait();
        let since_or_now = since.unwrap_or(self.now);
        let stall_timeout = self.latencies.progress_at.saturating_sub(since_or_now)
            + self.stall_timeout(since_or_now);
        if wait > self.latencies.recent_wait
            || self.since(self.latencies.recent_wait_at) > self.aftermath()
        {
            self.latencies.recent_wait = wait;
            self.latencies.recent_wait_at = self.now;
        }
        let sync_time = self.latencies.recent_wait
            + self.latencies.slow_link
            + SYNCS_PER_ACKNOWLEDGEMENT * self.expected_sync();
        let least = times::MIN_SYNC_HANG_TIMEOUTS * self.election_timeout();
        self.require(
            stall_timeout >= least,
            "a hiccup of the disk silences no member",
        );
        self.node.allow_for_slow_disks(sync_time, stall_timeout);
        if wait > stall_timeout {
            self.latencies.hung_since = since;
            let remedy = "check this node's disk; the node is silent until the write ends";
            warn!(
                event = "log_write_hangs",
                node = self.id.0,
                seconds = wait.as_secs_f64(),
                remedy
            );
        } else if self.leads() && self.is_sync_overdue() {
            self.mark(Marker::SlowSyncTolerated);
        }
    }

    /// For how long a wait for this member's disk can keep its followers silent after it has ended.
    /// The entries that have queued up meanwhile may need another sync before they leave, and the
    /// followers must store them.
    fn aftermath(&self) -> Duration {
        let timeout = self.election_timeout();
        let sync = self
            .steady_sync()
            .min(times::MAX_OWN_SYNC_TIMEOUTS * timeout);
        times::MIN_SYNC_HANG_TIMEOUTS * timeout + SYNCS_PER_ACKNOWLEDGEMENT * sync
    }

    /// How long the disk may complete nothing, while entries have waited for it `since` this time.
    fn stall_timeout(&self, since: Duration) -> Duration {
        // A follower that has shown no slowness since then may be waiting for entries that this
        // leader cannot read from its hung disk.
        let latency = |id| {
            let follower = self
                .latencies
                .followers
                .get(&id)
                .copied()
                .unwrap_or_default();
            let wait = follower.wait().min(follower.busy_at.saturating_sub(since));
            Some(wait.max(follower.samples.latest_part_after(since)))
        };
        let timeout = self.election_timeout();
        let own = self
            .usual_sync()
            .max(self.steady_sync())
            .min(times::MAX_OWN_SYNC_TIMEOUTS * timeout);
        let uncompared = times::HANG_TIMEOUTS * timeout + SYNCS_PER_JOB * own;
        let Some(others) = self.latency_without_leader(latency) else {
            return uncompared;
        };
        let accustomed = SYNCS_PER_JOB * self.excusable(own);
        let comparable =
            (FOLLOWER_FACTOR * others).min(others + times::MAX_EXTRA_SYNC_TIMEOUTS * timeout);
        comparable
            .max(accustomed)
            .clamp(times::MIN_SYNC_HANG_TIMEOUTS * timeout, uncompared)
    }
}
