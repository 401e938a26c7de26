//! Decides when a health check runs, and when its failures make the child unhealthy. It reads no
//! clock and starts no process.

use std::time::Duration;

use raft_driver_mio::status::{HealthState, ProgramHealth};

use crate::exec::options::HealthOptions;

/// Why a check has failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error("the check exited with status {0}")]
    Status(u8),
    #[error("the check took longer than --health-timeout")]
    TimedOut,
    /// This says nothing about the child, so it does not count.
    #[error("the lease ended during the check")]
    LeaseOver,
    #[error("an earlier check still runs, and cannot be killed")]
    Blocked,
    #[error("the check could not run: {0}")]
    NotRun(String),
}

#[derive(Debug, PartialEq)]
pub(super) enum Due {
    /// Start a check, which must finish by this time.
    Check {
        until: Duration,
    },
    Timeout,
}

#[derive(Clone, Copy)]
enum Phase {
    Off,
    Waiting { since: Duration },
    Checking { since: Duration },
}

pub(super) struct Schedule {
    options: HealthOptions,
    phase: Phase,
    start_period_end: Duration,
    status: ProgramHealth,
}

impl Schedule {
    pub(super) fn new(options: HealthOptions) -> Schedule {
        Schedule {
            options,
            phase: Phase::Off,
            start_period_end: Duration::ZERO,
            status: ProgramHealth::default(),
        }
    }

    pub(super) fn status(&self) -> &ProgramHealth {
        &self.status
    }

    pub(super) fn begin(&mut self, now: Duration) {
        self.phase = Phase::Waiting { since: now };
        self.start_period_end = now.saturating_add(self.options.health_start_period);
        self.reset(HealthState::Starting);
    }

    /// An unhealthy result stays until the next run, because it explains why this one has ended.
    pub(super) fn end(&mut self) {
        self.phase = Phase::Off;
        if self.status.state != HealthState::Unhealthy {
            self.reset(HealthState::Idle);
        }
    }

    fn reset(&mut self, state: HealthState) {
        self.status.state = state;
        self.status.consecutive_failures = 0;
        self.status.last_error = None;
    }

    pub(super) fn deadline(&self) -> Option<Duration> {
        match self.phase {
            Phase::Off => None,
            Phase::Waiting { since } => Some(since.saturating_add(self.options.health_interval)),
            Phase::Checking { since } => Some(since.saturating_add(self.options.health_timeout)),
        }
    }

    /// What the caller must do now. Each check ends with a call of [`record`](Schedule::record).
    pub(super) fn due(&mut self, now: Duration) -> Option<Due> {
        self.deadline().filter(|at| *at <= now)?;
        if let Phase::Checking { .. } = self.phase {
            return Some(Due::Timeout);
        }
        self.phase = Phase::Checking { since: now };
        self.deadline().map(|until| Due::Check { until })
    }

    pub(super) fn record(&mut self, result: Result<(), Failure>, now: Duration) {
        let Phase::Checking { since } = self.phase else {
            return;
        };
        self.phase = Phase::Waiting { since: now };
        let Err(failure) = result else {
            return self.reset(HealthState::Healthy);
        };
        self.status.last_error = Some(failure.to_string());
        let may_start = self.status.state == HealthState::Starting && since < self.start_period_end;
        if may_start || matches!(failure, Failure::LeaseOver) {
            return;
        }
        self.status.failures += 1;
        self.status.consecutive_failures += 1;
        if self.status.consecutive_failures >= self.options.health_retries {
            self.status.state = HealthState::Unhealthy;
            self.phase = Phase::Off;
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::{Args, Command, FromArgMatches};

    use super::*;
    use crate::exec::options::ChildOptions;

    fn parse(options: &str) -> Result<ChildOptions, clap::Error> {
        let command = ChildOptions::augment_args(Command::new("raft").no_binary_name(true));
        ChildOptions::from_arg_matches(&command.try_get_matches_from(options.split_whitespace())?)
    }

    /// Runs checks that pass (`+`), fail (`-`), hang (`h`) or lose the lease (`l`), and returns
    /// after how many seconds the child is unhealthy.
    fn unhealthy_after(schedule: &mut Schedule, run: u64, checks: &str) -> Option<u64> {
        let began = Duration::from_secs(1_000 * run);
        schedule.begin(began);
        checks.chars().find_map(|check| {
            let mut now = schedule.deadline().expect("a check");
            assert_eq!(schedule.due(now - Duration::from_nanos(1)), None);
            let Some(Due::Check { until }) = schedule.due(now) else {
                panic!("no check is due");
            };
            if check == 'h' {
                now = until;
                assert_eq!(schedule.due(now), Some(Due::Timeout));
            }
            let result = match check {
                '+' => Ok(()),
                'l' => Err(Failure::LeaseOver),
                _ => Err(Failure::Status(1)),
            };
            schedule.record(result, now);
            (schedule.status().state == HealthState::Unhealthy).then(|| (now - began).as_secs())
        })
    }

    #[test]
    fn with_the_defaults_a_hung_child_is_dead_within_30_seconds() {
        let options = parse("").expect("options");
        let found = unhealthy_after(&mut Schedule::new(options.health), 1, "+hhh");
        // It has passed the first check after 3 s.
        assert_eq!(
            found.map(|second| second - 3 + options.stop_timeout.as_secs()),
            Some(28)
        );
    }

    #[test]
    fn with_the_defaults_each_run_has_five_minutes_to_start() {
        let schedule = &mut Schedule::new(parse("").expect("options").health);
        for run in 1..=2 {
            assert_eq!(unhealthy_after(schedule, run, &"-".repeat(200)), Some(306));
            schedule.end();
        }
    }

    #[test]
    fn only_consecutive_failures_outside_the_start_period_count() {
        let options = parse("--health-interval=1s --health-start-period=5s --health-retries=2");
        let schedule = &mut Schedule::new(options.expect("options").health);
        for (run, (checks, expected)) in (1..).zip([
            ("--------", Some(6)),
            ("-----+-+-+-", None),
            // The first success ends the start period.
            ("-+--", Some(4)),
            ("+lll-l", None),
            // A check that began in the start period does not count.
            ("---h--", Some(9)),
        ]) {
            assert_eq!(unhealthy_after(schedule, run, checks), expected, "{checks}");
            schedule.end();
            let state = expected.map_or(HealthState::Idle, |_| HealthState::Unhealthy);
            assert_eq!(
                (schedule.status().state, schedule.deadline()),
                (state, None)
            );
        }
        assert_eq!(schedule.status().failures, 11);
    }

    #[test]
    fn zero_is_refused_where_no_check_could_work() {
        for option in ["interval=0s", "timeout=0s", "retries=0"] {
            let error = parse(&format!("--health-{option}")).expect_err(option);
            assert!(error.to_string().contains("expected a positive"), "{error}");
        }
    }
}
