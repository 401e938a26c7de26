//! A simulated machine, and the jobs and timers of its process.

use core::ops::RangeInclusive;
use core::time::Duration;
use std::collections::VecDeque;

use raft_core::NodeId;
use raft_replica::member::{Done, Input, Job, Lane, LinkEvent, Packet, Settings, View};

use super::claims::Counter;
use super::dir::SimDir;
use super::placement::Placement;
use super::programs::Supervisor;
use super::senders::Sender;
use crate::random::{Random, Stream};
use crate::time::{LocalTime, Time, nanos};
use crate::world::Clock;

pub(super) const NEVER: Time = Time::from_nanos(u64::MAX);
pub(super) const LANES: [Lane; 5] = [
    Lane::State,
    Lane::Log,
    Lane::Apply,
    Lane::Image,
    Lane::Transfer,
];

/// How a process dies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Crash {
    /// Only the process dies. The machine keeps its page cache.
    Kill,
    /// All unsynced changes to file contents and names are lost.
    PowerCut,
    /// A random part of the unsynced changes is lost.
    TornPowerCut,
}

/// When a process dies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Moment {
    /// During the next job of this lane that writes: after this many writes and syncs, or at the
    /// end of the job if it makes fewer.
    InJob(Lane, u64),
    /// During the next start, after this many writes and syncs.
    InStart(u64),
    /// Right after sending a packet, when this many others have been sent first.
    AfterSends(u64),
}

/// The counters of a node, accumulated over all its restarts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Counts {
    /// Attempts to start.
    pub starts: u32,
    /// Sent packets, excluding Raft responses.
    pub requests: u64,
    /// The bytes of all sent packets.
    pub bytes: u64,
    /// Received chunks of snapshots and of long frames.
    pub pieces: u64,
    /// Snapshots that were received completely.
    pub snapshots: u64,
}

impl Counts {
    pub(super) fn received(&mut self, input: &Input) {
        match input {
            Input::Packet {
                packet: Packet::BulkEnded { complete: true },
                ..
            } => self.snapshots += 1,
            Input::Packet {
                packet: Packet::Bulk(_),
                ..
            }
            | Input::Link {
                event: LinkEvent::Receiving,
                ..
            } => self.pieces += 1,
            _ => {}
        }
    }
}

/// An item in the queue of a lane.
pub(super) enum LaneItem {
    Job(Job),
    /// The result of a job whose slow syncs have not returned yet.
    Result(Done),
}

/// A CPU quota. Like a throttled container, the process runs only in the first part of each period.
#[derive(Clone, Copy)]
pub(super) struct CpuQuota {
    pub(super) quota: Duration,
    pub(super) period: Duration,
}

pub(super) struct Host {
    pub(super) settings: Settings,
    pub(super) dir: SimDir,
    /// The next start restores this image.
    pub(super) backup: Option<Vec<u8>>,
    pub(super) clock: Clock,
    pub(super) counts: Counts,
    pub(super) scheduled_crash: Option<(Moment, Crash)>,
    /// The latest view, while the process exists.
    pub(super) view: Option<View>,
    /// The nodes whose addresses the member has passed to its transport.
    pub(super) peers: Vec<NodeId>,
    /// Why the last process exited by itself, or failed to start.
    pub(super) error: Option<String>,
    pub(super) is_paused: bool,
    /// The disk id of the latest process.
    pub(super) disk: u64,
    /// A part of the error with which the process may exit, or fail to start.
    pub(super) expected_error: Option<String>,
    /// The counter in its latest handshake.
    pub(super) announced: Option<Counter>,
    pub(super) placement: Placement,
    pub(super) drops_handshakes: bool,
    /// When one of its processes was last told to stop in order.
    pub(super) told_to_stop: Option<Time>,
    /// Whether the member has stopped, and is only waiting for its jobs to finish.
    pub(super) is_stopping: bool,
    pub(super) wake: Time,
    pub(super) stalled: [bool; LANES.len()],
    pub(super) durations: [RangeInclusive<Duration>; LANES.len()],
    /// The time that each sync adds to a job.
    pub(super) sync_time: Option<RangeInclusive<Duration>>,
    /// The time that each byte of its entries adds to a job of the state machine.
    pub(super) apply_time: Duration,
    pub(super) cpu_quota: Option<CpuQuota>,
    /// A larger packet to or from this machine breaks its connection.
    pub(super) largest_packet: usize,
    /// When it has last sent a packet that was too large for either end.
    pub(super) oversized_packet_at: Option<Time>,
    /// Whether the current process was told that its database is damaged.
    pub(super) knows_damage: bool,
    /// `None` unless the current process acts as the `raft` binary.
    pub(super) supervisor: Option<Supervisor>,
    pub(super) sender: Sender,
    jobs: [VecDeque<LaneItem>; LANES.len()],
    /// When the first job of each lane ends.
    ends: [Time; LANES.len()],
    random: Random,
}

impl Host {
    pub(super) fn new(settings: Settings, jobs: &RangeInclusive<Duration>, seed: u64) -> Self {
        let stream = Stream::Disk {
            index: settings.config.id().0 as usize,
        };
        let mut random = Random::new(seed, stream);
        Host {
            settings,
            dir: SimDir::new(Random::new(!seed, stream)),
            clock: Clock::new(LocalTime::from_nanos(random.below(1 << 40))),
            backup: None,
            counts: Counts::default(),
            scheduled_crash: None,
            view: None,
            peers: Vec::new(),
            error: None,
            is_paused: false,
            disk: 0,
            expected_error: None,
            announced: None,
            placement: Placement::Configured,
            drops_handshakes: false,
            told_to_stop: None,
            is_stopping: false,
            wake: NEVER,
            stalled: [false; LANES.len()],
            durations: LANES.map(|_| jobs.clone()),
            sync_time: None,
            apply_time: Duration::ZERO,
            cpu_quota: None,
            largest_packet: usize::MAX,
            oversized_packet_at: None,
            knows_damage: false,
            supervisor: None,
            sender: Sender::default(),
            jobs: Default::default(),
            ends: [NEVER; LANES.len()],
            random,
        }
    }

    pub(super) fn new_dir(&mut self) -> SimDir {
        SimDir::new(Random::new(
            self.random.below(u64::MAX),
            Stream::Disk { index: 0 },
        ))
    }

    pub(super) fn draw_duration(&mut self, longest: Duration) -> Duration {
        Duration::from_nanos(self.random.below(nanos(longest)))
    }

    pub(super) fn runs(&self) -> bool {
        self.view.is_some() && !self.is_paused
    }

    pub(super) fn local_time(&self, now: Time) -> Duration {
        Duration::from_nanos(self.clock.read(now).as_nanos())
    }

    /// When the next job finishes or the member's timer fires.
    pub(super) fn due(&self, now: Time) -> Time {
        if !self.runs() {
            return NEVER;
        }
        let mut due = self.wake;
        for lane in 0..LANES.len() {
            if self.ends[lane] < due && !self.stalled[lane] {
                due = self.ends[lane];
            }
        }
        match self.cpu_quota {
            Some(_) => self.scheduled_at(due.max(now)),
            None => due,
        }
    }

    /// The first moment from `time` on at which the CPU quota lets the process run.
    pub(super) fn scheduled_at(&self, time: Time) -> Time {
        let Some(CpuQuota { quota, period }) = self.cpu_quota.filter(|_| time != NEVER) else {
            return time;
        };
        match time.as_nanos() % nanos(period) {
            elapsed if elapsed < nanos(quota) => time,
            elapsed => time + Duration::from_nanos(nanos(period) - elapsed),
        }
    }

    pub(super) fn push_job(&mut self, job: Job, now: Time) {
        let lane = job.lane() as usize;
        // A driver may merge waiting jobs, as the real one does for a database. Every second
        // process does that here.
        let merges = self.counts.starts.is_multiple_of(2) && self.jobs[lane].len() > 1;
        let job = match self.jobs[lane].back_mut() {
            Some(LaneItem::Job(waiting)) if merges => waiting.merge(job),
            _ => Some(job),
        };
        let Some(job) = job else { return };
        self.jobs[lane].push_back(LaneItem::Job(job));
        if self.jobs[lane].len() == 1 {
            self.begin_job(lane, now);
        }
    }

    fn begin_job(&mut self, lane: usize, now: Time) {
        let range = &self.durations[lane];
        let duration = self
            .random
            .between(nanos(*range.start()), nanos(*range.end()));
        let bytes = match self.jobs[lane].front() {
            Some(LaneItem::Job(job)) => job.applied_bytes(),
            _ => 0,
        };
        self.ends[lane] = now + Duration::from_nanos(duration) + self.apply_time * bytes as u32;
    }

    /// Whether the state machine is working through the commands of a job, as opposed to being idle
    /// or stuck in one call.
    pub(super) fn is_applying(&self) -> bool {
        let lane = Lane::Apply as usize;
        !self.apply_time.is_zero()
            && !self.stalled[lane]
            && matches!(self.jobs[lane].front(), Some(LaneItem::Job(job)) if job.applied_bytes() > 0)
    }

    /// Removes an item whose time has elapsed. The caller runs a job, so all its effects happen at
    /// this instant.
    pub(super) fn pop_job(&mut self, now: Time) -> Option<LaneItem> {
        let lane = (0..LANES.len()).find(|lane| self.ends[*lane] <= now && !self.stalled[*lane])?;
        self.ends[lane] = NEVER;
        let item = self.jobs[lane].pop_front();
        if !self.jobs[lane].is_empty() {
            self.begin_job(lane, now);
        }
        item
    }

    /// Blocks a lane for the time of the syncs that its latest job has made. Returns the result if
    /// they take no time.
    pub(super) fn wait_for_syncs(
        &mut self,
        lane: Lane,
        done: Done,
        syncs: u64,
        now: Time,
    ) -> Option<Done> {
        let Some(range) = self.sync_time.as_ref().filter(|_| syncs > 0) else {
            return Some(done);
        };
        let times = (0..syncs).map(|_| {
            self.random
                .between(nanos(*range.start()), nanos(*range.end()))
        });
        self.ends[lane as usize] = now + Duration::from_nanos(times.sum());
        self.jobs[lane as usize].push_front(LaneItem::Result(done));
        None
    }

    /// Makes the disk fast again, including the syncs in progress.
    pub(super) fn end_slow_syncs(&mut self, now: Time) {
        self.sync_time = None;
        for (items, end) in self.jobs.iter().zip(&mut self.ends) {
            if let Some(LaneItem::Result(_)) = items.front() {
                *end = now.min(*end);
            }
        }
    }

    pub(super) fn has_finished(&self) -> bool {
        self.is_stopping && self.jobs.iter().all(VecDeque::is_empty)
    }

    pub(super) fn end_process(&mut self) {
        self.view = None;
        self.supervisor = None;
        self.sender = Sender::default();
        self.scheduled_crash = None;
        self.is_paused = false;
        self.is_stopping = false;
        self.jobs = Default::default();
        self.ends = [NEVER; LANES.len()];
    }
}
