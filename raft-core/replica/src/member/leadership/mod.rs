//! Tracks this member's leadership, and ends it in an orderly way.
//!
//! The core transfers leadership in one step, but a driver may run work under its lease, such as a
//! child process, and two leaders must never do that work at the same time. So a transfer has up to
//! three stages: the driver stops its work, the successor receives the rest of the log, and the
//! successor campaigns. A leader that shuts down waits until it has a successor. Each stage has a
//! deadline.
//!
//! The invariant is that a new leader starts its work at once only if its predecessor has confirmed
//! that all earlier work has ended. Otherwise it waits for the time that [`takeover`] computes.
//!
//! [`succession`] decides when leadership moves without an operator. [`preferred`] and [`slow`]
//! report reasons for that, and [`quorum_rtt`] and [`slow_link`] tell whether a link is the cause.
//! [`candidacy`] gives slow voters time to respond. [`departure`] lets a program stop before its
//! leader loses the majority. [`first_term`] keeps fencing tokens rising across the loss of a whole
//! cluster. [`prepared`] provides for the death of the leader's process.

pub(super) mod candidacy;
pub(super) mod departure;
pub(super) mod first_term;
mod preferred;
pub(super) mod prepared;
pub(super) mod quorum_rtt;
pub(super) mod slow;
mod slow_link;
pub(super) mod succession;
pub(super) mod takeover;

use std::time::Duration;

use raft_core::report::{LostReason, TransferRefusal};
use raft_core::{Action, Event, Leadership, NodeId, Report, Term};
use tracing::info;

use super::admin::{Reply, Token, TransferError, Work};
use super::context::Context;
use super::markers::Marker;
use super::peers::liveness::Willingness;
use super::settings::Settings;
use super::status::report::names::LogName;
use super::status::report::view::{Permit, Tenure};
use super::wire::condition::Condition;
use crate::invariants::{Violation, ensure};
use candidacy::Candidacy;
use departure::Departures;
use preferred::PreferredLeaders;
use quorum_rtt::QuorumRtts;
use slow::{Fitness, SlowLeader};
use succession::{Attempts, Reason};
use takeover::takeover_wait;

pub(crate) type Successor = Result<NodeId, TransferError>;

const ALREADY_STARTED: TransferError = TransferError::Refused(TransferRefusal::AlreadyStarted);

#[derive(Debug)]
pub(crate) struct LeadershipState {
    pub(crate) tenure: Option<Tenure>,
    pub(crate) lost: Option<(Term, LostReason)>,
    /// Whether the driver can do the work of a leader.
    pub(crate) is_fit: bool,
    pub(crate) quorum_rtts: QuorumRtts,
    pub(crate) candidacy: Candidacy,
    pub(crate) departures: Departures,
    preferred: PreferredLeaders,
    slow: SlowLeader,
    attempts: Attempts,
    /// A transfer that waits for the driver to stop its work.
    requested: Option<RequestedTransfer>,
    /// A transfer whose successor first receives the rest of the log, and the requests that wait
    /// for it.
    pending: Option<Vec<Token>>,
    /// Replies are sent after the actions of the core, when the lease has ended.
    replies: Vec<(Token, Reply)>,
    shutdown: Option<Shutdown>,
}

#[derive(Clone, Copy, Debug)]
struct RequestedTransfer {
    /// `None` leaves the choice until the work has ended.
    to: Option<NodeId>,
    deadline: Duration,
}

/// The member stops when it knows a leader of a later term than `term`, or at the deadline.
#[derive(Clone, Copy, Debug)]
struct Shutdown {
    term: Term,
    deadline: Duration,
}

fn outcome(action: &Action) -> Option<Successor> {
    match action {
        Action::Report(Report::TransferStarted { to }) => Some(Ok(*to)),
        Action::Report(Report::TransferRefused { reason }) => {
            Some(Err(TransferError::Refused(*reason)))
        }
        _ => None,
    }
}

/// After a failure the hosts try the program in turn, and a preferred one must not cut this host's
/// try short.
fn is_retrying(cx: &Context) -> bool {
    cx.peers()
        .own
        .health
        .conditions
        .contains(&Condition::ProgramDown)
}

impl LeadershipState {
    pub(crate) fn new(settings: &Settings) -> LeadershipState {
        LeadershipState {
            tenure: None,
            lost: None,
            is_fit: true,
            quorum_rtts: QuorumRtts::new(&settings.config),
            preferred: PreferredLeaders::default(),
            candidacy: Candidacy::default(),
            departures: Departures::default(),
            slow: SlowLeader::default(),
            attempts: Attempts::default(),
            requested: None,
            pending: None,
            replies: Vec::new(),
            shutdown: None,
        }
    }

    pub(crate) fn check(&self, cx: &Context, is_polled: bool) -> Result<(), Violation> {
        if is_polled {
            self.departures.check(cx)?;
            let waits =
                |transfer: RequestedTransfer| self.tenure.is_some() && cx.now < transfer.deadline;
            ensure(
                self.requested.is_none_or(waits),
                "only a leader waits for its driver's work, and only until the deadline",
            )?;
            ensure(
                self.replies.is_empty(),
                "a transfer that has ended has its reply",
            )?;
        }
        self.attempts.check(cx, &self.preferred)
    }

    /// Called after each message that the core has accepted.
    pub(crate) fn on_leader(&mut self, cx: &Context) {
        self.preferred.on_leader(cx);
    }

    pub(crate) fn carry_out(&mut self, cx: &Context, change: Leadership) {
        let node = cx.id.0;
        match change {
            Leadership::Gained {
                term,
                predecessor_stopped,
            } => {
                info!(
                    event = "leadership_gained",
                    node,
                    term = term.0,
                    predecessor_stopped
                );
                self.slow.leadership_gained(cx.now);
                let may_start = if predecessor_stopped {
                    cx.now
                } else {
                    cx.now + takeover_wait(&cx.settings.config, cx.settings.kill_delay)
                };
                self.tenure = Some(Tenure {
                    term,
                    predecessor_stopped,
                    confirmed: false,
                    may_start,
                });
            }
            Leadership::RoundStarted { .. } => {}
            Leadership::Confirmed { term, .. } => {
                self.quorum_rtts.lease_renewed(cx);
                if let Some(tenure) = self.tenure.as_mut().filter(|tenure| !tenure.confirmed) {
                    tenure.confirmed = true;
                    let lease = cx.settings.config.lease().unwrap_or_default().as_secs_f64();
                    info!(event = "lease_gained", node, term = term.0, lease);
                }
            }
            Leadership::Lost { term, reason } => {
                self.tenure = None;
                self.quorum_rtts.leadership_lost();
                self.requested = None;
                self.lost = Some((term, reason));
                if reason != LostReason::Transfer {
                    self.end_pending(Err(TransferError::Refused(TransferRefusal::NotLeader)));
                }
                info!(
                    event = "leadership_lost",
                    node,
                    term = term.0,
                    reason = reason.log_name()
                );
            }
        }
    }

    /// Ends a pending transfer if the core reports that the successor has the whole log, or did not
    /// get it in time.
    pub(crate) fn report(&mut self, action: &Action) {
        // The refusal of a second request does not end the first one.
        let Some(outcome) = outcome(action).filter(|outcome| *outcome != Err(ALREADY_STARTED))
        else {
            return;
        };
        if self.end_pending(outcome) && outcome.is_err() {
            self.requested = None;
            if self.shutdown.is_some() {
                self.end_now();
            }
        }
    }

    /// Replies to the requests that wait for a pending transfer. Returns false if there is none.
    fn end_pending(&mut self, outcome: Successor) -> bool {
        let waiting = self.pending.take();
        self.replies.extend(
            waiting
                .iter()
                .flatten()
                .map(|token| (*token, Reply::Transfer(outcome))),
        );
        waiting.is_some()
    }

    /// Replies with the outcome of a transfer, now or when it is known.
    pub(crate) fn reply(&mut self, token: Token, begun: Successor) {
        let reply = match (&mut self.pending, begun) {
            (Some(waiting), Ok(to)) => {
                waiting.push(token);
                Reply::TransferPending(to)
            }
            _ => Reply::Transfer(begun),
        };
        self.replies.push((token, reply));
    }

    pub(crate) fn take_replies(&mut self) -> Vec<(Token, Reply)> {
        std::mem::take(&mut self.replies)
    }

    pub(crate) fn waits_for_host(&self) -> bool {
        self.requested.is_some()
    }

    /// Whether this leader's driver is to stop its work in order.
    pub(crate) fn stops_work(&self, cx: &Context) -> bool {
        self.tenure.is_some()
            && (self.waits_for_host() || self.departures.permit(cx) == Permit::Stop)
    }

    pub(crate) fn is_under_way(&self) -> bool {
        self.tenure.is_some() && (self.requested.is_some() || self.pending.is_some())
    }

    /// Accepts a request for a transfer. A driver with work is [asked](Self::waits_for_host) to
    /// stop it first. That is disruptive, so a named successor is refused unless it is likely to
    /// take over.
    pub(crate) fn request(&mut self, cx: &Context, to: Option<NodeId>) -> Successor {
        let successor = cx
            .node
            .raft()
            .transfer_target(to.or_else(|| self.successor(cx)))
            .map_err(TransferError::Refused)?;
        if self.requested.is_some() {
            return Err(ALREADY_STARTED);
        }
        if to.is_some() {
            let peer = cx.peer(successor);
            if peer
                .heard_at()
                .is_none_or(|at| cx.since(at) > cx.election_timeout())
            {
                return Err(TransferError::Silent(successor));
            }
            if peer.record().willingness == Willingness::Unwilling {
                return Err(TransferError::WouldNotCampaign(successor));
            }
        }
        let Some(stop_timeout) = cx.settings.stop_timeout else {
            return Ok(successor);
        };
        self.requested = Some(RequestedTransfer {
            to,
            deadline: cx.now.saturating_add(stop_timeout),
        });
        let term = cx.state().current_term().0;
        info!(
            event = "hand_over_asked",
            node = cx.id.0,
            term,
            to = successor.0
        );
        Ok(successor)
    }

    /// The successor for a transfer that names none. This leader has to go, so it takes the best
    /// voter that it has, however bad.
    pub(crate) fn successor(&self, cx: &Context) -> Option<NodeId> {
        if self.is_fit {
            return succession::choose(cx, |peer| Some(succession::preference(cx, peer)));
        }
        // Work that has failed here may fail on other hosts too, and two of them must not take
        // turns beside a healthy one.
        succession::choose(cx, |peer| Some(succession::turn_of(cx, peer.id)))
    }

    /// Ends the wait for the driver's work. Returns the successor that the request has named.
    pub(crate) fn take_request(&mut self) -> Option<NodeId> {
        self.requested.take()?.to
    }

    /// The event that makes the core transfer leadership.
    pub(crate) fn transfer_event(&self, cx: &Context, to: Option<NodeId>, work: Work) -> Event {
        // A leader that still waits for earlier work cannot spare its successor the wait.
        let stopped =
            work == Work::Ended && self.tenure.is_none_or(|tenure| tenure.may_start <= cx.now);
        Event::TransferLeadership { to, stopped }
    }

    /// Takes the core's response to that event, and the successor that it would have chosen just
    /// before.
    pub(crate) fn transfer_begun(
        &mut self,
        actions: &[Action],
        successor: Result<NodeId, TransferRefusal>,
    ) -> Successor {
        actions.iter().find_map(outcome).unwrap_or_else(|| {
            self.pending.get_or_insert_default();
            successor.map_err(TransferError::Refused)
        })
    }

    /// Whether the driver has not stopped its work in time.
    pub(crate) fn is_overdue(&self, cx: &Context) -> bool {
        self.requested
            .is_some_and(|transfer| transfer.deadline <= cx.now)
    }

    /// Whether this member leads, and has not begun to end that.
    fn is_settled(&self, cx: &Context) -> bool {
        let is_ending = self.is_under_way() || self.shutdown.is_some();
        self.tenure.is_some() && cx.leads() && !is_ending
    }

    /// Returns the reasons to transfer leadership, the most urgent first. Called once per election
    /// timeout. `fitness` is `None` without a log.
    pub(crate) fn tick(&mut self, cx: &mut Context, fitness: Option<&impl Fitness>) -> Vec<Reason> {
        self.measure_links(cx);
        self.attempts.tick(cx, self.is_settled(cx));
        if !self.is_settled(cx) {
            return Vec::new();
        }
        let slowness = fitness.map(|fitness| {
            [
                self.slow.watch_exports(cx, fitness),
                self.slow.tick(cx, fitness),
                self.slow.count_appliers(cx, fitness),
                self.slow.compare_links(cx, &self.quorum_rtts),
            ]
        });
        if self.slow.is_healthy(cx) {
            self.attempts.forget_slowness();
        }
        let differs = fitness
            .filter(|fitness| fitness.should_not_lead(cx, cx.id))
            .map(|_| {
                if cx.peer(cx.id).is_damaged() {
                    Reason::Damaged
                } else {
                    Reason::Differs
                }
            });
        let is_preferred = self.preferred.has_candidate(cx)
            && !is_retrying(cx)
            && cx.node.lease().valid_at(cx.now).is_some();
        let reasons = [differs].into_iter().chain(slowness.into_iter().flatten());
        reasons
            .flatten()
            .chain(is_preferred.then_some(Reason::Preferred))
            .collect()
    }

    /// Probes the links while a decision or the status depends on them.
    fn measure_links(&mut self, cx: &mut Context) {
        let is_needed = if cx.leads() {
            slow_link::is_distant(cx, &self.quorum_rtts) || self.preferred.has_candidate(cx)
        } else {
            cx.known_leader().is_none()
        };
        if is_needed {
            self.quorum_rtts.probe(cx);
        }
        self.quorum_rtts.watch_followers(cx);
        let own = self.quorum_rtts.report_of(cx, cx.id);
        if own.is_some_and(|report| report.loses_lease) {
            cx.mark(Marker::LinksTooSlowForLease);
        }
        let allowance = slow_link::catch_up_time(cx, &self.quorum_rtts);
        cx.latencies.set_slow_link(allowance);
    }

    /// Returns a reason to transfer leadership if this leader's syncs have been slow for long
    /// enough. The entries have also waited for `busy`, which says nothing about the disk.
    pub(crate) fn log_synced(
        &mut self,
        cx: &Context,
        took: Duration,
        busy: Duration,
    ) -> Option<Reason> {
        self.is_settled(cx)
            .then(|| self.slow.synced(cx, took, busy))?
    }

    pub(crate) fn is_shutting_down(&self) -> bool {
        self.shutdown.is_some()
    }

    /// Stops the member, once the transfer that it has tried to begin has ended.
    pub(crate) fn shut_down(&mut self, cx: &Context, begun: Successor) {
        if !cx.leads() || begun.is_err_and(|error| error != ALREADY_STARTED) {
            return self.end_now();
        }
        // The successor may take this time to receive the log, and again to take over.
        let timeouts = if self.pending.is_some() { 2 } else { 1 };
        self.shutdown = Some(Shutdown {
            term: cx.state().current_term(),
            deadline: cx.now + cx.election_timeout() * timeouts,
        });
    }

    pub(crate) fn end_now(&mut self) {
        self.shutdown = Some(Shutdown {
            term: Term(0),
            deadline: Duration::ZERO,
        });
    }

    pub(crate) fn has_ended(&self, cx: &Context) -> bool {
        let state = cx.state();
        self.shutdown.is_some_and(|Shutdown { term, deadline }| {
            deadline <= cx.now || state.current_term() > term && state.leader().is_some()
        })
    }

    pub(crate) fn deadline(&self) -> Option<Duration> {
        let requested = self.requested.map(|transfer| transfer.deadline);
        requested
            .into_iter()
            .chain(self.shutdown.map(|shutdown| shutdown.deadline))
            .min()
    }
}
