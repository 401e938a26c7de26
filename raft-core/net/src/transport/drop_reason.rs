//! Why a datagram was dropped.

use std::fmt;

/// Why a datagram was dropped.
///
/// The reasons up to and including [`Unauthentic`](DropReason::Unauthentic) are detected before the
/// datagram is authenticated, so anyone who can reach the socket can trigger them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum DropReason {
    /// The datagram is not a valid frame, or has the wrong length.
    Malformed,
    /// This release does not support the frame's version.
    Version,
    /// The datagram is not encrypted, but this node has a key.
    Unsealed,
    /// The datagram is encrypted, but this node has no key.
    Sealed,
    /// The sender belongs to another cluster.
    OtherCluster,
    /// The datagram is addressed to another node id. Either this node's id or its address at the
    /// sender is wrong.
    OtherNode,
    /// The sender is not one of this node's peers.
    UnknownPeer,
    /// This node has no key with the id that the datagram names.
    UnknownKey,
    /// The datagram is forged or corrupt, or was encrypted with a different key that has the same
    /// id.
    Unauthentic,
    /// The sender's cluster was bootstrapped with different initial voters, so each of the two
    /// could elect its own leader.
    OtherVoters,
    /// The sender has different timing settings, which would make leases unsafe.
    OtherTiming,
    /// Two running nodes use the sender's id, for example a virtual machine and its copy.
    ClonedId,
    /// The message's term is at least [`MAX_TERM`](raft_replica::files::MAX_TERM), which no cluster
    /// can reach, so the sender's state is corrupt.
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

    /// The snake-case name that appears in counters and logs.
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
