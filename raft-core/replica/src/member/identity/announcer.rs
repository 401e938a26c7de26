//! When hellos leave, and what they tell.

use std::collections::BTreeSet;
use std::time::Duration;

use raft_core::NodeId;

use super::handshake::{Handshake, History, listed};
use super::rules::Own;
use crate::files::disk_identity::DiskId;
use crate::member::context::Context;
use crate::member::membership::directory::Directory;
use crate::member::packet::Packet;

/// Settled members greet each other once in this many election timeouts. After a change they do so with each heartbeat for as long.
pub(super) const PERIOD: u32 = 4;

#[derive(Default)]
pub(super) struct Greetings {
    /// The peers that wait for an answer.
    askers: BTreeSet<NodeId>,
    /// When the standing has changed. `None` if no peer was told yet.
    changed: Option<Duration>,
    /// When all peers were greeted last, and when those that need it were. `None` if all have news to hear.
    all: Option<Duration>,
    some: Duration,
}

impl Greetings {
    pub(super) fn note(&mut self, cx: &mut Context, from: NodeId, handshake: Handshake) {
        self.askers.extend(handshake.wants_answer.then_some(from));
        cx.handshakes.insert(from, (handshake, cx.now));
    }

    pub(super) fn identity_changed(&mut self) {
        self.changed = None;
    }

    pub(super) fn counter_changed(&mut self) {
        self.all = None;
    }

    /// Sends the hellos that are due. Returns when the next ones are, unless the next election timeout is early enough.
    pub(super) fn send(
        &mut self,
        cx: &mut Context,
        own: &Own<'_>,
        directory: &Directory,
        history: impl Fn(&Context, NodeId) -> History,
    ) -> Option<Duration> {
        cx.handshakes
            .retain(|id, _| directory.of_peer(*id).is_some());
        let (period, heartbeat) = (
            PERIOD * cx.election_timeout(),
            cx.settings.config.heartbeat_interval(),
        );
        let greets_all = self.changed.is_none() || self.all.is_none_or(|at| cx.since(at) >= period);
        let is_recent = cx.since(*self.changed.get_or_insert(cx.now)) < period;
        let greets_some = greets_all || cx.since(self.some) >= heartbeat;
        // The hellos of a learner make the leader look whether it can vote.
        let waits = !own.votes && !directory.is_removed();
        let mut is_urgent = waits;
        let awaited_leader = cx.committed_terms.awaited_leader.take();
        for peer in directory.peers() {
            let is_fenced = cx.gate.is_fenced(peer.id) && !peer.is_former;
            let theirs = cx
                .handshakes
                .get(&peer.id)
                .map(|(handshake, _)| &handshake.disk_identity);
            let differs =
                !peer.is_former && theirs.is_none_or(|it| it.tag() != own.disk_identity.tag());
            is_urgent |= is_fenced || differs && is_recent;
            let wants_answer =
                greets_some && (waits || is_fenced || differs) || awaited_leader == Some(peer.id);
            if greets_all || wants_answer || self.askers.contains(&peer.id) {
                let handshake = Handshake {
                    history: Some(history(cx, peer.id)),
                    ..Greetings::handshake(cx, own, directory, peer.id, wants_answer)
                };
                cx.send(peer.id, Packet::Hello(handshake.encode()));
            }
        }
        self.askers.clear();
        if greets_all {
            self.all = Some(cx.now);
        }
        if greets_some {
            self.some = cx.now;
        }
        is_urgent.then_some(self.some + heartbeat)
    }

    fn handshake(
        cx: &Context,
        own: &Own<'_>,
        directory: &Directory,
        to: NodeId,
        wants_answer: bool,
    ) -> Handshake {
        let theirs = cx.handshakes.get(&to).map(|(handshake, _)| handshake);
        let address = |id| {
            directory
                .of_peer(id)
                .filter(|_| theirs.is_some_and(|it| it.rejoin_requests))
                .cloned()
        };
        Handshake {
            disk_identity: own.disk_identity.clone(),
            listed: listed(&cx.settings),
            rejoin_requests: own.rejoin_requests(),
            wants_answer,
            echo: theirs.map_or(DiskId::NONE, |it| it.disk_identity.bid.disk),
            leader: cx.known_leader().map(|id| (id, address(id))),
            seat: directory.committed_seat(cx, to),
            fenced: cx.gate.fenced(to),
            history: None,
        }
    }
}
