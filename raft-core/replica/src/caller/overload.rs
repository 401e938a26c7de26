//! Serves the clients that are still waiting, while a caller's commands time out.
//!
//! In an overload, the oldest command is about to time out. A queue that sends it first makes the
//! members work only for clients that have gone, and their retries sustain the overload after its
//! cause has ended. Three rules prevent that, and all end with the timeouts:
//!
//! - The newest commands go first.
//! - Only as many commands are in flight as get their results in time, because nothing can overtake
//!   a command that is in the log.
//! - A command that has outlasted the timeouts of others is *patient*. Such commands go before the
//!   newest, and have a limit of their own. Otherwise clients that leave before any result could
//!   arrive would close the window for everyone.
//!
//! By the first timeout, a burst could have filled the log with the work of many timeouts. So a
//! [`Precaution`] precedes these rules.

mod limit;

use std::time::Duration;

use crate::session::pending::{Choice, NewestFirst};
use limit::{Limit, Sample};

/// A client that leaves sooner than this says nothing about the load.
pub(super) const LEAST_PATIENCE: Duration = Duration::from_millis(10);

/// A timeout is remembered for as long as its client has waited, but at least for this long.
const LEAST_MEMORY: Duration = Duration::from_secs(1);

/// The limits treat every timeout as at least this many round trips. A request then counts as too
/// slow only if it has spent most of its time in a queue, although it also waits for the syncs of
/// others, and for that of its own member.
const LEAST_ROUND_TRIPS: u32 = 16;

/// How long a request takes if it does not queue. A smaller window cannot shorten that time, and
/// would only serve fewer clients.
///
/// It is the lower of two estimates, because each can include a queue that the other does not.
#[derive(Clone, Copy, Default)]
pub(super) struct RoundTrip {
    /// This includes the commands of other members that wait for the state machine.
    quickest: Option<Duration>,
    /// This includes the entries that wait for a link or a disk.
    pub(super) commit_time: Duration,
}

impl RoundTrip {
    pub(super) fn record(&mut self, took: Duration, request: &Samples) {
        // Our own queue cannot explain more than the rest, so the estimate follows disks or links
        // that have become slower.
        let least = request.samples[0].per_command(took);
        self.quickest = Some(self.quickest.unwrap_or(took).clamp(least, took));
    }

    /// The timeout to plan for, if a client has left after this time.
    pub(super) fn patience(self, waited: Duration) -> Duration {
        let round_trip = self.quickest.unwrap_or_default().min(self.commit_time);
        waited.max(round_trip.saturating_mul(LEAST_ROUND_TRIPS))
    }
}

/// Keeps the number of commands in flight from multiplying while they queue, but no call has timed
/// out yet. It changes no order, and lets the number grow for as long as that raises the
/// throughput.
#[derive(Clone, Copy, Default)]
pub(super) struct Precaution(Option<Limit>);

impl Precaution {
    /// A request that takes longer than this, and than [`LEAST_ROUND_TRIPS`] commits, has probably
    /// waited for the state machine.
    const SLOW: Duration = Duration::from_millis(250);
    /// It plans for a timeout of this many slow requests.
    const PATIENCE: u32 = 4;
    /// A single hiccup must not throttle a cluster.
    const LEAST_COMMANDS: usize = 32;

    pub(super) fn limit(self) -> usize {
        self.0.unwrap_or_default().commands
    }

    /// Call this when a request has ended. `has_queue` says whether further commands are waiting.
    pub(super) fn ended(
        &mut self,
        (request, took): (&Samples, Duration),
        has_queue: bool,
        round_trip: RoundTrip,
        now: Duration,
    ) {
        let commits = round_trip.commit_time.saturating_mul(LEAST_ROUND_TRIPS);
        let slow = Self::SLOW.max(commits);
        let sample = &request.samples[0];
        match &mut self.0 {
            _ if took <= slow && !has_queue => self.0 = None,
            Some(limit) => limit.raise(sample, round_trip, now),
            None if took > slow => {
                let commands = sample.in_flight.max(Self::LEAST_COMMANDS);
                self.0 = Some(Limit::new(
                    commands,
                    slow.saturating_mul(Self::PATIENCE),
                    now,
                ));
            }
            None => {}
        }
    }

    /// Call this at the first timeout.
    pub(super) fn take_overload(&mut self) -> Overload {
        Overload {
            limits: [self.0.take().unwrap_or_default(), Limit::default()],
            ..Overload::default()
        }
    }
}

#[derive(Clone, Default)]
pub(super) struct Overload {
    /// When it ends, unless another call times out.
    pub(super) until: Duration,
    longest: Longest,
    /// The longest among the timeouts that are much shorter than that. In an outage even patient
    /// clients time out. If they then had to outlast their own timeout, they would keep failing for
    /// as long as the others cause an overload.
    shorter: Longest,
    /// The limit for all commands, and the one up to which patient commands may exceed it.
    limits: [Limit; 2],
}

/// The longest time that a client has recently waited in vain.
#[derive(Clone, Copy, Default)]
struct Longest {
    waited: Duration,
    forgotten_at: Duration,
}

/// What a request shows about each of the two limits.
#[derive(Clone, Copy)]
pub(super) struct Samples {
    samples: [Sample; 2],
    /// Its commands were patient if they had been submitted before this time.
    patient_before: Duration,
}

impl Samples {
    /// `in_flight` includes the request's own `commands`. The work on none of them has begun before
    /// `since`.
    pub(super) fn new(
        commands: usize,
        in_flight: usize,
        since: Duration,
        choice: Choice,
    ) -> Samples {
        Samples {
            samples: [Sample::new(commands, in_flight, since); 2],
            patient_before: match choice {
                Choice::Newest(rule) => rule.patient_before,
                Choice::RepeatsThrough(_) | Choice::Oldest => Duration::ZERO,
            },
        }
    }

    pub(super) fn timed_out(&mut self, submitted: Duration, waited: Duration) {
        let [all, patient] = &mut self.samples;
        all.timed_out(waited);
        if submitted < self.patient_before {
            // It may have spent the other half in the queue.
            patient.timed_out(waited / 2);
        }
    }
}

/// Timers are imprecise, so only a time beyond this is really longer.
fn with_margin(time: Duration) -> Duration {
    time.saturating_add(time / 4)
}

impl Longest {
    fn record(&mut self, waited: Duration, now: Duration, until: Duration) {
        if waited >= self.waited || now >= self.forgotten_at {
            self.waited = waited;
        }
        if with_margin(waited) >= self.waited {
            self.forgotten_at = until;
        }
    }

    /// Whether a client with this timeout has half of it left when it has outlasted the other one.
    fn is_far_above(&self, other: Duration) -> bool {
        with_margin(other) <= self.waited / 2
    }
}

impl Overload {
    pub(super) fn timed_out(&mut self, waited: Duration, now: Duration) {
        let until = now.saturating_add(waited.max(LEAST_MEMORY));
        self.until = self.until.max(until);
        self.longest.record(waited, now, until);
        if self.longest.is_far_above(waited) {
            self.shorter.record(waited, now, until);
        }
    }

    /// The commands that were submitted before this time are patient.
    pub(super) fn patient_before(&self, now: Duration) -> Duration {
        let has_shorter =
            now < self.shorter.forgotten_at && self.longest.is_far_above(self.shorter.waited);
        let outlasted = if has_shorter {
            self.shorter
        } else {
            self.longest
        };
        now.saturating_sub(with_margin(outlasted.waited))
    }

    /// How many commands may be in flight, depending on whether the next one is patient. It is at
    /// least one.
    pub(super) fn limit(&self, is_patient: bool) -> usize {
        let [all, patient] = self.limits.map(|limit| limit.commands);
        if is_patient { all.max(patient) } else { all }
    }

    pub(super) fn choice(&self, in_flight: usize, now: Duration) -> NewestFirst {
        NewestFirst {
            overdue_before: now.saturating_sub(with_margin(self.longest.waited)),
            patient_before: self.patient_before(now),
            places: self.limit(false).saturating_sub(in_flight),
        }
    }

    pub(super) fn ended(&mut self, request: &Samples, round_trip: RoundTrip, now: Duration) {
        for (limit, sample) in self.limits.iter_mut().zip(&request.samples) {
            limit.lower(sample, now);
            limit.raise(sample, round_trip, now);
        }
    }

    /// The retry is due. The request may only be slow, and then as many commands again must not
    /// follow it.
    pub(super) fn expired(&mut self, request: &Samples, now: Duration) {
        for (limit, sample) in self.limits.iter_mut().zip(&request.samples) {
            limit.lower(sample, now);
        }
    }

    /// The request is presumed lost, as after a change of the leader.
    pub(super) fn lost(&mut self, request: &Samples) {
        self.limits[0].begin_at(&request.samples[0]);
    }
}
