//! Checks a single explored step. It applies the simulator's checks, and verifies that each action
//! depends only on durable state.

use raft_core::log::LogAction;
use raft_core::message::{AppendEntries, AppendEntriesResponse, AppendResult};
use raft_core::state::{Role, State};
use raft_core::{Action, Config, Event, HardState, Leadership, LogIndex, Message, NodeId, Term};

use super::bounds::Bounds;
use super::ensure::ensure;
use super::journal::Record;
use super::log::Log;
use crate::checker::{Step, check_alone};
use crate::settings::Settings;
use crate::time::LocalTime;

/// Checks a step from `before` to `after`.
pub(super) fn check_step(
    bounds: &Bounds,
    config: &Config,
    before: &State,
    event: &Event,
    actions: &[Action],
    after: &State,
) -> Result<(), String> {
    let settings = Settings {
        nodes: bounds.nodes,
        options: bounds.options(),
        ..Settings::default()
    };
    let step = Step {
        event,
        actions,
        state: after,
        config,
        local: LocalTime::default(),
    };
    check_alone(&settings, config.id().0 as usize, before, &step)
        .map_err(|(invariant, explanation)| format!("{invariant:?}: {explanation}"))?;
    let first_vote = after
        .voted_for()
        .filter(|_| after.current_term() > before.current_term());
    let caused = match (first_vote, event) {
        (None, _) => true,
        (Some(vote), Event::Receive { from, message }) if is_vote_request(message) => vote == *from,
        (Some(vote), _) => {
            let campaigns = matches!(after.role(), Role::Candidate(_) | Role::Leader(_));
            campaigns && vote == config.id()
        }
    };
    ensure(caused, || {
        format!("VoteImmutable: {event:?} starts a term with a vote for {first_vote:?}")
    })
}

const fn is_vote_request(message: &Message) -> bool {
    matches!(message, Message::RequestVote(_))
}

/// A node's disk while the node executes the actions of a step.
#[derive(Clone)]
pub(super) struct Disk {
    pub(super) me: NodeId,
    pub(super) holds: HardState,
    pub(super) log: Option<Log>,
    /// What the node has done in this step. Empty without a log.
    pub(super) journal: Vec<Record>,
}

impl Disk {
    pub(super) fn record(&mut self, record: impl FnOnce() -> Record) {
        if self.log.is_some() {
            self.journal.push(record());
        }
    }

    /// Executes an action, and checks that the state it depends on is on disk. `after` is the
    /// node's state after the whole step.
    pub(super) fn carry_out(&mut self, action: &Action, after: &State) -> Result<(), String> {
        self.record(|| Record::Executed(*action));
        match *action {
            Action::Persist(next) => {
                let disk = core::mem::replace(&mut self.holds, next);
                let term_falls = next.current_term < disk.current_term;
                let vote_changes = next.current_term == disk.current_term
                    && disk.voted_for.is_some()
                    && next.voted_for != disk.voted_for;
                ensure(!term_falls && !vote_changes, || {
                    format!("VoteImmutable or TermMonotone: {next:?} is written over {disk:?}")
                })
            }
            Action::Send { to, message } => self.send(to, &message, after),
            Action::Leadership(
                Leadership::Gained { term, .. } | Leadership::RoundStarted { term, .. },
            ) => self.depends_on_vote(action, term, self.me),
            Action::Leadership(Leadership::Confirmed { term, .. }) => {
                let leads =
                    matches!(after.role(), Role::Leader(leader) if leader.transfer.is_none());
                ensure(leads, || {
                    format!("OneLease: {action:?} after leadership was given up")
                })?;
                self.depends_on_vote(action, term, self.me)
            }
            Action::Log(action) => self.carry_out_log(&action),
            Action::Leadership(Leadership::Lost { .. }) | Action::Timer(_) | Action::Report(_) => {
                Ok(())
            }
        }
    }

    fn carry_out_log(&mut self, action: &LogAction) -> Result<(), String> {
        let Some(log) = &mut self.log else {
            return Err(format!("Durability: {action:?} without a log"));
        };
        match action {
            LogAction::Append(append) => {
                log.check(append, self.holds.current_term)?;
                log.append(append, append.entries.count);
            }
            LogAction::Commit { through } => {
                ensure(log.position(through.index) == Some(*through), || {
                    format!(
                        "Durability: {action:?}, but the disk ends with {:?}",
                        log.last()
                    )
                })?;
                ensure(through.index > log.committed, || {
                    format!("StateMachineSafety: {action:?} after {}", log.committed)
                })?;
                log.committed = through.index;
            }
            LogAction::InstallSnapshot { position } => log.install(*position)?,
            LogAction::FetchSnapshot { .. } => {}
        }
        Ok(())
    }

    fn send(&self, to: NodeId, message: &Message, after: &State) -> Result<(), String> {
        let term = message.term();
        match message {
            // A pre-vote request carries the next term, which no node has entered yet.
            Message::RequestPreVote(_) => return Ok(()),
            Message::RequestVote(_) | Message::Heartbeat(_) => {
                self.depends_on_vote(message, term, self.me)?;
            }
            Message::RequestVoteResponse(response) if response.vote_granted => {
                self.depends_on_vote(message, term, to)?;
            }
            Message::AppendEntries(request) => self.check_request(request, after)?,
            Message::AppendEntriesResponse(response) => self.check_response(response)?,
            Message::RequestVoteResponse(_)
            | Message::HeartbeatResponse(_)
            | Message::RequestPreVoteResponse(_) => {}
            Message::TimeoutNow(_) => {
                let transfer = match after.role() {
                    Role::Leader(leader) => leader.transfer,
                    _ => None,
                };
                ensure(transfer.is_some_and(|transfer| transfer.to == to), || {
                    format!("Stickiness: {message:?} is sent to {to} without a transfer to it")
                })?;
            }
        }
        ensure(self.holds.current_term >= term, || {
            format!(
                "Durability: {message:?} is sent while the disk holds {:?}",
                self.holds
            )
        })?;
        ensure(after.current_term() >= term, || {
            format!("TermMonotone: {message:?} is sent by a node in a lower term")
        })
    }

    /// Checks that a request matches the leader's log, and that its commit index is not ahead of
    /// what the leader itself has applied.
    fn check_request(&self, request: &AppendEntries, after: &State) -> Result<(), String> {
        let committed = self.log.as_ref().map(|log| log.committed);
        ensure(committed >= Some(request.leader_commit), || {
            format!("StateMachineSafety: {request:?} is sent before the entries are applied")
        })?;
        let prev = request.prev_log;
        let entries = request.entries;
        let term_at = |offset| after.log()?.term_at(LogIndex(prev.index.0 + offset));
        let equal = term_at(0) == Some(prev.term)
            && (1..=entries.count.into()).all(|offset| term_at(offset) == Some(entries.term));
        ensure(equal, || {
            format!("LogMatching: {request:?} differs from the sender's log")
        })
    }

    /// Checks that the entries that a response acknowledges are on disk.
    fn check_response(&self, response: &AppendEntriesResponse) -> Result<(), String> {
        let AppendResult::Matched { through } = response.result else {
            return Ok(());
        };
        let last = self.log.as_ref().map(|log| log.last().index);
        ensure(last >= Some(through), || {
            format!("Durability: {response:?} is sent while the disk ends with {last:?}")
        })
    }

    /// Checks that the disk holds this vote of this term.
    fn depends_on_vote(
        &self,
        consequence: &dyn core::fmt::Debug,
        term: Term,
        vote: NodeId,
    ) -> Result<(), String> {
        let disk = self.holds;
        let holds = disk.current_term == term && disk.voted_for == Some(vote);
        ensure(holds, || {
            format!(
                "Durability: {consequence:?} needs a vote for {vote}, but the disk holds {disk:?}"
            )
        })
    }

    /// Checks that the disk holds the whole hard state after the last action.
    pub(super) fn finish(&self, after: &State) -> Result<(), String> {
        if let Some((log, state)) = self.log.as_ref().map(Log::in_memory).zip(after.log()) {
            let first = log.base.index.0;
            let last = log.last().index.0;
            let terms = (first..=last).map(LogIndex);
            let terms =
                terms.map(|index| (index, log.position(index).map(|position| position.term)));
            let equal = (log.base, log.last()) == (state.base(), state.last())
                && log.committed == state.commit()
                && terms
                    .into_iter()
                    .all(|(index, term)| term == state.term_at(index));
            ensure(equal, || {
                format!("Durability: the step ends with {state:?}, but the disk holds {log:?}")
            })?;
        }
        let hard_state = after.hard_state();
        ensure(self.holds == hard_state, || {
            format!(
                "Durability: the step ends with {hard_state:?}, but the disk holds {:?}",
                self.holds
            )
        })
    }
}
