//! Decides every change of the voters, whether an operator, healing or scaling asks for it.
//!
//! Nodes with `Start::Auto` bootstrap when all nodes on their list are empty. That makes a second
//! cluster if the other voters can commit without them. So there is one rule: **no change gives the
//! majority to the voters that a list omits.** The lists are known only from handshakes, but an
//! [extra node](super::scaling) is on none. So the permanent voters count as a further list, which
//! the log knows.
//!
//! A node id that waits for a replacement disk keeps its *place*, but has no vote. A change that
//! leaves a list short of places is refused. One that leaves it short of votes only waits for the
//! listed nodes to rejoin, which is always allowed.
//!
//! Read replicas are ignored. Healing begins with a removal, so the rule applies to it too, and
//! three listed voters of five heal one after the other. An extra node is promoted only while the
//! permanent voters keep a strict majority, because a tie would block their healing. A leader
//! checks only the lists of members from which it has had a handshake since its start. Any other
//! member warns when it returns.

use std::collections::BTreeSet;

use raft_core::NodeId;

use crate::member::address_book::AddressBook;
use crate::member::context::Context;
use crate::member::node_map::NodeMap;
use crate::member::wire::handshake::{JoinRejected, configured_ids};

type Ids = BTreeSet<NodeId>;

/// What a change makes of a node id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// It was removed, or is a read replica.
    NoPlace,
    /// It is a learner that will vote, or waits for a replacement disk.
    Waiting,
    Voter,
}

/// Everything that a decision depends on.
#[derive(Clone, Debug, Default)]
struct View {
    voters: Ids,
    /// The voters, and the node ids that will vote without an operator's promotion.
    places: Ids,
    extra: Ids,
    /// The nodes with which each node would bootstrap.
    lists: NodeMap<Ids>,
}

/// The nodes with which a member would bootstrap, if it is known to do so.
pub(super) fn list_of(cx: &Context, id: NodeId) -> Option<Ids> {
    if id == cx.id {
        configured_ids(&cx.settings)
    } else {
        cx.handshakes.get(&id)?.0.configured_ids.clone()
    }
}

/// Whether a node may get this role, as an extra node or a permanent one.
pub(super) fn check(
    cx: &Context,
    book: &AddressBook,
    id: NodeId,
    role: Role,
    is_extra: bool,
) -> Result<(), JoinRejected> {
    let places = book.voter_ids(cx);
    // A node that is not on its own list never bootstraps.
    let list = |id| Some((id, list_of(cx, id).filter(|list| list.contains(&id))?));
    let owners = book.node_ids(cx).into_iter().chain([id]);
    let view = View {
        voters: cx.state().membership().voters().collect(),
        extra: places
            .iter()
            .copied()
            .filter(|id| book.is_extra(cx, *id))
            .collect(),
        places,
        lists: owners.filter_map(list).collect(),
    };
    decide(&view, &view.with(id, role, is_extra))
}

impl View {
    fn with(&self, id: NodeId, role: Role, is_extra: bool) -> View {
        let mut view = self.clone();
        let has_place = role != Role::NoPlace;
        for (ids, contains) in [
            (&mut view.voters, role == Role::Voter),
            (&mut view.places, has_place),
            (&mut view.extra, has_place && is_extra),
        ] {
            ids.remove(&id);
            ids.extend(contains.then_some(id));
        }
        view.lists.retain(|owner, _| has_place || *owner != id);
        view
    }

    /// By how many places and by how many votes a list outnumbers the rest. `None` stands for the
    /// list of the permanent nodes.
    fn margins(&self, list: Option<&Ids>) -> (isize, isize) {
        let is_listed =
            |id: &NodeId| list.map_or(!self.extra.contains(id), |list| list.contains(id));
        let margin = |ids: &Ids| {
            ids.iter()
                .map(|id| if is_listed(id) { 1 } else { -1 })
                .sum()
        };
        (margin(&self.places), margin(&self.voters))
    }
}

fn decide(before: &View, after: &View) -> Result<(), JoinRejected> {
    let permanent =
        JoinRejected::NoPermanentMajority((before.places.len() - before.extra.len()) as u8);
    let lists = after.lists.iter();
    let lists = lists.map(|(owner, list)| (Some(list), JoinRejected::ShortPeerList(*owner)));
    let is_removal = after.voters.len() < before.voters.len();
    let mut result = Ok(());
    for (list, refusal) in (!after.extra.is_empty())
        .then_some((None, permanent))
        .into_iter()
        .chain(lists)
    {
        let (had_places, had_votes) = before.margins(list);
        let (places, votes) = after.margins(list);
        // A list that is short already must not block the changes that an operator needs to correct
        // it.
        let was_enough = had_places > 0 || list.is_none();
        let loses_places = places <= 0 && places < had_places && was_enough;
        let is_outvoted = votes < 0 && had_votes >= 0;
        if loses_places || is_outvoted && places <= 0 {
            return Err(refusal);
        }
        // An extra node does not even tie. Nobody has asked for it, and it would block healing,
        // which begins with a removal.
        let least = isize::from(list.is_none());
        let is_early = votes < least && votes < had_votes && !is_removal && places > 0;
        if is_outvoted || is_early {
            result = Err(JoinRejected::TooFewRejoined);
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODES: u64 = 6;

    fn ids(bits: u64) -> Ids {
        (0..NODES)
            .filter(|id| bits >> id & 1 == 1)
            .map(NodeId)
            .collect()
    }

    fn view(voters: u64, places: u64, list: u64) -> View {
        View {
            voters: ids(voters),
            places: ids(places),
            lists: NodeMap::from_iter([(NodeId(0), ids(list))]),
            ..View::default()
        }
    }

    #[test]
    fn no_change_gives_the_majority_to_unlisted_voters_and_listed_ones_can_always_rejoin() {
        let sets = || 1..1 << NODES;
        let views = sets().flat_map(|places| {
            let voters = sets().filter(move |voters| voters & !places == 0);
            voters.flat_map(move |voters| [0b1, 0b11, 0b111].map(|mask| view(voters, places, mask)))
        });
        for before in views {
            let list = before.lists.get(&NodeId(0)).unwrap();
            let omits = |view: &View| 2 * (&view.voters - list).len() > view.voters.len();
            for id in (1..NODES).map(NodeId) {
                for role in [Role::NoPlace, Role::Waiting, Role::Voter] {
                    let after = before.with(id, role, false);
                    let is_allowed = decide(&before, &after).is_ok();
                    assert!(!is_allowed || omits(&before) || !omits(&after), "{after:?}");
                    assert!(is_allowed || role != Role::Voter || !list.contains(&id));
                }
            }
        }
    }

    #[test]
    fn a_lack_of_places_refuses_a_change_and_a_lack_of_votes_delays_it() {
        let short = JoinRejected::ShortPeerList(NodeId(0));
        let waits = JoinRejected::TooFewRejoined;
        // The voters, the places and the list; then the change, and the result.
        for (before, id, role, result) in [
            (view(0b1, 0b1, 0b111), 1, Role::Waiting, Ok(())),
            (view(0b1, 0b1, 0b1), 1, Role::Waiting, Err(short)),
            (view(0b11111, 0b11111, 0b111), 5, Role::Waiting, Err(short)),
            (view(0b11111, 0b11111, 0b111), 1, Role::NoPlace, Err(short)),
            (view(0b11111, 0b11111, 0b111), 1, Role::Waiting, Ok(())),
            (view(0b11101, 0b11111, 0b111), 2, Role::Waiting, Err(waits)),
            (view(0b00001, 0b11111, 0b111), 3, Role::Voter, Ok(())),
            (view(0b01001, 0b11111, 0b111), 4, Role::Voter, Err(waits)),
            (view(0b01000, 0b11111, 0b111), 4, Role::Voter, Err(waits)),
            (view(0b1111, 0b1111, 0b11), 1, Role::Waiting, Err(short)),
        ] {
            let after = before.with(NodeId(id), role, false);
            assert_eq!(decide(&before, &after), result, "{after:?}");
        }
    }
}
