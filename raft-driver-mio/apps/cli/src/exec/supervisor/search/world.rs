//! The real supervisor between the models. This takes the place of the driver, and checks each
//! action against the true state.

use std::hash::{Hash, Hasher};
use std::mem::discriminant;
use std::time::Duration;

use raft_core::{NodeId, Term};
use raft_driver_mio::driver::Instant;
use raft_replica::member::{Permit, Supervision};
use signal_hook::consts::SIGTERM;

use super::host::{CRASHED, Host, KILLED, Keeper, Process};
use super::node::{Node, Phase, Role};
use crate::exec::exit::{FAILED, LEADERSHIP_LOST, UNHEALTHY};
use crate::exec::privileges::Privileges;
use crate::exec::protocol::Order;
use crate::exec::supervisor::life::Life;
use crate::exec::supervisor::{Action, Event, Observation, Settings, Supervisor};
use crate::hold::Hold;

/// The step of the clock, which is also the length of a lease.
const SECOND: Duration = Duration::from_secs(1);

pub(super) const SETTINGS: Settings = Settings {
    node: NodeId(1),
    once: false,
    stop_signal: SIGTERM,
    stop_timeout: Duration::from_secs(2),
    grace: Duration::ZERO,
    time_to_kill: Duration::from_secs(2),
    privileges: Privileges::Harmless,
    heartbeat_interval: SECOND,
};

#[derive(Clone, Debug)]
pub(super) struct World {
    supervisor: Supervisor,
    pub(super) node: Node,
    pub(super) host: Host,
    now: Instant,
    term: Term,
    /// The term of the latest start.
    run_term: Term,
    deadline: Option<Instant>,
    /// While the driver waits for the death of orphans, the seconds until it gives up.
    patience: Option<u64>,
    /// Whether the process of the supervisor and the node is suspended or dead.
    pub(super) is_frozen: bool,
    pub(super) is_killed: bool,
    pub(super) is_checked: bool,
    pub(super) is_unhealthy: bool,
    pub(super) has_stuck_check: bool,
    pub(super) cannot_spawn: bool,
    /// Whether a process has failed to start, which is a failure of `raft` itself.
    pub(super) may_fail: bool,
    pub(super) signals: u8,
    /// Whether `--once` has had its run.
    pub(super) is_used_up: bool,
    pub(super) has_exited: bool,
    pub(super) violation: Option<&'static str>,
}

impl World {
    pub(super) fn new(once: bool, grace: u64) -> World {
        let mut world = World {
            supervisor: Supervisor::new(Settings {
                once,
                grace: Duration::from_secs(grace),
                ..SETTINGS
            }),
            node: Node::default(),
            host: Host::new(grace),
            now: Instant::at(Duration::ZERO),
            term: Term(0),
            run_term: Term(0),
            deadline: None,
            patience: None,
            is_frozen: false,
            is_killed: false,
            is_checked: false,
            is_unhealthy: false,
            has_stuck_check: false,
            cannot_spawn: false,
            may_fail: false,
            signals: 0,
            is_used_up: false,
            has_exited: false,
            violation: None,
        };
        world.step(Event::Changed);
        world
    }

    /// Whether the driver is waiting for an event.
    pub(super) fn listens(&self) -> bool {
        !self.is_frozen && self.patience.is_none()
    }

    pub(super) fn is_due(&self) -> bool {
        self.deadline.is_some_and(|at| at <= self.now)
    }

    pub(super) fn node_runs(&self) -> bool {
        !self.is_frozen && self.node.phase < Phase::ShuttingDown
    }

    pub(super) fn has_lease_of_run(&self) -> bool {
        self.node.has_lease && self.term == self.run_term
    }

    pub(super) fn is_backing_off(&self) -> bool {
        self.supervisor.backoff.until() > Some(self.now)
    }

    pub(super) fn step(&mut self, event: Event) {
        let node = self.node;
        let now = self.now;
        let seen = Observation {
            now,
            lease: node.has_lease.then_some((self.term, now + SECOND)),
            active: node.may_act().then_some(self.term),
            may_start: match node.role {
                Role::Follower => None,
                Role::Elected => Some(now + SECOND),
                Role::Leader => Some(now),
            },
            handing_over: node.handing_over,
            permit: node.permit(),
            hold: node.is_restoring.then_some(Hold::Restore),
            voters: 3,
            has_stopped: node.phase >= Phase::Stopped,
            is_unhealthy: self.is_unhealthy,
            never_passed: false,
        };
        let mut result = None;
        for action in self.supervisor.step(event, &seen) {
            if !self.has_exited {
                self.require(
                    result.is_none(),
                    "an action with a result is the last of its step",
                );
                self.judge(&action);
                result = self.execute(&action);
            }
        }
        self.violation = self.violation.or(self.supervisor.check().err());
        self.deadline = self.supervisor.deadline(&seen);
        result.into_iter().for_each(|event| self.step(event));
    }

    fn require(&mut self, holds: bool, invariant: &'static str) {
        self.violation = self.violation.or((!holds).then_some(invariant));
    }

    /// The invariants about what the supervisor may do.
    fn judge(&mut self, action: &Action) {
        let node = self.node;
        let is_empty = self.host.is_empty();
        let (holds, invariant) = match *action {
            Action::Start { term, until } => {
                let is_leased = node.may_act() && term == self.term && until <= self.now + SECOND;
                self.require(is_leased, "a program starts only under a lease of its term");
                self.require(is_empty, "no program starts beside a survivor");
                self.require(!self.is_used_up, "--once starts one program");
                let is_free = node.permit() == Permit::Start && !node.handing_over;
                (
                    is_free && self.signals == 0,
                    "no program starts after a request to stop",
                )
            }
            Action::Transfer | Action::ShutDown => (
                is_empty,
                "leadership is given up only when all processes are dead",
            ),
            Action::Supervise(Supervision::WorkStopped) => (
                is_empty,
                "voters are released only when all processes are dead",
            ),
            Action::EndRun => (
                is_empty,
                "a restore goes on only when all processes are dead",
            ),
            Action::Order(Order::Stop { .. } | Order::GiveUp) => (
                node.is_idle,
                "the node is idle before its program is signalled",
            ),
            Action::StartKeeper => (
                self.host.keeper == Keeper::Dead,
                "there is one keeper at most",
            ),
            Action::Abort(status) => (
                self.signals > 1 && status == 143,
                "only a repeated signal exits at once",
            ),
            Action::Finish(status) => {
                self.require(is_empty, "the node exits only when all processes are dead");
                let has_error = node.phase == Phase::Failed;
                let is_documented = status.is_some_and(|status| self.is_documented(status));
                (
                    has_error || is_documented,
                    "the exit status is the documented one",
                )
            }
            _ => return,
        };
        self.require(holds, invariant);
    }

    fn is_documented(&self, status: u8) -> bool {
        match status {
            0 => self.signals > 0,
            143 => self.signals > 1,
            FAILED => self.may_fail,
            UNHEALTHY | KILLED => self.is_used_up && self.is_unhealthy,
            CRASHED | LEADERSHIP_LOST => self.is_used_up,
            _ => false,
        }
    }

    fn execute(&mut self, action: &Action) -> Option<Event> {
        match action {
            Action::StartKeeper if self.cannot_spawn => {
                return Some(Event::KeeperStarted(Err(String::new())));
            }
            Action::StartKeeper => {
                self.host.start_keeper();
                return Some(Event::KeeperStarted(Ok(())));
            }
            Action::Start { .. } if self.node.is_reading || self.node.is_restoring => {
                return Some(Event::StartRefused);
            }
            Action::Start { term, .. } => {
                self.run_term = *term;
                self.host.order_start();
                self.node.blocks_restore = true;
                self.is_checked = true;
                self.is_unhealthy = false;
                self.is_used_up = self.supervisor.settings.once;
            }
            Action::Order(order) => self.host.order(order),
            Action::KillKeeper => self.host.kill_keeper(),
            Action::KillOrphans { patience, .. } => {
                if std::mem::take(&mut self.has_stuck_check) {
                    self.host.check = Process::Unkillable;
                }
                self.host.kill_orphans();
                self.patience = Some(patience.as_secs());
                return self.has_waited_for_orphans().then(|| self.orphans_killed());
            }
            Action::EndHealthChecks => self.is_checked = false,
            Action::Finish(_) | Action::Abort(_) => self.has_exited = true,
            _ => self.node.execute(action),
        }
        None
    }

    pub(super) fn has_waited_for_orphans(&self) -> bool {
        !self.is_frozen
            && self
                .patience
                .is_some_and(|left| left == 0 || self.host.is_empty())
    }

    pub(super) fn end_wait_for_orphans(&mut self) {
        let event = self.orphans_killed();
        self.step(event);
    }

    fn orphans_killed(&mut self) -> Event {
        self.patience = None;
        Event::OrphansKilled(self.host.is_empty().then_some(()).ok_or_else(String::new))
    }

    pub(super) fn elect(&mut self, has_lease: bool) {
        self.term.0 += 1;
        self.node.elect(has_lease);
    }

    pub(super) fn depose(&mut self) {
        self.node.depose();
        self.host.has_lapsed = true;
    }

    pub(super) fn kill_supervisor(&mut self) {
        self.is_frozen = true;
        self.is_killed = true;
        self.host.lose_supervisor();
    }

    pub(super) fn stop_node(&mut self, phase: Phase) {
        self.depose();
        self.node.phase = phase;
    }

    /// A lease can expire between any two moves, although the clock stands still. So a deadline at
    /// its end passes with it.
    pub(super) fn expire_lease(&mut self) {
        self.node.has_lease = false;
        self.host.has_lapsed = true;
        if self.deadline == Some(self.now + SECOND) {
            self.deadline = Some(self.now);
        }
    }

    pub(super) fn tick(&mut self) {
        self.now = self.now + SECOND;
        if self.is_frozen {
            self.node.has_lease = false;
            self.host.has_lapsed = true;
        }
        self.patience = self.patience.map(|left| left.saturating_sub(1));
        self.node.tick();
        self.host.tick(self.node.has_lease);
    }

    fn seconds_until(&self, at: Instant) -> u64 {
        at.saturating_duration_since(self.now).as_secs()
    }

    fn hash_supervisor(&self, hasher: &mut impl Hasher) {
        let Supervisor {
            settings: _,
            life,
            has_keeper,
            next_keeper,
            program,
            backoff,
            hold: _,
            awaits_transfer,
            exit,
            actions: _,
        } = &self.supervisor;
        discriminant(life).hash(hasher);
        life.kept()
            .map(|(run, cause)| (run.term == self.term, cause))
            .hash(hasher);
        match life {
            Life::Stopping { deadline, .. } => self.seconds_until(*deadline).hash(hasher),
            Life::Orphaned { ending, .. } | Life::Survived(ending) => {
                ending
                    .as_ref()
                    .map(|ending| (ending.cause, &ending.end))
                    .hash(hasher);
            }
            Life::Idle | Life::Running(_) | Life::Overdue { .. } => {}
        }
        (
            has_keeper,
            self.seconds_until(*next_keeper),
            awaits_transfer,
            exit,
        )
            .hash(hasher);
        (
            program.pid.is_some(),
            self.is_used_up && program.last_end.is_some(),
        )
            .hash(hasher);
        backoff
            .until()
            .map(|at| self.seconds_until(at))
            .hash(hasher);
    }
}

/// Times and terms count relative to the present ones, which keeps the number of states finite.
/// What the supervisor only logs or publishes is left out, and so is the length of its next
/// backoff.
impl Hash for World {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        if self.is_killed {
            return (&self.host, self.has_lease_of_run()).hash(hasher);
        }
        self.hash_supervisor(hasher);
        (&self.node, &self.host, self.patience, self.signals).hash(hasher);
        self.deadline.map(|at| self.seconds_until(at)).hash(hasher);
        [
            self.host.is_empty() || self.term == self.run_term,
            self.is_frozen,
            self.is_checked,
            self.is_unhealthy,
            self.has_stuck_check,
            self.cannot_spawn,
            self.may_fail,
            self.is_used_up,
        ]
        .hash(hasher);
    }
}
