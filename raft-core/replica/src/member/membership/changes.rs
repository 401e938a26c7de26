//! Adds and removes members at an operator's request.
//!
//! A request names its goal, and the operator's tool repeats it until the goal is reached. Each repetition makes the leader take the next
//! step, so no member has to remember an unfinished change across a crash or an election. A follower forwards the request.

use std::convert::identity;

use raft_core::{Change, ChangeRefusal, Event, NodeId, ProposalRefusal, TransferRefusal};

use super::learners;
use super::majorities::{self, Role};
use crate::files::disk_identity::DiskId;
use crate::member::address_book::AddressBook;
use crate::member::admin::TransferError;
use crate::member::change_error::ChangeError;
use crate::member::context::Context;
use crate::member::leadership::LeadershipState;
use crate::member::leadership::contacts::Contacts;
use crate::member::links::Links;
use crate::member::markers::Marker;
use crate::member::space::Space;
use crate::member::wire::frames::{Frame, Note};
use crate::member::wire::goal::{Goal, Step};
use crate::member::wire::handshake::Obstacle;
use crate::member::wire::incarnations::{Incarnation, Leaving, Origin, Purpose};
use crate::member::wire::packet::Channel;
use crate::member::wire::record::Update;

/// A follower's part: it forwards requests to the leader, and keeps the latest response.
#[derive(Default)]
pub(crate) struct Changes(Option<(Goal, Step)>);

fn waiting(text: &str) -> Step {
    Step::Waiting(text.to_owned())
}

pub(super) fn refused(error: ChangeError) -> Step {
    Step::Refused(error.to_string())
}

impl Changes {
    pub(crate) fn ask(
        &mut self,
        cx: &mut Context,
        links: &mut Links,
        book: &AddressBook,
        change: &Goal,
    ) -> Step {
        // A follower may lag, so only the leader can say that an id was never used.
        if matches!(change, Goal::Known(id) if book.known_ids(cx).contains(id)) {
            return Step::Done;
        }
        let Some(leader) = cx.known_leader() else {
            return waiting(
                "no leader is known: start a majority of the voters, and see Handle::status",
            );
        };
        if let Err(step) = learners::check_forwarding(cx, leader, change) {
            return step;
        }
        let is_done = match change {
            Goal::Add(id, _) | Goal::Promote(id) => cx.votes(*id) == Some(true),
            Goal::AddLearner(id, _) => cx.votes(*id).is_some() && book.is_read_replica(cx, *id),
            Goal::Remove(id) => cx.votes(*id).is_none(),
            Goal::Known(_) => true,
        };
        // The leader's response to one repetition is returned with the next one.
        let response = self.0.take().filter(|(goal, _)| goal == change);
        let step = match response {
            Some((_, Step::Done)) if !is_done => waiting("this member has not seen the change yet"),
            Some((_, step @ Step::Waiting(_))) => step,
            // The response to a further request would wait here, and be outdated when the operator tries again.
            Some((_, last)) => return last,
            None => waiting(
                "this member has no response from the leader yet: if it lags or its disk is full, ask another member",
            ),
        };
        // Do not queue the request behind a blocked link: the operator may have given up by the time it arrives.
        if links.request_credit(cx, leader, Channel::Ordered) {
            let note = match cx.gate.cluster_id() {
                Some(_) => Note::ChangeAt(change.clone(), revision(cx, book, change)),
                None => Note::Change(change.clone()),
            };
            links.send_frame(cx, leader, &Frame::Note(note));
        }
        step
    }

    pub(crate) fn leader_responded(&mut self, change: Goal, step: Step) {
        self.0 = Some((change, step));
    }
}

fn revision(cx: &Context, book: &AddressBook, change: &Goal) -> u64 {
    book.incarnation(cx, change.id())
        .map_or(0, |incarnation| incarnation.revision())
}

/// Handles a request from a follower that knew revision `seen` of the node id. A removed id may be added again, so a request that the
/// network has delayed could otherwise undo a later change.
pub(crate) fn respond(
    cx: &mut Context,
    leadership: &mut LeadershipState,
    book: &mut AddressBook,
    space: &Space,
    change: Goal,
    seen: u64,
) -> Note {
    let is_late = seen < revision(cx, book, &change)
        && match change {
            Goal::Add(id, _) => cx.votes(id).is_none(),
            Goal::Remove(id) => !book.was_removed(cx, id),
            Goal::Known(_) => false,
            Goal::AddLearner(id, _) => !book.is_read_replica(cx, id),
            Goal::Promote(id) => cx.votes(id) != Some(true),
        };
    let step = match is_late {
        true => waiting("this member has not seen the latest change of that node: ask the leader"),
        false => lead(cx, leadership, book, space, &change),
    };
    Note::ChangeIs(change, step)
}

/// A leader takes the next step.
pub(crate) fn lead(
    cx: &mut Context,
    leadership: &mut LeadershipState,
    book: &mut AddressBook,
    space: &Space,
    change: &Goal,
) -> Step {
    if cx.node.is_stalled(cx.now) {
        return waiting("the leader's disk is stalled");
    }
    let awaits_bootstrap_record = cx.gate.cluster_id().is_some() && book.incarnations(cx).is_none();
    if (awaits_bootstrap_record || !book.is_settled(cx)) && !matches!(change, Goal::Known(_)) {
        return refusal(ChangeRefusal::Pending);
    }
    if let Goal::Add(id, _) = change
        && book.is_read_replica(cx, *id)
    {
        return refused(ChangeError::IsReadReplica(*id));
    }
    match change {
        Goal::Add(id, address) => {
            add(cx, &leadership.contacts, book, *id, address).unwrap_or_else(identity)
        }
        Goal::AddLearner(id, address) => {
            learners::add(cx, &leadership.contacts, book, *id, address).unwrap_or_else(identity)
        }
        Goal::Promote(id) => learners::promote(cx, book, *id).unwrap_or_else(identity),
        Goal::Remove(id) => match check(cx, book, *id, Role::NoPlace) {
            Err(step) => step,
            Ok(()) if space.needs_voter(cx, *id) => waiting(
                "without this node, no majority has room on its disks: free the full disks, or delete data",
            ),
            Ok(()) => remove(cx, leadership, book, space, *id),
        },
        Goal::Known(id) if book.known_ids(cx).contains(id) => Step::Done,
        Goal::Known(id) => refused(ChangeError::UnknownId(*id)),
    }
}

/// Words the [decision](majorities) on an operator's change.
pub(super) fn check(cx: &Context, book: &AddressBook, id: NodeId, role: Role) -> Result<(), Step> {
    let is_extra = book.is_extra(cx, id) && cx.votes(id).is_some();
    majorities::check(cx, book, id, role, is_extra).map_err(|obstacle| match obstacle {
        Obstacle::ShortPeerList(id) => refused(ChangeError::ShortPeerList(id)),
        Obstacle::NoPermanentMajority(_) => refused(ChangeError::NoPermanentMajority(id)),
        _ => Step::Waiting(obstacle.to_string()),
    })
}

/// Like the other steps, this fails with the reason why it has changed nothing.
fn add(
    cx: &mut Context,
    contacts: &Contacts,
    book: &mut AddressBook,
    id: NodeId,
    address: &String,
) -> Result<Step, Step> {
    check_id(cx, book, id, address)?;
    match cx.votes(id) {
        Some(true) => Ok(Step::Done),
        Some(false) => {
            learners::check_voter(cx, book, id)?;
            let change = Change::Promote(id);
            check(cx, book, id, Role::Voter)?;
            let checked = cx.node.raft().check_change(change, None);
            checked.map_err(|reason| not_caught_up(contacts, id, address, reason))?;
            Ok(start_change(cx, change))
        }
        None => {
            check(cx, book, id, Role::Waiting)?;
            admit(cx, book, id, address, Purpose::Voter)
        }
    }
}

/// Fails if another node has, or had, this id.
pub(super) fn check_id(
    cx: &Context,
    book: &AddressBook,
    id: NodeId,
    address: &String,
) -> Result<(), Step> {
    let free_id = book
        .known_ids(cx)
        .last()
        .map_or(0, |id| id.0)
        .saturating_add(1);
    let addresses = book.addresses(cx);
    let is_stored = book.stored(id) == Some(address);
    // A second node with the id of a member would vote in its name.
    if !is_stored
        && cx.votes(id).is_some()
        && addresses.get(&id).is_some_and(|used| used != address)
    {
        return Err(refused(ChangeError::IdInUse(id, NodeId(free_id))));
    }
    // Without a cluster id there are no incarnations, so nothing would distinguish the new node from the removed one.
    if book.incarnations(cx).is_none() && book.was_removed(cx, id) {
        return Err(Step::Refused(format!(
            "node {id} was removed: choose another id, such as {free_id}"
        )));
    }
    Ok(())
}

/// Makes a node that is not a member a learner.
pub(super) fn admit(
    cx: &mut Context,
    book: &mut AddressBook,
    id: NodeId,
    address: &String,
    purpose: Purpose,
) -> Result<Step, Step> {
    (cx.settings.check_address)(address).map_err(Step::Refused)?;
    let change = Change::AddLearner(id);
    cx.node.raft().check_change(change, None).map_err(refusal)?;
    let incarnation = book
        .incarnations(cx)
        .map(|_| match book.incarnation(cx, id) {
            Some(last) if last.leaving.is_some() => last.successor(DiskId::NONE, Origin::Added),
            incarnation => incarnation.unwrap_or(Incarnation::new(0, DiskId::NONE, Origin::Added)),
        });
    book.propose_purpose(cx, id, incarnation, Some(address), purpose)
        .map_err(not_proposed)?;
    Ok(start_change(cx, change))
}

pub(super) fn not_proposed(reason: ProposalRefusal) -> Step {
    Step::Waiting(reason.to_string())
}

/// Explains why a new learner could not be promoted.
pub(super) fn not_caught_up(
    contacts: &Contacts,
    id: NodeId,
    address: &str,
    reason: ChangeRefusal,
) -> Step {
    match reason {
        ChangeRefusal::Behind if contacts.get(id).is_none() => Step::Waiting(format!(
            "node {id} at {address} has not responded: start it with Start::Auto or Start::Join if it is not running"
        )),
        _ => refusal(reason),
    }
}

fn remove(
    cx: &mut Context,
    leadership: &mut LeadershipState,
    book: &mut AddressBook,
    space: &Space,
    id: NodeId,
) -> Step {
    let removed = book.incarnation(cx, id).map(|incarnation| Incarnation {
        leaving: Some(Leaving::Removed),
        ..incarnation
    });
    let Some(is_voter) = cx.votes(id) else {
        return match book.propose_incarnation(cx, id, removed, None) {
            Ok(()) if book.is_settled(cx) => Step::Done,
            Ok(()) => refusal(ChangeRefusal::Pending),
            Err(reason) => Step::Waiting(reason.to_string()),
        };
    };
    let change = Change::Remove(id);
    if id == cx.id {
        if let Err(reason) = cx.state().membership().check(change) {
            return refusal(reason);
        }
        cx.mark(Marker::LeaderAskedToRemoveItself);
        // A leader does not remove itself. Its successor does.
        return match leadership.transfer(cx, None) {
            Err(TransferError::Refused(TransferRefusal::NobodyAnswered)) => waiting(
                "the leader is removed once another voter can lead: start those that are down, and repair any that is paused or differs",
            ),
            Ok(_) | Err(TransferError::Refused(_)) => {
                waiting("the leader is transferring leadership before it is removed")
            }
            Err(error) => Step::Waiting(error.to_string()),
        };
    }
    if let Err(reason) = cx.node.raft().check_change(change, None) {
        return refusal(reason);
    }
    if is_voter && !space.peers.is_stored_without(cx, id) {
        cx.mark(Marker::RemovalWaitsForFollowers);
        return refusal(ChangeRefusal::NoMajority);
    }
    let addresses = book.addresses(cx);
    let proposed = match removed {
        None if is_voter => book.propose(
            cx,
            &Update {
                addresses,
                removed: Some(id),
                incarnations: None,
            },
        ),
        incarnation => book.propose_incarnation(cx, id, incarnation, None),
    };
    if let Err(reason) = proposed {
        return Step::Waiting(reason.to_string());
    }
    start_change(cx, change)
}

pub(super) fn start_change(cx: &mut Context, change: Change) -> Step {
    cx.step(Event::ChangeMembers {
        change,
        since: None,
    });
    waiting(match change {
        Change::AddLearner(_) => "the new member is receiving the log",
        Change::Promote(_) | Change::Remove(_) => "the change is being committed",
    })
}

/// Most refusals of the core are temporary. The caller repeats the request anyway, so these texts do not ask for that.
pub(super) fn refusal(reason: ChangeRefusal) -> Step {
    match reason {
        ChangeRefusal::TooManyMembers | ChangeRefusal::LastVoter => {
            Step::Refused(reason.to_string())
        }
        ChangeRefusal::TooEarly => waiting("the leader has not committed an entry of its term yet"),
        ChangeRefusal::Pending => waiting("the previous change is not committed yet"),
        ChangeRefusal::Behind => waiting("the learner has not caught up with the log yet"),
        _ => Step::Waiting(reason.to_string()),
    }
}
