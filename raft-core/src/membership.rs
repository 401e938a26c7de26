//! Cluster membership: voters and learners, majority calculations, and single-server changes.

use smallvec::SmallVec;

use crate::config::ConfigError;
use crate::types::{LogIndex, LogPosition, MAX_MEMBERS, NodeId};
use crate::words::in_words;

/// The configuration of a cluster: its voters, and its learners, which receive the log but do not
/// count towards a majority.
///
/// Each member has a slot: a small number that stays the same for as long as it is a member. Slots
/// index a [`MemberSet`] and the leader's per-member arrays.
///
/// ```
/// use raft_core::{Membership, NodeId};
///
/// let members = Membership::new(&[9, 1, 4].map(NodeId))?;
/// assert!(members.voters().eq([1, 4, 9].map(NodeId)));
/// assert_eq!(members.majority(), 2);
/// # Ok::<(), raft_core::config::ConfigError>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(try_from = "stored::Membership"))]
#[doc(alias("configuration", "ConfState"))]
pub struct Membership {
    /// Indexed by slot, including free slots. Up to three members need no allocation.
    members: SmallVec<NodeId, 3>,
    voters: MemberSet,
    learners: MemberSet,
    /// The position of the latest membership change.
    entry: LogPosition,
}

/// Validates a deserialized membership. For example, a [`MemberSet`] could not represent a slot
/// above 63.
#[cfg(feature = "serde")]
mod stored {
    use super::{LogPosition, MAX_MEMBERS, MemberSet, NodeId, SmallVec};

    #[derive(serde::Deserialize)]
    pub(super) struct Membership {
        members: SmallVec<NodeId, 3>,
        voters: MemberSet,
        learners: MemberSet,
        entry: LogPosition,
    }

    impl TryFrom<Membership> for super::Membership {
        type Error = &'static str;

        fn try_from(stored: Membership) -> Result<Self, Self::Error> {
            let Membership {
                members,
                voters,
                learners,
                entry,
            } = stored;
            let in_use = voters.0 | learners.0;
            if members.len() > MAX_MEMBERS {
                return Err("members: more than 64");
            }
            let beyond = in_use.checked_shr(members.len() as u32).unwrap_or(0);
            if beyond != 0 || voters.0 & learners.0 != 0 {
                return Err("members: a set of voters or learners does not fit the list");
            }
            let members = super::Membership {
                members,
                voters,
                learners,
                entry,
            };
            let repeated = |id| members.iter().filter(|member| *member == id).count() > 1;
            if members.iter().any(repeated) {
                return Err("members: an id is repeated");
            }
            Ok(members)
        }
    }
}

impl Membership {
    /// The largest number of members.
    pub const MAX_MEMBERS: usize = MAX_MEMBERS;

    /// The initial members of a cluster, in any order. All of them are voters. Every initial member
    /// must be given the same list, which the core cannot verify.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if a voter is listed twice, or if there are more than
    /// [`Membership::MAX_MEMBERS`].
    pub fn new(voters: &[NodeId]) -> Result<Self, ConfigError> {
        let count = voters.len();
        if count > MAX_MEMBERS {
            return Err(ConfigError::TooManyVoters { count });
        }
        let mut members: SmallVec<NodeId, 3> = SmallVec::from(voters);
        members.sort_unstable();
        match members.array_windows().find(|[a, b]| a == b) {
            Some([id, _]) => Err(ConfigError::RepeatedVoter { id: *id }),
            None => Ok(Membership {
                voters: (0..count).fold(MemberSet::default(), MemberSet::with),
                members,
                learners: MemberSet::default(),
                entry: LogPosition::default(),
            }),
        }
    }

    /// The empty membership of a node that has not joined its cluster yet.
    pub(crate) fn unknown() -> Self {
        Membership {
            members: SmallVec::new(),
            voters: MemberSet::default(),
            learners: MemberSet::default(),
            entry: LogPosition::default(),
        }
    }

    /// The position of the latest membership change. Its index is zero for the initial members.
    pub fn entry(&self) -> LogPosition {
        self.entry
    }

    /// The index of the latest membership change. See [`entry`](Membership::entry).
    pub fn since(&self) -> LogIndex {
        self.entry.index
    }

    /// All voters, in slot order. The initial members get their slots in ascending order of id.
    pub fn voters(&self) -> impl Iterator<Item = NodeId> + Clone + '_ {
        self.of(self.voters)
    }

    /// All learners, in slot order.
    pub fn learners(&self) -> impl Iterator<Item = NodeId> + Clone + '_ {
        self.of(self.learners)
    }

    /// All members, in slot order.
    pub fn iter(&self) -> impl Iterator<Item = NodeId> + Clone + '_ {
        self.of(self.all())
    }

    /// All members.
    #[inline]
    pub(crate) fn all(&self) -> MemberSet {
        self.voters.union(self.learners)
    }

    fn of(&self, set: MemberSet) -> impl Iterator<Item = NodeId> + Clone + '_ {
        let members = self.members.iter().enumerate();
        members
            .filter(move |(slot, _)| set.contains(*slot))
            .map(|(_, id)| *id)
    }

    /// The number of slots, free slots included.
    pub fn slots(&self) -> usize {
        self.members.len()
    }

    /// All members except `id`, in slot order.
    #[inline]
    pub fn peers_of(&self, id: NodeId) -> impl Iterator<Item = NodeId> + '_ {
        self.iter().filter(move |peer| *peer != id)
    }

    /// The number of voters in a majority.
    pub fn majority(&self) -> usize {
        self.voters.len() / 2 + 1
    }

    /// The slot of a member.
    #[inline]
    pub fn slot_of(&self, id: NodeId) -> Option<usize> {
        let in_use = self.all();
        let mut members = self.members.iter().enumerate();
        let (slot, _) = members.find(|(slot, member)| **member == id && in_use.contains(*slot))?;
        Some(slot)
    }

    /// The member in this slot.
    #[inline]
    pub(crate) fn in_slot(&self, slot: usize) -> Option<NodeId> {
        let in_use = self.all();
        self.members
            .get(slot)
            .copied()
            .filter(|_| in_use.contains(slot))
    }

    /// Whether the member in this slot is a voter.
    #[inline]
    pub fn is_voter(&self, slot: usize) -> bool {
        self.voters.contains(slot)
    }

    /// The set that contains only `id`, or the empty set if `id` is not a voter.
    pub(crate) fn only(&self, id: NodeId) -> MemberSet {
        let slot = self.slot_of(id).filter(|slot| self.is_voter(*slot));
        slot.map_or(MemberSet::default(), |slot| MemberSet::default().with(slot))
    }

    /// Whether the set holds a majority of the voters.
    pub(crate) fn is_majority(&self, set: MemberSet) -> bool {
        MemberSet(set.0 & self.voters.0).len() >= self.majority()
    }

    /// The largest value that a majority of the voters has reached. `value` returns the progress of
    /// the member in a slot.
    pub(crate) fn reached<T: Copy + Ord + Default>(&self, value: impl Fn(usize) -> T) -> T {
        self.reached_above(T::default(), value)
    }

    /// Like `reached`, but returns at least `floor`.
    #[inline]
    pub(crate) fn reached_above<T: Copy + Ord>(&self, floor: T, value: impl Fn(usize) -> T) -> T {
        let mut reached = floor;
        for slot in self.voters.slots() {
            let candidate = value(slot);
            // Counting is faster than sorting, because few values are above the floor.
            if candidate > reached {
                let vote = |slot| if value(slot) >= candidate { 1 } else { -1 };
                if self.voters.slots().map(vote).sum::<i32>() > 0 {
                    reached = candidate;
                }
            }
        }
        reached
    }

    /// Checks whether a change is valid for this membership.
    ///
    /// # Errors
    ///
    /// [`ChangeRefusal`] if the change has no effect, removes the last voter, refers to an unknown
    /// member, or exceeds the member limit.
    pub fn check(&self, change: Change) -> Result<(), ChangeRefusal> {
        let slot = self.slot_of(change.id());
        match (change, slot) {
            (Change::AddLearner(_), Some(_)) => Err(ChangeRefusal::KnownMember),
            (Change::AddLearner(_), None) if self.iter().count() == MAX_MEMBERS => {
                Err(ChangeRefusal::TooManyMembers)
            }
            (Change::AddLearner(_), None) => Ok(()),
            (Change::Promote(_) | Change::Remove(_) | Change::Demote(_), None) => {
                Err(ChangeRefusal::UnknownMember)
            }
            (Change::Demote(_), Some(slot)) if !self.is_voter(slot) => {
                Err(ChangeRefusal::NotAVoter)
            }
            (Change::Promote(_), Some(slot)) if self.is_voter(slot) => {
                Err(ChangeRefusal::KnownMember)
            }
            (Change::Remove(_) | Change::Demote(_), Some(slot))
                if self.is_voter(slot) && self.voters.len() == 1 =>
            {
                Err(ChangeRefusal::LastVoter)
            }
            (Change::Promote(_) | Change::Remove(_) | Change::Demote(_), Some(_)) => Ok(()),
        }
    }

    /// The change that turns this membership into `next`.
    pub(crate) fn change_to(&self, next: &Membership) -> Option<Change> {
        let kind =
            |members: &Membership, id| members.slot_of(id).map(|slot| members.is_voter(slot));
        let mut ids = self.iter().chain(next.iter());
        let id = ids.find(|id| kind(self, *id) != kind(next, *id))?;
        Some(match (kind(self, id), kind(next, id)) {
            (None, _) => Change::AddLearner(id),
            (Some(_), None) => Change::Remove(id),
            (Some(false), Some(_)) => Change::Promote(id),
            (Some(true), Some(_)) => Change::Demote(id),
        })
    }

    /// Applies the change that is stored at `entry`, and returns the slot of the affected member.
    /// An invalid change has no effect.
    pub(crate) fn apply(&mut self, change: Change, entry: LogPosition) -> Option<usize> {
        self.check(change).ok()?;
        self.entry = entry;
        let id = change.id();
        let Some(slot) = self.slot_of(id) else {
            let in_use = self.voters.0 | self.learners.0;
            let slot = in_use.trailing_ones() as usize;
            match self.members.get_mut(slot) {
                Some(free) => *free = id,
                None => self.members.push(id),
            }
            self.learners = self.learners.with(slot);
            return Some(slot);
        };
        self.voters = self.voters.without(slot);
        self.learners = self.learners.without(slot);
        if let Change::Promote(_) = change {
            self.voters = self.voters.with(slot);
        } else if let Change::Demote(_) = change {
            self.learners = self.learners.with(slot);
        } else if let Some(free) = self.members.get_mut(slot) {
            // Clear the free slot, so that equal memberships compare and hash equal.
            *free = NodeId(0);
        }
        Some(slot)
    }
}

/// A membership change. Changes affect one server at a time (thesis section 4.1), so that the
/// majorities of two successive configurations always overlap. A change takes effect as soon as it
/// is in the log, even before it is committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[doc(alias = "ConfChange")]
pub enum Change {
    /// Add a node that receives the log and does not vote yet (thesis section 4.2.1).
    AddLearner(NodeId),
    /// Make a learner a voter.
    Promote(NodeId),
    /// Remove a learner or a voter.
    Remove(NodeId),
    /// Make a voter a learner. Release 0.2.0 cannot decode this change.
    Demote(NodeId),
}

impl Change {
    /// The member that the change concerns.
    pub const fn id(self) -> NodeId {
        match self {
            Change::AddLearner(id)
            | Change::Promote(id)
            | Change::Remove(id)
            | Change::Demote(id) => id,
        }
    }
}

in_words! {
    /// Why a membership change was refused.
    #[non_exhaustive]
    ChangeRefusal {
        NotLeader => "this node does not lead: ask the leader",
        Transferring => "the leader is transferring leadership: ask its successor",
        TooEarly => "the leader has not committed an entry of its term yet: try again",
        Pending => "the previous change is not committed yet: try again",
        Outdated => "the membership has changed in the meantime: check the current members",
        KnownMember => "the node is already a member, or already a voter",
        UnknownMember => "the node is not a member",
        TooManyMembers => "a cluster has at most 64 members",
        LastVoter => "the last voter cannot be removed",
        Leader => "a leader cannot remove itself: transfer its leadership first",
        NoMajority => "too few of the voters that would remain have responded recently and are up to date",
        Behind => "the learner has not caught up with the log yet: try again",
        LogFull => "the log has run out of indexes",
        NotAVoter => "the node is already a learner",
        OldMember => "a member runs 0.2.0, which cannot store this change: upgrade or remove it",
        NoResponse => "a member that must confirm this change does not respond: start it at its address, or remove it",
    }
}

impl core::error::Error for ChangeRefusal {}

/// A set of members, stored as one bit per slot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct MemberSet(u64);

impl MemberSet {
    /// This set and one more member.
    #[must_use]
    pub(crate) const fn with(self, slot: usize) -> Self {
        MemberSet(self.0 | (1 << slot))
    }

    /// The members that are in either set.
    #[must_use]
    pub(crate) const fn union(self, other: Self) -> Self {
        MemberSet(self.0 | other.0)
    }

    /// This set without a member.
    #[must_use]
    pub(crate) const fn without(self, slot: usize) -> Self {
        MemberSet(self.0 & !(1 << slot))
    }

    /// Whether the set holds the member in this slot of the [`Membership`].
    #[inline]
    pub const fn contains(self, slot: usize) -> bool {
        slot < 64 && self.0 & (1 << slot) != 0
    }

    /// The slots of the members, ascending.
    #[inline]
    pub(crate) fn slots(self) -> impl Iterator<Item = usize> {
        let mut rest = self.0;
        core::iter::from_fn(move || {
            let slot = rest.trailing_zeros() as usize;
            rest &= rest.wrapping_sub(1);
            (slot < MAX_MEMBERS).then_some(slot)
        })
    }

    /// The number of members in the set.
    pub const fn len(self) -> usize {
        self.0.count_ones() as usize
    }

    /// Whether the set is empty.
    pub const fn is_empty(self) -> bool {
        self.0 == 0
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    fn members(ids: &[u64]) -> Membership {
        let ids: Vec<NodeId> = ids.iter().copied().map(NodeId).collect();
        Membership::new(&ids).expect("valid members")
    }

    #[test]
    fn a_majority_of_four_is_three() {
        let rounds = [9, 7, 5, 3];
        assert_eq!(members(&[1, 2, 3, 4]).reached(|slot| rounds[slot]), 5);
    }

    #[test]
    fn a_response_to_a_newer_round_counts_for_an_older_round() {
        let rounds = [6, 5, 3, 0, 0];
        assert_eq!(members(&[1, 2, 3, 4, 5]).reached(|slot| rounds[slot]), 3);
    }

    #[test]
    fn a_set_holds_up_to_64_members_once_each() {
        let set = MemberSet::default().with(63).with(63).with(0);
        assert_eq!(set.len(), 2);
        assert!(set.contains(63) && set.contains(0) && !set.contains(64));
        assert!(!set.is_empty() && MemberSet::default().is_empty());
    }

    #[test]
    fn a_member_keeps_its_slot_while_others_come_and_go() {
        let mut members = members(&[1, 2, 3]);
        assert_eq!(
            members.apply(Change::Remove(NodeId(2)), LogPosition::default()),
            Some(1)
        );
        assert_eq!(members.slot_of(NodeId(3)), Some(2));
        assert_eq!(members.slot_of(NodeId(2)), None);
        assert_eq!(
            members.apply(Change::AddLearner(NodeId(9)), LogPosition::default()),
            Some(1)
        );
        assert_eq!(members.majority(), 2);
        assert!(members.voters().eq([1, 3].map(NodeId)));
        assert_eq!(
            members.apply(Change::Promote(NodeId(9)), LogPosition::default()),
            Some(1)
        );
        assert!(members.voters().eq([1, 9, 3].map(NodeId)));
    }

    #[test]
    fn a_learner_counts_in_no_majority() {
        let mut members = members(&[1, 2]);
        members.apply(Change::AddLearner(NodeId(3)), LogPosition::default());
        let all = MemberSet::default().with(0).with(2);
        assert!(!members.is_majority(all));
        assert_eq!(members.reached(|slot| [5, 1, 5][slot]), 1);
    }
}
