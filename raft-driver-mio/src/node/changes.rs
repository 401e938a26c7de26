//! Waits for membership changes on behalf of the application. The member takes the steps of a
//! [`ChangePlan`]; this only supplies the time.
//!
//! Changes run one at a time, in the order of their calls, because a later one may depend on an
//! earlier one.

use std::collections::VecDeque;
use std::sync::mpsc::{Receiver, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use raft_replica::member::{Admin, ChangeError, ChangePlan, Reply};

use super::Driver;
use crate::command::Command;
use crate::replicate::OneshotSender;

/// An unfinished change.
#[derive(Debug)]
pub(crate) struct Change {
    plan: ChangePlan,
    /// The member's reply to the latest request. It is late while the member writes its state file.
    reply: Option<Receiver<Reply>>,
    /// A copy of [`ChangePlan::waits_for`] for the application.
    waits_for: Arc<Mutex<String>>,
    result: OneshotSender<Result<(), ChangeError>>,
}

impl Change {
    pub(crate) fn new(
        plan: ChangePlan,
        waits_for: Arc<Mutex<String>>,
        result: OneshotSender<Result<(), ChangeError>>,
    ) -> Change {
        Change {
            plan,
            reply: None,
            waits_for,
            result,
        }
    }
}

#[derive(Default)]
pub(super) struct Changes {
    pub(super) queue: VecDeque<Change>,
    next_step: Duration,
}

impl Changes {
    /// When the next step is due.
    pub(super) fn deadline(&self) -> Duration {
        if self.queue.is_empty() {
            Duration::MAX
        } else {
            self.next_step
        }
    }
}

impl Driver {
    /// Takes a step of the oldest change, once per heartbeat interval.
    pub(super) fn continue_changes(&mut self, now: Duration) {
        let changes = &mut self.turn.changes;
        if now < changes.deadline() {
            return;
        }
        changes.next_step = now + self.member.settings().config.heartbeat_interval();
        changes.queue.retain(|change| change.result.is_awaited());
        let Some(mut change) = changes.queue.pop_front() else {
            return;
        };
        let stepped = self.step(&mut change);
        if stepped.is_err() || change.plan.is_done() {
            return change.result.send(stepped);
        }
        let waits_for = change.plan.waits_for().to_owned();
        *change
            .waits_for
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = waits_for;
        self.turn.changes.queue.push_front(change);
    }

    fn step(&mut self, change: &mut Change) -> Result<(), ChangeError> {
        if change.reply.is_none() {
            let (sender, reply) = sync_channel(1);
            change.reply = Some(reply);
            self.execute(Command::Admin(Admin::Change(change.plan.clone()), sender));
        }
        if let Some(Ok(Reply::Change(rest))) = change.reply.as_ref().map(Receiver::try_recv) {
            change.reply = None;
            change.plan = rest?;
        }
        Ok(())
    }
}
