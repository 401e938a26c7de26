//! Turns the engine's messages into packets, dispatches the packets that arrive, and tracks where the other nodes are.

use super::data::{Batch, Data, PREFIX};
use super::packet::Body;
use super::{MAX_ADDRESS, Next, Node, NodeReport, Packet, PacketRefusal, Time};
use crate::log::Entries;
use crate::membership::Membership;
use crate::message::{AppendEntries, Message};
use crate::role::{Role, SendMode};
use crate::types::{LogPosition, NodeId};

impl<T, I: Time> Node<T, I> {
    /// Handles a packet. The driver must have authenticated `from`. A packet that the node cannot use is dropped and reported.
    #[inline]
    pub fn receive(&mut self, from: NodeId, packet: Packet) {
        if let Err(reason) = self.dispatch(from, packet) {
            self.out
                .push_back(Next::Report(NodeReport::Dropped { from, reason }));
        }
    }

    #[inline]
    fn dispatch(
        &mut self,
        from: NodeId,
        Packet { cluster, body }: Packet,
    ) -> Result<(), PacketRefusal> {
        if cluster
            .zip(self.cluster)
            .is_some_and(|(theirs, own)| theirs != own)
        {
            return Err(PacketRefusal::OtherCluster);
        }
        if self.is_stalled {
            return Err(PacketRefusal::Busy);
        }
        self.hints.packet_received(from);
        match body {
            Body::Raft(message, batch) => self.on_message(from, message, batch),
            Body::Introduced(message, address) => {
                self.on_address(from, address)?;
                self.on_message(from, message, Batch::default())
            }
            Body::RequestChunk(resume) => self.on_request_chunk(from, resume),
            Body::Chunk(chunk) => self.on_chunk(from, *chunk),
            Body::RequestTerm(nonce) => {
                self.send(from, Body::Term(nonce, self.state().current_term()));
                Ok(())
            }
            Body::Term(nonce, term) => self.on_term(from, nonce, term),
            Body::RequestReadIndex(nonce) => self.on_request_read_index(from, nonce),
            Body::ReadIndex(nonce, index) => self.on_read_index(nonce, index),
        }
    }

    #[inline]
    fn on_message(
        &mut self,
        from: NodeId,
        message: Message,
        batch: Batch,
    ) -> Result<(), PacketRefusal> {
        let announced = if let Message::AppendEntries(request) = &message {
            request.entries.count
        } else {
            0
        };
        if announced != batch.count {
            return Err(PacketRefusal::Impossible);
        }
        self.engine.receive(from, message, batch);
        Ok(())
    }

    fn on_address(&mut self, from: NodeId, address: Data) -> Result<(), PacketRefusal> {
        if address.len() > MAX_ADDRESS {
            return Err(PacketRefusal::Impossible);
        }
        if self.log.address(from, self.log.last()) == Some(&address) {
            self.heard.remove(&from);
        } else {
            if self.heard.len() >= Membership::MAX_MEMBERS {
                self.heard.clear();
            }
            self.heard.insert(from, address);
        }
        Ok(())
    }

    /// The address of a member, or of another node that has contacted this one. If a packet's receiver has none, drop the packet: the
    /// address arrives with that node's next heartbeat.
    pub fn address(&self, id: NodeId) -> Option<&str> {
        let (logged, heard) = (self.log.address(id, self.log.last()), self.heard.get(&id));
        // Only a leader's log is certain to be up to date.
        let address = if self.is_leader() {
            logged.or(heard)
        } else {
            heard.or(logged)
        };
        core::str::from_utf8(address?).ok()
    }

    pub(super) fn send(&mut self, to: NodeId, body: Body) {
        self.out.push_back(Next::Send {
            to,
            packet: Packet {
                cluster: self.cluster,
                body,
            },
        });
    }

    /// Returns `None` if the message is redundant, or if its entries are no longer in the log.
    #[inline]
    pub(super) fn pack(&mut self, to: NodeId, message: Message) -> Option<Body> {
        if let Message::AppendEntries(request) = message {
            if request.entries.count > 0 {
                return self.pack_entries(to, request);
            }
        } else if matches!(
            message,
            Message::Heartbeat(_) | Message::RequestVote(_) | Message::RequestPreVote(_)
        ) && let Some(address) = self.log.address(self.config().id(), self.log.last())
        {
            return Some(Body::Introduced(message, address.clone()));
        }
        Some(Body::Raft(message, Batch::default()))
    }

    #[inline]
    fn pack_entries(&mut self, to: NodeId, mut request: AppendEntries) -> Option<Body> {
        if self.engine.repeats_to_removed(to, &request) {
            return None;
        }
        let Entries { term, count } = request.entries;
        let batch = self.log.read(
            request.prev_log.index,
            request.entries,
            self.limits.packet_bytes + PREFIX,
        )?;
        request.entries.count = batch.count;
        // Unless the leader streams, the response to this packet makes it send the rest.
        if batch.count < count && self.streams_to(to) {
            let (prev_log, entries) = (
                LogPosition {
                    term,
                    index: request.end(),
                },
                Entries {
                    term,
                    count: count - batch.count,
                },
            );
            self.rest = Some((
                to,
                AppendEntries {
                    prev_log,
                    entries,
                    compacted: false,
                    ..request
                },
            ));
        }
        Some(Body::Raft(Message::AppendEntries(request), batch))
    }

    /// Whether this node leads, and sends entries to this member without waiting for responses.
    fn streams_to(&self, id: NodeId) -> bool {
        let (Role::Leader(leader), Some(slot)) =
            (self.state().role(), self.state().membership().slot_of(id))
        else {
            return false;
        };
        let progress = leader
            .replication
            .as_ref()
            .and_then(|it| it.progress.get(slot));
        progress.is_some_and(|it| it.mode == SendMode::Stream)
    }
}
