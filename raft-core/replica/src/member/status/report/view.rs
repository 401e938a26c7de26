//! The part of a member's state that its driver shows to readers and workers.

use std::time::Duration;

use raft_core::report::LostReason;
use raft_core::state::RoleKind;
use raft_core::{LogIndex, NodeId, Term};

/// The role and the lease of a member. All of it is durable. Times are readings of the driver's
/// clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct View {
    /// The role.
    pub role: RoleKind,
    /// The term.
    pub term: Term,
    /// The vote in this term.
    pub voted_for: Option<NodeId>,
    /// The leader, unless it is presumed lost.
    pub leader: Option<NodeId>,
    /// The election that this member has won, until its leadership ends.
    pub tenure: Option<Tenure>,
    /// The term of its latest leadership that has ended, and why.
    pub lost: Option<(Term, LostReason)>,
    /// The term and the end of the latest lease, which may have passed.
    pub lease: Option<(Term, Duration)>,
    /// Whether the driver should stop its work, because a leadership transfer is under way.
    pub handing_over: bool,
    /// Whether this node was removed from its cluster.
    pub removed: bool,
    /// Whether the driver must end each linearizable read with
    /// [`Refusal::WrongState`](crate::Refusal::WrongState), once it has caught up.
    pub has_wrong_state: bool,
    /// What the leader's [work](crate::member::Supervision) may do.
    pub permit: Permit,
    /// The latest entry that this member has committed in its own term as a leader.
    pub(crate) committed: Option<(Term, LogIndex)>,
}

/// What the stops of voters allow the leader's [work](crate::member::Supervision) to do. It needs
/// the lease in any case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permit {
    /// It may start.
    Start,
    /// It may keep running, but not start, until the leader knows whether a majority stays.
    Continue,
    /// It must be stopped in order, because this node or its majority is leaving.
    Stop,
}

/// A member's time as the leader of one term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Tenure {
    /// The term, which is a fencing token.
    pub term: Term,
    /// Whether the previous leader transferred leadership after all its work had ended.
    pub predecessor_stopped: bool,
    /// Whether a majority has confirmed this leader.
    pub confirmed: bool,
    /// Before this time, work of an earlier leader may still run.
    pub may_start: Duration,
}

impl View {
    /// The term of a valid lease, and how long it lasts unless it is extended. Read the clock after
    /// you have taken the view.
    pub fn lease_at(&self, now: Duration) -> Option<(Term, Duration)> {
        let (term, end) = self.lease?;
        (now < end).then(|| (term, end - now))
    }

    /// The same, but `None` while work of an earlier leader may still run.
    pub fn active_at(&self, now: Duration) -> Option<(Term, Duration)> {
        self.tenure.filter(|tenure| tenure.may_start <= now)?;
        self.lease_at(now)
    }

    /// The fast path for a linearizable read on a leader: the entry that the state machine must
    /// have applied. With `None`, use [`Input::Read`](crate::member::Input::Read). Call this on a
    /// view that was taken after the read arrived.
    pub fn read_index(&self, now: Duration) -> Option<LogIndex> {
        let (term, index) = self.committed.filter(|_| !self.has_wrong_state)?;
        (self.lease_at(now)?.0 == term).then_some(index)
    }
}

impl Default for View {
    fn default() -> View {
        View {
            role: RoleKind::Follower,
            term: Term(0),
            voted_for: None,
            leader: None,
            tenure: None,
            lost: None,
            lease: None,
            handing_over: false,
            removed: false,
            has_wrong_state: false,
            permit: Permit::Start,
            committed: None,
        }
    }
}
