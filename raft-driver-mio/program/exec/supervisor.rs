//! The supervisor runs the child while this member is the active leader, and at no other time.

use std::ffi::OsString;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, Instant as StdInstant};

use raft_core::{NodeId, Term};
use raft_driver_mio::{Condition, Handle, Instant, ProgramEnd, ProgramStatus, Work};
use raft_replica::member::{Permit, Supervision};
use rustix::process::Pid;
use signal_hook::consts::{SIGHUP, SIGINT, SIGKILL, SIGTERM};
use signal_hook::iterator::Signals;
use tracing::{error, info, warn};

use super::cgroup::Quota;
use super::descendants::Descendants;
use super::events::{
    Event, IDLE_TIMEOUT, extend_lease, nanoseconds, report_changes, report_signals,
    start_transfer_task,
};
use super::exit::{FAILED, LEADERSHIP_LOST, UNHEALTHY};
use super::health::Health;
use super::keepers::{KILL_TIME, Keepers};
use super::options::ChildOptions;
use super::protocol::{End, Notice, Order};
use super::run::{Run, Stop};
use super::throttling::Monitor;
use crate::backoff::Backoff;
use crate::hold::{self, Hold};
use crate::member::background::Task;
use crate::member::{self, Member, Refusal, Restores, systemd};
use crate::notification::{Event as LeaderEvent, Notifier};

/// How long the keeper may take to report the child's exit, in addition to the child's own stop timeout.
const KEEPER_TIMEOUT: Duration = Duration::from_secs(1);

/// What to run, and how.
pub(crate) struct Plan {
    pub(crate) command: Vec<OsString>,
    pub(crate) options: ChildOptions,
    /// How long the child may take to die from SIGKILL after the lease is lost.
    pub(crate) time_to_kill: Duration,
    pub(crate) descendants: Descendants,
    pub(crate) notifier: Notifier,
}

/// A decision to exit, which is pending until the child and the node have stopped.
struct Exit {
    status: u8,
    /// The signal that requested it.
    signal: Option<i32>,
    /// Whether the node has been told to shut down.
    shutting_down: bool,
}

struct Supervisor {
    handle: Handle,
    node: NodeId,
    options: ChildOptions,
    time_to_kill: Duration,
    notifier: Notifier,
    keepers: Keepers,
    run: Option<Run>,
    hold: Option<Hold>,
    restores: Arc<Restores>,
    /// `None` without a health check.
    health: Option<Health>,
    /// The child's status, as published through the node.
    program: ProgramStatus,
    backoff: Backoff,
    reload: Task,
    transfer: Task,
    /// `None` without a CPU quota.
    throttling: Option<Monitor>,
    /// Whether a leadership transfer request is awaiting the node's response.
    awaits_transfer: bool,
    exit: Option<Exit>,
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
    let (sender, events) = channel();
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
    let keepers = Keepers::new(plan.command, plan.options.grace, plan.descendants, sender);
    extend_lease(&handle, keepers.link());
    handle.set_program(ProgramStatus::default());
    let stop_time = plan.options.stop_timeout.saturating_add(KEEPER_TIMEOUT);
    handle.supervise(Supervision::HasProgram { stop_time });
    let mut supervisor = Supervisor {
        node: handle.id(),
        handle,
        options: plan.options,
        time_to_kill: plan.time_to_kill,
        notifier: plan.notifier,
        keepers,
        run: None,
        hold: None,
        restores,
        health,
        program: ProgramStatus::default(),
        backoff: Backoff::default(),
        reload,
        transfer,
        throttling,
        awaits_transfer: false,
        exit: None,
    };
    supervisor.serve(&events)
}

impl Supervisor {
    fn serve(&mut self, events: &Receiver<Event>) -> Result<u8, Refusal> {
        loop {
            if let Some(exit) = self.advance() {
                return exit;
            }
            let event = match events.recv_timeout(self.timeout()) {
                Ok(event) => event,
                Err(RecvTimeoutError::Timeout) => {
                    self.retry_transfer();
                    continue;
                }
                Err(RecvTimeoutError::Disconnected) => Event::Changed,
            };
            match event {
                Event::Changed => {}
                Event::TransferFinished => self.awaits_transfer = false,
                Event::Signal(signal) => {
                    if let Some(status) = self.on_signal(signal) {
                        return Ok(status);
                    }
                }
                Event::Keeper(number, notice) if self.keepers.is_current(number) => match notice {
                    Some(Notice::Started { pid }) => self.started(pid),
                    Some(Notice::StopCutShort) => {
                        let remedy = "make every process exit on --stop-signal (see also --stop-signal-to), or increase --stop-timeout";
                        warn!(event = "stop_cut_short", node = self.node.0, remedy);
                    }
                    Some(Notice::Ended(end)) => self.ended(end),
                    None => self.keeper_lost(),
                },
                Event::Keeper(..) => {}
                Event::HealthKeeper(number, notice) => {
                    if let Some(health) = &mut self.health {
                        health.on_notice(number, notice);
                    }
                }
            }
        }
    }

    /// Performs the actions that are due. Returns the exit status once the member has stopped.
    fn advance(&mut self) -> Option<Result<u8, Refusal>> {
        if self.keepers.has_survivors && !self.clean_up() {
            return None;
        }
        let status = self.handle.latest();
        hold::update(&mut self.hold, Hold::of_program(&status), self.node);
        if self.run.is_some() {
            self.health.iter_mut().for_each(Health::advance);
            self.stop_if_needed();
            return None;
        }
        if status.stopped {
            return Some(self.finish());
        }
        let permit = self.handle.permit();
        if permit == Permit::Stop {
            self.handle.supervise(Supervision::ProgramStopped);
        }
        if self.awaits_transfer {
            // The next step depends on the node's response.
            return None;
        }
        if self.hold.is_none() && self.program.last_end.is_some() {
            self.exit_if_once();
        }
        if let Some(exit) = &mut self.exit {
            if !exit.shutting_down {
                exit.shutting_down = true;
                self.handle.shutdown(Work::Ended);
            }
            return None;
        }
        if self
            .keepers
            .next_start()
            .is_some_and(|at| at <= StdInstant::now())
            && let Err(error) = self.keepers.start()
        {
            error!(event = "keeper_not_started", node = self.node.0, %error);
            self.exit_with(FAILED, None);
        }
        if self.backoff.finish(Instant::now()) {
            let _ = self.handle.set_fit(true);
        }
        if status.handing_over {
            self.request_transfer();
        } else if let Some(leadership) = status.leadership
            && leadership.confirmed
            && !self.backoff.waiting()
            && self.hold.is_none()
            && permit == Permit::Start
        {
            self.start_program(leadership.term);
        }
        None
    }

    fn start_program(&mut self, term: Term) {
        // Read the lease before checking that this member is active. Any later extension reaches the keeper through `extend_lease`.
        let lease = self.handle.wait_lease(None, Duration::ZERO);
        let active = |_: &_| self.handle.active().is_some_and(|(now, _)| now == term);
        let Some((_, until)) = lease.filter(active) else {
            return;
        };
        let (event, status) = (LeaderEvent::Leader(term), self.handle.latest());
        let cannot_commit = status
            .log
            .as_ref()
            .is_some_and(|it| it.cannot_commit.is_some());
        if !self.restores.gate().start(term, cannot_commit) {
            return;
        }
        let notification = self.notifier.notification(&self.handle, event, &status);
        let order = Order::Start {
            term: term.0,
            until: nanoseconds(until.since_start()),
            environment: notification.variables(),
            recipients: self.options.stop_signal_to,
        };
        if self.keepers.send(&order) {
            self.run = Some(Run::new(self.node, term, self.keepers.pid()));
            if let Some(health) = &mut self.health {
                health.begin(notification.variables());
            }
        } else {
            self.restores.gate().exited();
        }
    }

    /// Stops the child if the lease is lost, if it is unhealthy or held, or if the node asks for that before a shutdown or a transfer.
    fn stop_if_needed(&mut self) {
        let Some(run) = &mut self.run else {
            return;
        };
        let now = StdInstant::now();
        let must_stop = self.handle.permit() == Permit::Stop;
        let exits = self
            .exit
            .as_ref()
            .is_some_and(|it| must_stop || it.status != 0);
        let asked = exits || self.handle.latest().handing_over;
        let stop = match self.health.as_ref().is_some_and(Health::has_failed) {
            true => Some(Stop::Unhealthy),
            false if asked => Some(Stop::Requested),
            false if must_stop => Some(Stop::MajorityLeaves),
            false => self.hold.map(|_| Stop::Held),
        };
        let leased = |(term, _)| term == run.term;
        if !run.lost && !self.handle.lease().is_some_and(leased) {
            run.lost = true;
            warn!(event = "lease_lost", node = self.node.0, term = run.term.0);
            // The keeper gets half of the time. The other half is left for the kernel, in case the supervisor has to kill the keeper.
            run.deadline = Some(now + self.options.grace + self.time_to_kill / 2);
            self.keepers.send(&Order::GiveUp);
            self.health.iter_mut().for_each(Health::end);
        } else if stop.is_some() && run.stop.is_none() && !run.lost {
            run.stop = stop;
            if stop == Some(Stop::MajorityLeaves) {
                info!(event = "majority_leaving", node = self.node.0);
            }
            self.health.iter_mut().for_each(Health::end);
            // From here on, load balancers and jobs must not rely on the child.
            self.handle.set_idle(true);
            let timeout = self.options.stop_timeout;
            run.deadline = now.checked_add(timeout + KEEPER_TIMEOUT);
            self.keepers.send(&Order::Stop {
                signal: self.options.stop_signal,
                timeout: nanoseconds(timeout),
            });
        }
        if run.deadline.is_some_and(|at| at <= now) {
            run.deadline = None;
            let remedy = "unless program_survived follows, the host was probably busy: increase --kill-delay on all members";
            error!(event = "keeper_overdue", node = self.node.0, remedy);
            self.keepers.kill();
        }
    }

    fn started(&mut self, pid: i32) {
        if let Some(run) = &mut self.run {
            run.group = Pid::from_raw(pid);
            let (node, term) = (self.node.0, run.term.0);
            info!(event = "program_started", node, term, pid);
            self.program.pid = u32::try_from(pid).ok();
            self.handle.set_program(self.program.clone());
            self.handle.set_idle(run.stop.is_some());
        }
    }

    /// Handles the notice that the child and all its descendants are dead.
    fn ended(&mut self, end: End) {
        let Some(run) = self.run.take() else {
            return;
        };
        self.health.iter_mut().for_each(Health::end);
        self.restores.gate().exited();
        let (reason, status) = run.conclude(self.node, end);
        let lost = run.lost || reason == ProgramEnd::LeaseLost;
        let has_failed = match run.stop {
            None => !lost && self.exit.is_none(),
            Some(Stop::Unhealthy) => self.exit.is_none(),
            Some(Stop::Requested | Stop::Held | Stop::MajorityLeaves) => false,
        };
        let restart = has_failed && !self.options.once;
        self.program = ProgramStatus {
            pid: None,
            since_seconds: 0.0,
            last_end: Some(reason),
            last_status: status,
            restarts: self.program.restarts + u64::from(restart),
        };
        self.handle.set_program(self.program.clone());
        if restart {
            let (ran, voters) = (run.began.elapsed(), self.handle.latest().voters);
            let delay = match self.health.as_ref().is_some_and(|it| !it.has_passed) {
                true => self
                    .backoff
                    .begin_after_failed_start(Instant::now(), ran, voters),
                false => self.backoff.begin(Instant::now(), ran),
            };
            let remedy = match run.stop {
                None => "find out why the child process exited: it must stay in the foreground",
                Some(_) => "find out why the child process was unhealthy",
            };
            let (node, seconds) = (self.node.0, delay.as_secs_f64());
            warn!(event = "program_waits", node, seconds, remedy);
            // The child may succeed on another host, so do not campaign during the backoff.
            let _ = self.handle.set_fit(false);
            self.request_transfer();
        } else if lost {
            self.throttling.iter().for_each(Monitor::lease_lost);
            self.exit_if_once();
        } else if has_failed {
            let least = run.stop.map_or(0, |_| UNHEALTHY);
            self.exit_with(status.unwrap_or(FAILED).max(least), None);
        } else if self.exit.is_none() && run.stop == Some(Stop::Requested) {
            self.request_transfer();
            self.exit_if_once();
        }
    }

    /// Retries the transfer of a leader whose child failed, in case another member has become able to take over.
    fn retry_transfer(&mut self) {
        let is_idle = self.run.is_none() && self.exit.is_none() && !self.awaits_transfer;
        if is_idle && self.backoff.waiting() && self.handle.leadership().is_some() {
            self.request_transfer();
        }
    }

    /// Does not wait for the node, which may be blocked on its disk indefinitely.
    fn request_transfer(&mut self) {
        self.awaits_transfer = true;
        self.transfer.request();
    }

    /// After a hold, this waits for its end, because the node may be serving the restore.
    fn exit_if_once(&mut self) {
        if self.options.once {
            self.exit_with(LEADERSHIP_LOST, None);
        }
    }

    /// Schedules the exit of this member. The first call determines the status.
    fn exit_with(&mut self, status: u8, signal: Option<i32>) {
        // The node keeps working until the child has stopped, but nobody may count on it.
        self.handle.set_condition(Condition::Stopping, true);
        self.handle.supervise(Supervision::WillShutDown);
        self.exit.get_or_insert(Exit {
            status,
            signal,
            shutting_down: false,
        });
    }

    /// The exit status, after the node has stopped.
    fn finish(&mut self) -> Result<u8, Refusal> {
        let error = match (self.handle.join(), &self.exit) {
            (Ok(()), Some(exit)) => return Ok(exit.status),
            (Ok(()), None) => "the node was stopped".to_owned(),
            (Err(error), _) => return Err(Refusal::stopped(&error, FAILED)),
        };
        let status = FAILED;
        Err(Refusal { error, status })
    }

    /// Returns an exit status if the signal must terminate this process immediately.
    fn on_signal(&mut self, signal: i32) -> Option<u8> {
        if ![SIGTERM, SIGINT].contains(&signal) {
            if signal == SIGHUP {
                self.reload.request();
            }
            if self.options.forward.contains(signal) && self.run.is_some() {
                self.keepers.send(&Order::Signal { signal });
            }
            return None;
        }
        let killed = u8::try_from(128 + signal).unwrap_or(FAILED);
        match &mut self.exit {
            None => {
                info!(event = "stopping", node = self.node.0, signal);
                systemd::stopping();
                self.exit_with(0, Some(signal));
            }
            Some(exit) if exit.signal.is_none() => exit.signal = Some(signal),
            // The second signal kills the child, unless that has already failed. The third terminates this process, even if the node hangs.
            Some(exit) if self.run.is_some() && exit.status == 0 && !self.keepers.has_survivors => {
                exit.status = killed;
                let (signal, timeout) = (SIGKILL, 0);
                self.keepers.send(&Order::Stop { signal, timeout });
            }
            Some(_) => return Some(killed),
        }
        None
    }

    fn keeper_lost(&mut self) {
        // The cleanup kills and reaps every child of this process, so no handle to one may outlive it.
        if let Some(health) = &mut self.health {
            health.end();
            health.drop_keeper();
        }
        self.clean_up();
    }

    /// Kills what a lost keeper has left behind, and returns whether all of it is dead. The run lasts until then.
    fn clean_up(&mut self) -> bool {
        let program = self.run.as_mut().and_then(|run| run.group.take());
        let had_survivors = self.keepers.has_survivors;
        self.keepers.clean_up(self.node, program);
        let has_survivors = self.keepers.has_survivors;
        self.handle
            .set_condition(Condition::ProgramSurvived, has_survivors);
        // With a survivor, this node could neither start the child as a later leader, nor give that leadership up.
        if has_survivors != had_survivors {
            let _ = self
                .handle
                .set_fit(!has_survivors && !self.backoff.waiting());
        }
        if !has_survivors {
            if !had_survivors {
                error!(event = "keeper_lost", node = self.node.0);
            }
            // If this member is still leader, the next keeper restarts the child.
            self.ended(End::LeaseOver);
        }
        !has_survivors
    }

    /// The time until the next deadline.
    fn timeout(&self) -> Duration {
        if self.keepers.has_survivors {
            return KILL_TIME;
        }
        let now = StdInstant::now();
        let until = |at: StdInstant| at.saturating_duration_since(now);
        if let Some(run) = &self.run {
            let check = self.health.as_ref().and_then(Health::deadline);
            let deadline = run.deadline.or(check).map_or(IDLE_TIMEOUT, until);
            let lease = match self.handle.lease() {
                _ if run.lost => IDLE_TIMEOUT,
                Some((_, left)) => left,
                None => Duration::ZERO,
            };
            return lease.min(deadline);
        }
        let may_start = self.handle.leadership().map(|leadership| {
            let at = leadership.may_start;
            at.saturating_duration_since(Instant::now())
        });
        let keeper = self.keepers.next_start().map(until);
        let backoff = self.backoff.until();
        let backoff = backoff.map(|at| at.saturating_duration_since(Instant::now()));
        let due = [may_start, keeper, backoff];
        match due.into_iter().flatten().min() {
            // The lease is not there yet. It arrives with a status change, or after the next heartbeat.
            Some(Duration::ZERO) => self.handle.config().heartbeat_interval(),
            due => due.unwrap_or(IDLE_TIMEOUT),
        }
    }
}
