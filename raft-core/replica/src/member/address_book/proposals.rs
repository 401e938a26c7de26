//! How a leader writes addresses and incarnations to the log. Each entry holds all addresses, so only the latest one matters.

use raft_core::{LogIndex, LogPosition, NodeId, ProposalRefusal};

use super::AddressBook;
use crate::member::context::Context;
use crate::member::wire::incarnations::{Incarnation, Incarnations, Purpose};
use crate::member::wire::record::Update;

impl AddressBook {
    pub(crate) fn leadership_ended(&mut self) {
        self.awaits_incarnations = false;
    }

    pub(crate) fn propose(
        &mut self,
        cx: &mut Context,
        update: &Update,
    ) -> Result<(), ProposalRefusal> {
        cx.propose(vec![Some(update.encode())])?;
        self.awaits_incarnations |= update.incarnations.is_some();
        Ok(())
    }

    pub(crate) fn propose_bootstrap_record(
        &mut self,
        cx: &mut Context,
        incarnations: Incarnations,
    ) {
        // The node ids that a recovery has vacated keep their addresses.
        let mut addresses = self.latest().addresses.clone();
        addresses.extend(self.addresses(cx));
        // After a refusal the leader tries again.
        let _ = self.propose(
            cx,
            &Update {
                addresses,
                removed: None,
                incarnations: Some(incarnations),
            },
        );
    }

    /// Writes a node's incarnation, address and mark to the log, unless they are there already.
    pub(crate) fn propose_node(
        &mut self,
        cx: &mut Context,
        id: NodeId,
        incarnation: Option<Incarnation>,
        address: Option<&String>,
        purpose: Purpose,
    ) -> Result<(), ProposalRefusal> {
        let (before, mut addresses) = (self.incarnation(cx, id), self.addresses(cx));
        let mut incarnation = incarnation.filter(|incarnation| Some(*incarnation) != before);
        let is_changed = incarnation.is_some() || purpose != self.purpose(cx, id);
        if !is_changed && address.is_none_or(|address| self.stored(id) == Some(address)) {
            return Ok(());
        }
        if let Some(incarnation) = incarnation
            .as_mut()
            .filter(|incarnation| before.is_some_and(|before| before.number < incarnation.number))
        {
            incarnation.since = LogPosition {
                term: cx.state().current_term(),
                index: LogIndex(cx.state().last_log().index.0 + 1),
            };
            // Do not wait for the commit: a late response of the previous disk must not count as one of the new learner.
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
        self.propose(
            cx,
            &Update {
                addresses,
                removed: None,
                incarnations,
            },
        )
    }

    /// A new leader writes the members' addresses to the log if they have changed, so that members find each other without settings.
    pub(crate) fn propose_if_changed(&mut self, cx: &mut Context) {
        let addresses = self.addresses(cx);
        if addresses != self.latest().addresses && !self.awaits_incarnations {
            // After a refusal, the next leader does it.
            let _ = self.propose(
                cx,
                &Update {
                    addresses,
                    ..Update::default()
                },
            );
        }
    }
}
