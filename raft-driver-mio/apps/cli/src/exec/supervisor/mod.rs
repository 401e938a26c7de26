//! Decides when the child starts and stops: it runs while this member is the active leader, and at
//! no other time.
//!
//! The supervisor is a state machine like the core. It takes an [`Event`] and returns [`Action`]s,
//! and has no clock, thread, handle or system call, so that a test can run it through every order
//! of events. The [driver](super::driver) executes the actions.
//!
//! The invariant is that any [`Life`] but `Idle` may have a living process. So only `Idle` starts
//! the child, or lets anybody else do so by a transfer, a shutdown or the release of waiting
//! voters.
//!
//! This file has the decisions between two runs. [`run`] has those from the start of the child
//! until its last process is dead.

mod io;
mod life;
mod run;
#[cfg(test)]
mod search;

use std::time::Duration;

use raft_driver_mio::driver::Instant;
use raft_driver_mio::status::{Condition, ProgramStatus};
use raft_replica::member::{Permit, Supervision};
use signal_hook::consts::SIGKILL;
use tracing::{error, info, warn};

use super::exit::{FAILED, LEADERSHIP_LOST, UNHEALTHY};
use super::privileges::{self, Privileges};
use super::protocol::{KILL_TIME, Order};
use crate::backoff::Backoff;
use crate::hold::{self, Hold};
pub(super) use io::{Action, Event, Observation, Settings};
use life::{Cause, Ending, Life, Run};

/// How long the keeper may take to report the child's exit, in addition to the child's own stop
/// timeout.
const KEEPER_TIMEOUT: Duration = Duration::from_secs(1);

/// The minimum time between two keeper starts.
const KEEPER_RESTART_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone, Debug)]
pub(super) struct Supervisor {
    settings: Settings,
    life: Life,
    has_keeper: bool,
    /// The earliest time for the start of another keeper.
    next_keeper: Instant,
    /// The child's status, as published through the node.
    program: ProgramStatus,
    backoff: Backoff,
    /// The hold that was last logged.
    hold: Option<Hold>,
    /// Whether a leadership transfer request is awaiting the node's response.
    awaits_transfer: bool,
    exit: Option<Exit>,
    /// The actions of the current step.
    actions: Vec<Action>,
}

/// A decision to exit, which is pending until the child and the node have stopped.
#[derive(Clone, Copy, Debug, Hash)]
struct Exit {
    status: u8,
    /// Whether a signal has requested it too.
    is_signalled: bool,
    /// Whether the node has been told to shut down.
    is_shutting_down: bool,
}

impl Settings {
    /// The longest time that an orderly stop takes, unless a process outlives its kill.
    pub(super) fn stop_time(&self) -> Duration {
        self.stop_timeout.saturating_add(KEEPER_TIMEOUT)
    }
}

impl Supervisor {
    pub(super) fn new(settings: Settings) -> Supervisor {
        Supervisor {
            settings,
            life: Life::Idle,
            has_keeper: false,
            next_keeper: Instant::at(Duration::ZERO),
            program: ProgramStatus::default(),
            backoff: Backoff::default(),
            hold: None,
            awaits_transfer: false,
            exit: None,
            actions: Vec::new(),
        }
    }

    /// Handles an event, and then does whatever is due.
    pub(super) fn step(&mut self, event: Event, seen: &Observation) -> Vec<Action> {
        // These report a failed attempt, which must not be repeated at once.
        let must_wait = matches!(event, Event::StartRefused | Event::OrphansKilled(Err(_)));
        match event {
            Event::Changed => {}
            Event::Timeout => self.retry_transfer(seen),
            Event::Terminate(signal) => self.on_signal(signal),
            Event::TransferFinished => self.awaits_transfer = false,
            Event::Keeper(notice) => self.on_notice(notice, seen),
            Event::KeeperLost => self.on_keeper_lost(seen),
            Event::KeeperStarted(result) => self.on_keeper_started(result),
            Event::StartRefused => self.life = Life::Idle,
            Event::OrphansKilled(result) => self.on_orphans_killed(result, seen),
        }
        hold::update(&mut self.hold, seen.hold, self.settings.node);
        match self.life {
            _ if must_wait => {}
            Life::Idle => self.when_idle(seen),
            Life::Running(_) | Life::Stopping { .. } | Life::Overdue { .. } => self.when_kept(seen),
            Life::Orphaned { .. } => {}
            Life::Survived(_) => self.kill_orphans(None, Duration::ZERO),
        }
        std::mem::take(&mut self.actions)
    }

    /// When to send [`Event::Timeout`], unless another event comes first. `seen` is that of the
    /// latest step.
    pub(super) fn deadline(&self, seen: &Observation) -> Option<Instant> {
        // The expiry of a lease causes no event.
        let lease_end = |cause: Option<Cause>| match seen.lease {
            _ if cause.is_some_and(Cause::is_lost_lease) => None,
            lease => Some(lease.map_or(seen.now, |(_, until)| until)),
        };
        let earliest = |times: [Option<Instant>; 3]| times.into_iter().flatten().min();
        match self.life {
            Life::Idle => {
                let keeper = (!self.has_keeper).then_some(self.next_keeper);
                match earliest([seen.may_start, keeper, self.backoff.until()])? {
                    // The first lease of a term is an event, so no start after an election waits
                    // for this. But the return of a lapsed lease is none, nor is a successor's
                    // return.
                    at if at <= seen.now => Some(seen.now + self.settings.heartbeat_interval),
                    at => Some(at),
                }
            }
            Life::Running(_) => lease_end(None),
            Life::Stopping {
                cause, deadline, ..
            } => Some(lease_end(Some(cause)).map_or(deadline, |at| at.min(deadline))),
            Life::Overdue { cause, .. } => lease_end(Some(cause)),
            Life::Orphaned { .. } | Life::Survived(_) => Some(seen.now + KILL_TIME),
        }
    }

    /// Returns the invariant that does not hold after a step, if there is one.
    pub(super) fn check(&self) -> Result<(), &'static str> {
        let ensure = |holds: bool, invariant| holds.then_some(()).ok_or(invariant);
        let is_idle = matches!(self.life, Life::Idle);
        let is_kept = self.life.kept().is_some();
        ensure(
            is_idle || self.has_keeper == is_kept,
            "a run has a keeper, and orphans have none",
        )?;
        ensure(
            is_kept || self.program.pid.is_none(),
            "only the child of a keeper is shown as running",
        )?;
        let is_leaving =
            self.awaits_transfer || self.exit.is_some_and(|exit| exit.is_shutting_down);
        ensure(
            !is_kept || !is_leaving && !self.backoff.waiting(),
            "no child runs during a transfer, a shutdown or a backoff",
        )
    }

    fn act(&mut self, action: Action) {
        self.actions.push(action);
    }

    fn when_idle(&mut self, seen: &Observation) {
        if seen.has_stopped {
            return self.act(Action::Finish(self.exit.map(|exit| exit.status)));
        }
        if seen.permit == Permit::Stop {
            self.act(Action::Supervise(Supervision::WorkStopped));
        }
        if self.awaits_transfer {
            // The next step depends on the node's response.
            return;
        }
        // During a hold, the node may be serving the restore, so it exits only afterwards.
        if seen.hold.is_none() && self.program.last_end.is_some() {
            self.exit_if_once();
        }
        if let Some(exit) = &mut self.exit {
            if !std::mem::replace(&mut exit.is_shutting_down, true) {
                self.act(Action::ShutDown);
            }
            return;
        }
        if !self.has_keeper && self.next_keeper <= seen.now {
            self.next_keeper = seen.now + KEEPER_RESTART_INTERVAL;
            return self.act(Action::StartKeeper);
        }
        if self.backoff.finish(seen.now) {
            self.act(Action::SetFit(true));
        }
        if seen.handing_over {
            self.transfer();
        } else if let Some((term, until)) = seen.lease
            && seen.active == Some(term)
            && seen.permit == Permit::Start
            && seen.hold.is_none()
            && self.has_keeper
            && !self.backoff.waiting()
        {
            let began = seen.now;
            self.life = Life::Running(Run { term, began });
            self.act(Action::Start { term, until });
        }
    }

    fn on_keeper_started(&mut self, result: Result<(), String>) {
        self.has_keeper = result.is_ok();
        if let Err(error) = result {
            error!(event = "keeper_not_started", node = self.settings.node.0, %error);
            self.exit_with(FAILED);
        }
    }

    /// Decides what follows a run whose processes are all dead.
    fn after_run(&mut self, ending: &Ending, seen: &Observation) {
        ending.log(self.settings.node, self.hint(ending));
        self.act(Action::EndHealthChecks);
        self.act(Action::EndRun);
        let has_failed = ending.is_failure() && self.exit.is_none();
        let restarts = has_failed && !self.settings.once;
        self.program.restarts += u64::from(restarts);
        self.show_end(ending);
        if restarts {
            self.back_off(ending, seen);
        } else if ending.has_lost_lease() {
            self.act(Action::ExplainLostLease);
            self.exit_if_once();
        } else if has_failed {
            let least = ending.cause.map_or(0, |_| UNHEALTHY);
            self.exit_with(ending.status().unwrap_or(FAILED).max(least));
        } else if self.exit.is_none() && ending.cause == Some(Cause::Requested) {
            self.transfer();
            self.exit_if_once();
        }
    }

    /// A setuid program fails under `no_new_privs` with an error that cannot name our option.
    fn hint(&self, ending: &Ending) -> Option<&'static str> {
        let is_restricted = self.settings.privileges == Privileges::Restricted;
        let is_done = self.settings.once && ending.cause.is_none() && ending.status() == Some(0);
        (is_restricted && ending.is_failure() && !is_done).then_some(privileges::HINT)
    }

    /// The child may succeed on another host, so this node transfers its leadership, and does not
    /// campaign for a while.
    fn back_off(&mut self, ending: &Ending, seen: &Observation) {
        let delay = if seen.never_passed {
            self.backoff
                .begin_after_failed_start(seen.now, ending.ran, seen.voters)
        } else {
            self.backoff.begin(seen.now, ending.ran)
        };
        let remedy = match ending.cause {
            None => "find out why the child process exited: it must stay in the foreground",
            Some(_) => "find out why the child process was unhealthy",
        };
        let node = self.settings.node.0;
        let seconds = delay.as_secs_f64();
        let hint = self.hint(ending);
        warn!(event = "program_waits", node, seconds, remedy, hint);
        self.act(Action::SetFit(false));
        self.transfer();
    }

    /// Retries the transfer of a leader whose child failed, in case another member has become able
    /// to take over.
    fn retry_transfer(&mut self, seen: &Observation) {
        let is_idle = matches!(self.life, Life::Idle);
        let is_free = is_idle && self.exit.is_none() && !self.awaits_transfer;
        if is_free && self.backoff.waiting() && seen.may_start.is_some() {
            self.transfer();
        }
    }

    fn transfer(&mut self) {
        self.awaits_transfer = true;
        self.act(Action::Transfer);
    }

    fn exit_if_once(&mut self) {
        if self.settings.once {
            self.exit_with(LEADERSHIP_LOST);
        }
    }

    /// Schedules the exit of this member. The first call determines the status.
    fn exit_with(&mut self, status: u8) -> &mut Exit {
        // The node keeps working until the child has stopped, but nobody may count on it.
        self.act(Action::SetCondition(Condition::Stopping, true));
        self.act(Action::Supervise(Supervision::WillShutDown));
        self.exit.get_or_insert(Exit {
            status,
            is_signalled: false,
            is_shutting_down: false,
        })
    }

    /// The first signal stops the child in order. The second kills it, unless that has already
    /// failed. The third terminates this process, even if the node hangs.
    fn on_signal(&mut self, signal: i32) {
        let killed = u8::try_from(128 + signal).unwrap_or(FAILED);
        match &mut self.exit {
            None => {
                info!(event = "stopping", node = self.settings.node.0, signal);
                self.act(Action::NotifyStopping);
                self.exit_with(0).is_signalled = true;
            }
            Some(exit) if !exit.is_signalled => exit.is_signalled = true,
            Some(exit) if exit.status == 0 && self.life.kept().is_some() => {
                exit.status = killed;
                let signal = SIGKILL;
                let timeout = 0;
                self.order_stop(Order::Stop { signal, timeout });
            }
            Some(_) => self.act(Action::Abort(killed)),
        }
    }
}
