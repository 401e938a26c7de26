//! Tells an operator why a member does not vote yet.

use raft_core::NodeId;

use super::announcer::PERIOD;
use super::handshake::{Handshake, listed};
use super::rules::fits;
use crate::files::disk_identity::{DiskIdentity, Phase};
use crate::member::context::Context;
use crate::member::membership::directory::Directory;
use crate::member::membership::incarnations::{Leaving, Origin};

pub(super) const OTHER_FOUNDING: &str =
    "choose the cluster whose data you keep, and empty the state directories of the other one";

pub(super) fn reason(cx: &Context, own: &DiskIdentity, directory: &Directory) -> Option<String> {
    let recent = cx
        .handshakes
        .iter()
        .filter(|(_, (_, at))| cx.since(*at) <= 2 * PERIOD * cx.election_timeout());
    let find = |is_it: &dyn Fn(&Handshake) -> bool| {
        recent
            .clone()
            .find(|(_, (handshake, _))| is_it(handshake))
            .map(|(id, _)| *id)
    };
    let stranger = find(&|it| it.disk_identity.runs() && !fits(own, &it.disk_identity));
    if let Some(id) = stranger.filter(|_| cx.known_leader().is_none()) {
        return Some(format!(
            "node {id} belongs to another founding: {OTHER_FOUNDING}"
        ));
    }
    if own.runs() {
        let is_new = own.identity.is_some() && cx.is_joining()
            || directory
                .seat(cx, cx.id)
                .is_some_and(|seat| seat.origin != Origin::Roll);
        // After a restart, only a leader can tell a voter that its promotion is committed.
        let lacks_leader = cx.known_leader().is_none() && cx.votes(cx.id) == Some(true);
        return (is_new && !lacks_leader && !directory.is_promoted(cx) && !directory.is_removed())
            .then(|| "this node receives the log, and votes when it has caught up".to_owned());
    }
    let has_seat = |it: &Handshake| {
        it.seat
            .is_some_and(|seat| seat.leaving != Some(Leaving::Removed))
    };
    Some(if find(&|it| it.leader.is_some()).is_some() {
        match (find(&has_seat), find(&|it| it.disk_identity.identity.is_some())) {
            (Some(_), _) => "this node claims its place, and gets it when its former disk has been silent for long enough".to_owned(),
            (None, Some(_)) => format!("the cluster has no member {}: add it with raft add", cx.id),
            (None, None) => "the cluster heals when all members have run this release: upgrade and start them, or remove those that are gone (raft members)".to_owned(),
        }
    } else if own.phase == Phase::Lost
        || find(&|it| it.disk_identity.phase != Phase::Blank).is_some()
    {
        "this node has no usable data, and no leader can admit it: start a majority of the old voters, or see raft recover. If the cluster has never run, empty the damaged directories".to_owned()
    } else if let Some(id) = find(&|it| it.listed != listed(&cx.settings)) {
        format!("node {id} lists other members: give all founders the same list")
    } else {
        let is_silent =
            |id: &&NodeId| **id != cx.id && recent.clone().all(|(heard, _)| heard != *id);
        match cx.settings.peers.keys().find(is_silent) {
            Some(id) => format!(
                "node {id} has not answered, and a new cluster needs all listed nodes: start it with --auto"
            ),
            None => "the listed nodes are founding the cluster".to_owned(),
        }
    })
}
