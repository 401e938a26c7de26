//! The life of one run of the child, and what its end means.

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
    /// Voters that the lease needs are stopping, and wait for the child. No other node could run it either.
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
        let (node, term) = (node.0, self.term.0);
        match &self.end {
            End::Status(status) => info!(event = "program_ended", node, term, status, hint),
            End::LeaseOver => info!(event = "program_killed", node, term),
            End::Failed(error) => error!(event = "program_not_started", node, term, error),
        }
    }
}
