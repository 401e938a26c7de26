//! Measures each voter's *quorum RTT*: the round trip in which it reaches a majority. A leader
//! needs that long to commit an entry or to renew its lease.
//!
//! A leader knows its own quorum RTT from its heartbeats. Followers exchange no such messages, so
//! they must [probe](crate::member::wire::probe) each other. They do that in every period while the
//! leader surveys them, or while there is no leader. Otherwise they probe only as often as they
//! send handshakes, to learn whether they could elect a successor.
//!
//! [`slow_link`](super::slow_link) decides what follows from the quorum RTTs. Safety depends on
//! none of them.

pub(super) mod lease;

use std::time::Duration;

use raft_core::{Config, NodeId};

use crate::member::context::Context;
use crate::member::peers::Peer;
use crate::member::peers::rtt;
use crate::member::times;
use crate::member::wire::packet::Packet;
use crate::member::wire::probe::{Kind, Probe, Report};
use lease::{Headroom, headroom, suitable_timeout};

#[derive(Debug)]
pub(crate) struct QuorumRtts {
    pub(super) period: Duration,
    pub(crate) probed_at: Option<Duration>,
    /// When this follower has last probed only the other followers.
    watched_at: Option<Duration>,
    /// When this leader's lease ends, and when it was last renewed too late.
    lease_end: Option<Duration>,
    gap_at: Option<Duration>,
}

/// The round trip in which this member reaches a majority, given those to its peers.
fn to_majority(cx: &Context, to_peer: impl Fn(NodeId) -> Option<Duration>) -> Option<Duration> {
    let members = cx.state().membership();
    let round_trip = |id| {
        if id == cx.id {
            Some(Duration::ZERO)
        } else {
            to_peer(id)
        }
    };
    let mut round_trips: Vec<_> = members.voters().filter_map(round_trip).collect();
    round_trips.sort_unstable();
    round_trips.get(members.majority() - 1).copied()
}

impl QuorumRtts {
    pub(super) fn new(config: &Config) -> QuorumRtts {
        QuorumRtts {
            period: rtt::period(config),
            probed_at: None,
            watched_at: None,
            lease_end: None,
            gap_at: None,
        }
    }

    pub(super) fn leadership_lost(&mut self) {
        self.lease_end = None;
        self.gap_at = None;
    }

    pub(super) fn lease_renewed(&mut self, cx: &Context) {
        let previous = std::mem::replace(&mut self.lease_end, cx.node.lease().ends());
        if previous.is_some_and(|end| end <= cx.now) {
            self.gap_at = Some(cx.now);
        }
    }

    fn is_recent(&self, cx: &Context, at: Duration) -> bool {
        cx.since(at) <= times::QUORUM_RTT_PERIODS * self.period
    }

    /// The quorum RTT of this member or of another voter. `None` if too few voters have responded
    /// to it lately.
    pub(super) fn report_of(&self, cx: &Context, id: NodeId) -> Option<Report> {
        if id != cx.id {
            let (at, report) = cx.peer(id).record().path.survey?;
            return report.filter(|_| self.is_recent(cx, at));
        }
        let quorum_rtt = to_majority(cx, |id| cx.peer(id).shortest_round_trip())?;
        let loses_lease = match headroom(&cx.settings.config, quorum_rtt) {
            Headroom::None => true,
            Headroom::Tight => self.gap_at.is_some_and(|at| self.is_recent(cx, at)),
            Headroom::Fair | Headroom::Ample => false,
        };
        Some(Report {
            quorum_rtt,
            loses_lease,
        })
    }

    /// This member's quorum RTT by the latest round trips. Unlike its report, this shows at once
    /// that the links have become slower.
    pub(super) fn latest(&self, cx: &Context) -> Option<Duration> {
        to_majority(cx, |id| {
            cx.peer(id).shortest_round_trip()?;
            Some(cx.peer(id).record().path.latest_round_trip)
        })
    }

    /// An election timeout that would work, if the links are too slow for the leader's lease. With
    /// still slower links, no leader stays long enough to report that, and the voter with the best
    /// links counts.
    pub(crate) fn needed_timeout(&self, cx: &Context) -> Option<Duration> {
        let of_best_voter = || {
            let members = cx.state().membership();
            let reports = members.voters().filter_map(|id| self.report_of(cx, id));
            let reports: Vec<_> = reports.collect();
            let best = reports
                .iter()
                .min_by_key(|report| report.quorum_rtt)
                .copied();
            best.filter(|_| reports.len() >= members.majority())
        };
        let of_leader = cx.known_leader().and_then(|id| self.report_of(cx, id));
        let report = of_leader
            .or_else(of_best_voter)
            .filter(|report| report.loses_lease)?;
        suitable_timeout(&cx.settings.config, report.quorum_rtt)
    }

    /// Probes the other members, once per period at most. A leader thereby surveys them.
    pub(super) fn probe(&mut self, cx: &mut Context) {
        self.probe_unless_done_within(cx, self.period);
    }

    /// A follower probes the others, so that the verdict does not count on one that is
    /// [late](Peer::is_late).
    pub(super) fn watch_followers(&mut self, cx: &mut Context) {
        // A pause of either process also makes a response late, which the next one should correct
        // soon.
        let pause = if cx.voters().any(Peer::is_late) {
            1
        } else {
            times::HANDSHAKE_TIMEOUTS
        };
        let latest = self.probed_at.max(self.watched_at);
        if let Some(leader) = cx.known_leader().filter(|_| !cx.leads())
            && latest.is_none_or(|at| cx.since(at) >= pause * cx.election_timeout())
        {
            self.watched_at = Some(cx.now);
            self.send_probes(cx, Some(leader));
        }
    }

    fn probe_unless_done_within(&mut self, cx: &mut Context, pause: Duration) {
        if self.probed_at.is_none_or(|at| cx.since(at) >= pause) {
            self.probed_at = Some(cx.now);
            self.send_probes(cx, None);
        }
    }

    fn send_probes(&self, cx: &mut Context, except: Option<NodeId>) {
        if cx.votes(cx.id) != Some(true) {
            return;
        }
        let probe = Probe {
            kind: if cx.leads() {
                Kind::Survey
            } else {
                Kind::Request
            },
            sent_at: cx.now,
            report: self.report_of(cx, cx.id).filter(|_| except.is_none()),
        };
        // A read replica needs only the leader's report, for its status.
        let is_needed = |id: &NodeId| cx.leads() || cx.votes(*id) == Some(true);
        let peers = cx.state().membership().peers_of(cx.id).filter(is_needed);
        // Datagrams for a host that is switched off wait in the send buffer, where they take the
        // space of heartbeats.
        let peers: Vec<_> = peers
            .filter(|id| Some(*id) != except && cx.peer(*id).recent_handshake().is_some())
            .collect();
        peers.into_iter().for_each(|id| send(cx, id, probe));
    }

    pub(crate) fn respond(&mut self, cx: &mut Context, from: NodeId, probe: Probe) {
        if probe.kind == Kind::Response {
            return;
        }
        let response = Probe {
            kind: Kind::Response,
            sent_at: probe.sent_at,
            report: self.report_of(cx, cx.id),
        };
        send(cx, from, response);
        // With jitter, two surveys may arrive less than a period apart.
        if probe.kind == Kind::Survey && cx.state().leader() == Some(from) {
            self.probe_unless_done_within(cx, self.period / 2);
        }
    }
}

/// A voter does this at each heartbeat, so that no path stays [unmeasured](Peer::is_unmeasured) for
/// long.
pub(crate) fn probe_new_voters(cx: &mut Context) {
    let probe = Probe {
        kind: Kind::Request,
        sent_at: cx.now,
        report: None,
    };
    for id in Vec::from_iter(
        cx.voters()
            .filter(|peer| peer.is_unmeasured())
            .map(|peer| peer.id),
    ) {
        send(cx, id, probe);
    }
}

/// Sends a probe, if the receiver can read it.
fn send(cx: &mut Context, to: NodeId, probe: Probe) {
    if cx.peer(to).reads_probes() {
        cx.send(to, Packet::Datagram(probe.encode().into()));
    }
}
