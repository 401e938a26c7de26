//! Finds how many commands in flight still get their results within half of their clients' timeout.
//!
//! Only timeouts lower the limit, and only if the request has taken much longer than a
//! [`RoundTrip`]. On slow disks a request may be too slow for some clients however small it is, and
//! a small limit would then be the cause of the overload.

use std::time::Duration;

use super::{RoundTrip, with_margin};

/// A request was too slow if more than one in this many of its commands have timed out.
const TOLERATED_TIMEOUTS: usize = 8;

/// The limit grows by one part in this many for each round trip: quickly while that raises the
/// throughput, and otherwise slowly.
const QUICK_GROWTH: usize = 2;
const SLOW_GROWTH: usize = 64;

/// Once a request takes two thirds of the timeout, slow growth pauses for this many timeouts after
/// each step. For a small limit, even one more command is a large step.
const GROWTH_PAUSE: u32 = 4;

#[derive(Clone, Copy)]
pub(super) struct Limit {
    /// Unlimited until commands in flight have timed out.
    pub(super) commands: usize,
    /// When it was last lowered. Earlier requests say nothing about the effect.
    lowered: Duration,
    /// The shortest timeout in the request that has lowered it.
    patience: Duration,
    /// The best throughput since then, as the time per command.
    best_pace: Duration,
    raised: Duration,
}

/// What a request shows about the load.
#[derive(Clone, Copy)]
pub(super) struct Sample {
    since: Duration,
    commands: usize,
    /// How many commands were in flight when it was sent, including its own.
    pub(super) in_flight: usize,
    /// How many of its commands have timed out, and the shortest of those waits.
    timeouts: usize,
    patience: Duration,
}

impl Sample {
    pub(super) fn new(commands: usize, in_flight: usize, since: Duration) -> Sample {
        Sample {
            since,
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

    fn has_many_timeouts(&self) -> bool {
        self.timeouts * TOLERATED_TIMEOUTS > self.commands
    }

    fn age(&self, now: Duration) -> Duration {
        now.saturating_sub(self.since)
    }

    pub(super) fn per_command(&self, time: Duration) -> Duration {
        time / self.in_flight as u32
    }

    /// The time per command, if it ends now.
    fn pace(&self, now: Duration) -> Duration {
        self.per_command(self.age(now))
    }

    fn commands_within(&self, time: Duration, now: Duration) -> usize {
        usize::try_from(time.as_nanos() / self.pace(now).as_nanos().max(1)).unwrap_or(usize::MAX)
    }
}

impl Default for Limit {
    fn default() -> Limit {
        Limit::new(usize::MAX, Duration::ZERO, Duration::ZERO)
    }
}

impl Limit {
    pub(super) fn new(commands: usize, patience: Duration, now: Duration) -> Limit {
        Limit {
            commands: commands.max(1),
            lowered: now,
            patience,
            best_pace: Duration::MAX,
            raised: now,
        }
    }

    /// Starts from what was in flight when an outage began, which had been enough for the usual
    /// load. All that has queued up since would be too much for a slow state machine, and growing
    /// from a single command takes long on slow disks.
    pub(super) fn begin_at(&mut self, lost: &Sample) {
        if self.commands == usize::MAX && lost.has_many_timeouts() {
            *self = Limit::new(2 * lost.in_flight, lost.patience, lost.since);
        }
    }

    pub(super) fn lower(&mut self, sample: &Sample, now: Duration) {
        // If commands time out although their request is quick, they have spent their time in the
        // queue.
        let is_too_slow = sample.has_many_timeouts() && sample.age(now) > sample.patience / 2;
        if is_too_slow && sample.since >= self.lowered {
            // One quick growth follows, which turns this third into a half.
            let commands = sample.commands_within(sample.patience / 3, now);
            *self = Limit::new(commands, sample.patience, now);
        }
    }

    pub(super) fn raise(&mut self, sample: &Sample, round_trip: RoundTrip, now: Duration) {
        if sample.since < self.lowered {
            return;
        }
        let pace = sample.pace(now);
        let in_flight = sample.in_flight;
        let patience = round_trip.patience(self.patience);
        let is_close = sample.age(now) > patience * 2 / 3;
        let growth = if with_margin(pace) < self.best_pace {
            self.best_pace = pace;
            QUICK_GROWTH
        } else if is_close && now < self.raised + GROWTH_PAUSE * patience {
            return;
        } else {
            SLOW_GROWTH
        };
        let in_time = sample.commands_within(patience / 2, now);
        // A few cheap commands, or a retry whose first copy has run, say little about many more.
        let commands = in_time.clamp(in_flight + in_flight.div_ceil(growth), 2 * in_flight);
        if commands > self.commands {
            self.commands = commands;
            self.raised = now;
        }
    }
}
