//! The life of one run of the child, and what its end means.
//!
//! ```text
//!           start               stop                 deadline
//!   Idle ─────────▶ Running ───────────▶ Stopping ─────────────▶ Overdue
//!    ▲ ▲               │                    │                       │
//!    │ │               └──────────┬─────────┴───────────────────────┘
//!    │ │   the keeper reports     │
//!    │ └── that all are dead ─────┤ the keeper dies,
//!    │                            │ or reports a survivor
//!    │                            ▼
//!    ├────── all are dead ──── Orphaned
//!    │                            │ a process has outlived its kill
//!    │                            ▼
//!    └────── all are dead ──── Survived
//! ```
//!
//! CMD is the child, and G the time allowed for killing it.
//!
//! | state | meaning | it lasts until |
//! |---|---|---|
//! | `Idle` | No process of CMD is alive. | the node is the active leader, has a keeper, and no backoff, restore, transfer or stop is in the way |
//! | `Running` | The keeper has been told to start CMD. Once it has, the node is active. | CMD exits or fails its health check, the lease ends, or a shutdown, a transfer, a restore or leaving voters need CMD to stop |
//! | `Stopping` | The keeper has been told to stop CMD, in order or because the lease is lost. A lost lease cuts an orderly stop short. The node is inactive, even with a new lease. | `--stop-timeout` plus 1 s, or after a lost lease, `--grace` plus half of the rest of G |
//! | `Overdue` | The supervisor has killed the keeper. | the keeper's socket closes |
//! | `Orphaned` | The supervisor kills what the keeper has left behind. The node is inactive, and shows no pid. A keeper that dies in `Idle` leads here too. | 1 s, or 0.1 s if the keeper has already waited for that second |
//! | `Survived` | The node is also unfit, and has the condition `program_survived`. It repeats the kill every second. | the last process is dead, however long that takes |
//!
//! The end of a run takes effect on the return to `Idle`. If CMD has exited by itself or was
//! unhealthy, the node backs off and transfers leadership, or exits with `--once`. If it was
//! stopped for a transfer, that transfer now continues.
//!
//! Only the keeper learns of CMD's exit, so the time for which the node can show a dead CMD as
//! running depends on it:
//!
//! | when CMD exits | the node is inactive | the status shows no pid |
//! |---|---|---|
//! | by itself | once the keeper has killed the other processes, or after 1 s | at the same time |
//! | during an orderly stop | since the stop began | once the other processes have exited, or after `--stop-timeout` plus 1 s |
//! | while the keeper is suspended | once its alarm has resumed it, which takes at most a lease | at the same time |
//! | while the keeper hangs, as under a debugger | when the lease ends, a stop begins, or unread lease extensions have filled the keeper's socket, which takes about 280 heartbeats with the default size of Linux's buffers | once the supervisor has killed the keeper |

use std::time::Duration;

use raft_core::{NodeId, Term};
use raft_driver_mio::driver::Instant;
use raft_driver_mio::status::ProgramEnd;
use tracing::{error, info};

use crate::exec::protocol::End;

/// In every state but `Idle`, a process may be alive.
#[derive(Clone, Debug)]
pub(super) enum Life {
    Idle,
    /// The keeper has been told to start the child.
    Running(Run),
    /// The keeper has been told to stop the child, and must report its end by the deadline.
    Stopping {
        run: Run,
        cause: Cause,
        deadline: Instant,
    },
    /// The keeper has missed that deadline, and has been killed.
    Overdue {
        run: Run,
        cause: Cause,
    },
    /// The keeper is gone, and the supervisor is killing what it has left behind.
    Orphaned {
        /// `None` between two runs.
        ending: Option<Ending>,
        /// If not, it has reported a survivor, and the supervisor has taken over.
        is_keeper_lost: bool,
    },
    /// A process has outlived its kill, which is repeated until it is dead.
    Survived(Option<Ending>),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Run {
    pub(super) term: Term,
    pub(super) began: Instant,
}

/// Why the supervisor stops the child.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Cause {
    /// For a shutdown or a leadership transfer.
    Requested,
    /// For a [hold](crate::hold). This node stays the leader.
    Held,
    /// Voters that the lease needs are stopping, and wait for the child. No other node could run it
    /// either.
    MajorityLeaves,
    Unhealthy,
    /// This cuts any other stop short.
    LeaseLost {
        was_unhealthy: bool,
    },
}

/// How a run has ended. It takes effect once all its processes are dead.
#[derive(Clone, Debug)]
pub(super) struct Ending {
    pub(super) term: Term,
    pub(super) ran: Duration,
    /// `None` if the supervisor has not stopped it.
    pub(super) cause: Option<Cause>,
    pub(super) end: End,
}

impl Life {
    /// The run that a keeper is responsible for, and why it is being stopped, if it is.
    pub(super) fn kept(&self) -> Option<(Run, Option<Cause>)> {
        match *self {
            Life::Running(run) => Some((run, None)),
            Life::Stopping { run, cause, .. } | Life::Overdue { run, cause } => {
                Some((run, Some(cause)))
            }
            Life::Idle | Life::Orphaned { .. } | Life::Survived(_) => None,
        }
    }

    /// The ending of the [kept](Life::kept) run, if it ends now.
    pub(super) fn ending(&self, end: End, now: Instant) -> Option<Ending> {
        self.kept().map(|(run, cause)| Ending {
            term: run.term,
            ran: now.saturating_duration_since(run.began),
            cause,
            end,
        })
    }
}

impl Cause {
    pub(super) fn is_lost_lease(self) -> bool {
        matches!(self, Cause::LeaseLost { .. })
    }
}

impl Ending {
    /// The keeper may notice the end of the lease before the supervisor does.
    pub(super) fn has_lost_lease(&self) -> bool {
        self.cause.is_some_and(Cause::is_lost_lease) || self.end == End::LeaseOver
    }

    /// Whether the child is to blame, because it has exited by itself or was unhealthy.
    pub(super) fn is_failure(&self) -> bool {
        match self.cause {
            None => !self.has_lost_lease(),
            Some(Cause::Unhealthy) => true,
            Some(Cause::LeaseLost { was_unhealthy }) => was_unhealthy,
            Some(Cause::Requested | Cause::Held | Cause::MajorityLeaves) => false,
        }
    }

    pub(super) fn reason(&self) -> ProgramEnd {
        match (&self.end, self.cause) {
            (End::Status(_), None | Some(Cause::Unhealthy)) => ProgramEnd::Exited,
            (End::Status(_), Some(_)) => ProgramEnd::Stopped,
            (End::LeaseOver, _) => ProgramEnd::LeaseLost,
            (End::Failed(_), _) => ProgramEnd::NotStarted,
        }
    }

    pub(super) fn status(&self) -> Option<u8> {
        match self.end {
            End::Status(status) => Some(status),
            End::LeaseOver | End::Failed(_) => None,
        }
    }

    pub(super) fn log(&self, node: NodeId, hint: Option<&str>) {
        let node = node.0;
        let term = self.term.0;
        match &self.end {
            End::Status(status) => info!(event = "program_ended", node, term, status, hint),
            End::LeaseOver => info!(event = "program_killed", node, term),
            End::Failed(error) => error!(event = "program_not_started", node, term, error),
        }
    }
}
