//! [`Member`] itself: the loop that decides what to do next.
//!
//! A *turn* lasts from one [`Output::Wait`] to the next. In each step of a turn the member does the
//! most urgent thing that its [`Phase`] allows. The phases enforce the order that safety needs,
//! whichever threads run the jobs. For example, the member sends nothing while a vote is being
//! written.
//!
//! `steps.rs` has the steps, `route.rs` delivers each input to the component that owns it,
//! `actions.rs` carries out the actions of the core, and `inspect.rs` has the accessors and the
//! invariants. `drain.rs` delays an orderly stop until the pending commands have finished.
//! [`components`] owns the components that depend on the log, and builds them from the [`contents`]
//! of the data directory. [`conditions`] collects the lasting problems of all of them.
//!
//! Only this folder gives the core an input, because only it has the [`Stepper`]. The components
//! return their decisions, and [`transfers`] carries out those that end a leadership.
//!
//! Lanes run independently, so the member also enforces these orderings itself:
//!
//! - The state file, which holds the term and vote, is durable before the log is truncated.
//! - A snapshot is durable before it is installed, and before the entries that it covers are
//!   deleted.
//! - A new `View` is published before any packet that reveals a commit or gives up a lease.
//! - A snapshot that finishes late never replaces a newer one.
//! - Addresses follow the log: truncation reverts them, and a snapshot stores those that were valid
//!   at its index.
//!
//! Every wait for a peer ends when the leader changes or the connection breaks. Queues of packets,
//! requests and entries are bounded, but local reads and admin requests are not. `plausibility.rs`
//! rejects impossible numbers in packets, and `times.rs` explains the shared waits.

mod actions;
mod components;
mod conditions;
pub(super) mod contents;
mod drain;
mod inspect;
mod route;
mod steps;
mod transfers;

use std::time::Duration;

use raft_core::engine::Engine;
use raft_core::report::LostReason;
use raft_core::trace::What;
use raft_core::{Event, HardState, Leadership};
use rand_core::Rng;

use super::admin::Admin;
use super::context::Context;
use super::context::stepper::{Core, Stepper};
use super::error::{Failure, OpenError};
use super::identity::overwrite::StateOrigin;
use super::identity::{Admission, NewCore};
use super::inbox::Inbox;
use super::io::{Input, Output};
use super::jobs::machine::StopSignal;
use super::jobs::{Done, Finished};
use super::leadership::LeadershipState;
use super::leadership::candidacy::wait_for_overdue_sync;
use super::leadership::slow::Fitness;
use super::random::Random;
use super::replication::committed_terms::CommittedTerms;
use super::settings::Settings;
use super::state_writer::StateWriter;
use super::status::counters::Counters;
use super::status::publisher::Publisher;
use super::status::report::view::Tenure;
use super::times;
use super::wire::packet::{Channel, LinkOrder, Peer};
use components::Components;
use conditions::Driver;
use contents::{DiskContents, LogContents, stored};
use drain::Drain;

/// A complete Raft node without I/O. See the [module](super) for the loop that drives it.
pub struct Member {
    pub(super) cx: Stepper,
    inbox: Inbox,
    state_writer: StateWriter,
    leadership: LeadershipState,
    counters: Counters,
    publisher: Publisher,
    /// `None` if the member only elects a leader.
    log: Option<Box<WithLog>>,
    /// Whether the operator has paused the member.
    is_paused: bool,
    driver: Driver,
    next_tick: Duration,
    /// Whether anything has happened since the latest [`Components::poll`].
    needs_polling: bool,
    drain: Drain,
    has_stopped: bool,
    pub(super) stop_signal: StopSignal,
}

/// The components that only a member with a log has.
struct WithLog {
    components: Components,
    admission: Admission,
    /// The template for a new log, in case the member starts over as a new disk.
    empty_log: LogContents,
}

/// What a member may do at the moment. If several phases apply, the first one counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// It has returned [`Output::Stop`], and does nothing more.
    Stopped,
    /// The state file is being written. Nothing else happens, because any output could depend on
    /// the new term or vote.
    Persisting,
    /// The disk is empty or was given up, and no cluster has admitted it. The member only exchanges
    /// handshakes and serves its driver.
    NotAdmitted,
    /// The log is being reset to follow a snapshot. The core's actions wait, because they may
    /// acknowledge that snapshot.
    Installing,
    /// A sync of the log [hangs](super::context::latency). The member falls silent, so that another
    /// one becomes the leader. It is also silent while its campaign waits for the sync of entries
    /// that it committed as the leader.
    Stalled,
    Running,
}

impl Phase {
    /// Whether the member looks at this input now. Other inputs stay in the inbox.
    fn accepts(self, input: &Input) -> bool {
        match (self, input) {
            (Phase::Stopped, _) => false,
            (Phase::NotAdmitted | Phase::Stalled | Phase::Running, _)
            | (_, Input::Done(Done(Finished::Failed(_))))
            | (Phase::Persisting, Input::Done(Done(Finished::Persisted)))
            | (Phase::Installing, Input::Admin(..) | Input::Done(Done(Finished::Log(_)))) => true,
            (Phase::Persisting | Phase::Installing, _) => false,
        }
    }
}

/// The result of one step of a turn.
enum Activity {
    /// The member has done something, and may have more to do.
    Busy,
    /// There is nothing to do for this long, unless an input arrives.
    Idle(Duration),
}

fn core_with(
    settings: &Settings,
    state: HardState,
    log: &LogContents,
    rng: Box<dyn Rng + Send>,
) -> Result<Core, OpenError> {
    let log = stored(&log.entries, log.snapshot.as_ref())?.with_commit(log.commit);
    Ok(Engine::restore_with_log(
        settings.config.clone(),
        state,
        log,
        rng,
    )?)
}

impl Member {
    pub(crate) fn restore(
        settings: Settings,
        contents: DiskContents,
        mut rng: Box<dyn Rng + Send>,
    ) -> Result<Member, OpenError> {
        settings.check_lease()?;
        let id = settings.config.id();
        let state = contents.state;
        let replication_seed = rng.next_u64() ^ contents.salt;
        let admission_seed = rng.next_u64() ^ contents.salt;
        let node = match &contents.log {
            Some(log) => core_with(&settings, state, log, rng)?,
            None => Engine::without_log(Engine::restore(
                settings.config.clone(),
                contents.voters,
                state,
                settings.last_log,
                rng,
            )?),
        };
        let mut cx = Stepper::new(settings, node);
        cx.trace(|| What::Started {});
        let state_writer = StateWriter::new(state, contents.last_log);
        let files = contents
            .log
            .zip(contents.disk_identity.zip(contents.record));
        let log = files.map(|(log, (identity, record))| {
            let terms = CommittedTerms::new(record.term_starts.clone());
            Box::new(WithLog {
                admission: Admission::new(
                    &mut cx,
                    identity,
                    (record, log.origin, log.initial_state),
                    &state_writer,
                    admission_seed,
                ),
                empty_log: log.emptied(None),
                components: Components::new(&mut cx, log, terms, replication_seed),
            })
        });
        // A disk that is not admitted starts over in term 0, so its stored term would be published
        // only to be taken back.
        let is_admitted = log.as_ref().is_none_or(|log| log.is_admitted());
        let published = is_admitted.then_some(state);
        let mut member = Member {
            inbox: Inbox::default(),
            leadership: LeadershipState::new(&cx.settings),
            counters: Counters::new(id),
            publisher: Publisher::new(published.unwrap_or(HardState::first_boot())),
            state_writer,
            log,
            is_paused: false,
            driver: Driver::default(),
            next_tick: Duration::ZERO,
            needs_polling: true,
            drain: Drain::NotStarted,
            has_stopped: false,
            stop_signal: StopSignal::default(),
            cx,
        };
        let has_wrong_state = member.has_wrong_state();
        member.publisher.start(&mut member.cx, has_wrong_state);
        member.announce_peers();
        Ok(member)
    }

    /// Queues an input. It takes effect in the following calls of [`next`](Member::next).
    pub fn handle(&mut self, input: Input) {
        // Timers precede the inbox, and the first election needs the time of day.
        if let Input::Admin(_, Admin::SetWallClock { unix, at }) = input {
            return self.cx.set_wall_clock(unix, at);
        }
        if !self.has_stopped && !self.inbox.push(input, self.cx.settings.limits.backlog) {
            self.cx.count_drop("busy");
        }
    }

    /// Whether the member can accept packets on this channel. If not, leave them unread, so that
    /// their sender waits.
    #[doc(alias = "backpressure")]
    pub fn takes(&self, channel: Channel) -> bool {
        let has_capacity = self.inbox.bytes() < self.cx.settings.limits.backlog;
        let keeps_up = |components: &Components| components.accepts_streams(&self.cx);
        channel == Channel::Datagram || has_capacity && self.components().is_none_or(keeps_up)
    }

    /// The next thing for the driver to do. `now` reads a monotonic clock that also advances while
    /// the machine sleeps. It must not return a cached time. Otherwise a lease lasts too long, and
    /// reads can be stale. A clock that goes backwards is logged, and reported as
    /// [`Condition::ClockWentBack`](super::Condition::ClockWentBack).
    pub fn next(&mut self, now: impl Fn() -> Duration) -> Output {
        loop {
            if let Some(output) = self.cx.outputs.pop_front() {
                return output;
            }
            self.set_time(now());
            if let Activity::Idle(wait) = self.step()
                && self.cx.outputs.is_empty()
            {
                self.needs_polling = true;
                debug_assert!(
                    self.has_stopped || self.check().is_ok(),
                    "{:?}",
                    self.check()
                );
                return Output::Wait(wait.min(times::HOUSEKEEPING));
            }
        }
    }

    fn phase(&self) -> Phase {
        if self.has_stopped {
            Phase::Stopped
        } else if self.state_writer.is_writing() {
            Phase::Persisting
        } else if !self.is_admitted() {
            Phase::NotAdmitted
        } else if self.components().is_some_and(Components::is_installing) {
            Phase::Installing
        } else if self.cx.node.is_stalled(self.cx.now) {
            Phase::Stalled
        } else {
            Phase::Running
        }
    }

    fn is_admitted(&self) -> bool {
        self.log.as_deref().is_none_or(WithLog::is_admitted)
    }

    /// A member that is paused, unfit, about to stop or waiting for its database votes, but does
    /// not campaign. Nor does one whose state differs or is damaged. If that is elected because no
    /// other voter can be, it takes the lease, because neither must stop any work. A copied
    /// directory that still waits does not vote either.
    fn may_campaign(&self) -> bool {
        let cx = &self.cx;
        let stays_out = |components: &Components| {
            components.awaits_database(cx) || !cx.leads() && components.should_not_lead(cx, cx.id)
        };
        !self.is_paused
            && self.leadership.is_fit
            && self.drain == Drain::NotStarted
            && !self.components().is_some_and(stays_out)
            && !self.is_waiting_copy()
    }

    fn is_waiting_copy(&self) -> bool {
        self.log
            .as_ref()
            .is_some_and(|log| log.admission.is_waiting_copy())
    }

    fn has_wrong_state(&self) -> bool {
        self.components().is_some_and(|components| {
            components
                .comparisons
                .divergence()
                .refuses_clients(&self.cx)
        })
    }

    fn components(&self) -> Option<&Components> {
        self.log.as_ref().map(|log| &log.components)
    }

    /// Does the most urgent thing that the phase allows.
    fn step(&mut self) -> Activity {
        if self.cx.sync_wait() > self.cx.election_timeout() {
            self.cx.adapt_timeouts();
            wait_for_overdue_sync(&mut self.cx);
        }
        let phase = self.phase();
        let is_busy = match phase {
            Phase::Stopped => return Activity::Idle(times::HOUSEKEEPING),
            Phase::Persisting => self.poll_input(phase),
            Phase::NotAdmitted => {
                self.poll_driver()
                    || self.poll_admission()
                    || self.poll_input(phase)
                    || self.poll_tick(phase)
            }
            Phase::Installing => {
                self.start_log_job();
                self.poll_driver() || self.poll_input(phase)
            }
            Phase::Stalled => {
                self.start_log_job();
                self.poll_core() || self.poll_driver() || self.poll_input(phase)
            }
            Phase::Running => {
                self.start_log_job();
                // The core's actions come first, because until then its state is ahead of the log
                // and the state file. The term and the pause precede the timers, or an election
                // could begin in a used term, or on a member without its state. Timers come before
                // inputs, so that a flood of packets cannot delay a heartbeat or an election. The
                // components come after them, so that all requests of a turn share one proposal.
                self.poll_core()
                    || self.poll_driver()
                    || self.raise_term()
                    || self.poll_pause()
                    || self.poll_timer()
                    || self.poll_admission()
                    || self.poll_input(phase)
                    || self.poll_components()
            }
        };
        if is_busy {
            Activity::Busy
        } else {
            Activity::Idle(self.next_deadline(phase).saturating_sub(self.cx.now))
        }
    }

    fn next_deadline(&self, phase: Phase) -> Duration {
        let handshakes = self.log.as_ref().map(|log| log.admission.due());
        let stay = self.leadership.departures.stays_until(&self.cx);
        let deadlines = match phase {
            Phase::NotAdmitted => [handshakes, None, None, None, None, None],
            Phase::Running => [
                handshakes,
                self.cx.node.deadlines().earliest(),
                // The deadline of a transfer may have passed while the member still waits for its
                // commands, or for its release.
                self.drain
                    .deadline()
                    .or(stay)
                    .or(self.leadership.deadline()),
                stay,
                self.leadership.departures.deadline(&self.cx),
                self.components().and_then(Components::deadline),
            ],
            // Only an input ends the other phases.
            _ => return self.cx.now + self.cx.election_timeout(),
        };
        let deadlines = deadlines.into_iter().flatten();
        deadlines.fold(self.next_tick, Duration::min)
    }

    fn start_log_job(&mut self) {
        if let Some(log) = &mut self.log {
            log.components.start_log_job(&mut self.cx);
        }
    }

    /// Starts over with an empty log, after a bootstrap or after the disk was given up.
    fn replace_core(&mut self, new: Option<NewCore>) {
        let may_campaign = self.may_campaign();
        let (Some(NewCore(initial_members)), Some(log)) = (new, &mut self.log) else {
            return;
        };
        let cx = &mut self.cx;
        let empty = log.empty_log.emptied(initial_members);
        let rng = Box::new(Random::new(log.admission.random.next()));
        match core_with(&cx.settings, HardState::first_boot(), &empty, rng) {
            Ok(node) => *cx.core() = node,
            Err(error) => return self.stop(Err(Failure::Log(std::io::Error::other(error)))),
        }
        if let Some(Tenure { term, .. }) = self.leadership.tenure {
            let reason = LostReason::HigherTerm;
            self.leadership
                .carry_out(cx, Leadership::Lost { term, reason });
        }
        cx.peers_mut().start_over();
        log.components
            .start_over(cx, empty, log.admission.random.next());
        // A new core is not paused. This must happen before its first timer, or a paused or unfit
        // member would campaign.
        if !may_campaign {
            cx.step(Event::Pause);
        }
        self.publisher.start_over(cx, &self.leadership);
    }

    /// Gives the transport the current addresses of the peers.
    fn announce_peers(&mut self) {
        if let Some(log) = &mut self.log {
            return log.components.book.announce(&mut self.cx);
        }
        let peers = self.cx.settings.peers.clone().into_iter();
        let peers = peers.map(|(id, address)| Peer {
            id,
            address,
            is_former: false,
            may_move: false,
            recovery: None,
        });
        self.cx
            .outputs
            .push_back(Output::Link(LinkOrder::Peers(peers.collect())));
    }

    fn publish(&mut self) {
        let is_stored = self.is_admitted() && self.state_writer.holds(self.cx.state().hard_state());
        let is_removed = self.components().is_some_and(Components::is_removed);
        let has_wrong_state = self.has_wrong_state();
        self.publisher.poll(
            &mut self.cx,
            is_stored,
            &self.leadership,
            &mut self.counters,
            (is_removed, has_wrong_state),
        );
    }

    fn stop(&mut self, result: Result<(), Failure>) {
        self.has_stopped = true;
        self.stop_signal.raise();
        // The lease is withdrawn first, so that no thread still works under it when the peers hear
        // of the stop.
        self.publisher.stop(&mut self.cx);
        if self.is_admitted()
            && let Some(log) = &mut self.log
        {
            log.components.stop(&mut self.cx);
            if result.is_ok() {
                log.update_admission(&self.cx);
                log.admission
                    .announce_stop(&mut self.cx, &log.components.book);
            }
            // This comes last, so that neither the successor nor the peers wait for it.
            if result.is_ok() && self.drain == Drain::Finished {
                log.components.store_last_state(&mut self.cx);
            }
        }
        if result.is_ok() {
            self.cx.trace(|| What::Stopped {});
        }
        self.cx.outputs.push_back(Output::Stop(result));
    }
}

impl WithLog {
    fn is_admitted(&self) -> bool {
        self.admission.disk_identity().is_admitted()
    }

    /// Admission compares this member's history with those of its peers, so it needs the current
    /// positions before each call.
    fn update_admission(&mut self, cx: &Context) {
        let components = &self.components;
        self.admission
            .on_log(components.own_log(cx), components.applied());
        if components.has_begun() {
            self.admission.origin = StateOrigin::Replaceable;
        }
    }
}
