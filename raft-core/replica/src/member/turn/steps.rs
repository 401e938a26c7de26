//! The steps of a turn. Each returns whether it did anything, and [`Member::step`] decides their
//! order.

use raft_core::{Event, Timer};

use super::drain::Drain;
use super::{Member, Phase, WithLog, transfers};
use crate::member::io::Notice;
use crate::member::leadership::candidacy::{keep_from_standing_in, wait_for_database};
use crate::member::leadership::first_term;

impl Member {
    pub(super) fn poll_core(&mut self) -> bool {
        let now = self.cx.now;
        let Some(next) = self.cx.core().next_action(|| now) else {
            return false;
        };
        self.needs_polling = true;
        self.carry_out(next);
        // The actions of one event are one step, unless one of them changes the phase.
        while self.phase() == Phase::Running
            && let Some(next) = self.cx.core().next_action(|| now)
        {
            self.carry_out(next);
        }
        true
    }

    /// Publishes the view and the pending replies. Counts as a step only if it completes a
    /// shutdown.
    pub(super) fn poll_driver(&mut self) -> bool {
        self.poll_departures();
        // A caller that gets the reply to a transfer must not find the old lease in the view.
        self.publish();
        for (token, reply) in self.leadership.take_replies() {
            self.cx.notify(Notice::Reply(token, reply));
        }
        let applied = self.components().map(|components| components.applied());
        let has_backlog = applied.is_some_and(|index| index < self.cx.state().commit());
        self.drain.expire(&self.cx, has_backlog);
        if matches!(self.drain, Drain::Finished | Drain::Aborted)
            && self.leadership.has_ended(&self.cx)
            && self.leadership.departures.stays_until(&self.cx).is_none()
        {
            self.stop(Ok(()));
        }
        self.has_stopped
    }

    fn poll_departures(&mut self) {
        let Some(log) = &mut self.log else {
            return;
        };
        if let Some(leader) = self.leadership.departures.poll(&self.cx) {
            log.admission.request_handshake(leader);
        }
        let is_stopping = self.leadership.stops_work(&self.cx);
        log.components
            .space
            .follow_program(&mut self.cx, is_stopping);
        if self.leadership.departures.report() != self.cx.peers().own.health.departure {
            self.announce_conditions();
        }
    }

    /// Moves to the term that a restored backup requires. This precedes all timers, so that no
    /// leader is elected in a term whose fencing tokens were already used.
    pub(super) fn raise_term(&mut self) -> bool {
        let log = self.log.as_ref();
        log.is_some_and(|log| log.components.raise_term(&mut self.cx))
    }

    /// Pauses the core while the database is missing or being imported, the state differs or is
    /// damaged, or the directory is a copy that may be old.
    pub(super) fn poll_pause(&mut self) -> bool {
        let Some(log) = self.log.as_deref_mut() else {
            return false;
        };
        let is_caught_up = || log.components.has_applied_all_before_start();
        log.admission.check_copy(&self.cx, is_caught_up);
        if log.admission.is_waiting_copy() {
            keep_from_standing_in(&mut self.cx);
        }
        wait_for_database(&mut self.cx);
        let event = match (self.may_campaign(), self.cx.state().paused()) {
            (false, false) => Event::Pause,
            (true, true) => Event::Resume,
            _ => return false,
        };
        self.cx.step(event);
        true
    }

    pub(super) fn poll_timer(&mut self) -> bool {
        // A leader that has been away must step down before it sends a heartbeat, which would
        // interrupt the election of its successor, and show followers an old commit index as
        // current.
        let now = self.cx.now;
        let deadlines = self.cx.core().deadlines_mut();
        if deadlines.get(Timer::Election).is_some_and(|due| due < now) {
            deadlines.reschedule(Timer::Heartbeat, now);
        }
        if let Some(at_least) = first_term::before_timeout(&self.cx) {
            self.cx.step(Event::RaiseTerm { at_least });
            return true;
        }
        if let Some(event) = self.cx.core().expire(now) {
            self.cx.step(event);
            return true;
        }
        self.poll_tick(Phase::Running) || transfers::expire(&mut self.cx, &mut self.leadership)
    }

    /// Does the periodic work, once in each election timeout.
    pub(super) fn poll_tick(&mut self, phase: Phase) -> bool {
        let cx = &mut self.cx;
        if cx.now < self.next_tick {
            return false;
        }
        self.next_tick = cx.now + cx.election_timeout();
        if let Some(log) = &mut self.log {
            log.admission.wake();
        }
        if phase == Phase::Running {
            self.needs_polling = true;
            cx.forget_former_members();
            if let Some(log) = &mut self.log {
                log.components.tick(cx);
            }
            let components = self.log.as_ref().map(|log| &log.components);
            for reason in self.leadership.tick(cx, components) {
                transfers::consider(cx, &mut self.leadership, components, reason);
            }
        }
        self.announce_conditions();
        true
    }

    pub(super) fn poll_admission(&mut self) -> bool {
        let cx = &mut self.cx;
        let Some(log) = &mut self.log else {
            return false;
        };
        if let Some(leader) = log.components.snapshots.uncompared_leader.take() {
            log.admission.request_handshake(leader);
        }
        if cx.now < log.admission.due() {
            return false;
        }
        log.update_admission(cx);
        let WithLog {
            admission,
            components,
            ..
        } = &mut **log;
        let book = &mut components.book;
        let polled = admission.poll(cx, &mut self.state_writer, book);
        cx.peers_mut().own.unrecorded_since = admission.unrecorded_since();
        match polled {
            Ok(None) if cx.leads() && !self.state_writer.is_writing() => components.heal(
                cx,
                admission.disk_identity(),
                &admission.rejoin_requests(cx),
            ),
            Ok(new) => self.replace_core(new),
            Err(failure) => self.stop(Err(failure)),
        }
        true
    }

    pub(super) fn poll_input(&mut self, phase: Phase) -> bool {
        let Some(input) = self.inbox.take(|input| phase.accepts(input)) else {
            return false;
        };
        self.needs_polling = true;
        if let Err(failure) = self.route(input, phase) {
            self.stop(Err(failure));
        }
        true
    }

    pub(super) fn poll_components(&mut self) -> bool {
        let Some(log) = self.log.as_mut().filter(|_| self.needs_polling) else {
            return false;
        };
        self.needs_polling = false;
        log.components.poll(&mut self.cx);
        true
    }
}
