//! The health check of `raft exec`, which finds a child that runs but does not work.
//!
//! The checks run under a keeper of their own, with their timeout in place of a lease. That keeper kills whatever a check leaves behind, and
//! exits with the supervisor. The child's keeper knows nothing of them, so no check can delay a lease, a kill or a transfer.

mod schedule;

use std::io;
use std::process::Stdio;
use std::sync::mpsc::Sender;
use std::time::Duration;

use raft_driver_mio::Handle;
use raft_driver_mio::driver::Instant;
use raft_driver_mio::status::HealthState;
use rustix::process::{Pid, Signal, kill_process_group};
use tracing::{error, info, warn};

use super::events::Input;
use super::link::Keeper;
use super::options::{HealthOptions, Recipients};
use super::protocol::{End, Notice, Order, nanoseconds};
use schedule::{Due, Failure, Schedule};

/// What the keeper of the checks is doing.
#[derive(Clone, Copy, PartialEq)]
enum Check {
    None,
    Awaited,
    /// It is killing a check whose result no longer counts.
    Cancelled,
}

pub(super) struct Health {
    handle: Handle,
    command: String,
    schedule: Schedule,
    /// The variables of the child's current run.
    environment: Vec<(String, String)>,
    events: Sender<Input>,
    keeper: Option<Keeper>,
    /// The number of keepers dropped so far, which identifies the current one.
    number: u64,
    check: Check,
    /// Whether a check of the latest run has succeeded.
    pub(super) has_passed: bool,
    /// The process group of the running check.
    group: Option<Pid>,
}

fn now() -> Duration {
    Instant::now().since_start()
}

impl Health {
    /// `None` if no check is configured.
    pub(super) fn new(
        options: &HealthOptions,
        handle: &Handle,
        events: &Sender<Input>,
    ) -> Option<Health> {
        let command = options.health_cmd.clone();
        let mut health = Health {
            handle: handle.clone(),
            command: command.filter(|it| !it.trim().is_empty())?,
            schedule: Schedule::new(options.clone()),
            environment: Vec::new(),
            events: events.clone(),
            keeper: None,
            number: 0,
            check: Check::None,
            has_passed: false,
            group: None,
        };
        // Starting a process may wait for a disk, so do it before a child depends on this thread. The first check reports any error.
        let _ = health.keeper();
        health.publish();
        Some(health)
    }

    /// Begins to check a new run of the child.
    pub(super) fn begin(&mut self, environment: Vec<(String, String)>) {
        // A keeper that has not ended the previous run's check would fail every check of this one.
        if self.check == Check::Cancelled {
            self.drop_keeper();
        }
        (self.environment, self.has_passed) = (environment, false);
        self.schedule.begin(now());
        self.publish();
    }

    /// Ends the checks, because the child is stopping or has exited.
    pub(super) fn end(&mut self) {
        self.cancel();
        self.schedule.end();
        self.publish();
    }

    pub(super) fn has_failed(&self) -> bool {
        self.schedule.status().state == HealthState::Unhealthy
    }

    /// When to call [`advance`](Health::advance).
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.schedule.deadline().map(Instant::at)
    }

    pub(super) fn advance(&mut self) {
        match self.schedule.due(now()) {
            None => {}
            Some(Due::Check { until }) => {
                if let Err(failure) = self.start_check(until) {
                    self.record(Err(failure));
                }
            }
            // The keeper reports nothing for as long as the check is blocked on a device.
            Some(Due::Timeout) => {
                self.cancel();
                self.record(Err(Failure::TimedOut));
            }
        }
    }

    fn start_check(&mut self, until: Duration) -> Result<(), Failure> {
        if self.check != Check::None {
            return Err(Failure::Blocked);
        }
        let order = Order::Start {
            term: 0,
            until: nanoseconds(until),
            environment: self.environment.clone(),
            recipients: Recipients::Group,
        };
        let not_run = |error: io::Error| Failure::NotRun(error.to_string());
        self.keeper().map_err(not_run)?.link().send(&order);
        self.check = Check::Awaited;
        Ok(())
    }

    fn keeper(&mut self) -> io::Result<&Keeper> {
        let (number, events) = (self.number, self.events.clone());
        let report = move |notice| drop(events.send(Input::HealthKeeper(number, notice)));
        let command = ["/bin/sh", "-c", &self.command].map(Into::into);
        let keeper = match self.keeper.take() {
            Some(keeper) => keeper,
            None => Keeper::start(&command, Duration::ZERO, Stdio::null(), report)?,
        };
        Ok(self.keeper.insert(keeper))
    }

    fn cancel(&mut self) {
        if let (Check::Awaited, Some(keeper)) = (self.check, &self.keeper) {
            keeper.link().send(&Order::GiveUp);
            self.check = Check::Cancelled;
        }
    }

    pub(super) fn on_notice(&mut self, number: u64, notice: Option<Notice>) {
        match notice {
            _ if number != self.number => {}
            Some(Notice::Started { pid }) => self.group = Pid::from_raw(pid),
            Some(Notice::StopCutShort | Notice::Survived(_)) => {}
            Some(Notice::Ended(end)) => self.check_ended(match end {
                End::Status(0) => Ok(()),
                End::Status(status) => Err(Failure::Status(status)),
                End::LeaseOver => Err(Failure::TimedOut),
                End::Failed(error) => Err(Failure::NotRun(error)),
            }),
            None => self.drop_keeper(),
        }
    }

    /// Kills the keeper and its check. The next check starts another one.
    pub(super) fn drop_keeper(&mut self) {
        self.number += 1;
        if let Some(group) = self.group {
            let _ = kill_process_group(group, Signal::KILL);
        }
        if let Some(mut keeper) = self.keeper.take() {
            keeper.kill();
            keeper.wait();
        }
        self.check_ended(Err(Failure::NotRun("its keeper has died".to_owned())));
    }

    fn check_ended(&mut self, result: Result<(), Failure>) {
        self.group = None;
        if std::mem::replace(&mut self.check, Check::None) == Check::Awaited {
            self.record(result);
        }
    }

    fn record(&mut self, result: Result<(), Failure>) {
        let before = self.schedule.status().clone();
        self.has_passed |= result.is_ok();
        self.schedule.record(result, now());
        self.publish();
        let (node, status) = (self.handle.id().0, self.schedule.status());
        let (failures, error) = (status.consecutive_failures, status.last_error.as_deref());
        if self.has_failed() {
            let remedy = "find out why the child process fails --health-cmd. If it starts slowly, increase --health-start-period";
            error!(event = "program_unhealthy", node, failures, error, remedy);
        } else if failures > 0 {
            warn!(event = "health_check_failed", node, failures, error);
        } else if status.state == HealthState::Healthy && *status != before {
            info!(event = "program_healthy", node);
        }
    }

    fn publish(&self) {
        self.handle
            .set_program_health(self.schedule.status().clone());
    }
}
