//! Logs and counts the reports of the core. It makes no decision.

use raft_core::message::MessageKind;
use raft_core::report::{DropReason, NoCampaignReason};
use raft_core::state::RoleKind;
use raft_core::{NodeId, Report, Term, TransitionReason};
use tracing::{debug, info, warn};

use crate::member::context::Context;
use crate::member::status::report::names::LogName;
use crate::member::status::report::stats::Elections;

#[derive(Debug)]
pub(crate) struct Counters {
    node: NodeId,
    pub(crate) elections: Elections,
    pub(crate) leader_changes: u64,
    /// The latest known leader, and its term.
    leader: Option<(Term, NodeId)>,
    latest_transition: Option<(RoleKind, TransitionReason)>,
    /// The latest refusal to take over: the leader that asked, our term, and the reason.
    latest_refusal: Option<(NodeId, Term, NoCampaignReason)>,
    /// The latest follower that had lost entries, and our term.
    latest_loss: Option<(NodeId, Term)>,
}

impl Counters {
    pub(crate) fn new(node: NodeId) -> Counters {
        Counters {
            node,
            elections: Elections::default(),
            leader_changes: 0,
            leader: None,
            latest_transition: None,
            latest_refusal: None,
            latest_loss: None,
        }
    }

    /// Logs and counts a report.
    pub(crate) fn report(&mut self, cx: &mut Context, report: Report) {
        let node = self.node.0;
        let term = cx.state().current_term();
        match report {
            Report::Transition {
                role,
                term,
                leader,
                reason,
            } => {
                // A partitioned node campaigns without end, so only its first attempt is logged at
                // the info level.
                let is_repeated =
                    self.count_transition(role, reason) && reason == TransitionReason::NoMajority;
                let role = role.log_name();
                let reason = reason.log_name();
                let term = term.0;
                let leader = leader.map(|leader| leader.0);
                if is_repeated {
                    debug!(event = "transition", node, role, term, leader, reason);
                } else {
                    info!(event = "transition", node, role, term, leader, reason);
                }
            }
            Report::VoteGranted { candidate, term } => {
                let candidate = candidate.0;
                let term = term.0;
                debug!(event = "vote_granted", node, candidate, term);
            }
            Report::VoteRefused {
                candidate,
                term,
                pre_vote,
                reason,
            } => {
                let candidate = candidate.0;
                let term = term.0;
                let reason = reason.log_name();
                debug!(
                    event = "vote_refused",
                    node, candidate, term, pre_vote, reason
                );
            }
            Report::StoodBack { rival } => debug!(event = "stood_back", node, rival = rival.0),
            Report::TimeoutNowRefused { from, reason } => {
                // The leader repeats its request many times a second.
                let refusal = Some((from, term, reason));
                let is_repeated = std::mem::replace(&mut self.latest_refusal, refusal) == refusal;
                let from = from.0;
                let reason = reason.log_name();
                if is_repeated {
                    debug!(event = "timeout_now_refused", node, from, reason);
                } else {
                    info!(event = "timeout_now_refused", node, from, reason);
                }
            }
            Report::NoCampaign { reason } => {
                debug!(event = "no_campaign", node, reason = reason.log_name());
            }
            Report::TransferStarted { to } => {
                info!(event = "transfer_started", node, to = to.0);
            }
            Report::TransferRefused { reason } => {
                let reason = reason.log_name();
                debug!(event = "transfer_refused", node, reason);
            }
            Report::LeaseTooLong { leader } => {
                debug!(event = "lease_too_long", node, leader = leader.0);
                cx.warn_of_drop("lease_too_long", Some(leader));
            }
            Report::EntriesLost { follower } => self.entries_lost(follower, term),
            // The code that made the request handles its refusal.
            Report::ProposalRefused { .. } | Report::ChangeRefused { .. } => {}
            Report::Dropped { from, kind, reason } => self.drop(from, kind, reason, cx),
        }
    }

    fn entries_lost(&mut self, follower: NodeId, term: Term) {
        let node = self.node.0;
        // The core repeats this report with each response of the follower.
        let loss = Some((follower, term));
        if std::mem::replace(&mut self.latest_loss, loss) != loss {
            let remedy = "its disk is damaged or an old copy: start it with Start::Auto, or replace it (Handle::replace_member)";
            warn!(event = "entries_lost", node, follower = follower.0, remedy);
        }
    }

    fn drop(&self, from: NodeId, kind: MessageKind, reason: DropReason, cx: &mut Context) {
        let name = match reason {
            DropReason::UnknownSender => "message_unknown_sender",
            DropReason::Stale => "message_stale",
            DropReason::Impossible => "message_impossible",
            _ => "message_other",
        };
        debug!(
            event = "message_dropped",
            node = self.node.0,
            from = from.0,
            kind = kind.log_name(),
            reason = name
        );
        match reason {
            // Every network delays and repeats messages.
            DropReason::Stale => cx.count_drop(name),
            _ => cx.warn_of_drop(name, Some(from)),
        }
    }

    /// Counts the outcome of a campaign. True if the transition repeats the one before.
    fn count_transition(&mut self, role: RoleKind, reason: TransitionReason) -> bool {
        let before = self.latest_transition.replace((role, reason));
        let campaigned = matches!(
            before,
            Some((RoleKind::PreCandidate | RoleKind::Candidate, _))
        );
        match (reason, role) {
            (TransitionReason::ElectionWon, _) => self.elections.won += 1,
            (TransitionReason::NoMajority, _) => self.elections.timeout += 1,
            (_, RoleKind::Follower) if campaigned => self.elections.lost += 1,
            _ => {}
        }
        before == Some((role, reason))
    }

    pub(crate) fn leader_is(&mut self, term: Term, leader: Option<NodeId>) {
        if let Some(leader) = leader
            && self.leader.replace((term, leader)) != Some((term, leader))
        {
            self.leader_changes += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_campaign_is_won_or_lost_or_times_out() {
        let mut counters = Counters::new(NodeId(1));
        let mut count = |role, reason| {
            counters.count_transition(role, reason);
            let Elections { won, lost, timeout } = counters.elections;
            (won, lost, timeout)
        };
        use RoleKind::{Candidate, Follower, Leader, PreCandidate};
        use TransitionReason as Reason;
        assert_eq!(count(Follower, Reason::Heartbeat), (0, 0, 0));
        assert_eq!(count(PreCandidate, Reason::ElectionTimeout), (0, 0, 0));
        assert_eq!(count(PreCandidate, Reason::NoMajority), (0, 0, 1));
        assert_eq!(count(Follower, Reason::Heartbeat), (0, 1, 1));
        assert_eq!(count(Candidate, Reason::TimeoutNow), (0, 1, 1));
        assert_eq!(count(Leader, Reason::ElectionWon), (1, 1, 1));
        assert_eq!(count(Follower, Reason::QuorumLost), (1, 1, 1));
    }

    #[test]
    fn a_leader_that_is_silent_for_a_while_is_no_new_leader() {
        let mut counters = Counters::new(NodeId(1));
        for (term, leader) in [
            (1, None),
            (1, Some(2)),
            (1, None),
            (1, Some(2)),
            (2, Some(2)),
        ] {
            counters.leader_is(Term(term), leader.map(NodeId));
        }
        assert_eq!(counters.leader_changes, 2);
    }
}
