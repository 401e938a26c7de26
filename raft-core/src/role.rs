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
    /// The node answers requests and waits for its leader.
    Follower(Follower),
    /// The node asks whether it would win an election.
    PreCandidate(PreCandidate),
    /// The node asks for votes.
    Candidate(Candidate),
    /// The node sends heartbeats. Another node may lead a later term already: only a [`Lease`](crate::Lease)
    /// excludes that.
    Leader(Leader),
}

impl Role {
    /// A leader's knowledge of the logs of its followers.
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

/// A follower's election timeout, uniform in [T, 2T), is spent in two parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Part {
    /// Part one lasts T. The leader may be alive, and the node refuses votes and pre-votes. A leader's lease rests
    /// on this promise.
    LeaderAlive,
    /// Part two is uniform in [0, T). The leader is presumed lost, the node grants votes, and it campaigns at the
    /// end. Plain Raft has only this part, uniform in [T, 2T).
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
    /// Whether the node has stood back for a rival. It does so at most once in a pre-candidacy.
    pub stood_back: bool,
}

/// A candidate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Candidate {
    /// The voters that voted for this node, including itself.
    pub granted: MemberSet,
    /// The reason of the campaign.
    pub cause: Cause,
}

/// The reason of a campaign.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Cause {
    /// The election timeout ended.
    Timeout,
    /// The previous leader asked for it ([`TimeoutNow`](crate::TimeoutNow)).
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
    /// The newest round that each voter has answered, by slot of the
    /// [`Membership`](crate::Membership). The leader's own is the newest round that it started.
    pub answered: Box<[Round]>,
    /// The newest round that a majority has answered.
    pub confirmed: Round,
    /// The newest round at the time when check-quorum was last armed. Only a later round may arm it again, because
    /// only a later round is surely recent.
    pub armed_at: Round,
    /// The slot of the last voter that answered and may campaign. None with a log, which tells more.
    pub last_to_answer: Option<u8>,
    /// The leader's own slot. A member keeps its slot, and a leader does not remove itself.
    pub(crate) own: u8,
    /// Whether the leader takes a lease. A witness or a paused node that [stands in](crate::State::stands_in) does not, so that
    /// nobody begins to work on it.
    pub takes_lease: bool,
    /// The transfer that this leader started. It ends the leadership, whether a successor is elected or not.
    pub transfer: Option<Transfer>,
    /// How far the log of each member is. None without a log.
    pub replication: Option<Box<Replication>>,
}

/// A leader's knowledge of the logs of its followers.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Replication {
    /// By slot of the [`Membership`](crate::Membership). The leader's own `matched` is the end of its log.
    pub progress: SmallVec<[Progress; 3]>,
    /// The leader's first entry of its term. Before this is committed, it serves no read and changes no members.
    pub first: LogIndex,
    /// The round since which entries wait, and no majority has said anything about its log.
    pub silent_since: Round,
    /// The members that have said something about their logs since then.
    pub heard: MemberSet,
    /// The followers whose `next` went back in this round.
    pub went_back: MemberSet,
    /// The end of the log between T and 2 T ago, and at most T ago. A learner that has reached the first has caught up.
    pub marks: [LogIndex; 2],
    /// The round of the second mark.
    pub marked_at: Round,
    /// A transfer whose target does not have the whole log yet, and the round in which the leader gives up.
    pub pending_transfer: Option<(Transfer, Round)>,
}

impl Leader {
    /// The members except the leader.
    #[inline]
    pub(crate) fn followers(&self, members: &Membership) -> MemberSet {
        members.all().without(self.own.into())
    }

    /// Whether a transfer is under way, or waits until its target has the whole log.
    pub(crate) fn is_transferring(&self) -> bool {
        let pending = self.replication.as_ref().and_then(|it| it.pending_transfer);
        self.transfer.is_some() || pending.is_some()
    }

    /// Whether the member in this slot has what the leader had an election timeout ago (thesis section 4.2.1), and has
    /// answered the round `since` or a later one. In an idle cluster a dead member has the whole log, too.
    pub(crate) fn has_caught_up(&self, slot: Option<usize>, since: Round) -> bool {
        let (Some(slot), Some(replication)) = (slot, &self.replication) else {
            return false;
        };
        let [mark, _] = replication.marks;
        let progress = replication.progress.get(slot);
        self.answered.get(slot).is_some_and(|it| *it >= since)
            && progress.is_some_and(|it| it.has_intact_log() && it.matched >= mark)
    }
}

impl Replication {
    /// A majority has said something about its log, or nothing waits for it.
    pub(crate) fn reset_stall_timeout(&mut self, round: Round) {
        self.silent_since = round;
        self.heard = MemberSet::default();
    }

    /// Begins with a new member. Its first probe comes with the entry `index`, which adds it.
    pub(crate) fn add_follower(&mut self, slot: usize, index: LogIndex) {
        let progress = Progress::new(index);
        match self.progress.get_mut(slot) {
            Some(free) => *free = progress,
            None => self.progress.push(progress),
        }
    }
}

/// How far a follower's log is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Progress {
    /// Figure 2's matchIndex: "index of highest log entry known to be replicated on server (initialized to 0, increases
    /// monotonically)".
    pub matched: LogIndex,
    /// Figure 2's nextIndex: "index of the next log entry to send to that server".
    pub next: LogIndex,
    /// The round in which `matched` last rose.
    pub matched_at: Round,
    /// How entries are sent.
    pub mode: SendMode,
    /// Whether the follower knows the leader's commit index.
    pub knows_commit: bool,
    /// Whether the follower may campaign.
    pub can_campaign: bool,
    /// Whether the follower lost entries that it had acknowledged. It gets them from the next leader.
    pub lost_entries: bool,
}

impl Progress {
    /// Whether the follower has what it acknowledged, and needs no snapshot.
    pub(crate) fn has_intact_log(&self) -> bool {
        !self.lost_entries && self.mode != SendMode::Snapshot
    }

    /// Whether the entries up to `last` are on their way or have arrived. If not, later entries bring the commit index.
    #[inline]
    pub(crate) fn was_sent(&self, last: LogIndex) -> bool {
        self.mode == SendMode::Stream && self.next > last
    }

    /// Nothing is known yet, and `next` is the first entry to send.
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
    /// The leader looks for the last entry that both logs have. It sends nothing else.
    Probe,
    /// The leader sends new entries at once.
    Stream,
    /// The follower needs entries that the leader has deleted. It is offered a snapshot in each round.
    Snapshot,
}

/// A leadership transfer under way.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Transfer {
    /// The successor.
    pub to: NodeId,
    /// Whether all work of this leader has stopped.
    pub stopped: bool,
}
