//! Tracks the deadlines of a node's three timers. It never reads a clock: the caller passes in the
//! time.

use core::ops::Add;
use core::time::Duration;

use crate::action::TimerAction;
use crate::event::{Event, Timer};

/// The deadline of each of a node's timers. `I` is the driver's type for a point in time, for
/// example a [`Duration`] since boot.
///
/// ```
/// use core::time::Duration;
/// use raft_core::{Deadlines, Event, Timer, TimerAction};
///
/// let ms = Duration::from_millis;
/// let mut deadlines = Deadlines::new();
/// deadlines.carry_out(
///     &TimerAction::Set {
///         timer: Timer::Election,
///         number: 7,
///         after: ms(500),
///     },
///     ms(20),
/// );
/// assert_eq!(deadlines.earliest(), Some(ms(520)));
/// assert_eq!(deadlines.expire(ms(519)), None);
/// assert_eq!(
///     deadlines.expire(ms(520)),
///     Some(Event::TimerFired {
///         timer: Timer::Election,
///         number: 7
///     })
/// );
/// assert_eq!(deadlines.expire(ms(520)), None);
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Deadlines<I> {
    slots: [Option<(I, u64)>; 3],
}

impl<I> Default for Deadlines<I> {
    fn default() -> Self {
        Deadlines {
            slots: [const { None }; 3],
        }
    }
}

impl<I: Copy + Ord + Add<Duration, Output = I>> Deadlines<I> {
    /// Creates a table in which no timer is set.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets or clears a timer. `now` must have been read after the event that caused the action was
    /// received, so that the timer cannot fire early.
    #[inline]
    pub fn carry_out(&mut self, action: &TimerAction, now: I) {
        let (timer, slot) = match *action {
            TimerAction::Set {
                timer,
                number,
                after,
            } => (timer, Some((now + after, number))),
            TimerAction::Cancel(timer) => (timer, None),
        };
        if let Some(entry) = self.slots.get_mut(timer.index()) {
            *entry = slot;
        }
    }

    /// The deadline of a timer, if the timer is set.
    pub fn get(&self, timer: Timer) -> Option<I> {
        let (due, _) = (*self.slots.get(timer.index())?)?;
        Some(due)
    }

    /// Moves the deadline of a timer that is set. Simulations use this to try other timings. A
    /// later deadline is always safe, but an earlier one can break leases.
    pub fn reschedule(&mut self, timer: Timer, due: I) {
        if let Some(Some(entry)) = self.slots.get_mut(timer.index()) {
            entry.0 = due;
        }
    }

    /// The earliest deadline. A driver may sleep until then.
    pub fn earliest(&self) -> Option<I> {
        self.slots.iter().flatten().map(|(due, _)| *due).min()
    }

    /// Clears the earliest timer that is due and returns its event. Step the event, and call this
    /// again until it returns `None`.
    #[must_use = "step this event: its timer has been cleared"]
    pub fn expire(&mut self, now: I) -> Option<Event> {
        let timer = Timer::ALL
            .into_iter()
            .filter_map(|timer| {
                let (due, _) = (*self.slots.get(timer.index())?)?;
                (due <= now).then_some((due, timer))
            })
            .min()?
            .1;
        let (_, number) = self.slots.get_mut(timer.index())?.take()?;
        Some(Event::TimerFired { timer, number })
    }
}
