//! The ordering of writes and actions that [`Node`](crate::Node), the member of `raft-replica` and
//! the simulator share. It is not a stable interface.

pub mod journal;
mod lead;
mod memory_log;
mod merge;
mod next;
mod payload;
mod read;
mod writes;

use alloc::boxed::Box;
use core::ops::{Add, Sub};
use core::time::Duration;

use rand_core::Rng;

use crate::action::{Action, Actions, Leadership, LogAction};
use crate::config::Config;
use crate::driver::{Deadlines, Lease};
use crate::event::Event;
use crate::membership::Membership;
use crate::message::Message;
use crate::raft::Raft;
use crate::stored_log::{RestoreError, StoredLog};
use crate::types::{HardState, LogPosition, NodeId};

use journal::{Entry as JournalEntry, Journal};
pub use memory_log::{Entry, MemoryLog};
pub use next::Next;
pub use payload::Payload;
pub use read::{LeadershipLost, Read};
use writes::Writes;

/// While some actions are still pending, the executed ones are removed from the list only once
/// there are this many.
const DRAIN_THRESHOLD: usize = 64;

/// How long a node without timers waits.
const LONGEST_WAIT: Duration = Duration::from_hours(1);

/// Added to each wait, because many runtimes round timeouts down to milliseconds.
const ROUNDING_MARGIN: Duration = Duration::from_millis(1);

/// A [`Raft`] state machine together with its [`Deadlines`], its [`Lease`] and its pending actions.
/// `R` is the random generator, `I` is the driver's type for a point in time, and `E` holds the
/// content of entries ([`Payload`]).
///
/// A simple driver calls [`next`](Engine::next) in a loop. The node then orders the actions, sets
/// the timers and reads the clock for the lease. It handles expired timers before it asks for more
/// messages.
///
/// A driver that needs to observe each step can instead call [`next_action`](Engine::next_action),
/// [`expire`](Engine::expire) and [`step`](Engine::step), on which `next` is built.
///
/// With a log, pending messages to the same follower are merged, and the commit index is
/// piggybacked on the next entries. To benefit from this batching, pass in all input that has
/// arrived before you execute the actions.
///
/// Clone a node only for testing or model checking. Two running nodes with the same id could vote
/// twice in a term.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Engine<R, I, E = ()> {
    raft: Raft<R>,
    deadlines: Deadlines<I>,
    lease: Lease<I>,
    actions: Actions,
    /// How many of `actions` have been returned to the driver or moved to the queue in `writes`.
    carried_out: usize,
    /// Whether a log write is not yet durable, or actions are still queued for one.
    writing: bool,
    /// None without a log.
    writes: Option<Box<Writes<I, E>>>,
    pub(crate) journal: Journal,
}

impl<R: Rng, I: Copy + Ord + Add<Duration, Output = I>> Engine<R, I> {
    /// Creates a node that only elects leaders, from its stored state. [`Raft::restore`] describes
    /// the arguments.
    ///
    /// # Errors
    ///
    /// The errors of [`Raft::restore`].
    pub fn restore(
        config: Config,
        membership: Membership,
        hard_state: HardState,
        last_log: LogPosition,
        rng: R,
    ) -> Result<Self, RestoreError> {
        let restored = Raft::restore(config, membership, hard_state, last_log, rng)?;
        Ok(Self::start(restored, None))
    }
}

impl<R: Rng, I: Copy + Ord + Add<Duration, Output = I>, E: Payload> Engine<R, I, E> {
    /// Creates a node that replicates a log, from its stored state. [`Raft::restore_with_log`]
    /// describes the arguments.
    ///
    /// # Errors
    ///
    /// The errors of [`Raft::restore_with_log`].
    pub fn restore_with_log(
        config: Config,
        hard_state: HardState,
        log: StoredLog,
        rng: R,
    ) -> Result<Self, RestoreError> {
        let stall_timeout = 2 * config.election_timeout();
        let writes = Writes::new(config.id(), log.log.commit(), stall_timeout);
        let restored = Raft::restore_with_log(config, hard_state, log, rng)?;
        Ok(Self::start(restored, Some(Box::new(writes))))
    }

    /// Converts an election-only node to the type of a node with a log, so that one driver can
    /// handle both kinds. The node still has no log.
    pub fn without_log(node: Engine<R, I>) -> Self {
        let Engine {
            raft,
            deadlines,
            lease,
            actions,
            carried_out,
            ..
        } = node;
        Engine {
            raft,
            deadlines,
            lease,
            actions,
            carried_out,
            writing: false,
            writes: None,
            journal: Journal::default(),
        }
    }

    fn start((raft, mut actions): (Raft<R>, Actions), writes: Option<Box<Writes<I, E>>>) -> Self {
        actions.notices = writes.is_some().then(Box::default);
        Engine {
            deadlines: Deadlines::new(),
            lease: Lease::new(raft.config().lease()),
            raft,
            actions,
            carried_out: 0,
            writing: false,
            writes,
            journal: Journal::default(),
        }
    }

    /// Returns the next thing to do, or how long to wait. Handles any timers that have expired.
    ///
    /// `now` must read the clock, not return a cached time. The clock must be monotonic, and must
    /// keep counting while the machine is suspended.
    #[inline]
    pub fn next(&mut self, now: impl Fn() -> I) -> Next<E>
    where
        I: Sub<Output = Duration>,
    {
        loop {
            if let Some(next) = self.next_action(&now) {
                return next;
            }
            if self.writing && (self.stalls(&now) || self.campaign_waits()) {
                return Next::Wait(self.raft.config().election_timeout());
            }
            let read = now();
            match self.deadlines.earliest() {
                None => return Next::Wait(LONGEST_WAIT),
                Some(due) if due > read => return Next::Wait(due - read + ROUNDING_MARGIN),
                Some(_) => {
                    if let Some(event) = self.expire(read) {
                        self.step(event);
                    }
                }
            }
        }
    }

    /// Handles an event. The returned actions are for inspection only: the driver executes them
    /// when [`next`](Engine::next) or [`next_action`](Engine::next_action) returns them, after all
    /// earlier ones. You may step several events in a row.
    ///
    /// With a log, use [`receive`](Engine::receive) for messages and [`propose`](Engine::propose)
    /// for new entries. This method ignores an event that refers to entries, because their content
    /// is missing.
    #[inline]
    pub fn step(&mut self, event: Event) -> &[Action] {
        if self.writes.is_some() {
            self.step_with_log(event);
        } else {
            self.handle(event);
        }
        self.actions.latest_step()
    }

    #[inline(never)]
    fn step_with_log(&mut self, event: Event) {
        if event.has_entries() {
            self.begin_step();
            return;
        }
        self.handle(event);
        if self.actions.writes_after().is_some() {
            self.queue_entries(E::blank());
        }
    }

    /// Handles a message and the entries that arrived with it. If the number of entries does not
    /// match the message, it is treated as lost.
    pub fn receive(&mut self, from: NodeId, message: Message, mut entries: E) -> &[Action] {
        self.begin_step();
        // `prev` stays `None` for other messages. A vote can still cause a write, because a new
        // leader appends a no-op entry.
        let mut prev = None;
        if let Message::AppendEntries(request) = &message {
            if request.entries.count != entries.len() {
                return &[];
            }
            prev = Some(request.prev_log.index);
        }
        self.raft.receive_onto(from, &message, &mut self.actions);
        if self.journal.is_recording() {
            self.note_step(Event::Receive { from, message });
        }
        if let Some(after) = self.actions.writes_after() {
            let known = prev.map_or(0, |prev| after.0.saturating_sub(prev.0));
            if known > 0 {
                entries.skip(u32::try_from(known).unwrap_or(u32::MAX));
            }
            self.queue_entries(if prev.is_some() { entries } else { E::blank() });
        }
        self.actions.latest_step()
    }

    #[inline]
    fn handle(&mut self, event: Event) {
        self.begin_step();
        if self.journal.is_recording() {
            self.raft.handle(event.clone(), &mut self.actions);
            self.note_step(event);
        } else {
            self.raft.handle(event, &mut self.actions);
        }
    }

    #[cold]
    fn note_step(&mut self, event: Event) {
        let actions = self.actions.latest_step();
        self.journal
            .note(|| JournalEntry::stepped(Some(event), actions, self.raft.state()));
    }

    #[inline]
    fn begin_step(&mut self) {
        if self.carried_out == self.actions.len() {
            self.actions.clear();
            self.carried_out = 0;
        } else {
            self.begin_step_after_pending();
        }
    }

    #[inline(never)]
    fn begin_step_after_pending(&mut self) {
        self.hold_back();
        if self.carried_out == self.actions.len() || self.carried_out >= DRAIN_THRESHOLD {
            self.actions.remove_first(self.carried_out);
            self.carried_out = 0;
        }
        self.actions.begin_step();
    }

    /// Keeps the entries of the latest step until its write is returned to the driver.
    fn queue_entries(&mut self, entries: E) {
        if let Some(writes) = &mut self.writes {
            writes.entries.push_back(entries);
        }
    }

    /// Returns the next action to execute, and applies it to the timers and the lease. `now` reads
    /// the clock, as in [`next`](Engine::next). The result is never [`Next::Wait`].
    #[inline]
    pub fn next_action(&mut self, now: impl Fn() -> I) -> Option<Next<E>> {
        // A single step has nothing to merge.
        if self.carried_out < self.actions.before_step() {
            self.merge_next();
        }
        if self.writing {
            if self.stalls(&now) {
                return None;
            }
            if !self.may_pass_write() {
                return self.next_waiting(now);
            }
        }
        let action = self.actions.get(self.carried_out)?;
        self.carried_out += 1;
        if !matches!(action, Action::Send { .. }) {
            if let Action::Log(change) = action {
                if let Some(writes) = &mut self.writes {
                    if let LogAction::Append(append) = change {
                        self.writing = true;
                        return Some(writes.write(append, now));
                    }
                    writes.carry_out(action);
                }
            } else if let Action::Timer(timer) = action {
                self.deadlines.carry_out(timer, now());
            } else if let Action::Leadership(change) = action {
                if let (Leadership::Gained { term, .. }, Some(writes)) = (change, &mut self.writes)
                {
                    writes.led = Some(*term);
                }
                self.lease.carry_out(change, now);
            }
        }
        Some(Next::CarryOut(*action))
    }

    /// Merges the next pending messages into later ones to the same follower, for as long as that
    /// is possible.
    #[inline(never)]
    fn merge_next(&mut self) {
        while !self.writing || self.may_pass_write() {
            let pending = self.actions.tail_mut(self.carried_out);
            if !self
                .writes
                .as_ref()
                .is_some_and(|writes| writes.merge_first(pending))
            {
                return;
            }
            self.carried_out += 1;
        }
    }

    /// Whether some pending action may overtake the writes that are not yet durable. Any actions
    /// before it that may not are queued.
    #[inline(always)]
    fn may_pass_write(&mut self) -> bool {
        let (Some(writes), [action, later @ ..]) = (&self.writes, self.pending()) else {
            return false;
        };
        if !writes.holds_back(action) {
            return !writes.delays_campaign(action, &[]);
        }
        // A single action need not be queued, because nothing can overtake it or merge with it.
        if later.is_empty() && !writes.has_queue() {
            return false;
        }
        self.hold_back();
        self.carried_out < self.actions.len() && !self.campaign_waits()
    }

    /// Whether the next pending action begins a campaign that must wait for a write.
    #[inline]
    fn campaign_waits(&self) -> bool {
        let next = self.pending().first().zip(self.writes.as_ref());
        next.is_some_and(|(action, writes)| writes.delays_campaign(action, &[]))
    }

    /// Queues pending actions, up to the first one that may overtake the writes that are not yet
    /// durable.
    #[inline(never)]
    fn hold_back(&mut self) {
        let Some(writes) = self.writes.as_mut().filter(|_| self.writing) else {
            return;
        };
        while let Some(action) = self.actions.get(self.carried_out) {
            if !writes.holds_back(action) {
                break;
            }
            writes.wait(*action);
            self.carried_out += 1;
        }
    }

    /// The next queued action that is ready, or else a request to sync.
    #[inline]
    fn next_waiting(&mut self, now: impl Fn() -> I) -> Option<Next<E>> {
        let writes = self.writes.as_deref_mut()?;
        let waiting = writes.has_queue().then(|| writes.next_waiting());
        let Some(Some(action)) = waiting else {
            return writes.begin_sync(now).then_some(Next::Sync);
        };
        let next = if let Action::Log(LogAction::Append(append)) = &action {
            writes.write(append, now)
        } else {
            writes.carry_out(&action);
            Next::CarryOut(action)
        };
        self.writing = !writes.is_complete();
        Some(next)
    }

    /// Reports that everything written before the latest [`Next::Sync`] is durable.
    pub fn synced(&mut self) {
        if let Some(writes) = &mut self.writes {
            writes.synced();
            self.writing = !writes.is_complete();
        }
    }

    /// Whether entries have been waiting for a sync for more than two election timeouts. A stalled
    /// node returns no actions, so its heartbeats stop and another node is elected. Do not pass it
    /// messages while it is stalled.
    ///
    /// A former leader is also stalled while its campaign waits for the sync of entries that it has
    /// committed. Its state is ahead of its stored term and vote then, and it returns only the
    /// actions that precede the campaign.
    pub fn is_stalled(&self, now: I) -> bool {
        self.stalls(|| now) || self.campaign_waits()
    }

    /// Whether the current sync has taken too long. Reads the clock only while one is in progress.
    #[inline]
    fn stalls(&self, now: impl Fn() -> I) -> bool {
        let writes = self.writes.as_ref();
        writes.is_some_and(|writes| {
            writes
                .sync_since
                .is_some_and(|since| now() > since + writes.stall_timeout)
        })
    }

    /// For `raft-replica`: when the oldest entries of the current sync began to wait.
    #[inline]
    pub fn syncing_since(&self) -> Option<I> {
        self.writes.as_ref()?.sync_since
    }

    /// For `raft-replica`, which measures the disks: extends the leader's waits that include a sync
    /// by `sync_time`, and replaces the two election timeouts of
    /// [`is_stalled`](Engine::is_stalled). Safety depends on neither.
    pub fn allow_for_slow_disks(&mut self, sync_time: Duration, stall_timeout: Duration) {
        // This step has no actions, so it need not end the latest one, which a proposal may extend.
        let event = Event::ExpectSyncTime { time: sync_time };
        let actions = self.raft.step(event.clone());
        debug_assert!(actions.is_empty());
        self.journal
            .note(|| JournalEntry::stepped(Some(event), &actions, self.raft.state()));
        if let Some(writes) = &mut self.writes {
            writes.stall_timeout = stall_timeout;
        }
    }

    /// Frees the capacity that a burst has left in the queues.
    pub(crate) fn shrink_queues(&mut self) {
        self.actions.shrink();
        if let Some(writes) = &mut self.writes {
            writes.shrink();
        }
    }

    /// The actions of the latest step, until the next action is taken.
    pub fn latest_step(&self) -> &[Action] {
        self.actions.latest_step()
    }

    /// Whether [`next_action`](Engine::next_action) has nothing to return now.
    pub fn is_idle(&self) -> bool {
        let pending = self.pending();
        match &self.writes {
            Some(writes) => writes.is_idle(pending),
            None => pending.is_empty(),
        }
    }

    /// The pending actions, in order. With a log, some of them may have to wait for a write, and
    /// actions that are already queued for a write are not included.
    pub fn pending(&self) -> &[Action] {
        self.actions.get(self.carried_out..).unwrap_or_default()
    }

    /// Clears the earliest timer that is due and returns its event, for [`step`](Engine::step).
    #[must_use = "step this event: its timer has been cleared"]
    #[inline]
    pub fn expire(&mut self, now: I) -> Option<Event> {
        self.deadlines.expire(now)
    }

    /// The deadlines of the timers.
    pub fn deadlines(&self) -> &Deadlines<I> {
        &self.deadlines
    }

    /// The deadlines of the timers, for a simulation that tries other timings.
    pub fn deadlines_mut(&mut self) -> &mut Deadlines<I> {
        &mut self.deadlines
    }

    /// The lease of this node. Check it with a fresh clock reading immediately before you act as
    /// the leader.
    pub fn lease(&self) -> &Lease<I> {
        &self.lease
    }

    /// The underlying state machine. Its state already reflects actions that the driver has not
    /// executed yet.
    pub fn raft(&self) -> &Raft<R> {
        &self.raft
    }
}
