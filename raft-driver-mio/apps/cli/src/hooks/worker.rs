//! Runs the hooks one at a time, based on the node's latest state.
//!
//! Every run of `--on-leader`, even a failed one, is followed by a successful `--on-follower`
//! before the node campaigns again or reports its work as stopped. While a killed hook is still
//! alive, no other one runs, and the node does not campaign.

use std::ops::ControlFlow;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use raft_core::{NodeId, Term};
use raft_driver_mio::driver::Instant;
use raft_driver_mio::status::Condition;
use raft_driver_mio::{Handle, Status, Work};
use tracing::{error, info, warn};

use super::process::Process;
use super::programs::{Hook, HookOptions};
use super::run::{Outcome, run};
use crate::backoff::Backoff;
use crate::hold::{self, Hold};
use crate::notification::{Event, Notifier};

/// The number of hooks that failed or timed out, for the metrics.
pub(crate) static FAILURES: AtomicU64 = AtomicU64::new(0);

/// Timeout when nothing is due.
const IDLE_TIMEOUT: Duration = Duration::from_hours(1);

/// How often the node looks whether a hook that has outlived its kill is gone.
const SURVIVOR_INTERVAL: Duration = Duration::from_millis(200);

enum Wake {
    /// The state of the node changed.
    Changed,
    /// The node is asked to stop.
    Stop,
}

/// The running hooks of a node.
pub(crate) struct Hooks {
    wake: Sender<Wake>,
    thread: JoinHandle<bool>,
}

impl Hooks {
    /// A function that stops the node after its hooks have run.
    pub(crate) fn stopper(&self) -> impl Fn() + Send + 'static {
        let wake = self.wake.clone();
        move || {
            let _ = wake.send(Wake::Stop);
        }
    }

    /// Waits for the last hook. Returns false if the leader's work may still be running.
    pub(crate) fn join(self) -> bool {
        self.thread.join().unwrap_or(false)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// Work from an earlier leadership may still be running, and `--on-follower` must stop it.
    Unclean,
    Clean,
    /// `--on-leader` has succeeded in this term.
    Leading(Term),
}

struct Worker {
    handle: Handle,
    notifier: Notifier,
    programs: HookOptions,
    wake: Receiver<Wake>,
    state: State,
    hold: Option<Hold>,
    /// A hook that has outlived its kill.
    survivor: Option<Process>,
    /// Whether this process has started `--on-leader` since the last successful `--on-follower`.
    /// That work is stopped even during a hold.
    has_started_work: bool,
    /// Whether the node may campaign.
    fit: bool,
    stopping: bool,
    shutting_down: bool,
    /// Back-off after `--on-leader` failed. Another node may lead meanwhile.
    leader_backoff: Backoff,
    /// Back-off after `--on-follower` failed.
    follower_backoff: Backoff,
    /// The last state that was passed to `--on-change`.
    last_reported: Option<(Event, Term, Option<NodeId>)>,
}

/// Runs the hooks of a node on a thread of their own.
pub(crate) fn start(handle: &Handle, notifier: Notifier, programs: HookOptions) -> Hooks {
    let (sender, wake) = channel();
    let mut states = handle.subscribe();
    let changed = sender.clone();
    thread::spawn(move || {
        while states.wait_changed(Duration::MAX).is_some() && changed.send(Wake::Changed).is_ok() {}
    });
    let unclean = programs.on_follower.is_some();
    if unclean {
        // A node that has run before campaigns only after an election timeout. A new one may be
        // elected sooner, but its `--on-leader` still waits for the first `--on-follower`.
        let _ = handle.set_fit(false);
    }
    let worker = Worker {
        handle: handle.clone(),
        notifier,
        programs,
        wake,
        state: if unclean {
            State::Unclean
        } else {
            State::Clean
        },
        hold: None,
        survivor: None,
        has_started_work: false,
        fit: !unclean,
        stopping: false,
        shutting_down: false,
        leader_backoff: Backoff::default(),
        follower_backoff: Backoff::default(),
        last_reported: None,
    };
    Hooks {
        wake: sender,
        thread: thread::spawn(move || worker.serve()),
    }
}

impl Worker {
    fn serve(mut self) -> bool {
        loop {
            self.take_wakes(Duration::ZERO);
            let status = self.handle.latest();
            if self.survivor.is_some() {
                match self.beside_survivor(&status) {
                    ControlFlow::Break(has_work_ended) => return has_work_ended,
                    ControlFlow::Continue(()) => continue,
                }
            }
            hold::update(&mut self.hold, Hold::of_hooks(&status), status.node_id);
            if self.hold.is_some() && !self.has_started_work {
                if status.stopped {
                    return true;
                }
                self.while_held(&status);
                continue;
            }
            let active_term = self.follow_leadership(&status);
            let ending = status.stopped || self.stopping;
            let may_clean =
                !self.follower_backoff.waiting() || self.follower_backoff.finish(Instant::now());
            match self.state {
                State::Unclean if may_clean || ending => {
                    self.clean(&status);
                    if self.state == State::Unclean && ending {
                        // Stop as if crashed. After a graceful shutdown, the successor would start
                        // its work immediately.
                        self.handle.abort();
                        return false;
                    }
                    continue;
                }
                State::Clean => self.when_clean(&status, active_term),
                State::Unclean | State::Leading(_) => {}
            }
            let must_clean = self.state == State::Unclean && !self.follower_backoff.waiting();
            if must_clean || self.survivor.is_some() {
                continue;
            }
            if status.stopped {
                return true;
            }
            let is_backing_off = self.leader_backoff.waiting() || self.follower_backoff.waiting();
            self.handle
                .set_condition(Condition::ProgramDown, is_backing_off);
            if !self.report_change() {
                let timeout = self.timeout();
                self.take_wakes(timeout);
            }
        }
    }

    /// Notes the end of the leadership for which `--on-leader` has run. Returns the active term.
    fn follow_leadership(&mut self, status: &Status) -> Option<Term> {
        let active_term = self.active_term(status);
        if let State::Leading(term) = self.state
            && active_term != Some(term)
        {
            self.state = State::Unclean;
        }
        active_term
    }

    /// Lets the node give up its leadership and stop without any hook, and waits for a moment. It
    /// breaks with the result of [`Hooks::join`].
    ///
    /// A leader whose `--on-leader` has succeeded stays, if `--on-change` is what hangs. Its work
    /// is running and cannot be stopped now, so a successor would only add a second instance.
    fn beside_survivor(&mut self, status: &Status) -> ControlFlow<bool> {
        self.follow_leadership(status);
        let is_leading = matches!(self.state, State::Leading(_));
        if self.survivor.take_if(|hook| !hook.is_alive()).is_some() {
            // In the other states, the next hook decides that.
            self.set_fit(is_leading);
            return ControlFlow::Continue(());
        }
        self.set_fit(false);
        self.handle.set_condition(Condition::ProgramDown, true);
        let has_work_to_stop = self.state != State::Clean && self.programs.on_follower.is_some();
        if has_work_to_stop && (status.stopped || self.stopping) {
            self.handle.abort();
            return ControlFlow::Break(false);
        }
        if status.stopped {
            return ControlFlow::Break(true);
        }
        let work = if has_work_to_stop {
            Work::MayRun
        } else {
            self.work()
        };
        if self.stopping {
            if !std::mem::replace(&mut self.shutting_down, true) {
                self.handle.shutdown(work);
            }
        } else if !is_leading {
            self.handle.set_idle(true);
            if status.leadership.is_some() {
                // This fails if no other node can take over.
                let _ = self.handle.hand_over(None, work);
            }
        }
        self.take_wakes(SURVIVOR_INTERVAL);
        ControlFlow::Continue(())
    }

    /// The term for which this node should be doing a leader's work, if any.
    fn active_term(&self, status: &Status) -> Option<Term> {
        let leadership = status.leadership?;
        let free = !status.handing_over && !self.stopping && !self.leader_backoff.waiting();
        let (term, _) = self
            .handle
            .active()
            .filter(|_| Hold::of_hooks(status).is_none())?;
        // `status` is passed to the hooks, so it must show the confirmed leadership too.
        (free && leadership.confirmed && term == leadership.term).then_some(term)
    }

    /// Lets the node lead, stop and transfer its leadership without any hook, and waits for a
    /// change.
    fn while_held(&mut self, status: &Status) {
        self.handle.set_idle(true);
        self.set_fit(true);
        if self.stopping {
            if !std::mem::replace(&mut self.shutting_down, true) {
                self.handle.shutdown(Work::MayRun);
            }
        } else if status.handing_over {
            let _ = self.handle.hand_over(None, Work::MayRun);
        }
        self.take_wakes(IDLE_TIMEOUT);
    }

    fn when_clean(&mut self, status: &Status, active_term: Option<Term>) {
        self.leader_backoff.finish(Instant::now());
        self.set_fit(!self.leader_backoff.waiting());
        if status.stopped || self.shutting_down {
            return;
        }
        if self.stopping {
            self.shutting_down = true;
            self.run_on_change(Event::Stopping, status);
            self.handle.shutdown(self.work());
        } else if status.handing_over || self.leader_backoff.waiting() {
            if status.leadership.is_some() {
                // This fails if no other node can take over, or if this one is not the leader.
                let _ = self.handle.hand_over(None, self.work());
            }
        } else if let Some(term) = active_term {
            self.lead(term, status);
        }
    }

    /// What to report to the successor. Jobs that checked `raft is-leader` are stopped only if
    /// there is an `--on-follower` hook.
    fn work(&self) -> Work {
        match self.programs.on_follower {
            Some(_) => Work::Ended,
            None => Work::MayRun,
        }
    }

    fn set_fit(&mut self, fit: bool) {
        if self.fit != fit {
            self.fit = fit;
            let _ = self.handle.set_fit(fit);
        }
    }

    fn lead(&mut self, term: Term, status: &Status) {
        // Even a hook that fails may have started work.
        self.state = State::Unclean;
        self.has_started_work = true;
        self.handle.set_idle(false);
        self.handle
            .set_condition(Condition::ProgramDown, self.leader_backoff.has_failed());
        match self.run(Hook::Leader, Event::Leader(term), status, Some(term)) {
            Outcome::Succeeded => {
                self.state = State::Leading(term);
                self.leader_backoff = Backoff::default();
            }
            Outcome::Outdated => {}
            Outcome::Failed(_) => {
                self.set_fit(false);
                self.handle.set_condition(Condition::ProgramDown, true);
                let delay = self.leader_backoff.begin(Instant::now(), Duration::ZERO);
                let node = self.handle.id().0;
                let seconds = delay.as_secs_f64();
                warn!(event = "leadership_given_up", node, term = term.0, seconds);
            }
        }
    }

    fn clean(&mut self, status: &Status) {
        // Make `raft is-leader` fail until the next `--on-leader`, so that no job starts that this
        // hook would miss.
        self.handle.set_idle(self.programs.on_follower.is_some());
        let event = if status.stopped || self.stopping {
            Event::Stopping
        } else {
            self.event(status)
        };
        match self.run(Hook::Follower, event, status, None) {
            Outcome::Succeeded => {
                self.state = State::Clean;
                self.has_started_work = false;
                self.follower_backoff = Backoff::default();
            }
            Outcome::Outdated | Outcome::Failed(_) => {
                self.set_fit(false);
                self.follower_backoff.begin(Instant::now(), Duration::ZERO);
            }
        }
    }

    fn event(&self, status: &Status) -> Event {
        match (self.state, status.leader) {
            (State::Leading(term), _) => Event::Leader(term),
            (_, Some(leader)) if leader != self.handle.id() => Event::Follower,
            (_, Some(_) | None) => Event::NoLeader,
        }
    }

    /// Runs `--on-change` if it has not seen the latest state. Returns false if there was nothing
    /// to report.
    fn report_change(&mut self) -> bool {
        let status = self.handle.latest();
        let clean_first = self.state == State::Unclean && !self.follower_backoff.waiting();
        if self.shutting_down || clean_first || Hold::of_hooks(&status).is_some() {
            return false;
        }
        let event = self.event(&status);
        let leader = status.leader.filter(|_| event != Event::NoLeader);
        let now = Some((event, status.term, leader));
        if self.programs.on_change.is_none() || self.last_reported == now {
            return false;
        }
        if !matches!(self.run_on_change(event, &status), Outcome::Outdated) {
            self.last_reported = now;
        }
        true
    }

    fn run_on_change(&mut self, event: Event, status: &Status) -> Outcome {
        let while_leading = match self.state {
            State::Leading(term) => Some(term),
            State::Unclean | State::Clean => None,
        };
        self.run(Hook::Change, event, status, while_leading)
    }

    /// Runs a hook, if it is configured. With `while_leading`, kills it as soon as this node stops
    /// being the leader of that term.
    fn run(
        &mut self,
        hook: Hook,
        event: Event,
        status: &Status,
        while_leading: Option<Term>,
    ) -> Outcome {
        let Some(program) = self.programs.get(hook).cloned() else {
            return Outcome::Succeeded;
        };
        debug_assert!(self.survivor.is_none(), "two hooks never run at once");
        let notification = self.notifier.notification(&self.handle, event, status);
        let notification = notification.for_hook(hook.name());
        let node = self.handle.id().0;
        let path = program.display().to_string();
        info!(
            event = "hook",
            node,
            hook = path,
            occasion = event.name(),
            term = event.term(status).0,
            seq = status.seq
        );
        let mut changes = 0;
        let timeout = self.programs.hook_timeout;
        let deadline = std::time::Instant::now().checked_add(timeout);
        let reason_to_kill = || {
            changes += self.take_wakes(Duration::ZERO);
            if while_leading
                .is_some_and(|term| self.active_term(&self.handle.latest()) != Some(term))
            {
                return Some(Outcome::Outdated);
            }
            let is_late = deadline.is_some_and(|at| at <= std::time::Instant::now());
            is_late.then(|| Outcome::Failed(format!("it took longer than {timeout:?}")))
        };
        let mut process = Process::spawn(&program, notification.variables(), notification.line());
        let outcome = match &mut process {
            Ok(process) => run(process, reason_to_kill),
            Err(error) => Outcome::Failed(error.clone()),
        };
        match &outcome {
            Outcome::Succeeded => {}
            Outcome::Outdated => warn!(event = "hook_interrupted", node, hook = path),
            Outcome::Failed(error) => {
                FAILURES.fetch_add(1, Ordering::Relaxed);
                let remedy = "fix the hook, or increase --hook-timeout";
                error!(event = "hook_failed", node, hook = path, error, remedy);
            }
        }
        if let Ok(mut process) = process
            && process.is_alive()
        {
            let pid = process.pid();
            let remedy = "this node runs no hook and does not campaign until that process is gone: \
                          repair the device or share on which it is blocked, or kill it as root";
            error!(event = "hook_survived", node, hook = path, pid, remedy);
            self.survivor = Some(process);
        }
        if changes > 1 {
            // The next hook sees only the latest state.
            info!(event = "hook_changes_merged", node, hook = path, changes);
        }
        outcome
    }

    /// Waits at most `timeout` for a message, and then drains the channel. Returns the number of
    /// status changes.
    fn take_wakes(&mut self, timeout: Duration) -> u64 {
        let mut changes = 0;
        let mut next = self.wake.recv_timeout(timeout).ok();
        while let Some(wake) = next {
            match wake {
                Wake::Changed => changes += 1,
                Wake::Stop => {
                    self.stopping = true;
                    self.handle.set_condition(Condition::Stopping, true);
                }
            }
            next = self.wake.try_recv().ok();
        }
        changes
    }

    /// The time until the next deadline.
    fn timeout(&self) -> Duration {
        let now = Instant::now();
        let until = |at: Instant| at.saturating_duration_since(now);
        let by_state = match self.state {
            State::Leading(_) => Some(self.handle.lease().map_or(Duration::ZERO, |(_, left)| left)),
            State::Clean => self
                .handle
                .leadership()
                .map(|leadership| until(leadership.may_start)),
            State::Unclean => self.follower_backoff.until().map(until),
        };
        let backoff = self.leader_backoff.until().map(until);
        match [by_state, backoff].into_iter().flatten().min() {
            // The lease is not there yet. It arrives with a status change, or after the next
            // heartbeat.
            Some(Duration::ZERO) => self.handle.config().heartbeat_interval(),
            due => due.unwrap_or(IDLE_TIMEOUT),
        }
    }
}
