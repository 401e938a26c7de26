//! Read replicas: members that stay learners until an operator promotes them.
//!
//! To the core, a read replica is an ordinary learner. What sets it apart from a node that is about to vote is a *mark* on its node id,
//! which the log stores with the [incarnations](crate::member::wire::incarnations). So every later leader knows it, and it outlasts
//! snapshots, replacement disks and recoveries. These invariants hold:
//!
//! - The mark is in the log before the node is a member, and leaves it before the node is a voter.
//! - Only [`Goal::Promote`], an addition after a removal, or a recovery on the replica itself removes the mark.
//!
//! Releases before 0.1.2 ignore the marks, and a leader of such a release drops them. So the first mark waits until no member runs one,
//! and no such node is made a voter afterwards.

use raft_core::{Change, ChangeRefusal, NodeId};

use super::changes::{self, not_proposed, refusal, refused, start_change};
use super::majorities::Role;
use crate::member::address_book::AddressBook;
use crate::member::change_error::ChangeError;
use crate::member::context::Context;
use crate::member::leadership::contacts::Contacts;
use crate::member::markers::Marker;
use crate::member::wire::goal::{Goal, Step};
use crate::member::wire::handshake::Level;
use crate::member::wire::incarnations::{Incarnation, Leaving, Origin, Purpose};

/// Fails unless a peer is known to run a release with read replicas. `responds` is whether any message has come from it.
fn check_release(cx: &Context, id: NodeId, responds: bool) -> Result<(), Step> {
    match cx.peer_has(id, Level::HISTORY) {
        Some(true) => Ok(()),
        // Only 0.1.0 responds without a handshake, and a cluster with an id has no such member.
        None if !responds || cx.gate.cluster_id().is_some() => Err(Step::Waiting(format!(
            "node {id} has not responded, and read replicas need 0.1.2 or later on all members: start that node, or remove it"
        ))),
        Some(false) | None => Err(older_release(id)),
    }
}

fn older_release(id: NodeId) -> Step {
    Step::Refused(format!(
        "node {id} runs a release before 0.1.2, and read replicas and automatic scaling need 0.1.2 or later on all members: upgrade that node first"
    ))
}

/// Fails if the leader might not understand a goal.
pub(super) fn check_forwarding(cx: &Context, leader: NodeId, goal: &Goal) -> Result<(), Step> {
    match goal {
        Goal::AddLearner(..) | Goal::Promote(_) => match check_release(cx, leader, true) {
            // Under such a leader, every voter is permanent.
            Err(Step::Refused(_)) if matches!(goal, Goal::Promote(id) if cx.votes(*id) == Some(true)) => {
                Err(Step::Done)
            }
            result => result,
        },
        Goal::Add(..) | Goal::Remove(_) | Goal::Known(_) => Ok(()),
    }
}

/// Fails if a node would, as a leader, forget the cluster's read replicas or extra nodes.
pub(super) fn check_voter(cx: &Context, book: &AddressBook, id: NodeId) -> Result<(), Step> {
    match cx.peer_has(id, Level::HISTORY) {
        Some(false) if book.has_marks(cx) => Err(older_release(id)),
        _ => Ok(()),
    }
}

/// The leader's next step in adding a read replica. It is done when the node has caught up, which shows that its address is right.
pub(super) fn add(
    cx: &mut Context,
    contacts: &Contacts,
    book: &mut AddressBook,
    id: NodeId,
    address: &String,
) -> Result<Step, Step> {
    changes::check_id(cx, book, id, address)?;
    if !book.is_read_replica(cx, id) {
        check_new_mark(cx, contacts, book, id)?;
    }
    if cx.votes(id).is_none() {
        return changes::admit(cx, book, id, address, Purpose::ReadReplica);
    }
    if !book.is_read_replica(cx, id) {
        // An unfinished addition or promotion has left this learner behind.
        book.propose_purpose(cx, id, None, None, Purpose::ReadReplica)
            .map_err(not_proposed)?;
        return Ok(refusal(ChangeRefusal::Pending));
    }
    // The core checks the majority last, and that does not matter without a promotion.
    match cx.node.raft().check_change(Change::Promote(id), None) {
        Ok(()) | Err(ChangeRefusal::NoMajority) => Ok(Step::Done),
        Err(reason) => Err(changes::not_caught_up(contacts, id, address, reason)),
    }
}

fn check_new_mark(
    cx: &Context,
    contacts: &Contacts,
    book: &AddressBook,
    id: NodeId,
) -> Result<(), Step> {
    let is_healing = book.incarnation(cx, id).is_some_and(|it| match it.leaving {
        Some(leaving) => leaving == Leaving::Vacated && !book.has_left(cx, id),
        None => it.origin == Origin::Healed,
    });
    if is_healing || cx.votes(id) == Some(true) {
        return Err(refused(ChangeError::IsVoter(id)));
    }
    // After the first mark, a silent member is no obstacle. It may be the one that the operator is replacing.
    let needs_proof = !book.has_marks(cx);
    let mut waiting = None;
    for peer in cx.state().membership().peers_of(cx.id) {
        match check_release(cx, peer, contacts.get(peer).is_some()) {
            Err(step @ Step::Refused(_)) => return Err(step),
            Err(step) if needs_proof && peer != id => waiting = Some(step),
            _ => {}
        }
    }
    // The marks are stored with the incarnations, which begin with the cluster id.
    let has_no_place = book.incarnations(cx).is_none();
    let step = waiting.or(has_no_place.then(|| refusal(ChangeRefusal::Pending)));
    step.map_or(Ok(()), Err)
}

/// The leader's next step in making a member a permanent voter.
pub(super) fn promote(cx: &mut Context, book: &mut AddressBook, id: NodeId) -> Result<Step, Step> {
    let is_read_replica = book.is_read_replica(cx, id);
    match cx.votes(id) {
        Some(true) => return make_permanent(cx, book, id),
        Some(false) => {}
        None if book.node_ids(cx).contains(&id) => {
            return Err(Step::Waiting(format!(
                "node {id} has to rejoin first: start it with Start::Auto and an empty data directory; keep its previous files \
                 if they are from before a recovery, because they may hold writes that the cluster does not have"
            )));
        }
        None => {
            return Err(refused(ChangeError::NotAMember(id)));
        }
    }
    check_voter(cx, book, id)?;
    let change = Change::Promote(id);
    changes::check(cx, book, id, Role::Voter)?;
    cx.node.raft().check_change(change, None).map_err(refusal)?;
    if is_read_replica {
        // The promotion is a second entry, which may be lost. With this origin, any later leader repeats it.
        let incarnation = book.incarnation(cx, id).map(|it| Incarnation {
            origin: Origin::Healed,
            ..it
        });
        book.propose_purpose(cx, id, incarnation, None, Purpose::Voter)
            .map_err(not_proposed)?;
        cx.mark(Marker::ReadReplicaPromoted);
    }
    Ok(start_change(cx, change))
}

/// With [scaling](super::scaling), a voter that no other one lists is or would become an extra node.
fn make_permanent(cx: &mut Context, book: &mut AddressBook, id: NodeId) -> Result<Step, Step> {
    let needs_mark = match book.purpose(cx, id) {
        Purpose::Extra => true,
        Purpose::Voter => cx.settings.auto_scale.is_some() && book.incarnations(cx).is_some(),
        Purpose::ReadReplica | Purpose::Permanent => false,
    };
    if !needs_mark {
        return Ok(Step::Done);
    }
    book.propose_purpose(cx, id, None, None, Purpose::Permanent)
        .map_err(not_proposed)?;
    Ok(refusal(ChangeRefusal::Pending))
}
