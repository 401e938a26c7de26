//! Connects the [`Supervisor`] to the clock, the node, the keeper and the signals. It decides
//! nothing about the child.

use std::ffi::OsString;
use std::fs::File;
use std::ops::ControlFlow::{self, Break, Continue};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;

use raft_core::Term;
use raft_driver_mio::driver::Instant;
use raft_driver_mio::status::ProgramStatus;
use raft_driver_mio::{Handle, Work};
use raft_replica::member::Supervision;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::iterator::Signals;

use super::cgroup::Quota;
use super::descendants::Descendants;
use super::events::{
    IDLE_TIMEOUT, Input, extend_lease, report_changes, report_signals, start_transfer_task,
};
use super::exit::FAILED;
use super::health::Health;
use super::keepers::Keepers;
use super::options::ChildOptions;
use super::permissions;
use super::privileges::Privileges;
use super::protocol::{KILL_TIME, Order, Start, nanoseconds};
use super::supervisor::{Action, Event, Observation, Settings, Supervisor};
use super::throttling::Monitor;
use crate::hold::Hold;
use crate::member::background::Task;
use crate::member::{self, Member, Refusal, Restores, systemd};
use crate::notification::{Event as LeaderEvent, Notifier};

/// What to run, and how.
pub(crate) struct Plan {
    pub(crate) command: Vec<OsString>,
    pub(crate) options: ChildOptions,
    /// How long the child may take to die from SIGKILL after the lease is lost.
    pub(crate) time_to_kill: Duration,
    pub(crate) descendants: Descendants,
    pub(crate) notifier: Notifier,
    pub(crate) privileges: Privileges,
    /// The file with the node's prepared transfer, if the keeper is to send that.
    pub(crate) transfer_file: Option<File>,
}

struct Driver {
    handle: Handle,
    options: ChildOptions,
    notifier: Notifier,
    privileges: Privileges,
    inputs: Receiver<Input>,
    keepers: Keepers,
    restores: Arc<Restores>,
    /// `None` without a health check.
    health: Option<Health>,
    /// Keeps the check of [permissions] running during a run.
    permissions: Option<Sender<()>>,
    reload: Task,
    transfer: Task,
    /// `None` without a CPU quota.
    throttling: Option<Monitor>,
}

/// Runs until the member stops, and returns the exit status.
pub(crate) fn run(member: Member, signals: Signals, plan: Plan) -> Result<u8, Refusal> {
    // Keep the logger until the end of this function, so that the last lines are written.
    let Member {
        handle,
        reload,
        kv: _kv,
        restores,
        log: _log,
    } = member;
    let settings = Settings {
        node: handle.id(),
        once: plan.options.once,
        stop_signal: plan.options.stop_signal,
        stop_timeout: plan.options.stop_timeout,
        grace: plan.options.grace,
        time_to_kill: plan.time_to_kill,
        privileges: plan.privileges,
        heartbeat_interval: handle.config().heartbeat_interval(),
    };
    let (sender, inputs) = channel();
    let no_thread = |error| Refusal {
        error: member::no_thread(error),
        status: FAILED,
    };
    let transfer = start_transfer_task(&handle, &sender).map_err(no_thread)?;
    let throttling = Quota::find().map(|quota| Monitor::start(quota, &handle));
    let throttling = throttling.transpose().map_err(no_thread)?;
    report_changes(&handle, &restores, &sender);
    report_signals(signals, &sender);
    let health = Health::new(&plan.options.health, &handle, &sender);
    let keepers = Keepers::new(
        plan.command,
        plan.options.grace,
        plan.descendants,
        plan.transfer_file,
        sender,
    );
    extend_lease(&handle, keepers.link());
    handle.set_program(ProgramStatus::default());
    let stop_time = settings.stop_time();
    handle.supervise(Supervision::HasWork { stop_time });
    let mut driver = Driver {
        handle,
        options: plan.options,
        notifier: plan.notifier,
        privileges: plan.privileges,
        inputs,
        keepers,
        restores,
        health,
        permissions: None,
        reload,
        transfer,
        throttling,
    };
    driver.serve(Supervisor::new(settings))
}

impl Driver {
    fn serve(&mut self, mut supervisor: Supervisor) -> Result<u8, Refusal> {
        let mut event = Event::Changed;
        loop {
            self.health.iter_mut().for_each(Health::advance);
            let seen = self.observe();
            let mut result = None;
            for action in supervisor.step(event, &seen) {
                match self.execute(action) {
                    Continue(next) => result = next,
                    Break(exit) => return exit,
                }
            }
            debug_assert_eq!(supervisor.check(), Ok(()));
            event = result.unwrap_or_else(|| self.wait(supervisor.deadline(&seen)));
        }
    }

    fn observe(&self) -> Observation {
        let status = self.handle.latest();
        let permit = self.handle.permit();
        // Read the clock first, so that a pause of this thread cannot make a renewed lease look
        // expired.
        let now = Instant::now();
        let lease = self.handle.wait_lease(None, Duration::ZERO);
        let active = self.handle.active().map(|(term, _)| term);
        // The child's environment comes from the status, which lags behind the lease.
        let confirmed = status.leadership.filter(|leadership| leadership.confirmed);
        Observation {
            now,
            lease: lease.filter(|(_, until)| now < *until),
            active: active
                .filter(|term| confirmed.is_some_and(|leadership| leadership.term == *term)),
            may_start: status.leadership.map(|leadership| leadership.may_start),
            handing_over: status.handing_over,
            permit,
            hold: Hold::of_program(&status),
            voters: status.voters,
            has_stopped: status.stopped,
            is_unhealthy: self.health.as_ref().is_some_and(Health::has_failed),
            never_passed: self
                .health
                .as_ref()
                .is_some_and(|health| !health.has_passed),
        }
    }

    /// Waits for the next event, or until the supervisor or a health check is due.
    fn wait(&mut self, deadline: Option<Instant>) -> Event {
        let check = self.health.as_ref().and_then(Health::deadline);
        let due = deadline.into_iter().chain(check).min();
        let timeout = due.map_or(IDLE_TIMEOUT, |at| {
            at.saturating_duration_since(Instant::now())
        });
        match self.inputs.recv_timeout(timeout) {
            Err(RecvTimeoutError::Timeout) => return Event::Timeout,
            Ok(Input::TransferFinished) => return Event::TransferFinished,
            Ok(Input::Signal(signal @ (SIGTERM | SIGINT))) => return Event::Terminate(signal),
            Ok(Input::Keeper(number, notice)) if self.keepers.is_current(number) => {
                return notice.map_or(Event::KeeperLost, Event::Keeper);
            }
            Ok(Input::Signal(signal)) => self.pass_on(signal),
            Ok(Input::HealthKeeper(number, notice)) => {
                if let Some(health) = &mut self.health {
                    health.on_notice(number, notice);
                }
            }
            Ok(Input::Changed | Input::Keeper(..)) | Err(RecvTimeoutError::Disconnected) => {}
        }
        Event::Changed
    }

    fn pass_on(&self, signal: i32) {
        if signal == SIGHUP {
            self.reload.request();
        }
        if self.options.forward.contains(signal) {
            // A keeper without a child ignores this.
            self.keepers.send(&Order::Signal { signal });
        }
    }

    /// Continues with the action's result, if it has one, or breaks with the exit status.
    fn execute(&mut self, action: Action) -> ControlFlow<Result<u8, Refusal>, Option<Event>> {
        match action {
            Action::StartKeeper => {
                let result = self.keepers.start().map_err(|error| error.to_string());
                return Continue(Some(Event::KeeperStarted(result)));
            }
            Action::Start { term, until } => return Continue(self.start(term, until)),
            Action::Order(order) => self.keepers.send(&order),
            Action::KillKeeper => self.keepers.kill(),
            Action::KillOrphans { group, patience } => {
                let result = self.kill_orphans(group, patience);
                return Continue(Some(Event::OrphansKilled(result)));
            }
            Action::EndHealthChecks => self.health.iter_mut().for_each(Health::end),
            Action::EndRun => {
                self.permissions = None;
                self.restores.gate().exited();
            }
            Action::ExplainLostLease => self.throttling.iter().for_each(Monitor::lease_lost),
            Action::NotifyStopping => systemd::stopping(),
            Action::SetProgram(program) => self.handle.set_program(program),
            Action::SetIdle(idle) => self.handle.set_idle(idle),
            // This fails if the node has stopped.
            Action::SetFit(fit) => _ = self.handle.set_fit(fit),
            Action::SetCondition(condition, holds) => self.handle.set_condition(condition, holds),
            Action::Supervise(news) => self.handle.supervise(news),
            Action::Transfer => self.transfer.request(),
            Action::ShutDown => self.handle.shutdown(Work::Ended),
            Action::Finish(status) => return Break(self.finish(status)),
            Action::Abort(status) => {
                // A suspended keeper would not notice the exit, and its death would leave the
                // processes outside the child's group running.
                let _ = self.kill_orphans(None, KILL_TIME);
                return Break(Ok(status));
            }
        }
        Continue(None)
    }

    fn start(&mut self, term: Term, until: Instant) -> Option<Event> {
        let status = self.handle.latest();
        let cannot_commit = status.log.iter().any(|log| log.cannot_commit.is_some());
        if !self.restores.gate().start(term, cannot_commit) {
            return Some(Event::StartRefused);
        }
        let event = LeaderEvent::Leader(term);
        let notification = self.notifier.notification(&self.handle, event, &status);
        let environment = notification.variables();
        let start = Start {
            term: term.0,
            until: nanoseconds(until.since_start()),
            limit: u64::MAX,
            environment,
            recipients: self.options.stop_signal_to,
            no_new_privs: self.privileges == Privileges::Restricted,
        };
        // Any later extension of the lease reaches the keeper through `extend_lease`.
        self.keepers.send(&Order::Start(start.clone()));
        if let (Privileges::Watched, Some(keeper)) = (self.privileges, self.keepers.pid()) {
            self.permissions = permissions::watch(&self.handle, keeper);
        }
        if let Some(health) = &mut self.health {
            health.begin(start);
        }
        None
    }

    fn kill_orphans(&mut self, group: Option<u32>, patience: Duration) -> Result<(), String> {
        // This kills and reaps every child of this process, so no handle to one may outlive it.
        self.health.iter_mut().for_each(Health::drop_keeper);
        self.keepers.kill_orphans(group, patience)
    }

    fn finish(&mut self, status: Option<u8>) -> Result<u8, Refusal> {
        if let Err(error) = self.handle.join() {
            // A node that has failed could not transfer its leadership itself.
            self.keepers.leave_running();
            return Err(Refusal::stopped(&error, FAILED));
        }
        status.ok_or_else(|| Refusal {
            error: "the node was stopped".to_owned(),
            status: FAILED,
        })
    }
}
