//! Structured reports for logs and metrics: every role change, refusal and dropped message, with
//! its reason.

use crate::message::MessageKind;
use crate::role::RoleKind;
use crate::types::{NodeId, Term};
use crate::words::in_words;

pub use crate::membership::ChangeRefusal;

/// An event that a driver may count or log. A driver may ignore all reports.
///
/// A report is the only sign that an
/// [`Event::TransferLeadership`](crate::Event::TransferLeadership) was refused. To check in
/// advance, call [`Raft::transfer_target`](crate::Raft::transfer_target).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Report {
    /// The node's role, term or leader changed.
    Transition {
        /// The new role.
        role: RoleKind,
        /// The new term.
        term: Term,
        /// The leader of that term, if the node knows it.
        leader: Option<NodeId>,
        /// The reason.
        reason: TransitionReason,
    },
    /// The node voted for a candidate.
    VoteGranted {
        /// The candidate.
        candidate: NodeId,
        /// The term.
        term: Term,
    },
    /// The node refused a vote or a pre-vote.
    VoteRefused {
        /// The candidate or pre-candidate.
        candidate: NodeId,
        /// The term of the request.
        term: Term,
        /// Whether the request was for a pre-vote.
        pre_vote: bool,
        /// The reason.
        reason: RefusalReason,
    },
    /// This pre-candidate granted a rival's pre-vote, and backs off for a random time to avoid a
    /// split vote.
    StoodBack {
        /// The rival.
        rival: NodeId,
    },
    /// A leader asked this node to campaign, but the node may not.
    TimeoutNowRefused {
        /// The leader.
        from: NodeId,
        /// The reason.
        reason: NoCampaignReason,
    },
    /// The election timeout expired, but the node may not campaign.
    NoCampaign {
        /// The reason.
        reason: NoCampaignReason,
    },
    /// A leadership transfer started. The leader has given up its lease.
    TransferStarted {
        /// The successor.
        to: NodeId,
    },
    /// A leadership transfer was refused. Nothing changed.
    TransferRefused {
        /// The reason.
        reason: TransferRefusal,
    },
    /// The leader's lease is too long for this node's election timeout. The node follows the leader
    /// but does not respond to its heartbeats. Give both nodes the same configuration.
    LeaseTooLong {
        /// The leader.
        leader: NodeId,
    },
    /// A proposal was refused. Nothing changed.
    ProposalRefused {
        /// The reason.
        reason: ProposalRefusal,
    },
    /// A membership change was refused. Nothing changed.
    ChangeRefused {
        /// The reason.
        reason: ChangeRefusal,
    },
    /// A follower has lost entries that it had acknowledged. Its disk is damaged, or it was
    /// restored from an old copy. It may have forgotten votes, too. Remove it, and add it again
    /// with an empty disk and a new id. A [`Node`](crate::Node) sends it the entries again
    /// meanwhile, with [`Event::ForgetProgress`](crate::Event::ForgetProgress).
    EntriesLost {
        /// The follower.
        follower: NodeId,
    },
    /// A message was ignored: it changed nothing and got no response.
    Dropped {
        /// The sender.
        from: NodeId,
        /// The kind of the message.
        kind: MessageKind,
        /// The reason.
        reason: DropReason,
    },
}

// In these texts, "it" is the node, or the message that was dropped.
in_words! {
    /// Why a node's role, term or leader changed.
    #[non_exhaustive]
    TransitionReason {
        HigherTerm => "a message carried a higher term",
        Heartbeat => "a heartbeat of the term's leader arrived",
        LeaderAnswered => "the leader responded to a pre-vote request",
        LeaderSilent => "the leader was silent for an election timeout and is presumed lost",
        ElectionTimeout => "the election timeout ended",
        NoMajority => "no majority voted for it in time",
        PreVoteWon => "a majority would vote for it",
        ElectionWon => "a majority voted for it",
        TimeoutNow => "the leader asked it to take over",
        VoteGranted => "it voted for another node",
        QuorumLost => "no majority responded to it for two election timeouts",
        TransferTimedOut => "the leadership transfer ended without a successor",
        LogStalled => "no majority acknowledged its new entries",
        SnapshotReceived => "it received a snapshot",
        Paused => "it was paused",
        LeaderSuspected => "there is a hint that the leader has failed",
    }
    /// Why a leadership ended.
    #[non_exhaustive]
    LostReason {
        HigherTerm => "a message carried a higher term",
        QuorumLost => "no majority responded for two election timeouts",
        LogStalled => "no majority acknowledged new entries",
        Transfer => "a leadership transfer started",
    }
    /// Why a node refused a vote or a pre-vote.
    #[non_exhaustive]
    RefusalReason {
        StaleTerm => "the term of the request is too low",
        Leading => "it is the leader",
        LeaderAlive => "the leader may be alive",
        LeaderKnown => "another node leads that term",
        AlreadyVoted => "it voted for another node in that term",
        LogBehind => "its own log is more up-to-date",
    }
    /// Why a node does not campaign.
    #[non_exhaustive]
    NoCampaignReason {
        Witness => "it is a witness",
        NotAVoter => "it is not a voter",
        Paused => "it is paused",
        LastTerm => "its term is the highest possible",
    }
    /// Why a proposal was refused.
    #[non_exhaustive]
    ProposalRefusal {
        NotLeader => "this node does not lead: ask the leader",
        Transferring => "the leader is transferring leadership: ask its successor",
        TooManyUncommitted => "too many entries are uncommitted: try again later",
        LogFull => "the log has run out of indexes",
    }
    /// Why a leadership transfer was refused.
    #[non_exhaustive]
    TransferRefusal {
        NotLeader => "this node does not lead",
        AlreadyStarted => "a transfer has already started in this term",
        UnknownTarget => "the target is not another voter of this cluster",
        NobodyAnswered => "no voter that may campaign has responded yet: specify a target, or wait",
        LastTerm => "the term is the highest possible",
        Behind => "the target did not catch up with the log in time",
    }
    /// Why a message was dropped.
    #[non_exhaustive]
    DropReason {
        UnknownSender => "the sender is not another member of this cluster",
        Stale => "it is late or repeated",
        Impossible => "no correct node would have sent it",
        NoLog => "this node has no log",
        CommittedConflict => "it contradicts a committed entry: some node has lost data",
    }
}

impl core::error::Error for ProposalRefusal {}
impl core::error::Error for TransferRefusal {}
