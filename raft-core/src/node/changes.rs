//! Membership changes, from the driver's request until their last entry is in the log.
//!
//! Release 0.2.0 can store neither a demotion nor a change of address. So in a cluster that began
//! with that release, the leader first asks every member for its support. It also asks a member at
//! its new address, so that a mistyped address never reaches the log.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::data::{Batch, Data};
use super::identity::Identity;
use super::packet::Body;
use super::{Failure, MAX_ADDRESS, Next, Node, PacketRefusal, Time};
use crate::membership::{Change, ChangeRefusal};
use crate::types::{LogPosition, NodeId};

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Goal {
    /// A promotion first adds the learner, if necessary.
    Members(Change),
    Address(NodeId),
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct PendingChange<T, I> {
    goal: Goal,
    /// Empty if the goal needs none.
    address: Data,
    /// `None` until the node next reads the clock.
    deadline: Option<I>,
    ticket: T,
    /// When to repeat the request for support.
    repeat: Option<I>,
    /// Whether that request is being sent. Only it goes to a new address, so that a wrong one does
    /// not cut the member off.
    is_asking: bool,
    /// Whether each member that has responded runs a current release.
    responses: BTreeMap<NodeId, bool>,
}

/// The result of an attempt to advance a change.
enum Attempt {
    /// The last entry of the change is in the log.
    Appended(LogPosition),
    /// The change continues after the entry that adds its learner.
    LearnerAdded,
    /// The obstacle may pass before the request times out.
    Blocked(ChangeRefusal),
    Failed(Failure),
}

impl From<ChangeRefusal> for Attempt {
    fn from(reason: ChangeRefusal) -> Self {
        use ChangeRefusal::{Behind, NoMajority, NoResponse, Pending, TooEarly};

        if matches!(
            reason,
            TooEarly | Pending | Behind | NoMajority | NoResponse
        ) {
            Attempt::Blocked(reason)
        } else {
            Attempt::Failed(Failure::Refused(reason))
        }
    }
}

impl<T, I: Time> Node<T, I> {
    /// On the leader, adds a node as a learner unless it is one, and makes it a voter once it has
    /// caught up. The ticket comes back in [`Ready`](Next::Ready) or [`Failed`](Next::Failed).
    /// After a failure the node may remain a learner, and another call continues from there.
    pub fn add_voter(&mut self, id: NodeId, address: &str, ticket: T) {
        self.request_change(Goal::Members(Change::Promote(id)), address, ticket);
    }

    /// On the leader, adds a member that receives the log and serves reads, but does not vote. The
    /// ticket comes back in [`Ready`](Next::Ready) or [`Failed`](Next::Failed).
    pub fn add_learner(&mut self, id: NodeId, address: &str, ticket: T) {
        self.request_change(Goal::Members(Change::AddLearner(id)), address, ticket);
    }

    /// On the leader, removes another member. The ticket comes back in [`Ready`](Next::Ready) or
    /// [`Failed`](Next::Failed). Under [plain Raft](crate::config::Protocol::Plain), a removed
    /// member that has missed its removal disrupts the others until you stop it.
    pub fn remove(&mut self, id: NodeId, ticket: T) {
        self.request_change(Goal::Members(Change::Remove(id)), "", ticket);
    }

    /// On the leader, makes another voter a learner. The ticket comes back in
    /// [`Ready`](Next::Ready) or [`Failed`](Next::Failed).
    ///
    /// If the cluster began with 0.2.0, every member must be up and upgraded, and the cluster
    /// cannot go back afterwards.
    pub fn demote(&mut self, id: NodeId, ticket: T) {
        self.request_change(Goal::Members(Change::Demote(id)), "", ticket);
    }

    /// On the leader, changes the address of another member, or its own if there is no other. That
    /// member must already respond at the new address. The ticket comes back in
    /// [`Ready`](Next::Ready) or [`Failed`](Next::Failed).
    ///
    /// If the cluster began with 0.2.0, every member must be up and upgraded, and the cluster
    /// cannot go back afterwards.
    pub fn set_address(&mut self, id: NodeId, address: &str, ticket: T) {
        self.request_change(Goal::Address(id), address, ticket);
    }

    fn request_change(&mut self, goal: Goal, address: &str, ticket: T) {
        if address.len() > MAX_ADDRESS {
            self.refuse(ticket, Failure::TooLarge);
        } else if self.change.is_some() {
            self.refuse(ticket, Failure::Refused(ChangeRefusal::Pending));
        } else {
            self.change_number = self.change_number.wrapping_add(1);
            self.change = Some(Box::new(PendingChange {
                goal,
                address: Data::new(address.into()),
                deadline: None,
                ticket,
                repeat: None,
                is_asking: false,
                responses: BTreeMap::new(),
            }));
        }
    }

    /// The new address of a member, while the leader tries it.
    pub(super) fn address_on_trial(&self, id: NodeId) -> Option<&Data> {
        let pending = self.change.as_ref()?;
        (pending.is_asking && pending.goal == Goal::Address(id)).then_some(&pending.address)
    }

    /// Called before each message of the core.
    #[inline]
    pub(super) fn pause_trial(&mut self) {
        if let Some(pending) = &mut self.change {
            pending.is_asking = false;
        }
    }

    pub(super) fn on_support(
        &mut self,
        from: NodeId,
        request: u64,
        is_current: bool,
    ) -> Result<(), PacketRefusal> {
        let is_member = self.state().membership().slot_of(from).is_some();
        let is_awaited = is_member && request == self.change_number;
        let pending = self.change.as_mut().filter(|_| is_awaited);
        pending
            .ok_or(PacketRefusal::Stale)?
            .responses
            .insert(from, is_current);
        Ok(())
    }

    /// Continues the pending change. Returns whether it has appended an entry.
    #[cold]
    pub(super) fn advance_change(&mut self, now: I) -> bool {
        let Some(mut pending) = self.change.take() else {
            return false;
        };
        let deadline = *pending
            .deadline
            .get_or_insert(now + self.limits.request_timeout);
        let attempt = match pending.goal {
            _ if !self.is_leader() => Attempt::Failed(self.not_leader()),
            _ if self.is_stalled => Attempt::Failed(Failure::Unavailable),
            Goal::Members(change) => self
                .change_members(change, &mut pending, now)
                .unwrap_or_else(Attempt::from),
            Goal::Address(id) => self
                .change_address(id, &mut pending, now)
                .unwrap_or_else(Attempt::from),
        };
        let has_appended = matches!(attempt, Attempt::Appended(_) | Attempt::LearnerAdded);
        match attempt {
            Attempt::Appended(position) => self.requests.await_entry(position, pending.ticket),
            Attempt::Blocked(reason) if now >= deadline => {
                self.out
                    .push_back(Next::Failed(pending.ticket, Failure::Refused(reason)));
            }
            Attempt::LearnerAdded | Attempt::Blocked(_) => self.change = Some(pending),
            Attempt::Failed(failure) => self.out.push_back(Next::Failed(pending.ticket, failure)),
        }
        has_appended
    }

    fn change_members(
        &mut self,
        change: Change,
        pending: &mut PendingChange<T, I>,
        now: I,
    ) -> Result<Attempt, ChangeRefusal> {
        let step = match change {
            Change::Promote(id) if !self.is_member_at(id, &pending.address) => {
                Change::AddLearner(id)
            }
            Change::AddLearner(_) | Change::Promote(_) | Change::Remove(_) => change,
            Change::Demote(_) => {
                self.engine.raft().check_change(change, None)?;
                self.ask_for_support(pending, now)?;
                change
            }
        };
        let content = matches!(step, Change::AddLearner(_)).then_some(&*pending.address);
        let position = self.engine.change(step, || Batch::single(content))?;
        Ok(if step == change {
            Attempt::Appended(position)
        } else {
            Attempt::LearnerAdded
        })
    }

    fn change_address(
        &mut self,
        id: NodeId,
        pending: &mut PendingChange<T, I>,
        now: I,
    ) -> Result<Attempt, ChangeRefusal> {
        let members = self.state().membership();
        members.slot_of(id).ok_or(ChangeRefusal::UnknownMember)?;
        // A leader cannot try its own new address.
        if id == self.config().id() && members.peers_of(id).next().is_some() {
            return Err(ChangeRefusal::Leader);
        }
        self.ask_for_support(pending, now)?;
        let appended = self.append(Batch::of_new_address(id, &pending.address));
        Ok(appended.map_or_else(Attempt::Failed, Attempt::Appended))
    }

    /// Succeeds once all members that must respond have confirmed their support.
    fn ask_for_support(
        &mut self,
        pending: &mut PendingChange<T, I>,
        now: I,
    ) -> Result<(), ChangeRefusal> {
        if pending.responses.values().any(|is_current| !is_current) {
            return Err(ChangeRefusal::OldMember);
        }
        // Release 0.2.0 cannot be a member of a cluster that has an identity.
        let must_respond =
            |id: &NodeId| self.identity == Identity::Absent || pending.goal == Goal::Address(*id);
        let peers = self.state().membership().peers_of(self.config().id());
        let silent: Vec<NodeId> = peers
            .filter(must_respond)
            .filter(|id| !pending.responses.contains_key(id))
            .collect();
        if silent.is_empty() {
            return Ok(());
        }
        if pending.repeat <= Some(now) {
            pending.repeat = Some(now + self.config().heartbeat_interval());
            pending.is_asking = true;
            for id in silent {
                self.send(id, Body::RequestSupport(self.change_number));
            }
        }
        Err(ChangeRefusal::NoResponse)
    }

    /// A member with another address does not count. Adding it again is then refused, so that the
    /// new address is not ignored.
    fn is_member_at(&self, id: NodeId, address: &Data) -> bool {
        self.state().membership().slot_of(id).is_some()
            && self.log.address(id, self.log.last()) == Some(address)
    }
}
