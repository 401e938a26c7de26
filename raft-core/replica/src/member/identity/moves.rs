//! Decides which peers may be reached at an address that is not theirs yet, through a *detour*.
//!
//! The configured address says which machine is the member. But a restarted pod has a new IP
//! address, and DNS caches keep the old one for a while. A clone looks the same to the network, so
//! only one process may use a detour: the successor of one that has stopped in order.
//!
//! A process announces its stop in a last handshake, and writes its random number into the file
//! `disk`. Its successor names that number. No copy from before the stop knows it, and an empty or
//! replaced disk does not either.
//!
//! A detour is only for a peer that is configured by name, and nobody heals or joins through one. A
//! member that does not know a node at all needs none: it reaches that node at the address that it
//! announces.

use std::time::Duration;

use raft_core::NodeId;

use crate::invariants::{Violation, ensure};
use crate::member::address_book::AddressBook;
use crate::member::context::Context;
use crate::member::gate::Gate;
use crate::member::markers::Marker;
use crate::member::node_map::NodeMap;
use crate::member::times;
use crate::member::wire::handshake::{Handshake, Successor};

/// How many successors a handshake names.
const MAX_NAMED: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Restart {
    Stopped { process: u64, at: Duration },
    Succeeded { process: u64, until: Duration },
}

#[derive(Debug, Default)]
pub(crate) struct Moves(NodeMap<Restart>);

impl Moves {
    pub(super) fn check(&self, cx: &Context, is_admitted: bool) -> Result<(), Violation> {
        ensure(
            is_admitted || self.0.is_empty(),
            "a disk that is not admitted allows no detour",
        )?;
        let latest = cx.now + times::DETOUR_TIME;
        let is_prolonged = |restart: &Restart| match restart {
            Restart::Succeeded { until, .. } => *until > latest,
            _ => false,
        };
        ensure(
            !self.0.values().any(is_prolonged),
            "no peer can prolong a detour",
        )
    }

    /// The peers that may use a detour.
    pub(super) fn peers(&self) -> impl Iterator<Item = NodeId> {
        self.0.keys().copied()
    }

    /// Whether a handshake that has come through a detour counts. If another host has sent it, that
    /// detour ends. The next list of peers allows a new one, for the successor.
    pub(super) fn admit(
        &self,
        cx: &mut Context,
        book: &mut AddressBook,
        from: NodeId,
        handshake: &Handshake,
    ) -> bool {
        if self.is_successor(from, handshake) {
            cx.mark(Marker::DetourUsed);
            return true;
        }
        if !self.repeats_stop(from, handshake) {
            cx.mark(Marker::DetourRefused);
            cx.warn_of_drop("unconfigured_address", Some(from));
            book.allow_detours(cx, self.peers().filter(|id| *id != from));
        }
        false
    }

    /// Whether this handshake comes from the one process that may use a detour.
    pub(crate) fn is_successor(&self, from: NodeId, handshake: &Handshake) -> bool {
        let predecessor = handshake
            .process
            .as_ref()
            .and_then(|process| process.predecessor);
        handshake.disk_identity.is_admitted()
            && self.0.get(&from).is_some_and(|restart| match *restart {
                Restart::Stopped { process, .. } => predecessor == Some(process),
                Restart::Succeeded { process, .. } => handshake.process_id() == Some(process),
            })
    }

    /// Whether this is a further copy of the handshake that announced a stop.
    fn repeats_stop(&self, from: NodeId, handshake: &Handshake) -> bool {
        let is_stopping = handshake
            .process
            .as_ref()
            .is_some_and(|process| process.is_stopping);
        matches!(self.0.get(&from), Some(Restart::Stopped { process, .. })
            if is_stopping && handshake.process_id() == Some(*process))
    }

    pub(crate) fn forget(&mut self, id: NodeId) {
        self.0.remove(&id);
    }

    /// Sees each handshake of an admitted disk of this cluster. The announcement of a stop may
    /// overtake earlier handshakes of the same process, so those are ignored for `delay`.
    pub(crate) fn on_handshake(
        &mut self,
        now: Duration,
        delay: Duration,
        from: NodeId,
        handshake: &Handshake,
    ) {
        let (Some(process), Some(sender)) = (handshake.process_id(), &handshake.process) else {
            return self.forget(from);
        };
        let is_overtaken = matches!(self.0.get(&from), Some(&Restart::Stopped { process: stopped, at })
            if stopped == process && now < at + delay);
        if sender.is_stopping {
            self.0.insert(from, Restart::Stopped { process, at: now });
        } else if is_overtaken {
            return;
        } else if !self.is_successor(from, handshake) {
            self.forget(from);
        } else if let Some(stopped @ Restart::Stopped { .. }) = self.0.get_mut(&from) {
            let until = now + times::DETOUR_TIME;
            *stopped = Restart::Succeeded { process, until };
        }
        for named in sender
            .successors
            .iter()
            .filter(|successor| successor.remaining_seconds > 0)
        {
            let remaining = Duration::from_secs(named.remaining_seconds.into());
            let process = named.process;
            let until = now + remaining.min(times::DETOUR_TIME);
            // This member may have missed a restart, but the sender may have too.
            let is_later = |known: &Restart| match *known {
                Restart::Stopped { process: own, at } => {
                    own != process && at + times::DETOUR_TIME < until
                }
                Restart::Succeeded {
                    process: own,
                    until: end,
                } => own != process && end < until,
            };
            if self.0.get(&named.id).is_none_or(is_later) {
                self.0
                    .insert(named.id, Restart::Succeeded { process, until });
            }
        }
    }

    /// Ends detours, and forgets nodes that are not peers. A stopped process is ignored once its
    /// last packets have had `delay` to arrive, because it may live on in a clone of its memory.
    pub(crate) fn expire(
        &mut self,
        now: Duration,
        delay: Duration,
        gate: &mut Gate,
        is_peer: impl Fn(NodeId) -> bool,
    ) {
        self.0.retain(|id, restart| match *restart {
            Restart::Stopped { at, .. } => {
                if at + delay <= now {
                    gate.forget_check(*id);
                }
                is_peer(*id)
            }
            Restart::Succeeded { until, .. } => now < until && is_peer(*id),
        });
    }

    pub(crate) fn successors(&self, now: Duration) -> Vec<Successor> {
        let successor = |(&id, restart): (&NodeId, &Restart)| match *restart {
            Restart::Stopped { .. } => None,
            Restart::Succeeded { process, until } => Some(Successor {
                id,
                process,
                remaining_seconds: until.saturating_sub(now).as_secs() as u8,
            }),
        };
        self.0
            .iter()
            .filter_map(successor)
            .take(MAX_NAMED)
            .collect()
    }
}
