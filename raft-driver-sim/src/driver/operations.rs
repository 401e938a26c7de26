//! The operations that a driver may offer beyond its requests.

use core::fmt;

use raft_core::{Node, NodeId};

/// What the checker passes to [`Driver::operate`](super::Driver::operate). The first four need a
/// [reply](super::Output::Reply), as a [`Request`](super::Request) does. The others get none.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Operation {
    /// Propose a command that appends a number to the list, and is padded to a length.
    AppendLarge {
        /// The number.
        number: u64,
        /// The least length of the command. It may exceed the limit, so that the node refuses it.
        bytes: usize,
    },
    /// Call [`Node::add_learner`].
    AddLearner(NodeId, String),
    /// Call [`Node::demote`].
    Demote(NodeId),
    /// Call [`Node::set_address`].
    SetAddress(NodeId, String),
    /// Call [`Node::transfer`] with this successor, and ignore a refusal.
    Transfer(NodeId),
    /// Call [`Node::pause`].
    Pause,
    /// Call [`Node::resume`].
    Resume,
    /// Call [`Node::suspect`].
    Suspect(NodeId),
    /// Call [`Node::compact`].
    Compact,
}

const NAMES: [&str; 9] = [
    "AppendLarge",
    "AddLearner",
    "Demote",
    "SetAddress",
    "Transfer",
    "Pause",
    "Resume",
    "Suspect",
    "Compact",
];

impl Operation {
    /// Calls the node's method for this operation, with the ticket if it needs a reply. Returns
    /// `false` only for [`AppendLarge`](Self::AppendLarge), whose command you must encode yourself.
    pub fn apply_to<T, I: raft_core::node::Time>(self, node: &mut Node<T, I>, ticket: T) -> bool {
        match self {
            Operation::AppendLarge { .. } => return false,
            Operation::AddLearner(id, address) => node.add_learner(id, &address, ticket),
            Operation::Demote(id) => node.demote(id, ticket),
            Operation::SetAddress(id, address) => node.set_address(id, &address, ticket),
            Operation::Transfer(to) => _ = node.transfer(Some(to), true),
            Operation::Pause => node.pause(),
            Operation::Resume => node.resume(),
            Operation::Suspect(peer) => node.suspect(peer),
            Operation::Compact => node.compact(),
        }
        true
    }

    pub(super) fn needs_reply(&self) -> bool {
        use Operation::{AddLearner, AppendLarge, Demote, SetAddress};

        matches!(
            self,
            AppendLarge { .. } | AddLearner(..) | Demote(_) | SetAddress(..)
        )
    }

    /// The place of this operation in [`NAMES`].
    pub(super) fn kind(&self) -> usize {
        match self {
            Operation::AppendLarge { .. } => 0,
            Operation::AddLearner(..) => 1,
            Operation::Demote(_) => 2,
            Operation::SetAddress(..) => 3,
            Operation::Transfer(_) => 4,
            Operation::Pause => 5,
            Operation::Resume => 6,
            Operation::Suspect(_) => 7,
            Operation::Compact => 8,
        }
    }
}

/// A set of the kinds of operations.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Kinds([bool; NAMES.len()]);

impl Kinds {
    pub(super) fn insert(&mut self, kind: usize) {
        self.0[kind] = true;
    }

    pub(super) fn contains(self, kind: usize) -> bool {
        self.0[kind]
    }

    pub(super) fn extend(&mut self, other: Kinds) {
        self.0 = core::array::from_fn(|kind| self.0[kind] || other.0[kind]);
    }

    pub(super) fn names(self) -> impl Iterator<Item = &'static str> {
        let named = NAMES.into_iter().zip(self.0);
        named.filter_map(|(name, is_present)| is_present.then_some(name))
    }
}

impl fmt::Debug for Kinds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.names()).finish()
    }
}
