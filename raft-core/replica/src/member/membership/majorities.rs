//! Prevents a second cluster beside one that still commits.
//!
//! Nodes with `Start::Auto` bootstrap when all nodes on their list are empty. That is safe only if the remaining voters cannot commit
//! without them. The lists are known only from handshakes, and an [extra node](super::scaling) is on none, so there are two rules:
//!
//! - No change takes the majority from the nodes that a member lists.
//! - No change gives the majority to the extra nodes.
//!
//! A node id that waits for a replacement disk, as after a recovery, keeps its place but has no vote. So each rule is checked twice: for
//! the places, where a violation refuses the change, and for the present voters, where it only delays it.

use std::collections::BTreeSet;

use raft_core::{Change, NodeId};

use super::directory::Directory;
use super::goal::Goal;
use crate::member::context::Context;
use crate::member::identity::handshake::{configured_ids, is_majority};

/// Why a change [must wait](must_wait).
pub(super) const TOO_FEW_REJOINED: &str = "too few of the permanent voters have rejoined, and they could bootstrap a second cluster: start \
     them, or, if they are gone, list the remaining nodes in --peer and run them without --auto-scale";

/// The nodes with which a member would bootstrap, if it is known to do so.
pub(super) fn list_of(cx: &Context, id: NodeId) -> Option<BTreeSet<NodeId>> {
    match id == cx.id {
        true => configured_ids(&cx.settings),
        false => cx.handshakes.get(&id)?.0.configured_ids.clone(),
    }
}

/// The lists of these nodes. One that is not on its own list never bootstraps.
fn lists(cx: &Context, ids: BTreeSet<NodeId>) -> impl Iterator<Item = (NodeId, BTreeSet<NodeId>)> {
    ids.into_iter()
        .filter_map(|id| Some((id, list_of(cx, id).filter(|list| list.contains(&id))?)))
}

/// Finds a member whose listed nodes would no longer hold a majority of the places after the change.
pub(super) fn member_with_short_peer_list(
    cx: &Context,
    directory: &Directory,
    change: &Goal,
) -> Option<NodeId> {
    let before = directory.voter_ids(cx);
    let (mut after, mut members) = (before.clone(), directory.node_ids(cx));
    match change {
        Goal::Add(id, _) => after.insert(*id),
        Goal::Promote(id) if members.contains(id) => after.insert(*id),
        Goal::Remove(id) => members.remove(id) && after.remove(id),
        Goal::Known(_) | Goal::AddLearner(..) | Goal::Promote(_) => return None,
    };
    members.extend(&after);
    lists(cx, members)
        .find(|(_, list)| is_majority(list, &before) && !is_majority(list, &after))
        .map(|(id, _)| id)
}

/// How many of these nodes are permanent, and how many are extra nodes.
pub(super) fn count(
    cx: &Context,
    directory: &Directory,
    ids: impl IntoIterator<Item = NodeId>,
) -> (usize, usize) {
    ids.into_iter().fold((0, 0), |(permanent, extra), id| {
        match directory.is_extra(cx, id) {
            true => (permanent, extra + 1),
            false => (permanent + 1, extra),
        }
    })
}

/// Whether the permanent nodes would no longer outnumber the extra nodes without this one. An extra node could then not return.
pub(super) fn needs_permanent(cx: &Context, directory: &Directory, id: NodeId) -> bool {
    let voters = directory.voter_ids(cx);
    let is_permanent = voters.contains(&id) && !directory.is_extra(cx, id);
    let (permanent, extra) = count(cx, directory, voters);
    is_permanent && extra > 0 && permanent <= extra + 1
}

/// Whether a change must wait until more permanent voters have rejoined.
///
/// A promotion leaves the permanent voters ahead by one, because healing one of them begins with its removal.
pub(super) fn must_wait(cx: &Context, directory: &Directory, change: Change) -> bool {
    let (permanent, extra) = count(cx, directory, cx.state().membership().voters());
    match change {
        Change::Promote(id) if directory.is_extra(cx, id) && extra + 1 >= permanent => true,
        Change::Promote(id) => outvotes_a_list(cx, directory, id),
        Change::Remove(id) => {
            cx.votes(id) == Some(true) && !directory.is_extra(cx, id) && extra >= permanent
        }
        Change::AddLearner(_) => false,
    }
}

/// Whether this learner and the other voters that some member does not list would be a majority. A list without a majority of the places
/// does not count, because no wait could fix it.
fn outvotes_a_list(cx: &Context, directory: &Directory, id: NodeId) -> bool {
    let voters: BTreeSet<_> = cx.state().membership().voters().chain([id]).collect();
    let mut places = directory.voter_ids(cx);
    places.insert(id);
    lists(cx, directory.node_ids(cx)).any(|(_, list)| {
        let unlisted = &voters - &list;
        unlisted.contains(&id) && is_majority(&unlisted, &voters) && is_majority(&list, &places)
    })
}
