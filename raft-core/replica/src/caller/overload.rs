//! Serves the clients that are still waiting, while a caller's commands time out.
//!
//! In an overload, the oldest command is about to time out. A queue that sends it first makes the members work only for clients that have
//! gone, and their retries sustain the overload after its cause has ended. Two rules prevent that, and both end with the timeouts:
//!
//! - The newest commands go first. A command that has outlasted all recent timeouts has a patient client, and goes before them.
//! - Only as many commands are in flight as get their results in time, because nothing can overtake a command that is in the log.

use std::time::Duration;

use crate::session::pending::NewestFirst;

/// A client that leaves sooner than this says nothing about the load.
pub(super) const LEAST_PATIENCE: Duration = Duration::from_millis(10);

/// A timeout is remembered for as long as its client has waited, but at least for this long.
const LEAST_MEMORY: Duration = Duration::from_secs(1);

/// One place in this many is for the oldest commands, if they have outlasted the latest timeout. After an outage even patient clients have
/// timed out. Without this share, they would then wait behind the others, and keep timing out.
const SHARE_OF_OLDEST: usize = 16;

/// A request was too slow if more than one in this many of its commands have timed out.
const TOLERATED_TIMEOUTS: usize = 8;

/// The limit grows by one part in this many for each round trip: quickly while that raises the throughput, and otherwise slowly.
const QUICK_GROWTH: usize = 2;
const SLOW_GROWTH: usize = 64;

/// Once a request takes two thirds of the timeout, slow growth pauses for this many timeouts after each step. For a small limit, even one
/// more command is a large step.
const GROWTH_PAUSE: u32 = 4;

#[derive(Clone, Default)]
pub(super) struct Overload {
    /// When it ends, unless another call times out.
    pub(super) until: Duration,
    /// How long the client of the latest timeout has waited.
    latest: Duration,
    /// The longest of the recent waits, and when it is forgotten.
    longest: (Duration, Duration),
    /// The commands that were sent since the oldest ones last had their share.
    credit: usize,
    /// `None` until a request has been too slow.
    limit: Option<Limit>,
}

#[derive(Clone, Copy)]
struct Limit {
    commands: usize,
    /// When it was last lowered. Earlier requests say nothing about its effect.
    since: Duration,
    /// The shortest timeout in the request that has lowered it.
    patience: Duration,
    /// The best throughput since then, as the time per command.
    best_pace: Duration,
    raised: Duration,
}

/// What a request shows about the load.
#[derive(Clone, Copy)]
pub(super) struct Sample {
    sent_at: Duration,
    commands: usize,
    /// How many commands were in flight then, including its own.
    in_flight: usize,
    /// How many of its commands have timed out, and the shortest of those waits.
    timeouts: usize,
    patience: Duration,
}

impl Sample {
    pub(super) fn new(commands: usize, in_flight: usize, now: Duration) -> Sample {
        Sample {
            sent_at: now,
            commands,
            in_flight,
            timeouts: 0,
            patience: Duration::MAX,
        }
    }

    pub(super) fn timed_out(&mut self, waited: Duration) {
        self.timeouts += 1;
        self.patience = self.patience.min(waited);
    }

    /// The time per command, if it ends now.
    fn pace(&self, now: Duration) -> Duration {
        now.saturating_sub(self.sent_at) / self.in_flight as u32
    }

    fn commands_within(&self, time: Duration, now: Duration) -> usize {
        usize::try_from(time.as_nanos() / self.pace(now).as_nanos().max(1)).unwrap_or(usize::MAX)
    }

    /// If its commands time out although it is quick, they have spent their time in the queue.
    pub(super) fn is_too_slow(&self, now: Duration) -> bool {
        self.timeouts * TOLERATED_TIMEOUTS > self.commands
            && now.saturating_sub(self.sent_at) > self.patience / 2
    }
}

/// Timers are imprecise, so only a time beyond this is really longer.
fn with_margin(time: Duration) -> Duration {
    time.saturating_add(time / 4)
}

impl Limit {
    fn raise(&mut self, sample: &Sample, now: Duration) {
        let (pace, in_flight) = (sample.pace(now), sample.in_flight);
        let is_close = now.saturating_sub(sample.sent_at) > self.patience * 2 / 3;
        let growth = if with_margin(pace) < self.best_pace {
            self.best_pace = pace;
            QUICK_GROWTH
        } else if is_close && now < self.raised + GROWTH_PAUSE * self.patience {
            return;
        } else {
            SLOW_GROWTH
        };
        // A few cheap commands, or a retry whose first copy has run, say little about many more.
        let safe = sample
            .commands_within(self.patience / 2, now)
            .min(2 * in_flight);
        let commands = safe.max(in_flight + in_flight.div_ceil(growth));
        if commands > self.commands {
            (self.commands, self.raised) = (commands, now);
        }
    }
}

impl Overload {
    pub(super) fn timed_out(&mut self, waited: Duration, now: Duration) {
        let until = now.saturating_add(waited.max(LEAST_MEMORY));
        let (longest, forgotten) = self.longest;
        if waited >= longest || now >= forgotten {
            self.longest = (waited, until);
        } else if with_margin(waited) >= longest {
            self.longest.1 = until;
        }
        self.latest = waited;
        self.until = self.until.max(until);
    }

    /// How many commands may be in flight. It is at least one.
    pub(super) fn limit(&self) -> usize {
        self.limit.map_or(usize::MAX, |it| it.commands)
    }

    pub(super) fn choice(&self, now: Duration) -> NewestFirst {
        NewestFirst {
            patient_before: now.saturating_sub(with_margin(self.longest.0)),
            oldest: self.credit / SHARE_OF_OLDEST,
            oldest_before: now.saturating_sub(with_margin(self.latest)),
        }
    }

    pub(super) fn sent(&mut self, commands: usize) {
        self.credit = self.credit % SHARE_OF_OLDEST + commands;
    }

    /// Adjusts the limit to a request that has ended. It aims at results within half of the clients' timeout.
    ///
    /// Only timeouts lower it. On slow disks a request may take longer than that however small it is, and a small limit would then be the
    /// cause of the overload.
    pub(super) fn measure(&mut self, sample: &Sample, now: Duration) {
        if self.limit.is_some_and(|it| sample.sent_at < it.since) {
            return;
        }
        if sample.is_too_slow(now) {
            self.limit = Some(Limit {
                // One quick growth follows, which makes a half of this third.
                commands: sample.commands_within(sample.patience / 3, now).max(1),
                since: now,
                patience: sample.patience,
                best_pace: Duration::MAX,
                raised: now,
            });
        } else if let Some(limit) = &mut self.limit {
            limit.raise(sample, now);
        }
    }
}
