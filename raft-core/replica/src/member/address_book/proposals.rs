//! The entries with which a leader writes addresses and incarnations to the log. Each holds all
//! addresses, so only the latest one matters.

use raft_core::{LogIndex, LogPosition, NodeId};

use super::AddressBook;
use crate::member::context::Context;
use crate::member::wire::incarnations::{Incarnation, Incarnations, Purpose};
use crate::member::wire::record::Update;

impl AddressBook {
    pub(crate) fn leadership_ended(&mut self) {
        self.awaits_incarnations = false;
    }

    /// The core has accepted this entry.
    pub(crate) fn proposed(&mut self, update: &Update) {
        self.awaits_incarnations |= update.incarnations.is_some();
    }

    pub(crate) fn bootstrap_update(&self, cx: &Context, incarnations: Incarnations) -> Update {
        // The node ids that a recovery has vacated keep their addresses.
        let mut addresses = self.latest().addresses.clone();
        addresses.extend(self.addresses(cx));
        Update {
            addresses,
            removed: None,
            incarnations: Some(incarnations),
        }
    }

    /// The entry with a node's incarnation, address and mark, unless they are in the log already.
    /// It must be the next one.
    pub(crate) fn node_update(
        &self,
        cx: &mut Context,
        id: NodeId,
        incarnation: Option<Incarnation>,
        address: Option<&String>,
        purpose: Purpose,
    ) -> Option<Update> {
        let before = self.incarnation(cx, id);
        let mut addresses = self.addresses(cx);
        let mut incarnation = incarnation.filter(|incarnation| Some(*incarnation) != before);
        let is_changed = incarnation.is_some() || purpose != self.purpose(cx, id);
        if !is_changed && address.is_none_or(|address| self.stored(id) == Some(address)) {
            return None;
        }
        if let Some(incarnation) = incarnation
            .as_mut()
            .filter(|incarnation| before.is_some_and(|before| before.number < incarnation.number))
        {
            incarnation.since = LogPosition {
                term: cx.state().current_term(),
                index: LogIndex(cx.state().last_log().index.0 + 1),
            };
            // Do not wait for the commit: a late response of the previous disk must not count as
            // one of the new learner.
            cx.gate.expect(id, incarnation.number);
        }
        // An operator who repeats an unfinished change must find the address of its request.
        addresses.extend(
            address
                .or(self.stored(id))
                .map(|address| (id, address.clone())),
        );
        let incarnations = self
            .incarnations(cx)
            .filter(|_| is_changed)
            .map(|incarnations| incarnations.with(id, incarnation, purpose));
        Some(Update {
            addresses,
            removed: None,
            incarnations,
        })
    }

    /// A new leader writes the members' addresses to the log if they have changed, so that members
    /// find each other without settings.
    pub(crate) fn address_update(&self, cx: &Context) -> Option<Update> {
        let addresses = self.addresses(cx);
        let is_due = addresses != self.latest().addresses && !self.awaits_incarnations;
        is_due.then(|| Update {
            addresses,
            ..Update::default()
        })
    }
}
