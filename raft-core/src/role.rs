//! The roles of section 5.1, as an enum of structs. Each role holds only the state that it needs.

use alloc::boxed::Box;

use smallvec::SmallVec;

use crate::membership::{MemberSet, Membership};
use crate::types::{LogIndex, NodeId, Round};
use crate::words::in_words;

/// The current role of a node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Role {
    /// The node responds to requests from leaders and candidates.
    Follower(Follower),
    /// The node asks whether it would win an election.
    PreCandidate(PreCandidate),
    /// The node asks for votes.
    Candidate(Candidate),
    /// The node won the election of its term. Another node may already be the leader of a later
    /// term: only a valid [`Lease`](crate::Lease) rules that out.
    Leader(Leader),
}

impl Role {
    /// The leader's replication state for all followers.
    #[inline]
    pub(crate) fn replication_mut(&mut self) -> Option<&mut Replication> {
        match self {
            Role::Leader(leader) => leader.replication.as_deref_mut(),
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) => None,
        }
    }

    /// The role's name.
    pub const fn kind(&self) -> RoleKind {
        match self {
            Role::Follower(_) => RoleKind::Follower,
            Role::PreCandidate(_) => RoleKind::PreCandidate,
            Role::Candidate(_) => RoleKind::Candidate,
            Role::Leader(_) => RoleKind::Leader,
        }
    }
}

in_words! {
    /// The name of a [`Role`].
    RoleKind {
        Follower => "follower",
        PreCandidate => "pre-candidate",
        Candidate => "candidate",
        Leader => "leader",
    }
}

/// The two consecutive parts of a follower's election timeout. Together they last for between T and
/// 2T, where T is [`Options::election_timeout`](crate::Options::election_timeout).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[doc(alias = "stickiness")]
pub enum Part {
    /// Part one, which lasts T. The leader may be alive, so the node refuses votes and pre-votes
    /// (leader stickiness). By acknowledging a heartbeat, a follower promises to do so, and the
    /// leader's lease depends on that promise.
    LeaderAlive,
    /// Part two. The leader is presumed lost, so the node grants votes, and it campaigns when this
    /// part expires. It lasts until the node's turn if it knew the leader, and otherwise for a
    /// random time in [0, T). Plain Raft has only this part, with a random length in [T, 2T).
    LeaderLost,
}

/// A follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Follower {
    /// The current part of the election timeout.
    pub part: Part,
}

/// A pre-candidate (thesis section 9.6).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct PreCandidate {
    /// The voters that would vote for this node, including itself.
    pub granted: MemberSet,
    /// Whether the node has backed off in favour of a rival pre-candidate. It does so at most once
    /// per pre-candidacy.
    pub stood_back: bool,
}

/// A candidate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Candidate {
    /// The voters that voted for this node, including itself.
    pub granted: MemberSet,
    /// Why the election was started.
    pub cause: Cause,
}

/// Why a candidate started its election.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Cause {
    /// The election timeout expired.
    Timeout,
    /// The previous leader asked for it ([`TimeoutNow`](crate::message::TimeoutNow)).
    Transfer {
        /// Whether all work of that leader had stopped.
        stopped: bool,
    },
}

/// A leader.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Leader {
    /// The newest round that each member has acknowledged, indexed by its slot in the
    /// [`Membership`](crate::Membership). The leader's own element is the newest round that it has
    /// started.
    pub answered: Box<[Round]>,
    /// The newest round that a majority has acknowledged.
    pub confirmed: Round,
    /// The newest round when the check-quorum timer was last restarted. Only the confirmation of a
    /// later round restarts the timer again, because responses to earlier rounds may have been
    /// delayed for any length of time.
    pub armed_at: Round,
    /// The slot of the voter that responded last and may campaign: the default target of a
    /// leadership transfer. Always `None` with a log, where the replication progress selects the
    /// target.
    pub last_to_answer: Option<u8>,
    /// The leader's own slot. It cannot change, because members keep their slots and a leader does
    /// not remove itself.
    pub(crate) own: u8,
    /// Whether the leader uses a lease. A witness or paused node that [stands
    /// in](crate::state::State::stands_in) does not, so that the application starts no leader work
    /// on it.
    pub takes_lease: bool,
    /// The leadership transfer in progress. Once it has started, the leader steps down even if no
    /// successor is elected.
    pub transfer: Option<Transfer>,
    /// The replication state of all members. `None` without a log.
    pub replication: Option<Box<Replication>>,
}

/// The leader's replication state for all followers.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Replication {
    /// Indexed by slot in the [`Membership`](crate::Membership). The leader's own `matched` is the
    /// end of its log.
    pub progress: SmallVec<Progress, 3>,
    /// The index of the no-op entry that starts the leader's term. Until it is committed, the
    /// leader serves no reads and accepts no membership changes.
    pub first: LogIndex,
    /// The round since which uncommitted entries have waited without `AppendEntries` responses from
    /// a majority. If this lasts too long, the leader steps down.
    pub silent_since: Round,
    /// The members that have responded to `AppendEntries` since `silent_since`.
    pub heard: MemberSet,
    /// The followers whose `next` has moved back in the current round.
    pub went_back: MemberSet,
    /// Two samples of the leader's last index: the first is between T and 2T old, and the second at
    /// most T. A learner that has reached the first sample has caught up.
    pub marks: [LogIndex; 2],
    /// The round in which the second sample in `marks` was taken.
    pub marked_at: Round,
    /// A leadership transfer that is waiting for its target to catch up, and the round in which it
    /// times out.
    pub pending_transfer: Option<(Transfer, Round)>,
}

impl Leader {
    /// The members except the leader.
    #[inline]
    pub(crate) fn followers(&self, members: &Membership) -> MemberSet {
        members.all().without(self.own.into())
    }

    /// Whether a leadership transfer is in progress, or is waiting for its target to catch up.
    pub(crate) fn is_transferring(&self) -> bool {
        let pending = self
            .replication
            .as_ref()
            .and_then(|replication| replication.pending_transfer);
        self.transfer.is_some() || pending.is_some()
    }

    /// Whether the member in this slot has the entries that the leader had an election timeout ago
    /// (thesis section 4.2.1), and has acknowledged the round `since` or a later one. The second
    /// condition is needed because, in an idle cluster, a dead member also has the whole log.
    pub(crate) fn has_caught_up(&self, slot: Option<usize>, since: Round) -> bool {
        let (Some(slot), Some(replication)) = (slot, &self.replication) else {
            return false;
        };
        let [mark, _] = replication.marks;
        let progress = replication.progress.get(slot);
        self.answered.get(slot).is_some_and(|round| *round >= since)
            && progress
                .is_some_and(|progress| progress.has_intact_log() && progress.matched >= mark)
    }
}

impl Replication {
    /// Restarts stall detection, because a majority has responded or no entries were waiting.
    pub(crate) fn reset_stall_timeout(&mut self, round: Round) {
        self.silent_since = round;
        self.heard = MemberSet::default();
    }

    /// Starts tracking a new member. Its first probe carries the entry at `index`, which is the
    /// change that adds it.
    pub(crate) fn add_follower(&mut self, slot: usize, index: LogIndex) {
        let progress = Progress::new(index);
        match self.progress.get_mut(slot) {
            Some(free) => *free = progress,
            None => self.progress.push(progress),
        }
    }
}

/// The leader's replication state for one follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Progress {
    /// Figure 2's matchIndex: "index of highest log entry known to be replicated on server
    /// (initialized to 0, increases monotonically)".
    pub matched: LogIndex,
    /// Figure 2's nextIndex: "index of the next log entry to send to that server".
    pub next: LogIndex,
    /// The round in which `matched` last advanced.
    pub matched_at: Round,
    /// How entries are sent.
    pub mode: SendMode,
    /// Whether the follower knows the leader's commit index.
    pub knows_commit: bool,
    /// Whether the follower may campaign.
    pub can_campaign: bool,
    /// Whether the follower has lost entries that it had acknowledged. This leader does not resend
    /// them, but the next one will.
    pub lost_entries: bool,
}

impl Progress {
    /// Whether the follower still has all entries that it acknowledged, and needs no snapshot.
    pub(crate) fn has_intact_log(&self) -> bool {
        !self.lost_entries && self.mode != SendMode::Snapshot
    }

    /// Whether the entries up to `last` are in flight or acknowledged. If not, the follower needs
    /// no commit notice, because the remaining entries will carry the commit index.
    #[inline]
    pub(crate) fn was_sent(&self, last: LogIndex) -> bool {
        self.mode == SendMode::Stream && self.next > last
    }

    /// The state of a follower whose log is still unknown. `next` is the first entry to send.
    pub(crate) const fn new(next: LogIndex) -> Self {
        Progress {
            matched: LogIndex(0),
            next,
            matched_at: Round(0),
            mode: SendMode::Probe,
            knows_commit: false,
            can_campaign: false,
            lost_entries: false,
        }
    }
}

/// How a leader sends entries to a follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum SendMode {
    /// The leader is searching for the last entry that both logs have in common, and sends only
    /// probes.
    Probe,
    /// The logs match, so the leader sends new entries without waiting for acknowledgements.
    Stream,
    /// The follower needs entries that the leader has compacted. The leader offers it a snapshot in
    /// each round.
    Snapshot,
}

/// A leadership transfer in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Transfer {
    /// The successor.
    pub to: NodeId,
    /// Whether all work of this leader has stopped.
    pub stopped: bool,
}
