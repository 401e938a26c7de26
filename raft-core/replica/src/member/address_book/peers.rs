//! Keeps the transport's list of peers, and finds members that this one does not know.
//!
//! A member that was down for long may know none of the current members, and its log cannot catch
//! up before it reaches one. So members also exchange addresses outside the log, as hints. An
//! address in the settings overrides the log, and the log overrides a hint, except for an extra
//! node that has left.

use raft_core::{Membership, NodeId};
use tracing::warn;

use super::AddressBook;
use crate::collect::map_of;
use crate::member::context::Context;
use crate::member::io::{News, Notice, Output};
use crate::member::links::Links;
use crate::member::settings::Start;
use crate::member::times;
use crate::member::wire::frames::ControlMessage;
use crate::member::wire::packet::{LinkOrder, Peer};
use crate::member::wire::record::Addresses;

/// How many addresses a member keeps that are not in its log.
const MAX_HINTS: usize = 2 * Membership::MAX_MEMBERS;

impl AddressBook {
    /// The address to which the transport sends.
    pub(crate) fn of_peer(&self, id: NodeId) -> Option<&String> {
        self.peers
            .iter()
            .find(|peer| peer.id == id)
            .map(|peer| &peer.address)
    }

    pub(crate) fn peers(&self) -> &[Peer] {
        &self.peers
    }

    pub(crate) fn hint(&mut self, addresses: Addresses) {
        for (id, address) in addresses {
            if self.hints.get(&id) == Some(&address) {
                continue;
            }
            if self.hints.len() == MAX_HINTS {
                self.hints.pop_first();
            }
            self.hints.insert(id, address);
            self.announced = None;
        }
        self.hint_age = 0;
    }

    /// A node that is not a known peer has connected. This member may have missed changes of the
    /// membership.
    pub(crate) fn called(&mut self, id: NodeId, address: Option<String>) {
        self.has_unknown_caller = true;
        // It may be a voter that was added meanwhile, and the only one that is up.
        if let Some(address) = address {
            self.hint(map_of([(id, address)]));
        }
    }

    /// Asks the peers for their addresses if this member may not know all members. Called once per
    /// election timeout.
    pub(crate) fn tick(&mut self, cx: &mut Context, links: &mut Links) {
        match cx.known_leader() {
            Some(_) => {
                self.leaderless_ticks = 0;
                self.hint_age = self.hint_age.saturating_add(1);
            }
            None => self.leaderless_ticks = self.leaderless_ticks.saturating_add(1),
        }
        let members = cx.state().membership();
        if self.hint_age == times::STRANGER_TIMEOUTS {
            self.hints.retain(|id, _| members.slot_of(*id).is_some());
            self.announced = None;
        }
        let knows_all =
            !cx.is_joining() && members.peers_of(cx.id).all(|id| self.of_peer(id).is_some());
        if (std::mem::take(&mut self.has_unknown_caller)
            || !knows_all
            || self.leaderless_ticks > times::SILENCE_TIMEOUTS)
            && !self.is_removed
        {
            self.peers
                .iter()
                .for_each(|peer| links.send_control(cx, peer.id, ControlMessage::FindMembers));
        }
    }

    pub(crate) fn notify_if_removed(&self, cx: &mut Context, links: &mut Links, to: NodeId) {
        let committed = cx.state().members_at(self.through);
        if committed.is_some_and(|members| self.committed.was_removed(to, members))
            && cx.gate.is_current(to)
            && !self.node_ids(cx).contains(&to)
        {
            links.send_control(cx, to, ControlMessage::Removed);
        }
    }

    /// Responds to [`ControlMessage::FindMembers`].
    pub(crate) fn send_members(&self, cx: &mut Context, links: &mut Links, to: NodeId) {
        self.notify_if_removed(cx, links, to);
        let addresses = self.addresses(cx);
        links.send_control(cx, to, ControlMessage::MembersAre(addresses));
    }

    /// A change of the membership takes effect as soon as it is in the log.
    pub(crate) fn on_membership(&mut self, cx: &mut Context) {
        if self.announced != Some(cx.state().membership().entry()) {
            self.announce(cx);
        }
    }

    /// Tells the transport which peers may use a detour, if that has changed.
    pub(crate) fn allow_detours(&mut self, cx: &mut Context, peers: impl Iterator<Item = NodeId>) {
        let peers = peers.collect();
        if self.may_move != peers {
            self.may_move = peers;
            self.announce(cx);
        }
    }

    /// Sends the list of peers to the transport if it has changed. Former members stay on it until
    /// the next change of addresses, so that they learn of their removal.
    pub(crate) fn announce(&mut self, cx: &mut Context) {
        self.announced = Some(cx.state().membership().entry());
        cx.gate.on_log(self.latest_incarnations());
        // The leader always stays on the list: a new member receives entries from it that are older
        // than its address.
        let leader = cx
            .state()
            .leader()
            .and_then(|id| Some((id, self.of_peer(id)?.clone())));
        let mut addresses = map_of(leader);
        // An extra node that has left may return on another host, and would never be heard at its
        // logged address.
        let mut logged = self.latest().addresses.clone();
        logged.retain(|id, _| !(self.hints.contains_key(id) && self.has_left(cx, *id)));
        for better in [&self.hints, &logged, &cx.settings.peers] {
            addresses.extend(better.clone());
        }
        addresses.remove(&cx.id);
        // Empty nodes that do not list this member must hear from it, or they would bootstrap a
        // second cluster.
        let awaits = |id| cx.settings.start == Start::Auto && !self.has_left(cx, id);
        let peer = |(id, address)| Peer {
            id,
            address,
            is_former: self.was_removed(cx, id) || self.is_vacant(cx, id) && !awaits(id),
            may_move: self.may_move.contains(&id),
            recovery: cx.gate.recovery.clone(),
        };
        let peers: Vec<Peer> = addresses.into_iter().map(peer).collect();
        if peers != self.peers {
            self.peers.clone_from(&peers);
            cx.outputs.push_back(Output::Link(LinkOrder::Peers(peers)));
            for id in cx
                .state()
                .membership()
                .peers_of(cx.id)
                .filter(|id| self.of_peer(*id).is_none())
            {
                let remedy = "name the address of this member with Settings::peers";
                warn!(event = "no_address", node = cx.id.0, peer = id.0, remedy);
            }
        }
        // Only a committed removal reaches the member that it removes.
        if self.was_removed(cx, cx.id) {
            self.removed(cx);
        }
    }

    pub(crate) fn removed(&mut self, cx: &mut Context) {
        if !std::mem::replace(&mut self.is_removed, true) {
            let remedy = "this node was removed from the cluster: stop it, or add it again with Handle::add_voter";
            warn!(event = "removed", node = cx.id.0, remedy);
            cx.notify(Notice::Caller(News::Removed));
        }
    }
}
