//! Takes a run from its start to the death of its last process.
//!
//! The keeper does the killing, and the supervisor gives it a deadline. If the keeper misses that,
//! dies, or reports a process that has outlived its kill, the supervisor inherits the processes and
//! kills them itself.

use std::time::Duration;

use raft_driver_mio::status::{Condition, ProgramStatus};
use raft_replica::member::Permit;
use tracing::{error, info, warn};

use super::life::{Cause, Ending, Life, Run};
use super::{Action, Observation, Supervisor};
use crate::exec::protocol::{End, KILL_TIME, Notice, Order, nanoseconds};

/// The survivors that a keeper reports have had their [`KILL_TIME`]. This is for a health check,
/// which is killed only afterwards.
const ADOPTION_TIME: Duration = Duration::from_millis(100);

impl Supervisor {
    /// Stops the child if it must not run any longer, and kills a keeper that has not done so in
    /// time.
    pub(super) fn when_kept(&mut self, seen: &Observation) {
        let Some((run, cause)) = self.life.kept() else {
            return;
        };
        if seen.lease.is_none_or(|(term, _)| term != run.term) {
            self.give_up(seen);
        } else if let (None, Some(cause)) = (cause, self.cause_to_stop(seen)) {
            self.stop(run, cause, seen);
        }
        if let Life::Stopping {
            run,
            cause,
            deadline,
        } = self.life
            && deadline <= seen.now
        {
            let remedy = "unless program_survived follows, the host was probably busy: increase --kill-delay on all members";
            error!(
                event = "keeper_overdue",
                node = self.settings.node.0,
                remedy
            );
            self.life = Life::Overdue { run, cause };
            self.act(Action::KillKeeper);
        }
    }

    fn cause_to_stop(&self, seen: &Observation) -> Option<Cause> {
        let must_stop = seen.permit == Permit::Stop;
        // After the first signal, the child serves until the node knows whether the other voters
        // are stopping too.
        let exits = self.exit.is_some_and(|exit| must_stop || exit.status != 0);
        if seen.is_unhealthy {
            Some(Cause::Unhealthy)
        } else if exits || seen.handing_over {
            Some(Cause::Requested)
        } else if must_stop {
            Some(Cause::MajorityLeaves)
        } else {
            seen.hold.map(|_| Cause::Held)
        }
    }

    /// Begins an orderly stop.
    fn stop(&mut self, run: Run, cause: Cause, seen: &Observation) {
        if cause == Cause::MajorityLeaves {
            info!(event = "majority_leaving", node = self.settings.node.0);
        }
        let deadline = seen.now + self.settings.stop_time();
        self.life = Life::Stopping {
            run,
            cause,
            deadline,
        };
        self.act(Action::EndHealthChecks);
        self.order_stop(Order::Stop {
            signal: self.settings.stop_signal,
            timeout: nanoseconds(self.settings.stop_timeout),
        });
    }

    /// Load balancers and jobs must not rely on a child that has been signalled, even if the node
    /// gets its lease back.
    pub(super) fn order_stop(&mut self, order: Order) {
        self.act(Action::SetIdle(true));
        self.act(Action::Order(order));
    }

    /// Has the child killed, because its lease is lost, unless that is already under way.
    fn give_up(&mut self, seen: &Observation) {
        let (run, was_unhealthy) = match self.life.kept() {
            None | Some((_, Some(Cause::LeaseLost { .. }))) => return,
            Some((run, cause)) => (run, cause == Some(Cause::Unhealthy)),
        };
        let node = self.settings.node.0;
        let term = run.term.0;
        warn!(event = "lease_lost", node, term);
        // The keeper gets half of the time. The other half is left for the kernel, in case the
        // supervisor has to kill the keeper.
        let deadline = seen.now + self.settings.grace + self.settings.time_to_kill / 2;
        let cause = Cause::LeaseLost { was_unhealthy };
        self.life = Life::Stopping {
            run,
            cause,
            deadline,
        };
        self.order_stop(Order::GiveUp);
        self.act(Action::EndHealthChecks);
    }

    pub(super) fn on_notice(&mut self, notice: Notice, seen: &Observation) {
        let node = self.settings.node.0;
        match notice {
            Notice::Started { pid } => self.on_started(pid),
            Notice::LeaseOver => self.give_up(seen),
            Notice::StopCutShort => {
                let remedy = "make every process exit on --stop-signal (see also --stop-signal-to), or increase --stop-timeout";
                warn!(event = "stop_cut_short", node, remedy);
            }
            Notice::Survived(end) => {
                self.adopt_orphans(end, false, seen);
                // The keeper has killed the child's group, whose id may belong to another process
                // by now.
                self.kill_orphans(None, ADOPTION_TIME);
            }
            Notice::Ended(end) => {
                if let Some(ending) = self.life.ending(end, seen.now) {
                    self.life = Life::Idle;
                    self.after_run(&ending, seen);
                }
            }
        }
    }

    fn on_started(&mut self, pid: i32) {
        if let Some((run, cause)) = self.life.kept() {
            let node = self.settings.node.0;
            let term = run.term.0;
            info!(event = "program_started", node, term, pid);
            self.program.pid = u32::try_from(pid).ok();
            self.act(Action::SetProgram(self.program.clone()));
            self.act(Action::SetIdle(cause.is_some()));
        }
    }

    /// The kernel kills the process group of a dead keeper's child, but other descendants are
    /// reparented to this process.
    pub(super) fn on_keeper_lost(&mut self, seen: &Observation) {
        let group = self.program.pid;
        // That is not the child's fault, so if this member is still leader, the next keeper
        // restarts it without a backoff.
        self.adopt_orphans(End::LeaseOver, true, seen);
        self.kill_orphans(group, KILL_TIME);
    }

    /// The orphans may never die, so the node becomes inactive now.
    fn adopt_orphans(&mut self, end: End, is_keeper_lost: bool, seen: &Observation) {
        let ending = self.life.ending(end, seen.now);
        ending.iter().for_each(|ending| self.show_end(ending));
        self.life = Life::Orphaned {
            ending,
            is_keeper_lost,
        };
        self.has_keeper = false;
        self.act(Action::EndHealthChecks);
    }

    pub(super) fn kill_orphans(&mut self, group: Option<u32>, patience: Duration) {
        self.act(Action::KillOrphans { group, patience });
    }

    pub(super) fn on_orphans_killed(&mut self, result: Result<(), String>, seen: &Observation) {
        let node = self.settings.node.0;
        match (std::mem::replace(&mut self.life, Life::Idle), result) {
            (
                Life::Orphaned {
                    ending,
                    is_keeper_lost,
                },
                Ok(()),
            ) => {
                if is_keeper_lost {
                    error!(event = "keeper_lost", node);
                }
                ending.inspect(|ending| self.after_run(ending, seen));
            }
            (Life::Orphaned { ending, .. }, Err(pids)) => {
                let remedy = "two instances may run: kill these processes and their descendants before you restart this node, whose stop \
                              waits for them; unless they were blocked on a device, then run raft exec as their user, or give it CAP_KILL";
                error!(event = "program_survived", node, pids, remedy);
                self.life = Life::Survived(ending);
                self.act(Action::SetCondition(Condition::ProgramSurvived, true));
                // As a later leader, this node could neither start the child nor give that
                // leadership up.
                self.act(Action::SetFit(false));
            }
            (Life::Survived(ending), Ok(())) => {
                self.act(Action::SetCondition(Condition::ProgramSurvived, false));
                ending.inspect(|ending| self.after_run(ending, seen));
                self.act(Action::SetFit(!self.backoff.waiting()));
            }
            (life, _) => self.life = life,
        }
    }

    /// Publishes that the child is not running, which makes the node inactive.
    pub(super) fn show_end(&mut self, ending: &Ending) {
        self.program = ProgramStatus {
            pid: None,
            last_end: Some(ending.reason()),
            last_status: ending.status(),
            ..self.program
        };
        self.act(Action::SetProgram(self.program.clone()));
    }
}
