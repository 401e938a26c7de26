//! What an operator wants to become of a node id.

use raft_core::NodeId;
use serde::{Deserialize, Serialize};

use crate::member::admin::MemberChange;

/// A [`MemberChange`], or a change of a [read replica](crate::member::membership::learners). That public enum is closed, so it could not gain these variants.
///
/// Followers forward a goal in postcard, so the order of the variants is fixed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Goal {
    Add(NodeId, String),
    Remove(NodeId),
    Known(NodeId),
    /// Releases before 0.1.2 cannot decode this variant and the next.
    AddLearner(NodeId, String),
    Promote(NodeId),
}

impl Goal {
    pub(crate) fn id(&self) -> NodeId {
        let (Goal::Add(id, _)
        | Goal::Remove(id)
        | Goal::Known(id)
        | Goal::AddLearner(id, _)
        | Goal::Promote(id)) = self;
        *id
    }
}

impl From<MemberChange> for Goal {
    fn from(change: MemberChange) -> Goal {
        match change {
            MemberChange::Add(id, address) => Goal::Add(id, address),
            MemberChange::Remove(id) => Goal::Remove(id),
            MemberChange::Known(id) => Goal::Known(id),
        }
    }
}
