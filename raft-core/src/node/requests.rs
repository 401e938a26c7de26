//! Proposals and membership changes. Each ticket comes back exactly once, and is called lost only when a committed entry rules it out.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use super::data::{Batch, Data, PREFIX, push_entry};
use super::{Failure, MAX_ADDRESS, Next, Node, Time};
use crate::membership::{Change, ChangeRefusal};
use crate::report::ProposalRefusal;
use crate::types::{LogIndex, LogPosition, NodeId};

/// A request that is in the log.
struct Appended<T, I> {
    position: LogPosition,
    /// `None` until the node next reads the clock.
    deadline: Option<I>,
    ticket: T,
}

/// A membership change that is not in the log yet.
struct PendingChange<T, I> {
    change: Change,
    address: Option<Data>,
    deadline: Option<I>,
    ticket: T,
}

pub(super) struct Requests<T, I> {
    /// The commands that will form the next batch, and their tickets.
    commands: Vec<u8>,
    tickets: Vec<T>,
    /// Ordered by term, and then by index.
    appended: VecDeque<Appended<T, I>>,
    change: Option<PendingChange<T, I>>,
}

impl<T, I> Requests<T, I> {
    pub(super) fn new() -> Self {
        Requests {
            commands: Vec::new(),
            tickets: Vec::new(),
            appended: VecDeque::new(),
            change: None,
        }
    }

    #[inline]
    pub(super) fn is_waiting(&self) -> bool {
        !self.appended.is_empty() || self.change.is_some()
    }

    /// Returns the ticket of a committed entry, and fails the tickets that it rules out: those at its index or before, and those of earlier
    /// terms. A truncation rules out nothing, because another node may still commit the deleted entries (Figure 8).
    #[inline]
    pub(super) fn settle(&mut self, entry: LogPosition, out: &mut VecDeque<Next<T>>) -> Option<T> {
        while let Some(request) = self
            .appended
            .pop_front_if(|it| it.position.index <= entry.index || it.position.term < entry.term)
        {
            if request.position == entry {
                return Some(request.ticket);
            }
            out.push_back(Next::Failed(request.ticket, Failure::Lost));
        }
        None
    }

    /// Fails the tickets that an installed snapshot has passed, because it does not show which entries it covers.
    pub(super) fn skip(&mut self, through: LogIndex, out: &mut VecDeque<Next<T>>) {
        for request in core::mem::take(&mut self.appended) {
            if request.position.index <= through {
                out.push_back(Next::Failed(request.ticket, Failure::Unknown));
            } else {
                self.appended.push_back(request);
            }
        }
    }
}

impl<T, I: Time> Node<T, I> {
    /// Proposes a command on the leader. The ticket comes back in [`Apply`](Next::Apply) or [`Failed`](Next::Failed).
    ///
    /// Commands that are proposed between two calls of [`next`](Node::next) share one record and one packet per follower. A leader refuses
    /// commands while it has [`Options::uncommitted`](crate::Options::uncommitted) entries that are not committed.
    #[inline]
    pub fn propose(&mut self, command: &[u8], ticket: T) {
        if command.len() > self.limits.packet_bytes {
            return self.fail(ticket, Failure::TooLarge);
        }
        let is_full =
            self.requests.commands.len() + PREFIX + command.len() > self.limits.packet_bytes;
        if is_full || self.requests.tickets.len() >= self.config().window as usize {
            self.append_proposals();
        }
        push_entry(&mut self.requests.commands, Some(command));
        self.requests.tickets.push(ticket);
    }

    /// On the leader, adds a node as a learner unless it is one, and makes it a voter once it has caught up. The ticket comes back in
    /// [`Ready`](Next::Ready) or [`Failed`](Next::Failed). After a failure the node may remain a learner, and another call continues from
    /// there.
    pub fn add_voter(&mut self, id: NodeId, address: &str, ticket: T) {
        self.request_change(Change::Promote(id), Some(address), ticket);
    }

    /// On the leader, adds a member that receives the log and serves reads, but does not vote. The ticket comes back in
    /// [`Ready`](Next::Ready) or [`Failed`](Next::Failed).
    pub fn add_learner(&mut self, id: NodeId, address: &str, ticket: T) {
        self.request_change(Change::AddLearner(id), Some(address), ticket);
    }

    /// On the leader, removes another member. The ticket comes back in [`Ready`](Next::Ready) or [`Failed`](Next::Failed). Under
    /// [plain Raft](crate::config::Protocol::Plain), a removed member that has missed its removal disrupts the others until you stop it.
    pub fn remove(&mut self, id: NodeId, ticket: T) {
        self.request_change(Change::Remove(id), None, ticket);
    }

    fn request_change(&mut self, change: Change, address: Option<&str>, ticket: T) {
        if address.is_some_and(|it| it.len() > MAX_ADDRESS) {
            self.fail(ticket, Failure::TooLarge);
        } else if self.requests.change.is_some() {
            self.fail(ticket, Failure::Refused(ChangeRefusal::Pending));
        } else {
            let address = address.map(|it| Data::new(it.into()));
            self.requests.change = Some(PendingChange {
                change,
                address,
                deadline: None,
                ticket,
            });
        }
    }

    pub(super) fn fail(&mut self, ticket: T, failure: Failure) {
        self.out.push_back(Next::Failed(ticket, failure));
    }

    #[inline]
    pub(super) fn append_proposals(&mut self) {
        if !self.requests.tickets.is_empty() {
            self.append_batch();
        }
    }

    fn append_batch(&mut self) {
        let Requests {
            commands,
            tickets,
            appended,
            ..
        } = &mut self.requests;
        let batch = Batch {
            count: tickets.len() as u32,
            bytes: Data::new(commands.clone()),
        };
        commands.clear();
        let failure = match self.engine.propose(batch) {
            Ok(LogPosition { term, index: last }) => {
                let indexes = last.0 + 1 - tickets.len() as u64..;
                let position = |index| LogPosition {
                    term,
                    index: LogIndex(index),
                };
                let request = |(ticket, index)| Appended {
                    position: position(index),
                    deadline: None,
                    ticket,
                };
                return appended.extend(tickets.drain(..).zip(indexes).map(request));
            }
            Err((ProposalRefusal::NotLeader, _)) => Failure::NotLeader(other_leader(&self.engine)),
            Err(_) => Failure::Unavailable,
        };
        self.out
            .extend(tickets.drain(..).map(|it| Next::Failed(it, failure)));
    }

    /// Fails the requests whose time has run out, and continues a membership change. Returns whether it has appended an entry.
    pub(super) fn advance_requests(&mut self, now: I) -> bool {
        let appended = &mut self.requests.appended;
        for request in appended
            .iter_mut()
            .rev()
            .take_while(|it| it.deadline.is_none())
        {
            request.deadline = Some(now + self.limits.request_timeout);
        }
        while appended.front().is_some_and(|it| it.deadline <= Some(now)) {
            self.out.extend(
                appended
                    .pop_front()
                    .map(|it| Next::Failed(it.ticket, Failure::Unknown)),
            );
        }
        self.requests.change.is_some() && self.advance_change(now)
    }

    #[cold]
    fn advance_change(&mut self, now: I) -> bool {
        use ChangeRefusal::{Behind, NoMajority, NotLeader, Pending, TooEarly};

        let Some(mut pending) = self.requests.change.take() else {
            return false;
        };
        let has_time = now
            < *pending
                .deadline
                .get_or_insert(now + self.limits.request_timeout);
        let step = match pending.change {
            Change::Promote(id) if !self.is_member_at(id, pending.address.as_ref()) => {
                Change::AddLearner(id)
            }
            change @ (Change::AddLearner(_) | Change::Promote(_) | Change::Remove(_)) => change,
        };
        let content = pending
            .address
            .as_deref()
            .filter(|_| matches!(step, Change::AddLearner(_)));
        let result = self.engine.change(step, || Batch::single(content));
        match result {
            Ok(position) if step == pending.change => {
                self.requests.appended.push_back(Appended {
                    position,
                    deadline: None,
                    ticket: pending.ticket,
                });
            }
            Ok(_) => self.requests.change = Some(pending),
            Err(TooEarly | Pending | Behind | NoMajority) if has_time => {
                self.requests.change = Some(pending)
            }
            Err(NotLeader) => self.fail(
                pending.ticket,
                Failure::NotLeader(other_leader(&self.engine)),
            ),
            Err(reason) => self.fail(pending.ticket, Failure::Refused(reason)),
        }
        result.is_ok()
    }

    /// A member with another address does not count. Adding it again is then refused, so that the new address is not ignored.
    fn is_member_at(&self, id: NodeId, address: Option<&Data>) -> bool {
        self.state().membership().slot_of(id).is_some()
            && self.log.address(id, self.log.last()) == address
    }
}

/// A leader that has stepped down is still the leader of its term, but a client must not be sent back to it.
fn other_leader<I: Time>(engine: &super::Core<I>) -> Option<NodeId> {
    let raft = engine.raft();
    raft.state().leader().filter(|it| *it != raft.config().id())
}
