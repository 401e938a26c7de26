//! Finds the next output of a node, and executes the actions of its engine on the way.
//!
//! Outputs that are ready come first, then committed entries, then a due sync. The engine is asked
//! for more only when no vote or snapshot is waiting to become durable.

use core::time::Duration;

use super::data::Batch;
use super::log::Run;
use super::record::Content;
use super::{Next, Node, NodeReport, Record, Time};
use crate::action::{Action, Leadership, LogAction, TimerAction};
use crate::engine;
use crate::event::{Event, Timer};
use crate::report::{Report, TransitionReason};
use crate::types::LogIndex;

/// While a node waits for its vote or a snapshot to become durable, it drops packets once this many
/// actions are pending.
const MAX_PENDING_ACTIONS: usize = 4_096;

impl<T, I: Time> Node<T, I> {
    /// Returns the next thing to do. Execute it before you call this again. If the storage fails,
    /// drop the node and restore it.
    ///
    /// `now` must read a monotonic clock, and not return a cached time. For leases, that clock must
    /// keep counting while the machine is suspended.
    pub fn next(&mut self, now: impl Fn() -> I) -> Next<T> {
        if !core::mem::replace(&mut self.inputs.is_busy, true) && self.inputs.is_waiting {
            self.admit_inputs();
        }
        if !self.engine.journal.is_recording() {
            return self.find_next(now);
        }
        let next = self.find_next(now);
        self.note_output(&next);
        next
    }

    /// Each output is returned where it is built. It is large, so a result that several branches
    /// share would cost a `memcpy`.
    #[inline]
    fn find_next(&mut self, now: impl Fn() -> I) -> Next<T> {
        loop {
            if let Some(next) = self.out.pop_front() {
                return next;
            }
            if self.applied.index < self.commit {
                match self.apply() {
                    Some(next) => return next,
                    None => continue,
                }
            }
            if self.syncs.begin() {
                return Next::Sync;
            }
            if self.syncs.is_at_barrier() {
                self.is_stalled = self.engine.pending().len() > MAX_PENDING_ACTIONS;
                match self.wait(Duration::MAX, &now) {
                    Some(time) => return Next::Wait(time),
                    None => continue,
                }
            }
            if self.outbox.is_due {
                match self.release_held() {
                    Some(next) => return next,
                    None => continue,
                }
            }
            match self.poll_engine(&now) {
                engine::Next::CarryOut(Action::Send { to, message }) => {
                    if let Some(body) = self.pack(to, message) {
                        return self.packet_to(to, body);
                    }
                }
                engine::Next::CarryOut(action) => self.carry_out(action, &now),
                engine::Next::Write(append, batch) => {
                    return self.write(Run { append, batch }, now);
                }
                engine::Next::Sync => {
                    if self.syncs.request_for_engine() {
                        self.engine.synced();
                    }
                }
                engine::Next::Wait(time) => {
                    self.is_stalled = false;
                    if self.syncs.is_running() {
                        self.watch_sync(now());
                    }
                    if let Some(time) = self.wait(time, &now) {
                        return Next::Wait(time);
                    }
                }
            }
        }
    }

    #[inline]
    fn poll_engine(&mut self, now: impl Fn() -> I) -> engine::Next<Batch> {
        let next = self.engine.next(now);
        if self.engine.journal.is_recording() {
            self.note_action(&next);
        }
        next
    }

    #[inline]
    fn write(&mut self, mut run: Run, now: impl Fn() -> I) -> Next<T> {
        // The log matches the leader's, so no snapshot is needed any more.
        self.downloads.cancel();
        self.requests.written(&run.batch);
        if run.append.after == LogIndex(0) {
            self.propose_identity(&mut run.batch, now());
        }
        if let Some(addressed) = self.log.write(run.clone()) {
            self.heard.remove(&addressed);
        }
        Next::Write(self.record(Content::Entries(run)))
    }

    #[inline]
    pub(super) fn record(&mut self, content: Content) -> Record {
        Record(self.syncs.number(content), self.identity)
    }

    #[inline]
    fn carry_out(&mut self, action: Action, now: impl Fn() -> I) {
        match action {
            Action::Persist(hard) => {
                self.hard = hard;
                self.candidacy.voted_at = Some(now());
                let record = self.record(Content::HardState(hard));
                self.syncs.request_barrier();
                self.out.push_back(Next::Write(record));
            }
            Action::Leadership(change) => {
                self.out
                    .push_back(Next::Report(NodeReport::Leadership(change)));
                if let Leadership::RoundStarted { .. } = change {
                    self.announce_acknowledged();
                }
            }
            Action::Report(report) => {
                self.out.push_back(Next::Report(NodeReport::Raft(report)));
                self.on_report(report);
            }
            Action::Timer(TimerAction::Set { timer, number, .. }) => {
                self.on_timer_set(timer, number, now)
            }
            Action::Log(LogAction::Commit { through }) => self.commit = through.index,
            Action::Log(LogAction::FetchSnapshot { from, at_least }) => {
                self.fetch(from, at_least.index, now())
            }
            Action::Log(LogAction::InstallSnapshot { .. }) => self.install(),
            // The caller sends, and the engine returns an append as a write.
            Action::Send { .. }
            | Action::Log(LogAction::Append(_))
            | Action::Timer(TimerAction::Cancel(_)) => {}
        }
    }

    #[inline(never)]
    fn on_report(&mut self, report: Report) {
        if let Report::EntriesLost { follower } = report {
            // Otherwise the follower would stay behind, and its vote could elect a leader without
            // those entries.
            self.engine.step(Event::ForgetProgress { follower });
        } else if let Report::Transition { role, reason, .. } = report {
            self.outdated.on_transition(role);
            if reason == TransitionReason::LogStalled {
                self.allow_for_slow_syncs();
            }
        }
    }

    /// The engine has set the timer itself. Every role does that regularly, so this is also the
    /// time for chores.
    #[inline(never)]
    fn on_timer_set(&mut self, timer: Timer, number: u64, now: impl Fn() -> I) {
        if timer == Timer::Election {
            self.extend_candidacy(number, &now);
        }
        self.expire_allowance(now);
        self.shrink_queues();
    }

    /// Attends to snapshots, requests and waiting input, and returns how long to wait unless that
    /// has caused more work.
    #[inline]
    fn wait(&mut self, time: Duration, now: impl Fn() -> I) -> Option<Duration> {
        self.capture_if_due();
        let mut longest = self.config().election_timeout();
        if self.requests.is_waiting() {
            self.expire_requests(now());
        }
        if self.offers.oldest().is_some() {
            self.expire_offer(now());
        }
        if self.reads.is_waiting() {
            self.advance_reads(now());
            longest = self.config().heartbeat_interval();
        }
        let mut has_work = self.inputs.is_waiting;
        if has_work {
            self.admit_inputs();
        }
        if self.change.is_some() {
            has_work |= self.advance_change(now());
        }
        if !self.hints.is_idle() {
            has_work |= self.advance_hints(now());
        }
        if has_work || !self.out.is_empty() {
            return None;
        }
        self.inputs.is_busy = false;
        Some(time.min(longest))
    }
}
