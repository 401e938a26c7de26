//! One run of the child as the supervisor sees it, and what its end means.

use std::sync::mpsc::Sender;
use std::time::Instant;

use raft_core::{NodeId, Term};
use raft_driver_mio::ProgramEnd;
use rustix::process::Pid;
use tracing::{error, info};

use super::permissions;
use super::protocol::End;

pub(super) struct Run {
    pub(super) term: Term,
    pub(super) began: Instant,
    /// The child's process group, once it has started.
    pub(super) group: Option<Pid>,
    /// Why the child has been asked to exit, if it has.
    pub(super) stop: Option<Stop>,
    /// Whether the lease is lost.
    pub(super) lost: bool,
    /// When to kill the keeper, because the child should have exited by then.
    pub(super) deadline: Option<Instant>,
    /// Keeps the check of [permissions] running.
    _watch: Option<Sender<()>>,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Stop {
    /// For a shutdown or a leadership transfer.
    Requested,
    /// For a [hold](crate::hold). This node stays the leader.
    Held,
    /// Voters that the lease needs are stopping, and wait for the child. No other node could run it either.
    MajorityLeaves,
    Unhealthy,
}

impl Run {
    pub(super) fn new(node: NodeId, term: Term, keeper: Option<Pid>) -> Run {
        Run {
            term,
            began: Instant::now(),
            group: None,
            stop: None,
            lost: false,
            deadline: None,
            _watch: keeper.and_then(|it| permissions::watch(node, it)),
        }
    }

    /// Logs the end of the run, and returns its reason and the exit status.
    pub(super) fn conclude(&self, node: NodeId, end: End) -> (ProgramEnd, Option<u8>) {
        let (node, term) = (node.0, self.term.0);
        match end {
            End::Status(status) => {
                info!(event = "program_ended", node, term, status);
                match self.stop.is_some_and(|it| it != Stop::Unhealthy) || self.lost {
                    true => (ProgramEnd::Stopped, Some(status)),
                    false => (ProgramEnd::Exited, Some(status)),
                }
            }
            End::LeaseOver => {
                info!(event = "program_killed", node, term);
                (ProgramEnd::LeaseLost, None)
            }
            End::Failed(error) => {
                error!(event = "program_not_started", node, term, error);
                (ProgramEnd::NotStarted, None)
            }
        }
    }
}
