//! Linearizable reads on any member, without a clock (thesis section 6.4).
//!
//! The leader asks the voters for their terms. If a majority has no higher term, no later leader
//! existed when the read arrived, so the entries that this leader has applied include every
//! completed write. A follower asks the leader to do that, and then waits until it has applied the
//! same entries.
//!
//! Requests are counted, and a response confirms all reads that arrived before its request was
//! first sent. They do not start a round of heartbeats, because `Raft` measures stalls in rounds.

use alloc::collections::{BTreeMap, VecDeque};

use super::packet::{Body, Nonce};
use super::{Failure, Next, Node, Packet, PacketRefusal, Time};
use crate::engine::journal::{self, ReadStep};
use crate::shrink::Shrink;
use crate::types::{LogIndex, NodeId, Term};

/// A node refuses further reads while this many are waiting.
const MAX_READS: usize = 65_536;

#[derive(Clone, PartialEq, Eq, Hash)]
enum Reader<T> {
    /// A ticket, and the number of the read.
    Local(T, u64),
    Follower(NodeId, Nonce),
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct Unconfirmed<T, I> {
    reader: Reader<T>,
    /// The count of the first request after the read arrived.
    count: u64,
    /// `None` until the node next reads the clock.
    deadline: Option<I>,
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct Confirmed<T, I> {
    ticket: T,
    number: u64,
    /// The entry that must be applied first.
    index: LogIndex,
    deadline: Option<I>,
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Reads<T, I> {
    unconfirmed: VecDeque<Unconfirmed<T, I>>,
    confirmed: VecDeque<Confirmed<T, I>>,
    /// The number of the latest local read. It identifies the read in the journal.
    number: u64,
    /// The count of the latest request, and when to repeat it.
    count: u64,
    repeat: Option<I>,
    /// The leader at that time. Its successor gets the request at once.
    asked: Option<NodeId>,
    /// The latest request that each voter has answered with a term no higher than this node's. That
    /// stays true as the term grows.
    answered: BTreeMap<NodeId, u64>,
}

impl<T, I> Reads<T, I> {
    pub(super) fn new() -> Self {
        Reads {
            unconfirmed: VecDeque::new(),
            confirmed: VecDeque::new(),
            number: 0,
            count: 0,
            repeat: None,
            asked: None,
            answered: BTreeMap::new(),
        }
    }

    #[inline]
    pub(super) fn is_waiting(&self) -> bool {
        !self.unconfirmed.is_empty() || !self.confirmed.is_empty()
    }

    pub(super) fn shrink(&mut self) {
        self.unconfirmed.shrink();
        self.confirmed.shrink();
    }

    fn is_full(&self) -> bool {
        self.unconfirmed.len() + self.confirmed.len() >= MAX_READS
    }

    fn push(&mut self, reader: Reader<T>) {
        self.unconfirmed.push_back(Unconfirmed {
            reader,
            count: self.count + 1,
            deadline: None,
        });
    }
}

impl<T, I: Time> Node<T, I> {
    /// Starts a linearizable read on any member. The ticket comes back in [`Ready`](Next::Ready) or
    /// [`Failed`](Next::Failed).
    ///
    /// The read writes nothing. It takes one round trip on the leader, and a follower adds another
    /// to reach the leader. At most 65,536 reads can wait.
    #[doc(alias = "ReadIndex")]
    pub fn read(&mut self, ticket: T) {
        if self.reads.is_full() {
            self.refuse(ticket, Failure::Unavailable);
        } else {
            self.reads.number += 1;
            let number = self.reads.number;
            self.engine.journal.note_read(ReadStep::Began(number));
            self.reads.push(Reader::Local(ticket, number));
        }
    }

    pub(super) fn on_request_read_index(
        &mut self,
        from: NodeId,
        nonce: Nonce,
    ) -> Result<(), PacketRefusal> {
        if !self.is_leader() {
            return Err(PacketRefusal::NotLeader);
        }
        if self.reads.is_full() {
            return Err(PacketRefusal::Busy);
        }
        self.engine
            .journal
            .note_read(ReadStep::Accepted(nonce.id()));
        self.reads.push(Reader::Follower(from, nonce));
        Ok(())
    }

    pub(super) fn on_term(
        &mut self,
        from: NodeId,
        nonce: Nonce,
        term: Term,
    ) -> Result<(), PacketRefusal> {
        self.check_nonce(nonce)?;
        let state = self.engine.raft().state();
        let is_member = |id| state.membership().slot_of(id).is_some();
        if term > state.current_term() || !is_member(from) {
            return Err(PacketRefusal::Stale);
        }
        if !self.reads.answered.contains_key(&from) {
            self.reads.answered.retain(|id, _| is_member(*id));
        }
        let answered = self.reads.answered.entry(from).or_default();
        *answered = nonce.count.max(*answered);
        Ok(())
    }

    pub(super) fn on_read_index(
        &mut self,
        nonce: Nonce,
        index: LogIndex,
    ) -> Result<(), PacketRefusal> {
        self.check_nonce(nonce)?;
        self.confirm_reads(nonce.count, index);
        Ok(())
    }

    fn check_nonce(&self, nonce: Nonce) -> Result<(), PacketRefusal> {
        if nonce != self.syncs.nonce(nonce.count) {
            Err(PacketRefusal::Stale)
        } else if nonce.count > self.reads.count {
            Err(PacketRefusal::Impossible)
        } else {
            Ok(())
        }
    }

    fn confirm_reads(&mut self, count: u64, index: LogIndex) {
        let confirmed = self
            .reads
            .unconfirmed
            .partition_point(|read| read.count <= count);
        for Unconfirmed {
            reader, deadline, ..
        } in self.reads.unconfirmed.drain(..confirmed)
        {
            match reader {
                Reader::Local(ticket, number) => self.reads.confirmed.push_back(Confirmed {
                    ticket,
                    number,
                    index,
                    deadline,
                }),
                Reader::Follower(to, nonce) => self.out.push_back(Next::Send {
                    to,
                    packet: Packet {
                        cluster: self.cluster,
                        identity: self.identity,
                        body: Body::ReadIndex(nonce, index),
                    },
                }),
            }
        }
    }

    /// Confirms, answers and fails reads, and sends the request for those that remain.
    pub(super) fn advance_reads(&mut self, now: I) {
        for read in self
            .reads
            .unconfirmed
            .iter_mut()
            .rev()
            .take_while(|read| read.deadline.is_none())
        {
            read.deadline = Some(now + self.limits.request_timeout);
        }
        if let Some(count) = self.confirmed_count(now) {
            if self.engine.journal.is_recording() {
                self.note_confirmed(count, now);
            }
            self.confirm_reads(count, self.applied.index);
        }
        let journal = &mut self.engine.journal;
        let applied = self.applied;
        let is_over =
            |read: &mut Confirmed<T, I>| read.index <= applied.index || read.deadline <= Some(now);
        while let Some(read) = self.reads.confirmed.pop_front_if(is_over) {
            if read.index <= applied.index {
                journal.note_read(ReadStep::Served(read.number, applied));
                self.out.push_back(Next::Ready(read.ticket));
            } else {
                journal.note_read(ReadStep::Failed(read.number));
                self.out
                    .push_back(Next::Failed(read.ticket, Failure::Unavailable));
            }
        }
        let unconfirmed = &mut self.reads.unconfirmed;
        let expired = unconfirmed.partition_point(|read| read.deadline <= Some(now));
        for read in unconfirmed.drain(..expired) {
            if let Reader::Local(ticket, number) = read.reader {
                journal.note_read(ReadStep::Failed(number));
                self.out
                    .push_back(Next::Failed(ticket, Failure::Unavailable));
            }
        }
        self.request_confirmation(now);
    }

    #[cold]
    fn note_confirmed(&mut self, count: u64, now: I) {
        let is_leased = self.reads_by_lease(now);
        let unconfirmed = self.reads.unconfirmed.iter();
        for read in unconfirmed.take_while(|read| read.count <= count) {
            let reader = match read.reader {
                Reader::Local(_, number) => journal::Reader::Local(number),
                Reader::Follower(_, nonce) => journal::Reader::Follower(nonce.id()),
            };
            self.engine.journal.note_read(if is_leased {
                ReadStep::Leased(reader)
            } else {
                ReadStep::Confirmed(reader, self.applied.index)
            });
        }
    }

    fn reads_by_lease(&self, now: I) -> bool {
        self.limits.lease_reads && self.lease().valid_at(now) == Some(self.state().current_term())
    }

    /// The count up to which this node can confirm reads as the leader.
    fn confirmed_count(&self, now: I) -> Option<u64> {
        let members = self.state().membership();
        let term = self.state().current_term();
        // Until an entry of its own term is committed, a leader does not know how much is
        // committed.
        if !self.is_leader() || self.applied.term != term {
            return None;
        }
        if self.reads_by_lease(now) {
            return Some(u64::MAX);
        }
        Some(members.reached(|slot| {
            match members.in_slot(slot) {
                Some(id) if id == self.config().id() => u64::MAX,
                voter => voter
                    .and_then(|id| self.reads.answered.get(&id).copied())
                    .unwrap_or(0),
            }
        }))
    }

    fn request_confirmation(&mut self, now: I) {
        let Some(newest) = self.reads.unconfirmed.back() else {
            return;
        };
        let leader = self.state().leader();
        let is_due = newest.count > self.reads.count
            || self.reads.repeat <= Some(now)
            || self.reads.asked != leader;
        if !is_due || !self.syncs.is_start_durable() {
            return;
        }
        self.reads.count = newest.count;
        self.reads.asked = leader;
        self.reads.repeat = Some(now + self.config().heartbeat_interval());
        let nonce = self.syncs.nonce(self.reads.count);
        let id = self.config().id();
        let state = self.engine.raft().state();
        if self.is_leader() {
            let request = |to| Next::Send {
                to,
                packet: Packet {
                    cluster: self.cluster,
                    identity: self.identity,
                    body: Body::RequestTerm(nonce),
                },
            };
            self.out.extend(
                state
                    .membership()
                    .voters()
                    .filter(|voter| *voter != id)
                    .map(request),
            );
        } else if let Some(leader) = leader.filter(|leader| *leader != id) {
            self.send(leader, Body::RequestReadIndex(nonce));
        }
    }
}
