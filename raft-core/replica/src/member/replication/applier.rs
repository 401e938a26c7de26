//! Gives committed entries and snapshots to the state machine, and tracks how far it has applied
//! them.

use std::time::Duration;

use raft_core::{LogIndex, LogPosition, Term};

use super::batch_delay::BatchDelay;
use super::committed_terms::CommittedTerms;
use super::log::Log;
use crate::files::snapshots::Snapshot;
use crate::invariants::{Violation, ensure};
use crate::member::context::Context;
use crate::member::jobs::{Applied, ApplyTask, Committed, Task};
use crate::member::times;
use crate::member::wire::record::is_addresses;

pub(crate) struct Applier {
    /// The last entry that the state machine has been given.
    applying: LogPosition,
    /// No request up to that entry has a later term.
    request_term: Term,
    pub(crate) terms: CommittedTerms,
    applied: Applied,
    /// The size of the entries between the two.
    backlog: usize,
    /// The snapshots that it has yet to load.
    loading: Vec<LogPosition>,
    /// How many of their jobs have not ended.
    queued_loads: usize,
    /// Why a database has rejected the last of them. That of an earlier one does not matter,
    /// because the next import replaces it.
    rejection: Option<String>,
    unsaved_since: Option<Duration>,
    sync_at: Option<Duration>,
    batch_delay: BatchDelay,
    /// Whether the driver may be holding back jobs until an urgent one follows.
    owes_urgent_job: bool,
}

impl Applier {
    pub(crate) fn new(applying: LogPosition, applied: Applied, terms: CommittedTerms) -> Applier {
        Applier {
            applying,
            request_term: applying.term,
            terms,
            applied,
            backlog: 0,
            loading: Vec::new(),
            queued_loads: 0,
            rejection: None,
            unsaved_since: None,
            sync_at: None,
            batch_delay: BatchDelay::default(),
            owes_urgent_job: false,
        }
    }

    pub(crate) fn check(&self, cx: &Context) -> Result<(), Violation> {
        ensure(
            self.applied.through <= self.applying.index,
            "the state machine applies only entries that it was given",
        )?;
        ensure(
            self.applying.index <= cx.state().commit(),
            "the state machine is given only committed entries",
        )?;
        ensure(
            self.terms.starts().is_sorted_by(|a, b| a.term < b.term),
            "each committed term has one start",
        )
    }

    pub(crate) fn applying(&self) -> LogPosition {
        self.applying
    }

    pub(super) fn request_term(&self) -> Term {
        self.request_term
    }

    pub(crate) fn applied(&self) -> &Applied {
        &self.applied
    }

    pub(crate) fn backlog(&self) -> usize {
        self.backlog
    }

    /// Whether the state machine is a database that cannot grow.
    pub(crate) fn awaits_space(&self) -> bool {
        self.applied.database_free == Some(0)
    }

    pub(crate) fn loading(&self) -> &[LogPosition] {
        &self.loading
    }

    /// Returns the size of the newly committed requests.
    pub(crate) fn commit(
        &mut self,
        cx: &mut Context,
        log: &Log,
        through: LogPosition,
        commit_time: Duration,
    ) -> usize {
        let request = |index| {
            let entry = log.entries().entry(index);
            // Skipping it would make this state differ from the others without a trace.
            let entry = entry.expect("committed entries stay in memory until they are given");
            let content = entry
                .command
                .as_ref()
                .filter(|content| !is_addresses(content))?;
            Some((
                LogPosition {
                    term: entry.term,
                    index,
                },
                content.clone(),
            ))
        };
        let entries: Vec<_> = (self.applying.index.0 + 1..=through.index.0)
            .map(LogIndex)
            .filter_map(request)
            .collect();
        let bytes = entries.iter().map(|(_, content)| content.len()).sum();
        self.request_term = entries
            .last()
            .map_or(self.request_term, |entry| entry.0.term);
        let entry_at = |index| log.entries().entry(index);
        self.terms.commit(self.applying, through, entry_at);
        self.backlog += bytes;
        self.applying = self.applying.max(through);
        self.unsaved_since.get_or_insert(cx.now);
        if let Some(interval) = cx.snapshot_kind.sync_interval() {
            self.sync_at.get_or_insert(cx.now + interval);
        }
        let limits = cx.settings.limits;
        let is_awaited = self.backlog >= limits.backlog.min(limits.uncommitted) / 2;
        let may_wait = !is_awaited && !cx.leads() && self.deadline(cx.now).is_some();
        self.start_applying(
            cx,
            Committed {
                entries,
                through,
                cluster_id: cx.gate.cluster_id(),
                is_awaited,
                may_wait,
                commit_time,
            },
        );
        bytes
    }

    fn start_applying(&mut self, cx: &mut Context, committed: Committed) {
        self.owes_urgent_job = committed.may_wait;
        if !committed.may_wait && !cx.leads() {
            self.batch_delay.start_for_state_machine(cx);
        }
        cx.run(Task::Apply(ApplyTask::Entries(committed)));
    }

    /// A client on this node has begun a write or a read.
    pub(crate) fn hurry(&mut self, cx: &Context) {
        self.batch_delay.hurry(cx);
    }

    pub(crate) fn deadline(&self, now: Duration) -> Option<Duration> {
        self.batch_delay.waits_until(now)
    }

    /// If the snapshot is from before the entries that were given, those must be given again.
    pub(crate) fn load(&mut self, cx: &mut Context, snapshot: &Snapshot) {
        self.applying = snapshot.position;
        self.request_term = snapshot.position.term;
        self.loading.push(snapshot.position);
        self.queued_loads += 1;
        self.rejection = None;
        let cluster_id = cx.gate.cluster_id();
        cx.run(Task::Apply(ApplyTask::Load(snapshot.clone(), cluster_id)));
    }

    /// The export that the database has rejected, and why. Nothing is being loaded afterwards.
    pub(crate) fn take_rejection(&mut self) -> Option<(LogPosition, String)> {
        let reason = self.rejection.take()?;
        Some((self.loading.drain(..).next_back()?, reason))
    }

    pub(crate) fn finished(&mut self, mut applied: Applied) {
        self.queued_loads = self.queued_loads.saturating_sub(applied.is_load.into());
        if applied.rejection.is_some() && self.queued_loads == 0 {
            self.rejection = applied.rejection.take();
        }
        self.backlog = self.backlog.saturating_sub(applied.bytes);
        self.applied = applied;
        // The initial state has no entry, so the applied index cannot show that it was loaded.
        let may_fail = self.queued_loads > 0 || self.rejection.is_some() || self.awaits_space();
        let through = Some(self.applied.through).filter(|index| index.0 > 0 || !may_fail);
        self.loading
            .retain(|position| Some(position.index) > through);
        // Each load replaces an import that has found no space, whose export may be what takes it.
        let replaced = self.loading.len().saturating_sub(self.queued_loads + 1);
        self.loading.drain(..replaced);
    }

    pub(crate) fn poll(&mut self, cx: &mut Context) {
        if self.owes_urgent_job && self.deadline(cx.now).is_none() {
            self.start_applying(cx, Committed::default());
        }
        // For a database, this job measures the free space and repeats what has not fitted.
        if self.applied.database_free.is_some() {
            self.unsaved_since.get_or_insert(cx.now);
        }
        if self
            .unsaved_since
            .take_if(|at| cx.since(*at) >= times::HOUSEKEEPING)
            .is_some()
        {
            cx.run(Task::Apply(ApplyTask::Save));
        }
        if self.sync_at.take_if(|at| *at <= cx.now).is_some() {
            cx.run(Task::Apply(ApplyTask::Sync));
        }
    }
}
