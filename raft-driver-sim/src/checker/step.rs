//! One step of a node, with the queries that several checks share.

use raft_core::message::Round;
use raft_core::state::{Role, RoleKind, State, Transfer};
use raft_core::{Action, Config, Event, Message, NodeId, Report, Term, Timer, TimerAction};

use super::Invariant;
use crate::time::LocalTime;

/// An event, its actions, and the state after it.
pub(crate) struct Step<'a> {
    pub(crate) event: &'a Event,
    pub(crate) actions: &'a [Action],
    pub(crate) state: &'a State,
    pub(crate) config: &'a Config,
    pub(crate) local: LocalTime,
}

impl Step<'_> {
    /// The received message and its sender.
    pub(super) fn message(&self) -> Option<(NodeId, &Message)> {
        match self.event {
            Event::Receive { from, message } => Some((*from, message)),
            _ => None,
        }
    }

    /// If the step received a heartbeat or `AppendEntries` request: its sender, term and round.
    pub(super) fn leaders_round(&self) -> Option<(NodeId, Term, Round)> {
        match self.message()? {
            (from, Message::Heartbeat(request)) => Some((from, request.term, request.round)),
            (from, Message::AppendEntries(request)) => Some((from, request.term, request.round)),
            _ => None,
        }
    }

    pub(super) fn handles(&self, event: &Event) -> bool {
        self.event == event
    }

    pub(super) fn fired(&self, which: Timer) -> bool {
        matches!(self.event, Event::TimerFired { timer, .. } if *timer == which)
    }

    /// Whether a leader steps down in this step because no majority accepts its entries.
    pub(super) fn finds_log_stalled(&self) -> bool {
        self.fired(Timer::Heartbeat) && self.state.role().kind() == RoleKind::Follower
    }

    /// The transfer of leadership that begins with this step.
    pub(super) fn begins_transfer(&self) -> Option<Transfer> {
        let Role::Leader(leader) = self.state.role() else {
            return None;
        };
        let begins =
            |action: &Action| matches!(action, Action::Report(Report::TransferStarted { .. }));
        leader.transfer.filter(|_| self.actions.iter().any(begins))
    }

    pub(super) fn drops_message(&self) -> bool {
        let drops = |action: &Action| matches!(action, Action::Report(Report::Dropped { .. }));
        self.actions.iter().any(drops)
    }

    pub(super) fn grants_a_vote(&self) -> bool {
        self.actions.iter().any(|action| {
            matches!(
                action,
                Action::Send { message: Message::RequestVoteResponse(response), .. }
                    if response.vote_granted
            )
        })
    }

    pub(super) fn grants_a_pre_vote(&self) -> bool {
        self.actions.iter().any(|action| {
            matches!(
                action,
                Action::Send { message: Message::RequestPreVoteResponse(response), .. }
                    if response.vote_granted
            )
        })
    }

    pub(super) fn sets_election_timer(&self) -> bool {
        self.actions.iter().any(|action| {
            matches!(
                action,
                Action::Timer(TimerAction::Set {
                    timer: Timer::Election,
                    ..
                })
            )
        })
    }
}

/// An invariant that a step violates, and the reason.
pub(super) struct Broken(pub(super) Invariant, pub(super) &'static str);

pub(super) fn ensure(
    holds: bool,
    invariant: Invariant,
    reason: &'static str,
) -> Result<(), Broken> {
    if holds {
        Ok(())
    } else {
        Err(Broken(invariant, reason))
    }
}
