//! On the leader, notifies the local client session when the [alarm](crate::StateMachine::alarm) of
//! the state is due.

use std::time::Duration;

use crate::invariants::{Violation, ensure};
use crate::member::context::Context;
use crate::member::io::{News, Notice};
use crate::member::times;

/// These times are on the driver's clock.
#[derive(Default)]
pub(crate) struct Alarm {
    deadline: Option<Duration>,
    quiet_until: Duration,
}

impl Alarm {
    pub(crate) fn check(&self, cx: &Context) -> Result<(), Violation> {
        ensure(
            self.deadline.is_none() || cx.leads(),
            "only the leader waits for the alarm",
        )
    }

    pub(crate) fn deadline(&self) -> Option<Duration> {
        self.deadline
    }

    /// `due` and `time` are in cluster time.
    pub(crate) fn poll(&mut self, cx: &mut Context, due: Option<Duration>, time: Duration) {
        self.deadline = due.filter(|_| cx.leads()).map(|due| {
            if due <= time && self.quiet_until <= cx.now {
                self.quiet_until = cx.now + times::ALARM_INTERVAL;
                cx.notify(Notice::Caller(News::Alarm(time)));
            }
            cx.now
                .saturating_add(due.saturating_sub(time))
                .max(self.quiet_until)
        });
    }
}
