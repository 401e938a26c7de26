//! Why a membership change has failed.

use std::fmt;

use raft_core::{Membership, NodeId};

/// Why a membership change has failed. Steps that it has already taken remain, and leave the
/// cluster safe.
///
/// Repeating a call resumes its change. Whether that helps depends on the error:
///
/// | error | retry |
/// |---|---|
/// | `TimedOut` | yes. The text says what the change was waiting for |
/// | `Stopped`, `Removed` | on another member |
/// | `ShortPeerList` | after you have extended that node's peer list |
/// | `NoPermanentMajority` | after you have stopped an extra node, or made one permanent |
/// | `Refused` | after you have removed the cause that the text names |
/// | any other | no: the request does not fit this cluster |
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ChangeError {
    /// The node to remove or replace was never a member.
    #[error("node {0} was never a member: LogStatus::members shows their ids")]
    UnknownId(NodeId),
    /// The node to promote is not a member.
    #[error("node {0} is not a member: LogStatus::members shows their ids")]
    NotAMember(NodeId),
    /// A member at another address has the first id. The second one is free.
    #[error(
        "node {0} is a member at another address: choose another id, such as {1}, or remove that node first if it does not vote yet"
    )]
    IdInUse(NodeId, NodeId),
    /// The replacement has the id of the node that it replaces. This id is free.
    #[error("a node that lost its state needs a new id, such as {0}")]
    ReplacesItself(NodeId),
    /// The node to add as a voter is a read replica.
    #[error(
        "node {0} is a read replica: use Handle::promote_member to make it a voter, or Handle::add_read_replica to keep it one"
    )]
    IsReadReplica(NodeId),
    /// The node to add as a read replica is a voter.
    #[error(
        "node {0} is a voter: remove it, and add it again with an empty data directory; keep its files until the removal is done, \
         because the cluster may need them"
    )]
    IsVoter(NodeId),
    /// This node uses [`Start::Auto`](super::Start::Auto), and its peers would no longer be a
    /// majority of the voters.
    #[error(
        "node {0} runs with Start::Auto, and its peers would no longer be a majority of the voters, so they could bootstrap a \
         second cluster: list all present and future voters there first"
    )]
    ShortPeerList(NodeId),
    /// Without this node, the permanent voters would no longer outnumber those that have joined by
    /// [automatic scaling](super::Settings::auto_scale).
    #[error(
        "without node {0}, the permanent voters would no longer be a majority: first stop an extra node, or make one permanent \
         with Handle::promote_member"
    )]
    NoPermanentMajority(NodeId),
    /// The cluster has the largest number of members.
    #[error("a cluster has at most {} members", Membership::MAX_MEMBERS)]
    TooManyMembers,
    /// The node to remove is the only voter.
    #[error("the last voter cannot be removed")]
    LastVoter,
    /// The change was refused for another reason, which the text names.
    #[error("{0}")]
    Refused(String),
    /// The change was still waiting for this when the caller's time was up. Repeat the call to
    /// resume it.
    #[error("the change is not done yet: {0}")]
    TimedOut(String),
    /// The node that was asked only takes part in elections.
    #[error("this node has no log")]
    NoLog,
    /// The node that was asked is no longer a member.
    #[error("this node was removed from the cluster: ask a member")]
    Removed,
    /// The node that was asked has stopped. Repeat the call on another member.
    #[error("the node has stopped: see Handle::failure for any error")]
    Stopped,
}

// `main` prints the error that it returns with `Debug`, so that is the message, too.
impl fmt::Debug for ChangeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
