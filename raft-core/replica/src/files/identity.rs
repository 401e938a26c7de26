//! The cluster name and node id that a state file must have.

use raft_core::{Membership, NodeId};

/// A node, its cluster and the cluster's members. State files and datagrams that name others are
/// refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    pub(crate) cluster: String,
    pub(crate) id: NodeId,
    pub(crate) members: Membership,
}

impl Identity {
    /// Node `id` of `cluster`, which has these members.
    pub fn new(cluster: impl Into<String>, id: NodeId, members: Membership) -> Identity {
        Identity {
            cluster: cluster.into(),
            id,
            members,
        }
    }

    /// The cluster's name.
    pub fn cluster(&self) -> &str {
        &self.cluster
    }

    /// The node.
    pub fn id(&self) -> NodeId {
        self.id
    }

    /// The members.
    pub fn members(&self) -> &Membership {
        &self.members
    }
}
