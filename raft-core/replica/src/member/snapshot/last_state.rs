//! Decides when the members store a small state in the file `last-state` while they run.
//!
//! Most programs are killed instead of shut down, and take no snapshot for a long time. A new
//! binary would replay their whole log, so an edited `apply` would rewrite the past, and a removed
//! field would go unnoticed.
//!
//! All members must store the state after the same entry. Otherwise an edited `apply` would replay
//! another suffix of the log on each, and no two would be equal. So the leader proposes a *mark*,
//! which is an empty request that every release skips, and each member stores the state that it has
//! there.
//!
//! A mark is due when commands have paused, or have continued for a while, but only once the
//! earlier writes are paid for. Every member keeps that account, so a change of leader does not
//! reset it.

use std::time::Duration;

use raft_core::LogIndex;

use crate::files::last_state::MAX_STATE;
use crate::invariants::{Violation, ensure};
use crate::medium::StoreImage;
use crate::member::context::Context;
use crate::member::jobs::{Applied, ImageTask, Task, Unmarked};
use crate::member::markers::Marker;

/// A mark follows the latest command after this long.
const PAUSE: Duration = Duration::from_secs(5);

/// A mark follows the earliest command after this long. This time also pays for the largest state.
const INTERVAL: Duration = Duration::from_secs(60);

/// How much unused time the account keeps.
const MAX_CREDIT: Duration = Duration::from_secs(3 * 60);

#[derive(Default)]
pub(crate) struct LastState {
    account: Account,
    writer: Writer,
    /// The latest mark that this member has proposed.
    proposal: Option<Proposal>,
    deadline: Option<Duration>,
}

#[derive(Default)]
enum Writer {
    #[default]
    Idle,
    Busy,
    /// Only the latest state waits, so that a hanging disk does not fill the memory.
    Behind(StoreImage),
}

#[derive(Clone, Copy)]
struct Proposal {
    at: Duration,
    /// The last entry before the mark.
    after: LogIndex,
}

/// Limits the bytes that are written in an hour, however the commands are spaced.
#[derive(Default)]
struct Account {
    /// When the writes so far are paid for, plus the credit. The driver's clock may begin at zero.
    paid_at: Duration,
}

impl Account {
    fn charge(&mut self, now: Duration, bytes: u64) {
        let price = INTERVAL.as_nanos() * u128::from(bytes) / u128::from(MAX_STATE);
        self.paid_at = self.paid_at.max(now) + Duration::from_nanos_u128(price);
    }

    /// How long the next write must wait.
    fn wait(&self, now: Duration) -> Duration {
        self.paid_at.saturating_sub(now + MAX_CREDIT)
    }
}

/// How long these commands may still go without a mark, at this cluster time.
fn patience(unmarked: Unmarked, time: Duration) -> Duration {
    let after_pause = unmarked.latest.saturating_add(PAUSE);
    let after_interval = unmarked.earliest.saturating_add(INTERVAL);
    after_pause.min(after_interval).saturating_sub(time)
}

impl LastState {
    pub(crate) fn check(&self, cx: &Context) -> Result<(), Violation> {
        ensure(
            self.deadline.is_none() || cx.leads(),
            "only the leader waits to propose a mark",
        )
    }

    pub(crate) fn deadline(&self) -> Option<Duration> {
        self.deadline
    }

    /// Returns whether this member must propose a mark now. `time` is the cluster's.
    pub(crate) fn poll(
        &mut self,
        cx: &Context,
        applied: &Applied,
        time: Duration,
        has_space: bool,
    ) -> bool {
        self.deadline = None;
        let Some(unmarked) = applied.unmarked.filter(|_| cx.leads() && has_space) else {
            return false;
        };
        let mut due = cx.now + patience(unmarked, time).max(self.account.wait(cx.now));
        if let Some(proposal) = self.proposal {
            // A slow state machine has yet to reach that mark. It may also have been rejected.
            if applied.through < proposal.after.min(cx.state().last_log().index) {
                return false;
            }
            due = due.max(proposal.at + PAUSE);
        }
        if cx.now < due {
            self.deadline = Some(due);
            return false;
        }
        self.proposal = Some(Proposal {
            at: cx.now,
            after: cx.state().last_log().index,
        });
        true
    }

    /// The state machine has passed a mark. There is no image if the state is too large.
    /// `floor` bytes must stay free.
    pub(crate) fn captured(&mut self, cx: &mut Context, image: Option<StoreImage>, floor: u64) {
        match (image, &self.writer) {
            (None, _) => self.account.charge(cx.now, MAX_STATE),
            (Some(image), Writer::Idle) => self.write(cx, image, floor),
            (Some(image), Writer::Busy | Writer::Behind(_)) => self.writer = Writer::Behind(image),
        }
    }

    /// A write of this many bytes has ended. A failed one costs as much as the largest state.
    pub(crate) fn written(&mut self, cx: &mut Context, bytes: Option<u64>, floor: u64) {
        if bytes.is_some() {
            cx.mark(Marker::LastStateStored);
        }
        self.account.charge(cx.now, bytes.unwrap_or(MAX_STATE));
        if let Writer::Behind(image) = std::mem::take(&mut self.writer) {
            self.write(cx, image, floor);
        }
    }

    fn write(&mut self, cx: &mut Context, image: StoreImage, floor: u64) {
        self.writer = Writer::Busy;
        cx.run(Task::Image(ImageTask::StoreLastState { image, floor }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds at which a state of this size is written in one hour.
    fn writes(bytes: u64, command_interval: usize) -> Vec<u64> {
        let mut account = Account::default();
        let mut unmarked: Option<Unmarked> = None;
        let mut commands = (0..3_600).step_by(command_interval).peekable();
        let mut writes = Vec::new();
        for second in 0..3_600 {
            let now = Duration::from_secs(second);
            if commands.next_if_eq(&second).is_some() {
                unmarked = Some(Unmarked::after(unmarked, now));
            }
            let wait = |unmarked: &mut Unmarked| patience(*unmarked, now).max(account.wait(now));
            if unmarked
                .take_if(|unmarked| wait(unmarked).is_zero())
                .is_some()
            {
                account.charge(now, bytes);
                writes.push(second);
            }
        }
        writes
    }

    #[test]
    fn steady_commands_cause_a_write_each_minute_and_a_pause_causes_one_at_once() {
        for bytes in [100, MAX_STATE] {
            assert_eq!(writes(bytes, 1).len(), 59);
            assert_eq!(writes(bytes, 1_000), [5, 1_005, 2_005, 3_005]);
        }
        assert_eq!(writes(700_000, 11).len(), 327);
    }

    #[test]
    fn no_spacing_of_commands_exceeds_the_bytes_of_an_hour() {
        for bytes in [100, 1 << 20, 3 << 20, MAX_STATE] {
            for interval in [1, 5, 6, 11, 30, 61] {
                let total = writes(bytes, interval).len() as u64 * bytes;
                assert!(total <= 256 << 20, "{bytes} bytes every {interval} s");
            }
        }
    }
}
