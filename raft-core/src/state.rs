//! The "State" box of the paper's Figure 2, without the content of the log entries.

use alloc::boxed::Box;

use crate::log::Log;
use crate::membership::Membership;
use crate::types::{HardState, LogIndex, LogPosition, NodeId, Round, Term};

pub use crate::invariants::Violation;
pub use crate::membership::MemberSet;
pub use crate::role::{
    Candidate, Cause, Follower, Leader, Part, PreCandidate, Progress, Replication, Role, RoleKind,
    SendMode, Transfer,
};
pub use crate::stored_log::RestoreError;

/// The state of a node: everything that determines its next actions, except for the random lengths
/// of its timers. A model checker can store, compare and hash it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct State {
    pub(crate) hard: HardState,
    /// The current membership: the latest one in the log, whether committed or not.
    pub(crate) membership: Membership,
    /// None if the node only elects leaders.
    pub(crate) log: Option<Box<Log>>,
    /// The last entry of an external log, which the application replicates by other means.
    pub(crate) foreign_tail: LogPosition,
    /// The leader of the current term. A change of role does not clear it.
    pub(crate) leader: Option<NodeId>,
    /// The newest round of the current term that this node has started as the leader or has
    /// received.
    pub(crate) round: Round,
    pub(crate) pre_vote_nonce: u64,
    pub(crate) role: Role,
    pub(crate) paused: bool,
    /// Whether this node takes no lease, and is certain that it has acknowledged none in the
    /// current term. It cannot know that for the term in which it was restored.
    pub(crate) is_unleased: bool,
}

impl State {
    /// The state that is on disk once all actions returned so far have been executed.
    pub fn hard_state(&self) -> HardState {
        self.hard
    }

    /// Figure 2's currentTerm.
    pub fn current_term(&self) -> Term {
        self.hard.current_term
    }

    /// Figure 2's votedFor.
    pub fn voted_for(&self) -> Option<NodeId> {
        self.hard.voted_for
    }

    /// The current membership. A change takes effect as soon as it is in the log, even before it is
    /// committed. The membership is empty on a node that has not joined its cluster yet.
    pub fn membership(&self) -> &Membership {
        &self.membership
    }

    /// The last entry of the node's log.
    #[inline]
    pub fn last_log(&self) -> LogPosition {
        self.log
            .as_ref()
            .map_or(self.foreign_tail, |log| log.last())
    }

    /// The membership as of an entry, or `None` if the log does not hold the entry. A driver stores
    /// it with a snapshot that ends at this entry, and with a log that starts after it.
    pub fn members_at(&self, index: LogIndex) -> Option<&Membership> {
        self.log.as_ref()?.members_at(index, &self.membership)
    }

    /// The metadata of the log, if the node replicates one.
    pub fn log(&self) -> Option<&Log> {
        self.log.as_deref()
    }

    /// Figure 2's commitIndex. Zero without a log.
    #[inline]
    pub fn commit(&self) -> LogIndex {
        self.log.as_ref().map_or(LogIndex(0), |log| log.commit)
    }

    /// The leader of the current term, if this node knows it. That leader may have failed since.
    pub fn leader(&self) -> Option<NodeId> {
        self.leader
    }

    /// The newest round of heartbeats in the current term that this node started or saw.
    pub fn round(&self) -> Round {
        self.round
    }

    /// The nonce of this node's latest pre-vote request.
    pub fn pre_vote_nonce(&self) -> u64 {
        self.pre_vote_nonce
    }

    /// The current role. Do not use it to decide whether this node may act as the leader: the state
    /// is ahead of the disk, and a partitioned leader still reports `Leader` after another was
    /// elected. Use a valid [`Lease`](crate::Lease).
    pub fn role(&self) -> &Role {
        &self.role
    }

    /// Whether the node is paused.
    pub fn paused(&self) -> bool {
        self.paused
    }

    /// Whether this node campaigns although it is a witness or paused, because no other voter seems
    /// able to win. For example, it may hold the only surviving copy of a committed entry. As
    /// leader it uses no lease, and transfers leadership as soon as another voter has caught up.
    pub fn stands_in(&self) -> bool {
        self.log.as_ref().is_some_and(|log| log.stands_in)
    }

    /// Whether this node would now act on [`Event::Suspect`](crate::Event::Suspect) for this peer.
    pub(crate) fn heeds_hint(&self, peer: NodeId) -> bool {
        self.is_unleased && self.leader == Some(peer) && self.in_part_one()
    }

    /// Whether this node takes no lease, and has acknowledged none in the current term, not even
    /// before a restart. Only then does it act on [`Event::Suspect`](crate::Event::Suspect).
    pub fn is_unleased(&self) -> bool {
        self.is_unleased
    }

    /// Whether this node is in the first [`Part`] of its election timeout, in which it refuses
    /// votes because the leader may be alive.
    pub fn in_part_one(&self) -> bool {
        matches!(&self.role, Role::Follower(follower) if follower.part == Part::LeaderAlive)
    }
}
