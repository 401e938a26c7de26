//! What goes into the [`Supervisor`](super::Supervisor), and what comes out of it.

use std::time::Duration;

use raft_core::{NodeId, Term};
use raft_driver_mio::driver::Instant;
use raft_driver_mio::status::{Condition, ProgramStatus};
use raft_replica::member::{Permit, Supervision};

use crate::exec::privileges::Privileges;
use crate::exec::protocol::{Notice, Order};
use crate::hold::Hold;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Settings {
    pub(crate) node: NodeId,
    pub(crate) once: bool,
    pub(crate) stop_signal: i32,
    pub(crate) stop_timeout: Duration,
    pub(crate) grace: Duration,
    /// How long the child may take to die from SIGKILL after the lease is lost.
    pub(crate) time_to_kill: Duration,
    pub(crate) privileges: Privileges,
    pub(crate) heartbeat_interval: Duration,
}

/// The time, and the state of the node and of the health checks. The driver reads them anew for
/// each step.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Observation {
    pub(crate) now: Instant,
    /// The term and the expiry of the lease, if it is valid.
    pub(crate) lease: Option<(Term, Instant)>,
    /// The term in which the node may act as leader right now.
    pub(crate) active: Option<Term>,
    /// If the node leads, the time by which the child of any earlier leader is dead.
    pub(crate) may_start: Option<Instant>,
    /// Whether a leadership transfer waits for the child's exit.
    pub(crate) handing_over: bool,
    pub(crate) permit: Permit,
    pub(crate) hold: Option<Hold>,
    pub(crate) voters: usize,
    pub(crate) has_stopped: bool,
    /// Whether the latest run has failed too many health checks in a row.
    pub(crate) is_unhealthy: bool,
    /// Whether there is a health check that the latest run has never passed.
    pub(crate) never_passed: bool,
}

#[derive(Clone, Debug)]
pub(crate) enum Event {
    /// The [`Observation`] may have changed.
    Changed,
    /// The [deadline](super::Supervisor::deadline) has passed.
    Timeout,
    /// SIGTERM or SIGINT has arrived.
    Terminate(i32),
    /// The node has responded to [`Action::Transfer`].
    TransferFinished,
    Keeper(Notice),
    /// The connection to the keeper has closed.
    KeeperLost,
    /// The result of [`Action::StartKeeper`].
    KeeperStarted(Result<(), String>),
    /// The result of an [`Action::Start`] that may not happen yet.
    StartRefused,
    /// The result of [`Action::KillOrphans`]. The error lists the pids that are left.
    OrphansKilled(Result<(), String>),
}

/// The driver executes these in order, without waiting for the node. An action that has a result is
/// the last of its step, and that result is the next event.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Action {
    StartKeeper,
    /// Have the keeper start the child, and begin its health checks, unless a restore may be under
    /// way. From then on, a restore waits.
    Start {
        term: Term,
        until: Instant,
    },
    Order(Order),
    /// Kill the keeper, and with it the child. Its connection then closes.
    KillKeeper,
    /// Kill the keeper, this process group, and every other descendant of this process. Wait at
    /// most `patience` for their death.
    KillOrphans {
        group: Option<u32>,
        patience: Duration,
    },
    EndHealthChecks,
    /// All processes of the run are dead, so a restore may go on.
    EndRun,
    /// Log a warning if the CPU quota has cost the lease.
    ExplainLostLease,
    /// Tell the service manager that this process is stopping.
    NotifyStopping,
    /// The node is active only while this shows a pid.
    SetProgram(ProgramStatus),
    SetIdle(bool),
    SetFit(bool),
    SetCondition(Condition, bool),
    Supervise(Supervision),
    /// Transfer the leadership, and let the successor start its child at once.
    Transfer,
    /// Stop the node, after the same kind of transfer.
    ShutDown,
    /// The node has stopped. Exit with its error, or else with this status. `None` if nobody asked
    /// it to stop.
    Finish(Option<u8>),
    /// Kill every descendant, and exit with this status even if one survives.
    Abort(u8),
}
