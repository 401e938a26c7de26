//! The steps of a change of members. The operator repeats the request, so no member remembers an unfinished change.

use raft_core::{Change, ChangeRefusal, Event, LogIndex, NodeId};

use super::directory::Directory;
use super::frames::{Frame, Note};
use super::links::Links;
use crate::member::admin::{MemberChange, Step, TransferError};
use crate::member::context::Context;
use crate::member::handover::Handover;
use crate::member::packet::Channel;
use crate::member::stats::MemberStatus;

/// A follower's part: it asks the leader, and keeps the latest answer.
#[derive(Default)]
pub(super) struct Changes(Option<(MemberChange, Step)>);

fn waiting(text: &str) -> Step {
    Step::Waiting(text.to_owned())
}

/// Whether a node votes. `None` if it is no member.
fn votes(cx: &Context, id: NodeId) -> Option<bool> {
    let members = cx.state().membership();
    members.slot_of(id).map(|slot| members.is_voter(slot))
}

impl Changes {
    pub(super) fn ask(
        &mut self,
        cx: &mut Context,
        links: &mut Links,
        directory: &Directory,
        change: &MemberChange,
    ) -> Step {
        // Only the leader can tell that no node had a number.
        if matches!(change, MemberChange::Known(id) if directory.known_ids(cx).contains(id)) {
            return Step::Done;
        }
        let Some(leader) = cx.known_leader() else {
            return waiting(
                "no leader is known: start a majority of the voters, and see raft status",
            );
        };
        // It must not wait for a link: the operator may have given up by then.
        if links.request_room(cx, leader, Channel::Ordered) {
            links.send_frame(cx, leader, &Frame::Note(Note::Change(change.clone())));
        }
        let is_done = match change {
            MemberChange::Add(id, _) => votes(cx, *id) == Some(true),
            MemberChange::Remove(id) => votes(cx, *id).is_none(),
            MemberChange::Known(_) => true,
        };
        // The answer of the leader comes before the next repetition.
        match self.0.take().filter(|(answered, _)| answered == change) {
            Some((_, Step::Done)) if !is_done => waiting("this member has not seen the change yet"),
            Some((_, step)) => step,
            None => waiting("the leader has not answered yet"),
        }
    }

    pub(super) fn answered(&mut self, change: MemberChange, step: Step) {
        self.0 = Some((change, step));
    }
}

/// A leader takes the next step.
pub(super) fn lead(
    cx: &mut Context,
    handover: &mut Handover,
    directory: &Directory,
    change: &MemberChange,
) -> Step {
    if cx.node.is_stalled(cx.now) {
        return waiting("the disk of the leader hangs");
    }
    match change {
        MemberChange::Add(id, address) => add(cx, handover, directory, *id, address),
        MemberChange::Remove(id) => remove(cx, handover, directory, *id),
        MemberChange::Known(id) if directory.known_ids(cx).contains(id) => Step::Done,
        MemberChange::Known(id) => Step::Refused(format!(
            "node {id} was never a member: raft members shows their numbers"
        )),
    }
}

fn add(
    cx: &mut Context,
    handover: &Handover,
    directory: &Directory,
    id: NodeId,
    address: &String,
) -> Step {
    let free_id = directory
        .known_ids(cx)
        .last()
        .map_or(0, |id| id.0)
        .saturating_add(1);
    let mut addresses = directory.addresses(cx);
    let is_stored = directory.stored(id) == Some(address);
    // A node with the id of another one would vote in its place.
    if !is_stored && addresses.get(&id).is_some_and(|used| used != address) {
        return Step::Refused(format!(
            "node {id} is a member at another address: choose another id, such as {free_id}, or remove that node first \
             if it does not vote yet"
        ));
    }
    if directory.was_removed(cx, id) {
        return Step::Refused(format!(
            "node {id} was removed: choose another id, such as {free_id}"
        ));
    }
    let change = match votes(cx, id) {
        Some(true) => return done_when_committed(cx, directory),
        Some(false) => Change::Promote(id),
        None => match (cx.settings.check_address)(address) {
            Ok(()) => Change::AddLearner(id),
            Err(error) => return Step::Refused(error),
        },
    };
    match cx.node.raft().check_change(change, None) {
        Err(ChangeRefusal::Behind) if handover.contacts.get(id).is_none() => {
            return Step::Waiting(format!(
                "node {id} at {address} has not answered: start it with --join"
            ));
        }
        Err(reason) => return refusal(reason),
        Ok(()) => {}
    }
    if change == Change::AddLearner(id) && !is_stored {
        addresses.insert(id, address.clone());
        if let Err(reason) = Directory::propose(cx, &addresses, None) {
            return Step::Waiting(reason.to_string());
        }
    }
    begin(cx, change)
}

fn remove(cx: &mut Context, handover: &mut Handover, directory: &Directory, id: NodeId) -> Step {
    let Some(is_voter) = votes(cx, id) else {
        return done_when_committed(cx, directory);
    };
    let change = Change::Remove(id);
    if id == cx.id {
        if let Err(reason) = cx.state().membership().check(change) {
            return refusal(reason);
        }
        // A leader does not remove itself. Its successor does.
        return match handover.transfer(cx, None) {
            Ok(_) | Err(TransferError::Refused(_)) => {
                waiting("the leader hands over before it is removed")
            }
            Err(error) => Step::Waiting(error.to_string()),
        };
    }
    if let Err(reason) = cx.node.raft().check_change(change, None) {
        return refusal(reason);
    }
    let addresses = directory.addresses(cx);
    if is_voter && let Err(reason) = Directory::propose(cx, &addresses, Some(id)) {
        return Step::Waiting(reason.to_string());
    }
    begin(cx, change)
}

fn begin(cx: &mut Context, change: Change) -> Step {
    cx.step(Event::ChangeMembers {
        change,
        since: None,
    });
    waiting(match change {
        Change::AddLearner(_) => "the new member receives the log",
        Change::Promote(_) | Change::Remove(_) => "a majority stores the change",
    })
}

fn done_when_committed(cx: &Context, directory: &Directory) -> Step {
    match directory.is_committed(cx.state().membership().since()) {
        true => Step::Done,
        false => refusal(ChangeRefusal::Pending),
    }
}

/// Most refusals of the core end by themselves, or an operator can end them.
fn refusal(reason: ChangeRefusal) -> Step {
    match reason {
        ChangeRefusal::TooManyMembers | ChangeRefusal::LastVoter => {
            Step::Refused(reason.to_string())
        }
        _ => Step::Waiting(reason.to_string().replace(": try again", "")),
    }
}

/// The members, as an operator sees them.
pub(super) fn members(cx: &Context, directory: &Directory) -> Vec<MemberStatus> {
    let (state, mut addresses) = (cx.state(), directory.addresses(cx));
    let (members, last) = (state.membership(), state.last_log().index);
    // A follower knows only how far it is itself, once a leader has found an entry of its log to be right. It finds none
    // if the node has lost its disk.
    let verified = state.log().filter(|log| log.verified() > LogIndex(0));
    let own_lag = verified.map(|log| log.leader_commit().0.saturating_sub(log.commit().0));
    let member = |id| MemberStatus {
        id,
        votes: members.voters().any(|voter| voter == id),
        address: addresses.remove(&id),
        lacks: cx
            .progress(id)
            .map(|it| last.0.saturating_sub(it.matched.0))
            .or(own_lag.filter(|_| id == cx.id)),
    };
    members.iter().map(member).collect()
}
