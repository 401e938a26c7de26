//! The beginning and the end of a leadership. A hand-over takes time: the host ends its work first, the successor receives the
//! rest of the log, and a member that stops waits for its successor.

pub(super) mod contacts;
mod preferred;
pub(super) mod takeover;

use std::time::Duration;

use raft_core::{
    Action, Event, Leadership, LostReason, Message, NodeId, Report, Term, TransferRefusal,
};
use tracing::info;

use super::admin::{Reply, Token, TransferError, Work};
use super::context::Context;
use super::settings::Settings;
use super::status::names::snake_case;
use super::status::view::Tenure;
use contacts::Contacts;
use preferred::PreferredLeaders;
use takeover::takeover_wait;

type Successor = Result<NodeId, TransferError>;

const ALREADY_STARTED: TransferError = TransferError::Refused(TransferRefusal::AlreadyStarted);

#[derive(Debug)]
pub(crate) struct LeadershipState {
    pub(crate) tenure: Option<Tenure>,
    pub(crate) lost: Option<(Term, LostReason)>,
    pub(crate) contacts: Contacts,
    take_back: PreferredLeaders,
    /// A transfer that waits for the host: the named successor, and the deadline.
    requested: Option<(Option<NodeId>, Duration)>,
    /// A transfer whose successor first receives the rest of the log, and the requests that wait for it.
    pending: Option<Vec<Token>>,
    /// They leave after the actions of the core, when the lease has ended.
    replies: Vec<(Token, Reply)>,
    /// The member stops when the leader of this term has a successor, or at this time.
    end: Option<(Term, Duration)>,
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

impl LeadershipState {
    pub(crate) fn new(settings: &Settings) -> LeadershipState {
        let config = &settings.config;
        LeadershipState {
            tenure: None,
            lost: None,
            contacts: Contacts::default(),
            take_back: PreferredLeaders::new(
                config.id(),
                &settings.take_back,
                config.election_timeout(),
            ),
            requested: None,
            pending: None,
            replies: Vec::new(),
            end: None,
        }
    }

    /// Records a message that the core has accepted.
    pub(crate) fn note(&mut self, from: NodeId, message: &Message, now: Duration) {
        self.contacts.note(from, message, now);
        self.take_back.note(from, message, now);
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
                self.contacts.forget_responses();
                self.take_back.forget_responses();
                let may_start = match predecessor_stopped {
                    true => cx.now,
                    false => cx.now + takeover_wait(&cx.settings.config, cx.settings.kill_delay),
                };
                self.tenure = Some(Tenure {
                    term,
                    predecessor_stopped,
                    confirmed: false,
                    may_start,
                });
            }
            Leadership::RoundStarted { term, round } => {
                self.contacts.round_began(term, round, cx.now)
            }
            Leadership::Confirmed { term, .. } => {
                if let Some(tenure) = self.tenure.as_mut().filter(|tenure| !tenure.confirmed) {
                    tenure.confirmed = true;
                    let lease = cx.settings.config.lease().unwrap_or_default().as_secs_f64();
                    info!(event = "lease_gained", node, term = term.0, lease);
                }
            }
            Leadership::Lost { term, reason } => {
                (self.tenure, self.requested, self.lost) = (None, None, Some((term, reason)));
                if reason != LostReason::Transfer {
                    self.end_pending(Err(TransferError::Refused(TransferRefusal::NotLeader)));
                }
                info!(
                    event = "leadership_lost",
                    node,
                    term = term.0,
                    reason = snake_case(reason)
                );
            }
        }
    }

    /// A report may tell that the successor has the whole log, or did not get it in time.
    pub(crate) fn report(&mut self, action: &Action) {
        // A second request is refused, and the first one goes on.
        let Some(outcome) = outcome(action).filter(|outcome| *outcome != Err(ALREADY_STARTED))
        else {
            return;
        };
        if self.end_pending(outcome) && outcome.is_err() {
            self.requested = None;
            if self.end.is_some() {
                self.end_now();
            }
        }
    }

    /// Tells the outcome of a pending transfer. False if there is none.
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

    /// Tells the outcome of a transfer, now or when it is known.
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

    pub(crate) fn is_under_way(&self) -> bool {
        self.tenure.is_some() && (self.requested.is_some() || self.pending.is_some())
    }

    /// Hands the leadership over. A host with work is asked to end it first, so a named voter must be likely to take over.
    pub(crate) fn transfer(&mut self, cx: &mut Context, to: Option<NodeId>) -> Successor {
        let successor = cx
            .node
            .raft()
            .transfer_target(to)
            .map_err(TransferError::Refused)?;
        if self.requested.is_some() {
            return Err(ALREADY_STARTED);
        }
        if to.is_some() {
            let contact = self
                .contacts
                .get(successor)
                .filter(|it| cx.since(it.heard) <= cx.election_timeout());
            if contact
                .ok_or(TransferError::Silent(successor))?
                .is_unwilling
            {
                return Err(TransferError::WouldNotCampaign(successor));
            }
        }
        let Some(stop_timeout) = cx.settings.stop_timeout else {
            return self.begin(cx, to, Work::MayRun);
        };
        self.requested = Some((to, cx.now.saturating_add(stop_timeout)));
        let term = cx.state().current_term().0;
        info!(
            event = "hand_over_asked",
            node = cx.id.0,
            term,
            to = successor.0
        );
        Ok(successor)
    }

    /// Hands the leadership over after the host ended its work, or failed to. After a refusal the host goes on.
    pub(crate) fn hand_over(
        &mut self,
        cx: &mut Context,
        to: Option<NodeId>,
        work: Work,
    ) -> Successor {
        let named = self.requested.take().and_then(|(to, _)| to);
        self.begin(cx, to.or(named), work)
    }

    fn begin(&mut self, cx: &mut Context, to: Option<NodeId>, work: Work) -> Successor {
        // A leader that still waits for earlier work cannot spare its successor the wait.
        let stopped =
            work == Work::Ended && self.tenure.is_none_or(|tenure| tenure.may_start <= cx.now);
        let successor = cx.node.raft().transfer_target(to);
        let actions = cx.step(Event::TransferLeadership { to, stopped });
        actions.iter().find_map(outcome).unwrap_or_else(|| {
            self.pending.get_or_insert_default();
            successor.map_err(TransferError::Refused)
        })
    }

    /// Gives up on a host that has not ended its work in time. Returns whether it has done so.
    pub(crate) fn expire(&mut self, cx: &mut Context) -> bool {
        let is_overdue = self
            .requested
            .is_some_and(|(_, deadline)| deadline <= cx.now);
        if is_overdue {
            // Nobody waits for the outcome.
            let _ = self.hand_over(cx, None, Work::MayRun);
        }
        is_overdue
    }

    /// Gives way to a preferred voter.
    pub(crate) fn tick(&mut self, cx: &mut Context, has_space: impl Fn(NodeId) -> bool) {
        self.contacts.retain_members(cx.state().membership());
        if let (Some(term), None, None) =
            (cx.node.lease().valid_at(cx.now), self.requested, self.end)
            && let Some(to) = self.take_back.successor(cx.now)
            && has_space(to)
        {
            info!(event = "giving_way", node = cx.id.0, to = to.0);
            // After a refusal the next tick tries again.
            if self.transfer(cx, Some(to)).is_ok() {
                self.take_back.asked(to, term);
            }
        }
    }

    /// Stops the member, after a hand-over if it leads.
    pub(crate) fn shut_down(&mut self, cx: &mut Context, work: Work) {
        if self.end.is_some() {
            return;
        }
        info!(event = "stopping", node = cx.id.0);
        let begun = self.begin(cx, None, work);
        if !cx.leads() || begun.is_err_and(|error| error != ALREADY_STARTED) {
            return self.end_now();
        }
        // The successor may take this time to receive the log, and again to take over.
        let timeouts = if self.pending.is_some() { 2 } else { 1 };
        self.end = Some((
            cx.state().current_term(),
            cx.now + cx.election_timeout() * timeouts,
        ));
    }

    pub(crate) fn end_now(&mut self) {
        self.end = Some((Term(0), Duration::ZERO));
    }

    pub(crate) fn has_ended(&self, cx: &Context) -> bool {
        let state = cx.state();
        self.end.is_some_and(|(term, deadline)| {
            deadline <= cx.now || state.current_term() > term && state.leader().is_some()
        })
    }

    pub(crate) fn deadline(&self) -> Option<Duration> {
        let requested = self.requested.map(|(_, deadline)| deadline);
        requested
            .into_iter()
            .chain(self.end.map(|(_, deadline)| deadline))
            .min()
    }
}
