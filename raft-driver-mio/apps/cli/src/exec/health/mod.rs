//! The health check of `raft exec`, which finds a child that runs but does not work.
//!
//! The checks run under a keeper of their own, which kills a check at its timeout or at the end of
//! the lease, and kills whatever it leaves behind. The child's keeper knows nothing of them, so no
//! check can delay a lease, a kill or a transfer.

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

use super::events::{Input, SharedLink, extend_lease, lock};
use super::link::Keeper;
use super::options::HealthOptions;
use super::protocol::{End, Notice, Order, Start, nanoseconds};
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
    /// The order that has started the child's latest run. Its checks get the same term, variables
    /// and privileges.
    run: Option<Start>,
    events: Sender<Input>,
    keeper: Option<Keeper>,
    /// Set only while a check is awaited. The extensions of the lease would fill the connection of
    /// a keeper that waits for a blocked check.
    link: SharedLink,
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
            command: command.filter(|command| !command.trim().is_empty())?,
            schedule: Schedule::new(options.clone()),
            run: None,
            events: events.clone(),
            keeper: None,
            link: SharedLink::default(),
            number: 0,
            check: Check::None,
            has_passed: false,
            group: None,
        };
        // Starting a process may wait for a disk, so do it before a child depends on this thread.
        // The first check reports any error.
        let _ = health.keeper();
        extend_lease(handle, &health.link);
        health.publish();
        Some(health)
    }

    /// Begins to check a new run of the child.
    pub(super) fn begin(&mut self, run: Start) {
        // A keeper that has not ended the previous run's check would fail every check of this one.
        if self.check == Check::Cancelled {
            self.drop_keeper();
        }
        self.run = Some(run);
        self.has_passed = false;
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
        let (Check::None, Some(run)) = (self.check, self.run.clone()) else {
            return Err(Failure::Blocked);
        };
        let not_run = |error: io::Error| Failure::NotRun(error.to_string());
        let link = self.keeper().map_err(not_run)?.link();
        // Under this lock, an extension is either part of the order, or follows it.
        let mut shared = lock(&self.link);
        let lease = self.handle.wait_lease(None, Duration::ZERO);
        let lease = lease.filter(|(term, _)| term.0 == run.term);
        shared.insert(link).send(&Order::Start(Start {
            until: lease.map_or(0, |(_, end)| nanoseconds(end.since_start())),
            limit: nanoseconds(until),
            ..run
        }));
        self.check = Check::Awaited;
        Ok(())
    }

    fn keeper(&mut self) -> io::Result<&Keeper> {
        let number = self.number;
        let events = self.events.clone();
        let report = move |notice| drop(events.send(Input::HealthKeeper(number, notice)));
        let command = ["/bin/sh", "-c", &self.command].map(Into::into);
        let keeper = match self.keeper.take() {
            Some(keeper) => keeper,
            // It gets no prepared transfer, because it cannot know when the child is dead.
            None => Keeper::start(&command, Duration::ZERO, Stdio::null(), None, report)?,
        };
        Ok(self.keeper.insert(keeper))
    }

    fn cancel(&mut self) {
        if let Some(link) = lock(&self.link).take() {
            link.send(&Order::GiveUp);
            // A suspended keeper would read that only at the end of the lease, but a transfer does
            // not wait for it.
            self.kill_group();
            self.check = Check::Cancelled;
        }
    }

    fn kill_group(&self) {
        if let Some(group) = self.group {
            let _ = kill_process_group(group, Signal::KILL);
        }
    }

    pub(super) fn on_notice(&mut self, number: u64, notice: Option<Notice>) {
        match notice {
            _ if number != self.number => {}
            Some(Notice::Started { pid }) => self.group = Pid::from_raw(pid),
            Some(Notice::LeaseOver | Notice::StopCutShort | Notice::Survived(_)) => {}
            Some(Notice::Ended(end)) => self.check_ended(match end {
                End::Status(0) => Ok(()),
                End::Status(status) => Err(Failure::Status(status)),
                End::LeaseOver if self.schedule.deadline() > Some(now()) => Err(Failure::LeaseOver),
                End::LeaseOver => Err(Failure::TimedOut),
                End::Failed(error) => Err(Failure::NotRun(error)),
            }),
            None => self.drop_keeper(),
        }
    }

    /// Kills the keeper and its check. The next check starts another one.
    pub(super) fn drop_keeper(&mut self) {
        self.number += 1;
        self.kill_group();
        if let Some(mut keeper) = self.keeper.take() {
            keeper.kill();
            keeper.wait();
        }
        self.check_ended(Err(Failure::NotRun("its keeper has died".to_owned())));
    }

    fn check_ended(&mut self, result: Result<(), Failure>) {
        self.group = None;
        *lock(&self.link) = None;
        if std::mem::replace(&mut self.check, Check::None) == Check::Awaited {
            self.record(result);
        }
    }

    fn record(&mut self, result: Result<(), Failure>) {
        let before = self.schedule.status().clone();
        self.has_passed |= result.is_ok();
        self.schedule.record(result, now());
        self.publish();
        let node = self.handle.id().0;
        let status = self.schedule.status();
        let failures = status.consecutive_failures;
        let error = status.last_error.as_deref();
        if self.has_failed() {
            let remedy = "find out why the child process fails --health-cmd. If it starts slowly, increase --health-start-period";
            error!(event = "program_unhealthy", node, failures, error, remedy);
        } else if failures > before.consecutive_failures {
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
