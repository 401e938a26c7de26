//! Turns the engine's messages into packets, dispatches the packets that arrive, and tracks where
//! the other nodes are.

use super::data::{Batch, Data};
use super::packet::Body;
use super::{MAX_ADDRESS, Next, Node, NodeReport, Packet, PacketRefusal, Time};
use crate::membership::Membership;
use crate::message::Message;
use crate::types::NodeId;

impl<T, I: Time> Node<T, I> {
    #[inline]
    pub(super) fn handle_packet(&mut self, from: NodeId, packet: Packet) {
        if let Err(reason) = self.dispatch(from, packet) {
            self.out
                .push_back(Next::Report(NodeReport::Dropped { from, reason }));
        }
    }

    #[inline]
    fn dispatch(&mut self, from: NodeId, packet: Packet) -> Result<(), PacketRefusal> {
        self.check_origin(&packet)?;
        if self.is_stalled {
            return Err(PacketRefusal::Busy);
        }
        self.hints.packet_received(from);
        match packet.body {
            Body::Raft(message, batch) => self.on_message(from, message, batch),
            Body::Introduced(message, address) => {
                self.on_address(from, &message, address)?;
                self.on_message(from, message, Batch::default())
            }
            Body::RequestChunk(resume) => self.on_request_chunk(from, resume),
            Body::Chunk(chunk) => self.on_chunk(from, packet.identity, *chunk),
            Body::RequestTerm(nonce) => {
                self.send(from, Body::Term(nonce, self.state().current_term()));
                Ok(())
            }
            Body::Term(nonce, term) => self.on_term(from, nonce, term),
            Body::RequestReadIndex(nonce) => self.on_request_read_index(from, nonce),
            Body::ReadIndex(nonce, index) => self.on_read_index(nonce, index),
            Body::RequestSupport(request) => {
                self.send(
                    from,
                    Body::Support {
                        request,
                        is_current: true,
                    },
                );
                Ok(())
            }
            Body::Support {
                request,
                is_current,
            } => self.on_support(from, request, is_current),
            Body::Committed(position) => {
                self.outdated.on_committed(position);
                Ok(())
            }
            Body::Acknowledged(index) => {
                self.on_acknowledged(index);
                Ok(())
            }
        }
    }

    #[inline]
    fn on_message(
        &mut self,
        from: NodeId,
        message: Message,
        batch: Batch,
    ) -> Result<(), PacketRefusal> {
        let mut announced = 0;
        if let Message::AppendEntries(request) = &message {
            announced = request.entries.count;
        } else if let Message::AppendEntriesResponse(_) = &message {
            self.outbox.response_received();
        } else if let Message::RequestVoteResponse(response) = &message {
            self.on_vote_response(response);
        } else if let Message::RequestPreVote(request) = &message {
            self.tell_if_outdated(from, request);
        }
        if announced != batch.count {
            return Err(PacketRefusal::Impossible);
        }
        self.engine.receive(from, message, batch);
        Ok(())
    }

    /// Notes the address that a sender has given. It comes from the sender's log, so it overrides
    /// this log's only if that log is newer. Otherwise a voter that has moved and lags would keep
    /// diverting its own packets.
    fn on_address(
        &mut self,
        from: NodeId,
        message: &Message,
        address: Data,
    ) -> Result<(), PacketRefusal> {
        if address.len() > MAX_ADDRESS {
            return Err(PacketRefusal::Impossible);
        }
        let state = self.state();
        let is_newer = if let Message::RequestVote(request) = message {
            request.last_log > state.last_log()
        } else if let Message::RequestPreVote(request) = message {
            request.last_log > state.last_log()
        } else {
            message.term() >= state.current_term()
        };
        let logged = self.log.address(from, self.log.last());
        if logged == Some(&address) {
            self.heard.remove(&from);
        } else if is_newer || logged.is_none() {
            if self.heard.len() >= Membership::MAX_MEMBERS {
                self.heard.clear();
            }
            self.heard.insert(from, address);
        }
        Ok(())
    }

    /// The address of a member, or of another node that has contacted this one. If a packet's
    /// receiver has none, drop the packet: the address arrives with that node's next heartbeat.
    pub fn address(&self, id: NodeId) -> Option<&str> {
        let logged = self.log.address(id, self.log.last());
        let heard = self.heard.get(&id);
        // Only a leader's log is certain to be up to date.
        let address = if self.is_leader() {
            self.address_on_trial(id).or(logged).or(heard)
        } else {
            heard.or(logged)
        };
        core::str::from_utf8(address?).ok()
    }

    pub(super) fn send(&mut self, to: NodeId, body: Body) {
        self.out.push_back(self.packet_to(to, body));
    }

    #[inline]
    pub(super) fn packet_to(&self, to: NodeId, body: Body) -> Next<T> {
        let packet = Packet {
            cluster: self.cluster,
            identity: self.identity,
            body,
        };
        Next::Send { to, packet }
    }

    /// Returns `None` if the message is redundant, must wait, or has entries that are no longer in
    /// the log.
    #[inline]
    pub(super) fn pack(&mut self, to: NodeId, message: Message) -> Option<Body> {
        self.pause_trial();
        if let Message::AppendEntries(request) = message {
            return self.pack_or_hold(to, request);
        }
        if matches!(&message, Message::RequestPreVote(request) if self.outdated.silences(request)) {
            return None;
        }
        if matches!(
            message,
            Message::Heartbeat(_) | Message::RequestVote(_) | Message::RequestPreVote(_)
        ) && let Some(address) = self.log.address(self.config().id(), self.log.last())
        {
            return Some(Body::Introduced(message, address.clone()));
        }
        Some(Body::Raft(message, Batch::default()))
    }
}
