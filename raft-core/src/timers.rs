//! Numbers each timer deadline, so that a driver does not have to cancel timers reliably: stale
//! events are recognized and ignored.

use core::time::Duration;

use crate::action::{Action, Actions, TimerAction};
use crate::event::Timer;

/// One counter per timer, which is odd while the timer is set and even otherwise. An event whose
/// number differs from the counter belongs to a deadline that was replaced or cancelled, or that
/// has already fired.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Timers([u64; 3]);

impl Timers {
    #[inline]
    pub(crate) fn armed(&self, timer: Timer) -> Option<u64> {
        self.0
            .get(timer.index())
            .copied()
            .filter(|number| number % 2 == 1)
    }

    #[inline]
    pub(crate) fn set(&mut self, timer: Timer, after: Duration, actions: &mut Actions) {
        let Some(number) = self.0.get_mut(timer.index()) else {
            return;
        };
        *number = number.wrapping_add(1) | 1;
        actions.push(Action::Timer(TimerAction::Set {
            timer,
            number: *number,
            after,
        }));
    }

    pub(crate) fn cancel(&mut self, timer: Timer, actions: &mut Actions) {
        if self.clear(timer) {
            actions.push(Action::Timer(TimerAction::Cancel(timer)));
        }
    }

    /// Clears the timer if it is set with this number. Returns whether it was.
    #[inline]
    pub(crate) fn fire(&mut self, timer: Timer, number: u64) -> bool {
        self.armed(timer) == Some(number) && self.clear(timer)
    }

    /// Clears the timer. Returns whether it was set.
    #[inline]
    fn clear(&mut self, timer: Timer) -> bool {
        let Some(number) = self.0.get_mut(timer.index()) else {
            return false;
        };
        let was_set = *number % 2 == 1;
        *number = number.wrapping_add(u64::from(was_set));
        was_set
    }
}
