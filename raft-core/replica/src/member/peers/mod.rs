//! One [`Record`] for each peer, with everything that this member has observed of its health.
//!
//! If each component kept its own observations, a transfer could choose the voter that the status
//! reports as full. So only [`turn`](super::turn) writes the records, and every transfer,
//! membership change and status reads them through a [`Peer`]. [`liveness`] tells whether it
//! responds, [`rtt`] how fast, and [`reliability`] what it can be relied on for. Votes, commits and
//! leases depend on none of this.

pub(super) mod liveness;
pub(super) mod reliability;
pub(super) mod rtt;
mod window;

use std::time::Duration;

use raft_core::state::State;
use raft_core::{Config, NodeId, Term};

use super::gate::Gate;
use super::times;
use super::wire::cause::Cause;
use super::wire::condition::SelfReport;
use super::wire::handshake::Handshakes;
use super::wire::trailer::{ElectionHealth, FollowerReport};
use crate::member::node_map::NodeMap;
use liveness::Willingness;
use rtt::{Contact, Path, Rounds};

#[derive(Default)]
pub(crate) struct Peers {
    records: NodeMap<Record>,
    /// Stands for a peer of which nothing is known.
    blank: Record,
    pub(crate) own: Own,
    pub(crate) rounds: Rounds,
}

#[derive(Default)]
pub(crate) struct Record {
    pub(crate) contact: Option<Contact>,
    pub(crate) willingness: Willingness,
    pub(crate) path: Path,
    /// When this leader last found that its state machine was behind.
    pub(crate) lagged_at: Option<Duration>,
    pub(crate) log: LogHealth,
}

/// The part of a record that ends when this member starts over as a new disk.
#[derive(Default)]
pub(crate) struct LogHealth {
    /// Its latest report to this leader, with the term and the time of arrival.
    pub(crate) report: Option<(Term, Duration, FollowerReport)>,
    /// Since when all its reports of that term have said that it has not caught up.
    pub(crate) behind_since: Option<Duration>,
    pub(crate) election_health: ElectionHealth,
    /// Why the transport cannot serve it.
    pub(crate) blocked: Option<Cause>,
    /// Whether its link keeps breaking before a request or an entry has got through.
    pub(crate) is_breaking: bool,
    /// When it last told this leader that it is full.
    pub(crate) full_at: Option<Duration>,
    /// For how many more ticks it counts as [short of
    /// space](super::space::policy::Usage::is_tight).
    pub(crate) tight_ticks: u32,
}

/// What a peer would report, for this member itself.
#[derive(Default)]
pub(crate) struct Own {
    pub(crate) health: SelfReport,
    pub(crate) is_full: bool,
    /// Since when it has been trying to replace the file `disk`.
    pub(crate) unrecorded_since: Option<Duration>,
}

/// A node as this member sees it now: its record, with what the core, the gate and the handshakes
/// know. It may be this member itself.
#[derive(Clone, Copy)]
pub(crate) struct Peer<'a> {
    pub(crate) id: NodeId,
    pub(crate) now: Duration,
    pub(crate) peers: &'a Peers,
    pub(crate) state: &'a State,
    pub(crate) config: &'a Config,
    pub(crate) gate: &'a Gate,
    pub(crate) handshakes: &'a Handshakes,
}

impl<'a> Peer<'a> {
    pub(crate) fn record(self) -> &'a Record {
        self.peers
            .records
            .get(&self.id)
            .unwrap_or(&self.peers.blank)
    }

    fn voters(self) -> impl Iterator<Item = Peer<'a>> {
        let ids = self.state.membership().voters();
        ids.map(move |id| Peer { id, ..self })
    }

    fn own(self) -> Option<&'a Own> {
        (self.id == self.config.id()).then_some(&self.peers.own)
    }
}

impl Peers {
    pub(crate) fn record(&mut self, id: NodeId) -> &mut Record {
        self.records.get_or_default(id)
    }

    pub(crate) fn is_any_full(&self) -> bool {
        self.records
            .values()
            .any(|record| record.log.full_at.is_some())
    }

    pub(crate) fn is_any_tight(&self) -> bool {
        self.records
            .values()
            .any(|record| record.log.tight_ticks > 0)
    }

    /// A full follower repeats its announcement, so a lost one does no harm, and none has to be
    /// withdrawn.
    pub(crate) fn expire_full(&mut self, now: Duration, leads: bool) {
        for record in self.records.values_mut() {
            record
                .log
                .full_at
                .take_if(|at| !leads || now >= *at + times::FULL_REPORT_LIFETIME);
        }
    }

    /// Responses to an earlier leadership are outdated.
    pub(crate) fn leadership_gained(&mut self) {
        for record in self.records.values_mut() {
            record.willingness = Willingness::Unknown;
        }
    }

    pub(crate) fn start_over(&mut self) {
        self.own.is_full = false;
        for record in self.records.values_mut() {
            record.log = LogHealth::default();
        }
    }

    /// Forgets the nodes that are not members. A node that is joining may not know yet that its
    /// leader is one.
    pub(crate) fn retain_members(&mut self, state: &State) {
        let is_member = |id| state.membership().slot_of(id).is_some();
        self.records
            .retain(|id, _| is_member(*id) || state.leader() == Some(*id));
    }
}
