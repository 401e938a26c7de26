//! Flow control: the send credit for each peer's channels, and the control messages that wait for
//! credit.

use std::collections::VecDeque;

use raft_core::NodeId;

use crate::invariants::{Violation, ensure};
use crate::member::context::Context;
use crate::member::io::Output;
use crate::member::markers::Marker;
use crate::member::node_map::NodeMap;
use crate::member::times::UNUSED_LINK_TIMEOUTS;
use crate::member::wire::frames::{ControlMessage, Frame};
use crate::member::wire::header::Header;
use crate::member::wire::packet::{Channel, LinkOrder, Packet};

/// How many control messages wait for a peer at most. The oldest is dropped: every request is
/// retried.
const MAX_CONTROL_MESSAGES: usize = 16;

#[derive(Default)]
pub(crate) struct Links(NodeMap<Link>);

#[derive(Default)]
struct Link {
    ordered: Window,
    bulk: Window,
    controls: VecDeque<ControlMessage>,
    /// For how many consecutive election timeouts the link has been optional and unused.
    unused: u32,
    /// The end of a snapshot may be in transit long after it was sent, so such a link never counts
    /// as unused.
    has_sent_snapshot: bool,
}

#[derive(Default)]
struct Window {
    credit: usize,
    is_requested: bool,
}

impl Links {
    pub(crate) fn check(&self) -> Result<(), Violation> {
        ensure(
            self.0.values().all(|link| {
                link.controls.len() <= MAX_CONTROL_MESSAGES
                    && (link.controls.is_empty() || link.ordered.credit == 0)
            }),
            "control messages wait only for send credit, and only a few of them",
        )?;
        ensure(
            self.0
                .values()
                .all(|link| link.unused < UNUSED_LINK_TIMEOUTS),
            "an optional link is closed once it is unused",
        )
    }

    fn window(&mut self, peer: NodeId, channel: Channel) -> &mut Window {
        let link = self.0.get_or_default(peer);
        link.unused = 0;
        link.has_sent_snapshot |= channel == Channel::Bulk;
        match channel {
            Channel::Bulk => &mut link.bulk,
            Channel::Ordered | Channel::Datagram => &mut link.ordered,
        }
    }

    /// Whether a channel has send credit. If not, the transport is asked for more.
    pub(crate) fn request_credit(
        &mut self,
        cx: &mut Context,
        to: NodeId,
        channel: Channel,
    ) -> bool {
        let window = self.window(to, channel);
        if window.credit == 0 && !std::mem::replace(&mut window.is_requested, true) {
            cx.outputs
                .push_back(Output::Link(LinkOrder::Connect(to, channel)));
        }
        window.credit > 0
    }

    pub(crate) fn send(&mut self, cx: &mut Context, to: NodeId, packet: Packet) {
        let window = self.window(to, packet.channel());
        window.credit = window.credit.saturating_sub(packet.size() + Header::LENGTH);
        cx.send(to, packet);
    }

    pub(crate) fn send_frame(&mut self, cx: &mut Context, to: NodeId, frame: &Frame) {
        self.send(cx, to, Packet::Frame(frame.encode()));
    }

    /// Sends or queues a control message. A queued one goes before any entries, because the channel
    /// to a follower that lags is nearly always full.
    pub(crate) fn send_control(&mut self, cx: &mut Context, to: NodeId, control: ControlMessage) {
        if self.request_credit(cx, to, Channel::Ordered) {
            return self.send_frame(cx, to, &Frame::Control(control));
        }
        let controls = &mut self.0.get_or_default(to).controls;
        controls.retain(|waiting| *waiting != control);
        if controls.len() == MAX_CONTROL_MESSAGES {
            controls.pop_front();
        }
        controls.push_back(control);
    }

    pub(crate) fn grant(
        &mut self,
        cx: &mut Context,
        peer: NodeId,
        channel: Channel,
        credit: usize,
    ) {
        *self.window(peer, channel) = Window {
            credit,
            is_requested: false,
        };
        for control in std::mem::take(&mut self.0.get_or_default(peer).controls) {
            // The node may have been added again while this one has waited. Its new disk would
            // refuse all commands.
            if control != ControlMessage::Removed || cx.votes(peer).is_none() {
                self.send_control(cx, peer, control);
            }
        }
    }

    pub(crate) fn broken(&mut self, peer: NodeId) {
        self.0.remove(&peer);
    }

    pub(crate) fn reset(&mut self, cx: &mut Context, peer: NodeId) {
        self.broken(peer);
        cx.outputs.push_back(Output::Link(LinkOrder::Reset(peer)));
    }

    /// Closes the optional links that are no longer used. Called once per election timeout.
    ///
    /// A single request for addresses connects a member to all others. With many read replicas,
    /// keeping those connections alive would be most of the work of an idle cluster.
    pub(crate) fn close_unused(
        &mut self,
        cx: &mut Context,
        is_optional: impl Fn(&Context, NodeId) -> bool,
    ) {
        self.0.retain(|peer, link| {
            link.unused = if !link.has_sent_snapshot && is_optional(cx, *peer) {
                link.unused + 1
            } else {
                0
            };
            let stays = link.unused < UNUSED_LINK_TIMEOUTS;
            if !stays {
                cx.mark(Marker::UnusedLinkClosed);
                cx.outputs.push_back(Output::Link(LinkOrder::Reset(*peer)));
            }
            stays
        });
    }

    /// Lets requests for credit be repeated, and forgets former peers.
    pub(crate) fn tick(&mut self, is_peer: impl Fn(NodeId) -> bool) {
        self.0.retain(|id, _| is_peer(*id));
        for link in self.0.values_mut() {
            link.ordered.is_requested = false;
            link.bulk.is_requested = false;
        }
    }
}
