//! A reference model for `Node`: a bare `Raft`, plus simple tables for its timers, its lease and
//! the order of its actions.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use raft_core::config::Protocol;
use raft_core::log::{Append, LogAction};
use raft_core::message::{AppendEntries, AppendResult, Round};
use raft_core::state::RestoreError;
use raft_core::{
    Action, Config, Event, Leadership, LogIndex, Membership, Message, NodeId, Raft, Term, Timer,
    TimerAction,
};
use raft_driver_sim::Random;

use super::disk::Disk;

/// A step sends a follower at most eight messages with entries, and there are at most 64 members.
const MOST_ACTIONS: usize = 1_000;

/// What the node should do next, and the timers and the lease that it should have.
pub(super) struct Expected {
    pub(super) raft: Raft<Random>,
    /// What the node has not executed yet, with the number of writes before it.
    actions: VecDeque<(Action, u64)>,
    writes: Writes,
    pub(super) timers: BTreeMap<Timer, (Duration, u64)>,
    rounds: BTreeMap<Round, Duration>,
    leads: Option<Term>,
    pub(super) lease_end: Option<Duration>,
}

/// The numbers of writes to the log, and the commit index that was executed.
#[derive(Default)]
struct Writes {
    asked: u64,
    written: u64,
    syncing: u64,
    synced: u64,
    committed: LogIndex,
}

impl Expected {
    pub(super) fn restore(
        config: Config,
        members: Membership,
        disk: &Disk,
        random: Random,
    ) -> Result<Self, RestoreError> {
        let t = config.election_timeout();
        let promised = disk.state.election_timeout;
        let has_promised = config.protocol() == Protocol::Standard && disk.state.current_term.0 > 0;
        let (raft, actions) = match &disk.log {
            None => Raft::restore(config, members, disk.state, disk.last_log, random),
            Some(log) => Raft::restore_with_log(config, disk.state, log.durable.found(), random),
        }?;
        for action in &actions {
            match *action {
                Action::Persist(state) => assert!(state.election_timeout >= promised),
                Action::Timer(TimerAction::Set { after, .. }) if has_promised => {
                    assert_eq!(after, t.max(promised), "the promise of the last run");
                }
                _ => {}
            }
        }
        let committed = raft.state().commit();
        Ok(Expected {
            raft,
            actions: actions.into_iter().map(|action| (action, 0)).collect(),
            writes: Writes {
                committed,
                ..Writes::default()
            },
            timers: BTreeMap::new(),
            rounds: BTreeMap::new(),
            leads: None,
            lease_end: None,
        })
    }

    /// Returns whether the step has actions.
    pub(super) fn step(&mut self, event: Event) -> bool {
        let before = (self.raft.state().current_term(), self.raft.state().commit());
        let actions = self.raft.step(event.clone());
        for action in &actions {
            if let Event::LearnCommit { position, .. } = event
                && let Action::Log(LogAction::Commit { through }) = *action
            {
                assert_eq!(through, position, "{event:?} commits another entry");
            }
        }
        let state = self.raft.state();
        assert_eq!(state.check(self.raft.config()), Ok(()), "after {event:?}");
        assert!(state.current_term() >= before.0, "the term fell");
        assert!(state.commit() >= before.1, "the commit index fell");
        assert!(actions.len() < MOST_ACTIONS, "{} actions", actions.len());
        let acts = !actions.is_empty();
        for action in actions {
            self.actions.push_back((action, self.writes.asked));
            if let Action::Log(LogAction::Append(_)) = action {
                self.writes.asked += 1;
            }
        }
        acts
    }

    /// The earliest timer that is due. [`Timer`]'s order decides between two.
    pub(super) fn expire(&mut self, now: Duration) -> Option<Event> {
        let due = self.timers.iter().filter(|(_, (due, _))| *due <= now);
        let (_, timer) = due.map(|(timer, (due, _))| (*due, *timer)).min()?;
        let (_, number) = self.timers.remove(&timer)?;
        Some(Event::TimerFired { timer, number })
    }

    /// Checks a write, which may hold several proposals.
    pub(super) fn take_write(&mut self, mut rest: Append) {
        while rest.entries.count > 0 {
            let count = self.actions.iter().find_map(|(action, _)| match action {
                Action::Log(LogAction::Append(append)) => Some(append.entries.count),
                _ => None,
            });
            let mut part = rest;
            part.entries.count = count.expect("a write").min(rest.entries.count);
            self.take(&Action::Log(LogAction::Append(part)));
            rest.after.0 += u64::from(part.entries.count);
            rest.entries.count -= part.entries.count;
        }
    }

    /// The position of an action. A merged message has the position of its last part, and the other
    /// parts are removed.
    fn place_of(&mut self, action: &Action) -> Option<usize> {
        let Some((to, mut rest)) = request_of(action) else {
            return self.actions.iter().position(|(next, _)| next == action);
        };
        let header = |append: &AppendEntries| {
            (
                append.term,
                append.round,
                append.lease,
                append.leader_commit,
                append.compacted,
            )
        };
        loop {
            let mut parts = self
                .actions
                .iter()
                .map(|(action, _)| request_of(action))
                .enumerate();
            let (place, (_, part)) = parts.find_map(|(place, request)| {
                Some((place, request.filter(|request| request.0 == to)?))
            })?;
            let fits = part.prev_log == rest.prev_log;
            if part.entries.count > 0 {
                assert!(fits, "{part:?} is left out");
                assert_eq!(
                    (part.term, part.entries.term, part.change),
                    (rest.term, rest.entries.term, rest.change)
                );
                rest.entries.count = rest.entries.count.checked_sub(part.entries.count)?;
                rest.prev_log.index.0 += u64::from(part.entries.count);
                rest.prev_log.term = part.entries.term;
            }
            if fits && rest.entries.count == 0 && header(&part) == header(&rest) {
                return Some(place);
            }
            self.actions.remove(place);
        }
    }

    /// Checks that the node may execute this action now, and removes it.
    pub(super) fn take(&mut self, action: &Action) {
        let place = self.place_of(action);
        let place = place.unwrap_or_else(|| panic!("nobody asked for {action:?}"));
        let earlier = || self.actions.range(..place).map(|(action, _)| action);
        let passes = |kind: fn(&Action) -> bool| earlier().any(kind);
        assert!(
            !passes(|action| !action.rests_on_log()),
            "{action:?} passes a control action"
        );
        let installs =
            |action: &Action| matches!(action, Action::Log(LogAction::InstallSnapshot { .. }));
        let appends = |action: &Action| matches!(action, Action::Log(LogAction::Append(_)));
        // A leader's message may have become a part of a later one.
        let obstacles =
            || earlier().filter(|action| action.rests_on_log() && request_of(action).is_none());
        let (_, writes) = self.actions[place];
        let its_turn = self.writes.synced >= writes && obstacles().next().is_none();
        let allowed = match action {
            _ if !action.rests_on_log() => true,
            Action::Log(LogAction::Append(_)) => !passes(installs) && !passes(appends),
            Action::Send {
                message: Message::AppendEntries(request),
                ..
            } => {
                let told = request.leader_commit <= self.writes.committed;
                let ahead = !passes(installs) && !passes(appends);
                its_turn || (told && ahead)
            }
            // The caller checks that the entries are on the disk.
            Action::Log(LogAction::Commit { through }) => {
                obstacles().all(|action| acknowledged_by(action) > Some(through.index))
            }
            _ => its_turn,
        };
        assert!(allowed, "{action:?} does not wait its turn");
        self.actions.remove(place);
        if appends(action) {
            self.writes.written += 1;
        }
    }

    /// The commit index that was executed.
    pub(super) fn committed(&self) -> LogIndex {
        self.writes.committed
    }

    /// Whether a snapshot is about to be installed.
    pub(super) fn installs(&self) -> bool {
        let installs = |(action, _): &(Action, u64)| {
            matches!(action, Action::Log(LogAction::InstallSnapshot { .. }))
        };
        self.actions.iter().any(installs)
    }

    pub(super) fn begin_sync(&mut self) {
        assert!(self.writes.written > self.writes.synced, "nothing to sync");
        self.writes.syncing = self.writes.written;
    }

    pub(super) fn synced(&mut self) {
        self.writes.synced = self.writes.syncing;
    }

    /// Checks that the node has a reason to wait.
    pub(super) fn check_wait(&self) {
        let syncing = self.writes.syncing > self.writes.synced;
        // The node leaves out commit notices and repeated probes.
        let is_empty = |action: &Action| {
            request_of(action).is_some_and(|(_, append)| append.entries.count == 0)
        };
        let waits =
            |(action, _): &(Action, u64)| (syncing && action.rests_on_log()) || is_empty(action);
        let next = self.actions.iter().find(|action| !waits(action));
        assert_eq!(next, None, "it waits instead");
    }

    pub(super) fn carry_out(&mut self, action: &Action, now: Duration) {
        match *action {
            Action::Timer(TimerAction::Set {
                timer,
                number,
                after,
            }) => {
                self.timers.insert(timer, (now + after, number));
            }
            Action::Timer(TimerAction::Cancel(timer)) => _ = self.timers.remove(&timer),
            Action::Leadership(Leadership::Gained { term, .. }) => {
                assert_eq!(self.leads.replace(term), None, "it leads already");
                self.rounds.clear();
            }
            Action::Leadership(Leadership::RoundStarted { term, round }) => {
                assert_eq!(self.leads, Some(term));
                self.rounds.insert(round, now);
            }
            Action::Leadership(Leadership::Confirmed { term, round }) => {
                assert_eq!(self.leads, Some(term));
                let lease = self.raft.config().lease();
                self.lease_end = lease.map(|lease| self.rounds[&round] + lease);
            }
            Action::Leadership(Leadership::Lost { term, .. }) => {
                assert_eq!(self.leads.take(), Some(term));
                self.lease_end = None;
            }
            Action::Log(
                LogAction::Commit { through } | LogAction::InstallSnapshot { position: through },
            ) => {
                assert!(through.index > self.writes.committed || through.index == LogIndex(0));
                self.writes.committed = through.index;
            }
            Action::Persist(_) | Action::Send { .. } | Action::Log(_) | Action::Report(_) => {}
        }
    }

    pub(super) fn lease_at(&self, now: Duration) -> Option<Term> {
        self.leads
            .filter(|_| self.lease_end.is_some_and(|end| now < end))
    }
}

fn request_of(action: &Action) -> Option<(NodeId, AppendEntries)> {
    match *action {
        Action::Send {
            to,
            message: Message::AppendEntries(request),
        } => Some((to, request)),
        _ => None,
    }
}

fn acknowledged_by(action: &Action) -> Option<LogIndex> {
    if let Action::Send {
        message: Message::AppendEntriesResponse(response),
        ..
    } = action
        && let AppendResult::Matched { through } = response.result
    {
        return Some(through);
    }
    None
}
