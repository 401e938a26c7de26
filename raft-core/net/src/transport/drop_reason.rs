//! Why a datagram was dropped.

use std::fmt;

/// Why a datagram was dropped.
///
/// Anybody can cause the reasons before [`Unauthentic`](DropReason::Unauthentic): they are found in bytes that are not
/// authenticated yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum DropReason {
    /// It is no frame, or has a wrong length.
    Malformed,
    /// This program does not speak this version of the frame.
    Version,
    /// It is unsealed, and this node has a key.
    Unsealed,
    /// It is sealed, and this node has no key.
    Sealed,
    /// The sender belongs to another cluster.
    OtherCluster,
    /// The receiver is another node: a wrong id here, or a wrong address at the sender.
    OtherNode,
    /// The sender is no voter of this cluster.
    UnknownPeer,
    /// This node does not have the key.
    UnknownKey,
    /// It is forged or damaged, or sealed with another key of the same id.
    Unauthentic,
    /// Other voters founded the sender's cluster: both clusters could have a leader.
    OtherVoters,
    /// The sender has another timing: leases would not hold.
    OtherTiming,
    /// Two running nodes use the sender's id, for example a virtual machine and its copy.
    ClonedId,
    /// No cluster can reach its term ([`MAX_TERM`](raft_replica::files::MAX_TERM)): the sender's state is damaged.
    ImplausibleTerm,
}

impl DropReason {
    /// All reasons, in the order of their declaration.
    pub const ALL: [DropReason; 13] = [
        DropReason::Malformed,
        DropReason::Version,
        DropReason::Unsealed,
        DropReason::Sealed,
        DropReason::OtherCluster,
        DropReason::OtherNode,
        DropReason::UnknownPeer,
        DropReason::UnknownKey,
        DropReason::Unauthentic,
        DropReason::OtherVoters,
        DropReason::OtherTiming,
        DropReason::ClonedId,
        DropReason::ImplausibleTerm,
    ];

    /// The reason in counters and logs, in snake case.
    pub const fn name(self) -> &'static str {
        match self {
            DropReason::Malformed => "malformed",
            DropReason::Version => "version",
            DropReason::Unsealed => "unsealed",
            DropReason::Sealed => "sealed",
            DropReason::OtherCluster => "other_cluster",
            DropReason::OtherNode => "other_node",
            DropReason::UnknownPeer => "unknown_peer",
            DropReason::UnknownKey => "unknown_key",
            DropReason::Unauthentic => "unauthentic",
            DropReason::OtherVoters => "other_voters",
            DropReason::OtherTiming => "other_timing",
            DropReason::ClonedId => "cloned_id",
            DropReason::ImplausibleTerm => "implausible_term",
        }
    }
}

impl fmt::Display for DropReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
