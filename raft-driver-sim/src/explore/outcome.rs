//! Executes one step of one node and enumerates its outcomes: the completed step, and every
//! distinct crash during it.
//!
//! [`Local::outcomes`] is the only code that executes an explored step. A search memoizes its
//! results in [tables](super::tables), and a [run](super::run) calls it for every step.

use raft_core::log::{Append, Change, Entries, LogAction};
use raft_core::message::{AppendEntries, Round};
use raft_core::report::LostReason;
use raft_core::state::{Role, State};
use raft_core::{Action, Leadership, LogIndex, LogPosition, Message, NodeId, Term, Timer};

use super::bounds::Bounds;
use super::check::{Disk, check_step};
use super::ensure::ensure;
use super::facts;
use super::journal::Record;
use super::key::{Lease, number};
use super::local::Local;
use super::log::{Log, appends};
use super::step::{Crash, Input};

/// One possible outcome of a step.
#[derive(Clone, Debug)]
pub(super) struct Outcome {
    pub(super) local: Local,
    /// The messages sent, with their receivers.
    pub(super) sent: Vec<(u8, Message)>,
    /// Where the node crashed, if it crashed during the step.
    pub(super) crash: Option<Crash>,
    pub(super) quorum_events: QuorumEvents,
    pub(super) written: Written,
    pub(super) journal: Vec<Record>,
}

/// What a node concluded in a completed step. Each conclusion needs a majority, which the
/// [history](super::history) must confirm.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct QuorumEvents {
    /// The term whose leadership was gained.
    pub(super) gained: Option<Term>,
    /// The round that was confirmed.
    pub(super) confirmed: Option<Round>,
    /// The term for which a majority granted a pre-vote.
    pub(super) pre_vote_won: Option<u64>,
}

/// What a step did to the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Written {
    /// Whether the log on disk changed.
    pub(super) changed: bool,
    /// The last entry that the step reported as committed.
    pub(super) committed: Option<LogPosition>,
}

/// A step whose actions are being executed.
struct Execution<'a> {
    bounds: &'a Bounds,
    /// False if the step receives the heartbeat of a leader that has turned its leases off.
    is_leased: bool,
    after: Local,
    disk: Disk,
    sent: Vec<(u8, Message)>,
    quorum_events: QuorumEvents,
    written: Written,
    crashes: Vec<Outcome>,
}

impl Local {
    /// All outcomes of a step: first the completed step, then a crash after each prefix of its
    /// actions that has a different effect from the next shorter prefix. Empty if the input is
    /// impossible or the step exceeds the bounds.
    ///
    /// A broadcast of one message counts as one action. A crash in the middle of it is equivalent
    /// to losing the remaining copies, which the search covers anyway. Treating the sends
    /// separately would also depend on the order of the voters, which would break symmetry.
    ///
    /// A crash during a write leaves any prefix of the new entries on disk, after the conflicting
    /// old entries have been deleted.
    pub(super) fn outcomes(&self, input: &Input, bounds: &Bounds) -> Result<Vec<Outcome>, String> {
        if !self.accepts(input, bounds) {
            return Ok(Vec::new());
        }
        let before = self.raft.state();
        let lease = self.key().held_lease();
        let disk = Disk {
            me: self.raft.config().id(),
            holds: before.hard_state(),
            log: self.log.clone(),
            journal: Vec::new(),
        };
        let mut execution = Execution {
            bounds,
            is_leased: !matches!(input, Input::Receive { message: Message::Heartbeat(request), .. } if request.lease.is_zero() && bounds.hints),
            after: Local {
                lease,
                ..self.clone()
            },
            disk,
            sent: Vec::new(),
            quorum_events: QuorumEvents::default(),
            written: Written::default(),
            crashes: Vec::new(),
        };
        let event = self.event(input);
        let (event, actions) = match (&event, *input) {
            (Some(event), _) => (event, execution.after.raft.step(event.clone())),
            (None, input) if input.restarts() => {
                return Ok(vec![self.restart(input, &execution.disk, lease)?]);
            }
            (None, _) => {
                let log = execution.disk.log.as_mut();
                let actions = log.map(Log::next_write).unwrap_or_default();
                execution.carry_out_all(&actions, false)?;
                return Ok(execution.finish());
            }
        };
        let after = execution.after.raft.state();
        if exceeds_bounds(after, bounds) || self.campaign_waits(after) {
            return Ok(Vec::new());
        }
        check_step(bounds, self.raft.config(), before, event, &actions, after)?;
        if *input == Input::Suspect {
            self.check_hint(after)?;
        }
        if bounds.facts {
            facts::check(input, before, &actions, after)?;
        }
        execution
            .disk
            .record(|| Record::stepped(Some(event), &actions, after));
        let fired = matches!(input, Input::TimerFired { timer } if *timer == Timer::Election);
        if fired && before.in_part_one() {
            execution.after.promises.clear();
            execution.after.lease = None;
        }
        execution.store_snapshot(input)?;
        execution.carry_out_all(&actions, bounds.slow_log)?;
        execution.quorum_events.pre_vote_won =
            pre_vote_won(before, input, execution.after.raft.state());
        Ok(execution.finish())
    }

    /// The outcome of an input that [restarts](Input::restarts) the node.
    fn restart(&self, input: Input, disk: &Disk, lease: Option<Lease>) -> Result<Outcome, String> {
        let mut sent = Vec::new();
        let (local, journal) = match input {
            Input::ToggleLease => self.restarted_with(&self.toggled_config()?, disk, lease)?,
            // The transfer is sent only when nothing depends on the lease any longer.
            Input::CrashWithTransfer { to } => {
                let prepared = self.raft.prepare_transfer(Some(NodeId(to.into())), false);
                sent.extend(prepared.map(|(to, message)| (number(to), message)));
                self.restarted(disk, None)?
            }
            _ => self.restarted(disk, lease)?,
        };
        Ok(Outcome {
            local,
            journal,
            sent,
            crash: None,
            quorum_events: QuorumEvents::default(),
            written: Written::default(),
        })
    }

    /// Checks that a hint ends no sticky period on which a lease of this term depends.
    fn check_hint(&self, after: &State) -> Result<(), String> {
        let before = self.raft.state();
        let term = before.current_term().0;
        let has_promised = self.promises.iter().any(|promise| promise.term == term);
        ensure(
            !has_promised || before.in_part_one() == after.in_part_one(),
            || {
                format!(
                    "OneLease: a hint ends a sticky period despite {:?}",
                    self.promises
                )
            },
        )
    }

    /// Whether the step begins a campaign while a commit that this node has counted waits for a
    /// slow log. A driver executes nothing of such a step until the write is complete, which is the
    /// same as taking the step then.
    fn campaign_waits(&self, after: &State) -> bool {
        let campaigns = after.current_term() > self.raft.state().current_term()
            && after.voted_for() == Some(self.raft.config().id());
        campaigns && self.log.as_ref().is_some_and(|log| log.counted.is_some())
    }
}

impl Execution<'_> {
    /// Executes the actions in order. With a slow log, new writes and the actions that depend on
    /// them are queued instead.
    fn carry_out_all(&mut self, actions: &[Action], slow_log: bool) -> Result<(), String> {
        let last_effect = actions.iter().rposition(has_effect).unwrap_or(0);
        for (index, action) in actions.iter().enumerate() {
            if slow_log && self.wait(action) {
                continue;
            }
            if self.disk.log.is_some() {
                self.crash_before(action, index)?;
            }
            self.disk.carry_out(action, self.after.raft.state())?;
            self.note(action);
            let boundary = has_effect(action) && !same_broadcast(action, actions.get(index + 1));
            if self.disk.log.is_none() && boundary && index < last_effect {
                self.crash(index + 1, None)?;
            }
        }
        if leads(self.after.raft.state()) && self.written.committed.is_some() {
            self.publish(self.disk.log.as_ref().map(Log::sent));
        }
        self.disk.finish(self.after.raft.state())
    }

    /// Queues an action if it has to wait for a write, and returns whether it did. A leader sends
    /// entries before it writes them.
    fn wait(&mut self, action: &Action) -> bool {
        let Some(log) = &mut self.disk.log else {
            return false;
        };
        let writes = appends(action).is_some();
        let waits = writes || (action.rests_on_log() && !log.waiting.is_empty());
        if waits {
            log.wait(*action);
            let state = self.after.raft.state();
            if let Action::Log(LogAction::Commit { through }) = *action
                && leads(state)
                && through.term == state.current_term()
            {
                log.counted = Some(through);
            }
        }
        if writes && leads(self.after.raft.state()) {
            self.publish(self.disk.log.as_ref().map(Log::sent));
        }
        waits
    }

    /// Adds the outcomes for a crash before and during a write. With a log, crashes elsewhere are
    /// omitted: they only lose messages, and any message may be lost anyway.
    fn crash_before(&mut self, action: &Action, index: usize) -> Result<(), String> {
        match action {
            Action::Persist(_) | Action::Log(LogAction::InstallSnapshot { .. }) if index > 0 => {
                self.crash(index, None)
            }
            Action::Log(LogAction::Append(append)) => self.crash_in_write(append, index),
            _ => Ok(()),
        }
    }

    /// Writes a snapshot to disk, which happens before the core is told about it.
    fn store_snapshot(&mut self, input: &Input) -> Result<(), String> {
        let Some(log) = &mut self.disk.log else {
            return Ok(());
        };
        match *input {
            Input::Compact => log.snapshot = log.position(log.committed).unwrap_or_default(),
            Input::Snapshot { position } => log.snapshot = log.snapshot.max(position),
            _ => return Ok(()),
        }
        self.crash(0, None)?;
        if let (Input::Compact, Some(log)) = (input, &mut self.disk.log) {
            log.compact();
        }
        Ok(())
    }

    /// Adds the outcome in which the node crashes at this point.
    fn crash(&mut self, after: usize, written: Option<u32>) -> Result<(), String> {
        if self.bounds.crashes {
            let (local, journal) = self.after.restarted(&self.disk, self.after.lease)?;
            self.crashes.push(Outcome {
                local,
                journal,
                sent: self.sent.clone(),
                crash: Some(Crash { after, written }),
                quorum_events: QuorumEvents::default(),
                written: self.written,
            });
        }
        Ok(())
    }

    /// Adds the outcomes in which a crash tears a write. A leader has already sent the entries by
    /// then.
    fn crash_in_write(&mut self, append: &Append, index: usize) -> Result<(), String> {
        let Some(whole) = self.disk.log.clone() else {
            return Ok(());
        };
        if leads(self.after.raft.state()) && !self.bounds.slow_log {
            let mut published = whole.clone();
            published.append(append, append.entries.count);
            self.publish(Some(published));
        }
        if index > 0 || !self.sent.is_empty() {
            self.crash(index, None)?;
        }
        self.written.changed = true;
        let cuts = append.after < whole.last().index;
        for written in u32::from(!cuts)..append.entries.count {
            let mut torn = whole.clone();
            torn.append(append, written);
            self.disk.log = Some(torn);
            self.crash(index, Some(written))?;
        }
        self.disk.log = Some(whole);
        Ok(())
    }

    /// Makes the leader's whole log available to all other nodes: see [`ranges`](super::ranges).
    fn publish(&mut self, log: Option<Log>) {
        let state = self.after.raft.state();
        // Behind a waiting commit, a slow log may still hold entries that the node has replaced
        // since. A real leader sends nothing until that commit is executed.
        let is_current = |log: &Log| {
            let last = log.last();
            state.log().and_then(|log| log.term_at(last.index)) == Some(last.term)
        };
        let Some(log) = log.filter(is_current) else {
            return;
        };
        let message = AppendEntries {
            term: state.current_term(),
            round: state.round(),
            lease: self.after.raft.config().lease().unwrap_or_default(),
            prev_log: log.base,
            entries: Entries {
                term: Term(0),
                count: 0,
            },
            change: None,
            leader_commit: log.committed,
            compacted: false,
        };
        let me = number(self.after.raft.config().id());
        for message in log.published(message) {
            let others = (0..self.bounds.nodes as u8).filter(|to| *to != me);
            let others = others.filter(|to| is_published_to(state, *to, &message));
            let sent = others.map(|to| (to, Message::AppendEntries(message)));
            self.sent.extend(sent);
            let to = self.disk.me;
            let message = Message::AppendEntries(message);
            self.disk
                .record(|| Record::Executed(Action::Send { to, message }));
        }
    }

    /// Records the effects of an action.
    fn note(&mut self, action: &Action) {
        match *action {
            // The whole log is published instead.
            Action::Send {
                message: Message::AppendEntries(_),
                ..
            } => {}
            Action::Send { to, message } => {
                self.sent.push((number(to), by_term(message)));
                // With a log, a node acknowledges the latest heartbeat again even after part one of
                // its timeout has ended. That does not oblige it to refuse votes, because the lease
                // of that round has expired by then.
                let is_binding = self.disk.log.is_none() || self.after.raft.state().in_part_one();
                if self.is_leased && is_binding {
                    self.after.promise(to, &message);
                }
            }
            Action::Leadership(Leadership::Gained { term, .. }) => {
                self.quorum_events.gained = Some(term);
                self.after.lease = None;
            }
            Action::Leadership(Leadership::Lost { reason, .. }) => {
                // A transfer ends the lease. After 2T without a majority, the lease has long
                // expired.
                let lease: Option<Lease> = self.after.lease;
                self.after.lease = lease.filter(|_| reason == LostReason::HigherTerm);
            }
            Action::Leadership(Leadership::Confirmed { round, .. }) => {
                self.quorum_events.confirmed = Some(round);
            }
            Action::Log(LogAction::Commit { through }) => {
                self.written.committed = Some(through);
                let state = self.after.raft.state();
                // With a slow log, a leader's commit may be executed after it has stepped down.
                if let (Some(commits), Some(log)) = (&mut self.after.commits, &self.disk.log)
                    && (leads(state) || self.bounds.slow_log)
                {
                    facts::remember(commits, log, state.current_term());
                }
            }
            Action::Log(LogAction::InstallSnapshot { position }) => {
                self.written = Written {
                    changed: true,
                    committed: Some(position),
                };
            }
            Action::Persist(_)
            | Action::Timer(_)
            | Action::Log(_)
            | Action::Leadership(Leadership::RoundStarted { .. })
            | Action::Report(_) => {}
        }
    }

    fn finish(mut self) -> Vec<Outcome> {
        if leads(self.after.raft.state()) {
            // The lease of a current leader is derived from its role.
            self.after.lease = None;
        }
        self.after.log = self.disk.log;
        let completed = Outcome {
            local: self.after,
            journal: self.disk.journal,
            sent: self.sent,
            crash: None,
            quorum_events: self.quorum_events,
            written: self.written,
        };
        let mut outcomes = vec![completed];
        outcomes.append(&mut self.crashes);
        outcomes
    }
}

/// Whether a state exceeds the bounds. That includes a pre-vote for a term that exceeds them.
pub(super) fn exceeds_bounds(state: &State, bounds: &Bounds) -> bool {
    let term = state.current_term().0;
    let pre_vote = matches!(state.role(), Role::PreCandidate(_));
    term + u64::from(pre_vote) > bounds.terms || state.round().0 > bounds.rounds
}

/// The term for which this input completed a majority of pre-votes.
fn pre_vote_won(before: &State, input: &Input, after: &State) -> Option<u64> {
    let Input::Receive { message, .. } = input else {
        return None;
    };
    let response = matches!(message, Message::RequestPreVoteResponse(_));
    let campaigns = matches!(after.role(), Role::Candidate(_) | Role::Leader(_));
    let won = response && campaigns && after.current_term() > before.current_term();
    won.then_some(before.current_term().0 + 1)
}

/// Normalizes a message for the explorer's network. A pre-vote request uses the requested term as
/// its nonce. A response keeps its `leading` flag only if the requester may be in the leader's
/// term, because the flag has no effect on other nodes.
pub(super) fn by_term(mut message: Message) -> Message {
    match &mut message {
        Message::RequestPreVote(request) => request.nonce = request.prospective_term.0,
        Message::RequestPreVoteResponse(response) => {
            response.leading &= response.nonce == response.term.0 + 1;
        }
        // A lower commit index only makes the leader resend its own, which the network already
        // holds.
        Message::HeartbeatResponse(response) => response.commit = LogIndex(0),
        _ => {}
    }
    message
}

/// Whether a crash after the action differs from a crash before it.
fn has_effect(action: &Action) -> bool {
    match action {
        Action::Persist(_) | Action::Log(_) => true,
        // The whole log is published instead.
        Action::Send { message, .. } => !matches!(message, Message::AppendEntries(_)),
        Action::Timer(_) | Action::Leadership(_) | Action::Report(_) => false,
    }
}

/// Whether the leader would send this message to `to`. Members get every entry, but get their own
/// removal only once it is committed.
fn is_published_to(state: &State, to: u8, message: &AppendEntries) -> bool {
    let id = NodeId(to.into());
    if message.change == Some(Change::Remove(id)) {
        message.leader_commit > message.prev_log.index
    } else {
        state.membership().slot_of(id).is_some()
    }
}

fn leads(state: &State) -> bool {
    matches!(state.role(), Role::Leader(_))
}

fn same_broadcast(action: &Action, next: Option<&Action>) -> bool {
    matches!(
        (action, next),
        (Action::Send { message, .. }, Some(Action::Send { message: other, .. })) if message == other
    )
}
