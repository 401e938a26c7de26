//! Proposals, and the tickets of all requests that are in the log. Each ticket comes back exactly
//! once, and is called lost only when a committed entry rules it out.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::mem::take;

use super::data::{Batch, Data, PREFIX, push_entry};
use super::{Failure, Next, Node, Time};
use crate::shrink::Shrink;
use crate::types::{LogIndex, LogPosition};

/// The syncs and the timers get their turn after this many full batches.
const BATCHES_PER_TURN: usize = 64;

/// A request that is in the log.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Appended<T, I> {
    position: LogPosition,
    /// `None` until the node next reads the clock.
    deadline: Option<I>,
    ticket: T,
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Requests<T, I> {
    /// The commands that will form the next batch, and their tickets.
    commands: Vec<u8>,
    tickets: Vec<T>,
    /// The full batches before that one, and their bytes.
    full: VecDeque<(Batch, Vec<T>)>,
    full_bytes: usize,
    /// The bytes of the batches that the engine has taken, but not written yet.
    unwritten_bytes: usize,
    /// Ordered by term, and then by index.
    appended: VecDeque<Appended<T, I>>,
}

impl<T, I> Requests<T, I> {
    pub(super) fn new() -> Self {
        Requests {
            commands: Vec::new(),
            tickets: Vec::new(),
            full: VecDeque::new(),
            full_bytes: 0,
            unwritten_bytes: 0,
            appended: VecDeque::new(),
        }
    }

    #[inline]
    pub(super) fn is_waiting(&self) -> bool {
        !self.appended.is_empty()
    }

    pub(super) fn shrink(&mut self) {
        self.commands.shrink();
        self.tickets.shrink();
        self.full.shrink();
        self.appended.shrink();
    }

    #[inline]
    pub(super) fn written(&mut self, batch: &Batch) {
        self.unwritten_bytes = self.unwritten_bytes.saturating_sub(batch.bytes.len());
    }

    /// Keeps the ticket of an entry that the leader has just appended.
    pub(super) fn await_entry(&mut self, position: LogPosition, ticket: T) {
        self.appended.push_back(Appended {
            position,
            deadline: None,
            ticket,
        });
    }

    #[inline]
    fn take_batch(&mut self) -> Batch {
        let bytes = Data::new(self.commands.clone());
        self.commands.clear();
        Batch {
            count: self.tickets.len() as u32,
            bytes,
        }
    }

    /// Returns the ticket of a committed entry, and fails the tickets that it rules out: those at
    /// its index or before, and those of earlier terms. A truncation rules out nothing, because
    /// another node may still commit the deleted entries (Figure 8).
    #[inline]
    pub(super) fn settle(&mut self, entry: LogPosition, out: &mut VecDeque<Next<T>>) -> Option<T> {
        while let Some(request) = self.appended.pop_front_if(|request| {
            request.position.index <= entry.index || request.position.term < entry.term
        }) {
            if request.position == entry {
                return Some(request.ticket);
            }
            out.push_back(Next::Failed(request.ticket, Failure::Lost));
        }
        None
    }

    /// Fails the tickets that an installed snapshot has passed, because it does not show which
    /// entries it covers.
    pub(super) fn skip(&mut self, through: LogIndex, out: &mut VecDeque<Next<T>>) {
        for request in take(&mut self.appended) {
            if request.position.index <= through {
                out.push_back(Next::Failed(request.ticket, Failure::Unknown));
            } else {
                self.appended.push_back(request);
            }
        }
    }
}

impl<T, I: Time> Node<T, I> {
    /// Proposes a command on the leader. The ticket comes back in [`Apply`](Next::Apply) or
    /// [`Failed`](Next::Failed).
    ///
    /// Commands that are proposed together share one record and one packet per follower. A leader
    /// refuses commands while its disk hangs, and while those that it has not applied reach
    /// [`Options::uncommitted`](crate::Options::uncommitted) or their [limit in
    /// bytes](super::Limits).
    #[inline]
    pub fn propose(&mut self, command: &[u8], ticket: T) {
        if command.len() > self.limits.packet_bytes {
            return self.refuse(ticket, Failure::TooLarge);
        }
        let is_full =
            self.requests.commands.len() + PREFIX + command.len() > self.limits.packet_bytes;
        if is_full || self.requests.tickets.len() >= self.config().window as usize {
            self.close_batch();
        }
        push_entry(&mut self.requests.commands, Some(command));
        self.requests.tickets.push(ticket);
        self.inputs.is_waiting = true;
    }

    #[inline(never)]
    fn close_batch(&mut self) {
        let batch = self.requests.take_batch();
        let tickets = take(&mut self.requests.tickets);
        if self.requests.full_bytes >= self.limits.backlog_bytes() {
            for ticket in tickets {
                self.refuse(ticket, Failure::Unavailable);
            }
        } else if !tickets.is_empty() {
            self.requests.full_bytes += batch.bytes.len();
            self.requests.full.push_back((batch, tickets));
        }
    }

    /// Appends a bounded number of the waiting commands. Returns whether any remain.
    #[inline]
    pub(super) fn append_some_proposals(&mut self) -> bool {
        if !self.requests.full.is_empty() && self.append_full_batches() {
            return true;
        }
        if !self.requests.tickets.is_empty() {
            let batch = self.requests.take_batch();
            let mut tickets = take(&mut self.requests.tickets);
            self.append_batch(batch, &mut tickets);
            // The next batch reuses the allocation.
            self.requests.tickets = tickets;
        }
        false
    }

    /// Returns whether any remain.
    #[inline(never)]
    fn append_full_batches(&mut self) -> bool {
        for _ in 0..BATCHES_PER_TURN {
            let Some((batch, mut tickets)) = self.requests.full.pop_front() else {
                break;
            };
            self.requests.full_bytes -= batch.bytes.len();
            self.append_batch(batch, &mut tickets);
        }
        !self.requests.full.is_empty()
    }

    #[inline]
    fn append_batch(&mut self, batch: Batch, tickets: &mut Vec<T>) {
        match self.append(batch) {
            Ok(LogPosition { term, index: last }) => {
                let indexes = last.0 + 1 - tickets.len() as u64..;
                let request = |(ticket, index)| Appended {
                    position: LogPosition {
                        term,
                        index: LogIndex(index),
                    },
                    deadline: None,
                    ticket,
                };
                self.requests
                    .appended
                    .extend(tickets.drain(..).zip(indexes).map(request));
            }
            Err(failure) => {
                let failed = |ticket| Next::Failed(ticket, failure);
                self.out.extend(tickets.drain(..).map(failed));
            }
        }
    }

    /// Appends entries on the leader, and returns the position of the last one.
    #[inline]
    pub(super) fn append(&mut self, batch: Batch) -> Result<LogPosition, Failure> {
        if !self.is_leader() {
            return Err(self.not_leader());
        }
        if self.is_stalled || self.has_full_backlog() {
            return Err(Failure::Unavailable);
        }
        let bytes = batch.bytes.len();
        let position = self
            .engine
            .propose(batch)
            .map_err(|_| Failure::Unavailable)?;
        self.requests.unwritten_bytes += bytes;
        Ok(position)
    }

    /// The core's own limit is not enough. It counts no bytes, and it regards the entries of a
    /// single voter as committed before their sync.
    #[inline]
    fn has_full_backlog(&self) -> bool {
        let last = self.state().last_log().index;
        let entries = last.0.saturating_sub(self.applied.index.0);
        if entries == 0 {
            return false;
        }
        let bytes = self.log.bytes_after(self.applied.index) + self.requests.unwritten_bytes;
        entries >= u64::from(self.config().uncommitted) || bytes >= self.limits.backlog_bytes()
    }

    /// A leader that has stepped down is still the leader of its term, but a client must not be
    /// sent back to it.
    pub(super) fn not_leader(&self) -> Failure {
        let leader = self.state().leader();
        Failure::NotLeader(leader.filter(|leader| *leader != self.config().id()))
    }

    /// Fails the requests whose time has run out.
    pub(super) fn expire_requests(&mut self, now: I) {
        let appended = &mut self.requests.appended;
        let newest = appended.iter_mut().rev();
        for request in newest.take_while(|request| request.deadline.is_none()) {
            request.deadline = Some(now + self.limits.request_timeout);
        }
        while let Some(request) = appended.pop_front_if(|request| request.deadline <= Some(now)) {
            self.out
                .push_back(Next::Failed(request.ticket, Failure::Unknown));
        }
    }
}
