//! Carries out the actions of the core.

use raft_core::engine::Next;
use raft_core::log::LogAction;
use raft_core::report::DropReason;
use raft_core::trace::What;
use raft_core::{Action, Leadership, Message, Report};

use super::Member;
use crate::invariants::Violation;
use crate::member::wire::frames::Contents;
use crate::member::wire::packet::Packet;

impl Member {
    pub(in crate::member) fn carry_out(&mut self, next: Next<Contents>) {
        let action = match &next {
            Next::CarryOut(action) => Some(*action),
            Next::Write(append, _) => Some(Action::Log(LogAction::Append(*append))),
            Next::Sync | Next::Wait(_) => None,
        };
        if let Some(action) = action
            && let Err(violation) = self.carry_out_election_part(action)
        {
            return self.stop(Err(violation.into()));
        }
        let Some(log) = &mut self.log else {
            return;
        };
        let cx = &mut self.cx;
        let state_writer = &mut self.state_writer;
        if let Err(failure) = log.components.carry_out(cx, next, state_writer) {
            return self.stop(Err(failure));
        }
        match action {
            Some(Action::Leadership(Leadership::Gained { .. })) => log.admission.wake(),
            Some(Action::Report(Report::EntriesLost { follower })) => {
                log.admission.entries_lost(cx, follower)
            }
            Some(Action::Report(Report::Dropped {
                from,
                reason: DropReason::CommittedConflict,
                ..
            })) => {
                log.update_admission(cx);
                let book = &log.components.book;
                let new = log.admission.conflict_found(cx, state_writer, book, from);
                self.replace_core(new);
            }
            _ => {}
        }
    }

    /// The part of an action that does not need a log.
    ///
    /// Changes of leadership and of the commit index are published at once. The next action may
    /// tell a peer that the lease has ended or that an entry is committed, and local readers must
    /// not act on an older view after that.
    fn carry_out_election_part(&mut self, action: Action) -> Result<(), Violation> {
        let cx = &mut self.cx;
        cx.trace(|| What::Action(action));
        if matches!(action, Action::Timer(_) | Action::Report(_)) {
            let vote_time = self.state_writer.latest_write_time();
            self.leadership.candidacy.observe(cx, &action, vote_time);
        }
        if let Action::Send { message, .. } = action
            && !matches!(
                message,
                Message::RequestPreVote(_) | Message::RequestPreVoteResponse(_)
            )
        {
            cx.require(
                self.state_writer.has_stored(message.term()),
                "a term is stored before a message reveals it",
            );
        }
        match action {
            Action::Persist(state) => self.state_writer.persist(cx, state)?,
            Action::Log(LogAction::Commit { through }) => self.publisher.committed(cx, through),
            Action::Send {
                message: Message::AppendEntries(_),
                ..
            }
            | Action::Log(_)
            | Action::Timer(_) => {}
            Action::Send { to, message } => match &mut self.log {
                Some(log) => log.components.send_message(cx, to, message),
                None => cx.send(to, Packet::Message(message)),
            },
            Action::Leadership(change) => {
                let now = cx.now;
                match change {
                    Leadership::Gained { .. } => cx.peers_mut().leadership_gained(),
                    Leadership::RoundStarted { term, round } => {
                        cx.peers_mut().rounds.begin(term, round, now)
                    }
                    Leadership::Confirmed { .. } | Leadership::Lost { .. } => {}
                }
                self.leadership.carry_out(cx, change);
                self.publish();
            }
            Action::Report(report) => {
                self.leadership.report(&action);
                self.counters.report(cx, report);
            }
        }
        Ok(())
    }
}
